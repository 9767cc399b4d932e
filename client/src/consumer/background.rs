//! Asynchronous commits. One request is in flight at a time. Commits that arrive meanwhile are sent together in the
//! next request, and only the latest of each vgroup, because an offset covers the earlier ones.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use model::{Code, Error, Result};
use parking_lot::Mutex;

use super::driver::Shared;
use super::key::Key;
use super::offsets::Commit;
use super::settings::CommitCallback;

/// Commits that are not sent yet, with their callbacks.
#[derive(Debug, Default)]
pub(super) struct Background(Mutex<Queue>);

#[derive(Debug, Default)]
struct Queue {
    is_sending: bool,
    waiting: Vec<PendingCommits>,
}

/// The commits of one call.
#[derive(Debug)]
struct PendingCommits {
    commits: Vec<Commit>,
    callback: OnceCallback,
}

/// A callback that is called exactly once, even if its holder is dropped.
struct OnceCallback(Option<CommitCallback>);

impl std::fmt::Debug for OnceCallback {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("OnceCallback").field(&self.0.is_some()).finish()
    }
}

impl OnceCallback {
    fn call(mut self, done: Result<()>) {
        if let Some(callback) = self.0.take() {
            // A panic must not keep the other callbacks from being called.
            let _ = catch_unwind(AssertUnwindSafe(|| callback(done)));
        }
    }
}

impl Drop for OnceCallback {
    fn drop(&mut self) {
        if let Some(callback) = self.0.take() {
            callback(Err(Error::of(Code::ConsumerClosed)));
        }
    }
}

impl Background {
    /// Queues commits. Returns true if no task is sending, and the caller has to start one.
    fn add(&self, pending: PendingCommits) -> bool {
        let mut queue = self.0.lock();
        queue.waiting.push(pending);
        !std::mem::replace(&mut queue.is_sending, true)
    }

    /// Takes all queued commits. If there are none, returns `None` and records that no task is sending.
    fn next(&self) -> Option<Vec<PendingCommits>> {
        let mut queue = self.0.lock();
        let waiting = std::mem::take(&mut queue.waiting);
        queue.is_sending = !waiting.is_empty();
        queue.is_sending.then_some(waiting)
    }
}

impl Shared {
    /// Queues commits, and calls `callback` once with the result. Without a callback, a failure is logged.
    pub(super) fn commit_in_background(
        self: &Arc<Self>,
        commits: Vec<Commit>,
        callback: Option<CommitCallback>,
    ) {
        if self.background.add(PendingCommits { commits, callback: OnceCallback(callback) }) {
            tokio::spawn(Arc::clone(self).send_commits());
        }
    }

    async fn send_commits(self: Arc<Self>) {
        while let Some(waiting) = self.background.next() {
            let latest = latest(waiting.iter().flat_map(|pending| &pending.commits));
            let (keys, commits): (Vec<_>, Vec<_>) = latest.into_iter().unzip();
            let results: BTreeMap<_, _> =
                keys.into_iter().zip(self.request_commits(&commits).await).collect();
            let result_of =
                |commit: &Commit| results.get(&(commit.key, commit.epoch)).cloned().unwrap_or(Ok(()));
            self.record_commit_results(
                waiting.iter().flat_map(|pending| &pending.commits).map(|commit| (commit, result_of(commit))),
            );
            for PendingCommits { commits, callback } in waiting {
                let done = commits.iter().try_for_each(result_of);
                // The next poll reports a removal from the group.
                let should_log = |error: &Error| error.code() != Code::ConsumerNotExist;
                if let (Err(error), None) = (&done, &callback.0)
                    && should_log(error)
                {
                    tracing::warn!(group = self.config.group, %error, "automatic commit failed");
                }
                callback.call(done);
            }
        }
    }
}

/// The latest commit of each vgroup and epoch.
fn latest<'a>(commits: impl Iterator<Item = &'a Commit>) -> BTreeMap<(Key, u64), Commit> {
    let mut latest: BTreeMap<(Key, u64), Commit> = BTreeMap::new();
    for commit in commits {
        let last = latest.entry((commit.key, commit.epoch)).or_insert_with(|| commit.clone());
        if commit.sequence > last.sequence {
            last.clone_from(commit);
        }
    }
    latest
}

#[cfg(test)]
mod tests {
    use super::*;

    fn commit(vgroup: u32, epoch: u64, offset: i64, sequence: u64) -> Commit {
        let key = Key { topic: 1, vgroup };
        Commit {
            key,
            epoch,
            offset,
            wire_offset: offset.cast_unsigned(),
            cursor: Vec::new(),
            sequence,
            begins_snapshot: false,
        }
    }

    #[test]
    fn only_the_latest_commit_of_a_vgroup_is_sent() {
        let commits = [
            commit(2, 1, 5, 1),
            commit(3, 1, 9, 2),
            commit(2, 1, 8, 4),
            commit(2, 1, 7, 3),
            commit(2, 6, 4, 5),
        ];
        let latest = latest(commits.iter());
        let sent: Vec<_> = latest.values().map(|c| (c.key.vgroup, c.epoch, c.offset)).collect();
        assert_eq!(sent, [(2, 1, 8), (2, 6, 4), (3, 1, 9)], "one for each epoch");
    }

    #[test]
    fn one_task_sends_until_the_queue_is_empty() {
        let background = Background::default();
        let pending = || PendingCommits { commits: vec![commit(2, 1, 5, 1)], callback: OnceCallback(None) };
        assert!(background.add(pending()));
        assert!(!background.add(pending()), "the running task sends it");
        assert_eq!(background.next().map(|waiting| waiting.len()), Some(2));
        assert!(!background.add(pending()), "a request is in flight");
        assert_eq!(background.next().map(|waiting| waiting.len()), Some(1));
        assert!(background.next().is_none());
        assert!(background.add(pending()), "the next commit starts a new task");
    }
}
