//! An authenticated connection to one server that reconnects automatically.

use std::fmt;
use std::sync::Arc;

use model::{Code, Error, Result, TimeUnit, Zone};
use parking_lot::Mutex;
use proto::v1;
use proto::v1::session_client::SessionClient;
use proto::v1::sql_client::SqlClient;
use proto::v1::subscription_client::SubscriptionClient;
use proto::v1::writer_client::WriterClient;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::Channel;
use tonic::{Request, Status};

use crate::channels::{Channels, Lease};
use crate::endpoint;
use crate::options::ConnectOptions;
use crate::retry::is_server_gone;
use crate::sql::QueryResult;

/// A session with one server. Clones share the login, the current database and the TCP connections.
///
/// An unread result buffers up to 8 MiB and delays no other call. Up to 64 concurrent calls share a TCP connection.
///
/// It reconnects after a lost connection and logs in again when its session ends. A call that never reached the server
/// is retried according to [`ConnectOptions::retry`]. A call that may have reached it is retried only if it is
/// idempotent; otherwise the error says that the outcome is unknown.
#[derive(Clone)]
pub struct Connection {
    inner: Arc<Inner>,
}

struct Inner {
    options: ConnectOptions,
    channels: Channels,
    token: Mutex<Option<MetadataValue<Ascii>>>,
    /// Held while logging in, so that many calls that find the token stale log in once.
    login: tokio::sync::Mutex<()>,
    database: Mutex<String>,
    server_version: Mutex<String>,
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection").field("options", &self.inner.options).finish_non_exhaustive()
    }
}

/// What a call needs: the channel and the token.
#[derive(Clone)]
pub(crate) struct Session {
    pub(crate) lease: Lease,
    token: MetadataValue<Ascii>,
}

impl Session {
    pub(crate) fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.metadata_mut().insert("authorization", self.token.clone());
        request
    }

    pub(crate) fn sql(&self) -> SqlClient<Channel> {
        SqlClient::new(self.lease.channel())
            .max_decoding_message_size(proto::MESSAGE_BYTES_MAX)
            .max_encoding_message_size(proto::MESSAGE_BYTES_MAX)
    }

    pub(crate) fn writer(&self) -> WriterClient<Channel> {
        WriterClient::new(self.lease.channel())
            .max_decoding_message_size(proto::MESSAGE_BYTES_MAX)
            .max_encoding_message_size(proto::MESSAGE_BYTES_MAX)
    }

    pub(crate) fn subscription(&self) -> SubscriptionClient<Channel> {
        SubscriptionClient::new(self.lease.channel())
            .max_decoding_message_size(proto::MESSAGE_BYTES_MAX)
            .max_encoding_message_size(proto::MESSAGE_BYTES_MAX)
    }
}

/// What a failed call allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Repeat {
    /// Doing it twice is as good as once.
    Always,
    /// Only when it surely was not done.
    IfNotSent,
}

impl Connection {
    /// Connects and logs in, without retries.
    ///
    /// # Errors
    /// [`Code::Unreachable`] if no server answers or TLS fails, [`Code::AuthFailure`] for wrong credentials,
    /// [`Code::InvalidParameters`] for an invalid address, CA file or time zone.
    pub async fn connect(options: ConnectOptions) -> Result<Self> {
        if !options.zone.is_empty() && Zone::parse(&options.zone).is_none() {
            return Err(Error::with(Code::InvalidParameters, format!("zone={}", options.zone)));
        }
        let channels = endpoint::connect(&options).await?;
        let connection = Self {
            inner: Arc::new(Inner {
                channels,
                token: Mutex::new(None),
                login: tokio::sync::Mutex::new(()),
                database: Mutex::new(options.database.clone()),
                server_version: Mutex::new(String::new()),
                options,
            }),
        };
        // Every error of ours has details: without them the login broke on its way, or something else answered it.
        match connection.session().await {
            Ok(_) => Ok(connection),
            Err(status) if status.details().is_empty() => {
                Err(endpoint::no_answer(connection.options()).await.caused_by(status))
            }
            Err(status) => Err(proto::status::from_status(&status)),
        }
    }

