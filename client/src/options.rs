//! The connection options of earlier releases.
//!
//! Programs build [`ConnectOptions`] as a struct literal, so it cannot gain fields. TLS settings are part of `host`, and
//! an API token takes the place of the password. New settings go into [`ConnectionSettings`].

use std::fmt;
use std::path::Path;
use std::time::Duration;

use crate::address::Address;
use crate::retry::RetryPolicy;
use crate::settings::ConnectionSettings;

/// Marks the password as an API token. It is too long to be a user's name.
const TOKEN_USER: &str = "(the user of the API token)";

/// Server address, credentials and session settings, as earlier releases defined them.
///
/// Prefer [`ConnectionSettings`], which has fields for TLS and the API token. This type converts into it.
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
    /// Time zone of timestamps without an offset, such as `UTC`, `+08:00` or `Europe/Berlin`. Empty for the
    /// server's zone, which is UTC by default.
    pub zone: String,
    /// Timeout of one connection attempt.
    pub connect_timeout: Duration,
    /// How calls are retried while the server is unreachable. Opening the connection is not retried.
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
        let ca_file = Some(Path::new(file));
        Self { host: Address { is_tls: true, ca_file, ..self.address() }.to_string(), ..self }
    }

    pub(crate) fn address(&self) -> Address<'_> {
        Address::parse(&self.host)
    }

    /// Not a `From` implementation, because a second one could break type inference in existing programs.
    pub(crate) fn from_settings(settings: ConnectionSettings) -> Self {
        let options = Self {
            host: settings.address().to_string(),
            user: settings.user,
            password: settings.password,
            database: settings.database,
            zone: settings.zone,
            connect_timeout: settings.connect_timeout,
            retry: settings.retry,
            replicates: settings.replicates,
        };
        match settings.token {
            Some(token) => options.with_token(token),
            None => options,
        }
    }
}

impl From<ConnectOptions> for ConnectionSettings {
    fn from(options: ConnectOptions) -> Self {
        let ConnectOptions { host, user, password, database, zone, connect_timeout, retry, replicates } =
            options;
        let address = Address::parse(&host);
        let (user, password, token) = match user == TOKEN_USER {
            true => (String::new(), String::new(), Some(password)),
            false => (user, password, None),
        };
        Self {
            host: address.authority.to_owned(),
            tls: address.is_tls,
            tls_ca_file: address.ca_file.map(Path::to_owned),
            user,
            password,
            token,
            database,
            zone,
            connect_timeout,
            retry,
            replicates,
        }
    }
}

impl Default for ConnectOptions {
    fn default() -> Self {
        Self::from_settings(ConnectionSettings::default())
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tls_and_the_token_convert_into_fields_and_back() {
        let options = ConnectOptions { host: "a,b".into(), ..ConnectOptions::default() };
        let options = options.with_tls_ca("x,y.pem").with_token("s3cret");
        let settings = ConnectionSettings::from(options.clone());
        assert_eq!((settings.host.as_str(), settings.tls), ("a,b", true));
        assert_eq!(settings.tls_ca_file, Some("x,y.pem".into()));
        assert_eq!((settings.token.as_deref(), settings.password.as_str()), (Some("s3cret"), ""));
        let back = ConnectOptions::from_settings(settings);
        assert_eq!((back.host, back.user, back.password), (options.host, options.user, options.password));
    }

    #[test]
    fn a_password_is_not_shown() {
        let options = ConnectOptions { password: "hush".into(), ..ConnectOptions::default() };
        assert!(!format!("{options:?}").contains("hush"));
    }
}
