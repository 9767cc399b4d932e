//! A cluster of four real nodes on paused time, over simulated connections, disks and clocks. Clients write, delete,
//! read, consume and change the schema and KEEP. Meanwhile nodes lose power, links break in one or both directions,
//! clocks jump, replicas are wiped, last records are damaged, and vgroups move and split.
//!
//! `oracle` states what must hold, and `scenarios` aims at single moments. A seed fixes the choices of the simulation.
//! The nodes draw their own ids and pauses, and their disk work runs on a real thread, so a replay may differ.
//!
//! `CLUSTER_SEEDS=n` runs more seeds, and `CLUSTER_SEED=n` runs one and prints its faults. `CLUSTER_LOG` filters the log
//! of one test, such as `cluster=debug` for every request or `info` for the nodes.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::print_stdout, reason = "a test")]

mod client;
mod cluster;
#[path = "../common/mod.rs"]
mod common;
mod consumers;
mod faults;
mod full_disks;
mod interfaces;
mod lost_tail;
mod network;
mod oracle;
mod repairs;
mod replica_changes;
mod scenarios;
mod schema;
mod scrubs;
mod stalls;
mod tiering;
mod workload;
mod world;

use std::sync::Arc;
use std::time::Duration;

use model::{Code, Result};
use rand::SeedableRng as _;
use rand_chacha::ChaCha8Rng;
use tokio::time::sleep;

use crate::client::Client;
use crate::cluster::{Cluster, DNODES, Planted};
use crate::common::runtime;
use crate::consumers::Consumers;
use crate::faults::{Fault, Faults};
use crate::oracle::{Counts, Violation};
use crate::schema::Wal;
use crate::workload::Workload;

const SEEDS: u64 = 2;
const LASTING_FAULTS: usize = 2;
const STORM_FAULTS: usize = 14;
const PLANTED_ROUNDS_MAX: usize = 100;

#[derive(Debug)]
struct Outcome {
    violation: Option<Violation>,
    counts: Counts,
}

/// Plays `story` on new machines, until it ends or the oracle objects.
fn run(seed: u64, planted: Option<Planted>, story: impl AsyncFnOnce(&mut Faults) -> Result<()>) -> Outcome {
    let dir = tempfile::tempdir().unwrap();
    let faults_only = || runtime::number("CLUSTER_SEED").map(|_| "cluster=info".to_owned());
    runtime::block_on(std::env::var("CLUSTER_LOG").ok().or_else(faults_only), async {
        let cluster = Cluster::new(seed, planted, dir.path().to_owned());
        let mut faults = Faults::new(Arc::clone(&cluster), ChaCha8Rng::seed_from_u64(seed));
        let played = tokio::select! {
            biased;
            () = world::until_violation(&cluster) => Ok(()),
            played = Box::pin(story(&mut faults)) => played,
        };
        if let Err(error) = played {
            cluster.report(Violation::ScenarioFailed(error));
        }
        cluster.shut_down().await;
        if runtime::has_panicked() {
            cluster.report(Violation::Panicked);
        }
        let oracle = cluster.oracle.lock();
        Outcome { violation: oracle.violation.clone(), counts: oracle.counts }
    })
}

fn run_random(seed: u64) -> Outcome {
    run(seed, None, async |faults: &mut Faults| {
        let (cluster, wal) =
            (Arc::clone(&faults.cluster), [Wal::UntilFlushed, Wal::Retained][usize::from(seed % 2 == 1)]);
        world::set_up(&cluster, wal).await?;
        let consumers = match wal {
            Wal::Retained => {
                Some(Consumers::start(&Client::on(&cluster, DNODES[0])?, &mut faults.random).await?)
            }
            Wal::UntilFlushed => None,
        };
        let workload = Workload::start(&cluster, &mut faults.random);
        for _ in 0..LASTING_FAULTS {
            world::lasting_fault(faults).await?;
        }
        world::storm(faults, STORM_FAULTS).await;
        faults.inject(Fault::Heal).await;
        workload.stop().await;
        world::recover(faults).await;
        if let Some(consumers) = consumers {
            consumers.finish().await;
        }
        Ok(())
    })
}

#[test]
fn acknowledged_writes_survive_and_reads_are_current() {
    let seeds = runtime::seeds("CLUSTER_SEED", "CLUSTER_SEEDS", SEEDS);
    let fails = |seed: &u64| {
        let Outcome { violation, counts } = run_random(*seed);
        println!("seed {seed}: {counts:?}");
        violation.iter().for_each(|violation| println!("seed {seed} failed: {violation:?}"));
        assert!(violation.is_some() || (counts.writes > 0 && counts.reads > 0), "seed {seed} did nothing");
        violation.is_some()
    };
    let failed = Vec::from_iter(seeds.filter(fails));
    let replay = "CLUSTER_SEED=n cargo test --workspace --test cluster acknowledged -- --nocapture";
    assert!(failed.is_empty(), "seeds {failed:?} failed; replay: {replay}");
}

/// Repeats the fault that exposes a planted bug under the usual workload, until the oracle objects.
fn assert_caught(planted: Planted, is_expected: impl Fn(&Violation) -> bool) {
    let outcome = run(0, Some(planted), async |faults: &mut Faults| {
        let cluster = Arc::clone(&faults.cluster);
        world::set_up(&cluster, Wal::UntilFlushed).await?;
        let _workload = Workload::start(&cluster, &mut faults.random);
        for _ in 0..PLANTED_ROUNDS_MAX {
            let fault = match planted {
                Planted::SyncDoesNothing => {
                    DNODES.into_iter().for_each(|dnode| cluster.stop_syncing(dnode));
                    Fault::Blackout
                }
                Planted::ReadSkipsBarrier => {
                    let leader = cluster.leader(faults.choose_vgroup().0);
                    Fault::Isolate(leader.map_or(DNODES[0], |node| node.boot.dnode))
                }
            };
            sleep(Duration::from_secs(1)).await;
            faults.inject(fault).await;
            sleep(Duration::from_secs(3)).await;
            faults.inject(Fault::Heal).await;
        }
        Ok(())
    });
    println!("{planted:?}: {outcome:?}");
    assert!(outcome.violation.is_some_and(|violation| is_expected(&violation)), "{planted:?} goes unnoticed");
}

/// Whether an acknowledged write or deletion is missing.
const fn is_loss(violation: &Violation) -> bool {
    use Violation::{DeletedTwice, Lost, Resurrected};
    matches!(violation, Lost { .. } | Resurrected { .. } | DeletedTwice { .. })
}

#[test]
fn an_acknowledgement_before_the_fsync_is_caught() {
    // The mnode stores its commit index, so it notices the lost records before a client can. So does the check of the
    // files that a checkpoint names.
    assert_caught(Planted::SyncDoesNothing, |violation| match violation {
        Violation::CannotOpen { error, .. } => error.code() == Code::Damaged,
        // A lost column shows as an old schema, and a lost table as an error.
        Violation::StaleMetadata { .. } | Violation::UnexpectedError { .. } => true,
        other => is_loss(other),
    });
}

#[test]
fn a_read_without_a_barrier_is_caught() {
    assert_caught(Planted::ReadSkipsBarrier, is_loss);
}
