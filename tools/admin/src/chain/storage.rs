//! Answers the reads of a dry run with SQL.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use client::{Column, Connection, Row, Rows};
use executor::dry_run::Storage;
use model::rules::{Device, EntityType, HistoryQuery, Originator, Point, Scope};
use model::{Code, DataType, Precision, Result, Value, quote_name, quote_text};
use text::json::Encoder;
use tokio::sync::Mutex;

type Attributes = Vec<(Scope, String, String)>;

pub(super) struct SqlStorage {
    connection: Connection,
    /// By the qualified name of a super table, and then by child table.
    attributes: Mutex<BTreeMap<String, BTreeMap<String, Attributes>>>,
    /// By the qualified name of a table. Empty if it does not exist.
    columns: Mutex<BTreeMap<String, Arc<[Column]>>>,
}

impl SqlStorage {
    pub(super) fn new(connection: Connection) -> Self {
        Self { connection, attributes: Mutex::default(), columns: Mutex::default() }
    }

    async fn query(&self, sql: &str) -> Result<Rows> {
        self.connection.sql(sql).await?.rows().await
    }

    async fn attributes(&self, stable: String, table: &str) -> Result<Attributes> {
        let mut stables = self.attributes.lock().await;
        if !stables.contains_key(&stable) {
            let mut tables = BTreeMap::new();
            for row in self.query(&format!("SHOW TABLE TAGS FROM {stable}")).await?.iter() {
                let tags = row.columns().iter().enumerate().skip(1).filter_map(|(index, column)| {
                    let (scope, key) = model::rules::scope_of(&column.name);
                    Some((scope, key.to_owned(), json_at(&row, index)?))
                });
                tables.insert(row.get::<String>(0)?, tags.collect());
            }
            stables.insert(stable.clone(), tables);
        }
        Ok(stables.get(&stable).and_then(|tables| tables.get(table)).cloned().unwrap_or_default())
    }

    async fn columns(&self, table: &str) -> Result<Arc<[Column]>> {
        let mut tables = self.columns.lock().await;
        if let Some(columns) = tables.get(table) {
            return Ok(Arc::clone(columns));
        }
        let columns = match self.query(&format!("SELECT * FROM {table} LIMIT 0")).await {
            Err(error) if error.code() == Code::TableNotExist => Arc::default(),
            rows => rows?.columns().into(),
        };
        Ok(Arc::clone(tables.entry(table.to_owned()).or_insert(columns)))
    }
}

#[async_trait]
impl Storage for SqlStorage {
    async fn device(&self, database: &str, name: &str) -> Result<Option<Device>> {
        let sql = format!(
            "SELECT stable_name, table_comment, create_time FROM information_schema.ins_tables \
             WHERE db_name = {} AND table_name = {}",
            quote_text(database),
            quote_text(name)
        );
        let rows = self.query(&sql).await?;
        let Some(row) = rows.iter().next() else {
            // The listing hides the tables that the user may not read. This tells the two cases apart.
            return self.columns(&qualified(database, name)).await.map(|_| None);
        };
        let stable = row.get::<Option<String>>(0)?.unwrap_or_default();
        let attributes = if stable.is_empty() {
            Vec::new()
        } else {
            self.attributes(qualified(database, &stable), name).await?
        };
        let (database, name) = (database.to_owned(), name.to_owned());
        Ok(Some(Device {
            originator: Arc::new(Originator { entity: EntityType::Device, database, name, stable }),
            created_ms: ms_at(&row, 2).unwrap_or(0),
            label: row.get(1)?,
            attributes,
        }))
    }

    async fn history(
        &self,
        originator: &Originator,
        query: &HistoryQuery,
        now_ns: i64,
    ) -> Result<Vec<Point>> {
        let table = qualified(&originator.database, &originator.name);
        let columns = self.columns(&table).await?;
        let mut points = Vec::new();
        let Some(precision) = columns.first().map(|time| time.precision) else { return Ok(points) };
        let middle_ms = Precision::Ms.ticks_from_ns(query.start_ns.midpoint(query.end_ns));
        for key in query.keys.iter().filter(|key| columns.iter().any(|column| column.name == **key)) {
            for row in
                self.query(&history_sql(&table, &quote_name(key), query, now_ns, precision)).await?.iter()
            {
                let ts_ms = ms_at(&row, 1).unwrap_or(middle_ms);
                points.extend(json_at(&row, 0).map(|value| Point { key: key.clone(), ts_ms, value }));
            }
        }
        Ok(points)
    }
}

/// The server's query, up to `now_ns`. The names are quoted.
fn history_sql(table: &str, column: &str, query: &HistoryQuery, now_ns: i64, precision: Precision) -> String {
    let ticks = |ns| precision.ticks_from_ns(ns).clamp(-precision.max_ticks(), precision.max_ticks());
    let (start, end) = (ticks(query.start_ns), ticks(query.end_ns).min(ticks(now_ns).saturating_add(1)));
    model::rules::history_sql(query, table, column, &start.to_string(), &end.to_string())
}

fn qualified(database: &str, name: &str) -> String {
    format!("{}.{}", quote_name(database), quote_name(name))
}

/// The JSON text of a value that is not NULL.
fn json_at(row: &Row<'_>, index: usize) -> Option<String> {
    let column = row.columns().get(index)?;
    match (row.value(index), column.data_type) {
        (Value::Text(digits), DataType::Decimal { .. }) => Some(digits),
        (value, _) => Encoder::ATTRIBUTES.to_tree(&value, column.precision).map(|json| json.to_string()),
    }
}

fn ms_at(row: &Row<'_>, index: usize) -> Option<i64> {
    let precision = row.columns().get(index)?.precision;
    if let Value::Timestamp(ticks) = row.value(index) {
        Some(precision.convert(ticks, Precision::Ms))
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn history_ends_at_the_clock_and_has_the_limit_of_the_server() {
        let query = HistoryQuery {
            keys: Vec::new(),
            start_ns: 1,
            end_ns: 9,
            is_descending: true,
            limit: u32::MAX,
            aggregation: None,
        };
        assert_eq!(
            history_sql("d.a", "c", &query, 4, Precision::Ns),
            "SELECT c, _rowts FROM d.a WHERE _rowts >= 1 AND _rowts < 5 AND c IS NOT NULL \
             ORDER BY _rowts DESC LIMIT 10000"
        );
    }
}
