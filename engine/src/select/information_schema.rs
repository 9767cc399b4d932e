//! `schemata`, `tables` and `columns` of the SQL standard's `information_schema`.
//!
//! SHOW TABLES and the count in `ins_databases` leave them out, so that both stay as released.

use futures::future::BoxFuture;
use model::{DataType, Precision, Result};
use query::ast::Query;
use query::parser::texts_compared_with;
use query::source::Relation;

use super::schemas::{ColumnDescription, SchemaDescription, SchemaRequest};
use crate::engine::Engine;
use crate::session::Session;
use crate::system::Kind::{Int, Text};
use crate::system::{Cell, Kind, Scope, SystemTable, TableType};

/// The catalog that holds every database, as in Flight SQL.
const CATALOG: &str = "tidemark";

const SCHEMATA: &[(&str, Kind)] = &[("catalog_name", Text), ("schema_name", Text), ("schema_owner", Text)];

#[rustfmt::skip]
const TABLES: &[(&str, Kind)] = &[
    ("table_catalog", Text), ("table_schema", Text), ("table_name", Text), ("table_type", Text),
    ("is_insertable_into", Text), ("table_comment", Text),
];

#[rustfmt::skip]
const COLUMNS: &[(&str, Kind)] = &[
    ("table_catalog", Text), ("table_schema", Text), ("table_name", Text), ("column_name", Text),
    ("ordinal_position", Int), ("column_default", Text), ("is_nullable", Text), ("data_type", Text),
    ("character_maximum_length", Int), ("numeric_precision", Int), ("numeric_precision_radix", Int),
    ("numeric_scale", Int), ("datetime_precision", Int),
];

impl Engine {
    /// Any system table, with the rows that `query` may read. Without a query it may come without its rows.
    pub(crate) fn system_table<'a>(
        &'a self,
        session: &'a Session,
        database: &'a str,
        table: &'a str,
        query: Option<&'a Query>,
    ) -> BoxFuture<'a, Result<Relation>> {
        Box::pin(async move {
            let name = table.to_ascii_lowercase();
            let is_standard = database.eq_ignore_ascii_case("information_schema");
            let (columns, push): (_, fn(&mut SystemTable, &SchemaDescription)) = match name.as_str() {
                "schemata" if is_standard => (SCHEMATA, push_schema),
                "tables" if is_standard => (TABLES, push_tables),
                "columns" if is_standard => (COLUMNS, push_columns),
                _ => {
                    let scope = query.map_or(Scope::NOTHING, Scope::of);
                    return self.system_relation(session, database, table, scope).await;
                }
            };
            let mut rows = SystemTable::new(columns);
            if let Some(query) = query {
                let children = match query.standard() {
                    Some(standard) => texts_compared_with(standard, "table_name"),
                    None => Vec::from_iter(Scope::of(query).table.map(str::to_owned)),
                };
                let request = SchemaRequest {
                    tables: name != "schemata",
                    view_columns: name == "columns",
                    sizes: false,
                    children: &children,
                };
                for schema in self.describe_schemas(session, request).await? {
                    push(&mut rows, &schema);
                }
            }
            rows.relation(&name)
        })
    }
}

fn push_schema(rows: &mut SystemTable, schema: &SchemaDescription) {
    rows.push([CATALOG, schema.database.name.as_str(), schema.owner.as_str()].map(Cell::from));
}

fn push_tables(rows: &mut SystemTable, schema: &SchemaDescription) {
    for relation in &schema.relations {
        let is_view = relation.table_type == TableType::View;
        rows.push([
            CATALOG.into(),
            schema.database.name.as_str().into(),
            relation.name.as_str().into(),
            if is_view { "VIEW" } else { "BASE TABLE" }.into(),
            yes_or_no(!is_view),
            relation.comment.as_deref().into(),
        ]);
    }
}

fn push_columns(rows: &mut SystemTable, schema: &SchemaDescription) {
    let time_digits: u8 = match schema.database.options.precision {
        Precision::Ms => 3,
        Precision::Us => 6,
        Precision::Ns => 9,
    };
    for relation in &schema.relations {
        for (index, column) in relation.columns.iter().enumerate() {
            let ColumnDescription { name, data_type, is_nullable, .. } = column;
            let [precision, radix, scale] = numeric_digits(*data_type).map(Cell::from);
            rows.push([
                CATALOG.into(),
                schema.database.name.as_str().into(),
                relation.name.as_str().into(),
                name.as_str().into(),
                (index + 1).into(),
                Cell::Null,
                yes_or_no(*is_nullable),
                data_type.name().into(),
                data_type.has_length().then(|| data_type.length()).into(),
                precision,
                radix,
                scale,
                (*data_type == DataType::Timestamp).then_some(time_digits).into(),
            ]);
        }
    }
}

/// The precision, its radix and the scale.
fn numeric_digits(data_type: DataType) -> [Option<u16>; 3] {
    match data_type {
        DataType::Decimal { precision, scale } => [Some(precision.into()), Some(10), Some(scale.into())],
        DataType::Float => [Some(24), Some(2), None],
        DataType::Double => [Some(53), Some(2), None],
        _ if data_type.is_integer() => [Some(8 * data_type.length()), Some(2), Some(0)],
        _ => [None; 3],
    }
}

fn yes_or_no(value: bool) -> Cell {
    if value { "YES" } else { "NO" }.into()
}
