//! Catalog commands. The ticket of each is the command itself, answered with the privileges of whoever presents it.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::{ArrayRef, Int32Array, StringArray};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use arrow::record_batch::RecordBatch;
use arrow_flight::sql::{Command, CommandGetDbSchemas, CommandGetPrimaryKeys, CommandGetTables};
use engine::{TableDescription, TableType};
use futures::stream;
use model::cold::ColdSort as _;
use model::{Code, DatabaseId, Error, Result};
use query::ast::ObjectName;
use regex::Regex;

use super::call::{Call, unsupported};
use super::result::{self, Messages};
use super::schema::{self, CATALOG, is_our_catalog};
use super::server_info;

const PATTERN_BYTES_MAX: usize = 1_024;
/// The table schemas in one message have about this many columns.
const MESSAGE_COLUMNS: usize = 4_096;

pub(super) async fn schema(call: &Call, command: Command) -> Result<SchemaRef> {
    match command {
        Command::CommandGetTables(command) => Ok(command.into_builder().schema()),
        other => Ok(single_batch(call, other).await?.schema()),
    }
}

pub(super) async fn rows(call: &Call, command: Command) -> Result<Messages> {
    match command {
        Command::CommandGetTables(command) => {
            let tables = tables(call, &command).await?;
            let views =
                if command.include_schema { view_schemas(call, &tables).await? } else { HashMap::new() };
            Ok(table_messages(tables, views, command.include_schema))
        }
        other => single_batch(call, other)
            .await
            .map(|batch| result::of_batches(&batch.schema(), stream::iter([Ok(batch)]))),
    }
}

async fn single_batch(call: &Call, command: Command) -> Result<RecordBatch> {
    let batch = match command {
        Command::CommandGetCatalogs(command) => {
            let mut builder = command.into_builder();
            builder.append(CATALOG);
            builder.build()
        }
        Command::CommandGetDbSchemas(command) => {
            let mut builder = CommandGetDbSchemas::default().into_builder();
            for name in
                databases(call, command.catalog.as_deref(), command.db_schema_filter_pattern.as_deref())?
            {
                builder.append(CATALOG, name);
            }
            builder.build()
        }
        Command::CommandGetTableTypes(command) => {
            let mut builder = command.into_builder();
            builder.append(type_name(TableType::Stable));
            builder.append(type_name(TableType::Normal));
            builder.append(type_name(TableType::View));
            builder.build()
        }
        Command::CommandGetSqlInfo(command) => {
            server_info::sql_info(call.cx.dialect).and_then(|info| command.into_builder(&info).build())
        }
        Command::CommandGetXdbcTypeInfo(command) => {
            server_info::type_info().and_then(|info| command.into_builder(&info).build())
        }
        Command::CommandGetPrimaryKeys(command) => return primary_keys(call, command).await,
        Command::CommandGetImportedKeys(_)
        | Command::CommandGetExportedKeys(_)
        | Command::CommandGetCrossReference(_) => Ok(no_foreign_keys()),
        other => return Err(unsupported(&other)),
    };
    batch.map_err(Error::internal)
}

fn type_name(table_type: TableType) -> &'static str {
    match table_type {
        TableType::Stable => "STABLE",
        TableType::Child | TableType::Normal => "TABLE",
        TableType::View => "VIEW",
    }
}

fn databases(call: &Call, catalog: Option<&str>, pattern: Option<&str>) -> Result<Vec<String>> {
    let pattern = like(pattern)?;
    let mut names = call.engine.database_names(&call.session);
    names.retain(|name| is_our_catalog(catalog) && pattern.is_match(name));
    Ok(names)
}

async fn tables(call: &Call, command: &CommandGetTables) -> Result<Vec<TableDescription>> {
    let mut databases =
        databases(call, command.catalog.as_deref(), command.db_schema_filter_pattern.as_deref())?;
    if command.include_schema && command.table_name_filter_pattern.is_some() {
        // ADBC looks up the schema of an unqualified table this way, and takes the first match.
        databases.cold_sort_by_key(|name| Some(name) != call.cx.database.as_ref());
    }
    let pattern = like(command.table_name_filter_pattern.as_deref())?;
    let mut tables = Vec::new();
    for database in databases {
        tables.extend(
            call.engine.describe_tables(&call.session, &database, &|name| pattern.is_match(name)).await?,
        );
    }
    let mut types = vec![TableType::Stable, TableType::Child, TableType::Normal, TableType::View];
    types.retain(|&known| {
        command.table_types.is_empty()
            || command.table_types.iter().any(|name| name.eq_ignore_ascii_case(type_name(known)))
    });
    tables.retain(|table| types.contains(&table.table_type));
    Ok(tables)
}

/// The schemas of views by database and name.
type ViewSchemas = HashMap<(DatabaseId, String), Schema>;

