//! Replicas whose disks have space for records, but not for new rows. All times are simulated.

use std::time::Duration;

use model::{Code, DnodeId};

use super::cluster::{Cluster, pass};
use super::support::data;
use crate::DiskHealth;

async fn set_full(cluster: &Cluster, full: &[u32]) {
    for (id, node) in &cluster.nodes {
        node.network.set_disk_full(full.contains(id));
        node.network.set_disk_health(DiskHealth::default());
    }
    pass(1).await;
}

#[tokio::test(start_paused = true)]
async fn the_leader_knows_whether_a_majority_has_space() {
    let cluster = Cluster::of_three().await;
    for (full, expected) in [(vec![2, 3], [false, false]), (vec![], [true, true]), (vec![2], [true, false])] {
        set_full(&cluster, &full).await;
        assert_eq!([true, false].map(|own| cluster.group(1).has_quorum_with_space(own)), expected);
        for node in cluster.nodes.values() {
            let named = node.network.with_full_disks(&[1, 2, 3].map(DnodeId));
            assert_eq!(named, Vec::from_iter(full.iter().copied().map(DnodeId)));
        }
    }
    cluster.isolate(3);
    pass(5).await;
    assert!(!cluster.group(1).has_quorum_with_space(true), "a silent follower stores nothing");
}

#[tokio::test(start_paused = true)]
async fn a_stalled_disk_is_not_taken_for_a_full_one() {
    let (cluster, mut stalled) = (Cluster::of_three().await, DiskHealth::default());
    stalled.update(Duration::ZERO, Duration::from_secs(9));
    cluster.nodes.values().for_each(|node| node.network.set_disk_health(stalled));
    pass(1).await;
    assert!(cluster.group(1).has_quorum_with_space(true));
}

#[tokio::test(start_paused = true)]
async fn a_full_replica_is_the_last_choice_as_the_next_leader() {
    let cluster = Cluster::of_three().await;
    set_full(&cluster, &[1, 3]).await;
    let refused = cluster.group(1).transfer_leader(Some(DnodeId(3))).await.unwrap_err();
    assert_eq!(refused.code(), Code::DnodeOffline);
    cluster.group(1).transfer_leader(None).await.unwrap();
    pass(1).await;
    assert_eq!(cluster.leader().await, 2);
    cluster.group(2).transfer_leader(None).await.unwrap();
    pass(1).await;
    assert_ne!(cluster.leader().await, 2);
}

#[tokio::test(start_paused = true)]
async fn records_that_a_new_leader_sends_again_need_no_space() {
    let mut cluster = Cluster::of_three().await;
    for _ in 0..3 {
        cluster.group(1).propose(data(vec![7; 3 << 20])).await.unwrap();
    }
    cluster.converge().await;
    for id in 1..=3 {
        cluster.close(id).await;
    }
    for id in 1..=3 {
        let disk = &cluster.nodes[&id].disk;
        let used: usize = disk.files().iter().map(|(_, content)| content.len()).sum();
        disk.set_capacity(Some(used as u64 + (2 << 20)));
        cluster.open(id).await.unwrap();
    }
    cluster.write(1).await;
    assert_eq!(cluster.converge().await.bodies().len(), 4);
}
