//! Timestamps are stored without a zone, and standard SQL reads them with the session's. The values are the same.

use std::sync::Arc;

use arrow::compute::cast as cast_array;
use arrow::record_batch::RecordBatch;
use arrow_schema::{DataType, FieldRef, Schema, SchemaRef};
use datafusion::common::Result as DfResult;
use datafusion::common::tree_node::{Transformed, TransformedResult as _};
use datafusion::logical_expr::{Expr, cast};

use crate::tree::Tree as _;

pub(super) fn has_zone(field: &FieldRef) -> bool {
    matches!(field.data_type(), DataType::Timestamp(_, Some(_)))
}

/// `field` as a vnode has it.
pub(super) fn stored_field(field: &FieldRef) -> FieldRef {
    match field.data_type() {
        DataType::Timestamp(unit, Some(_)) => {
            Arc::new(field.as_ref().clone().with_data_type(DataType::Timestamp(*unit, None)))
        }
        _ => Arc::clone(field),
    }
}

/// `schema` as a vnode has it.
pub(super) fn stored_schema(schema: SchemaRef) -> SchemaRef {
    if !schema.fields().iter().any(has_zone) {
        return schema;
    }
    Arc::new(Schema::new(schema.fields().iter().map(stored_field).collect::<Vec<_>>()))
}

/// `condition` on the columns of `schema`, for a vnode to evaluate. A direct cast to a zone would shift the values.
pub(super) fn stored_condition(condition: Expr, schema: &Schema) -> DfResult<Expr> {
    let rewritten = condition.rewrite_up(&mut |part| {
        let column = part.try_as_col().and_then(|column| schema.fields().find(&column.name));
        Ok(match column.filter(|(_, field)| has_zone(field)) {
            Some((_, field)) => {
                Transformed::yes(cast(cast(part, DataType::Int64), field.data_type().clone()))
            }
            None => Transformed::no(part),
        })
    });
    rewritten.data()
}

/// A batch of a vnode with the zones of `schema`.
pub(super) fn with_zones(batch: RecordBatch, schema: &SchemaRef) -> DfResult<RecordBatch> {
    if !schema.fields().iter().any(has_zone) {
        return Ok(batch);
    }
    let columns = batch.columns().iter().zip(schema.fields()).map(|(column, field)| match has_zone(field) {
        true => cast_array(&cast_array(column, &DataType::Int64)?, field.data_type()),
        false => Ok(Arc::clone(column)),
    });
    Ok(RecordBatch::try_new(Arc::clone(schema), columns.collect::<Result<_, _>>()?)?)
}
