//! Reads the result of a query on one of the server's own tables, row by row.

use arrow::array::{Array as _, ArrayRef, AsArray as _};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Int64Type};
use arrow::record_batch::RecordBatch;
use model::{Error, Result};

/// A batch whose columns are integers, timestamps, text or bytes.
#[derive(Debug)]
pub struct CellBatch {
    columns: Vec<ArrayRef>,
    rows: usize,
}

impl CellBatch {
    /// # Errors
    /// [`model::Code::Internal`] for a column of another type.
    pub fn new(batch: &RecordBatch) -> Result<Self> {
        let columns = batch.columns().iter().map(|column| {
            let is_integer = column.data_type().is_integer() || column.data_type().is_temporal();
            cast(column, if is_integer { &DataType::Int64 } else { &DataType::Binary })
                .map_err(Error::internal)
        });
        Ok(Self { columns: columns.collect::<Result<_>>()?, rows: batch.num_rows() })
    }

    /// Its rows, in order.
    pub fn rows(&self) -> impl Iterator<Item = Cells<'_>> {
        (0..self.rows).map(|row| Cells { columns: self.columns.iter(), row })
    }
}

/// One row of a result. Each method reads the next column, and gives `None` for NULL.
#[derive(Debug)]
pub struct Cells<'a> {
    columns: std::slice::Iter<'a, ArrayRef>,
    row: usize,
}

impl<'a> Cells<'a> {
    /// Also reads a timestamp, as nanoseconds.
    pub fn integer(&mut self) -> Option<i64> {
        Some(self.next_valid()?.as_primitive_opt::<Int64Type>()?.value(self.row))
    }

    /// Also reads text.
    pub fn bytes(&mut self) -> Option<&'a [u8]> {
        Some(self.next_valid()?.as_binary_opt::<i32>()?.value(self.row))
    }

    /// Also `None` for bytes that are not UTF-8.
    pub fn text(&mut self) -> Option<&'a str> {
        std::str::from_utf8(self.bytes()?).ok()
    }

    fn next_valid(&mut self) -> Option<&'a ArrayRef> {
        self.columns.next().filter(|column| column.is_valid(self.row))
    }
}
