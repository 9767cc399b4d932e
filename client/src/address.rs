//! Server addresses and their text form: `HOST:PORT` or `https://HOST:PORT?ca=FILE`.

use std::fmt;
use std::path::Path;

const TLS_SCHEME: &str = "https://";
const CA_PARAMETER: &str = "?ca=";

/// One or more servers, and how TLS is used with them.
#[derive(Clone, Copy)]
pub(crate) struct Address<'a> {
    pub is_tls: bool,
    /// The host and an optional port, or several separated by commas.
    pub authority: &'a str,
    pub ca_file: Option<&'a Path>,
}

impl<'a> Address<'a> {
    pub(crate) fn parse(host: &'a str) -> Self {
        if host.starts_with(TLS_SCHEME) {
            return Self::parse_tls(host);
        }
        Self { is_tls: false, authority: host, ca_file: None }
    }

    /// Parses an address for which TLS is on, whether or not it has the scheme.
    pub(crate) fn parse_tls(host: &'a str) -> Self {
        let rest = host.strip_prefix(TLS_SCHEME).unwrap_or(host);
        let (authority, ca_file) = rest.split_once(CA_PARAMETER).unzip();
        let authority = authority.unwrap_or(rest).trim_end_matches('/');
        Self { is_tls: true, authority, ca_file: ca_file.map(Path::new) }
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
        self.ca_file.map_or(Ok(()), |file| write!(f, "{CA_PARAMETER}{}", file.display()))
    }
}
