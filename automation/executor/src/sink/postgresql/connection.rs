//! Opens connections through the address guard, and words PostgreSQL's errors.

use std::collections::BTreeMap;
use std::error::Error as _;
use std::fmt::Display;
use std::time::Duration;

use model::{Code, Error, Result};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_postgres::config::SslMode;
use tokio_postgres::error::{DbError, SqlState};
use tokio_postgres::tls::{MakeTlsConnect, TlsConnect};
use tokio_postgres::{Client, Config, NoTls, Statement};
use tokio_postgres_rustls::MakeRustlsConnect;

use super::config::PostgresqlConfig;
use super::pace::Pace;
use crate::sink::address_guard::AddressGuard;
use crate::sink::tls::Refusal;

/// Prepared statements per connection. Each set of columns needs one.
const STATEMENTS_MAX: usize = 64;
/// PostgreSQL's messages may quote a value of any length.
const MESSAGE_CHARS_MAX: usize = 512;

/// A commit that PostgreSQL's crash could undo would be a loss, because the consumer's offset moves on. The timeout ends
/// the transaction of a frozen executor that has no successor.
const SESSION_SETTINGS: &str = "SET idle_in_transaction_session_timeout = '60s'; \
    SELECT set_config('synchronous_commit', 'on', false) WHERE current_setting('synchronous_commit') = 'off'";

pub(super) const SLOW_HINT: &str =
    "check the database, its locks and its triggers, or raise packProcessingTimeoutMs";

/// Where and how to connect. It has no `Debug`, because it holds secrets.
pub(super) struct Connector {
    host: String,
    port: u16,
    login: Config,
    tls: Option<MakeRustlsConnect>,
    guard: AddressGuard,
    timeout: Duration,
    /// The statements that begin a session.
    settings: String,
}

/// Dropping it closes the socket at once, which rolls back an open transaction.
pub(super) struct Connection {
    pub(super) client: Client,
    pub(super) pace: Pace,
    statements: BTreeMap<String, Statement>,
    driver: JoinHandle<()>,
}

impl Connector {
    /// May read the system's CA certificates from disk.
    pub(super) fn new(
        config: &PostgresqlConfig,
        application_name: &str,
        guard: AddressGuard,
        timeout: Duration,
    ) -> Result<Self> {
        let tls =
            config.tls.as_ref().map(|tls| tls.client_config().map(MakeRustlsConnect::new)).transpose()?;
        let mut login = Config::new();
        login.user(&config.user).dbname(&config.database).application_name(application_name);
        login.ssl_mode(if tls.is_some() { SslMode::Require } else { SslMode::Disable });
        if let Some(password) = &config.password {
            login.password(password);
        }
        let settings = session_settings(config.pack_timeout);
        Ok(Self { host: config.host.clone(), port: config.port, login, tls, guard, timeout, settings })
    }

    /// The timeout covers the DNS lookup, TCP, TLS and the login together.
    pub(super) async fn connect(&self) -> Result<Connection> {
        let connect = async {
            let stream = self.connect_tcp().await?;
            let Some(mut tls) = self.tls.clone() else { return self.log_in(stream, NoTls).await };
            let Ok(tls) = MakeTlsConnect::<TcpStream>::make_tls_connect(&mut tls, &self.host);
            self.log_in(stream, tls).await
        };
        let late = |_| failure(format_args!("no connection within {} s", self.timeout.as_secs()));
        timeout(self.timeout, connect).await.map_err(late)?
    }

    /// The address as the context of an error.
    pub(super) fn address(&self) -> String {
        let (open, close) = if self.host.contains(':') { ("[", "]") } else { ("", "") };
        format!("address={open}{}{close}:{}", self.host, self.port)
    }

