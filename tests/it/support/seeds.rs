//! The seeds of a model test.

use std::ops::Range;

/// The one seed in `SEED`, or as many as `SEEDS` says, or else `default_count`.
pub fn seeds(default_count: u64) -> Range<u64> {
    let variable = |name: &str| std::env::var(name).ok().map(|value| value.parse::<u64>().unwrap());
    variable("SEED").map_or(0..variable("SEEDS").unwrap_or(default_count), |seed| seed..seed + 1)
}
