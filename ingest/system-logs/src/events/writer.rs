//! Writes events as rows, with one child table for each integration.

use std::sync::Arc;
use std::time::Duration;

use arrow::array::{ArrayRef, BooleanArray, Int64Array, StringArray};
use futures::future::BoxFuture;
use model::executor::{Event, EventKind};
use model::integration::IntegrationId;
use model::{Code, Error, Result, Zone};
use query::ast::ObjectName;
use query::binding::Binding;

use super::{DATABASE, ERROR_BYTES_MAX, EVENT_BYTES_MAX, EVENTS, SERVER_BYTES_MAX, child_table, cut};
use crate::service::SystemLogs;

/// Rows in one write.
const BATCH_ROWS: usize = 512;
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

/// The cells of one row.
struct Row<'a> {
    time_ns: i64,
    integration: IntegrationId,
    kind: &'static str,
    server: &'a str,
    event: Option<&'a str>,
    success: Option<bool>,
    error: Option<&'a str>,
    method: Option<&'static str>,
    processed: Option<u64>,
    errors: Option<u64>,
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
            let (letters, events): (Vec<_>, Vec<_>) =
                events.into_iter().partition(|event| matches!(event.kind, EventKind::DeadLetter { .. }));
            Box::pin(self.store_letters(letters)).await?;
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
        let rows = Vec::from_iter(events.iter().filter_map(|(time_ns, event)| Row::of(*time_ns, event)));
        for rows in rows.chunks(BATCH_ROWS) {
            self.insert_event_rows(rows, times).await?;
        }
        Ok(())
    }

    async fn insert_event_rows(&self, rows: &[Row<'_>], times: Times) -> Result<()> {
        self.ensure_event_tables().await?;
        let (names, arrays) = columns(rows).into_iter().map(|(name, array)| (name.to_owned(), array)).unzip();
        let (mut session, cx) = (self.engine.executor_session(), self.engine.context(None, Zone::UTC));
        session.generates_times = times == Times::Latest;
        let table = ObjectName::new(Some(DATABASE), EVENTS);
        self.engine.insert_arrays(&session, &cx, table, Some(names), Binding::new(arrays)?).await.map(drop)
    }
}

impl<'a> Row<'a> {
    /// `None` for a dead letter.
    fn of(time_ns: i64, event: &'a Event) -> Option<Self> {
        let row = |kind| Self {
            time_ns,
            integration: event.integration,
            kind,
            server: &event.server,
            event: None,
            success: None,
            error: None,
            method: None,
            processed: None,
            errors: None,
        };
        Some(match &event.kind {
            EventKind::Lifecycle { event, error } => Self {
                event: Some(event),
                success: Some(error.is_none()),
                error: error.as_deref(),
                ..row("LC_EVENT")
            },
            EventKind::Statistics { processed, errors } => {
                Self { processed: Some(*processed), errors: Some(*errors), ..row("STATS") }
            }
            EventKind::Error { error } => {
                Self { method: Some("onMsgProcess"), error: Some(error), ..row("ERROR") }
            }
            EventKind::DeadLetter { .. } => return None,
        })
    }
}

fn columns(rows: &[Row<'_>]) -> Vec<Column> {
    let owners = || rows.iter().map(|row| row.integration);
    vec![
        ("tbname", Arc::new(StringArray::from_iter_values(owners().map(|id| child_table(EVENTS, id))))),
        ("integration", Arc::new(StringArray::from_iter_values(owners().map(|id| id.to_string())))),
        ("ts", Arc::new(Int64Array::from_iter_values(rows.iter().map(|row| row.time_ns)))),
        ("error", texts(rows, ERROR_BYTES_MAX, |row| row.error)),
        ("type", texts(rows, u16::MAX, |row| Some(row.kind))),
        ("server", texts(rows, SERVER_BYTES_MAX, |row| Some(row.server))),
        ("event", texts(rows, EVENT_BYTES_MAX, |row| row.event)),
        ("success", Arc::new(BooleanArray::from_iter(rows.iter().map(|row| row.success)))),
        ("method", texts(rows, u16::MAX, |row| row.method)),
        ("messages_processed", numbers(rows, |row| row.processed)),
        ("errors_occurred", numbers(rows, |row| row.errors)),
    ]
}

fn texts<'a>(rows: &[Row<'a>], bytes_max: u16, cell: impl Fn(&Row<'a>) -> Option<&'a str>) -> ArrayRef {
    Arc::new(StringArray::from_iter(rows.iter().map(|row| cell(row).map(|text| cut(text, bytes_max)))))
}

fn numbers(rows: &[Row<'_>], cell: impl Fn(&Row<'_>) -> Option<u64>) -> ArrayRef {
    Arc::new(Int64Array::from_iter(rows.iter().map(|row| i64::try_from(cell(row)?).ok())))
}
