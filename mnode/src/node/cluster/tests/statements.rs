use std::assert_matches;

use model::{ConsumerId, DatabaseChange};

use super::*;
use crate::node::cluster::moves::MOVES_MAX;
use crate::spec::{ConsumerParameters, ConsumerSpec, DropTopicSpec};
use crate::state::{ChangeId, KafkaAddress, KafkaChange, KafkaPartitionState};

#[tokio::test]
async fn a_move_shows_why_its_last_attempt_failed() {
    let fixture = Fixture::new(2, 1, 1).await;
    fixture.vnodes.0.lock().hold_moves = true;
    let other = 3 - fixture.layout()[&2][0];
    let statement = fixture.spawn(redistribute(2, &[other]));
    let is_shown = || fixture.mnode.pending_ddl(ROOT).iter().any(|row| row.cause.contains("catching up"));
    until("the cause is shown", is_shown).await;
    fixture.vnodes.0.lock().hold_moves = false;
    statement.await.unwrap().unwrap();
}

#[tokio::test]
async fn a_single_node_splits_but_has_no_other_dnodes() {
    let f = Fixture::new(0, 1, 1).await;
    let refused = f.mnode.create_database(ROOT, database_spec("e", 1, 3)).await.unwrap_err();
    assert_eq!(refused.code(), Code::NotEnoughDnodes);
    let refused = f.mnode.alter_database(ROOT, "d", vec![DatabaseChange::Replica(3)]).await.unwrap_err();
    assert_eq!(refused.code(), Code::NotEnoughDnodes);
    assert_eq!(f.refusal(ClusterChange::CreateDnode { endpoint: "n2".into() }).await, Code::NotSupported);
    assert_eq!(f.refusal(drop_dnode(1, true, true)).await, Code::NotSupported);
    assert_eq!(f.refusal(redistribute(2, &[2])).await, Code::DnodeNotExist);
    let refused = f.mnode.change_cluster("nobody", ClusterChange::BalanceVgroups).await.unwrap_err();
    assert_eq!(refused.code(), Code::NoPrivilege);
    f.run(ClusterChange::BalanceVgroups).await;
    f.run(redistribute(2, &[1])).await;
    f.run(ClusterChange::SplitVgroup(VgroupId(2))).await;
    assert_eq!(f.layout(), [2, 3, 4].map(|vgroup| (vgroup, vec![1])).into());
}

#[tokio::test]
async fn retired_vgroups_go_when_drained_or_without_a_topic() {
    let f = Fixture::new(0, 2, 1).await;
    f.run(ClusterChange::SplitVgroup(VgroupId(2))).await;
    f.run(ClusterChange::SplitVgroup(VgroupId(3))).await;
    let exists = |vgroup| f.vnodes.0.lock().vgroups.contains_key(&VgroupId(vgroup));
    f.vnodes.0.lock().drained.insert(VgroupId(3));
    until("the drained vgroup is dropped", || !exists(3)).await;
    assert!(exists(2));
    f.mnode
        .drop_topic(
            ROOT,
            DropTopicSpec { name: "t".into(), if_exists: false, force: false, keeps_other_topics: true },
        )
        .await
        .unwrap();
    until("the other is dropped", || !exists(2)).await;
    assert_eq!(f.loads(), [4]);
}

#[tokio::test]
async fn a_kafka_partition_keeps_the_end_of_its_dropped_vgroup() {
    let f = Fixture::new(0, 1, 1).await;
    let address = Some(KafkaAddress { host: "h".into(), port: 9092 });
    f.mnode.change_kafka(ROOT, KafkaChange::Advertise { dnode: DnodeId::FIRST, address }).await.unwrap();
    f.run(ClusterChange::SplitVgroup(VgroupId(2))).await;
    f.vnodes.0.lock().drained.insert(VgroupId(2));
    let parent = || f.mnode.watch_metadata().borrow().kafka().partitions(model::DatabaseId(1))[0].state;
    until("the parent is dropped", || parent() != KafkaPartitionState::Served).await;
    assert_eq!(parent(), KafkaPartitionState::Ended { next_row: 200 });
}

