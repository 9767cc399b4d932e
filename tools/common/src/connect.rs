//! The connection flags, and the sessions that a command ends when it exits.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use clap::builder::FalseyValueParser;
use client::{Connection, ConnectionSettings, Consumer, ConsumerSettings};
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
    /// The settings for these flags, with no current database and in UTC.
    #[must_use]
    pub fn settings(&self) -> ConnectionSettings {
        let mut settings = self.tls.settings(&self.host);
        settings.user.clone_from(&self.user);
        settings.password.clone_from(&self.password);
        settings.token = self.token.as_deref().map(|token| token.trim().to_owned());
        settings
    }

    /// Connects.
    ///
    /// # Errors
    /// Those of [`Connection::open`].
    pub async fn connect(&self, database: &str, zone: &str) -> Result<Connection> {
        let mut settings = self.settings();
        database.clone_into(&mut settings.database);
        zone.clone_into(&mut settings.zone);
        open(settings).await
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
    /// The default settings for `host`, with these TLS flags.
    #[must_use]
    pub fn settings(&self, host: &str) -> ConnectionSettings {
        let mut settings = ConnectionSettings::new(host);
        settings.tls = self.tls;
        settings.tls_ca_file = self.tls_ca.as_ref().map(PathBuf::from);
        settings
    }
}

/// Opens a connection that lasts until [`log_out_all`].
pub async fn open(settings: ConnectionSettings) -> Result<Connection> {
    Connection::open(settings).await.inspect(|connection| OPENED.lock().push(connection.clone()))
}

/// Like [`open`], but reuses a connection with the same address and credentials, whatever its database, zone and
/// SQL mode.
pub async fn shared(settings: &ConnectionSettings) -> Result<Connection> {
    let is_same = |other: &ConnectionSettings| {
        (&other.host, other.tls, &other.tls_ca_file) == (&settings.host, settings.tls, &settings.tls_ca_file)
            && (&other.user, &other.password, &other.token)
                == (&settings.user, &settings.password, &settings.token)
    };
    let found = OPENED.lock().iter().find(|connection| is_same(connection.settings())).cloned();
    match found {
        Some(connection) => Ok(connection),
        None => open(settings.clone()).await,
    }
}

/// Creates a consumer on a [`shared`] connection.
pub async fn consumer(settings: ConsumerSettings) -> Result<Consumer> {
    settings.check()?;
    shared(&settings.connect).await?.consumer_with(settings)
}

/// Ends the sessions of all connections that [`open`] made.
pub async fn log_out_all() {
    let opened = std::mem::take(&mut *OPENED.lock());
    let logouts = futures::future::join_all(opened.iter().map(Connection::log_out));
    // After a failure, the session ends at the server's idle timeout.
    let _ = tokio::time::timeout(LOGOUT_TIMEOUT, logouts).await;
}
