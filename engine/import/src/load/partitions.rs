//! Collects the rows of many tables in separate batches for each range of tables.
//!
//! If rows come in time order, one batch for all tables has only a row or two of each when it is full. Every row then pays
//! for naming and finding its table. A partition has few enough tables to wait for more rows of each.

use arrow::array::ArrayRef;
use model::Result;

use super::batches::{Batch, Batches};
use super::children::Child;
use super::job::Job;
use super::repeats::RowKey;

const TABLE_BITS: u32 = 13;
/// A partition has this many consecutive tables.
pub const PARTITION_TABLES: u64 = 1 << TABLE_BITS;
/// More partitions have more tables than a write stream remembers, so each batch sends its names and tags again.
const REMEMBERED_MAX: usize = 8;

/// The rows that are not written yet. Those of one table leave in file order.
pub struct Partitions {
    all: Vec<Batches>,
    table_bits: u32,
    bytes_max: usize,
    /// The batches that must be written next, in this order.
    ready: Vec<Batch>,
}

impl Partitions {
    pub fn of(job: &Job<'_>) -> Self {
        let bytes_max = job.input.source.limits().memory_bytes_max();
        Self::new(if job.may_delay_tables { TABLE_BITS } else { usize::BITS - 1 }, bytes_max)
    }

    fn new(table_bits: u32, bytes_max: usize) -> Self {
        Self { all: Vec::new(), table_bits, bytes_max, ready: Vec::new() }
    }

    /// Adds a row of the current block. If it returns `true`, [`Self::take_rows`] must come before the next row.
    #[inline]
    pub fn push(&mut self, row: u32, key: RowKey, is_new_key: bool, children: &[Child]) -> bool {
        let index = key.table >> self.table_bits;
        while self.all.len() <= index {
            self.all.push(Batches::new(self.all.len() << self.table_bits));
        }
        self.all.get_mut(index).is_some_and(|batches| {
            batches.push(row, key, is_new_key, children);
            batches.are_too_many()
        })
    }

    /// Copies the rows that were added from the `arrays` of the current block, and ends the batches that are full.
    pub fn take_rows(&mut self, arrays: &[ArrayRef]) -> Result<()> {
        let is_full =
            if self.all.len() > REMEMBERED_MAX { Batches::is_full_of_runs } else { Batches::is_full };
        for batches in &mut self.all {
            batches.take_rows(arrays)?;
            if is_full(batches) || batches.are_too_many() {
                self.ready.extend(batches.drain());
            }
        }
        while self.all.iter().map(Batches::memory_bytes).sum::<usize>() > self.bytes_max
            && let Some(largest) = self.all.iter_mut().max_by_key(|batches| batches.memory_bytes())
        {
            self.ready.extend(largest.drain());
        }
        Ok(())
    }

    /// Ends all batches.
    pub fn finish(&mut self) {
        self.ready.extend(self.all.iter_mut().flat_map(Batches::drain));
    }

    /// The batches that have ended, in the order in which they must be written.
    pub fn drain(&mut self) -> impl Iterator<Item = Batch> {
        self.ready.drain(..)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};
    use std::sync::Arc;

    use arrow::array::{AsArray as _, UInt64Array};
    use arrow::datatypes::UInt64Type;
    use rand::prelude::*;

    use super::*;

    /// The lines of each batch, if line `n` has the key `keys[n]`.
    fn batches(mut partitions: Partitions, keys: &[RowKey]) -> Vec<Vec<usize>> {
        let (mut seen, mut batches) = (hashbrown::HashSet::new(), Vec::new());
        for (first, block) in (0..).step_by(100).zip(keys.chunks(100)) {
            let lines: ArrayRef = Arc::new(UInt64Array::from_iter_values((first..).take(block.len())));
            let arrays = [lines];
            for (row, key) in (0..).zip(block) {
                if partitions.push(row, *key, seen.insert(*key), &[]) {
                    partitions.take_rows(&arrays).unwrap();
                }
            }
            partitions.take_rows(&arrays).unwrap();
            assert!(partitions.all.iter().map(Batches::memory_bytes).sum::<usize>() <= partitions.bytes_max);
            batches.extend(partitions.drain());
        }
        partitions.finish();
        batches.extend(partitions.drain());
        let lines = |batch: Batch| {
            let lines = batch.parts.iter().flat_map(|part| part[0].as_primitive::<UInt64Type>().values());
            let lines = Vec::from_iter(lines.map(|line| usize::try_from(*line).unwrap()));
            assert_eq!(Vec::from_iter(lines.iter().map(|line| keys[*line].table)), batch.tables);
            lines
        };
        batches.into_iter().map(lines).collect()
    }

    #[test]
    fn every_line_is_written_once_and_repeats_stay_in_order() {
        for seed in 0..24 {
            let mut random = StdRng::seed_from_u64(seed);
            let (tables, times) = *[(3, 1), (40, 10), (40, 1_000)].choose(&mut random).unwrap();
            let keys = Vec::from_iter((0..1_500).map(|_| RowKey {
                table: random.random_range(0..tables),
                ticks: random.random_range(0..times),
                composite: 0,
            }));
            let table_bits = *[0, 3, usize::BITS - 1].choose(&mut random).unwrap();
            let bytes_max = *[0, 10_000, usize::MAX].choose(&mut random).unwrap();
            let (mut written, mut expected) = (BTreeMap::<_, Vec<_>>::new(), BTreeMap::<_, Vec<_>>::new());
            let key = |line: usize| (keys[line].table, keys[line].ticks);
            (0..keys.len()).for_each(|line| expected.entry(key(line)).or_default().push(line));
            for batch in batches(Partitions::new(table_bits, bytes_max), &keys) {
                assert_eq!(BTreeSet::from_iter(batch.iter().map(|line| key(*line))).len(), batch.len());
                batch.into_iter().for_each(|line| written.entry(key(line)).or_default().push(line));
            }
            assert_eq!(written, expected, "seed={seed}");
        }
    }

    #[test]
    fn many_tables_wait_for_more_rows_only_if_they_take_turns() {
        let count = |table_of: fn(usize) -> usize| {
            // The first row is in a late partition.
            let tables = [900].into_iter().chain((0..20_000).map(table_of));
            let keys = tables.zip(0..).map(|(table, ticks)| RowKey { table, ticks, composite: 0 });
            batches(Partitions::new(6, usize::MAX), &Vec::from_iter(keys)).len()
        };
        assert_eq!((count(|row| row % 50), count(|row| row / 400)), (2, 3));
    }

    #[test]
    fn rows_in_time_order_are_grouped_by_ranges_of_tables() {
        let rows = (0..10).flat_map(|ticks| (0..256).map(move |table| RowKey { table, ticks, composite: 0 }));
        let batches = batches(Partitions::new(6, usize::MAX), &Vec::from_iter(rows));
        assert_eq!(Vec::from_iter(batches.iter().map(Vec::len)), [640; 4]);
    }
}
