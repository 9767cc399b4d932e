//! Expressions that fail on single rows. Such a row gives NULL, because an error would stop the topic there forever.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, new_null_array};
use arrow::compute::{cast, concat};
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use arrow::util::display::array_value_to_string;
use arrow_schema::{DataType as Arrow, Schema};
use compute::error::{catch_panic, from_datafusion};
use datafusion::common::{DataFusionError, Result as DfResult};
use datafusion::physical_expr::PhysicalExpr;
use model::{Error, ErrorKind, Result};
use serde::{Deserialize, Serialize};

const SHOWN_COLUMNS_MAX: usize = 16;
const SHOWN_VALUE_CHARS_MAX: usize = 64;
const SHOWN_ERROR_CHARS_MAX: usize = 256;

/// How often the expressions of a topic have failed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failures {
    /// Failures in the select list. Each gave NULL.
    pub in_columns: u64,
    /// Failures of the WHERE condition. Each hid a row, or a child table.
    pub in_filter: u64,
    /// The expression, the input row and the error of a recent failure. It may show values that the topic hides.
    pub example: String,
}

/// An expression of a topic.
#[derive(Clone, Copy)]
pub(super) enum Part<'a> {
    Filter,
    Column(&'a str),
}

impl Failures {
    /// The number of all failures.
    #[must_use]
    pub const fn count(&self) -> u64 {
        self.in_columns.saturating_add(self.in_filter)
    }

    /// Adds the counts of `later`, and takes its example.
    pub fn add(&mut self, later: Self) {
        if later.count() > 0 {
            self.in_columns = self.in_columns.saturating_add(later.in_columns);
            self.in_filter = self.in_filter.saturating_add(later.in_filter);
            self.example = later.example;
        }
    }

    /// Like [`evaluate_or_null`], and counts the rows that fail. `input` names the columns of `batch`.
    pub(super) fn evaluate(
        &mut self,
        part: Part<'_>,
        expr: &Arc<dyn PhysicalExpr>,
        input: &Schema,
        batch: &RecordBatch,
    ) -> Result<ArrayRef> {
        evaluate_or_null(expr, batch, &mut |row, error| {
            if self.count() == 0 {
                self.example = describe(part, input, row, error);
            }
            match part {
                Part::Filter => self.in_filter += 1,
                Part::Column(_) => self.in_columns += 1,
            }
        })
    }
}

/// Evaluates `expr`, with NULL for each row on which it fails. `on_failure` gets each such row as a batch of its own.
pub(super) fn evaluate_or_null(
    expr: &Arc<dyn PhysicalExpr>,
    batch: &RecordBatch,
    on_failure: &mut dyn FnMut(&RecordBatch, DataFusionError),
) -> Result<ArrayRef> {
    // A panic is a bug, and must not become NULL like the error of a row.
    catch_panic(|| bisect(expr, batch, on_failure)).map_err(from_datafusion)
}

/// Halves a failing batch until the bad rows are found, which takes at most three evaluations for each row.
fn bisect(
    expr: &Arc<dyn PhysicalExpr>,
    batch: &RecordBatch,
    on_failure: &mut dyn FnMut(&RecordBatch, DataFusionError),
) -> DfResult<ArrayRef> {
    let rows = batch.num_rows();
    let evaluate = |batch: &RecordBatch| expr.evaluate(batch).and_then(|values| values.into_array(rows));
    if let Ok(values) = evaluate(batch) {
        return Ok(values);
    }
    if rows > 1 {
        let first = bisect(expr, &batch.slice(0, rows / 2), on_failure)?;
        let second = bisect(expr, &batch.slice(rows / 2, rows - rows / 2), on_failure)?;
        return Ok(concat(&[first.as_ref(), second.as_ref()])?);
    }
    let row = without_unused_values(batch)?;
    match evaluate(&row) {
        Ok(values) => Ok(values),
        Err(error) if is_fault_of_server(&error) => Err(error),
        Err(error) => {
            if rows == 1 {
                on_failure(&row, error);
            }
            Ok(new_null_array(&expr.data_type(batch.schema_ref())?, rows))
        }
    }
}

/// Whether the error says nothing about the row. Functions also use `Internal` and `Plan` of DataFusion for bad values.
fn is_fault_of_server(error: &DataFusionError) -> bool {
    match error.find_root() {
        DataFusionError::ResourcesExhausted(_) | DataFusionError::IoError(_) => true,
        DataFusionError::External(inner) => inner.downcast_ref::<Error>().is_some_and(|ours| {
            matches!(ours.code().kind(), ErrorKind::Busy | ErrorKind::Unavailable | ErrorKind::Internal)
        }),
        _ => false,
    }
}

/// A function may convert all values of a dictionary, so the name of another table could fail the row.
fn without_unused_values(batch: &RecordBatch) -> DfResult<RecordBatch> {
    let mut columns = Vec::with_capacity(batch.num_columns());
    for column in batch.columns() {
        columns.push(match column.data_type() {
            Arrow::Dictionary(_, values) => cast(&cast(column, values)?, column.data_type())?,
            _ => Arc::clone(column),
        });
    }
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    Ok(RecordBatch::try_new_with_options(batch.schema(), columns, &options)?)
}

/// For example `column d failed on n=10 tbname=d1: Decimal value overflow`.
fn describe(part: Part<'_>, input: &Schema, row: &RecordBatch, error: DataFusionError) -> String {
    let mut text = match part {
        Part::Filter => "WHERE failed on".to_owned(),
        Part::Column(name) => format!("column {name} failed on"),
    };
    if row.num_columns() == 0 {
        text.push_str(" every row");
    }
    for (field, column) in input.fields().iter().zip(row.columns()).take(SHOWN_COLUMNS_MAX) {
        // The fields are called `name#id` and `#tbname`.
        let name = match field.name().rsplit_once('#') {
            Some(("", name) | (name, _)) => name,
            None => field.name().as_str(),
        };
        let value = match column.is_null(0) {
            true => "NULL".to_owned(),
            false => array_value_to_string(column.as_ref(), 0).unwrap_or_else(|_| "?".to_owned()),
        };
        text.extend([" ", name, "="]);
        text.extend(value.chars().take(SHOWN_VALUE_CHARS_MAX));
    }
    text.push_str(": ");
    text.extend(from_datafusion(error).message().chars().take(SHOWN_ERROR_CHARS_MAX));
    text
}

#[cfg(test)]
mod tests {
    use compute::error::to_datafusion;
    use model::Code;

    use super::*;

    #[test]
    fn only_the_error_of_a_value_becomes_null() {
        let ours = |code| to_datafusion(Error::of(code));
        assert!(is_fault_of_server(&ours(Code::OutOfMemory)) && is_fault_of_server(&ours(Code::Internal)));
        assert!(is_fault_of_server(&DataFusionError::ResourcesExhausted(String::new()).context("a cast")));
        assert!(!is_fault_of_server(&ours(Code::DecimalOverflow)));
        assert!(!is_fault_of_server(&DataFusionError::Execution(String::new())));
    }
}