#[tokio::test]
async fn new_databases_avoid_offline_dnodes() {
    let f = Fixture::new(4, 4, 3).await;
    assert_eq!(f.loads(), [3; 4]);
    f.kill(2);
    f.mnode.create_database(ROOT, database_spec("e", 3, 3)).await.unwrap();
    let metadata = f.mnode.watch_metadata().borrow().clone();
    assert!(metadata.placements().skip(4).all(|(_, placement)| !placement.is_hosted_on(DnodeId(2))));
    f.kill(3);
    let refused = f.mnode.create_database(ROOT, database_spec("f", 1, 3)).await.unwrap_err();
    assert_eq!(refused.code(), Code::NotEnoughDnodes);
}

#[tokio::test]
async fn a_database_of_the_server_starts_with_one_replica_while_a_dnode_is_offline() {
    let f = Fixture::new(3, 1, 3).await;
    f.kill(3);
    f.mnode.create_database(ROOT, database_spec("_queue_q", 2, 3)).await.unwrap();
    let counts = || {
        Vec::from_iter(
            f.mnode.watch_metadata().borrow().placements().map(|(_, placement)| placement.replicas.len()),
        )
    };
    assert_eq!(counts(), [3, 1, 1]);
    f.vnodes.0.lock().offline.clear();
    until("the database has its replicas", || counts() == [3; 3]).await;
}

#[tokio::test]
async fn a_node_grows_to_three_replicas_a_few_vgroups_at_a_time_and_shrinks_again() {
    let f = Fixture::new(0, 9, 1).await;
    f.join(2).await;
    f.join(3).await;
    f.vnodes.0.lock().hold_moves = true;
    let alter = |replica| f.mnode.alter_database(ROOT, "d", vec![DatabaseChange::Replica(replica)]);
    let watch = async {
        until("moves run", || f.running_moves() > 0).await;
        assert_eq!(f.running_moves(), MOVES_MAX);
        assert_eq!(f.mnode.pending_ddl(ROOT).iter().filter(|row| row.operation == "move-vgroup").count(), 9);
        assert!(f.mnode.pending_ddl("nobody").is_empty());
        let queued = f.mnode.pending_ddl(ROOT).iter().filter(|row| row.cause.contains("queued")).count();
        assert_eq!(queued, 9 - MOVES_MAX);
        f.vnodes.0.lock().hold_moves = false;
    };
    tokio::join!(alter(3), watch).0.unwrap();
    assert_eq!(f.loads(), [9; 3]);

    f.vnodes.0.lock().vgroups.values_mut().for_each(|vgroup| vgroup.voters.sort());
    f.run(ClusterChange::BalanceLeaders { vgroup: None, database: Some("d".into()) }).await;
    let led = |id| f.vnodes.0.lock().vgroups.values().filter(|vgroup| vgroup.voters[0].0 == id).count();
    assert_eq!([1, 2, 3].map(led), [3; 3]);

    f.kill(3);
    alter(1).await.unwrap();
    assert_matches!(f.loads(), [4, 5, 0] | [5, 4, 0]);
}

#[tokio::test]
async fn balancing_fills_a_new_dnode_and_dropping_it_drains_retired_vgroups_too() {
    let f = Fixture::new(1, 4, 1).await;
    f.join(2).await;
    f.run(ClusterChange::BalanceVgroups).await;
    assert_eq!(f.loads(), [2, 2]);
    f.run(redistribute(2, &[2])).await;
    f.run(ClusterChange::SplitVgroup(VgroupId(2))).await;
    let dnode = DnodeRef::Endpoint("n2:6030".into());
    f.run(ClusterChange::DropDnode { dnode, force: false, allow_data_loss: false }).await;
    assert_eq!(f.loads(), [6, 0]);
    assert_eq!(f.refusal(drop_dnode(2, true, false)).await, Code::DnodeNotExist);
    assert_eq!(f.refusal(drop_dnode(1, true, false)).await, Code::NotEnoughDnodes);
}

