//! Memory accounting for DataFusion's window operators, which reserve nothing themselves.
//!
//! [`WindowBuffer`] sits directly below one. It passes batches through, and keeps each reserved for as long as a frame
//! can reach it.

use std::collections::VecDeque;

use arrow::array::Array as _;
use arrow::record_batch::RecordBatch;
use compute::error::to_datafusion;
use compute::expr::scalar_ticks;
use compute::memory::Reservation;
use compute::operator::node::{Operator, Running};
use datafusion::common::{Result as DfResult, ScalarValue};

/// An estimate of the result and the state of one function for one row.
const FUNCTION_BYTES: usize = 24;

/// The rows around the current one that a window operator keeps.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Reach {
    pub(super) rows: u64,
    /// Rows whose ORDER BY keys differ by at most this much.
    pub(super) distance: Option<f64>,
    pub(super) partition: bool,
    /// A function that needs the end of its partition makes DataFusion read all input first.
    pub(super) everything: bool,
}

impl Reach {
    pub(super) fn union(self, other: Self) -> Self {
        Self {
            rows: self.rows.max(other.rows),
            distance: self.distance.into_iter().chain(other.distance).reduce(f64::max),
            partition: self.partition || other.partition,
            everything: self.everything || other.everything,
        }
    }
}

/// A RANGE offset, or the key that it applies to, as a number.
pub(super) fn number(value: &ScalarValue) -> Option<f64> {
    match value {
        ScalarValue::Float64(value) => *value,
        ScalarValue::Int64(value)
        | ScalarValue::DurationMillisecond(value)
        | ScalarValue::DurationMicrosecond(value)
        | ScalarValue::DurationNanosecond(value) => value.map(|value| value as f64),
        _ => scalar_ticks(value).map(|ticks| ticks as f64),
    }
}

#[derive(Clone, Debug)]
pub(in crate::plan) struct WindowBuffer {
    /// The columns of PARTITION BY, then those of ORDER BY.
    pub(super) keys: Vec<usize>,
    pub(super) partition_keys: usize,
    pub(super) functions: usize,
    pub(super) reach: Reach,
}

impl Operator for WindowBuffer {
    fn describe(&self) -> String {
        let Self { keys, partition_keys, functions, reach } = self;
        format!(
            "WindowBuffer: keys={keys:?}, partition_keys={partition_keys}, functions={functions}, {reach:?}"
        )
    }

    fn start(&self, memory: Reservation) -> Box<dyn Running> {
        Box::new(Buffering { buffer: self.clone(), held: VecDeque::new(), rows: 0, bytes: 0, memory })
    }
}

/// A batch that the window operator may still hold.
struct Held {
    /// Rows up to the end of the batch.
    end: u64,
    bytes: usize,
    last_keys: Vec<ScalarValue>,
}

struct Buffering {
    buffer: WindowBuffer,
    held: VecDeque<Held>,
    rows: u64,
    bytes: usize,
    memory: Reservation,
}

impl WindowBuffer {
    /// Whether the frame of the last row of `new` can reach `old`.
    fn reaches(&self, old: &Held, new: &Held) -> bool {
        let Reach { rows, distance, partition, everything } = self.reach;
        let mut keys = old.last_keys.iter().zip(&new.last_keys);
        if !keys.by_ref().take(self.partition_keys).all(|(old, new)| old == new) {
            return everything;
        }
        let is_near = |distance: f64| {
            keys.all(|(old, new)| {
                old == new
                    || number(old).zip(number(new)).is_some_and(|(old, new)| (new - old).abs() <= distance)
            })
        };
        everything || partition || new.end - old.end <= rows || distance.is_some_and(is_near)
    }

    fn held(&self, batch: &RecordBatch, end: u64) -> DfResult<Held> {
        let mut bytes = batch.num_rows() * self.functions * FUNCTION_BYTES;
        for column in batch.columns() {
            // The window operator concatenates its batches, which copies them.
            bytes += 2 * column.to_data().get_slice_memory_size()?;
        }
        let keys = self.keys.iter().filter_map(|key| batch.columns().get(*key));
        let last = batch.num_rows().saturating_sub(1);
        let last_keys = keys.map(|key| ScalarValue::try_from_array(key, last)).collect::<DfResult<_>>()?;
        Ok(Held { end, bytes, last_keys })
    }
}

impl Running for Buffering {
    fn push(&mut self, batch: RecordBatch) -> DfResult<Vec<RecordBatch>> {
        self.rows += batch.num_rows() as u64;
        let new = self.buffer.held(&batch, self.rows)?;
        while let Some(old) = self.held.front()
            && !self.buffer.reaches(old, &new)
        {
            self.bytes -= old.bytes;
            self.held.pop_front();
        }
        self.bytes += new.bytes;
        self.held.push_back(new);
        self.memory.resize(self.bytes).map_err(to_datafusion)?;
        Ok(vec![batch])
    }

    fn finish(&mut self) -> DfResult<Vec<RecordBatch>> {
        Ok(Vec::new())
    }
}
