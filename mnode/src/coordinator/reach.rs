//! Shards that do not serve, or could not be told an owner. They are left out of rebalances, so that one damaged shard
//! does not hold the others' hand-over back, and are tried again: at once when they take a record or somebody joins who
//! would be told of them, else with growing patience.

use std::collections::{BTreeMap, BTreeSet};

use model::{Code, Error, Result, VgroupId};

use crate::state::GroupKey;

/// Longest patience, in ticks.
const TICKS_MAX: u32 = 16;

#[derive(Clone, Debug)]
struct Failing {
    strikes: u32,
    /// Ticks until it is asked again; `None` once it said that it is back.
    wait: Option<u32>,
    /// What it said last.
    error: Error,
    /// It said that it does not serve at all; else it only took no owner, and whoever owns it may go on reading.
    gone: bool,
    /// Tried before its time since the last tick: one that takes records and no owner is not tried with every record.
    hurried: bool,
}

impl Failing {
    const fn new(error: Error) -> Self {
        Self { strikes: 0, wait: None, error, gone: false, hurried: false }
    }

    /// Whether it answered, and said no. One that did not answer would have everybody wait for it once more.
    fn has_refused(&self) -> bool {
        let is_silent = matches!(
            self.error.code(),
            Code::InvalidVgroup
                | Code::NotLeader
                | Code::OutcomeUnknown
                | Code::Unreachable
                | Code::DnodeOffline
        );
        !self.gone && !is_silent
    }
}

/// Which shards are out of reach, and which groups' switch came to nothing because of it.
#[derive(Debug, Default)]
pub(super) struct Reach {
    failing: BTreeMap<VgroupId, Failing>,
    failed: BTreeSet<GroupKey>,
}

impl Reach {
    pub(super) fn tick(&mut self) {
        for failing in self.failing.values_mut() {
            failing.wait = failing.wait.map(|wait| wait.saturating_sub(1));
            failing.hurried = false;
        }
    }

    /// Somebody comes who may be told of shards that do not serve: what was true a while ago is asked again.
    pub(super) fn ask_again(&mut self) {
        for failing in self.failing.values_mut().filter(|f| f.gone && f.wait.is_some()) {
            failing.wait = Some(0);
        }
    }

    fn offline(&self, vgroup: VgroupId) -> Option<&Failing> {
        self.failing.get(&vgroup).filter(|failing| failing.wait.is_some())
    }

    /// What assignments say of a vgroup, whoever they are for.
    fn told(&self, vgroup: VgroupId) -> Option<(bool, Code, String)> {
        let failing = self.offline(vgroup)?;
        Some((failing.gone, failing.error.code(), failing.error.message().to_owned()))
    }
}

impl super::Coordinator {
    /// A shard did not take its new owner: the group's switch is given up and planned anew without it. Whether members are
    /// to look at their assignments again.
    #[must_use]
    pub fn switch_failed(&mut self, key: &GroupKey, vgroup: VgroupId, error: Error) -> bool {
        let before = self.reach.told(vgroup);
        let failing = self.reach.failing.entry(vgroup).or_insert(Failing::new(error.clone()));
        failing.error = error;
        failing.strikes = failing.strikes.saturating_add(1);
        failing.wait = Some(1_u32.checked_shl(failing.strikes - 1).unwrap_or(TICKS_MAX).min(TICKS_MAX));
        self.reach.failed.insert(key.clone());
        self.reach.told(vgroup) != before
    }

    /// The group's switch is over, one way or another.
    pub fn switch_replaced(&mut self, key: &GroupKey) {
        self.reach.failed.remove(key);
    }

    /// A shard has taken a new owner. Whether members are to look at their assignments again, and groups that went without
    /// it are to be planned anew.
    #[must_use]
    pub fn switched(&mut self, vgroup: VgroupId) -> bool {
        self.reach.failing.remove(&vgroup).is_some_and(|failing| failing.wait.is_some())
    }

    /// A shard that took no owner has taken a record since. It is tried at once, and once more with the next tick if that
    /// comes to nothing. Whether members are to look at their assignments again.
    #[must_use]
    pub fn took_record(&mut self, vgroup: VgroupId) -> bool {
        let before = self.reach.told(vgroup);
        if let Some(failing) = self.reach.failing.get_mut(&vgroup).filter(|f| !f.gone) {
            failing.wait = if failing.hurried { failing.wait.map(|wait| wait.min(1)) } else { None };
            failing.hurried = true;
        }
        self.reach.told(vgroup) != before
    }

    /// Shards that are due to be asked whether they are back.
    #[must_use]
    pub fn probes(&self) -> Vec<VgroupId> {
        self.reach.failing.iter().filter(|(_, f)| f.wait == Some(0)).map(|(vgroup, _)| *vgroup).collect()
    }

