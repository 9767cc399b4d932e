//! Telemetry, which is the columns of a table.

use arrow::datatypes::DataType;
use model::rules::{Aggregation, HistoryQuery, Originator, Point};
use model::{Code, Error, Precision, Result, Value};
use proto::value::value_at;
use query::ast::ObjectName;

use super::{Lookup, Table, TableAccess};
use crate::mqtt::{Stored, Telemetry, to_json};

/// The most values of one key that a call reads.
const POINTS_MAX: u32 = 10_000;
/// The most text that one call reads.
const REPLY_BYTES_MAX: usize = 2 << 20;

impl TableAccess<'_> {
    pub async fn save_telemetry(
        &mut self,
        originator: &Originator,
        telemetry: Telemetry<'_>,
        mark: u32,
    ) -> Result<Stored> {
        let table = self.destination(originator).await?;
        self.store.queue_telemetry(&table, telemetry, mark).await
    }

    /// Saves many messages in one write. `None` means that none is saved, and that they need to be saved one by one.
    pub async fn save_all_telemetry(
        &mut self,
        originator: &Originator,
        all: &[Telemetry<'_>],
        mark: u32,
    ) -> Option<Result<()>> {
        let table = self.destination(originator).await.ok()?;
        let written = self.store.queue_all_telemetry(&table, all, mark).await?.all().await;
        // A refusal may concern only some of the messages.
        Some(written).filter(|written| !written.as_ref().is_err_and(|error| !error.may_retry()))
    }

    /// Forgets what a write of rows can have changed.
    pub fn rows_written(&mut self) {
        self.latest.clear();
        self.lookup = Lookup::Unknown;
    }

    /// The last value of each key that has one.
    pub async fn latest(&mut self, originator: &Originator, keys: &[String]) -> Result<Vec<Point>> {
        let Some(table) = self.find(&originator.database, &originator.name).await? else {
            return Ok(Vec::new());
        };
        let mut points = Vec::new();
        for key in keys {
            if !self.latest.contains_key(key) {
                let point = self.read(&table, key, "SELECT LAST(v), _rowts FROM t", Vec::new()).await?.pop();
                self.latest.insert(key.clone(), point);
            }
            points.extend(self.latest.get(key).cloned().flatten());
        }
        check_size(&points).map(|()| points)
    }

    pub async fn history(&mut self, originator: &Originator, query: &HistoryQuery) -> Result<Vec<Point>> {
        let Some(table) = self.find(&originator.database, &originator.name).await? else {
            return Ok(Vec::new());
        };
        let precision = table.database.options.precision;
        let ticks =
            |ns| Value::Int(precision.ticks_from_ns(ns).clamp(-precision.max_ticks(), precision.max_ticks()));
        let (sql, mut points) = (history_sql(query, "t", "v", "?", "?"), Vec::new());
        for key in &query.keys {
            points.extend(
                self.read(&table, key, &sql, vec![ticks(query.start_ns), ticks(query.end_ns)]).await?,
            );
            check_size(&points)?;
        }
        if query.aggregation.is_some() {
            points.iter_mut().for_each(|point| {
                point.ts_ms = Precision::Ms.ticks_from_ns(query.start_ns.midpoint(query.end_ns))
            });
        }
        Ok(points)
    }

    /// Runs a query of the column `key`, if the table has it. It selects a value, and then a time unless it aggregates.
    async fn read(&self, table: &Table, key: &str, sql: &str, values: Vec<Value>) -> Result<Vec<Point>> {
        let (mut points, precision) = (Vec::new(), table.database.options.precision);
        if table.owner.schema.column(key).is_none() {
            return Ok(points);
        }
        let _turn = self.engine.rule_calls.queries.acquire().await.map_err(Error::internal)?;
        let name = ObjectName::new(Some(&table.database.name), &table.info.name);
        let mut batches = self.engine.select_column(sql, name, key, values).await?;
        while let Some(batch) = batches.next().await.transpose()? {
            let Some((values, times)) = batch.columns().split_first() else { continue };
            for row in 0..batch.num_rows() {
                let value = match (value_at(values, row), values.data_type()) {
                    (Value::Text(digits), DataType::Decimal128(..)) => Some(digits),
                    (value, _) => to_json(&value, precision).map(|json| json.to_string()),
                };
                let ts_ms = match times.first().map(|times| value_at(times, row)) {
                    Some(Value::Timestamp(ticks)) => precision.convert(ticks, Precision::Ms),
                    _ => 0,
                };
                points.extend(value.map(|value| Point { key: key.to_owned(), ts_ms, value }));
            }
            check_size(&points)?;
        }
        Ok(points)
    }
}

/// Selects a value of `column` in `start..end`, and then its time unless it aggregates. The texts are inserted as SQL.
#[must_use]
pub fn history_sql(query: &HistoryQuery, table: &str, column: &str, start: &str, end: &str) -> String {
    let rows = format!("FROM {table} WHERE _rowts >= {start} AND _rowts < {end} AND {column} IS NOT NULL");
    let function = match query.aggregation {
        Some(Aggregation::Min) => "MIN",
        Some(Aggregation::Max) => "MAX",
        Some(Aggregation::Avg) => "AVG",
        Some(Aggregation::Sum) => "SUM",
        Some(Aggregation::Count) => "COUNT",
        None => {
            let (order, limit) =
                (if query.is_descending { "DESC" } else { "ASC" }, query.limit.min(POINTS_MAX));
            return format!("SELECT {column}, _rowts {rows} ORDER BY _rowts {order} LIMIT {limit}");
        }
    };
    format!("SELECT {function}({column}) {rows}")
}

fn check_size(points: &[Point]) -> Result<()> {
    if points.iter().map(|point| point.key.len() + point.value.len()).sum::<usize>() <= REPLY_BYTES_MAX {
        return Ok(());
    }
    Err(Error::with(
        Code::RuleLimit,
        format_args!("the node reads too much telemetry: bytes_max={REPLY_BYTES_MAX}"),
    )
    .hint("read fewer keys, or lower the node's limit"))
}
