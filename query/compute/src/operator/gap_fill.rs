//! `time_bucket_gapfill`: adds a row for each bucket that a group lacks.
//!
//! Unlike FILL, it keeps the rows outside the range, each column has its own method, and the neighbours beyond the
//! first and last row come from other columns. It holds one input batch, and produces output lazily in bounded batches.

mod line;
mod run;
mod slots;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use datafusion::common::Result as DfResult;
use datafusion::execution::TaskContext;
use datafusion::physical_plan::ExecutionPlan;
use futures::StreamExt as _;

use crate::error::to_datafusion;
use crate::function::standard::gap_fill::BucketSeries;
use crate::memory::Reservation;
use crate::operator::node::{Batches, Operator, Running};

/// How a column gets its value in an added row.
#[derive(Clone, Copy, Debug)]
pub enum GapValue {
    /// It is NULL.
    Null,
    /// From the previous row. The next column has the value before the first row of the group.
    Previous {
        /// A NULL in a row is replaced too.
        replaces_null: bool,
    },
    /// From the line between the rows around it. The next four columns have the time and value before the first row of
    /// the group, and those after its last.
    Linear,
}

/// The input has the keys, the bucket, then the values, and is sorted by keys and bucket with NULL first.
///
/// Without keys, the input has an additional row whose bucket is NULL. It stands for the only group, which is filled even
/// if it has no rows.
#[derive(Debug)]
pub struct GapFill {
    /// The number of leading columns that tell groups apart.
    pub keys: usize,
    /// One for each column after the bucket.
    pub values: Vec<GapValue>,
    /// An error is reported when the query runs, so that it can be described before its parameters have values.
    pub buckets: model::Result<Arc<BucketSeries>>,
}

impl Operator for GapFill {
    fn describe(&self) -> String {
        let buckets =
            self.buckets.as_ref().map_or_else(ToString::to_string, |buckets| format!("{buckets:?}"));
        format!("GapFill: keys={}, values={:?}, {buckets}", self.keys, self.values)
    }

    fn open(&self, input: &Arc<dyn ExecutionPlan>, context: Arc<TaskContext>) -> DfResult<Batches> {
        match &self.buckets {
            Ok(_) => Ok(input.execute(0, context)?.boxed()),
            Err(error) => Err(to_datafusion(error.clone())),
        }
    }

    fn start(&self, memory: Reservation) -> Box<dyn Running> {
        let slots = slots::Slots::new(self.buckets.as_ref().ok().cloned());
        Box::new(run::Run::new(self.keys, &self.values, slots, memory))
    }
}
