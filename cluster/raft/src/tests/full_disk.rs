//! Replicas whose disks have space for records, but not for new data. All times are simulated.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;

use super::cluster::{Cluster, pass};
use crate::{DiskHealth, MakeRoom};

#[derive(Debug, Default)]
struct Space(AtomicBool);

impl MakeRoom for Space {
    fn make_room(&self) -> BoxFuture<'_, bool> {
        Box::pin(async { false })
    }

    fn is_full(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// Three voters, of which node 1 leads, and their disks.
async fn start() -> (Cluster, [Arc<Space>; 3]) {
    let (mut cluster, spaces) = (Cluster::new(3), <[Arc<Space>; 3]>::default());
    for (id, space) in (1..).zip(&spaces) {
        cluster.options.room = Some(Arc::<Space>::clone(space));
        cluster.open_new(id, &[1, 2, 3]).await.unwrap();
    }
    assert_eq!(cluster.leader().await, 1);
    cluster.converge().await;
    (cluster, spaces)
}

#[tokio::test(start_paused = true)]
async fn the_leader_knows_whether_a_majority_has_space() {
    let (cluster, spaces) = start().await;
    let cases =
        [([false, false], [true, true]), ([true, false], [true, false]), ([true, true], [false, false])];
    for (followers, expected) in cases.into_iter().cycle().take(4) {
        spaces[1..]
            .iter()
            .zip(followers)
            .for_each(|(space, is_full)| space.0.store(is_full, Ordering::Relaxed));
        pass(1).await;
        assert_eq!([true, false].map(|own| cluster.group(1).has_quorum_with_space(own)), expected);
    }
    spaces[1].0.store(true, Ordering::Relaxed);
    cluster.isolate(3);
    pass(5).await;
    assert!(!cluster.group(1).has_quorum_with_space(true), "a silent follower stores nothing");
}

#[tokio::test(start_paused = true)]
async fn full_replicas_elect_a_leader_and_catch_up() {
    let (cluster, spaces) = start().await;
    spaces.iter().for_each(|space| space.0.store(true, Ordering::Relaxed));
    cluster.isolate(1);
    pass(10).await;
    let last = cluster.write(3).await;
    cluster.heal();
    pass(10).await;
    assert!(cluster.group(1).positions().applied >= last);
    cluster.group(cluster.leader().await).read_barrier().await.unwrap();
}

fn stall(cluster: &mut Cluster, id: u32) {
    let mut health = DiskHealth::default();
    health.update(Duration::ZERO, Duration::from_secs(60));
    cluster.node(id).network.set_disk_health(health);
}

#[tokio::test(start_paused = true)]
async fn a_stalled_disk_is_not_taken_for_a_full_one() {
    let (mut cluster, _spaces) = start().await;
    stall(&mut cluster, 2);
    stall(&mut cluster, 3);
    pass(2).await;
    assert!(cluster.group(1).has_quorum_with_space(true));
    assert!(!cluster.group(2).has_failed_to_write());
}

#[tokio::test(start_paused = true)]
async fn full_replicas_take_over_from_a_leader_whose_disk_is_stalled() {
    let (mut cluster, spaces) = start().await;
    spaces.iter().for_each(|space| space.0.store(true, Ordering::Relaxed));
    pass(1).await;
    stall(&mut cluster, 1);
    pass(5).await;
    assert_ne!(cluster.leader().await, 1);
}