#[tokio::test]
async fn a_dead_dnode_needs_force_a_spare_and_a_quorum() {
    let f = Fixture::new(3, 2, 3).await;
    f.kill(3);
    assert_eq!(f.refusal(drop_dnode(3, false, false)).await, Code::DnodeOffline);
    assert_eq!(f.refusal(ClusterChange::SplitVgroup(VgroupId(2))).await, Code::DnodeOffline);
    let refused = f.mnode.change_cluster(ROOT, drop_dnode(3, true, false)).await.unwrap_err();
    assert!(refused.code() == Code::NotEnoughDnodes && refused.to_string().contains("--join"), "{refused}");
    f.join(4).await;
    f.kill(2);
    assert_eq!(f.refusal(drop_dnode(3, true, true)).await, Code::DnodeOffline);
    f.vnodes.0.lock().offline.remove(&DnodeId(2));
    f.run(drop_dnode(3, true, false)).await;
    assert_eq!(f.loads(), [2, 2, 0, 2]);
}

#[tokio::test]
async fn losing_an_only_replica_needs_unsafe() {
    let f = Fixture::new(2, 2, 1).await;
    f.kill(2);
    let refused = f.mnode.change_cluster(ROOT, drop_dnode(2, true, false)).await.unwrap_err();
    assert!(refused.code() == Code::InvalidPlacement && refused.to_string().contains("UNSAFE"), "{refused}");
    f.run(drop_dnode(2, false, true)).await;
    f.mnode.settled().await.unwrap();
    assert_eq!(f.layout(), [(2, vec![1]), (4, vec![1])].into());
}

#[tokio::test]
async fn a_lost_vgroup_is_given_up_without_a_spare_dnode() {
    let f = Fixture::new(3, 1, 1).await;
    f.run(redistribute(2, &[3])).await;
    f.mnode.create_database(ROOT, database_spec("e", 1, 3)).await.unwrap();
    let give_up = |vgroup| ClusterChange::DropVgroup(VgroupId(vgroup));
    assert_eq!(f.refusal(give_up(2)).await, Code::InvalidPlacement);
    f.kill(3);
    assert_eq!(f.refusal(drop_dnode(3, true, true)).await, Code::NotEnoughDnodes);
    assert_eq!(f.refusal(give_up(3)).await, Code::InvalidPlacement);
    f.run(give_up(2)).await;
    let metadata = f.mnode.watch_metadata().borrow().clone();
    assert!(metadata.placement(VgroupId(2)).is_none() && metadata.dnode(DnodeId(3)).is_some());
    let replacement = metadata.placement(VgroupId(4)).unwrap();
    assert!(replacement.database.name == "d" && !replacement.replicas.contains(&DnodeId(3)));
}

#[tokio::test]
async fn a_move_to_a_dnode_that_dies_reports_it_and_is_redirected() {
    let f = Fixture::new(2, 1, 1).await;
    f.vnodes.0.lock().hold_moves = true;
    let moving = f.spawn(redistribute(2, &[2]));
    until("the move runs", || f.running_moves() == 1).await;
    f.kill(2);
    tokio::time::pause();
    let error = moving.await.unwrap().unwrap_err();
    tokio::time::resume();
    assert!(error.code() == Code::DnodeOffline && error.message().contains("continues"), "{error}");
    let cause = f.mnode.pending_ddl(ROOT).remove(0).cause;
    assert_eq!(cause, "moving vgroup 2 from dnode 1 to 2: the target dnode 2 is offline");
    f.run(drop_dnode(2, true, false)).await;
    assert_eq!(f.loads(), [1, 0]);
}

#[tokio::test]
async fn root_cancels_a_pending_drop() {
    let f = Fixture::new(2, 2, 1).await;
    f.vnodes.0.lock().hold_moves = true;
    let dropping = f.spawn(drop_dnode(2, false, false));
    until("the move runs", || f.running_moves() == 1).await;
    let rows = f.mnode.pending_ddl(ROOT);
    let [moving, leaving] = &rows[..] else { panic!("{rows:?}") };
    assert_eq!(
        (leaving.id, leaving.operation.as_str(), leaving.is_killable),
        (2_000_000_002, "drop-dnode", true)
    );
    assert_eq!(leaving.cause, "dropping dnode 2 (vgroups_left=1): its replicas are moving away");
    let kill = || ClusterChange::KillTransaction(leaving.id);
    assert!(f.mnode.change_cluster("nobody", kill()).await.is_err());
    assert_eq!(f.refusal(ClusterChange::KillTransaction(moving.id)).await, Code::NotSupported);
    f.run(kill()).await;
    assert_eq!(dropping.await.unwrap().unwrap_err().code(), Code::InvalidPlacement);
    until("the move is taken back", || f.mnode.pending_ddl(ROOT).is_empty()).await;
    assert_eq!(f.loads(), [1, 1]);

    // The dnode takes replicas again.
    f.vnodes.0.lock().hold_moves = false;
    f.run(redistribute(2, &[2])).await;
    assert_eq!(f.loads(), [0, 2]);
}

