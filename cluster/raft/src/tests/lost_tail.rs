//! A replica loses the end of its log. Must hold: no leader lacks an acknowledged record, and the group recovers by itself.

use std::path::{Path, PathBuf};

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use wal_sim::Op;

use super::cluster::{Cluster, DIR, GROUP, pass, until};
use super::support::data;
use crate::durable_end::DURABLE_END_FILE;

/// The size of a record of [`Cluster::write`].
const RECORD_BYTES: usize = 384;

#[derive(Clone, Copy, Debug)]
enum Damage {
    /// One bit of each record.
    Flip,
    Garbage,
    Zero,
    Cut,
}

async fn three() -> Cluster {
    let mut cluster = Cluster::new(3);
    cluster.options.wal.segment_bytes_max = 1 << 20;
    cluster.with_voters(&[1, 2, 3]).await
}

fn last_segment(cluster: &Cluster, id: u32) -> PathBuf {
    let paths = cluster.nodes[&id].disk.files().into_iter().map(|(path, _)| path);
    paths.filter(|path| path.extension().is_some_and(|extension| extension == "log")).max().unwrap()
}

fn damage(cluster: &Cluster, id: u32, damage: Damage, records: u8, random: &mut ChaCha8Rng) {
    let is_damaged = cluster.nodes[&id].disk.damage(&last_segment(cluster, id), |bytes| {
        let from = bytes.len() - usize::from(records) * RECORD_BYTES;
        match damage {
            Damage::Flip => {
                for record in bytes[from..].chunks_mut(RECORD_BYTES) {
                    let within: usize = if random.random_bool(0.5) { 64 } else { 364 };
                    record[random.random_range(0..within)] ^= 1_u8 << random.random_range(0..8_u32);
                }
            }
            Damage::Garbage => random.fill(&mut bytes[from..]),
            Damage::Zero => bytes[from..].fill(0),
            Damage::Cut => bytes.truncate(from),
        }
    });
    assert!(is_damaged);
}

fn has_lost_tail(cluster: &Cluster, id: u32) -> bool {
    cluster.group(id).shared.durable_end.lost_tail_end().is_some()
}

