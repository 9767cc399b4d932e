//! Judges this node's clock by those of its peers. No I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use model::{CLOCK_TOLERANCE_NS, ClockAgreement, DnodeId};

/// How long a node that has just started waits for a first answer, before it trusts its own clock.
const UNCHECKED_TICKS: u64 = 30;
/// A peer that has been silent for this long no longer supports a clock: that may have jumped since.
const SUPPORT_TICKS: u64 = 25;
/// A peer that has been silent for this long no longer disputes a clock: it may never come back.
const DISPUTE_TICKS: u64 = 600;

/// The clock that a node compares with those of its peers.
pub trait ComparedClock: Send + Sync + fmt::Debug {
    /// Nanoseconds since the epoch.
    fn reading_ns(&self) -> i64;

    /// Takes the result of the latest comparison.
    fn set_agreement(&self, agreement: ClockAgreement);

    /// For how long a grace period still pauses deletion by age on this node.
    fn grace_left_ns(&self) -> i64;

    /// Takes what is left of a peer's grace period, from its first answer after this node has started.
    fn hear_of_grace(&self, left_ns: i64);
}

/// By how much this node's clock was ahead of each peer's at its last answer.
#[derive(Debug, Default)]
pub(crate) struct Offsets(BTreeMap<DnodeId, Offset>);

#[derive(Clone, Copy, Debug)]
struct Offset {
    ahead_ns: i64,
    at: u64,
}

impl Offsets {
    /// `peer` read `peer_ns` between the own readings `sent_ns` and `answered_ns`.
    pub(crate) fn note(&mut self, peer: DnodeId, sent_ns: i64, peer_ns: i64, answered_ns: i64, now: u64) {
        // Otherwise this process was stopped, or its clock jumped, while it waited.
        if answered_ns.abs_diff(sent_ns) <= CLOCK_TOLERANCE_NS.unsigned_abs() / 2 {
            let ahead_ns = sent_ns.midpoint(answered_ns).saturating_sub(peer_ns);
            self.0.insert(peer, Offset { ahead_ns, at: now });
        }
    }

    /// The verdict at tick `now`. `peers` are all other nodes of the cluster.
    pub(crate) fn judge(&mut self, peers: &BTreeSet<DnodeId>, now: u64) -> ClockAgreement {
        self.0.retain(|peer, _| peers.contains(peer));
        if self.0.is_empty() && !peers.is_empty() && now < UNCHECKED_TICKS {
            return ClockAgreement::Unchecked;
        }
        let is_majority = |count: usize| 2 * count > peers.len() + 1;
        let is_near = |a_ns: i64, b_ns: i64| a_ns.abs_diff(b_ns) <= CLOCK_TOLERANCE_NS.unsigned_abs();
        let far = Vec::from_iter(self.0.values().filter(|offset| !is_near(offset.ahead_ns, 0)));
        let agrees = |offset: &&Offset| is_near(offset.ahead_ns, 0) && now - offset.at < SUPPORT_TICKS;
        if is_majority(1 + self.0.values().filter(agrees).count()) {
            return ClockAgreement::Agreed;
        }
        // Silent peers count here, so that a node does not come to trust its clock by being cut off.
        let supporters = |of_ns: i64| far.iter().filter(|other| is_near(other.ahead_ns, of_ns)).count();
        if let Some(offset) = far.iter().find(|offset| is_majority(supporters(offset.ahead_ns))) {
            return ClockAgreement::Outvoted { offset_ms: offset.ahead_ns / 1_000_000 };
        }
        let recent = far.iter().filter(|offset| now - offset.at < DISPUTE_TICKS);
        // A lead comes first, because the node hides rows by the earliest clock.
        match recent.max_by_key(|offset| (offset.ahead_ns > 0, offset.ahead_ns.unsigned_abs())) {
            Some(offset) => ClockAgreement::Disputed { offset_ms: offset.ahead_ns / 1_000_000 },
            None => ClockAgreement::Agreed,
        }
    }
}

#[cfg(test)]
mod tests {
    use ClockAgreement::{Agreed, Disputed, Outvoted, Unchecked};

    use super::*;

    const SECOND: i64 = 1_000_000_000;

    /// The verdict at tick `now` for a clock that showed 0 at tick 0. `None` is a peer that has never answered.
    fn judge(peers_s: &[Option<i64>], now: u64) -> ClockAgreement {
        let (mut offsets, mut peers) = (Offsets::default(), BTreeSet::new());
        for (peer, time_s) in (2..).map(DnodeId).zip(peers_s) {
            peers.insert(peer);
            if let Some(time_s) = time_s {
                offsets.note(peer, 0, time_s * SECOND, 0, 0);
            }
        }
        offsets.judge(&peers, now)
    }

    #[test]
    fn only_a_majority_that_agrees_outvotes_a_clock() {
        assert_eq!(judge(&[], 0), Agreed);
        assert_eq!(judge(&[Some(9)], 0), Agreed);
        assert_eq!(judge(&[Some(1), Some(900)], 0), Agreed);
        assert_eq!(judge(&[Some(-60), Some(-61)], 0), Outvoted { offset_ms: 60_000 });
        assert_eq!(judge(&[Some(60)], 0), Disputed { offset_ms: -60_000 });
        assert_eq!(judge(&[Some(60), None], 0), Disputed { offset_ms: -60_000 });
        assert_eq!(judge(&[Some(60), Some(900)], 0), Disputed { offset_ms: -900_000 });
        assert_eq!(judge(&[Some(-60), Some(900)], 0), Disputed { offset_ms: 60_000 });
        assert_eq!(judge(&[Some(0), Some(60), Some(60)], 0), Disputed { offset_ms: -60_000 });
    }

    #[test]
    fn silence_ends_a_dispute_but_not_the_verdict_of_a_majority() {
        assert_eq!(judge(&[None, None], 0), Unchecked);
        assert_eq!(judge(&[None, None], UNCHECKED_TICKS), Agreed);
        assert_eq!(judge(&[Some(60)], DISPUTE_TICKS), Agreed);
        assert_eq!(judge(&[Some(60), Some(60)], DISPUTE_TICKS), Outvoted { offset_ms: -60_000 });
    }

    #[test]
    fn a_silent_peer_does_not_support_a_clock() {
        assert_eq!(judge(&[Some(0), Some(60)], SUPPORT_TICKS), Disputed { offset_ms: -60_000 });
    }

    #[test]
    fn an_answer_that_waited_for_a_stopped_process_is_ignored() {
        let (mut offsets, peer) = (Offsets::default(), DnodeId(2));
        offsets.note(peer, 0, 0, 0, 0);
        offsets.note(peer, 0, 0, 600 * SECOND, 1);
        assert_eq!(offsets.judge(&[peer].into(), 1), Agreed);
    }
}
