//! The time of one rebalance of a large consumer group: `cargo bench -p tidemark-mnode --bench rebalance`.

use std::collections::BTreeSet;
use std::hint::black_box;
use std::time::{Duration, Instant};

use mnode::{Assignment, rebalance};
use model::{ConsumerId, VgroupId};

const VGROUPS: u32 = 5_000;
const CONSUMERS: u64 = 1_000;
const RUNS: usize = 51;

#[expect(clippy::print_stdout, reason = "the result")]
fn main() {
    let vgroups: BTreeSet<_> = (2..VGROUPS + 2).map(VgroupId).collect();
    let nobody = Assignment::default();
    let all = rebalance(&nobody, &(0..CONSUMERS).map(ConsumerId).collect(), &vgroups);
    let changes = [
        ("all join", &nobody, 0..CONSUMERS),
        ("one joins", &all, 0..CONSUMERS + 1),
        ("one leaves", &all, 1..CONSUMERS),
        ("one is replaced", &all, 1..CONSUMERS + 1),
        ("half leave", &all, 0..CONSUMERS / 2),
    ];
    for (name, current, members) in changes {
        let members: BTreeSet<_> = members.map(ConsumerId).collect();
        let time = median_time(&|| rebalance(black_box(current), black_box(&members), black_box(&vgroups)));
        println!("{VGROUPS} vgroups, {CONSUMERS} consumers, {name}: {time:.2?}");
    }
}

#[expect(clippy::disallowed_methods, reason = "a benchmark measures time")]
fn median_time(work: &dyn Fn() -> Assignment) -> Duration {
    let mut times = [Duration::ZERO; RUNS];
    for time in &mut times {
        let started = Instant::now();
        black_box(work());
        *time = started.elapsed();
    }
    times.sort_unstable();
    times[RUNS / 2]
}
