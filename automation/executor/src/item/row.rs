//! Rows that are read straight from the consumer's columns.

use std::ops::Range;
use std::sync::Arc;

use arrow_array::cast::AsArray as _;
use arrow_array::{Array as _, ArrayRef};
use client::Column;
use model::{DataType, Value};

use super::Source;

/// The columns of a batch. Consecutive batches usually share them.
pub(super) struct Layout {
    pub columns: Vec<Column>,
    /// Each column's name as a JSON string.
    keys: Vec<String>,
    /// The positions of the columns whose values differ in size.
    variable: Vec<usize>,
    pub stable: Option<String>,
}

/// Rows in columnar form.
pub(super) struct Batch {
    pub source: Arc<Source>,
    pub layout: Arc<Layout>,
    pub arrays: Vec<ArrayRef>,
}

/// One row of an item.
#[derive(Clone, Copy)]
pub(crate) struct Row<'a> {
    batch: &'a Batch,
    row: usize,
}

impl Layout {
    pub(super) fn new(columns: Vec<Column>) -> Self {
        let keys = columns.iter().map(|column| text::json::string(&column.name)).collect();
        let is_variable = |column: &Column| {
            column.data_type == DataType::Json || column.data_type.is_string() || column.data_type.is_binary()
        };
        let variable =
            (0..).zip(&columns).filter(|(_, column)| is_variable(column)).map(|(index, _)| index).collect();
        Self { columns, keys, variable, stable: None }
    }
}

impl Batch {
    pub(super) const fn row(&self, row: usize) -> Row<'_> {
        Row { batch: self, row }
    }

    /// The approximate size of the values in `rows`.
    pub(super) fn bytes(&self, rows: Range<usize>) -> usize {
        let of_array = |array: &ArrayRef| {
            let offsets = array.as_string_opt::<i32>().map(|texts| texts.value_offsets());
            let offsets =
                offsets.or_else(|| array.as_binary_opt::<i32>().map(|values| values.value_offsets()));
            let variable =
                offsets.and_then(|offsets| offsets.get(rows.end)?.checked_sub(*offsets.get(rows.start)?));
            variable.and_then(|bytes| usize::try_from(bytes).ok()).unwrap_or(0)
        };
        let variable = self.layout.variable.iter().filter_map(|column| self.arrays.get(*column));
        self.arrays.len() * rows.len() * size_of::<u64>() + variable.map(of_array).sum::<usize>()
    }
}

impl<'a> Row<'a> {
    /// The rows of one batch return the same slice.
    pub(crate) fn columns(&self) -> &'a [Column] {
        &self.batch.layout.columns
    }

    /// Each column's name as a JSON string.
    pub(crate) fn json_keys(&self) -> &'a [String] {
        &self.batch.layout.keys
    }

    /// Copies a value. It is NULL if there is no such column, and text for a DECIMAL.
    pub(crate) fn value(&self, column: usize) -> Value {
        self.batch.arrays.get(column).map_or(Value::Null, |array| client::value_at(array.as_ref(), self.row))
    }

    pub(crate) fn is_null(&self, column: usize) -> bool {
        let is_null = |array: &ArrayRef| self.row >= array.len() || array.is_null(self.row);
        self.batch.arrays.get(column).is_none_or(is_null)
    }

    /// Borrows a value of a text column. `None` for NULL and for other types.
    pub(crate) fn text(&self, column: usize) -> Option<&'a str> {
        let texts = self.batch.arrays.get(column)?.as_string_opt::<i32>()?;
        (self.row < texts.len() && texts.is_valid(self.row)).then(|| texts.value(self.row))
    }

    /// Borrows a value of a binary column. `None` for NULL and for other types.
    pub(crate) fn binary(&self, column: usize) -> Option<&'a [u8]> {
        let values = self.batch.arrays.get(column)?.as_binary_opt::<i32>()?;
        (self.row < values.len() && values.is_valid(self.row)).then(|| values.value(self.row))
    }

    pub(crate) fn first_timestamp(&self) -> Option<i64> {
        let columns = self.columns().iter().enumerate();
        columns.filter(|(_, column)| column.data_type == DataType::Timestamp).find_map(|(index, _)| {
            if let Value::Timestamp(ticks) = self.value(index) { Some(ticks) } else { None }
        })
    }
}
