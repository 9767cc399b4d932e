//! Lists dead letters, and reads them for a retry. The queries run as root, so callers first check who owns them.

use arrow::array::AsArray as _;
use arrow::compute::cast;
use arrow::datatypes::{DataType, Int64Type};
use arrow::record_batch::RecordBatch;
use engine::{Outcome, StatementContext};
use futures::future::BoxFuture;
use model::dead_letter::{Content, DeadLetter};
use model::integration::IntegrationId;
use model::{Error, Result, Value, Zone};
use query::ast::{Limit, ObjectName, Query};
use serde_json::Value as Json;

use super::super::reader::{EventFilter, EventPage, NS_PER_MS, cell, select};
use super::{DATABASE, EXISTS, FAILED, RETRYING, TABLE};
use crate::cells::{CellBatch, Cells};
use crate::service::SystemLogs;

/// The JSON names of the listed columns after `ts`.
const KEYS: [&str; 8] = ["topic", "vgroup", "version", "attempts", "error", "message", "state", "retries"];
/// A page ends at either limit.
const PAGE_LETTERS_MAX: usize = 1_000;
const PAGE_BYTES_MAX: i64 = 8 << 20;
/// Stands in for the size of a letter of an earlier release.
const UNKNOWN_BYTES: i64 = 16 << 10;

fn number<T: TryFrom<i64> + Default>(cells: &mut Cells<'_>) -> T {
    cells.integer().and_then(|number| number.try_into().ok()).unwrap_or_default()
}

fn lossy_text(cells: &mut Cells<'_>) -> String {
    String::from_utf8_lossy(cells.bytes().unwrap_or_default()).into_owned()
}

