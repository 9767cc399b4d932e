//! Reads one database into a digest for each table. Rows are streamed, so memory grows only with the tables.

use std::collections::BTreeMap;

use arrow::array::{AsArray as _, RecordBatch, StringArray};
use client::{Connection, QueryResult};
use model::limits::COLUMNS_MAX;
use model::{
    ALL_POLICIES, Code, Error, POLICY_TAG, Precision, Result, SqlDialect, Zone, format_timestamp, quote_name,
    quote_text,
};
use tool_common::note;

use super::checksum::{self, hash};
use super::digest::{Digest, Digests};
use crate::query;

/// The server's limit for the unions of one query.
const UNIONS_MAX: usize = 100;

/// The timestamps of the rows to compare: `since_ns..until_ns`.
#[derive(Clone, Copy, Debug)]
pub(super) struct TimeRange {
    pub since_ns: Option<i64>,
    pub until_ns: Option<i64>,
}

impl TimeRange {
    /// A WHERE clause with a leading space, or nothing. It also has the condition `other`.
    fn filter(self, column: &str, other: Option<&str>) -> String {
        let bound = |(operator, time_ns): (&str, Option<i64>)| {
            Some(format!("{column} {operator} '{}'", format_timestamp(time_ns?, Precision::Ns, Zone::UTC)))
        };
        let bounds = [(">=", self.since_ns), ("<", self.until_ns)].into_iter().filter_map(bound);
        let bounds: Vec<_> = bounds.chain(other.map(str::to_owned)).collect();
        if bounds.is_empty() { String::new() } else { format!(" WHERE {}", bounds.join(" AND ")) }
    }
}

/// The number of a normal table's columns, and a hash of their names and types in order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Shape {
    columns: usize,
    hash: u64,
}

/// Reads all tables of `database`.
pub(super) async fn read(connection: &Connection, database: &str, range: TimeRange) -> Result<Digests> {
    // Fails if the database is missing or hidden, where the listings would only be empty.
    connection.sql(&format!("USE {}", quote_name(database))).await?;
    let mut reader = Reader { connection, database, range, digests: Digests::new() };
    let normal_tables = query::tables(connection, database, " AND type = 'NORMAL_TABLE'").await?;
    let normal_tables = normal_tables.into_iter().map(|table| table.name).collect();
    let stables = reader.catalog("stable_name", "ins_stables", "").await?.rows().await?;
    for row in &stables {
        reader.read_stable(&row.get::<String>(0)?).await?;
    }
    for batch in reader.batches(normal_tables).await {
        reader.read_normal_tables(&batch).await?;
    }
    Ok(reader.digests)
}

struct Reader<'a> {
    connection: &'a Connection,
    database: &'a str,
    range: TimeRange,
    digests: Digests,
}

