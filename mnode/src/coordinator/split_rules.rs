//! Assignments after SPLIT VGROUP. Vgroup 2 splits into the next two free ids.

use model::{Code, ConsumerId, Error, VgroupId};

use super::world::World;
use crate::spec::ConsumerSpec;
use crate::state::{ClusterCommand, Command};

fn split(world: &mut World, vgroup: u32) {
    world.run(Command::Cluster(ClusterCommand::Split { vgroup: VgroupId(vgroup) })).unwrap();
    world.finish_intents();
    world.drive();
}

/// One vgroup, split into 3 and 4, and two members.
fn split_under_two_members() -> World {
    let mut world = World::new(1);
    for id in [1, 2] {
        world.subscribe(id, &["t"]).unwrap();
        world.drive();
    }
    split(&mut world, 2);
    world
}

fn assigned(world: &World, id: u64) -> Vec<u32> {
    let assignment = world.coordinator.assignment(&world.state, ConsumerId(id)).unwrap();
    assignment.topics[0].vgroups.iter().map(|(vgroup, _)| vgroup.0).collect()
}

/// Answers every backlog probe with "drained", and returns the vgroups that were asked.
fn drain(world: &mut World) -> Vec<u32> {
    let probes = world.coordinator.backlog_probes(&world.state);
    probes.iter().for_each(|(key, epoch, parent)| world.coordinator.drained(key, *epoch, *parent));
    world.drive();
    probes.iter().map(|(_, _, parent)| parent.0).collect()
}

#[test]
fn a_family_stays_with_one_member_until_each_parent_is_drained() {
    let mut world = split_under_two_members();
    split(&mut world, 3);
    assert_eq!((assigned(&world, 1), assigned(&world, 2)), (vec![2, 3, 4, 5, 6], vec![]));
    assert_eq!(drain(&mut world), [2], "the oldest first");
    assert_eq!((assigned(&world, 1), assigned(&world, 2)), (vec![3, 5, 6], vec![4]));
    assert_eq!(drain(&mut world), [3]);
    assert_eq!((assigned(&world, 1), assigned(&world, 2)), (vec![5, 6], vec![4]));
    assert!(drain(&mut world).is_empty());
}

#[test]
fn a_family_moves_as_one() {
    let mut world = split_under_two_members();
    world.subscribe(1, &[]).unwrap();
    world.drive();
    assert_eq!(assigned(&world, 2), [2, 3, 4]);
}

#[test]
fn a_new_leader_knows_whether_the_parent_was_drained() {
    let mut world = split_under_two_members();
    world.restart();
    world.drive();
    assert_eq!(assigned(&world, 1), [2, 3, 4]);
    drain(&mut world);
    for id in [1, 2] {
        world.subscribe(id, &[]).unwrap();
    }
    world.drive();
    world.restart();
    world.subscribe(3, &["t"]).unwrap();
    world.drive();
    assert_eq!(assigned(&world, 3), [3, 4]);
}

#[test]
fn children_are_offline_with_their_undrained_parent() {
    let mut world = split_under_two_members();
    world.broken.insert(VgroupId(2));
    assert!(world.coordinator.probed(VgroupId(2), Err(Error::of(Code::InvalidVgroup))));
    assert!(assigned(&world, 1).is_empty(), "also before the rebalance");
    world.tick_with(&[1, 2]);
    let assignment = world.coordinator.assignment(&world.state, ConsumerId(2)).unwrap();
    assert_eq!((assignment.topics[0].vgroups.len(), assignment.topics[0].offline.len()), (0, 3));

    world.broken.clear();
    world.tick_with(&[1, 2]);
    assert_eq!(assigned(&world, 1), [2, 3, 4]);
}

#[test]
fn an_answer_about_a_dropped_group_does_not_apply_to_its_successor() {
    let mut world = split_under_two_members();
    let (key, epoch, parent) = world.coordinator.backlog_probes(&world.state).remove(0);
    world.drop_group("g", "t", true).unwrap();
    world.subscribe(3, &["t"]).unwrap();
    world.coordinator.drained(&key, epoch, parent);
    world.drive();
    assert_eq!(assigned(&world, 3), [2, 3, 4]);
}

#[test]
fn a_lease_gets_a_parent_that_native_members_have_drained() {
    let mut world = split_under_two_members();
    drain(&mut world);
    for id in [1, 2] {
        world.subscribe(id, &[]).unwrap();
    }
    let consumer = ConsumerSpec::lease(ConsumerId(3), "g");
    world.run(Command::Subscribe { consumer, topics: vec!["t".into()] }).unwrap();
    world.drive();
    assert!(drain(&mut world).is_empty());
    assert_eq!(assigned(&world, 3), [2, 3, 4]);
}
