//! Who leads when nodes fail or the network splits. All times are simulated.

use std::sync::Arc;
use std::time::Duration;

use model::{Code, DnodeId, ManualClock, Result};
use tokio::time::Instant;

use super::cluster::{Cluster, GROUP, ids, pass, until};
use super::support::{State, data};
use crate::{Group, GroupOptions, Replication, Role};

#[tokio::test(start_paused = true)]
async fn followers_refuse_requests_and_name_the_leader() {
    let cluster = Cluster::of_three().await;
    pass(1).await;
    let follower = cluster.group(2);
    for error in [follower.propose(data("x")).await.unwrap_err(), follower.read_barrier().await.unwrap_err()]
    {
        assert_eq!((error.code(), error.leader()), (Code::NotLeader, Some(DnodeId(1))));
    }
    assert!(cluster.nodes.values().all(|node| node.network.leader_of(GROUP) == Some(DnodeId(1))));
    assert_eq!(cluster.group(1).enqueue_in(7, data("x")).await.unwrap_err().code(), Code::NotLeader);
}

#[tokio::test(start_paused = true)]
async fn an_isolated_leader_is_replaced_serves_no_read_and_releases_its_proposals() -> Result<()> {
    let cluster = Cluster::of_three().await;
    cluster.write(1).await;
    cluster.isolate(1);
    let cut_at = Instant::now();
    let pending = cluster.group(1).enqueue(data("lost")).await?;
    let new =
        until("another serves", || [2, 3].into_iter().find(|id| cluster.group(*id).serving_term().is_ok()))
            .await;
    assert!(cut_at.elapsed() < Duration::from_secs(2), "{:?}", cut_at.elapsed());
    cluster.group(new).propose(data("new")).await?;

    assert!(cluster.group(1).serving_term().is_ok(), "the old leader has not noticed yet");
    assert_eq!(cluster.group(1).read_barrier().await.unwrap_err().code(), Code::NotLeader);
    assert_eq!(pending.await.unwrap_err().code(), Code::OutcomeUnknown);
    cluster.group(1).settled().await;
    assert!(!cluster.nodes[&new].network.is_reachable(DnodeId(1)));

    let term = cluster.status(new).term;
    pass(10).await;
    cluster.heal();
    assert_eq!(cluster.converge().await.bodies().len(), 2);
    assert_eq!(cluster.status(new).serving_term, Some(term), "its return causes no election");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn only_a_peer_that_is_in_no_later_term_confirms_a_leader() {
    let cluster = Cluster::of_three().await;
    pass(1).await;
    let (network, term) = (&cluster.nodes[&1].network, cluster.status(1).term);
    let confirmed_at = |peer, term| network.term_confirmed_at(DnodeId(peer), GROUP, term);
    assert!(confirmed_at(2, term).is_some());
    assert_eq!(confirmed_at(2, term - 1), None);

    cluster.isolate(1);
    let cut_at = Some(Instant::now());
    until("another serves", || [2, 3].into_iter().find(|id| cluster.group(*id).serving_term().is_ok())).await;
    cluster.heal();
    until("both have answered the deposed leader", || {
        let times = [2, 3].map(|peer| confirmed_at(peer, term));
        assert!(times.iter().all(|at| *at <= cut_at));
        (times == [None, None]).then_some(())
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_new_node_learns_when_the_running_peers_find_it_reachable() {
    let cluster = Cluster::new(3);
    let (old, new) = (&cluster.nodes[&1].network, &cluster.nodes[&3].network);
    // Node 2 is down, and node 1 answers node 3 but does not know it yet.
    cluster.isolate(2);
    old.set_peers([DnodeId(2)].into());
    pass(1).await;
    assert!(new.is_reachable(DnodeId(1)) && !new.is_seen_by_peers());
    assert!(old.is_seen_by_peers(), "a node does not wait for peers that are down");

    old.set_peers([DnodeId(2), DnodeId(3)].into());
    until("node 3 is seen", || new.is_seen_by_peers().then_some(())).await;
    assert!(old.is_reachable(DnodeId(3)));
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_cannot_hear_the_leader_does_not_depose_it() {
    let cluster = Cluster::of_three().await;
    cluster.links.lock().cut.insert((1, 3));
    pass(20).await;
    assert_eq!((cluster.status(3).term, cluster.status(3).leader), (1, None));
    assert_eq!(cluster.status(1).serving_term, Some(1));
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_can_send_but_not_receive_is_replaced() {
    let cluster = Cluster::of_three().await;
    cluster.links.lock().cut.extend([(2, 1), (3, 1)]);
    until("node 1 steps down", || cluster.group(1).serving_term().err()).await;
    assert_ne!(cluster.leader().await, 1);
    cluster.write(1).await;
}

#[tokio::test(start_paused = true)]
async fn a_transfer_loses_no_proposal() -> Result<()> {
    let cluster = Cluster::of_three().await;
    let pending = cluster.group(1).enqueue(data("in flight")).await?;
    cluster.group(1).transfer_leader(Some(DnodeId(3))).await?;
    pending.await?;
    assert_eq!(cluster.leader().await, 3);
    assert_eq!(cluster.status(1).role, Role::Follower);
    cluster.group(3).transfer_leader(None).await?;
    assert_ne!(cluster.leader().await, 3);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_transfer_to_an_absent_node_fails_and_the_leader_keeps_serving() {
    let cluster = Cluster::of_three().await;
    let code = async |to| cluster.group(1).transfer_leader(Some(DnodeId(to))).await.unwrap_err().code();
    assert_eq!(code(4).await, Code::InvalidPlacement);
    cluster.isolate(3);
    cluster.write(1).await;
    assert_eq!(code(3).await, Code::DnodeOffline);
    cluster.write(1).await;
    assert_eq!(cluster.status(1).serving_term, Some(1));
}

#[tokio::test(start_paused = true)]
async fn a_transfer_that_fails_halfway_ends_in_an_election() {
    let cluster = Cluster::of_three().await;
    pass(1).await;
    cluster.isolate(3);
    let error = cluster.group(1).transfer_leader(Some(DnodeId(3))).await.unwrap_err();
    assert_eq!(error.code(), Code::DnodeOffline);
    cluster.write(1).await;
}

#[tokio::test(start_paused = true)]
async fn idle_groups_send_no_messages_of_their_own() -> Result<()> {
    let cluster = Cluster::new(3);
    let mut groups = Vec::new();
    for (group, id) in (10..40).flat_map(|group| (1..=3).map(move |id| (group, id))) {
        let network = Some(Arc::clone(&cluster.nodes[&id].network));
        let replication = Replication { network, initial_voters: ids(&[1, 2, 3]) };
        let options = GroupOptions { replication, ..GroupOptions::new(group, format!("/{group}")) };
        let clock = Arc::new(ManualClock::at(1));
        groups.push(Group::open(options, cluster.disk(id), clock, State::default(), None).await?.0);
    }
    pass(3).await;
    let before = cluster.links.lock().messages;
    pass(10).await;
    assert!(cluster.links.lock().messages - before <= 6 * 51, "five heartbeats a second in each direction");
    assert!(groups.iter().all(|group| group.status().borrow().leader == Some(DnodeId(1))));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn replicas_that_began_as_learners_campaign_one_after_the_other() {
    let mut cluster = Cluster::new(3).with_voters(&[1]).await;
    cluster.group(1).set_members(&ids(&[1, 2, 3]), &[]).await.unwrap_err();
    cluster.rebuild(1, 2).await;
    cluster.rebuild(1, 3).await;
    cluster.set_members(&[1, 2, 3], &[]).await;
    pass(1).await;
    let rank = |id| cluster.group(id).shared.liveness.lock().rank;
    assert_ne!(rank(2), rank(3));
}
