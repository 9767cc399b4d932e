//! Reads events. The queries run as root, so callers first check who owns the integration.

use arrow::array::{Array, AsArray as _};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Int64Type};
use arrow::record_batch::RecordBatch;
use arrow::util::display::array_value_to_string;
use engine::{Outcome, StatementContext};
use futures::future::BoxFuture;
use model::integration::IntegrationId;
use model::{Code, Error, Result, Value, Zone};
use query::ast::{Expr, Limit, Query, Statement};
use query::parser::parse_prepared;
use serde_json::Value as Json;

use super::{DATABASE, EVENTS};
use crate::service::SystemLogs;

const EVENT_COLUMNS: &str =
    "ts, `type`, `server`, `event`, success, `error`, method, messages_processed, errors_occurred";
/// The JSON names of the columns after `ts` and `type`.
const BODY_KEYS: [&str; 7] =
    ["server", "event", "success", "error", "method", "messagesProcessed", "errorsOccurred"];
const EVENT_TYPES: [&str; 3] = ["LC_EVENT", "STATS", "ERROR"];
const PAGE_EVENTS_MAX: u64 = 10_000;
pub(super) const NS_PER_MS: i64 = 1_000_000;

/// Selects a page of an integration's events.
#[derive(Clone, Debug, Default)]
pub struct EventFilter {
    /// LC_EVENT, STATS or ERROR.
    pub kind: Option<String>,
    /// The earliest time, inclusive.
    pub start_ms: Option<i64>,
    /// The latest time, inclusive.
    pub end_ms: Option<i64>,
    /// How many of the newest events to leave out.
    pub offset: u64,
    /// The size of the page, at most 10,000.
    pub limit: u64,
}

/// A page of events or dead letters.
#[derive(Clone, Debug)]
pub struct EventPage {
    /// Newest first.
    pub events: Vec<Json>,
    /// The number of matching events on all pages.
    pub total: u64,
}

impl SystemLogs {
    /// A page of the events of an integration or a queue.
    #[inline(never)]
    pub fn event_page(&self, id: IntegrationId, filter: EventFilter) -> BoxFuture<'_, Result<EventPage>> {
        Box::pin(async move {
            if filter.limit > PAGE_EVENTS_MAX {
                return Err(Error::with(Code::InvalidParameters, format_args!("page size={}", filter.limit))
                    .hint(format!("ask for at most {PAGE_EVENTS_MAX} events")));
            }
            let mut page = EventPage { events: Vec::new(), total: self.count_events(id, &filter).await? };
            if filter.offset < page.total && filter.limit > 0 {
                let limit = Some(Limit { count: Some(filter.limit), offset: filter.offset });
                for batch in self.read_events(Query { limit, ..events_query(id, &filter)? }).await? {
                    page.events.extend(to_json(id, &batch)?);
                }
            }
            Ok(page)
        })
    }

    /// The number of events of the filter's type and time range.
    #[inline(never)]
    pub fn count_events<'a>(
        &'a self,
        id: IntegrationId,
        filter: &'a EventFilter,
    ) -> BoxFuture<'a, Result<u64>> {
        Box::pin(async move { self.count_rows(id, filter).await })
    }

    /// Runs a query on events or dead letters. The caller has checked who may see them.
    #[inline(never)]
    pub fn show_events<'a>(
        &'a self,
        cx: &'a StatementContext,
        query: Query,
        count: Option<u64>,
    ) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(async move {
            self.ensure_event_tables().await?;
            let limit = count.map(|count| Limit { count: Some(count), offset: 0 });
            // The owner needs no privilege on the database that holds the events.
            self.engine.select(&self.engine.executor_session(), cx, Query { limit, ..query }).await
        })
    }

    async fn count_rows(&self, id: IntegrationId, filter: &EventFilter) -> Result<u64> {
        let query = select(&format!("COUNT(*) FROM {DATABASE}.{EVENTS}"), id, filter, "")?;
        if !self.has_event_tables()? {
            return Ok(0);
        }
        let batches = self.read_events(query).await?;
        let counts =
            batches.iter().filter_map(|batch| batch.columns().first()?.as_primitive_opt::<Int64Type>());
        Ok(counts.flatten().flatten().map(i64::unsigned_abs).sum())
    }

    pub(super) async fn read_events(&self, query: Query) -> Result<Vec<RecordBatch>> {
        let (session, cx) = (self.engine.executor_session(), self.engine.context(None, Zone::UTC));
        match self.engine.execute_parsed(&session, &cx, Statement::Query(Box::new(query))).await? {
            Outcome::Rows(rows) => rows.query.collect().await,
            _ => Err(Error::internal("a query returned no result")),
        }
    }
}

/// All events of the filter's type and time range, newest first.
pub fn events_query(id: IntegrationId, filter: &EventFilter) -> Result<Query> {
    select(&format!("{EVENT_COLUMNS} FROM {DATABASE}.{EVENTS}"), id, filter, "ORDER BY ts DESC")
}

/// The filter's values are bound as parameters.
pub(super) fn select(head: &str, id: IntegrationId, filter: &EventFilter, tail: &str) -> Result<Query> {
    let kind = filter.kind.as_ref().map(|kind| kind.to_ascii_uppercase());
    if let Some(kind) = kind.as_deref().filter(|kind| !EVENT_TYPES.contains(kind)) {
        return Err(Error::with(Code::InvalidParameters, format_args!("unknown event type={kind}"))
            .hint("use LC_EVENT, STATS or ERROR"));
    }
    let time = |ms: i64| Value::Int(ms.clamp(0, i64::MAX / NS_PER_MS) * NS_PER_MS);
    let conditions = [
        ("integration = ?", Some(Value::Text(id.to_string()))),
        ("`type` = ?", kind.map(Value::Text)),
        ("ts >= ?", filter.start_ms.map(time)),
        ("ts < ?", filter.end_ms.map(|ms| time(ms.saturating_add(1)))),
    ];
    let given = conditions.into_iter().filter_map(|(text, value)| Some((text, Expr::Literal(value?))));
    let (texts, values): (Vec<_>, Vec<_>) = given.unzip();
    match parse_prepared(&format!("SELECT {head} WHERE {} {tail}", texts.join(" AND ")), Some(values))? {
        Statement::Query(query) => Ok(*query),
        _ => Err(Error::internal("SELECT was parsed as another statement")),
    }
}

fn to_json(id: IntegrationId, batch: &RecordBatch) -> Result<Vec<Json>> {
    let [times, kinds, body @ ..] = batch.columns() else {
        return Err(Error::internal("events lack columns"));
    };
    let times = cast(times, &DataType::Int64).map_err(Error::internal)?;
    let event = |(row, time_ns): (usize, Option<i64>)| {
        let cells = BODY_KEYS
            .iter()
            .zip(body)
            .filter_map(|(key, column)| Some(((*key).to_owned(), cell(column, row)?)));
        serde_json::json!({
            "createdTime": time_ns.map(|ns| ns / NS_PER_MS),
            "entityId": id.to_string(),
            "type": cell(kinds, row),
            "body": serde_json::Map::from_iter(cells),
        })
    };
    Ok(times.as_primitive_opt::<Int64Type>().into_iter().flatten().enumerate().map(event).collect())
}

/// `None` for NULL.
pub(super) fn cell(column: &dyn Array, row: usize) -> Option<Json> {
    let text = array_value_to_string(column, row).ok().filter(|_| column.is_valid(row))?;
    let is_text = !column.data_type().is_integer() && *column.data_type() != DataType::Boolean;
    if is_text { Some(text.into()) } else { text.parse().ok() }
}
