//! Seeded faults under load. `CHAOS_FAULTS` sets their number, and `CHAOS_SEED` their order and victims.
//! `CHAOS_KINDS=Kill,HangSync` allows only those kinds.

use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{RngExt as _, SeedableRng as _};

use super::absent::AbsentGroup;
use super::deletes::Deletes;
use super::history::Event;
use super::quiet::QuietTopic;
use super::replica_changes::change_replica;
use super::workload::{Workload, contents};
use super::{
    assert_replicas_agree, await_settled, checker, disk_faults, force_leader, hosts, live_vgroups, rest,
    sessions,
};
use crate::support::{Cluster, ClusterOptions, SlowSync, query, wait_for};

/// Three replicas, and one more node to move them to.
const NODES: u32 = 4;
/// After so many faults the history is checked and a new cluster starts. This bounds the data and the splits.
const FAULTS_PER_CLUSTER: usize = 48;
/// The KEEP of the workload's database.
const LONG_KEEP_DAYS: i64 = 36_500;
/// 2000-01-01, which is before the rows of the workload.
const CUT_OFF_MS: i64 = 946_684_800_000;
const DAY_MS: i64 = 86_400_000;

#[derive(Clone, Copy, Debug)]
enum Fault {
    Kill,
    KillAll,
    Terminate,
    Pause,
    LoseQuorum,
    Isolate,
    CutConnections,
    CutOneWay,
    BreakLink,
    ChangeKeep,
    FullDisk,
    Wipe,
    Flush,
    Move,
    Split,
    FlipAnyBit,
    FlipLastRecord,
    FlipBuckets,
    HangSync,
    DelaySync,
    AllDisksFull,
    ChangeReplica,
}

/// The default run has the first eleven kinds of fault, once each.
const FAULTS_DEFAULT: usize = 11;
const FAULTS: [Fault; 22] = {
    use Fault::*;
    [
        Kill,
        Pause,
        Isolate,
        FullDisk,
        Wipe,
        Move,
        Split,
        CutOneWay,
        ChangeKeep,
        FlipBuckets,
        DelaySync,
        KillAll,
        Terminate,
        LoseQuorum,
        CutConnections,
        BreakLink,
        Flush,
        FlipAnyBit,
        FlipLastRecord,
        HangSync,
        AllDisksFull,
        ChangeReplica,
    ]
};

fn variable<T: std::str::FromStr>(name: &str) -> Option<T> {
    Some(std::env::var(name).ok()?.parse().unwrap_or_else(|_| panic!("{name} is not a number")))
}

