//! Builds an array from single rows of other arrays.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef};
use datafusion::common::Result as DfResult;
use proto::size::rows_bytes;

/// Collects references to rows, and copies the values at the end.
#[derive(Default)]
pub(super) struct Gather {
    arrays: Vec<ArrayRef>,
    /// An index into `arrays`, and a row.
    rows: Vec<(usize, usize)>,
    /// The size of a value, if the type has a fixed one.
    width: Option<usize>,
}

impl Gather {
    /// Appends a row and returns its approximate size in bytes.
    #[inline]
    pub(super) fn push(&mut self, array: &ArrayRef, row: usize) -> usize {
        // Rows alternate between a default and two neighbours at most.
        let mut recent = self.arrays.iter().enumerate().rev().take(3);
        let known = recent.find(|(_, known)| Arc::ptr_eq(known, array)).map(|(index, _)| index);
        let index = known.unwrap_or_else(|| {
            self.width = array.data_type().primitive_width();
            self.arrays.push(Arc::clone(array));
            self.arrays.len() - 1
        });
        self.rows.push((index, row));
        self.width.unwrap_or_else(|| rows_bytes(array, row..row + 1)) + size_of::<(usize, usize)>()
    }

    /// The collected rows. There must be at least one.
    pub(super) fn finish(&self) -> DfResult<ArrayRef> {
        let arrays: Vec<&dyn Array> = self.arrays.iter().map(AsRef::as_ref).collect();
        Ok(arrow::compute::interleave(&arrays, &self.rows)?)
    }
}
