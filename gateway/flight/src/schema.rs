//! The Arrow schemas that clients see.

use std::collections::HashMap;

use arrow::datatypes::{DataType as Arrow, Field, Schema};
use arrow::ipc::writer::IpcWriteOptions;
use arrow_flight::{IpcMessage, SchemaAsIpc};
use bytes::Bytes;
use engine::{TableDescription, TableType};
use model::{ColumnDef, ColumnId, DataType, Error, Precision, Result};
use query::binding::ParameterInfo;
use query::plan::OutputColumn;

/// The only catalog. Its schemas are the databases.
pub(super) const CATALOG: &str = "tidemark";
/// The field metadata that is `true` for a tag.
pub(super) const TAG_KEY: &str = "tidemark:tag";

pub(super) fn is_our_catalog(name: Option<&str>) -> bool {
    matches!(name, None | Some("" | CATALOG))
}

pub(super) fn of_result(columns: &[OutputColumn]) -> Schema {
    Schema::new(Vec::from_iter(
        columns.iter().map(|column| field(&column.name, column.data_type, column.precision)),
    ))
}

pub(super) fn of_parameters(parameters: &[ParameterInfo]) -> Schema {
    Schema::new(Vec::from_iter(parameters.iter().map(|parameter| match parameter.data_type {
        Some(data_type) => field(&parameter.name, data_type, parameter.precision),
        None => Field::new("", Arrow::Null, true),
    })))
}

/// The columns of `SELECT *`.
pub(super) fn of_table(table: &TableDescription) -> Schema {
    let field = |column: &ColumnDef| field(&column.name, column.data_type, table.database.options.precision);
    let columns = table
        .schema
        .visible_columns()
        .map(|(_, column)| field(column).with_nullable(column.id != ColumnId::TIMESTAMP && !column.is_key));
    let tags = table.schema.tags.iter().filter(|_| table.table_type == TableType::Stable).map(|tag| {
        let mut field = field(tag);
        field.metadata_mut().insert(TAG_KEY.to_owned(), "true".to_owned());
        field
    });
    Schema::new(Vec::from_iter(columns.chain(tags)))
}

fn field(name: &str, data_type: DataType, precision: Precision) -> Field {
    let mut metadata = vec![("TYPE_NAME", data_type.name().to_owned())];
    if let DataType::Decimal { precision, scale } = data_type {
        metadata.extend([("PRECISION", precision.to_string()), ("SCALE", scale.to_string())]);
    } else if data_type.has_length() || data_type.is_blob() {
        metadata.push(("PRECISION", data_type.described_length().to_string()));
    }
    let arrow = match data_type.arrow(precision) {
        // Without a zone, Arrow means a wall-clock time and not an instant.
        Arrow::Timestamp(unit, _) => Arrow::Timestamp(unit, Some("UTC".into())),
        other => other,
    };
    let metadata = metadata.into_iter().map(|(key, value)| (format!("ARROW:FLIGHT:SQL:{key}"), value));
    Field::new(name, arrow, true).with_metadata(HashMap::from_iter(metadata))
}

pub(super) fn encode(schema: &Schema) -> Result<Bytes> {
    let message = IpcMessage::try_from(SchemaAsIpc::new(schema, &IpcWriteOptions::default()));
    message.map(|IpcMessage(bytes)| bytes).map_err(Error::internal)
}
