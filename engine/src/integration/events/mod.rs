//! Events and dead letters. They are rows in the database `_executor`, which is created at first use.

mod reader;
mod writer;

use std::sync::atomic::{AtomicI64, Ordering};

use model::{Clock as _, Result, Zone};
use query::parser::parse;

pub use self::reader::{EventFilter, EventPage};
pub(crate) use self::reader::{dead_letters_query, events_query};
use crate::engine::Engine;

const DATABASE: &str = "_executor";
const EVENTS: &str = "events";
const DEAD_LETTERS: &str = "dead_letters";

const SERVER_BYTES_MAX: usize = 255;
const EVENT_BYTES_MAX: usize = 32;
const TOPIC_BYTES_MAX: usize = 192;
/// With the longest message, this nearly fills a row.
const ERROR_BYTES_MAX: usize = 4_800;
const MESSAGE_BYTES_MAX: usize = 60_000;

/// The distance between two timestamps of one node. The remainder is its id, so that nodes do not overwrite each
/// other's rows.
const TIME_STEP_NS: i64 = 1_000;

/// This node's state for writing events.
#[derive(Debug, Default)]
pub(crate) struct EventLog {
    last_step: AtomicI64,
    creating: tokio::sync::Mutex<()>,
}

impl Engine {
    /// The current time, made unique.
    pub(super) fn next_event_time_ns(&self) -> i64 {
        let last_step = &self.event_log.last_step;
        last_step.fetch_max(self.clock.now_ns() / TIME_STEP_NS, Ordering::Relaxed);
        let step = last_step.fetch_add(1, Ordering::Relaxed);
        step.saturating_mul(TIME_STEP_NS).saturating_add(i64::from(self.cluster.id().0) % TIME_STEP_NS)
    }

    /// Creates the database and its super tables, unless they exist.
    pub(crate) async fn ensure_event_tables(&self) -> Result<()> {
        if self.has_event_tables() {
            return Ok(());
        }
        let _creating = self.event_log.creating.lock().await;
        let replica = self.system_database_replicas();
        let (session, cx) = (self.executor_session(), self.context(Some(DATABASE.into()), Zone::UTC));
        for sql in [
            format!(
                "CREATE DATABASE IF NOT EXISTS {DATABASE} VGROUPS 1 PRECISION 'ns' DURATION 1d KEEP 30d REPLICA {replica}"
            ),
            format!(
                "CREATE STABLE IF NOT EXISTS {EVENTS} (ts TIMESTAMP, `type` VARCHAR(8), \
                 `server` VARCHAR({SERVER_BYTES_MAX}), `event` VARCHAR({EVENT_BYTES_MAX}), success BOOL, \
                 `error` VARCHAR({ERROR_BYTES_MAX}), method VARCHAR(16), messages_processed BIGINT, \
                 errors_occurred BIGINT) TAGS (integration VARCHAR(36))"
            ),
            format!(
                "CREATE STABLE IF NOT EXISTS {DEAD_LETTERS} (ts TIMESTAMP, `topic` VARCHAR({TOPIC_BYTES_MAX}), \
                 `vgroup` BIGINT, `version` BIGINT, attempts BIGINT, \
                 `error` VARCHAR({ERROR_BYTES_MAX}), message VARCHAR({MESSAGE_BYTES_MAX})) \
                 TAGS (integration VARCHAR(36))"
            ),
        ] {
            Box::pin(self.define(&session, &cx, parse(&sql)?)).await?;
        }
        Ok(())
    }

    /// Dead letters hold users' rows, so they are kept for less time than the database's KEEP.
    pub(super) async fn expire_dead_letters(&self) -> Result<()> {
        if self.has_event_tables() {
            let (session, cx) = (self.executor_session(), self.context(Some(DATABASE.into()), Zone::UTC));
            Box::pin(self.execute(&session, &cx, &format!("DELETE FROM {DEAD_LETTERS} WHERE ts < NOW - 7d")))
                .await?;
        }
        Ok(())
    }

    fn has_event_tables(&self) -> bool {
        let catalog = self.cache.catalog();
        [EVENTS, DEAD_LETTERS].iter().all(|name| catalog.stable(DATABASE, name).is_ok())
    }
}
