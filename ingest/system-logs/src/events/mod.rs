//! Events and dead letters. They are rows in the database `_executor`, which is created at first use.

pub(crate) mod letters;
mod reader;
mod writer;

use std::sync::atomic::Ordering;

use engine::service::SystemStable;
use futures::future::BoxFuture;
use model::DataType::{BigInt, Bool, Timestamp, Varchar};
use model::integration::IntegrationId;
use model::{Clock as _, Result, Zone};
use query::parser::parse;

pub use self::letters::{Progress, Redeliver, Redelivered, Retry};
pub use self::reader::{EventFilter, EventPage, events_query};
use crate::service::SystemLogs;

const DATABASE: &str = "_executor";
const EVENTS: &str = "events";

const SERVER_BYTES_MAX: u16 = 255;
const EVENT_BYTES_MAX: u16 = 32;
const ERROR_BYTES_MAX: u16 = 4_800;

pub(crate) const STABLE: SystemStable = SystemStable {
    database: DATABASE,
    name: EVENTS,
    columns: &[
        ("ts", Timestamp),
        ("type", Varchar(8)),
        ("server", Varchar(SERVER_BYTES_MAX)),
        ("event", Varchar(EVENT_BYTES_MAX)),
        ("success", Bool),
        ("error", Varchar(ERROR_BYTES_MAX)),
        ("method", Varchar(16)),
        ("messages_processed", BigInt),
        ("errors_occurred", BigInt),
    ],
    tag: ("integration", Varchar(36)),
};

/// The distance between two timestamps of one node. The remainder is its id, so that nodes do not overwrite each
/// other's rows.
const TIME_STEP_NS: i64 = 1_000;
/// Ten seconds, which no burst of events reaches.
const STEPS_AHEAD_MAX: i64 = 10_000_000;

impl SystemLogs {
    /// The current time, made unique.
    pub fn next_event_time_ns(&self) -> i64 {
        let last_step = &self.last_event_step;
        let now = self.engine.clock().now_ns() / TIME_STEP_NS;
        // After the clock was set back, the times follow it.
        if last_step.fetch_max(now, Ordering::Relaxed) > now.saturating_add(STEPS_AHEAD_MAX) {
            last_step.store(now, Ordering::Relaxed);
        }
        let step = last_step.fetch_add(1, Ordering::Relaxed);
        step.saturating_mul(TIME_STEP_NS)
            .saturating_add(i64::from(self.engine.cluster().id().0) % TIME_STEP_NS)
    }

    /// Creates the database and its super tables, unless they exist. Fails if one of them is not the server's.
    #[inline(never)]
    pub fn ensure_event_tables(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            if self.has_event_tables()? {
                return Ok(());
            }
            let _creating = self.creating_event_tables.lock().await;
            if self.has_event_tables()? {
                return Ok(());
            }
            let (session, cx) = (self.engine.executor_session(), self.engine.context(None, Zone::UTC));
            let database = self.engine.executor_database_statement();
            for sql in [database, STABLE.create_statement(), letters::STABLE.create_statement()] {
                self.engine.define(&session, &cx, parse(&sql)?).await?;
                // A user may have taken the name first.
                self.has_event_tables()?;
            }
            Ok(())
        })
    }

    /// Fails if the database or one of its super tables is not the server's.
    fn has_event_tables(&self) -> Result<bool> {
        let metadata = self.engine.metadata();
        let (events, letters) = (STABLE.find(&metadata)?, letters::find(&metadata)?);
        Ok(events.is_some() && letters.is_some())
    }
}

/// The child table of an integration, a source or a queue.
fn child_table(stable: &str, owner: IntegrationId) -> String {
    format!("{stable}_{}", owner.to_string().replace('-', ""))
}

/// The start of `text` that fits a column. A longer value would fail the whole write.
fn cut(text: &str, bytes_max: u16) -> &str {
    text.get(..text.floor_char_boundary(bytes_max.into())).unwrap_or_default()
}
