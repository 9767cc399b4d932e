//! Keeps the place of members that join again after a restart or failover.
//!
//! Sarama ends its session when a heartbeat fails, and librdkafka after its session timeout. In a partition without a commit
//! they then apply `latest` again, which skips what was written meanwhile. So for a short time OffsetFetch gives an offset in
//! the partitions that had no message before the interruption, where every reset policy would have read all of them.
//!
//! Nothing is stored, because a consumer with `latest` that never commits must not come back to that offset later.

use std::collections::BTreeMap;

use engine::Engine;
use mnode::StoredKafkaGroup;
use model::TopicId;
use model::cold::ColdCollect as _;

use super::state::Phase;

/// How long before its successor's load a cluster's coordinator may have failed.
const FAILOVER_NS: i64 = 10_000_000_000;
/// Clients pause up to this long between attempts to connect, however short their sessions are.
const PERIOD_MS_MIN: u64 = 10_000;
const PERIOD_MS_MAX: u64 = 60_000;

/// When OffsetFetch gives those offsets. Times count from the load. The default, for a group without inherited members, is never.
#[derive(Debug, Default)]
pub(super) struct RejoinWindow {
    /// For each inherited topic, the receive time from which the members may have missed messages.
    interrupted_ns: BTreeMap<TopicId, i64>,
    /// The longest session timeout of the inherited members, within bounds.
    period_ms: u64,
    /// Whether a member has joined in time, and the assignment is still to come.
    is_pending: bool,
    end_ms: u64,
}

impl RejoinWindow {
    /// `lost_ms` is when the coordinator lost its stand-in, if that is the cause of the load.
    pub fn new(engine: &Engine, stored: &StoredKafkaGroup, lost_ms: Option<i64>) -> Self {
        // The other nodes of a cluster accept writes while there is no coordinator.
        let interrupted_ns = if engine.is_clustered() {
            lost_ms.unwrap_or_else(|| engine.now_ms()).saturating_mul(1_000_000).saturating_sub(FAILOVER_NS)
        } else {
            engine.started_ns()
        };
        let leases = stored.leases.iter().map(|(topic, _, taken_ns)| (topic.id, *taken_ns));
        let sessions = stored.generation.members.values().map(|member| member.session_timeout_ms);
        Self::after(interrupted_ns, leases, sessions.max().unwrap_or(0))
    }

    /// `leases` has the time at which each was taken. `latest` has skipped earlier messages on purpose.
    fn after(interrupted_ns: i64, leases: impl Iterator<Item = (TopicId, i64)>, session_ms: u64) -> Self {
        Self {
            interrupted_ns: leases
                .map(|(topic, taken_ns)| (topic, taken_ns.max(interrupted_ns)))
                .cold_collect(),
            period_ms: session_ms.clamp(PERIOD_MS_MIN, PERIOD_MS_MAX),
            ..Self::default()
        }
    }

    /// Call before each JoinGroup. The second period is for the rebalance that removes a member that has not returned.
    pub fn join(&mut self, phase: Phase, now_ms: u64) {
        let is_rebalancing = matches!(phase, Phase::Joining { .. } | Phase::Syncing { .. });
        self.is_pending = now_ms < 2 * self.period_ms || (self.is_pending && is_rebalancing);
    }

    /// Call after each SyncGroup. A member that joins with its old id may get its assignment without a new generation.
    pub fn sync(&mut self, phase: Phase, now_ms: u64) {
        if phase == Phase::Stable && std::mem::take(&mut self.is_pending) {
            self.end_ms = now_ms + self.period_ms;
        }
    }

    /// The receive time at which to start in the partitions of `topic` that have no commit and no earlier message.
    pub fn start_ns(&self, topic: TopicId, now_ms: u64) -> Option<i64> {
        self.interrupted_ns.get(&topic).copied().filter(|_| now_ms < self.end_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: TopicId = TopicId(1);
    const YOUNG: TopicId = TopicId(2);
    const SESSION_MS: u64 = 45_000;
    const JOINING: Phase = Phase::Joining { since_ms: 0, not_before_ms: 0 };

    fn inherited(session_ms: u64) -> RejoinWindow {
        RejoinWindow::after(500, [(OLD, 100), (YOUNG, 700)].into_iter(), session_ms)
    }

    fn rejoin(window: &mut RejoinWindow, now_ms: u64) -> Option<i64> {
        window.join(Phase::Stable, now_ms);
        window.sync(Phase::Stable, now_ms);
        window.start_ns(OLD, now_ms)
    }

    #[test]
    fn the_start_is_the_interruption_but_never_before_the_lease() {
        let mut window = inherited(SESSION_MS);
        assert_eq!(rejoin(&mut window, 0), Some(500));
        assert_eq!((window.start_ns(YOUNG, 0), window.start_ns(TopicId(3), 0)), (Some(700), None));
    }

    #[test]
    fn a_slow_rebalance_opens_the_window_for_one_session_after_its_assignment() {
        let (mut window, late_ms) = (inherited(SESSION_MS), 5 * SESSION_MS);
        assert_eq!(window.start_ns(OLD, 0), None, "members that continue need no offset");
        window.join(Phase::Stable, 1);
        window.join(JOINING, late_ms);
        window.sync(Phase::Syncing { since_ms: late_ms }, late_ms);
        assert_eq!(window.start_ns(OLD, late_ms), None);
        window.sync(Phase::Stable, late_ms);
        window.sync(Phase::Stable, late_ms + 1);
        assert_eq!(window.start_ns(OLD, late_ms + SESSION_MS - 1), Some(500));
        assert_eq!(window.start_ns(OLD, late_ms + SESSION_MS), None);
    }

    #[test]
    fn later_rebalances_and_new_groups_get_no_start() {
        assert_eq!(rejoin(&mut RejoinWindow::default(), 0), None);
        for (session_ms, period_ms) in
            [(1_000, PERIOD_MS_MIN), (SESSION_MS, SESSION_MS), (1_800_000, PERIOD_MS_MAX)]
        {
            assert_eq!(rejoin(&mut inherited(session_ms), 2 * period_ms - 1), Some(500));
            assert_eq!(rejoin(&mut inherited(session_ms), 2 * period_ms), None);
        }
        let mut abandoned = inherited(SESSION_MS);
        abandoned.join(Phase::Stable, 0);
        abandoned.join(Phase::Empty, 2 * SESSION_MS);
        abandoned.sync(Phase::Stable, 2 * SESSION_MS);
        assert_eq!(abandoned.start_ns(OLD, 2 * SESSION_MS), None);
    }
}
