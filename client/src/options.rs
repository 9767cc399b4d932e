//! Where and how to connect.
//!
//! Programs build [`ConnectOptions`] as a struct literal, so it cannot gain fields. TLS settings are part of `host`, and
//! an API token takes the place of the password.

use std::fmt;
use std::time::Duration;

use crate::retry::RetryPolicy;

/// Marks the password as an API token. It is too long to be a user's name.
const TOKEN_USER: &str = "(the user of the API token)";
const TLS_SCHEME: &str = "https://";
const CA_PARAMETER: &str = "?ca=";

/// Server address, credentials and session settings.
#[derive(Clone)]
pub struct ConnectOptions {
    /// `host:port`, or just the host with the default port 6030.
    ///
    /// `https://host:port` uses TLS with the system's root certificates, and `https://host:port?ca=FILE` with those of
    /// a PEM file. The path is taken literally.
    ///
    /// Several nodes of one cluster are separated by commas: `a:6030,b:6030` or `https://a,b,c?ca=FILE`. The connection
    /// then [fails over](crate::Connection#failover) between them.
    pub host: String,
    /// User name.
    pub user: String,
    /// Password; never logged.
    pub password: String,
    /// Default database for unqualified names; empty for none.
    pub database: String,
    /// Time zone of timestamps without an offset, such as `UTC`, `+08:00` or `Europe/Berlin`; empty for UTC.
    pub zone: String,
    /// Timeout of one connection attempt.
    pub connect_timeout: Duration,
    /// How calls are retried while the server is unreachable. [`Connection::connect`] is not retried.
    pub retry: RetryPolicy,
    /// Marks this connection's writes as replicated in the WAL. Consumers with `msg.consume.excluded` skip them.
    pub replicates: bool,
}

impl ConnectOptions {
    /// Logs in with an API token. This replaces `user` and `password`.
    #[must_use]
    pub fn with_token(self, token: impl Into<String>) -> Self {
        Self { user: TOKEN_USER.into(), password: token.into(), ..self }
    }

    /// Uses TLS. This edits `host`, so set that first.
    #[must_use]
    pub fn with_tls(self) -> Self {
        Self { host: Address { is_tls: true, ..self.address() }.to_string(), ..self }
    }

    /// Uses TLS and trusts only the certificates in a PEM file. This edits `host`, so set that first.
    #[must_use]
    pub fn with_tls_ca(self, file: &str) -> Self {
        Self { host: Address { is_tls: true, ca_file: Some(file), ..self.address() }.to_string(), ..self }
    }

    pub(crate) fn uses_token(&self) -> bool {
        self.user == TOKEN_USER
    }

    pub(crate) fn address(&self) -> Address<'_> {
        Address::parse(&self.host)
    }

    /// These options for one node. The TLS settings stay the same.
    pub(crate) fn at(&self, authority: &str) -> Self {
        Self { host: Address { authority, ..self.address() }.to_string(), ..self.clone() }
    }
}

impl Default for ConnectOptions {
    fn default() -> Self {
        Self {
            host: "127.0.0.1:6030".into(),
            user: "root".into(),
            password: "taosdata".into(),
            database: String::new(),
            zone: String::new(),
            connect_timeout: Duration::from_secs(5),
            retry: RetryPolicy::default(),
            replicates: false,
        }
    }
}

impl fmt::Debug for ConnectOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, user, database, zone, .. } = self;
        f.debug_struct("ConnectOptions")
            .field("host", host)
            .field("user", user)
            .field("database", database)
            .field("zone", zone)
            .finish_non_exhaustive()
    }
}

/// The parts of [`ConnectOptions::host`].
#[derive(Clone, Copy)]
pub(crate) struct Address<'a> {
    pub is_tls: bool,
    /// The host and an optional port, or several separated by commas.
    pub authority: &'a str,
    pub ca_file: Option<&'a str>,
}

impl<'a> Address<'a> {
    fn parse(host: &'a str) -> Self {
        let Some(rest) = host.strip_prefix(TLS_SCHEME) else {
            return Self { is_tls: false, authority: host, ca_file: None };
        };
        let (authority, ca_file) = rest.split_once(CA_PARAMETER).unzip();
        Self { is_tls: true, authority: authority.unwrap_or(rest).trim_end_matches('/'), ca_file }
    }

    /// The host and optional port of each node. In a TLS list, each may repeat the scheme.
    pub(crate) fn authorities(self) -> impl Iterator<Item = &'a str> {
        self.authority.split(',').map(str::trim).map(move |one| match self.is_tls {
            true => one.strip_prefix(TLS_SCHEME).unwrap_or(one).trim_end_matches('/'),
            false => one,
        })
    }
}

impl fmt::Display for Address<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", if self.is_tls { TLS_SCHEME } else { "" }, self.authority)?;
        self.ca_file.map_or(Ok(()), |file| write!(f, "{CA_PARAMETER}{file}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_address_of_a_list_has_the_same_tls_settings() {
        let hosts = |options: ConnectOptions| -> Vec<String> {
            options.address().authorities().map(|one| options.at(one).host).collect()
        };
        let list = |host: &str| ConnectOptions { host: host.into(), ..ConnectOptions::default() };
        assert_eq!(hosts(list("a:1, [::1]:2,c")), ["a:1", "[::1]:2", "c"]);
        assert_eq!(hosts(list("https://a/,https://b,c")), ["https://a", "https://b", "https://c"]);
        assert_eq!(
            hosts(list("a,b").with_tls_ca("x,y.pem")),
            ["https://a?ca=x,y.pem", "https://b?ca=x,y.pem"]
        );
    }

    #[test]
    fn a_password_is_not_shown() {
        let options = ConnectOptions { password: "hush".into(), ..ConnectOptions::default() };
        assert!(!format!("{options:?}").contains("hush"));
    }
}
