//! Where and how to connect.

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::address::Address;
use crate::retry::RetryPolicy;

/// Server address, credentials and session settings for [`Connection::open`](crate::Connection::open).
///
/// Start from [`new`](Self::new) or [`default`](Self::default), and assign the fields in any order.
///
/// ```
/// let mut settings = client::ConnectionSettings::new("db.example:6030");
/// settings.tls_ca_file = Some("ca.pem".into());
/// settings.token = std::env::var("TIDEMARK_TOKEN").ok();
/// settings.database = "power".into();
/// ```
#[derive(Clone)]
#[non_exhaustive]
pub struct ConnectionSettings {
    /// `host:port`, or just the host with the default port 6030. Default: `127.0.0.1:6030`.
    ///
    /// Several nodes of one cluster are separated by commas: `a:6030,b:6030`. The connection then
    /// [fails over](crate::Connection#failover) between them.
    ///
    /// `https://host:port` and `https://host:port?ca=FILE` are accepted too, and use TLS even if [`Self::tls`] is false.
    pub host: String,
    /// Whether to use TLS. The system's root certificates are trusted, unless there is a CA file. Default: false.
    pub tls: bool,
    /// A PEM file with the only certificates to trust. It implies TLS, and takes precedence over `?ca=` in `host`.
    pub tls_ca_file: Option<PathBuf>,
    /// User name. Default: `root`.
    pub user: String,
    /// Password; never logged. Default: `taosdata`.
    pub password: String,
    /// An API token; never logged. If it is set, `user` and `password` are ignored.
    pub token: Option<String>,
    /// Default database for unqualified names; empty for none.
    pub database: String,
    /// Time zone of timestamps without an offset, such as `UTC`, `+08:00` or `Europe/Berlin`. Empty for the
    /// server's zone, which is UTC by default.
    pub zone: String,
    /// Timeout of one connection attempt. Default: 5 seconds.
    pub connect_timeout: Duration,
    /// How calls are retried while the server is unreachable. Opening the connection is not retried.
    pub retry: RetryPolicy,
    /// Marks this connection's writes as replicated in the WAL. Consumers with `msg.consume.excluded` skip them.
    pub replicates: bool,
}

impl ConnectionSettings {
    /// Returns the default settings for the server at `host`.
    #[must_use]
    pub fn new(host: impl Into<String>) -> Self {
        Self { host: host.into(), ..Self::default() }
    }

    /// Combines `host` with the TLS fields.
    pub(crate) fn address(&self) -> Address<'_> {
        let is_tls = self.tls || self.tls_ca_file.is_some();
        let host = if is_tls { Address::parse_tls(&self.host) } else { Address::parse(&self.host) };
        Address { ca_file: self.tls_ca_file.as_deref().or(host.ca_file), ..host }
    }

    /// These settings for another address. TLS stays the same, even if `host` selected it.
    pub(crate) fn at(&self, authority: &str) -> Self {
        let Address { is_tls, ca_file, .. } = self.address();
        let tls_ca_file = ca_file.map(Path::to_owned);
        Self { host: authority.to_owned(), tls: is_tls, tls_ca_file, ..self.clone() }
    }
}

impl Default for ConnectionSettings {
    fn default() -> Self {
        Self {
            host: "127.0.0.1:6030".into(),
            tls: false,
            tls_ca_file: None,
            user: "root".into(),
            password: "taosdata".into(),
            token: None,
            database: String::new(),
            zone: String::new(),
            connect_timeout: Duration::from_secs(5),
            retry: RetryPolicy::default(),
            replicates: false,
        }
    }
}

impl fmt::Debug for ConnectionSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConnectionSettings")
            .field("host", &self.host)
            .field("tls", &self.tls)
            .field("tls_ca_file", &self.tls_ca_file)
            .field("user", &self.user)
            .field("token", &self.token.as_ref().map(|_| "***"))
            .field("database", &self.database)
            .field("zone", &self.zone)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The address of each node, with its TLS settings.
    fn nodes(settings: &ConnectionSettings) -> Vec<String> {
        settings.address().authorities().map(|one| settings.at(one).address().to_string()).collect()
    }

    #[test]
    fn every_address_of_a_list_has_the_same_tls_settings() {
        let list = |host: &str| nodes(&ConnectionSettings::new(host));
        assert_eq!(list("a:1, [::1]:2,c"), ["a:1", "[::1]:2", "c"]);
        assert_eq!(list("https://a/,https://b,c"), ["https://a", "https://b", "https://c"]);
        assert_eq!(list("https://a,b?ca=x,y.pem"), ["https://a?ca=x,y.pem", "https://b?ca=x,y.pem"]);
    }

    #[test]
    fn assigning_the_host_keeps_tls_on() {
        let mut settings = ConnectionSettings { tls: true, ..ConnectionSettings::default() };
        settings.host = "a,b".into();
        assert_eq!(nodes(&settings), ["https://a", "https://b"]);
        settings.host = "a:1?ca=x.pem".into();
        assert_eq!(nodes(&settings), ["https://a:1?ca=x.pem"]);

        (settings.tls, settings.tls_ca_file) = (false, Some("ca.pem".into()));
        for host in ["c", "https://c", "https://c?ca=other.pem"] {
            settings.host = host.into();
            assert_eq!(nodes(&settings), ["https://c?ca=ca.pem"], "{host}");
        }
    }

    #[test]
    fn debug_hides_the_password_and_the_token() {
        let mut settings = ConnectionSettings::new("db");
        (settings.password, settings.token) = ("hush".into(), Some("s3cret".into()));
        let text = format!("{settings:?}");
        assert!(text.contains("***") && !text.contains("hush") && !text.contains("s3cret"), "{text}");
    }
}
