//! Commits that nobody waits for. One request of them is on its way at a time; what comes meanwhile goes together with the
//! next one, and of a vgroup only the last, since an offset speaks for those before it.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use model::{Code, Error, Result};
use parking_lot::Mutex;

use super::CommitCallback;
use super::driver::Shared;
use super::offsets::Commit;
use super::state::Key;

/// Commits that are yet to be sent, and who is told of them.
#[derive(Debug, Default)]
pub(super) struct Background(Mutex<Queue>);

#[derive(Debug, Default)]
struct Queue {
    is_sending: bool,
    waiting: Vec<Asked>,
}

/// What one call asked for.
#[derive(Debug)]
struct Asked {
    commits: Vec<Commit>,
    told: Told,
}

/// A callback that is called once, whatever becomes of who holds it.
struct Told(Option<CommitCallback>);

impl std::fmt::Debug for Told {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Told").field(&self.0.is_some()).finish()
    }
}

impl Told {
    fn tell(mut self, done: Result<()>) {
        if let Some(callback) = self.0.take() {
            // One that panics takes nobody else's answer along.
            let _ = catch_unwind(AssertUnwindSafe(|| callback(done)));
        }
    }
}

impl Drop for Told {
    fn drop(&mut self) {
        if let Some(callback) = self.0.take() {
            callback(Err(Error::of(Code::ConsumerClosed)));
        }
    }
}

impl Background {
    /// Takes commits in. Whether nobody is sending any: then somebody has to.
    fn add(&self, asked: Asked) -> bool {
        let mut queue = self.0.lock();
        queue.waiting.push(asked);
        !std::mem::replace(&mut queue.is_sending, true)
    }

    /// All that waits; `None`, and nobody is sending any more, where nothing does.
    fn next(&self) -> Option<Vec<Asked>> {
        let mut queue = self.0.lock();
        let waiting = std::mem::take(&mut queue.waiting);
        queue.is_sending = !waiting.is_empty();
        queue.is_sending.then_some(waiting)
    }
}

impl Shared {
    /// Sends commits soon. `callback` is told, once; without one a failure is logged.
    pub(super) fn commit_soon(self: &Arc<Self>, commits: Vec<Commit>, callback: Option<CommitCallback>) {
        if self.background.add(Asked { commits, told: Told(callback) }) {
            tokio::spawn(Arc::clone(self).send_commits());
        }
    }

    async fn send_commits(self: Arc<Self>) {
        while let Some(waiting) = self.background.next() {
            let latest = latest(waiting.iter().flat_map(|asked| &asked.commits));
            let (keys, commits): (Vec<_>, Vec<_>) = latest.into_iter().unzip();
            let results: BTreeMap<_, _> = keys.into_iter().zip(self.store(&commits).await).collect();
            let of = |commit: &Commit| results.get(&(commit.key, commit.epoch)).cloned().unwrap_or(Ok(()));
            self.stored(waiting.iter().flat_map(|asked| &asked.commits).map(|commit| (commit, of(commit))));
            for Asked { commits, told } in waiting {
                let done = commits.iter().try_for_each(of);
                // Who is put out of its group learns that from the next poll.
                let is_news = |error: &Error| error.code() != Code::ConsumerNotExist;
                if let (Err(error), None) = (&done, &told.0)
                    && is_news(error)
                {
                    tracing::warn!(group = self.config.group, %error, "automatic commit failed");
                }
                told.tell(done);
            }
        }
    }
}

/// The last commit of each vgroup and token.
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
    fn the_last_commit_speaks_for_those_before_it() {
        let commits = [
            commit(2, 1, 5, 1),
            commit(3, 1, 9, 2),
            commit(2, 1, 8, 4),
            commit(2, 1, 7, 3),
            commit(2, 6, 4, 5),
        ];
        let latest = latest(commits.iter());
        let sent: Vec<_> = latest.values().map(|c| (c.key.vgroup, c.epoch, c.offset)).collect();
        assert_eq!(sent, [(2, 1, 8), (2, 6, 4), (3, 1, 9)], "under its own token each");
    }

    #[test]
    fn one_sends_until_nothing_waits() {
        let background = Background::default();
        let asked = || Asked { commits: vec![commit(2, 1, 5, 1)], told: Told(None) };
        assert!(background.add(asked()));
        assert!(!background.add(asked()), "who sends takes it along");
        assert_eq!(background.next().map(|waiting| waiting.len()), Some(2));
        assert!(!background.add(asked()), "it is on its way");
        assert_eq!(background.next().map(|waiting| waiting.len()), Some(1));
        assert!(background.next().is_none());
        assert!(background.add(asked()), "the next one begins anew");
    }
}
