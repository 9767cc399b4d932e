//! Telemetry, which is the columns of a table.

use arrow::datatypes::DataType;
use engine::RejectedSource;
use ingest::messages::Rejections;
use ingest::{Role, matching_column};
use model::invariant::Invariant as _;
use model::rules::{HistoryQuery, Originator, Point, history_sql};
use model::{Code, Error, Precision, Result, Value};
use proto::value::value_at;
use query::ast::ObjectName;
use row_writer::{Receipt, Stored, Telemetry};
use text::json::Encoder;

use super::{Lookup, Table, TableAccess, nothing_saved};

/// The most text that one call reads.
const REPLY_BYTES_MAX: usize = 2 << 20;

impl TableAccess<'_> {
    pub async fn save_telemetry(
        &mut self,
        source: &RejectedSource<'_>,
        originator: &Originator,
        telemetry: Telemetry<'_>,
        mark: u32,
    ) -> Result<Stored> {
        let (table, mut rejected) = (self.destination(originator).await?, Rejections::default());
        let stored = self.rules.writer.queue_telemetry(&table, telemetry, mark, &mut rejected).await?;
        self.rules.writer.record(source, &rejected);
        stored.map_or_else(|| nothing_saved(&rejected).map(|()| Receipt::new(1).1), Ok)
    }

    /// Saves many messages in one write. `None` means that none is saved, and that they need to be saved one by one.
    pub async fn save_all_telemetry(
        &mut self,
        source: &RejectedSource<'_>,
        originator: &Originator,
        all: &[Telemetry<'_>],
        mark: u32,
    ) -> Option<Result<()>> {
        let (table, mut rejected) = (self.destination(originator).await.ok()?, Rejections::default());
        match self.rules.writer.queue_all_telemetry(&table, all, mark, &mut rejected).await?.all().await {
            // A refusal may concern only some of the messages.
            Err(error) if !error.may_retry() => None,
            written => Some(written.inspect(|()| self.rules.writer.record(source, &rejected))),
        }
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
        let schema = &table.owner.schema;
        let column = matching_column(schema, Role::Field, key).or_else(|| Some(schema.column(key)?.1));
        let Some(column) = column else { return Ok(points) };
        let _turn = self.rules.query_permits.acquire().await.map_err(Error::internal)?;
        let name = ObjectName::new(Some(&table.database.name), &table.info.name);
        let mut batches = self.rules.engine.select_column(sql, name, &column.name, values).await?;
        while let Some(batch) = batches.next().await.transpose()? {
            let (values, times) = batch.columns().split_first().invariant("a query selects a column")?;
            for row in 0..batch.num_rows() {
                let value = match (value_at(values, row), values.data_type()) {
                    (Value::Text(digits), DataType::Decimal128(..)) => Some(digits),
                    (value, _) => Encoder::ATTRIBUTES.to_tree(&value, precision).map(|json| json.to_string()),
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
