//! The queries that clients are running on this node, for SHOW QUERIES and KILL QUERY.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use datafusion::common::DataFusionError;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::StreamExt as _;
use model::{Code, DnodeId, Error, Result};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::execution::outcome::{Outcome, ResultStream};
use crate::execution::query_text::QueryText;
use crate::session::{Session, StatementContext};

/// The registry of running queries.
#[derive(Debug)]
pub(crate) struct RunningQueries {
    last_id: AtomicU64,
    running: Mutex<BTreeMap<u64, Arc<RunningQuery>>>,
}

/// One query, from name resolution to its last batch.
#[derive(Debug)]
pub(crate) struct RunningQuery {
    pub id: u64,
    pub connection_id: u64,
    pub user: Arc<str>,
    pub peer: Option<SocketAddr>,
    pub started_ns: i64,
    pub text: QueryText,
    is_killed: AtomicBool,
    kill: Notify,
}

/// Keeps a query listed until it is dropped.
pub(crate) struct Registration {
    query: Arc<RunningQuery>,
    registry: Arc<RunningQueries>,
}

/// Names a query within a cluster, as `dnode:query`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KillId {
    pub dnode: DnodeId,
    pub query: u64,
}

impl RunningQueries {
    /// Ids count up from the start time in microseconds, so that an id from before a restart names no new query.
    pub fn new(now_ns: i64) -> Self {
        Self { last_id: AtomicU64::new((now_ns / 1_000).unsigned_abs()), running: Mutex::default() }
    }

    pub fn register(self: &Arc<Self>, session: &Session, cx: &StatementContext, sql: &str) -> Registration {
        let connection = session.connection();
        let query = Arc::new(RunningQuery {
            id: self.last_id.fetch_add(1, Ordering::Relaxed) + 1,
            connection_id: connection.id,
            user: Arc::clone(&session.user),
            peer: connection.peer,
            started_ns: cx.now_ns,
            text: QueryText::new(sql, cx.dialect),
            is_killed: AtomicBool::new(false),
            kill: Notify::new(),
        });
        self.running.lock().insert(query.id, Arc::clone(&query));
        Registration { query, registry: Arc::clone(self) }
    }

    /// Oldest first.
    pub fn list(&self) -> Vec<Arc<RunningQuery>> {
        self.running.lock().values().cloned().collect()
    }
}

impl RunningQuery {
    pub fn kill(&self) {
        self.is_killed.store(true, Ordering::SeqCst);
        self.kill.notify_waiters();
    }

    /// Waits until the query is killed, and returns the error for its client.
    pub async fn killed(&self) -> Error {
        let notified = self.kill.notified();
        if !self.is_killed.load(Ordering::SeqCst) {
            notified.await;
        }
        Error::with(Code::Terminated, "the query was cancelled by KILL QUERY")
    }
}

impl Registration {
    /// Keeps the query listed until it is killed.
    pub async fn killed(self) -> Error {
        self.query.killed().await
    }

    /// Awaits `start` unless the query is killed first. The query stays listed until its rows end or are dropped.
    pub async fn run(self, start: impl Future<Output = Result<Outcome>>) -> Result<Outcome> {
        let outcome = tokio::select! {
            biased;
            error = self.query.killed() => return Err(error),
            outcome = start => outcome?,
        };
        Ok(match outcome {
            Outcome::Rows(result) => Outcome::Rows(self.attach(result)),
            other => other,
        })
    }

    /// Makes a kill drop the result's stream, which cancels the query, and end it with an error.
    fn attach(self, mut result: ResultStream) -> ResultStream {
        result.memory.belongs_to(Arc::clone(&self.query));
        let schema = result.query.schema();
        let batches = futures::stream::unfold(Some((result.query.stream, self)), |state| async move {
            let (mut stream, registration) = state?;
            let batch = tokio::select! {
                biased;
                error = registration.query.killed() => Err(DataFusionError::External(Box::new(error))),
                batch = stream.next() => batch?,
            };
            let state = batch.is_ok().then_some((stream, registration));
            Some((batch, state))
        });
        result.query.stream = Box::pin(RecordBatchStreamAdapter::new(schema, batches.fuse()));
        result
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.registry.running.lock().remove(&self.query.id);
    }
}

impl KillId {
    pub fn parse(text: &str) -> Option<Self> {
        let (dnode, query) = text.split_once(':')?;
        Some(Self { dnode: DnodeId(dnode.parse().ok()?), query: query.parse().ok()? })
    }
}

impl fmt::Display for KillId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.dnode.0, self.query)
    }
}
