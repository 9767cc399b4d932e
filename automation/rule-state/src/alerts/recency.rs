//! Tells whether an active alarm of history is the present state of its table, and so must be announced.

use std::collections::BTreeSet;

use arrow::array::RecordBatch;
use engine::service::STATUS_TIMEOUT;
use mnode::Metadata;
use model::rules::Alarm;
use model::{Precision, Result, Value, invariant};
use query::ast::{CreateStream, SetExpr, Window, WindowDuration};
use query::parser::parse_create_stream;
use query::stream::value_at;
use query::topic::AlertCondition;
use tokio::time::timeout;

use super::definition::Definition;
use super::evaluator::tracked;
use super::tables::find_table;
use crate::alarms::NS_PER_MS;
use crate::service::RuleState;

pub(super) const DAY_MS: i64 = 86_400_000;
const RECENT_TABLES: &str = "SELECT tbname, LAST(v) FROM t WHERE _rowts > ? AND _rowts <= ? GROUP BY tbname";

/// A reading is recent for a day. The result of a stream is dated by its window's start, so its day begins when that closes.
pub(super) struct Recency {
    since_ms: i64,
    now_ms: i64,
    /// Those that are known to have a recent reading.
    tables: BTreeSet<String>,
}

impl Recency {
    pub fn new(metadata: &Metadata, definition: &Definition, now_ms: i64) -> Self {
        let writers = metadata.streams().filter(|stream| {
            stream.target_uid == definition.relation
                && stream.target_database == definition.topic.database_name
        });
        let creates = writers.filter_map(|stream| parse_create_stream(&stream.sql).ok());
        let open_ms = creates.filter_map(|create| open_ms(&create, definition.precision)).max().unwrap_or(0);
        Self { since_ms: (now_ms - DAY_MS).saturating_sub(open_ms), now_ms, tables: BTreeSet::new() }
    }

    pub fn covers(&self, alarm: &Alarm) -> bool {
        alarm.end_ms > self.since_ms || self.tables.contains(&alarm.originator.name)
    }

    /// An alarm records only the reading that raised it, so the later ones are looked up. Returns whether there are any.
    /// A table that cannot be read must not stop the alert.
    pub async fn find_tables(&mut self, rules: &RuleState, definition: &Definition) -> bool {
        if let Ok(Err(error)) = timeout(STATUS_TIMEOUT, self.read_tables(rules, definition)).await {
            tracing::debug!(%error, "cannot find the tables with recent rows");
        }
        !self.tables.is_empty()
    }

    async fn read_tables(&mut self, rules: &RuleState, definition: &Definition) -> Result<()> {
        let found = find_table(&rules.engine, definition.topic.database, &definition.source).await?;
        let (Some((table, schema)), Some(time)) = (found, definition.source.columns.first()) else {
            return Ok(());
        };
        let ends = [self.since_ms, self.now_ms].map(|ms| Precision::Ms.convert(ms, definition.precision));
        // A row that has only other columns is no reading.
        let columns = tracked(&AlertCondition::compile(&definition.source)?, time.id);
        for id in columns {
            let Some((_, column)) = schema.column_by_id(id) else { continue };
            let ends = Vec::from(ends.map(Value::Int));
            let mut rows =
                rules.engine.select_column(RECENT_TABLES, table.clone(), &column.name, ends).await?;
            while let Some(batch) = rows.next().await {
                self.add_tables(&batch?)?;
            }
        }
        Ok(())
    }

    fn add_tables(&mut self, batch: &RecordBatch) -> Result<()> {
        let [names, values] = batch.columns() else {
            return Err(invariant::broken("the query of recent tables has two columns"));
        };
        for row in 0..batch.num_rows() {
            if let Value::Text(name) = value_at(names.as_ref(), row)?
                && !value_at(values.as_ref(), row)?.is_null()
            {
                self.tables.insert(name);
            }
        }
        Ok(())
    }
}

/// For how long after its start a window stays open. The length of windows other than INTERVAL is unknown.
fn open_ms(create: &CreateStream, precision: Precision) -> Option<i64> {
    let SetExpr::Select(select) = &create.query.body else { return None };
    let length_ms = match select.window.as_ref()? {
        Window::Interval { interval: length, .. } | Window::Session { gap: length, .. } => match *length {
            WindowDuration::Literal(literal) => match literal.months() {
                Some(months) => months.saturating_mul(31 * DAY_MS),
                None => literal.ticks(Precision::Ms)?,
            },
            WindowDuration::Ticks(ticks) => precision.convert(ticks, Precision::Ms),
            WindowDuration::Auto => 0,
        },
        _ => 0,
    };
    Some(length_ms.saturating_add(create.watermark_ns / NS_PER_MS))
}
