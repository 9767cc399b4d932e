//! What a replica has heard from the other members, and the timeouts that follow from it. No I/O.
//!
//! Time is counted in ticks of the node's [`Network`](crate::Network). A process that is paused or starved of CPU does
//! not tick, so it does not mistake its own stall for the silence of others.

use std::collections::BTreeMap;
use std::time::Duration;

use wal::Version;

use crate::stall::DiskStanding;
use crate::types::{Membership, MembershipExt};

pub(crate) const TICK: Duration = Duration::from_millis(100);

/// After this much silence, a follower supports other candidates.
const LEADER_TICKS: u64 = 9;
/// After this much silence, the first follower campaigns.
const ELECTION_TICKS: u64 = 11;
/// The delay between one follower's campaign and the next one's, which avoids split votes.
const STAGGER_TICKS: u64 = 2;
/// A leader that no quorum has answered for this long steps down.
const QUORUM_TICKS: u64 = 30;
/// A leader that has committed none of its pending records for this long steps down.
const COMMIT_TICKS: u64 = 100;
/// A leader whose successor has not taken over after this long steps down.
pub(crate) const TRANSFER_TICKS: u64 = 20;
/// How long a failed write makes a replica unfit to lead.
const WRITE_FAILURE_TICKS: u64 = 30;
/// How long a follower holds back retention after its last append.
const HOLD_TICKS: u64 = 100;
/// The pause between attempts to restart a failed core.
const RESTART_TICKS: u64 = 10;
/// A replica on a node that is unfit to lead campaigns only after this long without a leader.
const UNFIT_TICKS: u64 = 50;
/// The pause between its attempts to hand the leadership over.
const HAND_OVER_TICKS: u64 = 10;

#[derive(Debug, Default)]
pub(crate) struct Liveness {
    now: u64,
    /// This replica's place in the order of campaigns.
    pub(crate) rank: u64,
    leader: Option<Heard>,
    campaign_at: u64,
    restart_at: u64,
    hand_over_at: u64,
    /// When the group was last known to have a leader.
    led_at: u64,
    /// Whether this node should leave the leadership to others.
    pub(crate) is_unfit: bool,
    /// A suspect disk defers campaigns too, but starts no hand-over: the other disks may be about to stall as well.
    pub(crate) disk: DiskStanding,
    write_failed_at: Option<u64>,
    leading: Option<Leading>,
    /// Whether this replica has campaigned since it last had a leader.
    pub(crate) is_candidate: bool,
    pub(crate) needs_snapshot: bool,
    /// A follower needs records that retention has deleted, and openraft does not know that yet.
    pub(crate) must_purge: bool,
}

#[derive(Clone, Copy, Debug)]
struct Heard {
    node: u64,
    term: u64,
    at: u64,
    /// The commit position in one of its heartbeats: the last, or an earlier one that this replica had not reached by then.
    committed_next: Option<Version>,
}

#[derive(Debug)]
struct Leading {
    term: u64,
    since: u64,
    followers: BTreeMap<u64, Follower>,
    committed_next: Version,
    committed_at: u64,
    transfer_at: Option<u64>,
}

#[derive(Debug, Default)]
struct Follower {
    answered_at: Option<u64>,
    cannot_write: bool,
    /// The version after its last append, and when that was.
    appended: Option<(Version, u64)>,
}

impl Liveness {
    /// Schedules the first campaign. The preferred leader of a group starts at once, and the others leave it time.
    pub(crate) fn start(&mut self, rank: u64, is_preferred: bool) {
        self.rank = rank;
        self.campaign_at = if is_preferred { 0 } else { LEADER_TICKS + rank * STAGGER_TICKS };
    }

    /// Returns whether the leader has just timed out.
    pub(crate) fn tick(&mut self, committed_next: Version, appended_next: Version) -> bool {
        self.now += 1;
        // During a stall, only a comparison of the disks tells whether another leader would commit more.
        let is_stalled = self.is_disk_stalled();
        if let Some(leading) = &mut self.leading
            && (is_stalled || committed_next > leading.committed_next || committed_next >= appended_next)
        {
            (leading.committed_next, leading.committed_at) = (committed_next, self.now);
        }
        let now = self.now;
        if self.leader.is_some() || self.leading.is_some() {
            self.led_at = now;
        }
        self.leader.take_if(|leader| now - leader.at >= LEADER_TICKS).is_some()
    }

    /// The other node that leads, if it has been heard recently.
    pub(crate) fn leader(&self) -> Option<u64> {
        self.leader.map(|leader| leader.node)
    }

    /// Takes in the commit position from a heartbeat of the leader in `term`. It waits its turn behind one that has not
    /// been reached, so that a follower which always lags still reaches one now and then.
    pub(crate) fn hear_commit(&mut self, term: u64, committed_next: Version, applied_next: Version) {
        if let Some(leader) = self.leader.as_mut().filter(|leader| leader.term == term)
            && leader.committed_next.is_none_or(|earlier| earlier <= applied_next)
        {
            leader.committed_next = Some(committed_next);
        }
    }

