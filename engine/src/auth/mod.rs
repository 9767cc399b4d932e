//! Authentication: turns passwords and tokens into sessions.

mod executor_passwords;
mod failure_log;
mod passwords;
pub(crate) mod secret;
pub(crate) mod session_table;

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use model::executor::EXECUTOR_USER;
use model::{Clock as _, Code, Error, Origin, Result};
use routing::{CatalogCache, MnodeClient, SystemClock};

use self::executor_passwords::ExecutorPasswords;
use self::failure_log::FailureLog;
use self::passwords::{Attempt, Passwords};
use self::session_table::SessionTable;
use crate::connections::{Connection, Connections};
use crate::session::{AuthMethod, Session};

/// How long a client waits for a refusal.
const FAILURE_DELAY: Duration = Duration::from_millis(500);
/// The least time between two guesses at one user's password, however many are sent in parallel.
const GUESS_INTERVAL: Duration = Duration::from_millis(100);
const LOGIN_TIMEOUT: Duration = Duration::from_secs(30);
/// More than any valid user name and password together.
const CREDENTIAL_BYTES_MAX: usize = 2_048;
const SESSIONS_PER_USER_MAX: usize = 65_536;

/// What a client proves its identity with. It has no `Debug`, so that secrets cannot reach a log.
#[derive(Clone, Copy)]
pub enum Credentials<'a> {
    /// A user's password.
    Password {
        /// User name.
        user: &'a str,
        /// The password in plain text.
        password: &'a str,
    },
    /// A session token or an API token.
    Token(&'a str),
}

pub(crate) struct Authenticator {
    mnode: Arc<dyn MnodeClient>,
    cache: CatalogCache,
    clock: Arc<SystemClock>,
    passwords: Passwords,
    sessions: SessionTable,
    failures: FailureLog,
    connections: Arc<Connections>,
    executor_passwords: ExecutorPasswords,
}

impl Authenticator {
    pub fn new(mnode: Arc<dyn MnodeClient>, clock: Arc<SystemClock>, idle_timeout: Duration) -> Self {
        Self {
            cache: mnode.catalog_cache(),
            mnode,
            failures: FailureLog::new(Arc::clone(&clock)),
            clock,
            connections: Arc::default(),
            executor_passwords: ExecutorPasswords::new(&secret::random_bytes()),
            passwords: Passwords::new(&secret::random_bytes(), GUESS_INTERVAL),
            sessions: SessionTable::new(idle_timeout, SESSIONS_PER_USER_MAX),
        }
    }

    pub async fn log_in(
        &self,
        user: &str,
        password: &str,
        origin: Origin,
        peer: Option<SocketAddr>,
    ) -> Result<String> {
        let mut session = match user {
            "" => delay_failure(self.api_token(password, peer)).await?,
            EXECUTOR_USER => match self.executor_passwords.check(password) {
                Some(is_second) => self.open_executor(AuthMethod::ExecutorPassword { is_second }),
                None => self.password(user, password, peer).await?,
            },
            _ => self.password(user, password, peer).await?,
        };
        session.origin = origin;
        let token = secret::session_token();
        self.sessions.insert(token.clone(), session, self.clock.now_ns())?;
        Ok(token)
    }

    pub async fn authenticate(
        &self,
        credentials: Credentials<'_>,
        peer: Option<SocketAddr>,
    ) -> Result<Session> {
        match credentials {
            Credentials::Password { user, password } => self.password(user, password, peer).await,
            Credentials::Token(token) => delay_failure(self.session(token, peer)).await,
        }
    }

    /// A session token that is missing or has ended is routine, and does not count as a failed login.
    pub fn session(&self, token: &str, peer: Option<SocketAddr>) -> Result<Session> {
        match token.len() {
            0 | secret::SESSION_TOKEN_CHARS => self.sessions.get(token, self.clock.now_ns()),
            _ => self.api_token(token, peer),
        }
    }

