//! Opens the first channel to a server, and explains why that fails.

use std::error::Error as StdError;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use model::{Code, Error, Result};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::rustls::client::danger::ServerCertVerifier;
use tonic::transport::{Channel, Endpoint};

use crate::address::Address;
use crate::channels::{CONNECTION_WINDOW_BYTES, STREAM_WINDOW_BYTES};
use crate::settings::ConnectionSettings;
use crate::tls;

const DEFAULT_PORT: u16 = 6030;
/// A peer that vanished without a word is noticed after these two.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(10);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(5);
/// The server makes a system call for each HTTP/2 frame, so the default of 16 KiB is slow. Much larger frames would take
/// longer than the keep-alive allows on a slow link.
const FRAME_BYTES_MAX: u32 = 256 << 10;
const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const TLS_ALERT: u8 = 0x15;

/// The endpoint of `HOST:PORT`, with TLS if there is a `verifier`.
pub fn endpoint_for(address: &str, verifier: Option<Arc<dyn ServerCertVerifier>>) -> Result<Endpoint> {
    configure(&ConnectionSettings { tls: verifier.is_some(), ..ConnectionSettings::new(address) }, verifier)
}

/// The endpoint of the single address in `settings`, with its TLS settings. `verifier` replaces their CA file.
pub(crate) fn configure(
    settings: &ConnectionSettings,
    verifier: Option<Arc<dyn ServerCertVerifier>>,
) -> Result<Endpoint> {
    let endpoint = endpoint(settings)?;
    let Address { is_tls: true, ca_file, .. } = settings.address() else { return Ok(endpoint) };
    let name = host_and_port(&endpoint).0.split('%').next().unwrap_or_default().to_owned();
    tls::configure(endpoint, &name, verifier, ca_file, settings.connect_timeout)
}

/// Connects eagerly, so that a wrong address fails here. Channels reconnect by themselves later.
pub(crate) async fn connect(endpoint: &Endpoint, settings: &ConnectionSettings) -> Result<Channel> {
    match endpoint.connect().await {
        Ok(channel) => Ok(channel),
        Err(error) => {
            let (why, hint) = unreachable(endpoint, &error).await;
            Err(Error::with(Code::Unreachable, format!("host={}: {why}", settings.address()))
                .hint(hint)
                .caused_by(error))
        }
    }
}

/// The error for a port that accepted the connection but did not answer the login.
pub(crate) async fn no_answer(settings: &ConnectionSettings) -> Error {
    let probe = async {
        let endpoint = endpoint(settings).ok().filter(|_| !settings.address().is_tls)?;
        let mut socket = TcpStream::connect(host_and_port(&endpoint)).await.ok()?;
        socket.write_all(HTTP2_PREFACE).await.ok()?;
        socket.read_u8().await.ok()
    };
    let (why, hint) = match tokio::time::timeout(settings.connect_timeout, probe).await {
        Ok(Some(TLS_ALERT)) => ("the server requires TLS", "pass --tls, or write https://HOST:PORT"),
        _ => (
            "the port is open, but no Tidemark server answers",
            "retry if the server is restarting, or use the gRPC address that `tidemark serve` prints",
        ),
    };
    Error::with(Code::Unreachable, format!("host={}: {why}", settings.address())).hint(hint)
}

fn host_and_port(endpoint: &Endpoint) -> (&str, u16) {
    let uri = endpoint.uri();
    (uri.host().unwrap_or_default().trim_matches(['[', ']']), uri.port_u16().unwrap_or_default())
}

/// Why there is no connection, and what helps.
async fn unreachable(endpoint: &Endpoint, error: &tonic::transport::Error) -> (String, &'static str) {
    if let Err(unknown) = tokio::net::lookup_host(host_and_port(endpoint)).await {
        return (
            format!("the host name cannot be resolved ({unknown})"),
            "check the spelling of the host, or give its address",
        );
    }
    let causes = std::iter::successors(Some(error as &dyn StdError), |&error| error.source());
    let io_error = causes.filter_map(|cause| cause.downcast_ref::<io::Error>()).last();
    if let Some(explained) = io_error.and_then(tls::explain) {
        return explained;
    }
    let (why, cure) = match io_error.map(io::Error::kind) {
        Some(io::ErrorKind::ConnectionRefused) => {
            ("connection refused", "nothing listens there: start `tidemark serve`, or check host and port")
        }
        Some(io::ErrorKind::TimedOut) => {
            ("connection timed out", "check host and port, and that no firewall is in between")
        }
        Some(io::ErrorKind::HostUnreachable | io::ErrorKind::NetworkUnreachable) => {
            ("no route to host", "check the address and this machine's network")
        }
        _ if endpoint.uri().scheme_str() == Some("https") => {
            ("the server did not complete the TLS handshake", tls::PLAIN_SERVER_HINT)
        }
        _ => ("connection failed", Code::Unreachable.help()),
    };
    (why.to_owned(), cure)
}

fn endpoint(settings: &ConnectionSettings) -> Result<Endpoint> {
    let wrong = || {
        Error::with(Code::InvalidParameters, format!("host={}", settings.address()))
            .hint("write HOST:PORT, such as 127.0.0.1:6030 or [::1]:6030, or https://HOST:PORT for TLS; separate several with commas")
    };
    let Address { is_tls, authority, .. } = settings.address();
    if authority.contains("://") || authority.contains('?') {
        return Err(wrong());
    }
    let bare_v6 = authority.matches(':').count() > 1 && !authority.contains(']');
    let address = match (bare_v6, authority.rsplit_once(':')) {
        (true, _) => format!("[{authority}]:{DEFAULT_PORT}"),
        (false, Some((_, port))) if !port.contains(']') => authority.to_owned(),
        _ => format!("{authority}:{DEFAULT_PORT}"),
    };
    let scheme = if is_tls { "https" } else { "http" };
    let endpoint =
        Endpoint::from_shared(format!("{scheme}://{address}")).map_err(|e| wrong().caused_by(e))?;
    if endpoint.uri().host().is_none_or(str::is_empty) || endpoint.uri().port_u16().is_none() {
        return Err(wrong());
    }
    Ok(endpoint
        .connect_timeout(settings.connect_timeout)
        .tcp_nodelay(true)
        .max_frame_size(FRAME_BYTES_MAX)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
        .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
        .keep_alive_while_idle(true))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn uri(host: &str) -> Option<String> {
        endpoint(&ConnectionSettings::new(host)).ok().map(|e| e.uri().to_string())
    }

    #[test]
    fn the_port_may_be_left_out() {
        assert_eq!(uri("db.example").as_deref(), Some("http://db.example:6030/"));
        assert_eq!(uri("db.example:7000").as_deref(), Some("http://db.example:7000/"));
        assert_eq!(uri("[::1]:7000").as_deref(), Some("http://[::1]:7000/"));
        assert_eq!(uri("::1").as_deref(), Some("http://[::1]:6030/"));
        assert_eq!(uri("[::1]").as_deref(), Some("http://[::1]:6030/"));
        assert_eq!(uri("https://db/?ca=a:b").as_deref(), Some("https://db:6030/"));
        for bad in
            ["", "a b", ":", "db:port", "http://db:6030", "https://", "db:1?ca=f", "https://db:1?cafile=f"]
        {
            assert_eq!(uri(bad), None, "{bad:?}");
        }
    }
}
