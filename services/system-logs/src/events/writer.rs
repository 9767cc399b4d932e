//! Writes events and dead letters as rows, with one child table for each integration.

use std::sync::Arc;
use std::time::Duration;

use arrow::array::{ArrayRef, BooleanArray, Int64Array, StringArray};
use futures::future::BoxFuture;
use model::executor::{Event, EventKind};
use model::integration::IntegrationId;
use model::{Code, Error, Result, Zone};
use query::ast::ObjectName;
use query::binding::Binding;

use super::{
    DATABASE, DEAD_LETTERS, ERROR_BYTES_MAX, EVENT_BYTES_MAX, EVENTS, MESSAGE_BYTES_MAX, SERVER_BYTES_MAX,
    TOPIC_BYTES_MAX,
};
use crate::service::SystemLogs;

/// Rows in one write. With the longest messages, that is about 4 MB.
const BATCH_ROWS: usize = 64;
/// How long a statement waits for its event to be stored.
const RECORD_TIMEOUT: Duration = Duration::from_secs(5);

/// Whether the leader may move the times of events.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Times {
    /// They were taken earlier, to place the events before others.
    Fixed,
    /// They follow those of the events that are already stored, whatever the clocks of the nodes show.
    Latest,
}

type Column = (&'static str, ArrayRef);

/// The cells of one row in either table.
#[derive(Default)]
struct Row<'a> {
    time_ns: i64,
    integration: String,
    /// `None` for a dead letter.
    kind: Option<&'static str>,
    server: &'a str,
    event: Option<&'a str>,
    success: Option<bool>,
    error: Option<&'a str>,
    method: Option<&'static str>,
    processed: Option<u64>,
    errors: Option<u64>,
    topic: &'a str,
    vgroup: u32,
    version: u64,
    attempts: u32,
    message: &'a str,
}

impl SystemLogs {
    /// Records a change that this node has made. A failure is only logged, because the change is already applied.
    #[inline(never)]
    pub fn record_lifecycle<'a>(
        &'a self,
        id: IntegrationId,
        event: &'a str,
        time_ns: i64,
    ) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let kind = EventKind::Lifecycle { event: event.to_owned(), error: None };
            let events =
                [(time_ns, Event { integration: id, server: self.engine.endpoint().to_owned(), kind })];
            if let Err(error) = self.store_events_in_time(&events, Times::Fixed).await {
                tracing::warn!(integration = %id, event, %error, "cannot record a lifecycle event");
            }
        })
    }

    /// Logs an error and records it as an event of each integration.
    #[inline(never)]
    pub fn record_error<'a>(&'a self, ids: &'a [IntegrationId], error: &'a Error) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let mut events = Vec::new();
            for &integration in ids {
                tracing::warn!(%integration, %error, "integration error");
                let kind = EventKind::Error { error: error.to_string() };
                events.push((
                    self.next_event_time_ns(),
                    Event { integration, server: self.engine.endpoint().to_owned(), kind },
                ));
            }
            if let Err(error) = self.store_events_in_time(&events, Times::Latest).await {
                tracing::warn!(%error, "cannot record error events");
            }
        })
    }

    /// Stores events and dead letters at the current time. After an error, some may have been stored.
    #[inline(never)]
    pub fn record_events(&self, events: Vec<Event>) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let timed = Vec::from_iter(events.into_iter().map(|event| (self.next_event_time_ns(), event)));
            self.store_events(&timed, Times::Latest).await
        })
    }

    async fn store_events_in_time(&self, events: &[(i64, Event)], times: Times) -> Result<()> {
        let stored = tokio::time::timeout(RECORD_TIMEOUT, Box::pin(self.store_events(events, times))).await;
        stored.unwrap_or_else(|_| Err(Error::text(Code::Overloaded, "the write timed out")))
    }

    /// Stores each event at its time in nanoseconds.
    async fn store_events(&self, events: &[(i64, Event)], times: Times) -> Result<()> {
        let rows = events.iter().map(|(time_ns, event)| Row::of(*time_ns, event));
        let (events, dead_letters): (Vec<_>, Vec<_>) = rows.partition(|row| row.kind.is_some());
        for rows in dead_letters.chunks(BATCH_ROWS) {
            self.insert_event_rows(DEAD_LETTERS, rows, dead_letter_columns(rows), times).await?;
        }
        for rows in events.chunks(BATCH_ROWS) {
            self.insert_event_rows(EVENTS, rows, event_columns(rows), times).await?;
        }
        Ok(())
    }

    async fn insert_event_rows(
        &self,
        stable: &str,
        rows: &[Row<'_>],
        columns: Vec<Column>,
        times: Times,
    ) -> Result<()> {
        self.ensure_event_tables().await?;
        let tables = rows.iter().map(|row| format!("{stable}_{}", row.integration.replace('-', "")));
        let common: [Column; 4] = [
            ("tbname", Arc::new(StringArray::from_iter_values(tables))),
            ("integration", Arc::new(StringArray::from_iter_values(rows.iter().map(|row| &row.integration)))),
            ("ts", Arc::new(Int64Array::from_iter_values(rows.iter().map(|row| row.time_ns)))),
            ("error", texts(rows, ERROR_BYTES_MAX, |row| row.error)),
        ];
        let (names, arrays) =
            common.into_iter().chain(columns).map(|(name, array)| (name.to_owned(), array)).unzip();
        let (mut session, cx) = (self.engine.executor_session(), self.engine.context(None, Zone::UTC));
        session.generates_times = times == Times::Latest;
        let table = ObjectName::new(Some(DATABASE), stable);
        self.engine.insert_arrays(&session, &cx, table, Some(names), Binding::new(arrays)?).await.map(drop)
    }
}

