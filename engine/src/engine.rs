//! The state that all requests share.

use std::net::SocketAddr;
use std::sync::{Arc, Weak};

use futures::future::BoxFuture;
use ingest::RejectedValue;
use model::{Clock as _, Error, Origin, Result, SqlDialect, Zone};
use query::parser::ParseOptions;
use routing::{
    CatalogCache, ClusterView, Components, MemoryMeter, MemoryUse, MetadataChange, MnodeClient, SystemClock,
    VnodeRouter,
};
use tokio::sync::watch;
use vnode::VnodeMemory;

use crate::auth::{Authenticator, Credentials};
use crate::client_memory::ClientMemory;
use crate::compactions::Compactions;
use crate::config::{Limits, SqlSettings};
use crate::execution::result_memory::ResultMemory;
use crate::execution::result_queue::{ResultReceiver, ResultSender, abandoned, result_queue};
use crate::execution::running_queries::RunningQueries;
use crate::execution::runtime::QueryRuntime;
use crate::hooks::Hooks;
use crate::keyed_lock::KeyedLock;
use crate::load::NewestTimes;
use crate::rejected::RejectedSource;
use crate::request_memory::{RequestBudget, RequestMemory};
use crate::running_backups::Backups;
use crate::saved_rows::CopyRegistry;
use crate::schemaless_state::SchemalessState;
use crate::session::{Session, StatementContext};
use crate::stored_text;
use crate::stream_registry::StreamRegistry;
use crate::text_samples::TextSamples;

/// A running database without listeners.
#[derive(Debug)]
pub struct Engine {
    pub(crate) endpoint: String,
    pub(crate) started_ns: i64,
    pub(crate) mnode: Arc<dyn MnodeClient>,
    pub(crate) router: Arc<dyn VnodeRouter>,
    pub(crate) cluster: Arc<dyn ClusterView>,
    pub(crate) cache: CatalogCache,
    pub(crate) clock: Arc<SystemClock>,
    pub(crate) storage_memory: Arc<VnodeMemory>,
    pub(crate) limits: Limits,
    pub(crate) sql: SqlSettings,
    pub(crate) queries: QueryRuntime,
    pub(crate) running_queries: Arc<RunningQueries>,
    pub(crate) auth: Authenticator,
    pub(crate) backups: Backups,
    pub(crate) compactions: Compactions,
    pub(crate) streams: Arc<StreamRegistry>,
    pub(crate) schemaless: SchemalessState,
    pub(crate) text_samples: TextSamples,
    /// Held from the check of a table's guessed key until the rows are written, and while it gets a hidden key.
    pub(crate) key_checks: KeyedLock<(model::DatabaseId, model::TableUid)>,
    pub(crate) newest_times: NewestTimes,
    pub(crate) copies: Arc<CopyRegistry>,
    /// For tasks that must outlive their request.
    pub(crate) this: Weak<Self>,
    pub(crate) hooks: Hooks,
    pub(crate) requests: RequestBudget,
    client_memory: ClientMemory,
    shutdown: watch::Sender<bool>,
}

impl Engine {
    /// Creates an engine and starts its query threads.
    ///
    /// # Errors
    /// If the threads cannot be started.
    pub fn new(components: Components, limits: &Limits) -> Result<Arc<Self>> {
        Self::with_settings(components, limits, SqlSettings::default())
    }

