//! The samples of one column in one partition.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use arrow::array::{Array as _, ArrayRef, Int64Array, UInt64Array};
use datafusion::common::Result as DfResult;
use proto::size::rows_bytes;

use super::Points;
use crate::error::Invariant as _;

/// An index into a list of arrays, and a row.
pub(super) type Position = (usize, usize);

/// A value and its time.
#[derive(Clone, Copy)]
pub(super) struct Sample {
    pub(super) time: i64,
    pub(super) position: Position,
}

/// Samples copied from one input batch. Never empty.
struct Chunk {
    times: Vec<i64>,
    values: ArrayRef,
    bytes: usize,
}

/// A queue of samples. It holds only the samples that are next to a point.
#[derive(Default)]
pub(super) struct Series {
    chunks: VecDeque<Chunk>,
    /// The size of the largest value so far.
    value_bytes_max: usize,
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
        let mut latest = self.latest();
        let mut kept = Vec::with_capacity(rows.len());
        // The latest sample, if it is needed only when a point follows it.
        let mut candidate = None;
        let mut next_point = i64::MIN;
        let ticks = times.values().get(rows.clone()).invariant("a partition lies within its batch")?;
        for (row, &time) in rows.zip(ticks) {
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
        let times: Vec<i64> = kept.iter().map(|(_, time)| *time).collect();
        let widest = || (0..values.len()).map(|row| rows_bytes(&values, row..row + 1)).max();
        let widest = values.data_type().primitive_width().or_else(widest);
        self.value_bytes_max = self.value_bytes_max.max(widest.unwrap_or_default());
        let bytes = values.get_array_memory_size() + times.capacity() * size_of::<i64>();
        self.bytes += bytes;
        self.chunks.push_back(Chunk { times, values, bytes });
        Ok(())
    }

    /// Releases the chunks that `point` and later points do not need.
    pub(super) fn seek(&mut self, point: i64) {
        while self.second_chunk_time().is_some_and(|time| time <= point) {
            self.bytes -= self.chunks.pop_front().map_or(0, |chunk| chunk.bytes);
        }
    }

    /// Calls `visit` with each of the ascending `points`, the last sample at or before it, and the first sample after
    /// it. The positions of the samples refer to `arrays`, which it extends.
    pub(super) fn visit(
        &mut self,
        mut points: &[i64],
        arrays: &mut Vec<ArrayRef>,
        mut visit: impl FnMut(i64, Option<Sample>, Option<Sample>),
    ) {
        while let Some(&first) = points.first() {
            self.seek(first);
            let array = arrays.len();
            arrays.extend(self.chunks.iter().take(2).map(|chunk| Arc::clone(&chunk.values)));
            let times = self.chunks.front().map(|chunk| chunk.times.as_slice()).unwrap_or_default();
            let sample = |row: usize| times.get(row).map(|&time| Sample { time, position: (array, row) });
            let beyond = self.second_chunk_time().map(|time| Sample { time, position: (array + 1, 0) });
            let (within, later) =
                points.split_at(points.partition_point(|point| beyond.is_none_or(|next| *point < next.time)));
            let mut passed = times.partition_point(|time| *time <= first);
            for &point in within {
                while times.get(passed).is_some_and(|time| *time <= point) {
                    passed += 1;
                }
                visit(point, passed.checked_sub(1).and_then(sample), sample(passed).or(beyond));
            }
            points = later;
        }
    }

    fn second_chunk_time(&self) -> Option<i64> {
        self.chunks.get(1)?.times.first().copied()
    }

    /// The time of the latest sample.
    pub(super) fn latest(&self) -> Option<i64> {
        self.chunks.back()?.times.last().copied()
    }

    pub(super) fn value_bytes_max(&self) -> usize {
        self.value_bytes_max
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }
}
