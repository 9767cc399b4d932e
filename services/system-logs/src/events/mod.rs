//! Events and dead letters. They are rows in the database `_executor`, which is created at first use.

mod reader;
mod writer;

use std::sync::atomic::Ordering;

use engine::StatementContext;
use engine::service::SystemStable;
use futures::future::BoxFuture;
use model::DataType::{BigInt, Bool, Timestamp, Varchar};
use model::{Clock as _, Result, Zone};
use query::parser::parse;

pub use self::reader::{EventFilter, EventPage, dead_letters_query, events_query};
use crate::service::SystemLogs;

const DATABASE: &str = "_executor";
const EVENTS: &str = "events";
const DEAD_LETTERS: &str = "dead_letters";

const SERVER_BYTES_MAX: u16 = 255;
const EVENT_BYTES_MAX: u16 = 32;
const TOPIC_BYTES_MAX: u16 = 192;
/// With the longest message, this nearly fills a row.
const ERROR_BYTES_MAX: u16 = 4_800;
const MESSAGE_BYTES_MAX: u16 = 60_000;

const STABLES: [SystemStable; 2] = [
    SystemStable {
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
    },
    SystemStable {
        database: DATABASE,
        name: DEAD_LETTERS,
        columns: &[
            ("ts", Timestamp),
            ("topic", Varchar(TOPIC_BYTES_MAX)),
            ("vgroup", BigInt),
            ("version", BigInt),
            ("attempts", BigInt),
            ("error", Varchar(ERROR_BYTES_MAX)),
            ("message", Varchar(MESSAGE_BYTES_MAX)),
        ],
        tag: ("integration", Varchar(36)),
    },
];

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
            let replica = self.engine.system_replicas();
            let (session, cx) = (self.engine.executor_session(), self.engine.context(None, Zone::UTC));
            let database = format!(
                "CREATE DATABASE IF NOT EXISTS {DATABASE} VGROUPS 1 PRECISION 'ns' DURATION 1d KEEP 30d REPLICA {replica}"
            );
            for sql in [vec![database], STABLES.map(|stable| stable.create_statement()).into()].concat() {
                self.engine.define(&session, &cx, parse(&sql)?).await?;
                // A user may have taken the name first.
                self.has_event_tables()?;
            }
            Ok(())
        })
    }

    /// Dead letters hold users' rows, so they are kept for less time than the database's KEEP. `now_ns` comes from
    /// [`model::Clock::expiry_now_ns`].
    #[inline(never)]
    pub fn expire_dead_letters(&self, now_ns: i64) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            if self.has_event_tables()? {
                let session = self.engine.executor_session();
                let cx = StatementContext { now_ns, ..self.engine.context(Some(DATABASE.into()), Zone::UTC) };
                self.engine
                    .execute(&session, &cx, &format!("DELETE FROM {DEAD_LETTERS} WHERE ts < NOW - 7d"))
                    .await?;
            }
            Ok(())
        })
    }

    /// Fails if the database or one of its super tables is not the server's.
    fn has_event_tables(&self) -> Result<bool> {
        let metadata = self.engine.metadata();
        STABLES.iter().try_fold(true, |has_all, stable| Ok(stable.find(&metadata)?.is_some() && has_all))
    }
}
