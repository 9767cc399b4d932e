//! The commits of one partition. One runs at a time beside the next packs, so that delivery does not wait for the disk.

use std::sync::Arc;
use std::time::Duration;

use client::Consumer;
use model::{Code, Result};

use super::RETRY_PAUSE;
use super::delivery::offset;
use crate::work::PartitionId;

/// No pack starts while this many are delivered and not committed. A crash repeats them.
const UNCOMMITTED_PACKS_MAX: usize = 64;

/// Decides what to commit. It does no I/O.
#[derive(Default)]
pub(super) struct Commits {
    due: Option<Commit>,
    running: Option<Commit>,
    is_failing: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Commit {
    version: u64,
    /// The packs with items that it covers. Without any, it is not retried, because the next one has a later offset.
    packs: usize,
    pause: Duration,
}

impl Commits {
    /// Everything before `version` is settled.
    pub(super) fn add(&mut self, version: u64, has_items: bool) {
        let packs = self.due.map_or(0, |due| due.packs) + usize::from(has_items);
        self.due = Some(Commit { version, packs, pause: Duration::ZERO });
    }

    /// The commit to run now. After a stop, one that has failed is given up.
    pub(super) fn start(&mut self, is_stopping: bool) -> Option<Commit> {
        if self.running.is_some() || (self.is_failing && is_stopping) {
            return None;
        }
        let pause = if self.is_failing { RETRY_PAUSE } else { Duration::ZERO };
        self.running = self.due.take().map(|due| Commit { pause, ..due });
        self.running
    }

    /// The running commit has ended.
    pub(super) fn finish(&mut self, has_succeeded: bool) {
        let failed = self.running.take().filter(|commit| !has_succeeded && commit.packs > 0);
        self.is_failing = failed.is_some();
        if let Some(failed) = failed {
            self.due = Some(self.due.map_or(failed, |due| Commit { packs: due.packs + failed.packs, ..due }));
        }
    }

    pub(super) const fn is_failing(&self) -> bool {
        self.is_failing
    }

    pub(super) const fn is_idle(&self) -> bool {
        self.due.is_none() && self.running.is_none()
    }

    /// Whether another pack may start.
    pub(super) fn has_room(&self) -> bool {
        let packs: usize = self.due.iter().chain(&self.running).map(|commit| commit.packs).sum();
        !self.is_failing && packs < UNCOMMITTED_PACKS_MAX
    }
}

impl Commit {
    /// Never moves the offset back: before its first message, a client's position may be behind the group's offset.
    pub(super) async fn run(self, consumer: Arc<Consumer>, id: PartitionId) -> Result<()> {
        if !self.pause.is_zero() {
            tokio::time::sleep(self.pause).await;
        }
        match consumer.committed(&id.topic, id.vgroup).await {
            Ok(committed) if committed >= offset(self.version) => return Ok(()),
            Err(error) if error.code() != Code::NoCommitted => return Err(error),
            _ => {}
        }
        match consumer.commit_offset_sync(&id.topic, id.vgroup, offset(self.version)).await {
            // Retention has passed these queued records. The offset stays behind until a later pack.
            Err(error) if error.code() == Code::OffsetOutOfRange => Ok(()),
            committed => committed,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn start(commits: &mut Commits) -> Option<(u64, usize)> {
        commits.start(false).map(|commit| (commit.version, commit.packs))
    }

    #[test]
    fn packs_go_on_beside_a_commit_up_to_a_limit_and_share_the_next() {
        let mut commits = Commits::default();
        commits.add(1, true);
        assert_eq!(start(&mut commits), Some((1, 1)));
        for version in 2..=64 {
            assert!(commits.has_room());
            commits.add(version, true);
            assert_eq!(start(&mut commits), None);
        }
        assert!(!commits.has_room());
        commits.finish(true);
        assert_eq!((start(&mut commits), commits.has_room()), (Some((64, 63)), true));
        commits.finish(true);
        assert!(commits.is_idle());
    }

    #[test]
    fn a_failed_commit_of_items_stops_the_packs_until_it_is_repeated() {
        let mut commits = Commits::default();
        commits.add(1, false);
        start(&mut commits);
        commits.finish(false);
        assert!(commits.is_idle() && commits.has_room());

        commits.add(2, true);
        start(&mut commits);
        commits.add(3, false);
        commits.finish(false);
        assert!(!commits.has_room() && commits.start(true).is_none());
        assert_eq!(commits.start(false), Some(Commit { version: 3, packs: 1, pause: RETRY_PAUSE }));
        commits.finish(true);
        assert!(commits.is_idle() && commits.has_room());
    }
}
