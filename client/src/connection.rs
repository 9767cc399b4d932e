//! An authenticated connection to a server or a cluster that reconnects automatically.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use model::{Code, Error, Result, SqlDialect, TimeUnit, Zone};
use parking_lot::Mutex;
use proto::v1;
use tokio::time::Instant;
use tonic::Status;

use crate::failure::{Failure, Repeat};
use crate::node::{Node, Session};
use crate::nodes::Nodes;
use crate::renewable::Renewable;
use crate::retry::{SLOW_FAILURE, cost, is_server_gone, is_transient};
use crate::settings::ConnectionSettings;

/// A session with a server or a cluster. Clones share the login, the current database, the SQL mode, the time zone
/// and the TCP connections.
///
/// An unread result buffers up to 8 MiB and delays no other call. Up to 64 concurrent calls share a TCP connection.
///
/// It reconnects after a lost connection and logs in again when its session ends. A call that was certainly not executed
/// is retried according to [`ConnectionSettings::retry`]. A call that may have been executed is retried only if it is
/// idempotent; otherwise the error says that the outcome is unknown.
///
/// # Failover
/// With several addresses in [`ConnectionSettings::host`], calls go to the first node that answers. They move to another
/// when that node is unreachable, is stopping, is cut off from its cluster, or has been silent for about two seconds.
/// Writers send to each vgroup's leader where they can reach it. With one address, no other node is contacted.
#[derive(Clone)]
pub struct Connection {
    inner: Arc<Inner>,
}

struct Inner {
    settings: ConnectionSettings,
    nodes: Nodes,
    jitter_seed: u64,
    database: Mutex<String>,
    dialect: Mutex<SqlDialect>,
    zone: Mutex<String>,
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection").field("settings", &self.inner.settings).finish_non_exhaustive()
    }
}

impl Connection {
    /// Connects and logs in. Each address is tried once, in order.
    ///
    /// # Errors
    /// [`Code::Unreachable`] if no server answers or TLS fails, [`Code::AuthFailure`] for wrong credentials,
    /// [`Code::InvalidParameters`] for an invalid address, CA file or time zone, [`Code::NotSupported`] if the server is
    /// older than release 0.5.0.
    pub async fn open(settings: ConnectionSettings) -> Result<Self> {
        Self::open_renewable(settings, Renewable::default()).await
    }

