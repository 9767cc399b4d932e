//! Finds the alarms that an alert has missed because their rows were late.
//!
//! It replays the stored rows of that time, and keeps the excursions during which the table has no alarm. So neither a row
//! that is sent again nor one that is read again after a crash gives a second alarm.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use arrow::array::Array as _;
use engine::Engine;
use model::alert::Details;
use model::{Clock as _, Code, Error, Result, TableSchema, Value, invariant, quote_name};
use query::ast::ObjectName;
use query::source::ScanColumn;
use query::stream::value_at;
use tokio::time::timeout;

use super::definition::Definition;
use super::late::{EarlierStart, LateRange, LateRanges};
use super::replay::{Excursion, Gap, Replay};
use super::tables::find_table;
use super::transition::Transition;
use crate::alarms::NS_PER_MS;
use crate::service::RuleState;

/// An upload has ended after this long without a late row.
const QUIET_MS: i64 = 5_000;
const RETRY_MS: i64 = 60_000;
const FAILURES_MAX: u8 = 10;
/// The alert's live alarms wait for one step. It ends after this much work, counted in rows.
const STEP_ROWS: usize = 100_000;
const TABLE_ROWS: usize = 2_000;
const TRANSITION_ROWS: usize = 100;
const TABLE_TIMEOUT: Duration = Duration::from_secs(10);

/// The late rows of one alert that are yet to be checked.
#[derive(Default)]
pub(super) struct Rechecks {
    waiting: LateRanges,
    /// When those become due.
    next_ms: Option<i64>,
    due: LateRanges,
    /// For the alert to take.
    pub earlier_starts: Vec<EarlierStart>,
}

impl Rechecks {
    pub fn add(&mut self, ranges: LateRanges, now_ms: i64) {
        self.waiting.extend(ranges.0);
        self.next_ms = Some(now_ms.saturating_add(QUIET_MS));
    }

    pub const fn next_ms(&self) -> Option<i64> {
        self.next_ms
    }

    /// Makes all due, if their wait ends by `now_ms`.
    pub fn release(&mut self, now_ms: i64) {
        if self.next_ms.take_if(|next_ms| *next_ms <= now_ms).is_some() {
            self.due.extend(std::mem::take(&mut self.waiting.0).into_iter().filter(|(_, it)| it.may_raise));
        }
    }

    pub fn has_due(&self) -> bool {
        !self.due.0.is_empty()
    }

    /// Checks a bounded part of those that are due, and returns the raise and the clear of each missed alarm. All other
    /// alarms must be stored. Rows that cannot be read are tried again later, so that they do not stop the alert.
    pub async fn step(&mut self, rules: &RuleState, definition: &Definition) -> Result<Vec<Transition>> {
        let engine = &*rules.engine;
        let mut scan = Scan {
            replay: Replay::new(&definition.source, engine.clock().now_ns())?,
            work: 0,
            reached: i64::MIN,
            active: None,
            unfilled: 0,
        };
        let (mut found, mut deferred) = (Vec::new(), Vec::new());
        while scan.work < STEP_ROWS
            && let Some((table, range)) = self.due.0.pop_first()
        {
            let read = timeout(TABLE_TIMEOUT, scan.table(engine, definition, &table, &range)).await;
            match read.unwrap_or_else(|_| Err(Error::text(Code::RuleLimit, "the query took too long"))) {
                // The excursion goes on. The next step finds that the alert has raised it, or else stores it as cleared.
                Ok((_, None))
                    if !range.is_reported
                        && let Some(open) = scan.open_excursion(&table, &range) =>
                {
                    self.earlier_starts.push(open);
                    deferred.push((table, LateRange { is_reported: true, ..range }));
                }
                Ok((excursions, rest)) => {
                    found.extend(excursions);
                    if let Some(first) = rest {
                        self.due.add(&table, LateRange { first, ..range });
                        break;
                    }
                }
                Err(error) if error.code() == Code::TableNotExist => {}
                Err(error) => {
                    let failures = range.failures + 1;
                    tracing::warn!(alert = definition.name, failures, %error, "cannot check late rows for alarms");
                    self.waiting.extend(
                        (failures < FAILURES_MAX).then_some((table, LateRange { failures, ..range })),
                    );
                    self.waiting.extend(std::mem::take(&mut self.due.0));
                    self.next_ms = Some(engine.now_ms().saturating_add(RETRY_MS));
                }
            }
        }
        self.due.extend(deferred);
        missed(rules, definition, found).await
    }
}

struct Scan {
    replay: Replay,
    /// See [`STEP_ROWS`].
    work: usize,
    /// The last timestamp that was read of the last table.
    reached: i64,
    /// The raise of the alarm that was active there.
    active: Option<Transition>,
    /// The gap after its late rows, if rows may be missing in it.
    unfilled: i64,
}

impl Scan {
    /// The alarm or the wait that lasts from the late rows of the last table to its newest reading.
    fn open_excursion(&self, table: &Arc<str>, range: &LateRange) -> Option<EarlierStart> {
        let (start, raised_by) = match &self.active {
            Some(raise) => (self.replay.ticks(raise.start_ms?), Some(raise.values.clone())),
            None => (self.replay.evaluator.waits_since(table)?, None),
        };
        // A gap that may yet be filled does not count toward FOR.
        let is_certain = self.unfilled == 0
            || self.active.as_ref().is_some_and(|raise| self.replay.ticks(raise.time_ms) <= range.last);
        (is_certain && self.reached >= range.newest && start <= range.last).then(|| EarlierStart {
            table: Arc::clone(table),
            start,
            reached: range.newest,
            raised_by,
        })
    }