    /// Ends the session on the server, for all clones of this connection. Results that the server is still sending fail.
    /// A later call, a writer with pending rows or an open consumer logs in again.
    ///
    /// # Errors
    /// [`Code::Unreachable`], without retries. The session then ends at the server's idle timeout.
    pub async fn log_out(&self) -> Result<()> {
        let Some(token) = self.inner.token.lock().take() else { return Ok(()) };
        let session = Session { lease: self.inner.channels.lease(), token };
        let request = session.request(v1::LogoutRequest {});
        let Err(status) = SessionClient::new(session.lease.channel()).logout(request).await else {
            return Ok(());
        };
        let error = proto::status::from_status(&status);
        // The session has already ended, or the server is of a release without logout.
        if error.code() == Code::AuthFailure || status.code() == tonic::Code::Unimplemented {
            Ok(())
        } else {
            Err(error)
        }
    }

    /// Runs one statement and streams its result. Dropping the result or this future cancels the statement.
    ///
    /// # Errors
    /// The server's error for the statement. [`Code::Unreachable`] if the connection is lost, or [`Code::ShuttingDown`]
    /// if the server is stopping. In those two cases a read-only statement has already been retried, and any other
    /// statement may or may not have been executed.
    pub async fn sql(&self, sql: &str) -> Result<QueryResult> {
        if sql.len() > model::limits::STATEMENT_BYTES_MAX {
            return Err(model::limits::statement_too_long());
        }
        let repeat = if only_reads(sql) { Repeat::Always } else { Repeat::IfNotSent };
        let request = v1::ExecuteRequest {
            sql: sql.to_owned(),
            database: self.database(),
            zone: self.inner.options.zone.clone(),
        };
        let result = self
            .call(repeat, |session| {
                let (request, connection) = (session.request(request.clone()), self.clone());
                async move {
                    let stream = session.sql().execute(request).await?.into_inner();
                    QueryResult::open(stream, session.lease, connection).await
                }
            })
            .await;
        match repeat {
            Repeat::Always => result,
            Repeat::IfNotSent => result.map_err(of_unknown_fate),
        }
    }

    /// Writes InfluxDB line protocol to the current database and returns the number of rows written. `unit` is the
    /// timestamp precision, from nanoseconds to hours. Creates missing super tables, columns and tags.
    ///
    /// # Errors
    /// An invalid line is reported with its position, and nothing is written. After [`Code::Unreachable`] the lines may
    /// or may not have been written; retrying is safe if every line has a timestamp.
    pub async fn write_lines(&self, lines: &str, unit: TimeUnit) -> Result<u64> {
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
        let written = self.call(Repeat::IfNotSent, |session| {
            let request = session.request(request.clone());
            async move { Ok(session.writer().write_lines(request).await?.into_inner().affected_rows) }
        });
        written.await.map_err(of_unknown_fate)
    }

    /// Makes one round trip to the server.
    ///
    /// # Errors
    /// [`Code::Unreachable`] if the server does not respond.
    pub async fn ping(&self) -> Result<()> {
        self.call(Repeat::Always, |session| async move {
            let request = session.request(v1::PingRequest::default());
            SessionClient::new(session.lease.channel()).ping(request).await.map(drop)
        })
        .await
    }

    /// Returns names for tab completion: all databases, and the tables and columns of the current one.
    ///
    /// # Errors
    /// The request failed.
    pub async fn complete(&self) -> Result<Vec<String>> {
        let database = self.database();
        self.call(Repeat::Always, |session| {
            let request = session.request(v1::CompleteRequest { database: database.clone() });
            async move { Ok(session.sql().complete(request).await?.into_inner().names) }
        })
        .await
    }

    /// The current database, empty where there is none. `USE` changes it for every clone of this connection.
    #[must_use]
    pub fn database(&self) -> String {
        self.inner.database.lock().clone()
    }

    pub(crate) fn set_database(&self, database: String) {
        *self.inner.database.lock() = database;
    }

    /// Version of the server at the last login.
    #[must_use]
    pub fn server_version(&self) -> String {
        self.inner.server_version.lock().clone()
    }

    /// Returns the options that the connection was opened with.
    #[must_use]
    pub fn options(&self) -> &ConnectOptions {
        &self.inner.options
    }

