//! Tracks offline vgroups: those that are down, or that failed to store an owner. Rebalances leave them out, so that
//! one damaged vgroup does not block the hand-over of the others. They are retried at once when they apply a record or
//! a consumer joins, and otherwise with exponential backoff.

use std::collections::{BTreeMap, BTreeSet};

use model::{Code, Error, Result, VgroupId};

use crate::state::GroupKey;

/// The longest backoff.
const BACKOFF_TICKS_MAX: u32 = 16;

#[derive(Clone, Debug)]
struct Outage {
    failures: u32,
    /// Ticks until the next probe. `None` once the vgroup has reported that it is back.
    backoff_ticks: Option<u32>,
    /// The most recent error.
    error: Error,
    /// Whether the vgroup does not serve at all. Otherwise it only failed to store an owner, and its current owner may
    /// keep reading.
    is_down: bool,
    /// Whether it was retried early since the last tick. A vgroup that accepts records but no owner must not be retried
    /// for every record.
    is_retried_early: bool,
}

impl Outage {
    const fn new(error: Error) -> Self {
        Self { failures: 0, backoff_ticks: None, error, is_down: false, is_retried_early: false }
    }

    /// Whether the vgroup answered with an error. Retrying one that did not answer would make the group wait for it
    /// again.
    fn has_refused(&self) -> bool {
        let is_unanswered = matches!(
            self.error.code(),
            Code::InvalidVgroup
                | Code::NotLeader
                | Code::OutcomeUnknown
                | Code::Unreachable
                | Code::DnodeOffline
        );
        !self.is_down && !is_unanswered
    }
}

/// The offline vgroups, and the groups whose pending switch failed because of one.
#[derive(Debug, Default)]
pub(super) struct Availability {
    outages: BTreeMap<VgroupId, Outage>,
    failed_switches: BTreeSet<GroupKey>,
}

impl Availability {
    pub(super) fn tick(&mut self) {
        for outage in self.outages.values_mut() {
            outage.backoff_ticks = outage.backoff_ticks.map(|ticks| ticks.saturating_sub(1));
            outage.is_retried_early = false;
        }
    }

    /// Probes the vgroups that are down again when a consumer joins, so that it does not get a stale status.
    pub(super) fn probe_down_vgroups(&mut self) {
        for outage in
            self.outages.values_mut().filter(|outage| outage.is_down && outage.backoff_ticks.is_some())
        {
            outage.backoff_ticks = Some(0);
        }
    }

    fn offline(&self, vgroup: VgroupId) -> Option<&Outage> {
        self.outages.get(&vgroup).filter(|outage| outage.backoff_ticks.is_some())
    }

    /// The vgroup's status as every assignment reports it.
    fn reported_status(&self, vgroup: VgroupId) -> Option<(bool, Code, String)> {
        let outage = self.offline(vgroup)?;
        Some((outage.is_down, outage.error.code(), outage.error.message().to_owned()))
    }
}

impl super::Coordinator {
    /// Records that a vgroup failed to store its new owner. The group's switch is abandoned and planned again without
    /// that vgroup. Returns whether the members must be notified.
    #[must_use]
    pub fn switch_failed(&mut self, key: &GroupKey, vgroup: VgroupId, error: Error) -> bool {
        let before = self.availability.reported_status(vgroup);
        let outage = self.availability.outages.entry(vgroup).or_insert(Outage::new(error.clone()));
        outage.error = error;
        outage.failures = outage.failures.saturating_add(1);
        outage.backoff_ticks =
            Some(1_u32.checked_shl(outage.failures - 1).unwrap_or(BACKOFF_TICKS_MAX).min(BACKOFF_TICKS_MAX));
        self.availability.failed_switches.insert(key.clone());
        self.availability.reported_status(vgroup) != before
    }

    /// Call when a new pending switch replaces the group's previous one, whether that succeeded or failed.
    pub fn switch_replaced(&mut self, key: &GroupKey) {
        self.availability.failed_switches.remove(key);
    }

    /// Records that a vgroup has stored a new owner. Returns whether the members must be notified, and the groups that
    /// left it out must be rebalanced.
    #[must_use]
    pub fn switched(&mut self, vgroup: VgroupId) -> bool {
        self.availability.outages.remove(&vgroup).is_some_and(|outage| outage.backoff_ticks.is_some())
    }

    /// Records that a vgroup that failed to store an owner has applied a record since. It is retried at once, and again
    /// at the next tick if that fails. Returns whether the members must be notified.
    #[must_use]
    pub fn record_applied(&mut self, vgroup: VgroupId) -> bool {
        let before = self.availability.reported_status(vgroup);
        if let Some(outage) = self.availability.outages.get_mut(&vgroup).filter(|outage| !outage.is_down) {
            outage.backoff_ticks =
                if outage.is_retried_early { outage.backoff_ticks.map(|ticks| ticks.min(1)) } else { None };
            outage.is_retried_early = true;
        }
        self.availability.reported_status(vgroup) != before
    }

    /// The offline vgroups that are due for a probe.
    #[must_use]
    pub fn probes(&self) -> Vec<VgroupId> {
        self.availability
            .outages
            .iter()
            .filter(|(_, outage)| outage.backoff_ticks == Some(0))
            .map(|(vgroup, _)| *vgroup)
            .collect()
    }