    /// As [`Self::new`], with other settings than the defaults.
    ///
    /// # Errors
    /// As [`Self::new`].
    pub fn with_settings(components: Components, limits: &Limits, sql: SqlSettings) -> Result<Arc<Self>> {
        let Components {
            mnode,
            router,
            cluster,
            snapshots,
            dnodes,
            clock,
            storage_memory,
            spill_dir,
            endpoint,
            ..
        } = components;
        let spill = query::memory::SpillSettings { dir: spill_dir, bytes_max: limits.query_spill_bytes };
        let mut queries = QueryRuntime::new(&limits.queries, spill, limits.blocking_threads)?;
        if let Some(dnodes) = dnodes {
            queries = queries.in_cluster(dnodes);
        }
        let engine = Arc::new_cyclic(|this| Self {
            endpoint,
            started_ns: clock.now_ns(),
            running_queries: Arc::new(RunningQueries::new(clock.now_ns())),
            auth: Authenticator::new(Arc::clone(&mnode), Arc::clone(&clock), limits.session_idle_timeout),
            cache: mnode.catalog_cache(),
            copies: CopyRegistry::new(Arc::clone(&mnode), Arc::clone(&cluster)),
            mnode,
            router,
            cluster,
            clock,
            storage_memory,
            limits: *limits,
            sql,
            requests: RequestBudget::new(queries.memory(), limits.queries.memory_bytes),
            client_memory: ClientMemory::of_node(limits.memory_bytes),
            queries,
            backups: Backups::new(snapshots),
            compactions: Compactions::default(),
            streams: Arc::default(),
            schemaless: SchemalessState::new(limits.queries.memory_bytes),
            text_samples: TextSamples::default(),
            key_checks: KeyedLock::new(),
            newest_times: NewestTimes::default(),
            this: Weak::clone(this),
            hooks: Hooks::default(),
            shutdown: watch::Sender::new(false),
        });
        engine.cluster.set_memory_meter(Arc::<Self>::downgrade(&engine));
        Ok(engine)
    }