    /// Runs `call` with a valid login, again after a fresh one where the server no longer knows it, and again while the
    /// server cannot be reached and `repeat` allows.
    pub(crate) async fn call<T, F, Fut>(&self, repeat: Repeat, call: F) -> Result<T>
    where
        F: Fn(Session) -> Fut,
        Fut: Future<Output = Result<T, Status>>,
    {
        let mut failed = 0;
        loop {
            let status = match self.once(&call).await {
                Ok(done) => return Ok(done),
                Err(status) => status,
            };
            let error = proto::status::from_status(&status);
            let again = is_server_gone(&error) && (repeat == Repeat::Always || was_not_sent(&status));
            failed += 1;
            match self.inner.options.retry.pause_after(failed) {
                Some(pause) if again => tokio::time::sleep(pause).await,
                _ => return Err(error),
            }
        }
    }

    /// One attempt, two where the first finds its login forgotten.
    pub(crate) async fn once<T, F, Fut>(&self, call: &F) -> Result<T, Status>
    where
        F: Fn(Session) -> Fut,
        Fut: Future<Output = Result<T, Status>>,
    {
        let session = self.session().await?;
        let token = session.token.clone();
        match call(session).await {
            Err(status) if proto::status::from_status(&status).code() == Code::AuthFailure => {
                self.forget(&token);
                call(self.session().await?).await
            }
            other => other,
        }
    }

    fn forget(&self, stale: &MetadataValue<Ascii>) {
        let mut token = self.inner.token.lock();
        if token.as_ref() == Some(stale) {
            *token = None;
        }
    }

    pub(crate) async fn session(&self) -> Result<Session, Status> {
        let lease = self.inner.channels.lease();
        let known = || self.inner.token.lock().clone();
        if let Some(token) = known() {
            return Ok(Session { lease, token });
        }
        let _one_at_a_time = self.inner.login.lock().await;
        if let Some(token) = known() {
            return Ok(Session { lease, token });
        }
        let options = &self.inner.options;
        let request = v1::LoginRequest {
            user: if options.uses_token() { String::new() } else { options.user.clone() },
            password: options.password.clone(),
            replicates: options.replicates,
        };
        let login = SessionClient::new(lease.channel()).login(request).await?.into_inner();
        let token: MetadataValue<Ascii> = format!("Bearer {}", login.token)
            .parse()
            .map_err(|_| Status::internal("the session token is not a valid header value"))?;
        *self.inner.server_version.lock() = login.server_version;
        *self.inner.token.lock() = Some(token.clone());
        Ok(Session { lease, token })
    }
}

/// Whether the request never left: there was no connection to send it on.
fn was_not_sent(status: &Status) -> bool {
    let mut source = std::error::Error::source(status);
    while let Some(error) = source {
        if error.is::<tonic::ConnectError>() {
            return true;
        }
        source = error.source();
    }
    false
}

fn of_unknown_fate(error: Error) -> Error {
    if !is_server_gone(&error) {
        return error;
    }
    error.hint("the statement may or may not have been executed: check before retrying it")
}

/// Whether the statement changes nothing, by its first word.
fn only_reads(sql: &str) -> bool {
    let word: String = sql.trim_start().chars().take_while(char::is_ascii_alphabetic).collect();
    ["select", "show", "describe", "desc", "explain"].iter().any(|w| w.eq_ignore_ascii_case(&word))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_reading_statements_are_repeated() {
        assert!(only_reads("  select 1") && only_reads("SHOW DATABASES") && only_reads("desc t"));
        assert!(
            !only_reads("insert into t values (now, 1)") && !only_reads("create table t") && !only_reads("")
        );
    }

    #[tokio::test]
    async fn nobody_there_is_told_at_once() {
        let options = ConnectOptions { host: "127.0.0.1:1".into(), ..ConnectOptions::default() };
        let error = Connection::connect(options).await.unwrap_err();
        assert_eq!(error.code(), Code::Unreachable);
        assert!(error.message().contains("127.0.0.1:1: connection refused"), "{error}");
        assert!(error.help().contains("tidemark serve"), "{error}");
    }

    #[tokio::test]
    async fn what_is_wrong_with_an_address_is_told() {
        let fails = async |host: &str| {
            let options = ConnectOptions { host: host.into(), ..ConnectOptions::default() };
            Connection::connect(options).await.unwrap_err().to_string()
        };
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