    /// Records the result of a probe. Returns whether the members must be notified: a vgroup can go down and come back
    /// without a change of owner, so no rebalance would notify them.
    #[must_use]
    pub fn probed(&mut self, vgroup: VgroupId, ready: Result<()>) -> bool {
        let before = self.availability.reported_status(vgroup);
        match ready {
            Ok(()) => {
                if let Some(outage) = self.availability.outages.get_mut(&vgroup) {
                    (outage.backoff_ticks, outage.is_down) = (None, false);
                }
            }
            Err(error) => {
                let outage = self.availability.outages.entry(vgroup).or_insert(Outage::new(error.clone()));
                (outage.error, outage.is_down) = (error, true);
                outage.backoff_ticks = Some(BACKOFF_TICKS_MAX.min(1 << outage.failures.min(4)));
            }
        }
        self.availability.reported_status(vgroup) != before
    }

    /// The error that keeps this vgroup from being assigned, if any.
    #[must_use]
    pub fn offline(&self, vgroup: VgroupId) -> Option<&Error> {
        self.availability.offline(vgroup).map(|outage| &outage.error)
    }

    /// Whether the vgroup does not serve at all, so that even its owner cannot read it.
    #[must_use]
    pub fn is_down(&self, vgroup: VgroupId) -> bool {
        self.availability.offline(vgroup).is_some_and(|outage| outage.is_down)
    }

    /// Whether to send the vgroup an owner when a consumer joins, even if the last attempt failed.
    pub(crate) fn should_offer_owner(&self, vgroup: VgroupId) -> bool {
        self.availability.offline(vgroup).is_none_or(Outage::has_refused)
    }

    /// Whether the group's pending switch has failed. It must be replaced before any more owners are sent.
    pub(super) fn has_failed(&self, key: &GroupKey) -> bool {
        self.availability.failed_switches.contains(key)
    }
}

#[cfg(test)]
mod tests {
    use model::{ConsumerId, VgroupId};

    use crate::coordinator::world::World;

    const STUCK: VgroupId = VgroupId(3);

    /// Two vgroups. The disk of one has been full for so long that its backoff is at the maximum of 16 ticks.
    fn with_long_full_disk() -> World {
        let mut world = World::new(2);
        world.full.insert(STUCK);
        world.subscribe(1, &["t"]).unwrap();
        world.drive();
        for _ in 0..40 {
            world.tick_with(&[1]);
        }
        assert_eq!(assigned_and_offline(&world, 1), (1, 1));
        world
    }

    /// The numbers of assigned and offline vgroups in a consumer's assignment.
    fn assigned_and_offline(world: &World, id: u64) -> (usize, usize) {
        let assignment = world.coordinator.assignment(&world.state, ConsumerId(id)).unwrap();
        (assignment.topics[0].vgroups.len(), assignment.topics[0].offline.len())
    }

    #[test]
    fn a_join_retries_an_offline_vgroup() {
        let mut world = with_long_full_disk();
        let before = world.refusals;
        world.subscribe_as(World::spec(2, "h"), &["t"]).unwrap();
        world.drive();
        assert_eq!(
            (assigned_and_offline(&world, 2), world.refusals),
            ((1, 1), before + 1),
            "it was asked, once"
        );

        world.full.clear();
        world.subscribe_as(World::spec(3, "i"), &["t"]).unwrap();
        world.drive();
        assert_eq!(assigned_and_offline(&world, 3), (2, 0));
        assert_eq!(
            (assigned_and_offline(&world, 1), assigned_and_offline(&world, 2)),
            ((2, 0), (2, 0)),
            "the others get it without a tick"
        );
    }

    #[test]
    fn an_applied_record_retries_the_owners_at_once() {
        let mut world = with_long_full_disk();
        world.full.clear();
        assert!(world.coordinator.record_applied(STUCK));
        world.drive();
        assert_eq!(assigned_and_offline(&world, 1), (2, 0));
        assert!(!world.coordinator.record_applied(STUCK), "no change for an online vgroup");
    }

    /// Otherwise a vgroup that accepts rows but no owner would cause a rebalance for every row.
    #[test]
    fn applied_records_cause_one_early_retry_per_tick() {
        let mut world = with_long_full_disk();
        for _ in 0..3 {
            let before = world.refusals;
            for _ in 0..10 {
                let _ = world.coordinator.record_applied(STUCK);
                world.drive();
            }
            assert_eq!(world.refusals, before + 1);
            world.tick_with(&[1]);
            assert_eq!(world.refusals, before + 2, "the tick tries it again");
        }
    }

    /// Otherwise every new consumer would wait for the same timeout.
    #[test]
    fn an_unresponsive_vgroup_does_not_delay_a_join() {
        let mut world = World::new(2);
        world.silent.insert(STUCK);
        world.subscribe(1, &["t"]).unwrap();
        world.drive();
        let before = world.refusals;
        world.subscribe_as(World::spec(2, "h"), &["t"]).unwrap();
        world.drive();
        assert_eq!((assigned_and_offline(&world, 2), world.refusals), ((1, 1), before));
    }

    /// The mnode's disk may be full too, so that the switch cannot be replaced either.
    #[test]
    fn a_switch_that_failed_is_not_tried_again_before_it_is_replaced() {
        let mut world = World::new(2);
        world.full.insert(STUCK);
        world.subscribe(1, &["t"]).unwrap();
        world.plan();
        let key = world.key("g", "t");
        assert!(world.coordinator.may_switch(&world.state, &key));
        world.switch(&key).unwrap_err();
        assert!(world.coordinator.work(&world.state).is_empty());
        world.plan();
        assert!(world.coordinator.may_switch(&world.state, &key), "a new switch, without that vgroup");
    }
}