    /// Counts, logs and delays a login that the caller has refused.
    pub async fn refuse(&self, error: Error, peer: Option<SocketAddr>) -> Error {
        drop(self.failures.begin("", peer).finish::<()>(Err(error.clone())));
        tokio::time::sleep(FAILURE_DELAY).await;
        error
    }

    pub fn connections(&self) -> Vec<Arc<Connection>> {
        self.sessions.sweep(self.clock.now_ns());
        self.connections.list()
    }

    pub fn executor_session(&self) -> Session {
        self.open_executor(AuthMethod::Executor)
    }

    fn open_executor(&self, method: AuthMethod) -> Session {
        // A separate registry keeps the session out of SHOW CONNECTIONS.
        let registration = Arc::new(Connections::default()).register(mnode::ROOT, None, self.clock.now_ns());
        Session::new(registration, method, self.cache.clone(), Arc::clone(&self.clock))
    }

    /// The session with which a rule chain acts for its owner.
    pub fn owner_session(&self, user: &str, credential_version: model::Version) -> Session {
        let registration = Arc::new(Connections::default()).register(user, None, self.clock.now_ns());
        Session::new(
            registration,
            AuthMethod::Password(credential_version),
            self.cache.clone(),
            Arc::clone(&self.clock),
        )
    }

    pub fn accept_executors(&self, password: &str, second: Option<&str>) {
        self.executor_passwords.set(password, second);
    }

    async fn password(&self, user: &str, password: &str, peer: Option<SocketAddr>) -> Result<Session> {
        let login = self.failures.begin(user, peer);
        if user.len() + password.len() > CREDENTIAL_BYTES_MAX {
            // Not delayed, since a waiting request would keep these bytes in memory.
            return login.finish(Err(Error::of(Code::AuthFailure)));
        }
        let version = self.cache.metadata().user(user).map(|user| user.credential_version);
        let attempt = Attempt { user, password, version, peer };
        let check = self.passwords.check(attempt, || self.mnode.authenticate(user, password));
        let verified = tokio::time::timeout(LOGIN_TIMEOUT, check).await.unwrap_or_else(|_| {
            Err(Error::text(Code::Overloaded, "too many logins are waiting")
                .hint("try again later, or use an API token"))
        });
        delay_failure(
            login.finish(verified.and_then(|version| self.open(user, peer, AuthMethod::Password(version)))),
        )
        .await
    }

    fn api_token(&self, secret: &str, peer: Option<SocketAddr>) -> Result<Session> {
        let (metadata, hash) = (self.cache.metadata(), secret::hash(secret));
        let token = metadata.token_by_hash(&hash);
        let user = token.map_or("", |token| &token.user);
        let refuse = |cause, hint: &str| Err(Error::with(Code::AuthFailure, cause).hint(hint));
        self.failures.begin(user, peer).finish(match token {
            None => refuse("unknown token", "use the secret that CREATE TOKEN returned, or log in again"),
            Some(token) if !token.enable => refuse("the token is disabled", "run ALTER TOKEN .. ENABLE 1"),
            Some(token) if token.is_expired(self.clock.now_ns()) => {
                refuse("the token has expired", "create another, or run ALTER TOKEN .. TTL")
            }
            Some(_) if metadata.user(user).is_some_and(|user| !user.enable) => {
                Err(Error::of(Code::UserDisabled))
            }
            Some(token) => {
                self.open(user, peer, AuthMethod::ApiToken { hash, version: token.credential_version })
            }
        })
    }

    /// Fails if the credential has changed since it was verified.
    fn open(&self, user: &str, peer: Option<SocketAddr>, method: AuthMethod) -> Result<Session> {
        let registration = self.connections.register(user, peer, self.clock.now_ns());
        let session = Session::new(registration, method, self.cache.clone(), Arc::clone(&self.clock));
        session.check_open().map(|()| session)
    }
}

impl fmt::Debug for Authenticator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Authenticator").finish_non_exhaustive()
    }
}

async fn delay_failure(result: Result<Session>) -> Result<Session> {
    if result.is_err() {
        tokio::time::sleep(FAILURE_DELAY).await;
    }
    result
}
