//! Finds the rows that can be among the first N of their group, given all earlier batches.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use arrow::array::{Array as _, ArrayRef};
use arrow::buffer::ScalarBuffer;
use arrow_schema::SortOptions;
use datafusion::common::Result as DfResult;

use super::group_table::Assignment;
use super::local_groups::Layout;
use super::runs::row_number;
use crate::function::selector::numbers;

/// The N largest keys of each group so far.
pub(super) struct Leaders {
    rows_max: usize,
    /// The Nth largest key of each group, or the least integer until it has N.
    bounds: Vec<i64>,
    /// Empty if N is 1.
    heaps: Vec<BinaryHeap<Reverse<i64>>>,
    keys_in_heaps: usize,
}

/// Rows of a batch in ascending order, and the group of each.
pub(super) struct Leading {
    pub(super) rows: Vec<u32>,
    pub(super) groups: Vec<usize>,
}

/// A key for each number or timestamp. A row with a larger key comes earlier. NULL may tie with an extreme value.
pub(super) fn keys_of(column: &ArrayRef, order: SortOptions) -> DfResult<ScalarBuffer<i64>> {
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

    /// Adds the `keys` of a batch, and returns the rows that are admitted after that.
    pub(super) fn add(&mut self, keys: &[i64], assignment: &Assignment<'_>) -> Leading {
        self.bounds.resize(assignment.total, i64::MIN);
        if self.rows_max > 1 {
            self.heaps.resize_with(assignment.total, BinaryHeap::new);
        }
        let mut found = Vec::new();
        if let Some(Layout::Runs(ends)) = assignment.local.as_ref().map(|local| &local.layout) {
            let mut start = 0;
            for (&end, &group) in ends.iter().zip(assignment.groups) {
                let mut bound = self.bounds[group];
                visit(&keys[start..end], |row, key| {
                    if key >= bound {
                        bound = self.insert(group, key);
                        found.push((start + row, group));
                    }
                });
                start = end;
            }
        } else {
            let groups = assignment.of_rows();
            let groups: &[usize] = &groups;
            visit(keys, |row, key| {
                if self.admits(groups[row], key) {
                    self.insert(groups[row], key);
                    found.push((row, groups[row]));
                }
            });
        }
        found.retain(|(row, group)| self.admits(*group, keys[*row]));
        found.sort_unstable();
        let (rows, groups) = found.into_iter().map(|(row, group)| (row_number(row), group)).unzip();
        Leading { rows, groups }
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
