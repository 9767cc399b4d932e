//! The assignment of a queue's consumer group: partition p goes to the executor with index p % n, by service id.

use std::collections::{BTreeMap, BTreeSet};

use model::ConsumerId;
use model::rules::Queue;

use super::Coordinator;
use super::lineage::Lineage;
use crate::rebalance::Assignment;
use crate::state::settings::REBALANCE_INTERVAL_S;
use crate::state::{Consumer, GroupKey, MnodeState};

/// The executors that keep their partitions for a while after they have left a group.
#[derive(Debug, Default)]
pub(super) struct Absences {
    /// By service id. Only delays above 0.
    delays: BTreeMap<String, Delay>,
    /// The milliseconds that are left, by group and service id.
    remaining: BTreeMap<(String, String), i64>,
}

#[derive(Debug)]
struct Delay {
    ms: u32,
    /// Whether it has been reported since the last tick.
    is_fresh: bool,
}

impl Absences {
    /// A consumer that has left stays in the state until a tick deletes it, so its delay starts at that tick.
    pub(super) fn tick(&mut self, state: &MnodeState) {
        let interval_ms = state.setting(REBALANCE_INTERVAL_S).saturating_mul(1_000);
        self.remaining.retain(|_, left_ms| {
            *left_ms = left_ms.saturating_sub(interval_ms);
            *left_ms > 0
        });
        for consumer in state.consumers() {
            if let Some(delay_ms) = self.delay_of(consumer)
                && state.rules().queue_of_group(&consumer.group).is_some()
            {
                self.remaining.insert((consumer.group.clone(), consumer.client_id.clone()), delay_ms.into());
            }
        }
        self.delays.retain(|service_id, delay| {
            std::mem::take(&mut delay.is_fresh) || state.consumers().any(|c| c.client_id == *service_id)
        });
    }

    /// `None` unless the consumer has left and has a delay.
    fn delay_of(&self, consumer: &Consumer) -> Option<u32> {
        self.delays.get(&consumer.client_id).filter(|_| consumer.target.is_empty()).map(|delay| delay.ms)
    }

    /// The service ids whose partitions are kept in `group`. They may have returned.
    fn kept<'a>(&'a self, state: &'a MnodeState, group: &'a str) -> impl Iterator<Item = &'a str> {
        let leaving = state.consumers().filter(move |c| c.group == group && self.delay_of(c).is_some());
        let deleted = self.remaining.keys().filter(move |(name, _)| name == group);
        leaving.map(|c| c.client_id.as_str()).chain(deleted.map(|(_, service_id)| service_id.as_str()))
    }
}

impl Coordinator {
    /// Sets an executor's `recalculate_delay_ms`.
    pub fn set_recalculate_delay(&mut self, service_id: &str, ms: u32) {
        if ms == 0 {
            self.absences.delays.remove(service_id);
        } else {
            self.absences.delays.insert(service_id.to_owned(), Delay { ms, is_fresh: true });
        }
    }

    /// The owners of the roots of `lineage`, if the group is a queue's. A partition of an absent executor has none.
    pub(super) fn queue_assignment(
        &self,
        state: &MnodeState,
        key: &GroupKey,
        members: &BTreeSet<ConsumerId>,
        lineage: &Lineage,
    ) -> Option<Assignment> {
        let queue = state.rules().queue_of_group(&key.group)?;
        let absent = self.absences.kept(state, &key.group).map(|service_id| (service_id, None));
        let present = members.iter().filter_map(|id| state.consumer(*id).ok());
        let mut executors = BTreeMap::from_iter(absent);
        executors.extend(present.map(|consumer| (consumer.client_id.as_str(), Some(consumer.id))));
        let owners = Vec::from_iter(executors.into_values());
        let mut assignment = Assignment::default();
        for (partition, (_, vgroup)) in partitions(state, queue).enumerate().filter(|(_, p)| p.0 == key.topic)
        {
            let owner = partition.checked_rem(owners.len()).and_then(|index| *owners.get(index)?);
            // An undrained parent and its children follow the first child.
            assignment.owners.entry(lineage.root(vgroup)).or_insert(owner);
        }
        Some(assignment)
    }
}

/// The queue's partitions, in the order of their numbers.
fn partitions(state: &MnodeState, queue: &Queue) -> impl Iterator<Item = (model::TopicId, model::VgroupId)> {
    let catalog = state.catalog();
    let topics = queue.topics().into_iter().filter_map(move |name| catalog.topic(&name).ok());
    topics.flat_map(move |topic| {
        let live = catalog.database_by_id(topic.database).into_iter().flat_map(|db| &db.info.vgroups);
        BTreeSet::from_iter(live).into_iter().map(|vgroup| (topic.id, *vgroup))
    })
}