impl Reader<'_> {
    fn qualified(&self, table: &str) -> String {
        format!("{}.{}", quote_name(self.database), quote_name(table))
    }

    async fn catalog(&self, columns: &str, table: &str, filter: &str) -> Result<QueryResult> {
        let database = quote_text(self.database);
        let sql =
            format!("SELECT {columns} FROM information_schema.{table} WHERE db_name = {database}{filter}");
        self.connection.sql(&sql).await
    }

    /// Takes three statements, however many child tables there are.
    async fn read_stable(&mut self, stable: &str) -> Result<()> {
        let name = self.qualified(stable);
        let described = self.connection.sql(&format!("DESCRIBE {name}")).await?.rows().await?;
        let (mut columns, mut tags) = (Vec::new(), Vec::new());
        for row in &described {
            let is_tag = row.by_name::<Option<String>>("note")?.as_deref() == Some("TAG");
            let list = if is_tag { &mut tags } else { &mut columns };
            list.push(row.by_name::<String>("field")?);
        }

        // Unlike the query for rows, this one also returns the child tables that have none.
        let result =
            self.connection.sql(&format!("SELECT TAGS tbname, {} FROM {name}", quoted(&tags))).await?;
        let (of_tags, parent) = (definition(&result, 1), hash(stable));
        self.add(result, |digest, tags| *digest = Digest { definition: parent, tags, ..Digest::default() })
            .await?;

        let policies = tags.iter().any(|tag| tag == POLICY_TAG).then_some(ALL_POLICIES);
        let result = self.select_children(stable, &columns, policies).await?;
        let definition = hash((of_tags, definition(&result, 1)));
        self.digests.insert(stable.to_owned(), Digest { definition, ..Digest::default() });
        self.add(result, add_row).await
    }

    async fn select_children(
        &self,
        stable: &str,
        columns: &[String],
        policies: Option<&str>,
    ) -> Result<QueryResult> {
        let Some(time) = columns.first().filter(|_| columns.len() >= COLUMNS_MAX) else {
            let (name, filter) = (self.qualified(stable), self.range.filter("_rowts", policies));
            return self
                .connection
                .sql(&format!("SELECT tbname, {} FROM {name}{filter}", quoted(columns)))
                .await;
        };
        // With `tbname`, the columns exceed the limit of a select list. Standard SQL expands `*` beyond that.
        let [database, stable, time] =
            [self.database, stable, time.as_str()].map(|name| SqlDialect::Standard.quote_name(name));
        let sql = format!("SELECT tbname, * FROM {database}.{stable}{}", self.range.filter(&time, policies));
        self.connection.sql_with_dialect(SqlDialect::Standard, &sql).await
    }

    /// Divides normal tables into batches with the same columns, since a union would convert values of other types.
    async fn batches(&self, tables: Vec<String>) -> Vec<Vec<String>> {
        let mut shapes = BTreeMap::new();
        // The server lists the columns of every child table too, which is costly and can exceed its query memory.
        if tables.len() > UNIONS_MAX {
            match self.shapes().await {
                Ok(listed) => shapes = listed,
                Err(error) => note(&format!("reading the normal tables one by one: {}", error.message())),
            }
        }
        let mut groups: BTreeMap<Option<Shape>, Vec<String>> = BTreeMap::new();
        for table in tables {
            groups.entry(shapes.remove(&table)).or_default().push(table);
        }
        let mut batches = Vec::new();
        for (shape, tables) in groups {
            let size = shape.map_or(1, |shape| (COLUMNS_MAX / (shape.columns + 1)).clamp(1, UNIONS_MAX));
            batches.extend(tables.chunks(size).map(<[String]>::to_vec));
        }
        batches
    }

    async fn shapes(&self) -> Result<BTreeMap<String, Shape>> {
        let filter = " AND table_type = 'NORMAL_TABLE'";
        let mut result = self.catalog("table_name, col_name, col_type", "ins_columns", filter).await?;
        let mut shapes: BTreeMap<String, Shape> = BTreeMap::new();
        while let Some(batch) = result.next_batch().await? {
            let columns = texts(&batch, 1)?.iter().zip(texts(&batch, 2)?.iter());
            for (table, column) in texts(&batch, 0)?.iter().zip(columns) {
                let shape = shapes.entry(table.ok_or_else(no_names)?.to_owned()).or_default();
                *shape = Shape { columns: shape.columns + 1, hash: hash((shape.hash, column)) };
            }
        }
        Ok(shapes)
    }

    async fn read_normal_tables(&mut self, tables: &[String]) -> Result<()> {
        let filter = self.range.filter("_rowts", None);
        if let [table] = tables {
            // Without `tbname`, for which the widest table has no room.
            let mut result =
                self.connection.sql(&format!("SELECT * FROM {}{filter}", self.qualified(table))).await?;
            let mut digest = Digest { definition: definition(&result, 0), ..Digest::default() };
            while let Some(batch) = result.next_batch().await? {
                checksum::of_rows(&batch, 0).into_iter().for_each(|row| add_row(&mut digest, row));
            }
            self.digests.insert(table.clone(), digest);
            return Ok(());
        }
        let selects: Vec<_> = tables
            .iter()
            .map(|table| format!("SELECT tbname, * FROM {}{filter}", self.qualified(table)))
            .collect();
        let result = self.connection.sql(&selects.join(" UNION ALL ")).await?;
        let empty = Digest { definition: definition(&result, 1), ..Digest::default() };
        self.digests.extend(tables.iter().map(|table| (table.clone(), empty)));
        self.add(result, add_row).await
    }

    /// Passes each row's checksum to `update`, with the digest of the table that the row's first column names.
    async fn add(&mut self, mut result: QueryResult, update: impl Fn(&mut Digest, u64)) -> Result<()> {
        while let Some(batch) = result.next_batch().await? {
            let rows: Vec<_> = texts(&batch, 0)?.iter().zip(checksum::of_rows(&batch, 1)).collect();
            // A table's rows mostly arrive together, which saves a lookup for each row.
            for run in rows.chunk_by(|a, b| a.0 == b.0) {
                let table = run.first().and_then(|(table, _)| *table).ok_or_else(no_names)?;
                let digest = self.digests.entry(table.to_owned()).or_default();
                for (_, row) in run {
                    update(digest, *row);
                }
            }
        }
        Ok(())
    }
}

fn add_row(digest: &mut Digest, checksum: u64) {
    digest.rows += 1;
    digest.values = digest.values.wrapping_add(checksum);
}

/// The checksum of a result's columns, without the first `skipped`.
fn definition(result: &QueryResult, skipped: usize) -> u64 {
    checksum::of_columns(result.schema().fields().get(skipped..).unwrap_or_default())
}

fn quoted(names: &[String]) -> String {
    names.iter().map(|name| quote_name(name)).collect::<Vec<_>>().join(", ")
}

fn texts(batch: &RecordBatch, column: usize) -> Result<&StringArray> {
    batch.columns().get(column).and_then(|array| array.as_string_opt::<i32>()).ok_or_else(no_names)
}

fn no_names() -> Error {
    Error::with(Code::InvalidMessage, "a result without names")
}