impl<'a> Row<'a> {
    fn of(time_ns: i64, event: &'a Event) -> Self {
        let row = Self {
            time_ns,
            integration: event.integration.to_string(),
            server: &event.server,
            ..Self::default()
        };
        match &event.kind {
            EventKind::Lifecycle { event, error } => Self {
                kind: Some("LC_EVENT"),
                event: Some(event),
                success: Some(error.is_none()),
                error: error.as_deref(),
                ..row
            },
            EventKind::Statistics { processed, errors } => {
                Self { kind: Some("STATS"), processed: Some(*processed), errors: Some(*errors), ..row }
            }
            EventKind::Error { error } => {
                Self { kind: Some("ERROR"), method: Some("onMsgProcess"), error: Some(error), ..row }
            }
            &EventKind::DeadLetter { ref topic, vgroup, version, attempts, ref error, ref message } => {
                Self { topic, vgroup, version, attempts, error: Some(error), message, ..row }
            }
        }
    }
}

fn event_columns(rows: &[Row<'_>]) -> Vec<Column> {
    vec![
        ("type", texts(rows, u16::MAX, |row| row.kind)),
        ("server", texts(rows, SERVER_BYTES_MAX, |row| Some(row.server))),
        ("event", texts(rows, EVENT_BYTES_MAX, |row| row.event)),
        ("success", Arc::new(BooleanArray::from_iter(rows.iter().map(|row| row.success)))),
        ("method", texts(rows, u16::MAX, |row| row.method)),
        ("messages_processed", numbers(rows, |row| row.processed)),
        ("errors_occurred", numbers(rows, |row| row.errors)),
    ]
}

fn dead_letter_columns(rows: &[Row<'_>]) -> Vec<Column> {
    vec![
        ("topic", texts(rows, TOPIC_BYTES_MAX, |row| Some(row.topic))),
        ("vgroup", numbers(rows, |row| Some(row.vgroup.into()))),
        ("version", numbers(rows, |row| Some(row.version))),
        ("attempts", numbers(rows, |row| Some(row.attempts.into()))),
        ("message", texts(rows, MESSAGE_BYTES_MAX, |row| Some(row.message))),
    ]
}

/// Cuts longer values, because one of them would fail the whole write.
fn texts<'a>(rows: &[Row<'a>], bytes_max: u16, cell: impl Fn(&Row<'a>) -> Option<&'a str>) -> ArrayRef {
    let cut = |text: &'a str| text.get(..text.floor_char_boundary(bytes_max.into()));
    Arc::new(StringArray::from_iter(rows.iter().map(|row| cell(row).and_then(cut))))
}

fn numbers(rows: &[Row<'_>], cell: impl Fn(&Row<'_>) -> Option<u64>) -> ArrayRef {
    Arc::new(Int64Array::from_iter(rows.iter().map(|row| i64::try_from(cell(row)?).ok())))
}
