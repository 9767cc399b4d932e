//! Keeps the last rows of each partition, so that TAIL does not sort the others.

use arrow::array::UInt64Array;
use arrow::compute::{concat_batches, take_record_batch};
use arrow::record_batch::RecordBatch;
use datafusion::common::Result as DfResult;
use proto::size::batch_bytes;

use crate::error::to_datafusion;
use crate::memory::Reservation;
use crate::operator::node::{Operator, Running};
use crate::operator::partition::runs;

/// Drops all but the last `rows` rows of each partition.
#[derive(Clone, Debug)]
pub struct LastRows {
    /// The columns of PARTITION BY.
    pub keys: Vec<usize>,
    /// The number of rows to keep of each partition.
    pub rows: usize,
}

impl Operator for LastRows {
    fn describe(&self) -> String {
        format!("LastRows: keys={:?}, rows={}", self.keys, self.rows)
    }

    fn partition_keys(&self) -> usize {
        self.keys.len()
    }

    fn start(&self, memory: Reservation) -> Box<dyn Running> {
        Box::new(Run { operator: self.clone(), held: None, memory })
    }
}

struct Run {
    operator: LastRows,
    /// The last rows of the partition that may continue in the next batch.
    held: Option<RecordBatch>,
    memory: Reservation,
}

impl Running for Run {
    fn push(&mut self, mut batch: RecordBatch) -> DfResult<Vec<RecordBatch>> {
        if let Some(held) = self.held.take() {
            batch = concat_batches(&batch.schema(), [&held, &batch])?;
        }
        let partitions = runs(&batch, &self.operator.keys)?;
        let last_rows = |partitions: &[(usize, usize)]| {
            let kept = |&(first, rows): &(usize, usize)| {
                first + rows.saturating_sub(self.operator.rows)..first + rows
            };
            let rows = partitions.iter().flat_map(kept).map(|row| row as u64);
            take_record_batch(&batch, &UInt64Array::from_iter_values(rows))
        };
        let (complete, open) = partitions.split_at(partitions.len().saturating_sub(1));
        let (complete, open) = (last_rows(complete)?, last_rows(open)?);
        self.memory.resize(batch_bytes(&open)).map_err(to_datafusion)?;
        self.held = Some(open);
        Ok(if complete.num_rows() == 0 { Vec::new() } else { vec![complete] })
    }

    fn finish(&mut self) -> DfResult<Vec<RecordBatch>> {
        Ok(self.held.take().into_iter().collect())
    }
}
