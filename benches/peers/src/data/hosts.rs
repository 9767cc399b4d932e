//! What the hosts of TSBS' cpu-only workload report: each metric walks by steps of a standard normal distribution between
//! 0 and 100 from an even start, and is told in whole percent (`pkg/data/usecases/devops/cpu.go` there).

use std::collections::HashMap;
use std::f64::consts::TAU;

use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};

/// The same in every run; each host adds its number.
const SEED: u64 = 0x7473_6273;

struct Host {
    random: SmallRng,
    metrics: Vec<f64>,
}

/// All hosts that were asked; each goes on where it was.
#[derive(Default)]
pub(super) struct Hosts(HashMap<u64, Host>);

impl Hosts {
    /// Appends the next `rows` of a host to the columns of its metrics.
    pub(super) fn read(&mut self, host: u64, rows: usize, columns: &mut [Vec<f64>]) {
        let host = self.0.entry(host).or_insert_with(|| {
            let mut random = SmallRng::seed_from_u64(SEED.wrapping_add(host));
            let metrics = columns.iter().map(|_| random.random_range(0.0..100.0)).collect();
            Host { random, metrics }
        });
        for _ in 0..rows {
            for (metric, column) in host.metrics.iter_mut().zip(&mut *columns) {
                *metric = (*metric + normal(&mut host.random)).clamp(0.0, 100.0);
                column.push(metric.floor());
            }
        }
    }
}

/// A step of the standard normal distribution, by Box and Muller.
fn normal(random: &mut SmallRng) -> f64 {
    // Above 0, as its logarithm is taken.
    let (radius, angle) = (1.0 - random.random::<f64>(), random.random::<f64>());
    (-2.0 * radius.ln()).sqrt() * (TAU * angle).cos()
}
