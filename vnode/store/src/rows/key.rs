//! Rows of a table are ordered by timestamp, then by the second part of a composite key if there is one.
//!
//! The merge is generic over [`RowKey`], so tables without a composite key compare only timestamps.

use std::cmp::Ordering;
use std::fmt::Debug;
use std::sync::Arc;

use model::Result;

use super::row_set::{RowSet, Segment};

/// The second part of a row's key.
pub(crate) trait RowKey: Clone + Debug + Ord {
    fn of(rows: &Arc<RowSet>, row: usize) -> Self;

    /// Number of rows in `segment` that sort before `(tick, key)`.
    fn rows_before(segment: &Segment, tick: i64, key: &Self) -> Result<usize>;
}

/// Searches by timestamp first, so that only the few keys with an equal timestamp are compared.
fn rows_before<K: RowKey>(segment: &Segment, tick: i64, key: &K) -> Result<usize> {
    let ticks = segment.ticks()?;
    let mut first = ticks.partition_point(|t| *t < tick);
    let mut end = first + ticks.split_at(first).1.partition_point(|t| *t == tick);
    while first < end {
        let middle = first.midpoint(end);
        if K::of(&segment.rows, segment.start + middle) < *key {
            first = middle + 1;
        } else {
            end = middle;
        }
    }
    Ok(first)
}

/// The timestamp is the whole key.
impl RowKey for () {
    fn of(_: &Arc<RowSet>, _: usize) -> Self {}

    fn rows_before(segment: &Segment, tick: i64, (): &Self) -> Result<usize> {
        Ok(segment.ticks()?.partition_point(|t| *t < tick))
    }
}

/// A number, in the order of [`proto::keys::RowKeys::number`].
impl RowKey for i64 {
    fn of(rows: &Arc<RowSet>, row: usize) -> Self {
        rows.keys.number(row)
    }

    fn rows_before(segment: &Segment, tick: i64, key: &Self) -> Result<usize> {
        rows_before(segment, tick, key)
    }
}

/// A string key that refers to its row instead of copying the value.
#[derive(Clone, Debug)]
pub(crate) struct TextKey {
    rows: Arc<RowSet>,
    row: usize,
}

impl TextKey {
    fn text(&self) -> &str {
        self.rows.keys.text(self.row)
    }
}

impl RowKey for TextKey {
    fn of(rows: &Arc<RowSet>, row: usize) -> Self {
        Self { rows: Arc::clone(rows), row }
    }

    fn rows_before(segment: &Segment, tick: i64, key: &Self) -> Result<usize> {
        rows_before(segment, tick, key)
    }
}

impl Ord for TextKey {
    fn cmp(&self, other: &Self) -> Ordering {
        self.text().cmp(other.text())
    }
}

impl PartialOrd for TextKey {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for TextKey {
    fn eq(&self, other: &Self) -> bool {
        self.text() == other.text()
    }
}

impl Eq for TextKey {}
