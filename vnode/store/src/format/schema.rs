//! The Parquet schema of a data file: `tbname`, the table's columns, then `_set` if some rows are partial, then the
//! exceptions of scaled columns.
//!
//! Columns are identified by field id, which is the column id. Names are those at write time and only serve
//! external readers.

use std::collections::HashMap;
use std::sync::Arc;

use arrow_schema::{DataType as Arrow, Field, Schema, SchemaRef};
use model::{ColumnId, Precision, TableSchema};
use parquet::arrow::PARQUET_FIELD_ID_META_KEY;

use super::scaling::Scaling;

/// Field id of `tbname`. Column ids begin at 1.
pub(crate) const FIELD_TBNAME: i32 = 0;
/// Field id of `_set`. Column ids end at 65,535.
pub(crate) const FIELD_PRESENCE: i32 = 65_536;
/// Field metadata that marks a BLOB column for the writer. It is not stored.
const BLOB_KEY: &str = "tidemark.blob";

/// Schema of the batches that a flush writes: `tbname` as a dictionary, the columns, and `_set` if asked for.
pub(crate) fn file_schema(schema: &TableSchema, precision: Precision, presence: bool) -> SchemaRef {
    let is_used = |name: &str| schema.columns.iter().any(|column| column.name == name);
    let tbname_type = Arrow::Dictionary(Box::new(Arrow::Int32), Box::new(Arrow::Utf8));
    let mut fields = vec![field(unused_name("tbname", is_used), tbname_type, false, FIELD_TBNAME)];
    for column in &schema.columns {
        let nullable = column.id != ColumnId::TIMESTAMP && !column.is_key;
        let mut field =
            field(column.name.clone(), column.data_type.arrow(precision), nullable, i32::from(column.id.0));
        if column.data_type.is_blob() {
            field.metadata_mut().insert(BLOB_KEY.to_owned(), String::new());
        }
        fields.push(field);
    }
    if presence {
        fields.push(field(unused_name("_set", is_used), Arrow::Binary, true, FIELD_PRESENCE));
    }
    Arc::new(Schema::new(fields))
}

/// Whether a field of [`file_schema`] is a BLOB column.
pub(crate) fn is_blob(field: &Field) -> bool {
    field.metadata().contains_key(BLOB_KEY)
}

/// The column id of a field of [`file_schema`]; `None` for `tbname` and `_set`.
pub(crate) fn column_id(field: &Field) -> Option<ColumnId> {
    let id: i32 = field.metadata().get(PARQUET_FIELD_ID_META_KEY)?.parse().ok()?;
    u16::try_from(id).ok().filter(|_| id != FIELD_TBNAME).map(ColumnId)
}

/// The integer leaf and the exceptions leaf of a scaled column.
pub(super) fn scaled_fields(
    schema: &Schema,
    column: &Field,
    id: ColumnId,
    scaling: Scaling,
) -> (Field, Field) {
    let (id, scale) = (i32::from(id.0), scaling.scale);
    let integers = Arrow::Decimal128(if scaling.is_wide { 18 } else { 9 }, scale.digits.cast_signed());
    let is_used = |name: &str| schema.fields().iter().any(|field| field.name() == name);
    let name = unused_name(&format!("_exceptions_{id}"), is_used);
    (
        field(column.name().clone(), integers, true, id),
        field(name, column.data_type().clone(), true, scale.rule.exceptions_field(id)),
    )
}

/// Other Parquet readers need unique names, so our leaves get a prefix if a user column has the same name.
fn unused_name(name: &str, is_used: impl Fn(&str) -> bool) -> String {
    let mut name = name.to_owned();
    while is_used(&name) {
        name.insert(0, '_');
    }
    name
}

fn field(name: String, data_type: Arrow, nullable: bool, id: i32) -> Field {
    let id = HashMap::from([(PARQUET_FIELD_ID_META_KEY.to_owned(), id.to_string())]);
    Field::new(name, data_type, nullable).with_metadata(id)
}
