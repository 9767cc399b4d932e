//! The ids by which a vnode applies a DELETE or table DDL once, however often it is sent.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

use model::{Code, Error, Result};
use rand::RngExt as _;
use rand::rand_core::UnwrapErr;
use rand::rngs::SysRng;
use vnode::{ChangeAttempt, WriteId};

use super::failover::is_leader_lost;

/// One for each process.
#[derive(Debug)]
pub(super) struct ChangeIds {
    producer: u64,
    next_sequence: AtomicU64,
}

impl ChangeIds {
    pub(super) fn random() -> Self {
        Self { producer: UnwrapErr(SysRng).random(), next_sequence: AtomicU64::new(1) }
    }

    pub(super) fn next_change(&self) -> Change {
        let sequence = self.next_sequence.fetch_add(1, Ordering::Relaxed);
        Change { id: WriteId { producer: self.producer, sequence }, unknown_outcomes: AtomicU32::new(0) }
    }
}

/// The attempts to send one change.
#[derive(Debug)]
pub(super) struct Change {
    id: WriteId,
    unknown_outcomes: AtomicU32,
}

impl Change {
    pub(super) fn attempt(&self) -> ChangeAttempt {
        ChangeAttempt { id: self.id, number: self.unknown_outcomes.load(Ordering::Relaxed) }
    }

    /// Notes that an attempt has failed.
    pub(super) fn note(&self, error: &Error) {
        // A replica that closes may have logged the change.
        if matches!(error.code(), Code::OutcomeUnknown | Code::ShuttingDown) {
            self.unknown_outcomes.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Only the vgroup's own answer settles an unknown outcome. Any other error would let the caller send the change again
    /// with a new id, for example to the children of a split.
    pub(super) fn conclude<T>(&self, outcome: Result<T>) -> Result<T> {
        outcome.map_err(|error| {
            let is_unanswered = is_leader_lost(&error) || error.code() == Code::InvalidVgroup;
            if is_unanswered && self.attempt().number > 0 && error.code() != Code::OutcomeUnknown {
                return Error::with(Code::OutcomeUnknown, error.message());
            }
            error
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_keeps_its_id_and_only_the_vgroup_settles_an_unknown_outcome() {
        let ids = ChangeIds::random();
        let change = ids.next_change();
        let first = change.attempt();
        let conclude = |code| change.conclude::<()>(Err(Error::of(code))).unwrap_err().code();
        change.note(&Error::of(Code::Unreachable));
        assert_eq!((change.attempt(), conclude(Code::InvalidVgroup)), (first, Code::InvalidVgroup));

        change.note(&Error::of(Code::ShuttingDown));
        assert_eq!(change.attempt(), ChangeAttempt { number: 1, ..first });
        let unanswered = [Code::InvalidVgroup, Code::DatabaseDropping, Code::NotLeader, Code::DnodeOffline];
        assert_eq!(unanswered.map(conclude), [Code::OutcomeUnknown; 4]);
        assert_eq!(conclude(Code::VgroupSplit), Code::VgroupSplit);
        assert_ne!(ids.next_change().attempt().id, first.id);
    }
}
