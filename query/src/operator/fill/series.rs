//! The samples of one column in one partition.

use std::collections::VecDeque;
use std::ops::Range;

use arrow::array::{Array as _, ArrayRef, Int64Array, UInt64Array};
use datafusion::common::Result as DfResult;

use super::Points;

/// A value and its time.
#[derive(Clone, Copy)]
pub(super) struct Sample<'a> {
    pub(super) time: i64,
    pub(super) values: &'a ArrayRef,
    pub(super) row: usize,
}

/// Samples copied from one input batch. Never empty.
struct Chunk {
    times: Vec<i64>,
    values: ArrayRef,
    bytes: usize,
}

impl Chunk {
    fn sample(&self, row: usize) -> Option<Sample<'_>> {
        Some(Sample { time: *self.times.get(row)?, values: &self.values, row })
    }
}

/// A queue of samples with a cursor. It holds only the samples that are next to a point.
#[derive(Default)]
pub(super) struct Series {
    chunks: VecDeque<Chunk>,
    /// How many samples of the first chunk are at or before the cursor.
    passed: usize,
    bytes: usize,
}

impl Series {
    /// Adds `rows` of a batch. Of samples with the same time the first one counts.
    pub(super) fn extend(
        &mut self,
        times: &Int64Array,
        values: &ArrayRef,
        rows: Range<usize>,
        ignores_null: bool,
        points: &Points,
    ) -> DfResult<()> {
        let value_nulls = values.logical_nulls().filter(|_| ignores_null);
        let nulls = arrow::buffer::NullBuffer::union(times.nulls(), value_nulls.as_ref());
        let mut latest = self.chunks.back().and_then(|chunk| chunk.times.last().copied());
        let mut kept = Vec::new();
        // The latest sample, if it is needed only when a point follows it.
        let mut candidate = None;
        let mut next_point = i64::MIN;
        for (row, &time) in rows.clone().zip(times.values().get(rows).unwrap_or_default()) {
            if latest == Some(time) || nulls.as_ref().is_some_and(|nulls| nulls.is_null(row)) {
                continue;
            }
            latest = Some(time);
            if time < next_point {
                candidate = Some((row, time));
            } else {
                kept.extend(candidate.take());
                kept.push((row, time));
                next_point = points.bound_after(time);
            }
        }
        kept.extend(candidate);
        if kept.is_empty() {
            return Ok(());
        }
        let indices = UInt64Array::from_iter_values(kept.iter().map(|(row, _)| *row as u64));
        let values = arrow::compute::take(values.as_ref(), &indices, None)?;
        let times: Vec<i64> = kept.into_iter().map(|(_, time)| time).collect();
        let bytes = values.get_array_memory_size() + times.capacity() * size_of::<i64>();
        self.bytes += bytes;
        self.chunks.push_back(Chunk { times, values, bytes });
        Ok(())
    }

    /// Moves the cursor forward to `point`, and releases the samples that are no longer needed.
    pub(super) fn seek(&mut self, point: i64) {
        while let Some(next) = self.next().filter(|next| next.time <= point) {
            let row = next.row;
            if row < self.passed {
                self.bytes -= self.chunks.pop_front().map_or(0, |chunk| chunk.bytes);
            }
            self.passed = row + 1;
        }
    }

    /// The last sample at or before the cursor.
    pub(super) fn previous(&self) -> Option<Sample<'_>> {
        self.chunks.front()?.sample(self.passed.checked_sub(1)?)
    }

    /// The first sample after the cursor.
    pub(super) fn next(&self) -> Option<Sample<'_>> {
        self.chunks.front()?.sample(self.passed).or_else(|| self.chunks.get(1)?.sample(0))
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }
}
