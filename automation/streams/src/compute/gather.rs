//! Collects selected rows of a query's batches as columns of the target.

use arrow::array::{Array, ArrayRef, AsArray as _, UInt64Array, new_empty_array};
use arrow::compute::{cast, concat, take};
use arrow::record_batch::RecordBatch;
use model::{Code, ColumnDef, Error, Result};
use proto::write::check_precision;
use query::stream::FittedPlan;

use super::diff::ChildRows;

pub(super) struct Gathered<'a> {
    plan: &'a FittedPlan,
    /// Rows of the current batch, and their children.
    selected: Vec<(usize, usize)>,
    children: Vec<usize>,
    /// For each column, its values from each batch.
    chunks: Vec<Vec<ArrayRef>>,
}

impl<'a> Gathered<'a> {
    pub fn new(plan: &'a FittedPlan) -> Self {
        Self {
            plan,
            selected: Vec::new(),
            children: Vec::new(),
            chunks: vec![Vec::new(); plan.columns().len()],
        }
    }

    pub fn select(&mut self, row: usize, child: usize) {
        self.selected.push((row, child));
    }

    /// Deselects the rows that the target would refuse, and returns one of the reasons and their number.
    pub fn skip_unstorable(&mut self, batch: &RecordBatch) -> Option<(Error, usize)> {
        let (mut refusal, all) = (None, self.selected.len());
        for (column, values) in self.plan.columns().iter().zip(batch.columns()) {
            let storable = |values: &ArrayRef| check(column, self.plan.converted(column, values)?.as_ref());
            if storable(values).is_err() {
                self.selected.retain(|&(row, _)| {
                    storable(&values.slice(row, 1)).map_err(|error| refusal = Some(error)).is_ok()
                });
            }
        }
        refusal.map(|error| (error, all - self.selected.len()))
    }

    /// Copies the selected rows, which releases the rest of the batch.
    pub fn take_selected(&mut self, batch: &RecordBatch) -> Result<()> {
        if self.selected.is_empty() {
            return Ok(());
        }
        let rows = UInt64Array::from_iter_values(self.selected.iter().map(|&(row, _)| row as u64));
        self.children.extend(self.selected.drain(..).map(|(_, child)| child));
        for ((column, values), chunks) in
            self.plan.columns().iter().zip(batch.columns()).zip(&mut self.chunks)
        {
            let values = self.plan.converted(column, &take(values, &rows, None).map_err(Error::internal)?)?;
            chunks.push(
                cast(&values, &column.data_type.arrow(self.plan.precision())).map_err(Error::internal)?,
            );
        }
        Ok(())
    }

    pub fn finish(self) -> Result<ChildRows> {
        let join = |(column, chunks): (&ColumnDef, &Vec<ArrayRef>)| match chunks.as_slice() {
            [] => Ok(new_empty_array(&column.data_type.arrow(self.plan.precision()))),
            chunks => concat(&Vec::from_iter(chunks.iter().map(AsRef::as_ref))).map_err(Error::internal),
        };
        let columns = self.plan.columns().iter().zip(&self.chunks).map(join).collect::<Result<_>>()?;
        Ok(ChildRows { children: self.children, columns })
    }
}

/// The checks that a vnode applies to a written column.
fn check(column: &ColumnDef, values: &dyn Array) -> Result<()> {
    if column.is_key && values.logical_null_count() > 0 {
        return Err(Error::with(Code::KeyNull, &column.name).hint("exclude NULL keys in the stream's WHERE"));
    }
    let (data_type, texts, blobs) =
        (column.data_type, values.as_string_opt::<i32>(), values.as_binary_opt::<i32>());
    if texts.is_some_and(|texts| !texts.iter().flatten().all(|text| data_type.fits(text)))
        || blobs.is_some_and(|blobs| !blobs.iter().flatten().all(|bytes| data_type.fits_bytes(bytes)))
    {
        return Err(
            Error::with(Code::ValueTooLong, &column.name).hint("widen the column of the stream's target")
        );
    }
    check_precision(&column.name, data_type, values)
}
