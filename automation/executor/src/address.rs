//! Host names and `host:port` addresses in settings and configurations.

use model::Result;
use model::fields::Fields;
use tokio_rustls::rustls::pki_types::ServerName;

/// Parses a host name or an IP address, which may be in brackets.
pub(crate) fn host_name(text: &str) -> Option<ServerName<'static>> {
    ServerName::try_from(text.trim_matches(['[', ']']).to_owned()).ok()
}

/// Reads the required member `key` as a [`host_name`].
pub(crate) fn host(fields: &mut Fields, key: &str) -> Result<ServerName<'static>> {
    host_name(&fields.required_text(key)?).ok_or_else(|| {
        fields.invalid(key, "must be a host name or an IP address, without a scheme or a port")
    })
}

/// `host:port`
pub(crate) fn address(host: &ServerName<'_>, port: u16) -> String {
    let host = host.to_str();
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}
