//! A session, and the context of its statements.
//!
//! Statements never close sessions. A session compares its credential's version with the catalog cache, so a change
//! ends it on every node, even if its login was still in progress.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use model::{Clock as _, Code, DatabaseInfo, Error, Origin, Result, SqlDialect, Version, VgroupId, Zone};
use query::ast::ObjectName;
use routing::{CatalogCache, SystemClock, VnodeClient};
use tokio::sync::{Notify, watch};
use vnode::Ack;

use crate::connections::{ClientInfo, Connection, Registration};
use crate::saved_rows::SavedRows;
use crate::unsynced::Unsynced;

/// A logged-in user. The session does not become idle while a request, stream or socket holds a clone.
#[derive(Clone)]
pub struct Session {
    /// User name.
    pub user: Arc<str>,
    /// How the session's changes are marked in the WAL.
    pub origin: Origin,
    /// Set in the session of a stream, or of the holder of a claim on a table. All its writes and deletes carry it.
    pub(crate) fence: Option<vnode::Fence>,
    /// Set while a DELETE runs in a transaction block.
    pub(crate) saved_rows: Option<SavedRows>,
    /// Set in a transaction block, whose rows wait for the disk only at COMMIT.
    pub(crate) unsynced: Option<Unsynced>,
    /// Set if the server has generated the timestamps that the session inserts. Each vgroup's leader then moves them past
    /// the last generated timestamp of their table.
    pub generates_times: bool,
    /// TDengine's BI mode, in which a super table shows `tbname` as a tag.
    pub bi_mode: bool,
    /// Set if the client has types for dates and for timestamps without a zone. Queries then return them as times in UTC.
    pub keeps_wall_clocks: bool,
    state: Arc<State>,
}

/// How a session was authenticated, with the `credential_version` at that time.
pub(crate) enum AuthMethod {
    Password(Version),
    ApiToken {
        hash: String,
        version: Version,
    },
    /// An executor in this process, which does not depend on root's password.
    Executor,
    /// An executor in its own process. The channel closes when its password is no longer accepted.
    ExecutorPassword {
        is_second: watch::Receiver<bool>,
    },
}

struct State {
    method: AuthMethod,
    cache: CatalogCache,
    clock: Arc<SystemClock>,
    registration: Registration,
    is_logged_out: AtomicBool,
    logged_out: Notify,
}

impl Session {
    pub(crate) fn new(
        registration: Registration,
        method: AuthMethod,
        cache: CatalogCache,
        clock: Arc<SystemClock>,
    ) -> Self {
        let user = Arc::clone(&registration.connection.user);
        let state = State {
            method,
            cache,
            clock,
            registration,
            is_logged_out: false.into(),
            logged_out: Notify::new(),
        };
        Self {
            user,
            origin: Origin::Client,
            fence: None,
            saved_rows: None,
            unsynced: None,
            generates_times: false,
            bi_mode: false,
            keeps_wall_clocks: false,
            state: Arc::new(state),
        }
    }

    /// This session outside its transaction block, for changes that must be durable at once.
    pub(crate) fn without_block(&self) -> Self {
        let mut session = self.clone();
        (session.saved_rows, session.unsynced) = (None, None);
        session
    }

    /// Call it before a change of rows is sent to `vgroup`. Returns when that change is to be answered.
    pub(crate) async fn ack(
        &self,
        database: &DatabaseInfo,
        vgroup: VgroupId,
        vnode: &dyn VnodeClient,
    ) -> Result<Ack> {
        match &self.unsynced {
            Some(unsynced) => unsynced.admit(&self.state.cache.metadata(), database, vgroup, vnode).await,
            None => Ok(Ack::Durable),
        }
    }

    /// Checks that the session has not ended.
    ///
    /// # Errors
    /// [`Code::AuthFailure`]. The SDK then repeats the call, so check before a request has any effect.
    pub fn check_open(&self) -> Result<()> {
        self.open_until_ns().map(drop).ok_or_else(not_logged_in)
    }

    /// Returns when the session ends. Long-lived streams select on this.
    pub async fn closed(&self) {
        let mut cache = self.state.cache.clone();
        loop {
            let logged_out = self.state.logged_out.notified();
            cache.take_change();
            let Some(until_ns) = self.open_until_ns() else { return };
            tokio::select! {
                () = logged_out => {}
                () = self.executor_password_removed() => {}
                Ok(()) = cache.changed() => {}
                () = self.state.clock.sleep_until(until_ns), if until_ns < i64::MAX => {}
            }
        }
    }

    async fn executor_password_removed(&self) {
        let AuthMethod::ExecutorPassword { is_second } = &self.state.method else {
            return std::future::pending().await;
        };
        let mut is_second = is_second.clone();
        while is_second.changed().await.is_ok() {}
    }

    /// Waits for the session's end, and returns the error for its streams. Every SDK release reopens a writer's or
    /// consumer's stream after this error, but would give up after [`Code::AuthFailure`].
    pub async fn terminated(&self) -> Error {
        self.closed().await;
        Error::text(Code::Terminated, "stream ended: its session was closed").hint("log in again")
    }

