//! What the rule statements and the calls of nodes share on one node.

mod query_slots;

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::fmt;
use std::sync::atomic::{AtomicU32, AtomicU64};
use std::sync::{Arc, OnceLock, Weak};

use engine::Engine;
use model::rules::{ChainCompiler, Queued};
use model::{Error, Result};
use parking_lot::Mutex;
use postcard::{DeserializerError, UnexpectedEnd};
use routing::Leaders;
use routing::relay::MqttRelay;
use row_writer::RowWriter;
use serde::{Deserialize, Serialize};
use system_logs::SystemLogs;
use tokio::sync::{Semaphore, mpsc, oneshot};

use self::query_slots::QuerySlots;

/// The most queries that the calls on one node run at a time.
const QUERIES_MAX: usize = 16;
/// The changes from old readings that all alerts together have on their way. In pairs, they fill one write.
const HISTORY_MAX: usize = 512;

/// The rule service of one node. It starts no task before first use.
pub struct RuleState {
    pub(crate) engine: Arc<Engine>,
    pub(crate) logs: Arc<SystemLogs>,
    pub(crate) writer: Arc<RowWriter>,
    pub(crate) relay: Arc<MqttRelay>,
    pub(crate) leaders: Arc<dyn Leaders>,
    compiler: Arc<dyn ChainCompiler>,
    /// For its tasks, which must not keep it alive.
    pub(crate) this: Weak<Self>,
    pub(crate) query_permits: Semaphore,
    /// For the queries of alerts.
    pub(crate) query_slots: QuerySlots,
    /// The names that have been logged as missing.
    pub(crate) missing_queues: Mutex<BTreeSet<String>>,
    pub(crate) alarm_events: Outbox,
    /// One for each change of an alarm that comes from an old reading.
    pub(crate) history_permits: Semaphore,
    /// This node's changes of each state table. A task sends them from first use until this is dropped.
    pub(crate) alarm_changes: OnceLock<mpsc::Sender<QueuedChange>>,
    pub(crate) held_changes: OnceLock<mpsc::Sender<QueuedChange>>,
    /// The alerts that run on this node, by id.
    pub(crate) alert_statuses: Mutex<BTreeMap<i64, AlertStatus>>,
    /// Rises when this node's writer of alarms clears one for a user or a chain. Alerts then check theirs again.
    pub(crate) foreign_clears: AtomicU64,
}

/// What a running alert reports.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct AlertStatus {
    /// Why it does not work.
    pub failure: Option<String>,
    /// What went wrong without stopping it.
    pub warning: Option<String>,
    /// The tables whose condition holds, but not yet for long enough.
    pub pending: Option<u64>,
    /// `None` until it has read every vgroup.
    pub lag_ms: Option<u64>,
    /// The rows that were late or had no verdict.
    #[serde(skip)]
    pub ignored_rows: u64,
    /// The rows that were dated far ahead of their receive time.
    #[serde(skip)]
    pub future_rows: u64,
}

impl AlertStatus {
    /// The counts of rows follow the statuses.
    pub fn encode_all(statuses: &BTreeMap<i64, Self>) -> Result<Vec<u8>> {
        let counts = Vec::from_iter(statuses.values().map(|it| (it.ignored_rows, it.future_rows)));
        postcard::to_vec(&(statuses, counts)).map_err(Error::internal)
    }

    pub fn decode_all(
        bytes: &[u8],
    ) -> Result<BTreeMap<i64, Self>, DeserializerError<UnexpectedEnd, Infallible>> {
        let (mut statuses, counts): (BTreeMap<i64, Self>, Vec<(u64, u64)>) = postcard::from_bytes(bytes)?;
        for (status, counts) in statuses.values_mut().zip(counts) {
            (status.ignored_rows, status.future_rows) = counts;
        }
        Ok(statuses)
    }
}

/// An encoded change of a state table, and who waits for its encoded answer.
pub(crate) struct QueuedChange {
    pub operation: Vec<u8>,
    pub answer: oneshot::Sender<Result<Vec<u8>>>,
}

/// The message about a change of an alarm, and a sender that is dropped once it is stored.
pub(crate) type Event = (Queued, oneshot::Sender<()>);

/// Stores the events of alarms in order. Its task starts at first use, and ends when this is dropped.
#[derive(Default)]
pub(crate) struct Outbox {
    pub events: OnceLock<mpsc::Sender<Event>>,
    pub sequence: AtomicU32,
}

impl RuleState {
    /// Alarms and held messages also need a [`crate::StateLeader`].
    pub fn new(
        engine: Arc<Engine>,
        logs: Arc<SystemLogs>,
        writer: Arc<RowWriter>,
        relay: Arc<MqttRelay>,
        leaders: Arc<dyn Leaders>,
        compiler: Arc<dyn ChainCompiler>,
    ) -> Arc<Self> {
        Arc::new_cyclic(|this| Self {
            engine,
            logs,
            writer,
            relay,
            leaders,
            compiler,
            this: Weak::clone(this),
            query_permits: Semaphore::new(QUERIES_MAX),
            query_slots: QuerySlots::default(),
            missing_queues: Mutex::default(),
            alarm_events: Outbox::default(),
            history_permits: Semaphore::new(HISTORY_MAX),
            alarm_changes: OnceLock::new(),
            held_changes: OnceLock::new(),
            alert_statuses: Mutex::default(),
            foreign_clears: AtomicU64::new(0),
        })
    }

    /// Runs `work` off the I/O threads.
    pub(crate) async fn with_compiler<T: Send + 'static>(
        &self,
        work: impl FnOnce(&dyn ChainCompiler) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let compiler = Arc::clone(&self.compiler);
        self.engine.compute(move || work(&*compiler)).await?
    }
}

impl fmt::Debug for RuleState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RuleState").finish_non_exhaustive()
    }
}
