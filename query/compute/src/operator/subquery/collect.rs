//! The operators that reduce the rows of a subquery to one.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray as _, ListArray, UInt64Array, new_empty_array, new_null_array};
use arrow::buffer::OffsetBuffer;
use arrow::compute::{concat, partition, sort, take};
use arrow::record_batch::RecordBatch;
use arrow_schema::{DataType as Arrow, Field};
use datafusion::common::Result as DfResult;
use model::{Code, Error};

use super::udf::comparable;
use crate::error::to_datafusion;
use crate::memory::Reservation;
use crate::operator::node::{Operator, Running};

/// The name of the column that [`CollectValues`] appends.
pub const LIST: &str = "values";
/// Fewer new values than this are not worth a sort.
const PENDING_MIN: usize = 4096;
/// The longest value of a scalar subquery, which is repeated for each row of a batch. Only a BLOB can be longer.
const SCALAR_BYTES_MAX: usize = u16::MAX as usize;

/// Passes one row through and fails on a second, or on a long BLOB.
#[derive(Debug)]
pub struct SingleRow;

impl Operator for SingleRow {
    fn describe(&self) -> String {
        "SingleRow".to_owned()
    }

    fn start(&self, _memory: Reservation) -> Box<dyn Running> {
        Box::new(RowCount(0))
    }
}

struct RowCount(usize);

impl Running for RowCount {
    fn push(&mut self, batch: RecordBatch) -> DfResult<Vec<RecordBatch>> {
        self.0 += batch.num_rows();
        if self.0 > 1 {
            let error = Error::text(Code::InvalidUsage, "scalar subquery returned more than one row");
            return Err(to_datafusion(
                error.hint("use an aggregate or LIMIT 1, or compare with IN, ANY or ALL"),
            ));
        }
        let columns = batch.columns().iter().filter_map(|column| column.as_binary_opt::<i32>());
        if columns.flatten().flatten().any(|bytes| bytes.len() > SCALAR_BYTES_MAX) {
            let what =
                format!("a BLOB of more than {SCALAR_BYTES_MAX} bytes as the result of a scalar subquery");
            return Err(to_datafusion(
                Error::not_supported(what).hint("select it in a query of its own, or take a SUBSTR"),
            ));
        }
        Ok(vec![batch])
    }

    fn finish(&mut self) -> DfResult<Vec<RecordBatch>> {
        Ok(Vec::new())
    }
}

/// Returns one row with a list of the distinct values of its only input column, in ascending order with NULL first.
#[derive(Clone, Debug)]
pub struct CollectValues {
    /// The type that the values are cast to.
    pub data_type: Arrow,
    /// If false, values between the smallest and the largest may be left out.
    pub keeps_all: bool,
}

impl Operator for CollectValues {
    fn describe(&self) -> String {
        format!("CollectValues: type={}, keeps_all={}", self.data_type, self.keeps_all)
    }

    fn start(&self, memory: Reservation) -> Box<dyn Running> {
        let sorted = new_empty_array(&self.data_type);
        Box::new(Collecting { operator: self.clone(), sorted, pending: Vec::new(), pending_rows: 0, memory })
    }

    fn appended(&self) -> Vec<Field> {
        vec![Field::new(LIST, Arrow::new_list(self.data_type.clone(), true), true)]
    }
}

struct Collecting {
    operator: CollectValues,
    sorted: ArrayRef,
    pending: Vec<ArrayRef>,
    pending_rows: usize,
    memory: Reservation,
}

impl Collecting {
    /// Merges the pending values into the sorted ones.
    fn compact(&mut self) -> DfResult<()> {
        let parts: Vec<&dyn Array> = self.pending.iter().chain([&self.sorted]).map(AsRef::as_ref).collect();
        let all = sort(&concat(&parts)?, None)?;
        let runs = partition(std::slice::from_ref(&all))?.ranges();
        let mut starts: Vec<u64> = runs.iter().map(|run| run.start as u64).collect();
        if !self.operator.keeps_all && starts.len() > 3 {
            // NULL may precede the smallest value.
            starts.drain(2..starts.len() - 1);
        }
        self.sorted = take(&all, &UInt64Array::from(starts), None)?;
        self.pending.clear();
        self.pending_rows = 0;
        self.memory.resize(working_bytes(&self.sorted)?).map_err(to_datafusion)
    }
}

/// What `values` take during a compaction: three copies, and the indices of the sort.
fn working_bytes(values: &ArrayRef) -> DfResult<usize> {
    Ok(3 * values.to_data().get_slice_memory_size()? + 16 * values.len())
}

impl Running for Collecting {
    fn push(&mut self, batch: RecordBatch) -> DfResult<Vec<RecordBatch>> {
        for column in batch.columns() {
            let values = comparable(column, &self.operator.data_type)?;
            self.memory.grow(working_bytes(&values)?).map_err(to_datafusion)?;
            self.pending_rows += values.len();
            self.pending.push(values);
        }
        if self.pending_rows >= self.sorted.len().max(PENDING_MIN) {
            self.compact()?;
        }
        Ok(Vec::new())
    }

    fn finish(&mut self) -> DfResult<Vec<RecordBatch>> {
        self.compact()?;
        let data_type = &self.operator.data_type;
        let field = Arc::new(Field::new_list_field(data_type.clone(), true));
        let offsets = OffsetBuffer::from_lengths([self.sorted.len()]);
        let list: ArrayRef = Arc::new(ListArray::try_new(field, offsets, Arc::clone(&self.sorted), None)?);
        Ok(vec![RecordBatch::try_from_iter([("value", new_null_array(data_type, 1)), (LIST, list)])?])
    }
}
