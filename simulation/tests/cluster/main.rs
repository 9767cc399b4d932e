//! A cluster of four nodes on paused time: the real Raft, vnode and mnode code over simulated disks and a simulated
//! network. Clients write and read while nodes lose power, links fail, replicas are wiped and the vgroup moves.
//!
//! `oracle` states what must hold. A seed fixes the faults and delays. Disk work runs on a real thread, so a replay may
//! interleave differently. `CLUSTER_SEEDS=n` runs more seeds, and `CLUSTER_SEED=n` runs one and prints its faults.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::print_stdout, reason = "a test")]

mod clients;
mod links;
mod no_vnodes;
mod oracle;
mod replica;
mod volume;
mod world;

use oracle::{Counts, Violation};
use world::{Planted, World};

const SEEDS: u64 = 4;

fn number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok()?.parse().ok()
}

fn run(seed: u64, planted: Option<Planted>) -> Result<Counts, Violation> {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    // With one thread for disk work, a power loss falls between two pieces of it.
    let runtime = runtime.enable_time().start_paused(true).max_blocking_threads(1).build().unwrap();
    runtime.block_on(async { Box::pin(World::new(seed, planted).run()).await })
}

#[test]
fn acknowledged_writes_survive_and_reads_are_current() {
    let seeds =
        number("CLUSTER_SEED").map_or(0..number("CLUSTER_SEEDS").unwrap_or(SEEDS), |seed| seed..seed + 1);
    for seed in seeds {
        match run(seed, None) {
            Ok(counts) => {
                println!("seed {seed}: {counts:?}");
                assert!(counts.writes > 0 && counts.reads > 0, "seed {seed} did nothing");
            }
            Err(violation) => panic!(
                "{violation:?}; replay: CLUSTER_SEED={seed} cargo test --workspace --test cluster acknowledged -- --nocapture"
            ),
        }
    }
}

fn assert_caught(planted: Planted, is_expected: impl Fn(&Violation) -> bool) {
    let caught = (0..200).find_map(|seed| Some((seed, run(seed, Some(planted)).err().filter(&is_expected)?)));
    println!("{planted:?}: {caught:?}");
    assert!(caught.is_some(), "{planted:?} goes unnoticed");
}

#[test]
fn an_acknowledgement_before_the_fsync_is_caught() {
    // The mnode stores its commit index, so it notices the lost records before a client can.
    assert_caught(Planted::SyncDoesNothing, |violation| match violation {
        Violation::CannotOpen { error, .. } => error.message().contains("ends before committed records"),
        other => matches!(other, Violation::MissingWrite { .. }),
    });
}

#[test]
fn a_read_without_a_barrier_is_caught() {
    assert_caught(Planted::ReadSkipsBarrier, |violation| matches!(violation, Violation::MissingWrite { .. }));
}
