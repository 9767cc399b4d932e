//! Shards that do not serve, or could not be told an owner. They are left out of rebalances, so that one damaged shard
//! does not hold the others' hand-over back, and are tried again: at once when they take a record or somebody joins who
//! would be told of them, else with growing patience.

use std::collections::{BTreeMap, BTreeSet};

use model::{Code, Error, Result, VgroupId};

use crate::state::GroupKey;

/// Longest patience, in ticks.
const BACKOFF_TICKS_MAX: u32 = 16;

#[derive(Clone, Debug)]
struct Outage {
    failures: u32,
    /// Ticks until it is asked again; `None` once it said that it is back.
    backoff_ticks: Option<u32>,
    /// What it said last.
    error: Error,
    /// It said that it does not serve at all; else it only took no owner, and whoever owns it may go on reading.
    is_down: bool,
    /// Tried before its time since the last tick: one that takes records and no owner is not tried with every record.
    is_retried_early: bool,
}

impl Outage {
    const fn new(error: Error) -> Self {
        Self { failures: 0, backoff_ticks: None, error, is_down: false, is_retried_early: false }
    }

    /// Whether it answered, and said no. One that did not answer would have everybody wait for it once more.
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

/// Which shards are out of reach, and which groups' switch came to nothing because of it.
#[derive(Debug, Default)]
pub(super) struct Availability {
    outages: BTreeMap<VgroupId, Outage>,
    failed_switches: BTreeSet<GroupKey>,
}

impl Availability {
    pub(super) fn tick(&mut self) {
        for outage in self.outages.values_mut() {
            outage.backoff_ticks = outage.backoff_ticks.map(|backoff_ticks| backoff_ticks.saturating_sub(1));
            outage.is_retried_early = false;
        }
    }

    /// Somebody comes who may be told of shards that do not serve: what was true a while ago is asked again.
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

    /// What assignments say of a vgroup, whoever they are for.
    fn reported_status(&self, vgroup: VgroupId) -> Option<(bool, Code, String)> {
        let outage = self.offline(vgroup)?;
        Some((outage.is_down, outage.error.code(), outage.error.message().to_owned()))
    }
}

impl super::Coordinator {
    /// A shard did not take its new owner: the group's switch is given up and planned anew without it. Whether members are
    /// to look at their assignments again.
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

    /// The group's switch is over, one way or another.
    pub fn switch_replaced(&mut self, key: &GroupKey) {
        self.availability.failed_switches.remove(key);
    }

    /// A shard has taken a new owner. Whether members are to look at their assignments again, and groups that went without
    /// it are to be planned anew.
    #[must_use]
    pub fn switched(&mut self, vgroup: VgroupId) -> bool {
        self.availability.outages.remove(&vgroup).is_some_and(|outage| outage.backoff_ticks.is_some())
    }

    /// A shard that took no owner has taken a record since. It is tried at once, and once more with the next tick if that
    /// comes to nothing. Whether members are to look at their assignments again.
    #[must_use]
    pub fn record_applied(&mut self, vgroup: VgroupId) -> bool {
        let before = self.availability.reported_status(vgroup);
        if let Some(outage) = self.availability.outages.get_mut(&vgroup).filter(|outage| !outage.is_down) {
            outage.backoff_ticks = if outage.is_retried_early {
                outage.backoff_ticks.map(|backoff_ticks| backoff_ticks.min(1))
            } else {
                None
            };
            outage.is_retried_early = true;
        }
        self.availability.reported_status(vgroup) != before
    }

    /// Shards that are due to be asked whether they are back.
    #[must_use]
    pub fn probes(&self) -> Vec<VgroupId> {
        self.availability
            .outages
            .iter()
            .filter(|(_, outage)| outage.backoff_ticks == Some(0))
            .map(|(vgroup, _)| *vgroup)
            .collect()
    }

    /// What a shard answered that was asked whether it serves. Whether members are to look at their assignments again: a
    /// shard may go and come back while its owner stays the same, and then no rebalance tells them.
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

    /// Why nobody is given this vgroup, if so.
    #[must_use]
    pub fn offline(&self, vgroup: VgroupId) -> Option<&Error> {
        self.availability.offline(vgroup).map(|outage| &outage.error)
    }

    /// Whether the shard does not serve at all, so that owning it is of no use.
    #[must_use]
    pub fn is_down(&self, vgroup: VgroupId) -> bool {
        self.availability.offline(vgroup).is_some_and(|outage| outage.is_down)
    }

    /// Whether an owner is offered to the shard when somebody joins, though it took none the last time.
    pub(crate) fn should_offer_owner(&self, vgroup: VgroupId) -> bool {
        self.availability.offline(vgroup).is_none_or(Outage::has_refused)
    }

    /// Whether the group's switch under way came to nothing. It is replaced by another before any shard is told more.
    pub(super) fn has_failed(&self, key: &GroupKey) -> bool {
        self.availability.failed_switches.contains(key)
    }
}

#[cfg(test)]
mod tests {
    use model::{ConsumerId, VgroupId};

    use crate::coordinator::world::World;

    const STUCK: VgroupId = VgroupId(3);

    /// Two vgroups. The disk of one takes no byte, for so long that it is tried every sixteenth tick.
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

    /// How many vgroups a consumer is told are its own, and how many off-line.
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
            "and nobody else waits for a tick"
        );
    }

    #[test]
    fn an_applied_record_retries_the_owners_at_once() {
        let mut world = with_long_full_disk();
        world.full.clear();
        assert!(world.coordinator.record_applied(STUCK));
        world.drive();
        assert_eq!(assigned_and_offline(&world, 1), (2, 0));
        assert!(!world.coordinator.record_applied(STUCK), "no news of one that serves");
    }

    /// One that takes rows and no owner would have its groups planned with every row.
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

    /// A shard that answers nobody was waited for: not once more by everybody who comes.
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

    /// The metadata's own disk may be as full as the shard's, so that the switch cannot be replaced either.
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
        assert!(world.coordinator.may_switch(&world.state, &key), "another, without that shard");
    }
}