#[cfg(test)]
mod tests {
    use model::rules::{Binding, QueueSettings, Uuid};
    use model::{Code, VgroupId};

    use crate::coordinator::world::World;
    use crate::spec::ConsumerSpec;
    use crate::state::{ClusterCommand, Command, QueueChange, RuleChange};

    const GROUP: &str = "_queue.q";

    /// The queue `q` is bound to `t`, and to `u` with two vgroups.
    fn world(vgroups: u32) -> World {
        let mut world = World::new(vgroups);
        world.database("e", 2);
        world.topic("u", "e").unwrap();
        let (id, settings) = (Uuid([9; 16]), QueueSettings::default());
        let bind = |topic: &str| {
            let binding = Binding { topic: topic.into(), kind: "K".into() };
            RuleChange::AlterQueue { id, change: QueueChange::Bind { binding, start: Vec::new() } }
        };
        let create = RuleChange::CreateQueue { id, name: "q".into(), settings, if_not_exists: false };
        for change in [create, bind("u"), bind("t")] {
            world.run(Command::Rules { by: "root".into(), change }).unwrap();
        }
        world
    }

    fn join(world: &mut World, id: u64, service_id: &str) {
        let spec = ConsumerSpec { client_id: service_id.into(), ..World::spec(id, GROUP) };
        world.subscribe_as(spec, &["t", "u"]).unwrap();
        world.drive();
    }

    fn leave(world: &mut World, id: u64) {
        world.subscribe_as(World::spec(id, GROUP), &[]).unwrap();
        world.drive();
    }

    /// The consumer id of each vgroup's owner, or `-`.
    fn owners(world: &World) -> String {
        let groups = ["t", "u"].map(|topic| world.state.group(&world.key(GROUP, topic)).unwrap());
        let owners = groups.iter().flat_map(|group| group.owners.values());
        owners.map(|owner| owner.consumer.map_or("-".into(), |id| id.0.to_string())).collect()
    }

    #[test]
    fn partitions_go_round_the_service_ids_across_topics() {
        let mut world = world(5);
        join(&mut world, 2, "s0");
        assert_eq!(owners(&world), "2222222");
        join(&mut world, 1, "s2");
        assert_eq!(owners(&world), "2121212");
        join(&mut world, 3, "s1");
        assert_eq!(owners(&world), "2312312");
        leave(&mut world, 2);
        assert_eq!(owners(&world), "3131313");
        leave(&mut world, 1);
        leave(&mut world, 3);
        assert_eq!(owners(&world), "-------");
    }

    #[test]
    fn a_restarted_executor_replaces_its_old_member_at_once() {
        let mut world = world(2);
        join(&mut world, 1, "s0");
        join(&mut world, 2, "s1");
        join(&mut world, 3, "s0");
        assert_eq!(owners(&world), "3232");
        assert_eq!(world.heartbeat(1, true).unwrap_err().code(), Code::ConsumerNotExist);
    }

    #[test]
    fn partitions_wait_for_the_recalculate_delay() {
        let mut world = world(2);
        world.coordinator.set_recalculate_delay("s1", 5_000);
        join(&mut world, 1, "s0");
        join(&mut world, 2, "s1");
        leave(&mut world, 2);
        world.tick_with(&[1]);
        world.tick_with(&[1]);
        assert_eq!(owners(&world), "1-1-");
        world.coordinator.set_recalculate_delay("s1", 5_000);
        join(&mut world, 3, "s1");
        (0..4).for_each(|_| world.tick_with(&[1, 3]));
        assert_eq!(owners(&world), "1313");

        // Now it times out, and does not return.
        let mut seen = Vec::new();
        for _ in 0..20 {
            world.tick_with(&[1]);
            seen.push(owners(&world));
        }
        assert!((3..=5).contains(&seen.iter().filter(|owners| *owners == "1-1-").count()), "{seen:?}");
        seen.dedup();
        assert_eq!(seen, ["1313", "1-1-", "1111"]);
    }

    #[test]
    fn a_split_vgroup_stays_with_its_children_until_it_is_drained() {
        let mut world = world(1);
        join(&mut world, 1, "s0");
        join(&mut world, 2, "s1");
        world.run(Command::Cluster(ClusterCommand::Split { vgroup: VgroupId(2) })).unwrap();
        world.drive();
        assert_eq!(owners(&world), "11112");
        for (key, epoch, parent) in world.coordinator.backlog_probes(&world.state) {
            world.coordinator.drained(&key, epoch, parent);
        }
        world.drive();
        assert!(owners(&world).ends_with("1212"), "{}", owners(&world));
    }
}