    /// Like [`Self::open`], for an executor. Not part of the SDK's stable interface.
    #[doc(hidden)]
    #[inline(never)]
    pub fn open_renewable(
        settings: ConnectionSettings,
        renewable: Renewable,
    ) -> BoxFuture<'static, Result<Self>> {
        Box::pin(async move {
            if !settings.zone.is_empty() && Zone::parse(&settings.zone).is_none() {
                return Err(Error::with(Code::InvalidParameters, format!("zone={}", settings.zone)));
            }
            let nodes = Nodes::connect(&settings, &renewable).await?;
            let database = Mutex::new(settings.database.clone());
            let zone = Mutex::new(settings.zone.clone());
            let (jitter_seed, dialect) = (rand::random_range(0..=u64::MAX), Mutex::default());
            Ok(Self { inner: Arc::new(Inner { settings, nodes, jitter_seed, database, dialect, zone }) })
        })
    }

    /// Ends the session on every node, for all clones of this connection. Results that are still being sent fail.
    /// A later call, a writer with pending rows or an open consumer logs in again.
    ///
    /// # Errors
    /// [`Code::Unreachable`], without retries. The session then ends at the server's idle timeout.
    pub async fn log_out(&self) -> Result<()> {
        self.inner.nodes.log_out().await
    }

    /// Writes InfluxDB line protocol to the current database and returns the number of rows written. `unit` is the
    /// timestamp precision, from nanoseconds to hours. Creates missing super tables, columns and tags.
    ///
    /// # Errors
    /// An invalid line is reported with its position, and nothing is written. After [`Code::Unreachable`] the lines may
    /// or may not have been written; retrying is safe if every line has a timestamp.
    pub async fn write_lines(&self, lines: &str, unit: TimeUnit) -> Result<u64> {
        self.write_lines_boxed(lines, unit).await
    }

    #[inline(never)]
    fn write_lines_boxed<'a>(&'a self, lines: &'a str, unit: TimeUnit) -> BoxFuture<'a, Result<u64>> {
        Box::pin(async move {
            if lines.len() > proto::MESSAGE_BYTES_MAX {
                let text = format!(
                    "too many lines for one call: bytes={} bytes_max={}",
                    lines.len(),
                    proto::MESSAGE_BYTES_MAX
                );
                return Err(Error::text(Code::SqlTooLong, text).hint("write them in several calls"));
            }
            let request = v1::WriteLinesRequest {
                database: self.database(),
                lines: lines.to_owned(),
                unit: unit.letter().to_string(),
            };
            let written = self.call(Repeat::IfNotExecuted, |session| {
                let request = session.request(request.clone());
                async move { Ok(session.writer().write_lines(request).await?.into_inner().affected_rows) }
            });
            written.await
        })
    }

    /// Makes one round trip to the server.
    ///
    /// # Errors
    /// [`Code::Unreachable`] if the server does not respond.
    pub async fn ping(&self) -> Result<()> {
        self.ping_boxed().await
    }

    #[inline(never)]
    fn ping_boxed(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            self.call(Repeat::Always, |session| async move {
                let request = session.request(v1::PingRequest::default());
                session.session().ping(request).await.map(drop)
            })
            .await
        })
    }

    /// Returns names for tab completion: all databases, and the tables and columns of the current one.
    ///
    /// # Errors
    /// The request failed.
    pub async fn complete(&self) -> Result<Vec<String>> {
        self.complete_boxed().await
    }

    #[inline(never)]
    fn complete_boxed(&self) -> BoxFuture<'_, Result<Vec<String>>> {
        Box::pin(async move {
            let database = self.database();
            self.call(Repeat::Always, |session| {
                let request = session.request(v1::CompleteRequest { database: database.clone() });
                async move { Ok(session.sql().complete(request).await?.into_inner().names) }
            })
            .await
        })
    }

    /// Which vgroup holds which tables of `database`.
    ///
    /// For `tidemark replicate`. Not part of the SDK's stable interface.
    #[doc(hidden)]
    #[inline(never)]
    pub fn layout<'a>(&'a self, database: &'a str) -> BoxFuture<'a, Result<v1::DescribeLayoutResponse>> {
        Box::pin(async move {
            self.call(Repeat::Always, |session| {
                let request = session.request(v1::DescribeLayoutRequest { database: database.to_owned() });
                async move { Ok(session.sql().describe_layout(request).await?.into_inner()) }
            })
            .await
        })
    }

    /// The current database, empty where there is none. `USE` changes it for every clone of this connection.
    #[must_use]
    pub fn database(&self) -> String {
        self.inner.database.lock().clone()
    }

    pub(crate) fn set_database(&self, database: String) {
        *self.inner.database.lock() = database;
    }

    /// The SQL mode of [`Self::sql`]. It is [`SqlDialect::Tdengine`] at first.
    #[must_use]
    pub fn dialect(&self) -> SqlDialect {
        *self.inner.dialect.lock()
    }

    /// Sets the SQL mode for every clone of this connection, as `SET sql_dialect` does. It outlasts reconnects.
    pub fn set_dialect(&self, dialect: SqlDialect) {
        *self.inner.dialect.lock() = dialect;
    }

    /// The time zone of the last `SET TIMEZONE`, or else that of the settings. Empty for the server's zone.
    #[must_use]
    pub fn zone(&self) -> String {
        self.inner.zone.lock().clone()
    }

    pub(crate) fn set_zone(&self, zone: String) {
        *self.inner.zone.lock() = zone;
    }

    /// Version of the server at the last login.
    #[must_use]
    pub fn server_version(&self) -> String {
        self.inner.nodes.server_version()
    }

    /// Returns the settings that the connection was opened with.
    #[must_use]
    pub fn settings(&self) -> &ConnectionSettings {
        &self.inner.settings
    }

    pub(crate) fn nodes(&self) -> &Nodes {
        &self.inner.nodes
    }

    /// The pause after `failed` failed attempts, or `None` if the retry policy allows no more.
    pub(crate) fn retry_pause(&self, failed: u32) -> Option<Duration> {
        self.inner.settings.retry.jittered_pause_after(failed, self.inner.jitter_seed)
    }

    /// Runs `call`, and retries transient failures as far as `repeat` and the retry policy allow.
    pub(crate) async fn call<T, F, Fut>(&self, repeat: Repeat, call: F) -> Result<T>
    where
        F: Fn(Session) -> Fut,
        Fut: Future<Output = Result<T, Status>>,
    {
        let mut failed = 0_u32;
        loop {
            let started = Instant::now();
            let failure = match self.once(repeat, &call).await {
                Ok(done) => return Ok(done),
                Err(failure) => failure,
            };
            failed = failed.saturating_add(cost(&failure.error, started.elapsed()));
            match self.retry_pause(failed) {
                Some(pause) if failure.allows(repeat) => tokio::time::sleep(pause).await,
                _ => return Err(failure.into_error(repeat)),
            }
        }
    }

    /// One attempt. While nodes turn out to be gone and `repeat` allows, it goes on to the next address without a pause.
    pub(crate) async fn once<T, F, Fut>(&self, repeat: Repeat, call: &F) -> Result<T, Failure>
    where
        F: Fn(Session) -> Fut,
        Fut: Future<Output = Result<T, Status>>,
    {
        let (started, mut untried) = (Instant::now(), self.nodes().len());
        loop {
            let node = self.nodes().current();
            let failure = match self.once_at(&node, repeat, call).await {
                Ok(done) => return Ok(done),
                Err(failure) => failure,
            };
            if is_transient(&failure.error) {
                self.nodes().leave(&node);
            }
            untried = untried.saturating_sub(1);
            let is_spent = untried == 0 || started.elapsed() >= SLOW_FAILURE;
            if is_spent || !is_server_gone(&failure.error) || !failure.allows(repeat) {
                return Err(failure);
            }
        }
    }

    /// Runs `call` at `node`, and once more after a new login if the session has ended.
    pub(crate) async fn once_at<T, F, Fut>(
        &self,
        node: &Arc<Node>,
        repeat: Repeat,
        call: &F,
    ) -> Result<T, Failure>
    where
        F: Fn(Session) -> Fut,
        Fut: Future<Output = Result<T, Status>>,
    {
        let mut is_first = true;
        loop {
            let session = self.nodes().guard(node, Repeat::Always, node.session()).await;
            let session = session.map_err(|status| Failure::not_executed(&status))?;
            let token = session.token.clone();
            let failure = match self.nodes().guard(node, repeat, call(session)).await {
                Ok(done) => return Ok(done),
                Err(status) => Failure::of(&status),
            };
            if failure.error.code() != Code::AuthFailure || !std::mem::take(&mut is_first) {
                return Err(failure);
            }
            node.forget(&token);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn nobody_there_is_told_at_once() {
        // A bound socket that does not listen keeps the port. Only Linux refuses connections to it at once.
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let host = socket.local_addr().unwrap().to_string();
        let _reserved = cfg!(target_os = "linux").then_some(socket);
        let error = Connection::open(ConnectionSettings::new(&host)).await.unwrap_err();
        assert_eq!(error.code(), Code::Unreachable);
        assert!(error.message().contains(&format!("{host}: connection refused")), "{error}");
        assert!(error.help().contains("tidemark serve"), "{error}");
    }

    #[tokio::test]
    async fn what_is_wrong_with_an_address_is_told() {
        let fails =
            async |host: &str| Connection::open(ConnectionSettings::new(host)).await.unwrap_err().to_string();
        assert!(fails("no-such-host.invalid:6030").await.contains("the host name cannot be resolved"));
        assert!(fails("127.0.0.1:99999").await.contains("write HOST:PORT"));
        // Neither a web server nor one that speaks TLS answers in HTTP/2.
        for answer in [&b"HTTP/1.1 400 Bad Request\r\n\r\n"[..], b"\x15\x03\x01\x00\x02\x02\x46"] {
            let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
            let host = listener.local_addr().unwrap().to_string();
            let other = tokio::spawn(async move {
                use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
                let (mut socket, _) = listener.accept().await.unwrap();
                let _ = socket.read(&mut [0; 24]).await;
                let _ = socket.write_all(answer).await;
            });
            let text = fails(&host).await;
            assert!(
                text.contains("no Tidemark server answers") && text.starts_with("error[0x000b]"),
                "{text}"
            );
            other.await.unwrap();
        }
    }
}