    /// The excursions in `range`, and where to go on if the step has ended within it.
    async fn table(
        &mut self,
        engine: &Engine,
        definition: &Definition,
        table: &str,
        range: &LateRange,
    ) -> Result<(Vec<Excursion>, Option<i64>)> {
        self.work += TABLE_ROWS;
        let found = find_table(engine, definition.topic.database, &definition.source).await?;
        let (_, schema) = found.ok_or_else(|| Error::of(Code::TableNotExist))?;
        self.replay.evaluator.set_schema(&schema)?;
        let name = ObjectName::new(Some(&definition.topic.database_name), table);
        let (mut changes, mut gap, mut rest) = (Vec::<Transition>::new(), Gap::after(range.last), None);
        self.reached = i64::MIN;
        let waiting = self.replay.evaluator.pending();
        for (columns, sql, values) in self.queries(&schema, range) {
            let mut rows = engine.select_as_system(&sql, name.clone(), values).await?;
            while let Some(batch) = rows.next().await {
                let batch = batch?;
                let [time, arrays @ ..] = batch.columns() else {
                    return Err(invariant::broken("a row has a time"));
                };
                let Some(last) = time.len().checked_sub(1) else { continue };
                let Value::Timestamp(ticks) = value_at(time.as_ref(), last)? else {
                    return Err(invariant::broken("a row has a time"));
                };
                let new = self.replay.read(
                    table,
                    time,
                    columns.iter().copied().zip(arrays.iter().cloned()).collect(),
                )?;
                self.reached = self.reached.max(ticks);
                for row in 0..time.len() {
                    if let Value::Timestamp(ticks) = value_at(time.as_ref(), row)? {
                        gap.add(ticks);
                    }
                }
                // The rows before the range are read in any case, or the next step would get no further.
                if ticks >= range.first {
                    self.work += time.len() + new.len() * TRANSITION_ROWS;
                }
                changes.extend(new);
                let is_open = self.replay.evaluator.pending() > waiting
                    || changes.last().is_some_and(|it| it.start_ms.is_some());
                if (ticks > range.last && !is_open) || (ticks >= range.first && self.work >= STEP_ROWS) {
                    rest = (ticks < range.last).then(|| ticks + 1);
                    break;
                }
            }
        }
        self.unfilled = gap.unfilled();
        self.active = changes.iter().rev().take_while(|change| change.start_ms.is_some()).last().cloned();
        Ok((self.replay.excursions(range, changes, self.reached, self.unfilled), rest))
    }

    /// The queries for the earlier value of each column, and then for the rows. Each selects the time and the listed columns.
    fn queries(&self, schema: &TableSchema, range: &LateRange) -> Vec<(Vec<ScanColumn>, String, Vec<Value>)> {
        let (mut data, mut tags) = (Vec::new(), Vec::new());
        for scan in self.replay.evaluator.required() {
            let (list, id) = match scan {
                ScanColumn::Column(id) => (&mut data, id),
                ScanColumn::Tag(id) => (&mut tags, id),
                ScanColumn::Tbname => continue,
            };
            let column = schema.columns.iter().chain(&schema.tags).find(|column| column.id == id);
            list.extend(column.map(|column| (scan, quote_name(&column.name))));
        }
        let query = |data: &[(ScanColumn, String)], filter: &str, values: &[i64]| {
            let names = String::from_iter(data.iter().chain(&tags).map(|(_, name)| format!(", {name}")));
            let columns = data.iter().chain(&tags).map(|(scan, _)| *scan).collect();
            (
                columns,
                format!("SELECT _rowts{names} FROM t WHERE {filter}"),
                values.iter().copied().map(Value::Int).collect(),
            )
        };
        let start = self.replay.start(range);
        let earlier = data.iter().map(|column| {
            let filter = format!("_rowts < ? AND {} IS NOT NULL ORDER BY _rowts DESC LIMIT 1", column.1);
            query(std::slice::from_ref(column), &filter, &[start])
        });
        earlier
            .chain([query(&data, "_rowts >= ? AND _rowts <= ? ORDER BY _rowts", &[start, range.newest])])
            .collect()
    }
}

/// The transitions of those of `found` that overlap no stored alarm of their table.
async fn missed(
    rules: &RuleState,
    definition: &Definition,
    found: Vec<Excursion>,
) -> Result<Vec<Transition>> {
    let Some((start_ms, end_ms)) =
        found.iter().map(|it| it.start_ms).min().zip(found.iter().map(|it| it.end_ms).max())
    else {
        return Ok(Vec::new());
    };
    let mut tables = BTreeMap::<Arc<str>, Vec<Excursion>>::new();
    for excursion in found {
        tables.entry(Arc::clone(&excursion.raise.table)).or_default().push(excursion);
    }
    let condition = "`type` = ? AND start_ts <= ? AND (clear_ts IS NULL OR clear_ts >= ?)";
    let [end, start] = [end_ms, start_ms].map(|ms| Value::Int(ms.saturating_mul(NS_PER_MS)));
    rules
        .read_alarms(condition, vec![Value::Text(definition.name.clone()), end, start], &mut |row| {
            let alarm = row.alarm;
            if let Some(excursions) = tables.get_mut(alarm.originator.name.as_str())
                && Details::parse(&alarm.details).is_some_and(|it| it.alert_id == definition.alert.id)
            {
                excursions.retain(|it| {
                    it.end_ms < alarm.start_ms || alarm.clear_ms.is_some_and(|ms| ms < it.start_ms)
                });
            }
        })
        .await?;
    Ok(tables.into_values().flatten().flat_map(|it| [it.raise, it.clear]).collect())
}