#[tokio::test]
async fn drop_database_ends_its_moves() {
    let f = Fixture::new(2, 1, 1).await;
    f.vnodes.0.lock().hold_moves = true;
    let moving = f.spawn(redistribute(2, &[2]));
    until("the move runs", || f.running_moves() == 1).await;
    f.mnode
        .drop_topic(
            ROOT,
            DropTopicSpec { name: "t".into(), if_exists: false, force: false, keeps_other_topics: true },
        )
        .await
        .unwrap();
    f.mnode.drop_database(ROOT, "d", false).await.unwrap();
    assert_eq!(moving.await.unwrap().unwrap_err().code(), Code::VgroupNotExist);
    assert!(f.layout().is_empty() && f.mnode.pending_ddl(ROOT).is_empty());
}

/// Joins the group `g` on the topic `t`, and waits for the assignment.
async fn join_group(f: &Fixture) -> ConsumerId {
    let id = ConsumerId(1);
    let consumer = ConsumerSpec {
        id,
        group: "g".into(),
        client_id: String::new(),
        user: ROOT.into(),
        host: String::new(),
        end_point: String::new(),
        parameters: ConsumerParameters::default(),
    };
    f.mnode.subscribe(consumer, vec!["t".into()]).await.unwrap();
    f.mnode.wait_ready(id).await.unwrap();
    id
}

#[tokio::test]
async fn an_idle_group_is_listed_in_every_vgroup_that_it_has_yet_to_read() {
    let f = Fixture::new(0, 1, 1).await;
    let id = join_group(&f).await;
    f.mnode.unsubscribe(id).await.unwrap();
    let is_idle = || f.mnode.inner.read(|state| state.groups().all(|(_, group)| !group.is_used()));
    until("the group is idle", is_idle).await;
    for parent in [2, 3] {
        f.run(ClusterChange::SplitVgroup(VgroupId(parent))).await;
    }
    let listed = || Vec::from_iter(f.mnode.show_subscriptions(ROOT).iter().map(|row| row.vgroup.0));
    assert_eq!(listed(), [2, 3, 4, 5, 6]);
    for parent in [2, 3] {
        f.vnodes.0.lock().drained.insert(VgroupId(parent));
        until("the parent is dropped", || !f.vnodes.0.lock().vgroups.contains_key(&VgroupId(parent))).await;
        assert_eq!(listed(), Vec::from_iter(parent + 1..=6));
    }
}

#[tokio::test]
async fn a_move_and_a_split_give_consumers_a_new_assignment() {
    let f = Fixture::new(2, 1, 1).await;
    let id = join_group(&f).await;
    let epoch = || f.mnode.inner.read(|state| state.consumer(id).unwrap().epoch);
    let before = epoch();
    f.run(redistribute(2, &[2])).await;
    assert!(epoch() > before);
    f.run(ClusterChange::SplitVgroup(VgroupId(2))).await;
    let owned = || f.mnode.inner.read(|state| state.groups().flat_map(|(_, g)| g.owned_by(id)).count());
    until("the children are assigned", || owned() == 3).await;
}

#[tokio::test]
async fn resent_cluster_statements_succeed_without_a_second_effect() {
    let f = Fixture::new(2, 2, 1).await;
    let changes =
        [ClusterChange::SplitVgroup(VgroupId(2)), redistribute(4, &[2]), drop_dnode(2, false, false)];
    let send = async |random, attempt, change: &ClusterChange| {
        let id = ChangeId { random, after: model::Version::ZERO, attempt };
        f.mnode.identified(id).change_cluster(ROOT, change.clone()).await
    };
    for (random, change) in (1..).zip(&changes) {
        send(random, 0, change).await.unwrap();
        let layout = f.layout();
        send(random, 1, change).await.unwrap();
        assert_eq!(f.layout(), layout);
    }
    // Its dnode is gone by now, and the vgroup stays where the drain has put it.
    assert_eq!(send(2, 2, &changes[1]).await.unwrap_err().code(), Code::InvalidPlacement);
    assert_eq!(f.loads(), [4, 0]);
}

