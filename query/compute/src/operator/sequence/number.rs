//! Numbers rows, so that a plan can keep an order that no other column expresses.

use std::sync::Arc;

use arrow::array::UInt64Array;
use arrow::record_batch::RecordBatch;
use arrow_schema::Field;
use datafusion::common::Result as DfResult;

use super::append;
use crate::memory::Reservation;
use crate::operator::node::{Operator, Running};

/// Appends the position of each row as BIGINT UNSIGNED. DataFusion omits a sort by that column.
#[derive(Debug)]
pub struct RowNumber {
    /// The column that is appended.
    pub output: Field,
}

impl Operator for RowNumber {
    fn describe(&self) -> String {
        format!("RowNumber: output={}", self.output.name())
    }

    fn appended(&self) -> Vec<Field> {
        vec![self.output.clone()]
    }

    fn ascending_column(&self) -> Option<usize> {
        Some(0)
    }

    fn start(&self, _memory: Reservation) -> Box<dyn Running> {
        Box::new(Run { next: 0 })
    }
}

struct Run {
    next: u64,
}

impl Running for Run {
    fn push(&mut self, batch: RecordBatch) -> DfResult<Vec<RecordBatch>> {
        let first = self.next;
        self.next += batch.num_rows() as u64;
        Ok(vec![append(&batch, vec![Arc::new(UInt64Array::from_iter_values(first..self.next))])?])
    }

    fn finish(&mut self) -> DfResult<Vec<RecordBatch>> {
        Ok(Vec::new())
    }
}