    /// Whether a follower that has applied up to `applied_next`, last in `applied_term`, has what its leader says is
    /// committed. A new leader may not know how far that is, but its first record follows all of it.
    pub(crate) fn is_caught_up(&self, applied_term: u64, applied_next: Version) -> bool {
        self.leader.is_some_and(|leader| {
            applied_term >= leader.term && leader.committed_next.is_some_and(|next| applied_next >= next)
        })
    }

    /// Returns whether the leader has changed.
    pub(crate) fn hear_leader(&mut self, node: u64, term: u64) -> bool {
        if self.leader.is_some_and(|leader| leader.term > term) {
            return false;
        }
        self.is_candidate = false;
        self.campaign_at = self.now + ELECTION_TICKS + self.rank * STAGGER_TICKS;
        let committed_next = self.leader.filter(|old| old.term == term).and_then(|old| old.committed_next);
        self.leader
            .replace(Heard { node, term, at: self.now, committed_next })
            .is_none_or(|old| old.node != node)
    }

    /// `node` no longer leads in `term`, so there is no need to wait for a timeout.
    pub(crate) fn lose_leader(&mut self, node: u64, term: u64) {
        if self.leader.take_if(|leader| (leader.node, leader.term) == (node, term)).is_some() {
            self.campaign_at = self.now + STAGGER_TICKS + self.rank * STAGGER_TICKS;
        }
    }

    /// Forgets a leader of a term before `term`.
    pub(crate) fn enter_term(&mut self, term: u64) {
        self.leader.take_if(|leader| leader.term < term);
    }

    pub(crate) fn is_campaign_due(&self) -> bool {
        let defers = (self.is_unfit || self.disk.own.is_suspect()) && self.now - self.led_at < UNFIT_TICKS;
        self.leading.is_none() && self.now >= self.campaign_at && !defers
    }

    pub(crate) fn is_hand_over_due(&self) -> bool {
        self.is_unfit && self.leading.is_some() && self.now >= self.hand_over_at
    }

    pub(crate) fn note_hand_over(&mut self) {
        self.hand_over_at = self.now + HAND_OVER_TICKS;
    }

    /// Starts no campaign for `ticks`.
    pub(crate) fn postpone_campaign(&mut self, ticks: u64) {
        self.campaign_at = self.campaign_at.max(self.now + ticks);
    }

    /// Leaves an election that has started time to finish.
    pub(crate) fn await_election(&mut self, jitter_ticks: u64) {
        self.postpone_campaign(LEADER_TICKS + self.rank * STAGGER_TICKS + jitter_ticks);
    }

    /// Records the term in which this replica leads, if it does.
    pub(crate) fn set_leading(&mut self, term: Option<u64>) {
        if self.leading.as_ref().map(|leading| leading.term) == term {
            return;
        }
        self.is_candidate = false;
        self.await_election(0);
        self.leading = term.map(|term| Leading {
            term,
            since: self.now,
            followers: BTreeMap::new(),
            committed_next: Version::ZERO,
            committed_at: self.now,
            transfer_at: None,
        });
    }