/// Nodes 1 and 2 acknowledge records, and node 2 loses them. Nodes 2 and 3 must wait for node 1.
async fn lose_acknowledged_records(kind: Damage, keeps_file: bool, restarts: u64, seed: u64) {
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let mut cluster = three().await;
    cluster.close(3).await;
    let records = random.random_range(1..4_u8);
    cluster.write(records).await;
    pass(3).await;
    cluster.crash(1, seed);
    cluster.crash(2, seed);
    damage(&cluster, 2, kind, records, &mut random);
    if !keeps_file {
        wal::Disk::remove(&cluster.nodes[&2].disk, &Path::new(DIR).join(DURABLE_END_FILE)).unwrap();
    }
    cluster.open(3).await.unwrap();
    for _ in 0..restarts {
        cluster.open(2).await.unwrap();
        // This starts a new segment, so the next opening finds an intact tail.
        cluster.group(2).shared.reserve(1).await.map(drop).unwrap();
        cluster.crash(2, random.random());
    }
    cluster.open(2).await.unwrap();
    pass(10).await;
    for id in [2, 3] {
        assert!(cluster.group(id).serving_term().is_err(), "{kind:?}, seed {seed}: node {id} leads");
    }
    cluster.open(1).await.unwrap();
    assert_eq!(cluster.converge().await.bodies().len(), usize::from(records), "{kind:?}, seed {seed}");
    until("the lost tail is resolved", || (!has_lost_tail(&cluster, 2)).then_some(())).await;
    let has_file = cluster.nodes[&2].disk.files().iter().any(|(path, _)| path.ends_with(DURABLE_END_FILE));
    assert!(has_file);
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_lost_acknowledged_records_elects_no_leader_without_them() {
    for seed in 0..6 {
        for kind in [Damage::Flip, Damage::Garbage, Damage::Zero, Damage::Cut] {
            lose_acknowledged_records(kind, true, seed % 3, seed).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn damaged_records_are_noticed_in_a_directory_without_the_file() {
    for seed in 0..4 {
        for kind in [Damage::Flip, Damage::Garbage] {
            lose_acknowledged_records(kind, false, seed % 3, seed).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_with_a_lost_tail_votes_for_one_that_has_its_records() {
    for kind in [Damage::Flip, Damage::Zero, Damage::Cut] {
        let mut cluster = three().await;
        cluster.write(2).await;
        pass(3).await;
        (1..=3).for_each(|id| cluster.crash(id, 0));
        damage(&cluster, 2, kind, 2, &mut ChaCha8Rng::seed_from_u64(0));
        for id in [2, 3] {
            cluster.open(id).await.unwrap();
        }
        assert_eq!(cluster.leader().await, 3, "{kind:?}");
        assert_eq!(cluster.converge().await.bodies().len(), 2, "{kind:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_leader_resolves_the_lost_tail_of_its_follower() {
    let mut cluster = three().await;
    cluster.write(1).await;
    pass(3).await;
    cluster.crash(2, 0);
    damage(&cluster, 2, Damage::Garbage, 1, &mut ChaCha8Rng::seed_from_u64(0));
    cluster.open(2).await.unwrap();
    assert!(has_lost_tail(&cluster, 2));
    until("the lost tail is resolved", || (!has_lost_tail(&cluster, 2)).then_some(())).await;
    assert_eq!(cluster.converge().await.bodies().len(), 1);
}

/// The last record has its full length, but its end was never written.
fn keep_stale_sector(bytes: &mut [u8]) {
    bytes.iter_mut().rev().take(100).for_each(|byte| *byte = 0x55);
}

/// All nodes lose power during a write that nobody has acknowledged, and the nodes `started` come back.
async fn tear_every_tail(started: &[u32], tear: impl Fn(&mut Vec<u8>)) {
    let mut cluster = three().await;
    cluster.write(1).await;
    pass(3).await;
    let end_file = Path::new(DIR).join(DURABLE_END_FILE);
    let end = wal::read_file(&*cluster.disk(1), &end_file).unwrap().unwrap();
    cluster.write(1).await;
    cluster.converge().await;
    for id in 1..=3 {
        cluster.crash(id, 0);
        cluster.nodes[&id].disk.put(&end_file, &end);
        assert!(cluster.nodes[&id].disk.damage(&last_segment(&cluster, id), &tear));
    }
    for id in started {
        cluster.open(*id).await.unwrap();
    }
    cluster.group(cluster.leader().await).propose(data("after")).await.unwrap();
    assert_eq!(cluster.converge().await.bodies().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn torn_tails_on_all_replicas_need_no_operator() {
    let shorten = |bytes: &mut Vec<u8>| bytes.truncate(bytes.len() - 100);
    tear_every_tail(&[1, 2, 3], shorten).await;
    tear_every_tail(&[2, 3], shorten).await;
    // These may be damaged records, so every replica assumes a lost tail.
    tear_every_tail(&[1, 2, 3], |bytes| keep_stale_sector(bytes)).await;
}

#[tokio::test(start_paused = true)]
async fn one_intact_log_that_has_the_torn_record_is_enough() {
    let mut cluster = three().await;
    cluster.write(1).await;
    pass(3).await;
    (1..=3).for_each(|id| cluster.crash(id, 0));
    assert!(cluster.nodes[&2].disk.damage(&last_segment(&cluster, 2), |bytes| keep_stale_sector(bytes)));
    assert!(cluster.nodes[&3].disk.damage(&last_segment(&cluster, 3), |bytes| bytes.extend([7_u8; 40])));
    for id in [2, 3] {
        cluster.open(id).await.unwrap();
    }
    assert_eq!(cluster.leader().await, 3);
    assert_eq!(cluster.converge().await.bodies().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn the_durable_end_is_not_opened_for_each_write() {
    let cluster = three().await;
    cluster.write(1).await;
    let opens = || cluster.nodes[&1].disk.counts().of(Op::Open);
    let before = opens();
    cluster.write(40).await;
    assert!(opens() - before < 10, "{before} opens became {}", opens());
}

#[tokio::test(start_paused = true)]
async fn a_node_without_a_log_is_not_waited_for() {
    let mut cluster = three().await;
    cluster.write(1).await;
    pass(3).await;
    (1..=3).for_each(|id| cluster.crash(id, 0));
    cluster.disk(1).remove_dir_all(Path::new(DIR)).unwrap();
    assert!(cluster.nodes[&2].disk.damage(&last_segment(&cluster, 2), |bytes| bytes.extend([7_u8; 100])));
    for id in [2, 3] {
        cluster.open(id).await.unwrap();
    }
    pass(10).await;
    assert!(has_lost_tail(&cluster, 2));
    assert!([2, 3].into_iter().all(|id| cluster.group(id).serving_term().is_err()));

    cluster.nodes[&1].network.report_missing_log(GROUP).await;
    let leader = cluster.leader().await;
    cluster.rebuild(leader, 1).await;
    assert_eq!(cluster.converge().await.bodies().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_node_without_a_log_does_not_answer_for_one_that_is_down() {
    let mut cluster = three().await;
    cluster.write(1).await;
    pass(3).await;
    (1..=3).for_each(|id| cluster.crash(id, 0));
    damage(&cluster, 2, Damage::Cut, 1, &mut ChaCha8Rng::seed_from_u64(0));
    cluster.open(2).await.unwrap();
    cluster.nodes[&1].network.report_missing_log(GROUP).await;
    pass(10).await;
    assert!(has_lost_tail(&cluster, 2));
}