    async fn connect_tcp(&self) -> Result<TcpStream> {
        let addresses = self.guard.resolve(&self.host).await.map_err(failure)?;
        // A silent address must not use up the time of the others.
        let share = self.timeout / u32::try_from(addresses.len()).unwrap_or(u32::MAX).max(1);
        let mut error = failure("the host has no address");
        for mut address in addresses {
            address.set_port(self.port);
            match timeout(share, TcpStream::connect(address)).await {
                Ok(Ok(stream)) => return stream.set_nodelay(true).map(|()| stream).map_err(failure),
                Ok(Err(cause)) => error = failure(cause),
                Err(_) => error = failure("the connection timed out"),
            }
        }
        Err(error)
    }

    async fn log_in<T>(&self, stream: TcpStream, tls: T) -> Result<Connection>
    where
        T: TlsConnect<TcpStream>,
        T::Stream: Send + 'static,
    {
        let (client, driver) = self.login.connect_raw(stream, tls).await.map_err(describe)?;
        let driver = tokio::spawn(async move {
            if let Err(error) = driver.await {
                tracing::debug!(error = %describe(error), "PostgreSQL connection ended");
            }
        });
        let connection = Connection { client, pace: Pace::default(), statements: BTreeMap::new(), driver };
        connection.client.batch_execute(&self.settings).await.map_err(describe)?;
        Ok(connection)
    }
}

impl Connection {
    /// Prepares `sql`, unless this connection has done so before.
    pub(super) async fn statement(&mut self, sql: &str) -> Result<Statement> {
        if let Some(statement) = self.statements.get(sql) {
            return Ok(statement.clone());
        }
        let statement = self.client.prepare(sql).await.map_err(describe)?;
        if self.statements.len() >= STATEMENTS_MAX {
            self.statements.clear();
        }
        self.statements.insert(sql.to_owned(), statement.clone());
        Ok(statement)
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.driver.abort();
    }
}

/// PostgreSQL does not notice a closed socket while a statement runs or waits for a lock. So it must end the statement itself
/// before the sink gives up and connects again, or sessions would pile up. A lower limit of the role stays.
fn session_settings(pack_timeout: Duration) -> String {
    let limits = [("lock_timeout", pack_timeout / 6), ("statement_timeout", pack_timeout / 3)];
    limits.into_iter().fold(SESSION_SETTINGS.to_owned(), |sql, (name, limit)| {
        let ms = limit.as_millis().max(1);
        format!(
            "{sql}; SELECT set_config('{name}', '{ms}', false) \
             WHERE current_setting('{name}')::interval NOT BETWEEN '1 ms' AND '{ms} ms'"
        )
    })
}

/// Whether a partitioned table has no partition for a row. The code is also that of a CHECK constraint.
pub(super) fn lacks_partition(error: &DbError) -> bool {
    *error.code() == SqlState::CHECK_VIOLATION && error.routine() == Some("ExecFindPartition")
}

/// Whether a statement has reached `lock_timeout` or `statement_timeout`.
pub(super) fn is_timeout(error: &DbError) -> bool {
    matches!(*error.code(), SqlState::LOCK_NOT_AVAILABLE | SqlState::QUERY_CANCELED)
}

/// An error of this sink.
pub(super) fn failure(detail: impl Display) -> Error {
    Error::text(Code::DeliveryFailed, detail.to_string())
}

/// Leaves out the server's DETAIL and CONTEXT, which quote whole rows.
pub(super) fn describe(error: tokio_postgres::Error) -> Error {
    if let Some(refusal) = Refusal::within(&error) {
        return failure(refusal).hint(refusal.remedy);
    }
    match (error.as_db_error(), error.source()) {
        (Some(refusal), _) => {
            let (code, message) = (refusal.code().code(), refusal.message());
            let described = failure(format_args!("SQLSTATE {code}: {message:.MESSAGE_CHARS_MAX$}"));
            if lacks_partition(refusal) {
                described.hint("create the partition, or a DEFAULT partition for stray rows")
            } else if is_timeout(refusal) {
                described.hint(SLOW_HINT)
            } else {
                described
            }
        }
        (None, Some(cause)) => failure(format_args!("{error}: {cause}")),
        (None, None) => failure(error),
    }
}