    /// Why this leader must step down, if it must.
    pub(crate) fn reason_to_step_down(&self, node: u64, members: &Membership) -> Option<&'static str> {
        let leading = self.leading.as_ref().filter(|_| !members.has_only_voter(node))?;
        let answered_at = |id| leading.followers.get(&id).and_then(|follower| follower.answered_at);
        let answers = |id| id == node || self.now - answered_at(id).unwrap_or(leading.since) < QUORUM_TICKS;
        // A full disk counts too, because it keeps space for elections.
        let is_better = |id: u64| {
            self.disk.better.contains(&id) && answered_at(id).is_some_and(|at| self.now - at < LEADER_TICKS)
        };
        if !members.has_quorum(answers) {
            Some("no quorum answers")
        } else if members.has_quorum(is_better) {
            Some("the disk is stalled")
        } else if self.now - leading.committed_at >= COMMIT_TICKS {
            Some("no quorum stores new records")
        } else if leading.transfer_at.is_some_and(|at| self.now - at >= TRANSFER_TICKS) {
            Some("leader transfer timed out")
        } else {
            None
        }
    }

    pub(crate) fn begin_transfer(&mut self) {
        if let Some(leading) = &mut self.leading {
            leading.transfer_at.get_or_insert(self.now);
        }
    }

    fn follower_mut(&mut self, node: u64) -> Option<&mut Follower> {
        Some(self.leading.as_mut()?.followers.entry(node).or_default())
    }

    pub(crate) fn note_answer(&mut self, node: u64, can_write: bool) {
        let now = self.now;
        if let Some(follower) = self.follower_mut(node) {
            (follower.answered_at, follower.cannot_write) = (Some(now), !can_write);
        }
    }

    pub(crate) fn note_append(&mut self, node: u64, next: Version) {
        let now = self.now;
        if let Some(follower) = self.follower_mut(node) {
            (follower.answered_at, follower.appended) = (Some(now), Some((next, now)));
        }
    }

    /// A request to `node` failed. It is not [ready](Self::is_ready) until it answers a heartbeat.
    pub(crate) fn note_unready(&mut self, node: u64) {
        if let Some(follower) = self.follower_mut(node) {
            follower.cannot_write = true;
        }
    }

    /// Whether the follower `node` has answered recently and can write.
    pub(crate) fn is_ready(&self, node: u64) -> bool {
        let follower = self.leading.as_ref().and_then(|leading| leading.followers.get(&node));
        follower
            .filter(|_| !self.disk.stalled.contains(&node))
            .is_some_and(|f| !f.cannot_write && f.answered_at.is_some_and(|at| self.now - at < LEADER_TICKS))
    }

    /// For each follower that has appended recently, the version that it needs next.
    pub(crate) fn replicated_next(&self) -> impl Iterator<Item = Version> {
        let followers = self.leading.iter().flat_map(|leading| leading.followers.values());
        followers.filter_map(|follower| {
            let (next, at) = follower.appended?;
            let is_idle = self.leading.as_ref().is_some_and(|leading| next >= leading.committed_next);
            let answers = follower.answered_at.is_some_and(|at| self.now - at < QUORUM_TICKS);
            (answers && (is_idle || self.now - at < HOLD_TICKS)).then_some(next)
        })
    }

    pub(crate) fn note_write_failure(&mut self) {
        self.write_failed_at = Some(self.now);
    }

    pub(crate) fn is_disk_stalled(&self) -> bool {
        self.disk.own.stall().is_some()
    }

    /// False is taken for a full disk: leaders refuse rows, and retention stops waiting. So a stall does not count.
    pub(crate) fn can_write(&self) -> bool {
        self.write_failed_at.is_none_or(|at| self.now - at >= WRITE_FAILURE_TICKS)
    }

    pub(crate) fn is_restart_due(&self) -> bool {
        self.now >= self.restart_at
    }

    pub(crate) fn note_restart(&mut self) {
        self.restart_at = self.now + RESTART_TICKS;
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn a_leader_with_a_stalled_disk_steps_down_only_for_a_quorum_with_better_disks() {
        let reason = |voters: &[u64], better: &[u64]| {
            let members =
                Membership::new_with_defaults(vec![BTreeSet::from_iter(voters.iter().copied())], []);
            let mut liveness = Liveness::default();
            liveness.set_leading(Some(1));
            liveness.disk.own.update(TICK, Duration::from_mins(1));
            liveness.disk.better.extend(better);
            for _ in 0..2 * COMMIT_TICKS {
                liveness.tick(Version(1), Version(2));
                liveness.note_answer(2, true);
                liveness.note_answer(3, false);
            }
            liveness.reason_to_step_down(1, &members)
        };
        assert_eq!(reason(&[1, 2, 3], &[2, 3]), Some("the disk is stalled"));
        assert_eq!([reason(&[1, 2, 3], &[2]), reason(&[1, 2], &[2, 3]), reason(&[1], &[2, 3])], [None; 3]);
    }

    #[test]
    fn a_follower_with_a_stalled_disk_is_not_ready() {
        let mut liveness = Liveness::default();
        liveness.set_leading(Some(1));
        liveness.disk.stalled.insert(2);
        liveness.note_answer(2, true);
        liveness.note_answer(3, true);
        assert_eq!([2, 3].map(|node| liveness.is_ready(node)), [false, true]);
    }

    #[test]
    fn a_follower_is_caught_up_only_with_a_leader_that_it_still_hears() {
        let mut liveness = Liveness::default();
        liveness.hear_leader(2, 5);
        assert!(!liveness.is_caught_up(5, Version(10)), "no heartbeat yet");
        liveness.hear_commit(5, Version(10), Version(3));
        liveness.hear_leader(2, 5);
        liveness.hear_commit(5, Version(20), Version(8));
        let applied = [(5, 10), (5, 9), (4, 10)];
        assert_eq!(
            applied.map(|(term, next)| liveness.is_caught_up(term, Version(next))),
            [true, false, false]
        );
        liveness.hear_commit(5, Version(30), Version(10));
        assert_eq!([29, 30].map(|next| liveness.is_caught_up(5, Version(next))), [false, true]);
        for _ in 0..LEADER_TICKS {
            liveness.tick(Version(30), Version(30));
        }
        assert!(!liveness.is_caught_up(5, Version(30)));
    }
}
