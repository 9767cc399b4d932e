//! Finds the rows of a load that replace those of its earlier batches. Planning counts only those within a batch.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, HashSet};
use std::hash::{DefaultHasher, Hash, Hasher as _};

use arrow::array::AsArray as _;
use arrow::compute::cast;
use arrow::datatypes::{DataType, Int64Type};
use model::{Error, Result};
use proto::keys::RowKeys;
use query::insert::InsertPlan;

use crate::request_memory::{RequestBudget, RequestMemory};

const BYTES_MAX: usize = 64 << 20;
/// The memory of one series, run and key, including the spare capacity of its collection.
const SERIES_BYTES: usize = 160;
const RUN_BYTES: usize = 2 * size_of::<Run>();
const KEY_BYTES: usize = 24;
/// Once the memory is used up, one key in `2^SAMPLE_BITS` is still remembered.
const SAMPLE_BITS: u32 = 8;
const SAMPLED_MAX: usize = 1 << 16;
/// Spreads timestamps with a regular step evenly (Fibonacci hashing).
const MULTIPLIER: u64 = 0x9E37_79B9_7F4A_7C15;

/// The keys that a load has written: any number that ascend in even steps, and over two million others.
#[derive(Debug, Default)]
pub struct LoadKeys {
    /// By the hash of the table and the composite key.
    series: HashMap<u64, Series>,
    /// The hashes of the keys that are in no run.
    others: HashSet<u64>,
    bytes: usize,
    is_full: bool,
    sampled: usize,
    memory: Option<RequestMemory>,
}

impl LoadKeys {
    /// Remembers the keys of `plan`, and adds those that were known to its warnings.
    pub(crate) async fn record(&mut self, budget: &RequestBudget, plan: &mut InsertPlan) -> Result<()> {
        plan.warnings.replaced += self.add_plan(plan)?;
        self.charge(budget).await
    }

    /// Whether keys may have been forgotten.
    pub(super) const fn is_full(&self) -> bool {
        self.is_full
    }

    pub(super) fn contains(&self, id: u64, ticks: i64) -> bool {
        self.series.get(&id).is_some_and(|series| series.latest == ticks || series.contains(ticks))
            || self.others.contains(&key_of(id, ticks))
    }

    /// Reserves the memory of the keys that were added.
    pub(super) async fn charge(&mut self, budget: &RequestBudget) -> Result<()> {
        if self.memory.is_none() {
            self.memory = Some(budget.reserve(0).await?);
        }
        let bytes = self.bytes;
        self.is_full |= bytes > BYTES_MAX;
        self.is_full |= !self.memory.as_mut().is_some_and(|memory| memory.grow_if_spare(bytes));
        Ok(())
    }

    fn add_plan(&mut self, plan: &InsertPlan) -> Result<u64> {
        let mut repeats = 0;
        for write in &plan.writes {
            for block in &write.blocks {
                let Some((_, times)) = block.columns.first() else { continue };
                let times = cast(times, &DataType::Int64).map_err(Error::internal)?;
                let times: &[i64] = times.as_primitive::<Int64Type>().values();
                let composite = block.columns.iter().find(|(id, _)| Some(*id) == plan.composite_key);
                let composite = composite.and_then(|(_, values)| RowKeys::of(values));
                let mut next = 0;
                for run in &block.runs {
                    let start = std::mem::replace(&mut next, run.end as usize);
                    let times = times.get(start..next).unwrap_or_default();
                    let table = hash((write.database.id, &run.table.name));
                    let Some(keys) = &composite else {
                        repeats += self.add(table, times);
                        continue;
                    };
                    for (row, ticks) in (start..).zip(times) {
                        repeats += self.add(hash((table, keys.number(row), keys.text(row))), &[*ticks]);
                    }
                }
            }
        }
        Ok(repeats)
    }