    /// Ends the session for all its holders. The password or API token that opened it stays valid.
    pub fn log_out(&self) {
        self.state.is_logged_out.store(true, Ordering::SeqCst);
        self.state.logged_out.notify_waiters();
        tracing::debug!(user = ?self.user, "logged out");
    }

    /// What the client has said about itself.
    #[must_use]
    pub fn client(&self) -> ClientInfo {
        self.connection().client.lock().clone()
    }

    /// Sets what SHOW CONNECTIONS and SHOW QUERIES say about the client. Long texts are cut.
    pub fn set_client(&self, client: ClientInfo) {
        *self.connection().client.lock() = client.clipped();
    }

    pub(crate) fn connection(&self) -> &Connection {
        &self.state.registration.connection
    }

    pub(crate) fn uses_api_token(&self) -> bool {
        matches!(self.state.method, AuthMethod::ApiToken { .. })
    }

    /// Whether an executor opened it.
    #[must_use]
    pub fn is_executor(&self) -> bool {
        matches!(self.state.method, AuthMethod::Executor | AuthMethod::ExecutorPassword { .. })
    }

    /// Whether the server itself or replication sends its statements. They have no typing slips, and nobody reads their notes.
    pub(crate) fn is_automatic(&self) -> bool {
        self.is_executor() || self.origin.is_replication()
    }

    /// Whether an executor opened it with what is now the second cluster secret.
    #[must_use]
    pub fn uses_second_secret(&self) -> bool {
        matches!(&self.state.method, AuthMethod::ExecutorPassword { is_second } if *is_second.borrow())
    }

    /// When the last other clone was dropped, or `None` while there is one.
    pub(crate) fn idle_since_ns(&self) -> Option<i64> {
        (Arc::strong_count(&self.state) == 1).then(|| {
            // Pairs with the release in `Arc::drop`, which follows the last holder's store.
            std::sync::atomic::fence(Ordering::Acquire);
            self.state.registration.connection.last_used_ns.load(Ordering::Relaxed)
        })
    }

    /// When the credential expires, or `None` if the session has ended.
    fn open_until_ns(&self) -> Option<i64> {
        if self.state.is_logged_out.load(Ordering::SeqCst) {
            return None;
        }
        let metadata = self.state.cache.metadata();
        let user = metadata.user(&self.user).filter(|user| user.enable);
        match &self.state.method {
            AuthMethod::Executor => Some(i64::MAX),
            AuthMethod::ExecutorPassword { is_second } => is_second.has_changed().is_ok().then_some(i64::MAX),
            AuthMethod::Password(version) => (user?.credential_version == *version).then_some(i64::MAX),
            AuthMethod::ApiToken { hash, version } => {
                let token =
                    metadata.token_by_hash(hash).filter(|token| token.credential_version == *version)?;
                let is_usable =
                    user.is_some() && token.enable && !token.is_expired(self.state.clock.now_ns());
                is_usable.then_some(token.expire_time_ns.unwrap_or(i64::MAX))
            }
        }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.state.registration.connection.last_used_ns.store(self.state.clock.now_ns(), Ordering::Relaxed);
    }
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Session").field("user", &self.user).finish_non_exhaustive()
    }
}

pub(crate) fn not_logged_in() -> Error {
    Error::of(Code::AuthFailure).hint("the session has ended or the token is unknown: log in again")
}

/// The settings that a client sends with each statement, and its start time.
#[derive(Clone, Debug)]
pub struct StatementContext {
    /// The current database.
    pub database: Option<String>,
    /// The time zone of timestamps without an offset.
    pub zone: Zone,
    /// The SQL mode of the statement's text.
    pub dialect: SqlDialect,
    /// The value of `NOW` throughout the statement.
    pub now_ns: i64,
    /// Whether the statement comes from a PostgreSQL client. Then `public` is a name of the current database, and in
    /// standard mode a DELETE cannot use the dialect's times.
    pub is_postgres: bool,
    /// The load that the statement belongs to. Set on the PostgreSQL port and in Flight SQL, whose loads lose no row in a
    /// table without a declared key.
    pub load: Option<crate::load::Load>,
    /// Whether a query reads all retention policies, whatever it names. The views that it reads decide by themselves.
    pub reads_all_policies: bool,
}

impl StatementContext {
    /// This context in the SQL mode that a client has chosen.
    #[must_use]
    pub fn with_dialect(self, dialect: SqlDialect) -> Self {
        Self { dialect, ..self }
    }

    /// This context for a query that the server has built, and that must see every series.
    #[must_use]
    pub fn with_all_policies(self) -> Self {
        Self { reads_all_policies: true, ..self }
    }

    pub(crate) fn is_standard(&self) -> bool {
        self.dialect == SqlDialect::Standard
    }

    /// The database that `name` is qualified with, or else the current one.
    pub fn database_of<'a>(&'a self, name: &'a ObjectName) -> Result<&'a str> {
        let database = name.database_or(self.database.as_deref(), self.is_postgres);
        database.ok_or_else(|| Error::of(Code::DatabaseNotSpecified).or_at(name.at.0))
    }
}