impl SystemLogs {
    /// The number of an owner's dead letters.
    #[inline(never)]
    pub fn count_dead_letters(&self, id: IntegrationId) -> BoxFuture<'_, Result<u64>> {
        Box::pin(async move {
            if self.has_event_tables()? { self.count_letters(id, EXISTS).await } else { Ok(0) }
        })
    }

    /// The number of those that wait for a retry.
    #[inline(never)]
    pub fn count_retrying_letters(&self, id: IntegrationId) -> BoxFuture<'_, Result<u64>> {
        Box::pin(async move {
            if self.has_letter_states()? { self.count_letters(id, &in_state(RETRYING)).await } else { Ok(0) }
        })
    }

    /// Runs SHOW DEAD LETTERS.
    #[inline(never)]
    pub fn show_dead_letters<'a>(
        &'a self,
        cx: &'a StatementContext,
        id: IntegrationId,
        count: Option<u64>,
    ) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(async move {
            self.ensure_event_tables().await?;
            self.show_events(cx, self.listing(id)?, count).await
        })
    }

    /// A page of the rows of SHOW DEAD LETTERS.
    #[inline(never)]
    pub fn dead_letters(&self, id: IntegrationId, page: Limit) -> BoxFuture<'_, Result<Outcome>> {
        Box::pin(async move {
            if !self.has_event_tables()? {
                return Ok(Outcome::Done);
            }
            let (query, cx) = (self.listing(id)?, self.engine.context(None, Zone::UTC));
            let query = query::ast::Statement::Query(Box::new(Query { limit: Some(page), ..query }));
            self.engine.execute_parsed(&self.engine.executor_session(), &cx, query).await
        })
    }

    /// The same page as JSON.
    #[inline(never)]
    pub fn dead_letter_page(&self, id: IntegrationId, page: Limit) -> BoxFuture<'_, Result<EventPage>> {
        Box::pin(async move {
            let mut found = EventPage { events: Vec::new(), total: self.count_dead_letters(id).await? };
            if page.offset < found.total {
                for batch in self.read_events(Query { limit: Some(page), ..self.listing(id)? }).await? {
                    found.events.extend(to_json(&batch)?);
                }
            }
            Ok(found)
        })
    }

    /// All of an owner's letters, newest first.
    fn listing(&self, id: IntegrationId) -> Result<Query> {
        let (state, retries) = if self.has_letter_states()? {
            let or = |name, default| format!("CASE WHEN `{name}` IS NULL THEN {default} ELSE `{name}` END");
            (or("state", format!("'{FAILED}'")), or("retries", "0".to_owned()))
        } else {
            (format!("'{FAILED}'"), "0".to_owned())
        };
        let head = format!(
            "ts, `topic`, `vgroup`, `version`, attempts, `error`, message, {state} AS `state`, {retries} AS `retries` \
             FROM {DATABASE}.{TABLE}"
        );
        select(&head, id, &EventFilter::default(), &format!("AND {EXISTS} ORDER BY ts DESC"))
    }

    /// The oldest letters with ids above `after` for which `condition` holds.
    pub(super) async fn letter_page(
        &self,
        id: IntegrationId,
        condition: &str,
        after: i64,
    ) -> Result<Vec<DeadLetter>> {
        // The sizes come first, so that the bodies of at most one page are in memory.
        let (mut last, mut bytes) = (None, 0);
        let sizes = format!("{condition} AND ts > {after} ORDER BY ts LIMIT {PAGE_LETTERS_MAX}");
        self.read_letters(id, "ts, `bytes`", &sizes, &mut |mut cells| {
            last = cells.integer();
            bytes += cells.integer().unwrap_or(UNKNOWN_BYTES);
            bytes < PAGE_BYTES_MAX
        })
        .await?;
        let Some(last) = last else { return Ok(Vec::new()) };
        let mut letters = Vec::new();
        let columns = "ts, `topic`, `vgroup`, `version`, attempts, `retries`, `body`, message";
        let range =
            format!("{condition} AND ts > {after} AND ts <= {last} ORDER BY ts LIMIT {PAGE_LETTERS_MAX}");
        self.read_letters(id, columns, &range, &mut |mut cells| {
            letters.push(DeadLetter {
                id: number(&mut cells),
                topic: lossy_text(&mut cells),
                vgroup: number(&mut cells),
                version: number(&mut cells),
                attempts: number(&mut cells),
                retries: number(&mut cells),
                content: match cells.bytes() {
                    Some(body) => Content::Body(body.to_vec()),
                    None => Content::Text(lossy_text(&mut cells)),
                },
            });
            true
        })
        .await?;
        Ok(letters)
    }

    pub(super) async fn count_letters(&self, id: IntegrationId, condition: &str) -> Result<u64> {
        Ok(self.letter_number(id, "COUNT(*)", condition).await?.map_or(0, i64::unsigned_abs))
    }

    /// The first value of a query as [`Self::read_letters`] takes it.
    pub(super) async fn letter_number(
        &self,
        id: IntegrationId,
        column: &str,
        tail: &str,
    ) -> Result<Option<i64>> {
        let mut number = None;
        self.read_letters(id, column, tail, &mut |mut cells| {
            number = cells.integer();
            false
        })
        .await?;
        Ok(number)
    }

    /// Selects `columns` of an owner's rows. `tail` starts with a condition.
    pub(super) async fn read_letters(
        &self,
        id: IntegrationId,
        columns: &str,
        tail: &str,
        read: &mut (dyn FnMut(Cells<'_>) -> bool + Send),
    ) -> Result<()> {
        let sql = format!("SELECT {columns} FROM t WHERE integration = ? AND {tail}");
        self.query_letters(&sql, vec![Value::Text(id.to_string())], read).await
    }

    /// Passes each row to `read`, until that returns false.
    pub(super) async fn query_letters(
        &self,
        sql: &str,
        values: Vec<Value>,
        read: &mut (dyn FnMut(Cells<'_>) -> bool + Send),
    ) -> Result<()> {
        let mut batches =
            self.engine.select_as_system(sql, ObjectName::new(Some(DATABASE), TABLE), values).await?;
        while let Some(batch) = batches.next().await.transpose()? {
            if !CellBatch::new(&batch)?.rows().all(&mut *read) {
                break;
            }
        }
        Ok(())
    }
}

/// The condition for the letters in a state.
pub(super) fn in_state(state: &str) -> String {
    let or_null = if state == FAILED { " OR `state` IS NULL" } else { "" };
    format!("{EXISTS} AND (`state` = '{state}'{or_null})")
}

fn to_json(batch: &RecordBatch) -> Result<Vec<Json>> {
    let (times, rest) = batch.columns().split_first().ok_or_else(|| Error::internal("no time column"))?;
    let times = cast(times, &DataType::Int64).map_err(Error::internal)?;
    let letter = |(row, time_ns): (usize, Option<i64>)| {
        let cells = KEYS.iter().zip(rest).map(|(key, column)| (*key, cell(column, row).unwrap_or_default()));
        Json::from_iter(cells.chain([("createdTime", time_ns.map(|ns| ns / NS_PER_MS).into())]))
    };
    Ok(times.as_primitive_opt::<Int64Type>().into_iter().flatten().enumerate().map(letter).collect())
}
