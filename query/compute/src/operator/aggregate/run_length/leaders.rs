//! Finds the rows that can be among the first N of their group, given all earlier batches.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::Range;

use arrow::array::{Array as _, ArrayRef, AsArray as _};
use arrow::buffer::ScalarBuffer;
use arrow::datatypes::Float64Type;
use arrow_schema::SortOptions;
use datafusion::common::Result as DfResult;

use super::group_table::Assignment;
use super::local_groups::Layout;
use super::runs::row_number;
use crate::float_order::{self, from_ordinal, ordinal};
use crate::function::selector::numbers;

/// Floats that are compared with the bound of their group at once.
const CHUNK_ROWS: usize = 16;
/// Mean run length from which comparing chunks pays.
const FLOAT_RUN_ROWS_MIN: usize = 256;

/// The N largest keys of each group so far.
pub(super) struct Leaders {
    rows_max: usize,
    /// The Nth largest key of each group, or the least integer until it has N.
    bounds: Vec<i64>,
    /// Empty if N is 1.
    heaps: Vec<BinaryHeap<Reverse<i64>>>,
    keys_in_heaps: usize,
}

/// Rows of a batch in ascending order, and the group and the key of each.
pub(super) struct Leading {
    pub(super) rows: Vec<u32>,
    pub(super) groups: Vec<usize>,
    pub(super) keys: Vec<i64>,
}

/// A key for each number or timestamp. A row with a larger key comes earlier. NULL may tie with an extreme value.
fn keys_of(column: &ArrayRef, order: SortOptions) -> DfResult<ScalarBuffer<i64>> {
    let numbers = numbers(column, order.descending)?;
    let Some(nulls) = numbers.nulls().filter(|nulls| nulls.null_count() > 0) else {
        return Ok(numbers.values().clone());
    };
    let (mut keys, null) = (numbers.values().to_vec(), if order.nulls_first { i64::MAX } else { i64::MIN });
    (!nulls.inner()).set_indices().for_each(|row| keys[row] = null);
    Ok(keys.into())
}

impl Leaders {
    pub(super) const fn new(rows_max: usize) -> Self {
        Self { rows_max, bounds: Vec::new(), heaps: Vec::new(), keys_in_heaps: 0 }
    }

    /// Forgets all groups. This is always safe, and needed when they are numbered anew.
    pub(super) fn clear(&mut self) {
        *self = Self::new(self.rows_max);
    }

    pub(super) fn size(&self) -> usize {
        (self.bounds.capacity() + 2 * self.keys_in_heaps) * size_of::<i64>()
            + self.heaps.capacity() * size_of::<BinaryHeap<i64>>()
    }

    /// Whether fewer than N rows of `group` have had a larger key.
    pub(super) fn admits(&self, group: usize, key: i64) -> bool {
        key >= self.bounds[group]
    }

    /// Adds the values of a batch, and returns the rows that are admitted after that.
    pub(super) fn add(
        &mut self,
        column: &ArrayRef,
        order: SortOptions,
        assignment: &Assignment<'_>,
    ) -> DfResult<Leading> {
        self.bounds.resize(assignment.total, i64::MIN);
        if self.rows_max > 1 {
            self.heaps.resize_with(assignment.total, BinaryHeap::new);
        }
        let mut found = Vec::new();
        if let Some(Layout::Runs(ends)) = assignment.local.as_ref().map(|local| &local.layout) {
            let starts = std::iter::once(0).chain(ends.iter().copied());
            let runs = starts.zip(ends).map(|(start, end)| start..*end).zip(assignment.groups);
            if let Some(floats) = column.as_primitive_opt::<Float64Type>()
                && floats.null_count() == 0
                && ends.len() * FLOAT_RUN_ROWS_MIN <= floats.len()
            {
                for (run, &group) in runs {
                    self.add_floats(floats.values(), run, group, order.descending, &mut found);
                }
            } else {
                let keys = keys_of(column, order)?;
                for (run, &group) in runs {
                    let (start, mut bound) = (run.start, self.bounds[group]);
                    visit(&keys[run], |row, key| {
                        if key >= bound {
                            bound = self.insert(group, key);
                            found.push((start + row, group, key));
                        }
                    });
                }
            }
        } else {
            let groups = assignment.of_rows();
            let groups: &[usize] = &groups;
            visit(&keys_of(column, order)?, |row, key| {
                if self.admits(groups[row], key) {
                    self.insert(groups[row], key);
                    found.push((row, groups[row], key));
                }
            });
        }
        found.retain(|(_, group, key)| self.admits(*group, *key));
        found.sort_unstable();
        Ok(Leading {
            rows: found.iter().map(|(row, ..)| row_number(*row)).collect(),
            groups: found.iter().map(|(_, group, _)| *group).collect(),
            keys: found.iter().map(|(.., key)| *key).collect(),
        })
    }

    /// Adds a `run` of `values` that is not empty, and appends the row, the group and the key of those that it admits
    /// to `found`. Only the chunks that reach the bound are turned into keys.
    fn add_floats(
        &mut self,
        values: &[f64],
        run: Range<usize>,
        group: usize,
        is_descending: bool,
        found: &mut Vec<(usize, usize, i64)>,
    ) {
        let (flip, sign) = if is_descending { (0, 1.0) } else { (-1, -1.0) };
        let key_of = |row: usize| ordinal(float_order::key(values[row])) ^ flip;
        // As in `visit`.
        let is_reversed = key_of(run.start) < key_of(run.end - 1);
        let (chunks, mut bound) = (run.len().div_ceil(CHUNK_ROWS), self.bounds[group]);
        for number in 0..chunks {
            let start = run.start + CHUNK_ROWS * if is_reversed { chunks - 1 - number } else { number };
            // NaN is not below anything, nor is anything below it. It is the limit too while there is no bound.
            let limit = sign * from_ordinal(bound ^ flip);
            let is_below = |all: bool, value: &f64| all & (sign * value < limit);
            let chunk = values[start..run.end].first_chunk::<CHUNK_ROWS>();
            if chunk.is_some_and(|chunk| chunk.iter().fold(true, is_below)) {
                continue;
            }
            let end = run.end.min(start + CHUNK_ROWS);
            for step in 0..end - start {
                let row = if is_reversed { end - 1 - step } else { start + step };
                let key = key_of(row);
                if key >= bound {
                    bound = self.insert(group, key);
                    found.push((row, group, key));
                }
            }
        }
    }

    /// Adds an admitted key, and returns the group's new bound.
    #[inline(never)]
    fn insert(&mut self, group: usize, key: i64) -> i64 {
        let bound = &mut self.bounds[group];
        let Some(heap) = self.heaps.get_mut(group) else {
            *bound = key;
            return key;
        };
        if heap.len() < self.rows_max {
            heap.push(Reverse(key));
            self.keys_in_heaps += 1;
        } else if let Some(mut worst) = heap.peek_mut() {
            *worst = Reverse(key);
        }
        if heap.len() == self.rows_max {
            *bound = heap.peek().map_or(i64::MIN, |worst| worst.0);
        }
        *bound
    }
}

/// Starts at the end with the larger key, because a timestamp or a counter would otherwise admit every row.
#[inline(always)]
fn visit(keys: &[i64], mut offer: impl FnMut(usize, i64)) {
    if keys.first() < keys.last() {
        keys.iter().enumerate().rev().for_each(|(row, key)| offer(row, *key));
    } else {
        keys.iter().enumerate().for_each(|(row, key)| offer(row, *key));
    }
}