    /// Returns how many of the `times` of a series were known.
    pub(super) fn add(&mut self, id: u64, times: &[i64]) -> u64 {
        let mut untracked = Series { runs: Vec::new(), latest: i64::MAX };
        let series = match self.series.entry(id) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(_) if self.is_full => &mut untracked,
            Entry::Vacant(entry) => {
                self.bytes += SERIES_BYTES;
                entry.insert(Series { runs: Vec::new(), latest: i64::MIN })
            }
        };
        let mut repeats = 0;
        for &ticks in times {
            let key = key_of(id, ticks);
            let is_in_order = ticks > series.latest;
            if is_in_order {
                series.latest = ticks;
            } else if ticks == series.latest || series.contains(ticks) || self.others.contains(&key) {
                repeats += 1;
                continue;
            }
            if self.is_full {
                if key.leading_zeros() >= SAMPLE_BITS && self.sampled < SAMPLED_MAX {
                    self.others.insert(key);
                    self.sampled += 1;
                }
            } else if is_in_order {
                self.bytes += series.push(ticks);
            } else {
                self.others.insert(key);
                self.bytes += KEY_BYTES;
            }
        }
        repeats
    }
}

const fn key_of(id: u64, ticks: i64) -> u64 {
    id.wrapping_add(ticks.cast_unsigned()).wrapping_mul(MULTIPLIER)
}

pub(super) fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// The timestamps of one table and composite key.
#[derive(Debug)]
struct Series {
    /// They ascend, and do not overlap.
    runs: Vec<Run>,
    latest: i64,
}

/// Timestamps with equal distances.
#[derive(Debug)]
struct Run {
    first: i64,
    last_inclusive: i64,
    /// Zero if there is only one.
    step: u64,
}

impl Series {
    /// Adds a timestamp after all others, and returns the bytes that this takes.
    fn push(&mut self, ticks: i64) -> usize {
        if let Some(run) = self.runs.last_mut() {
            let step = ticks.abs_diff(run.last_inclusive);
            if run.step == 0 || run.step == step {
                (run.last_inclusive, run.step) = (ticks, step);
                return 0;
            }
        }
        self.runs.push(Run { first: ticks, last_inclusive: ticks, step: 0 });
        RUN_BYTES
    }

    fn contains(&self, ticks: i64) -> bool {
        let run = self.runs.get(self.runs.partition_point(|run| run.last_inclusive < ticks));
        run.is_some_and(|run| run.first <= ticks && ticks.abs_diff(run.first).is_multiple_of(run.step))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

    use super::*;

    #[test]
    fn it_answers_as_a_plain_set() {
        let mut random = StdRng::seed_from_u64(1);
        let (mut keys, mut plain) = (LoadKeys::default(), BTreeSet::new());
        for batch in 0..2_000_i64 {
            let id = hash(random.random_range(0..3_u8));
            let start = batch * 10 - random.random_range(0..100_i64);
            let step = random.random_range(1..5_i64);
            let times = Vec::from_iter((0..random.random_range(0..8_i64)).map(|row| start + row * step));
            for ticks in &times {
                assert_eq!(keys.contains(id, *ticks), plain.contains(&(id, *ticks)), "batch={batch}");
            }
            let known = times.iter().filter(|ticks| !plain.insert((id, **ticks))).count();
            assert_eq!(keys.add(id, &times), known as u64, "batch={batch}");
        }
    }

    #[test]
    fn even_steps_take_no_memory_and_a_full_set_keeps_a_sample() {
        let times = Vec::from_iter((0..10_000_i64).map(|row| 1_700_000_000_000 + row * 60_000));
        let mut keys = LoadKeys::default();
        assert_eq!(keys.add(hash(1), &times), 0);
        keys.is_full = true;
        assert_eq!([keys.add(hash(1), &times), keys.add(hash(2), &times)], [10_000, 0]);
        assert!(keys.add(hash(2), &times) > 0);
        assert_eq!(keys.bytes, SERIES_BYTES + RUN_BYTES);
    }
}
