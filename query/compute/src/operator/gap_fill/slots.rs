//! Merges the rows of each group with the buckets that it should have.

use std::sync::Arc;

use arrow::array::{Array as _, Int64Array};

use crate::function::standard::gap_fill::BucketSeries;

/// A row of the output. Rows are numbered within the current input.
#[derive(Clone, Copy)]
pub(super) struct Slot {
    pub(super) time: i64,
    /// The input row, or for a gap any row of its group.
    pub(super) row: usize,
    pub(super) starts_group: bool,
    pub(super) gap: Option<Gap>,
}

/// The rows of the group around a missing bucket.
#[derive(Clone, Copy)]
pub(super) struct Gap {
    pub(super) before: Option<usize>,
    pub(super) after: Option<usize>,
}

pub(super) struct Slots {
    buckets: Option<Arc<BucketSeries>>,
    times: Int64Array,
    /// For each row, whether it starts a group.
    starts: Vec<bool>,
    next_row: usize,
    /// The next bucket of the current group.
    bucket: Option<i64>,
    /// Whether `next_row` starts a group that has become the current one.
    is_leading: bool,
    /// Whether the current group has no slot yet.
    is_fresh: bool,
    has_ended: bool,
}

impl Slots {
    pub(super) fn new(buckets: Option<Arc<BucketSeries>>) -> Self {
        Self {
            buckets,
            times: Int64Array::new_null(0),
            starts: Vec::new(),
            next_row: 0,
            bucket: None,
            is_leading: false,
            is_fresh: false,
            has_ended: false,
        }
    }

    /// Replaces the rows, all of which have been returned. Unless these are the first, they begin with the last of those.
    pub(super) fn refill(&mut self, times: Int64Array, starts: Vec<bool>) {
        self.next_row = usize::from(!self.times.is_empty());
        (self.times, self.starts) = (times, starts);
    }

    pub(super) fn end(&mut self) {
        self.has_ended = true;
    }

    /// The bucket of each row.
    pub(super) fn times(&self) -> &Int64Array {
        &self.times
    }

    fn slot(&mut self, time: i64, row: usize, gap: Option<Gap>) -> Slot {
        if self.bucket == Some(time) {
            self.bucket = self.buckets.as_ref().and_then(|buckets| buckets.next(time));
        }
        Slot { time, row, starts_group: std::mem::take(&mut self.is_fresh), gap }
    }

    /// `None` if it needs more input, or has ended.
    pub(super) fn next_slot(&mut self) -> Option<Slot> {
        loop {
            let row = self.next_row;
            let starts = self.starts.get(row).copied();
            let previous = row.checked_sub(1).filter(|_| !self.is_leading);
            let before = previous.filter(|previous| self.times.is_valid(*previous));
            if !self.is_leading && starts.unwrap_or(self.has_ended) {
                if let Some((time, previous)) = self.bucket.zip(previous) {
                    return Some(self.slot(time, previous, Some(Gap { before, after: None })));
                }
                starts?;
                self.bucket = self.buckets.as_ref().and_then(|buckets| buckets.first());
                (self.is_leading, self.is_fresh) = (true, true);
                continue;
            }
            starts?;
            let time = self.times.is_valid(row).then(|| self.times.value(row));
            if let Some(bucket) = self.bucket.filter(|bucket| Some(*bucket) < time) {
                return Some(self.slot(bucket, row, Some(Gap { before, after: Some(row) })));
            }
            (self.next_row, self.is_leading) = (row + 1, false);
            if let Some(time) = time {
                return Some(self.slot(time, row, None));
            }
        }
    }
}
