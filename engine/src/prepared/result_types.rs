//! Keeps the result of a prepared query in the types that its client has been told.

use std::sync::Arc;

use arrow::compute::{CastOptions, cast_with_options};
use arrow::datatypes::{Field, Schema, SchemaRef};
use arrow::record_batch::RecordBatch;
use datafusion::common::DataFusionError;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::StreamExt as _;
use model::{Code, Error, Result};
use query::engine::QueryStream;
use query::plan::OutputColumn;

use crate::execution::outcome::ResultStream;

fn has_same_type(described: &OutputColumn, actual: &OutputColumn) -> bool {
    described.name == actual.name && described.sql_type() == actual.sql_type()
}

pub(super) fn have_same_types(described: &[OutputColumn], actual: &[OutputColumn]) -> bool {
    described.len() == actual.len()
        && described.iter().zip(actual).all(|(one, other)| has_same_type(one, other))
}

/// The error for changed result columns. Drivers recognize PostgreSQL's text, and prepare the statement again.
pub(super) fn changed_result() -> Error {
    Error::text(Code::NotSupported, "cached plan must not change result type")
        .hint("prepare the statement again")
}

/// Casts the columns whose type is not the described one.
pub(super) fn cast_result(result: ResultStream, described: &[OutputColumn]) -> Result<ResultStream> {
    let ResultStream { query, memory, note } = result;
    if !described.iter().map(|column| &column.name).eq(query.columns.iter().map(|column| &column.name)) {
        return Err(changed_result());
    }
    let (mut columns, mut fields) = (Vec::new(), Vec::new());
    for ((described, actual), field) in described.iter().zip(&query.columns).zip(query.schema().fields()) {
        let (column, data_type) = match has_same_type(described, actual) {
            true => (actual, field.data_type().clone()),
            false => (described, described.data_type.arrow(described.precision)),
        };
        fields.push(Field::new(&column.name, data_type, true));
        columns.push(column.clone());
    }
    let schema = Arc::new(Schema::new(fields));
    let target = Arc::clone(&schema);
    let batches = query.stream.map(move |batch| {
        cast_batch(&batch?, &target).map_err(|error| DataFusionError::External(Box::new(error)))
    });
    let stream = Box::pin(RecordBatchStreamAdapter::new(schema, batches));
    let query = QueryStream {
        columns,
        stream,
        memory: query.memory,
        batches_between: query.batches_between,
        findings: query.findings,
    };
    Ok(ResultStream { query, memory, note })
}

fn cast_batch(batch: &RecordBatch, schema: &SchemaRef) -> Result<RecordBatch> {
    let strict = CastOptions { safe: false, ..CastOptions::default() };
    let arrays = batch.columns().iter().zip(schema.fields()).map(|(array, field)| {
        cast_with_options(array, field.data_type(), &strict).map_err(|error| {
            let detail = format_args!("column {} does not fit its described type: {error}", field.name());
            Error::with(Code::WrongValueType, detail).hint("cast the parameters that the column depends on")
        })
    });
    RecordBatch::try_new(Arc::clone(schema), arrays.collect::<Result<_>>()?).map_err(Error::internal)
}
