//! What a consumer knows about one of its vgroups.

use std::time::Duration;

use model::Error;

use crate::consumer::message::offset;
use crate::consumer::position::{LogRange, Position, SnapshotProgress};

/// After a commit, filtered records advance the position only in steps of at least this size. A commit is such a
/// record, so an idle consumer would otherwise commit for ever.
const IDLE_VERSIONS_MAX: i64 = 1_024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::consumer) enum Reading {
    /// Starts at the next poll.
    Idle,
    Active,
    BackingOff {
        until: Duration,
    },
}

/// The consumer's state for one assigned vgroup of one topic.
#[derive(Debug)]
pub(in crate::consumer) struct VgroupState {
    pub(crate) epoch: u64,
    /// The generation of the latest start request. Responses to earlier ones are stale.
    pub(crate) generation: u64,
    pub(crate) reading: Reading,
    /// The next version to read; `None` until the reset policy is resolved. -1 comes from a seek to the start of the
    /// WAL.
    pub(crate) position: Option<i64>,
    /// How far the WAL was read, including filtered records.
    pub(crate) read_to: u64,
    pub(crate) current: Option<i64>,
    pub(crate) snapshot: SnapshotProgress,
    pub(crate) committed: Option<Position>,
    /// The commit in flight.
    pub(crate) committing: Option<Position>,
    /// The sequence number of `committed`, because responses may arrive out of order.
    pub(crate) committed_sequence: u64,
    pub(crate) log: Option<LogRange>,
    /// Where the group starts with `latest`.
    pub(crate) start: Option<u64>,
    pub(crate) rows: u64,
    /// The application has received a message of this vgroup, and has not polled since.
    pub(crate) is_processing: bool,
    /// Messages from earlier polls are still being processed, so a hand-over must wait.
    pub(crate) is_held: bool,
    /// While a message is being relayed, the position is committed only up to here.
    pub(crate) commit_limit: Option<i64>,
    /// The vgroup is moving to another member, and delivers no more messages.
    pub(crate) revoked: bool,
    /// Why the vnode cannot read further in its WAL. The next successful event clears it.
    pub(crate) read_error: Option<Error>,
    /// The application has paused the vgroup.
    pub(super) paused: bool,
    /// The reader has sent everything, and waits for new writes.
    pub(crate) at_end: bool,
}

impl VgroupState {
    pub(super) fn new(epoch: u64) -> Self {
        Self {
            epoch,
            generation: 0,
            reading: Reading::Idle,
            position: None,
            read_to: 0,
            current: None,
            snapshot: SnapshotProgress::default(),
            committed: None,
            committing: None,
            committed_sequence: 0,
            log: None,
            start: None,
            rows: 0,
            is_processing: false,
            is_held: false,
            commit_limit: None,
            revoked: false,
            read_error: None,
            paused: false,
            at_end: false,
        }
    }

    /// Whether the vgroup should deliver messages.
    pub(super) const fn should_deliver(&self) -> bool {
        !self.revoked && !self.paused
    }

    /// The commit in flight, or else the cached one.
    pub(crate) fn last_commit(&self) -> Option<&Position> {
        self.committing.as_ref().or(self.committed.as_ref())
    }

    /// Advances past the filtered records before `to`. This also ends a snapshot.
    pub(super) fn caught_up(&mut self, to: u64) {
        let to = offset(to);
        let settled = self.position.is_some() && self.position == self.last_commit().map(|at| at.offset);
        self.snapshot.cursor.clear();
        match self.position {
            Some(at) if to <= at || (settled && to - at < IDLE_VERSIONS_MAX) => {}
            _ => self.position = Some(to),
        }
    }
}