#[tokio::test]
async fn a_dnode_with_a_wrong_clock_is_given_no_leadership() {
    let f = Fixture::new(3, 6, 3).await;
    let leaders = |database: &str| {
        let world = f.vnodes.0.lock();
        let of_database = world.vgroups.values().filter(|vgroup| vgroup.database.name == database);
        let leaders = Vec::from_iter(of_database.map(|vgroup| vgroup.voters[0].0));
        [1, 2, 3].map(|dnode| leaders.iter().filter(|leader| **leader == dnode).count())
    };
    f.vnodes.0.lock().wrong_clocks.insert(DnodeId(3));
    f.vnodes.0.lock().vgroups.values_mut().for_each(|vgroup| vgroup.voters.sort());
    f.run(ClusterChange::BalanceLeaders { vgroup: None, database: None }).await;
    assert_eq!(leaders("d"), [3, 3, 0]);
    f.mnode.create_database(ROOT, database_spec("e", 6, 3)).await.unwrap();
    assert_eq!(leaders("e")[2], 0);
}

#[tokio::test]
async fn a_new_database_avoids_a_dnode_with_a_stalled_disk_if_it_can() {
    let f = Fixture::new(3, 1, 3).await;
    f.vnodes.0.lock().stalled.insert(DnodeId(3));
    let loads = || {
        let metadata = f.mnode.watch_metadata().borrow().clone();
        let hosted = |id| metadata.placements().filter(|(_, it)| it.replicas.contains(&DnodeId(id))).count();
        [1, 2, 3].map(hosted)
    };
    f.mnode.create_database(ROOT, database_spec("e", 6, 1)).await.unwrap();
    assert_eq!(loads(), [4, 4, 1]);
    f.mnode.create_database(ROOT, database_spec("f", 1, 3)).await.unwrap();
    assert_eq!(loads(), [5, 5, 2]);
}

#[tokio::test]
async fn a_split_that_loses_one_of_three_replicas_finishes() {
    let f = Fixture::new(3, 1, 3).await;
    f.vnodes.0.lock().hold_splits = true;
    let splitting = f.spawn(ClusterChange::SplitVgroup(VgroupId(2)));
    until("the split is logged", || !f.mnode.pending_ddl(ROOT).is_empty()).await;
    f.kill(3);
    tokio::time::pause();
    // Longer than a statement waits for an offline dnode that it needs.
    tokio::time::sleep(Duration::from_secs(20)).await;
    tokio::time::resume();
    f.vnodes.0.lock().hold_splits = false;
    splitting.await.unwrap().unwrap();
    assert_eq!(f.mnode.catalog().database("d").unwrap().info.vgroups, [VgroupId(3), VgroupId(4)]);
}

#[tokio::test]
async fn dnodes_take_each_others_addresses() {
    let f = Fixture::new(3, 1, 1).await;
    let register = |id: u32, endpoint: &'static str| f.mnode.register_dnode(Some(DnodeId(id)), endpoint);
    let addresses = || {
        let metadata = f.mnode.watch_metadata().borrow().clone();
        let known = metadata.dnodes().map(|dnode| dnode.address().map_or("?", |address| &address[..2]));
        Vec::from_iter(known).join(" ")
    };
    let (first, second) = tokio::join!(register(1, "n2"), register(2, "n1"));
    assert_eq!((first.unwrap(), second.unwrap()), (DnodeId(1), DnodeId(2)));
    assert_eq!(addresses(), "n2 n1 n3");
    for (id, endpoint, expected) in [(1, "n1", "n1 ? n3"), (1, "n3", "n3 ? ?"), (3, "n2", "n3 ? n2")] {
        register(id, endpoint).await.unwrap();
        assert_eq!(addresses(), expected);
    }
    assert_eq!(register(9, "n3").await.unwrap_err().code(), Code::DnodeNotExist);
    assert_eq!(addresses(), "n3 ? n2");
}
