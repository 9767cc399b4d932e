//! Serves a query that was planned before a column changed its type.
//!
//! The catalog shows a change only once every vgroup has applied it, so such queries are normal. They read the old type, and
//! fail if they meet a value that only the new one holds. The engine then plans them again.

use std::sync::Arc;

use arrow_schema::DataType as Arrow;
use model::invariant::Invariant as _;
use model::{ColumnId, DataType, Precision, Result, TableSchema, VARCHAR_BYTES_MAX};
use query::source::{ScanColumn, ScanRequest};
use store::conversion::{are_related, number_type};

/// `schema` with the types that `request` expects; `None` if it has those.
pub(super) fn planned_schema(
    schema: &TableSchema,
    request: &ScanRequest,
    precision: Precision,
) -> Result<Option<Arc<TableSchema>>> {
    let output =
        request.columns.iter().zip(request.schema.fields()).filter_map(|(column, field)| match column {
            ScanColumn::Column(id) => Some((id, field)),
            ScanColumn::Tag(_) | ScanColumn::Tbname => None,
        });
    let filtered =
        request.row_filters.iter().flat_map(|filter| filter.columns.iter().zip(filter.schema.fields()));
    let mut planned: Option<TableSchema> = None;
    for (id, field) in output.chain(filtered) {
        if let Some((at, data_type)) = other_type(schema, *id, field.data_type(), precision) {
            let columns = &mut planned.get_or_insert_with(|| schema.clone()).columns;
            columns.get_mut(at).invariant("a schema has the column that it found")?.data_type = data_type;
        }
    }
    Ok(planned.map(Arc::new))
}

/// The position of a column that does not have the type `expected`, and that type.
fn other_type(
    schema: &TableSchema,
    id: ColumnId,
    expected: &Arrow,
    precision: Precision,
) -> Option<(usize, DataType)> {
    let (at, column) = schema.column_by_id(id)?;
    let (actual, expected) = match expected {
        Arrow::Dictionary(_, values) => (column.data_type.arrow(precision), values.as_ref()),
        plain => (column.data_type.arrow(precision), plain),
    };
    (actual != *expected && are_related(&actual, expected))
        .then(|| (at, number_type(expected).unwrap_or(DataType::Varchar(VARCHAR_BYTES_MAX))))
}