    /// Verifies a password, opens a session and returns its token. With an empty `user`, `password` is an API token.
    ///
    /// # Errors
    /// [`model::Code::AuthFailure`] or [`model::Code::UserDisabled`] after a delay, or [`model::Code::Overloaded`].
    #[inline(never)]
    pub fn log_in<'a>(
        &'a self,
        user: &'a str,
        password: &'a str,
        origin: Origin,
        peer: Option<SocketAddr>,
    ) -> BoxFuture<'a, Result<String>> {
        Box::pin(async move { self.auth.log_in(user, password, origin, peer).await })
    }

    /// The session for a request or socket that carries its own credentials. Verified passwords are cached, and no
    /// session token is issued.
    ///
    /// # Errors
    /// As [`Self::log_in`].
    #[inline(never)]
    pub fn authenticate<'a>(
        &'a self,
        credentials: Credentials<'a>,
        peer: Option<SocketAddr>,
    ) -> BoxFuture<'a, Result<Session>> {
        Box::pin(async move { self.auth.authenticate(credentials, peer).await })
    }

    /// The session of a session token or an API token.
    ///
    /// # Errors
    /// [`model::Code::AuthFailure`] if the token is not valid, [`model::Code::UserDisabled`].
    pub fn session(&self, token: &str) -> Result<Session> {
        self.session_from(token, None)
    }

    /// Like [`Self::session`], with the address to log if an API token is refused.
    ///
    /// # Errors
    /// As [`Self::session`].
    pub fn session_from(&self, token: &str, peer: Option<SocketAddr>) -> Result<Session> {
        self.auth.session(token, peer)
    }

    /// The session of an executor in this process. It acts as root, has no idle timeout and is not listed in
    /// SHOW CONNECTIONS. Only such a session may use an integration's consumer group.
    pub fn executor_session(&self) -> Session {
        self.auth.executor_session()
    }

    /// Lets other processes open an executor session by logging in as [`model::executor::EXECUTOR_USER`].
    /// A later call replaces the passwords, and ends the sessions of any that it leaves out.
    pub fn accept_executors(&self, password: &str, second: Option<&str>) {
        self.auth.accept_executors(password, second);
    }

    /// The time zone of connections that name none.
    pub const fn time_zone(&self) -> Zone {
        self.sql.zone
    }

    /// The context of a statement that starts now, in the TDengine dialect.
    pub fn context(&self, database: Option<String>, zone: Zone) -> StatementContext {
        StatementContext {
            database,
            zone,
            dialect: SqlDialect::Tdengine,
            now_ns: self.clock.now_ns(),
            is_postgres: false,
            load: None,
            reads_all_policies: false,
        }
    }

    /// How the text of a client's statement is parsed.
    pub(crate) fn parse_options(&self, cx: &StatementContext) -> ParseOptions {
        ParseOptions { sql_bytes_max: self.sql_bytes_max(), dialect: cx.dialect }
    }

    /// A queue for the encoded messages of one result. It enforces the idle timeout and the memory budget.
    pub fn result_queue<T>(&self) -> (ResultSender<T>, ResultReceiver<T>) {
        result_queue(Arc::clone(&self.clock), self.limits.result_idle_timeout)
    }

    /// For a transport without a [queue](Self::result_queue): await this while a result waits for its client. It returns
    /// when the result must be dropped, because it has stayed unread for too long, is evicted or is killed.
    #[inline(never)]
    pub fn result_abandoned<'a>(&'a self, memory: Option<&'a ResultMemory>) -> BoxFuture<'a, Error> {
        Box::pin(abandoned(memory, &self.clock, self.limits.result_idle_timeout))
    }

    /// Reserves memory for a request's body or its decoded form, waiting up to 10 s for other requests.
    ///
    /// # Errors
    /// [`model::Code::RequestTooLarge`] if it can never fit, and [`model::Code::Overloaded`] if it does not fit now.
    #[inline(never)]
    pub fn reserve_request(&self, bytes: usize) -> BoxFuture<'_, Result<RequestMemory>> {
        Box::pin(async move { self.requests.reserve(bytes).await })
    }

    /// The budget for memory that clients make this node hold.
    pub fn client_memory(&self) -> ClientMemory {
        self.client_memory.clone()
    }

    /// Counts a value and adds it to the rejected log. It neither waits nor fails, and any thread may call it. The
    /// caller has checked that the sender may write to the database.
    pub fn record_rejected(&self, source: &RejectedSource<'_>, value: &RejectedValue) {
        if let Ok(hooks) = self.hooks.get() {
            hooks.record_rejected(source, value);
        }
    }

    /// Which nodes are online and which lead.
    pub fn cluster(&self) -> &Arc<dyn ClusterView> {
        &self.cluster
    }

    /// This node's current copy of the metadata.
    pub fn metadata(&self) -> Arc<mnode::Metadata> {
        self.cache.metadata()
    }

    /// Waits until [`Self::metadata`] is as new as that of any node that this one has heard from.
    ///
    /// # Errors
    /// [`model::Code::NotLeader`] if it does not catch up within seconds.
    #[inline(never)]
    pub fn await_metadata(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move { self.cache.admit().await.map(drop) })
    }

    /// Makes a refusal retryable if it may come from out-of-date metadata. Statements and writes do this themselves.
    #[must_use]
    pub fn retry_if_stale(&self, error: Error) -> Error {
        self.cache.explain_now(error)
    }

    /// The gRPC service that runs the query tasks of other nodes. `None` without a cluster.
    pub fn query_worker(&self) -> Option<query::distributed::WorkerService> {
        self.queries.worker_service()
    }

    /// The engine's clock.
    pub fn clock(&self) -> &Arc<SystemClock> {
        &self.clock
    }

    /// Ends the consume streams and wakes [`Self::shutting_down`]. Requests in progress go on.
    pub fn begin_shutdown(&self) {
        self.shutdown.send_replace(true);
    }

    /// Returns once shutdown has begun.
    pub async fn shutting_down(&self) {
        // Cannot fail while `self` holds the sender.
        let _ = self.shutdown.subscribe().wait_for(|begun| *begun).await;
    }

    /// Has the mnode authorize and apply a change. It is in the catalog cache when this returns.
    #[inline(never)]
    pub fn change_metadata<'a>(
        &'a self,
        session: &'a Session,
        change: MetadataChange,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            stored_text::check(&model::NEWER_NAMES, self.cache.metadata().level(), &change)?;
            self.mnode.execute(&session.user, session.origin, change).await
        })
    }

    /// The current limit on a statement's length.
    pub(crate) fn sql_bytes_max(&self) -> usize {
        usize::try_from(self.cache.metadata().setting(mnode::settings::SQL_BYTES_MAX)).unwrap_or(usize::MAX)
    }
}

impl MemoryMeter for Engine {
    fn memory_use(&self) -> MemoryUse {
        let (storage, query_bytes_max) = (&self.storage_memory, self.limits.queries.memory_bytes);
        let storage_bytes =
            storage.memtable_bytes() + storage.last_cache_bytes() + storage.page_cache_bytes();
        MemoryUse {
            storage_bytes: storage_bytes as u64,
            storage_bytes_max: self.limits.storage_bytes() as u64,
            query_bytes: self.queries.memory_used_bytes() as u64,
            query_bytes_max: query_bytes_max as u64,
        }
    }
}
