//! Drops rows that cannot be among the first N of their partition, so that a ranking sorts only the others.

use std::sync::Arc;

use arrow::array::{Array as _, UInt64Array};
use arrow::compute::take_record_batch;
use arrow::record_batch::RecordBatch;
use arrow_schema::SortOptions;
use datafusion::common::Result as DfResult;
use datafusion::execution::TaskContext;
use datafusion::physical_plan::ExecutionPlan;

use crate::function::selector::numbers;
use crate::memory::Reservation;
use crate::operator::aggregate::{decoded, open_encoded};
use crate::operator::node::{Batches, Operator, Running};
use crate::operator::partition::runs;

/// Keeps the first `rows` rows, with ties, of each run of equal keys in a batch. The input needs no order.
#[derive(Clone, Debug)]
pub struct RankLimit {
    /// The columns of PARTITION BY.
    pub keys: Vec<usize>,
    /// The first column of ORDER BY, which is a number or a timestamp.
    pub order: usize,
    /// The direction of that column, and the place of NULL.
    pub options: SortOptions,
    /// At least 1.
    pub rows: usize,
}

impl Operator for RankLimit {
    fn describe(&self) -> String {
        let Self { keys, order, options, rows } = self;
        format!("RankLimit: keys={keys:?}, order={order} {options}, rows={rows}")
    }

    fn open(&self, input: &Arc<dyn ExecutionPlan>, context: Arc<TaskContext>) -> DfResult<Batches> {
        open_encoded(input, &context)
    }

    fn start(&self, _memory: Reservation) -> Box<dyn Running> {
        Box::new(self.clone())
    }
}

impl RankLimit {
    /// A row with a smaller integer comes earlier.
    fn sort_keys(&self, batch: &RecordBatch) -> DfResult<Vec<i64>> {
        let numbers = numbers(&decoded(batch.column(self.order))?, !self.options.descending)?;
        let mut keys = numbers.values().to_vec();
        if let Some(nulls) = numbers.nulls() {
            let null = if self.options.nulls_first { i64::MIN } else { i64::MAX };
            (!nulls.inner()).set_indices().for_each(|row| keys[row] = null);
        }
        Ok(keys)
    }
}

impl Running for RankLimit {
    fn push(&mut self, batch: RecordBatch) -> DfResult<Vec<RecordBatch>> {
        let (keys, mut kept) = (self.sort_keys(&batch)?, Vec::new());
        for (first, rows) in runs(&batch, &self.keys)? {
            let run = &keys[first..first + rows];
            let bound = match self.rows {
                1 => run.iter().copied().fold(i64::MAX, i64::min),
                limit if rows > limit => *run.to_vec().select_nth_unstable(limit - 1).1,
                _ => i64::MAX,
            };
            kept.extend((first as u64..).zip(run).filter(|(_, key)| **key <= bound).map(|(row, _)| row));
        }
        if kept.len() == batch.num_rows() {
            return Ok(vec![batch]);
        }
        Ok(vec![take_record_batch(&batch, &UInt64Array::from(kept))?])
    }

    fn finish(&mut self) -> DfResult<Vec<RecordBatch>> {
        Ok(Vec::new())
    }
}
