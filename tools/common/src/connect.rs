//! The connection flags, and the sessions that a command ends when it exits.

use std::time::Duration;

use clap::Args;
use clap::builder::FalseyValueParser;
use client::{ConnectOptions, Connection, Consumer, ConsumerConfig};
use model::Result;
use parking_lot::Mutex;

/// How long a server that does not answer can delay the exit.
const LOGOUT_TIMEOUT: Duration = Duration::from_secs(1);

static OPENED: Mutex<Vec<Connection>> = Mutex::new(Vec::new());

/// Server address and credentials.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Connection")]
pub struct ConnectArgs {
    /// Server, or several separated by commas
    #[arg(short = 'h', long = "host", env = "TIDEMARK_HOST", value_name = "HOST:PORT", global = true)]
    #[arg(default_value = "127.0.0.1:6030", hide_env_values = true)]
    pub host: String,
    /// User name
    #[arg(short = 'u', long = "user", env = "TIDEMARK_USER", value_name = "USER", global = true)]
    #[arg(default_value = "root", hide_env_values = true)]
    pub user: String,
    /// Password [default: root's initial password]
    #[arg(short = 'p', long = "password", env = "TIDEMARK_PASSWORD", value_name = "PASS", global = true)]
    #[arg(default_value = "taosdata", hide_env_values = true, hide_default_value = true)]
    pub password: String,
    /// API token, instead of user and password
    #[arg(long, env = "TIDEMARK_TOKEN", value_name = "TOKEN", global = true, hide_env_values = true)]
    #[arg(conflicts_with = "user")]
    pub token: Option<String>,
    /// TLS settings
    #[command(flatten)]
    pub tls: TlsArgs,
}

impl ConnectArgs {
    /// The options that these make, with no current database and in UTC.
    #[must_use]
    pub fn options(&self) -> ConnectOptions {
        let options = ConnectOptions {
            host: self.host.clone(),
            user: self.user.clone(),
            password: self.password.clone(),
            ..ConnectOptions::default()
        };
        self.tls.apply(with_token(options, self.token.as_deref()))
    }

    /// Connects.
    ///
    /// # Errors
    /// Those of [`Connection::connect`].
    pub async fn connect(&self, database: &str, zone: &str) -> Result<Connection> {
        let options =
            ConnectOptions { database: database.to_owned(), zone: zone.to_owned(), ..self.options() };
        open(options).await
    }
}

/// Whether to use TLS, and whom to trust.
#[derive(Clone, Debug, Args)]
pub struct TlsArgs {
    /// Use TLS with the system's root certificates
    #[arg(long, env = "TIDEMARK_TLS", value_parser = FalseyValueParser::new())]
    #[arg(global = true, hide_env_values = true)]
    pub tls: bool,
    /// Use TLS with the CAs in this PEM file
    #[arg(long, env = "TIDEMARK_TLS_CA", value_name = "FILE", global = true, hide_env_values = true)]
    pub tls_ca: Option<String>,
}

impl TlsArgs {
    /// Adds these settings to `options`.
    #[must_use]
    pub fn apply(&self, options: ConnectOptions) -> ConnectOptions {
        match &self.tls_ca {
            Some(file) => options.with_tls_ca(file),
            None if self.tls => options.with_tls(),
            None => options,
        }
    }
}

/// Adds the API token to `options`, if there is one.
#[must_use]
pub fn with_token(options: ConnectOptions, token: Option<&str>) -> ConnectOptions {
    match token {
        Some(token) => options.with_token(token.trim()),
        None => options,
    }
}

/// Opens a connection that lasts until [`log_out_all`].
pub async fn open(options: ConnectOptions) -> Result<Connection> {
    Connection::connect(options).await.inspect(|connection| OPENED.lock().push(connection.clone()))
}

/// Like [`open`], but reuses a connection with the same address and credentials, whatever its database, zone and
/// SQL mode.
pub async fn shared(options: &ConnectOptions) -> Result<Connection> {
    let is_same = |other: &ConnectOptions| {
        other.host == options.host && other.user == options.user && other.password == options.password
    };
    let found = OPENED.lock().iter().find(|connection| is_same(connection.options())).cloned();
    match found {
        Some(connection) => Ok(connection),
        None => open(options.clone()).await,
    }
}

/// Creates a consumer on a [`shared`] connection.
pub async fn consumer(config: ConsumerConfig) -> Result<Consumer> {
    config.check()?;
    shared(&config.connect).await?.consumer(config)
}

/// Ends the sessions of all connections that [`open`] made.
pub async fn log_out_all() {
    let opened = std::mem::take(&mut *OPENED.lock());
    let logouts = futures::future::join_all(opened.iter().map(Connection::log_out));
    // After a failure, the session ends at the server's idle timeout.
    let _ = tokio::time::timeout(LOGOUT_TIMEOUT, logouts).await;
}