    /// What a shard answered that was asked whether it serves. Whether members are to look at their assignments again: a
    /// shard may go and come back while its owner stays the same, and then no rebalance tells them.
    #[must_use]
    pub fn probed(&mut self, vgroup: VgroupId, ready: Result<()>) -> bool {
        let before = self.reach.told(vgroup);
        match ready {
            Ok(()) => {
                if let Some(failing) = self.reach.failing.get_mut(&vgroup) {
                    (failing.wait, failing.gone) = (None, false);
                }
            }
            Err(error) => {
                let failing = self.reach.failing.entry(vgroup).or_insert(Failing::new(error.clone()));
                (failing.error, failing.gone) = (error, true);
                failing.wait = Some(TICKS_MAX.min(1 << failing.strikes.min(4)));
            }
        }
        self.reach.told(vgroup) != before
    }

    /// Why nobody is given this vgroup, if so.
    #[must_use]
    pub fn offline(&self, vgroup: VgroupId) -> Option<&Error> {
        self.reach.offline(vgroup).map(|failing| &failing.error)
    }

    /// Whether the shard does not serve at all, so that owning it is of no use.
    #[must_use]
    pub fn is_gone(&self, vgroup: VgroupId) -> bool {
        self.reach.offline(vgroup).is_some_and(|failing| failing.gone)
    }

    /// Whether an owner is offered to the shard when somebody joins, though it took none the last time.
    pub(crate) fn is_worth_a_try(&self, vgroup: VgroupId) -> bool {
        self.reach.offline(vgroup).is_none_or(Failing::has_refused)
    }

    /// Whether the group's switch under way came to nothing. It is replaced by another before any shard is told more.
    pub(super) fn has_failed(&self, key: &GroupKey) -> bool {
        self.reach.failed.contains(key)
    }
}

#[cfg(test)]
mod tests {
    use model::{ConsumerId, VgroupId};

    use crate::coordinator::world::World;

    const STUCK: VgroupId = VgroupId(3);

    /// Two vgroups. The disk of one takes no byte, for so long that it is tried every sixteenth tick.
    fn long_full() -> World {
        let mut world = World::new(2);
        world.full.insert(STUCK);
        world.subscribe(1, &["t"]).unwrap();
        world.drive();
        for _ in 0..40 {
            world.tick_with(&[1]);
        }
        assert_eq!(told(&world, 1), (1, 1));
        world
    }

    /// How many vgroups a consumer is told are its own, and how many off-line.
    fn told(world: &World, id: u64) -> (usize, usize) {
        let assignment = world.coordinator.assignment(&world.state, ConsumerId(id)).unwrap();
        (assignment.topics[0].vgroups.len(), assignment.topics[0].offline.len())
    }

    #[test]
    fn who_joins_is_told_what_is_true_now() {
        let mut world = long_full();
        let before = world.refusals;
        world.subscribe_as(World::spec(2, "h"), &["t"]).unwrap();
        world.drive();
        assert_eq!((told(&world, 2), world.refusals), ((1, 1), before + 1), "it was asked, once");

        world.full.clear();
        world.subscribe_as(World::spec(3, "i"), &["t"]).unwrap();
        world.drive();
        assert_eq!(told(&world, 3), (2, 0));
        assert_eq!((told(&world, 1), told(&world, 2)), ((2, 0), (2, 0)), "and nobody else waits for a tick");
    }

    #[test]
    fn a_shard_that_takes_a_record_is_offered_its_owners_at_once() {
        let mut world = long_full();
        world.full.clear();
        assert!(world.coordinator.took_record(STUCK));
        world.drive();
        assert_eq!(told(&world, 1), (2, 0));
        assert!(!world.coordinator.took_record(STUCK), "no news of one that serves");
    }

    /// One that takes rows and no owner would have its groups planned with every row.
    #[test]
    fn records_hurry_a_shard_once_a_tick() {
        let mut world = long_full();
        for _ in 0..3 {
            let before = world.refusals;
            for _ in 0..10 {
                let _ = world.coordinator.took_record(STUCK);
                world.drive();
            }
            assert_eq!(world.refusals, before + 1);
            world.tick_with(&[1]);
            assert_eq!(world.refusals, before + 2, "the tick tries it again");
        }
    }

    /// A shard that answers nobody was waited for: not once more by everybody who comes.
    #[test]
    fn a_silent_shard_keeps_nobody_from_joining() {
        let mut world = World::new(2);
        world.silent.insert(STUCK);
        world.subscribe(1, &["t"]).unwrap();
        world.drive();
        let before = world.refusals;
        world.subscribe_as(World::spec(2, "h"), &["t"]).unwrap();
        world.drive();
        assert_eq!((told(&world, 2), world.refusals), ((1, 1), before));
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
