//! The Parquet schema of a data file: `tbname`, the table's columns, then `_set` if some rows are partial.
//!
//! Columns are identified by field id, which is the column id. Names are those at write time and only serve
//! external readers.

use std::collections::HashMap;
use std::sync::Arc;

use arrow_schema::{DataType as Arrow, Field, Schema, SchemaRef};
use model::{ColumnId, Precision, TableSchema};
use parquet::arrow::PARQUET_FIELD_ID_META_KEY;

/// Field id of `tbname`. Column ids begin at 1.
pub(crate) const FIELD_TBNAME: i32 = 0;
/// Field id of `_set`. Column ids end at 65,535.
pub(crate) const FIELD_PRESENCE: i32 = 65_536;
/// Field metadata that marks a BLOB column for the writer. It is not stored.
const BLOB_KEY: &str = "tidemark.blob";

/// Schema of the batches that a flush writes: `tbname` as a dictionary, the columns, and `_set` if asked for.
pub(crate) fn file_schema(schema: &TableSchema, precision: Precision, presence: bool) -> SchemaRef {
    let tbname_type = Arrow::Dictionary(Box::new(Arrow::Int32), Box::new(Arrow::Utf8));
    let mut fields = vec![field(unused_name("tbname", schema), tbname_type, false, FIELD_TBNAME)];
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
        fields.push(field(unused_name("_set", schema), Arrow::Binary, true, FIELD_PRESENCE));
    }
    Arc::new(Schema::new(fields))
}

/// Whether a field of [`file_schema`] is a BLOB column.
pub(crate) fn is_blob(field: &Field) -> bool {
    field.metadata().contains_key(BLOB_KEY)
}

/// The Parquet writer picks encodings by name, so our columns get a prefix if a user column has the same name.
fn unused_name(name: &str, schema: &TableSchema) -> String {
    let mut name = name.to_owned();
    while schema.columns.iter().any(|column| column.name == name) {
        name.insert(0, '_');
    }
    name
}

fn field(name: String, data_type: Arrow, nullable: bool, id: i32) -> Field {
    let id = HashMap::from([(PARQUET_FIELD_ID_META_KEY.to_owned(), id.to_string())]);
    Field::new(name, data_type, nullable).with_metadata(id)
}
