//! UNIQUE: the first row with each value.

use std::collections::HashSet;

use arrow::array::{Array, BooleanArray};
use arrow::compute::filter_record_batch;
use arrow::record_batch::RecordBatch;
use arrow::row::{RowConverter, SortField};
use datafusion::common::Result as DfResult;

use super::{Partitions, column};
use crate::error::to_datafusion;
use crate::float_order;
use crate::memory::Reservation;
use crate::operator::node::{Operator, Running};

/// An estimate of what the hash table and the allocator add to each value.
const ENTRY_BYTES: usize = 48;

/// Keeps the rows whose value is new in their partition. Holds the distinct values of one partition.
#[derive(Debug)]
pub struct Unique {
    /// The columns of PARTITION BY.
    pub keys: Vec<usize>,
    /// The column whose values are compared.
    pub input: usize,
}

impl Operator for Unique {
    fn describe(&self) -> String {
        format!("Unique: keys={:?}, input={}", self.keys, self.input)
    }

    fn partition_keys(&self) -> usize {
        self.keys.len()
    }

    fn start(&self, memory: Reservation) -> Box<dyn Running> {
        let partitions = Partitions::new(&self.keys);
        Box::new(Run { input: self.input, partitions, memory, seen: HashSet::new(), seen_bytes: 0 })
    }
}

struct Run {
    input: usize,
    partitions: Partitions,
    memory: Reservation,
    /// Values in Arrow's row format.
    seen: HashSet<Box<[u8]>>,
    seen_bytes: usize,
}

impl Running for Run {
    fn push(&mut self, batch: RecordBatch) -> DfResult<Vec<RecordBatch>> {
        let values = column(&batch, self.input)?;
        let converter = RowConverter::new(vec![SortField::new(values.data_type().clone())])?;
        let values = converter.convert_columns(&[float_order::keys(values)])?;
        let mut keep = Vec::with_capacity(batch.num_rows());
        for (value, starts) in values.iter().zip(self.partitions.starts(&batch)?) {
            if starts {
                (self.seen, self.seen_bytes) = (HashSet::new(), 0);
            }
            let bytes = value.data();
            let is_new = !self.seen.contains(bytes);
            if is_new {
                self.seen.insert(bytes.into());
                self.seen_bytes += bytes.len() + ENTRY_BYTES;
            }
            keep.push(is_new);
        }
        self.memory.resize(self.seen_bytes).map_err(to_datafusion)?;
        let output = filter_record_batch(&batch, &BooleanArray::from(keep))?;
        Ok(if output.num_rows() == 0 { Vec::new() } else { vec![output] })
    }

    fn finish(&mut self) -> DfResult<Vec<RecordBatch>> {
        Ok(Vec::new())
    }
}