/// A view that is broken, or that the user may not read, is left out and so listed without columns.
async fn view_schemas(call: &Call, tables: &[TableDescription]) -> Result<ViewSchemas> {
    let mut schemas = HashMap::new();
    for view in tables {
        if view.table_type != TableType::View {
            continue;
        }
        let name = ObjectName::new(Some(&view.database.name), &view.name);
        match call.engine.view_columns(&call.session, &call.cx, &name).await {
            Ok(columns) => {
                schemas.insert((view.database.id, name.name), schema::of_result(&columns));
            }
            Err(error) if error.may_retry() => return Err(error),
            Err(_) => {}
        }
    }
    Ok(schemas)
}

fn table_messages(tables: Vec<TableDescription>, mut views: ViewSchemas, include_schema: bool) -> Messages {
    let new_builder =
        move || CommandGetTables { include_schema, ..CommandGetTables::default() }.into_builder();
    let mut tables = tables.into_iter().peekable();
    let pages = std::iter::from_fn(move || {
        // The builder sorts its rows, so a page stays within one database.
        let database = tables.peek()?.database.id;
        let (mut page, mut columns) = (Vec::new(), 0);
        while let Some(table) =
            tables.next_if(|table| table.database.id == database && columns < MESSAGE_COLUMNS)
        {
            columns += table.schema.columns.len() + table.schema.tags.len();
            page.push(table);
        }
        Some(page)
    });
    let batches = pages.map(move |page| {
        let mut builder = new_builder();
        for table in page {
            let schema = match table.table_type {
                _ if !include_schema => Schema::empty(),
                TableType::View => {
                    views.remove(&(table.database.id, table.name.clone())).unwrap_or_else(Schema::empty)
                }
                _ => schema::of_table(&table),
            };
            builder
                .append(CATALOG, &table.database.name, &table.name, type_name(table.table_type), &schema)
                .map_err(Error::internal)?;
        }
        builder.build().map_err(Error::internal)
    });
    result::of_batches(&new_builder().schema(), stream::iter(batches))
}

async fn primary_keys(call: &Call, command: CommandGetPrimaryKeys) -> Result<RecordBatch> {
    let database = call.database(command.db_schema)?;
    let table = call.engine.describe_table(&call.session, &database, &command.table).await?;
    // Only `tbname` would make the key of a super table unique, and its schema has no such field.
    let table = table
        .filter(|table| table.table_type != TableType::Stable && is_our_catalog(command.catalog.as_deref()));
    let table = table.filter(|table| table.schema.hidden_key().is_none());
    let keys = Vec::from_iter(
        table.iter().flat_map(|table| table.schema.columns.first().into_iter().chain(table.schema.key())),
    );
    let repeated = |text: Option<&str>| Arc::new(StringArray::from(vec![text; keys.len()])) as ArrayRef;
    RecordBatch::try_from_iter_with_nullable([
        ("catalog_name", repeated(Some(CATALOG)), true),
        ("db_schema_name", repeated(Some(&database)), true),
        ("table_name", repeated(Some(&command.table)), false),
        ("column_name", Arc::new(StringArray::from_iter_values(keys.iter().map(|key| &key.name))), false),
        ("key_name", repeated(None), true),
        ("key_sequence", Arc::new(Int32Array::from_iter_values((1..).take(keys.len()))), false),
    ])
    .map_err(Error::internal)
}

/// The dialect has no foreign keys.
fn no_foreign_keys() -> RecordBatch {
    let mut fields = Vec::new();
    for side in ["pk", "fk"] {
        for (part, nullable) in [("catalog", true), ("db_schema", true), ("table", false), ("column", false)]
        {
            fields.push(Field::new(format!("{side}_{part}_name"), DataType::Utf8, nullable));
        }
    }
    fields.push(Field::new("key_sequence", DataType::Int32, false));
    fields.extend(["fk_key_name", "pk_key_name"].map(|name| Field::new(name, DataType::Utf8, true)));
    fields.extend(["update_rule", "delete_rule"].map(|name| Field::new(name, DataType::UInt8, false)));
    RecordBatch::new_empty(Arc::new(Schema::new(fields)))
}

/// Compiles a filter pattern with `%`, `_` and the escape character `\`.
fn like(pattern: Option<&str>) -> Result<Regex> {
    let pattern = pattern.unwrap_or("%");
    if pattern.len() > PATTERN_BYTES_MAX {
        return Err(Error::with(Code::InvalidParameters, "filter pattern too long")
            .hint(format!("at most {PATTERN_BYTES_MAX} bytes")));
    }
    let mut expression = String::new();
    let mut chars = pattern.chars();
    while let Some(next) = chars.next() {
        expression += &match next {
            '%' => ".*".to_owned(),
            '_' => ".".to_owned(),
            '\\' => regex::escape(&chars.next().unwrap_or(next).to_string()),
            _ => regex::escape(&next.to_string()),
        };
    }
    Regex::new(&format!("(?s)^{expression}$")).map_err(Error::internal)
}