fn allowed_kinds() -> Vec<Fault> {
    let Ok(names) = std::env::var("CHAOS_KINDS") else { return FAULTS.to_vec() };
    let kind = |name: &str| {
        let found = FAULTS.into_iter().find(|fault| format!("{fault:?}") == name);
        found.unwrap_or_else(|| panic!("CHAOS_KINDS has {name:?}, which is none of {FAULTS:?}"))
    };
    names.split(',').map(kind).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_fault_loses_a_row_or_an_offset() {
    let mut seed: u64 = variable("CHAOS_SEED").unwrap_or(1);
    let mut left = variable("CHAOS_FAULTS").unwrap_or(FAULTS_DEFAULT);
    while left > 0 {
        let faults = left.min(FAULTS_PER_CLUSTER);
        eprintln!("repeat with CHAOS_SEED={seed} CHAOS_FAULTS={faults}");
        run(seed, faults).await;
        (seed, left) = (seed.wrapping_add(1), left - faults);
    }
}

async fn run(seed: u64, faults: usize) {
    let mut deck = allowed_kinds();
    deck.truncate(faults);
    let syncs = SlowSync::compile();
    let options = ClusterOptions {
        nodes: NODES,
        kafka: true,
        mqtt: true,
        variables: [syncs.variables(), sessions::variables()].concat(),
        ..ClusterOptions::default()
    };
    let cluster = Cluster::start_with(options).await;
    let workload = Workload::start(&cluster, "VGROUPS 3 REPLICA 3").await;
    let deletes = Deletes::start(&cluster, seed);
    let (connection, servers) = (cluster.connect().await, cluster.kafka_servers().unwrap());
    let (mut absent, mut quiet) =
        tokio::join!(AbsentGroup::leave(&connection), QuietTopic::start(&connection, servers));
    drop(connection);
    let mut chaos = Chaos { cluster, workload, rng: StdRng::seed_from_u64(seed) };
    for number in 0..faults {
        if number % deck.len() == 0 {
            deck.shuffle(&mut chaos.rng);
        }
        let (fault, victim) = (deck[number % deck.len()], chaos.rng.random_range(1..=NODES));
        eprintln!("{} fault {number}: {fault:?} on dnode {victim}", chrono::Utc::now().format("%T%.3f"));
        let earlier_rows = chaos.workload.acknowledged();
        if matches!(fault, Fault::FullDisk | Fault::AllDisksFull | Fault::ChangeReplica) {
            // A full disk may delete what is held.
            absent.catch_up(&chaos.cluster.connect().await).await;
        }
        chaos.inject(fault, victim, &syncs).await;
        await_settled(&mut chaos.cluster).await;
        let connection = chaos.cluster.connect().await;
        let others = async {
            chaos.workload.await_delivery().await;
            absent.write_segment(&connection).await;
            // Kafka clients take seconds to recover, so the next fault does not wait for their newest rows.
            chaos.workload.await_fetched(earlier_rows).await;
        };
        tokio::join!(others, quiet.alternate(&connection));
    }

    let Chaos { mut cluster, workload, .. } = chaos;
    // The members of the quiet topic also go through the forced elections.
    quiet.leave_unread(&cluster.connect().await).await;
    deletes.verify(&cluster.connect_to(1).await).await;
    absent.await_compression(&cluster).await;
    query(&cluster.connect_to(1).await, &format!("DROP DNODE {NODES}")).await;
    cluster.kill(NODES);
    let mut history = workload.stop().await;
    for id in cluster.up() {
        force_leader(&mut cluster, id, &["d", AbsentGroup::DATABASE]).await;
        absent.assert_backlog(&cluster.connect_to(id).await).await;
        history.contents.insert(id, contents(&cluster.connect_to(id).await).await);
    }
    quiet.verify().await;
    assert_eq!(checker::check(&history), Ok(()));
    assert_replicas_agree(&cluster.connect_to(1).await, "d").await;
}

struct Chaos {
    cluster: Cluster,
    workload: Workload,
    rng: StdRng,
}

impl Chaos {
    /// Injects a fault and lifts it again.
    async fn inject(&mut self, fault: Fault, victim: u32, syncs: &SlowSync) {
        let others = Vec::from_iter((1..=NODES).filter(|&id| id != victim));
        let other = *others.choose(&mut self.rng).unwrap();
        // Some faults end before the election timeout, and most after it.
        let hold = tokio::time::sleep(Duration::from_millis(self.rng.random_range(500..4_000)));
        let Self { cluster, workload, rng } = self;
        match fault {
            Fault::Kill | Fault::Terminate | Fault::Wipe => {
                if matches!(fault, Fault::Terminate) {
                    cluster.terminate(victim)
                } else {
                    cluster.kill(victim)
                }
                workload.await_delivery().await;
                if matches!(fault, Fault::Wipe) {
                    cluster.wipe(victim);
                }
                cluster.restart(victim);
            }
            Fault::KillAll => {
                (1..=NODES).for_each(|id| cluster.kill(id));
                others.into_iter().chain([victim]).for_each(|id| cluster.restart(id));
            }
            Fault::Pause => {
                cluster.pause(victim);
                hold.await;
                cluster.resume(victim);
            }
            Fault::LoseQuorum => {
                others.iter().for_each(|&id| cluster.kill(id));
                workload.record(Event::QuorumLost);
                hold.await;
                workload.record(Event::QuorumRestored);
                others.iter().for_each(|&id| cluster.restart(id));
            }
            Fault::Isolate | Fault::CutConnections => {
                if matches!(fault, Fault::Isolate) {
                    cluster.isolate(victim)
                } else {
                    cluster.cut(victim, other)
                }
                hold.await;
                cluster.heal();
            }
            Fault::CutOneWay | Fault::BreakLink => {
                if matches!(fault, Fault::CutOneWay) {
                    cluster.cut_one_way(victim, other)
                } else {
                    cluster.break_link(victim, other)
                }
                // Every group still has a connected majority, so clients are served, also after the metadata changes.
                let create =
                    format!("CREATE OR REPLACE VIEW d.latest AS SELECT {}", self.rng.random::<u32>());
                wait_for(&create, || async { rest(cluster.node(other), &create).is_ok() }).await;
                workload.await_delivery().await;
                hold.await;
                cluster.heal();
            }
            Fault::ChangeKeep => self.change_keep(victim, other).await,
            Fault::FullDisk => {
                cluster.set_disk_full(victim, true);
                hold.await;
                cluster.set_disk_full(victim, false);
            }
            Fault::Flush => {
                // The victim misses a checkpoint of its leaders.
                cluster.kill(victim);
                workload.await_writes().await;
                query(&cluster.connect_to(other).await, "FLUSH DATABASE d").await;
                cluster.restart(victim);
            }
            Fault::Move | Fault::Split => self.change_placement(fault, victim, other).await,
            Fault::FlipAnyBit => disk_faults::flip_any_bit(cluster, victim, rng).await,
            Fault::FlipLastRecord => disk_faults::flip_last_record(cluster, rng).await,
            Fault::FlipBuckets => disk_faults::flip_buckets(cluster, rng).await,
            Fault::HangSync => disk_faults::hang_sync(cluster, syncs).await,
            Fault::DelaySync => {
                // Clients are served even if every disk is slow.
                let slowed = if rng.random() { vec![victim] } else { cluster.up() };
                let _delays = Vec::from_iter(slowed.into_iter().map(|id| syncs.slow(cluster.node(id))));
                hold.await;
                workload.await_delivery().await;
            }
            Fault::AllDisksFull => disk_faults::fill_all(cluster).await,
            Fault::ChangeReplica => change_replica(cluster, victim, other, rng).await,
        }
    }

    /// Lowers KEEP, so that some flushed rows expire, and raises it again. `victim` misses one change or both. Whether
    /// the rows are deleted depends on the timing, but the replicas must agree on it.
    async fn change_keep(&mut self, victim: u32, other: u32) {
        let connection = self.cluster.connect_to(other).await;
        let (table, age_days) = (self.rng.random_range(0..8), self.rng.random_range(100..1_000));
        let time = CUT_OFF_MS - age_days * DAY_MS;
        query(&connection, "CREATE STABLE IF NOT EXISTS d.aged (ts TIMESTAMP, v INT) TAGS (g INT)").await;
        query(&connection, &format!("INSERT INTO d.aged{table} USING d.aged TAGS (0) VALUES ({time}, 0)"))
            .await;
        query(&connection, "FLUSH DATABASE d").await;
        if self.rng.random() {
            self.cluster.isolate(victim);
        }
        self.set_keep(other, (chrono::Utc::now().timestamp_millis() - CUT_OFF_MS) / DAY_MS).await;
        self.cluster.isolate(victim);
        tokio::time::sleep(Duration::from_millis(self.rng.random_range(1_000..4_000))).await;
        self.set_keep(other, LONG_KEEP_DAYS).await;
        self.cluster.heal();
    }

    async fn set_keep(&self, id: u32, days: i64) {
        let (node, alter) = (self.cluster.node(id), format!("ALTER DATABASE d KEEP {days}"));
        // After an unknown outcome, the repeated statement may fail because it changes nothing.
        let is_set =
            || rest(node, "SHOW CREATE DATABASE d").is_ok_and(|sql| sql.contains(&format!("KEEP {days}d")));
        wait_for(&alter, || async { rest(node, &alter).is_ok() || is_set() }).await;
    }

    /// Starts a move or a split at `other`, and kills `victim` while it runs.
    async fn change_placement(&mut self, fault: Fault, victim: u32, other: u32) {
        let connection = self.cluster.connect_to(other).await;
        let vgroups = live_vgroups(&connection, "d").await;
        let vgroup = vgroups[self.rng.random::<u32>() as usize % vgroups.len()];
        let leaving = hosts(&connection, vgroup).await[self.rng.random_range(0..3)];
        let target = Vec::from_iter((1..=NODES).filter(|&id| id != leaving));
        let sql = match fault {
            Fault::Split => format!("SPLIT VGROUP {vgroup}"),
            _ => format!(
                "REDISTRIBUTE VGROUP {vgroup}{}",
                String::from_iter(target.iter().map(|id| format!(" DNODE {id}")))
            ),
        };
        let delay = Duration::from_millis(self.rng.random_range(0..400));
        let crash = async {
            tokio::time::sleep(delay).await;
            tokio::task::block_in_place(|| {
                self.cluster.kill(victim);
                self.cluster.restart(victim);
            });
        };
        let (first, ()) = tokio::join!(async { connection.sql(&sql).await.map(drop) }, crash);
        eprintln!("{sql}: {first:?}");
        await_settled(&mut self.cluster).await;
        let is_done = async || match fault {
            Fault::Split => live_vgroups(&connection, "d").await.len() == vgroups.len() + 1,
            _ => hosts(&connection, vgroup).await == target,
        };
        // The crash may have come before the statement was recorded.
        if first.is_err() && !is_done().await {
            query(&connection, &sql).await;
        }
        assert!(is_done().await, "{sql} had no effect");
    }
}
