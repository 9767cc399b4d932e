//! Where a server is, and the guarded TCP or TLS stream to it.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use model::Result;
use model::fields::Fields;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;

use super::failure::Failure;
use crate::Settings;
use crate::address::{address, host};
use crate::sink::address_guard::{AddressGuard, LocalAddress};
use crate::sink::credentials::{Credentials, user_and_password};
use crate::sink::tls::{Refusal, TlsOptions};
use crate::sink_context::Context;

const DAY_SEC: u32 = 86_400;
const STALL_TIMEOUT_MIN: Duration = Duration::from_secs(10);
/// The most of a server's text that an error quotes.
const CAUSE_CHARS_MAX: usize = 500;

pub(in crate::sink) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// How to reach a server and log in. It has no `Debug`, because it holds secrets.
#[derive(Clone)]
pub(in crate::sink) struct Endpoint {
    host: ServerName<'static>,
    port: u16,
    tls: Option<TlsOptions>,
    connect_timeout: Duration,
    pub user_and_password: Option<(String, String)>,
    /// A server that answers nothing for this long is unavailable. By default that is noticed before the pack times out.
    pub stall_timeout: Duration,
}

/// Opens streams to an endpoint.
pub(in crate::sink) struct Connector {
    endpoint: Endpoint,
    tls: Option<TlsConnector>,
    guard: AddressGuard,
}

impl Endpoint {
    /// `default_port` is told whether TLS is used. `default_user` is for a password without a user name.
    pub(in crate::sink) fn parse(
        fields: &mut Fields,
        context: &Context<'_>,
        default_port: fn(bool) -> u16,
        default_user: Option<&str>,
    ) -> Result<Self> {
        let host = host(fields, "host")?;
        let port = fields.integer("port", 1..=u16::MAX.into())?.and_then(|port| u16::try_from(port).ok());
        let Credentials { login, tls } =
            fields.object("credentials", |fields| Credentials::parse_for_broker(fields, default_user))?;
        let is_tls = fields.boolean("ssl")?.unwrap_or(false);
        if tls.is_set() && !is_tls {
            return Err(fields.invalid("ssl", "must be true if credentials has a certificate"));
        }
        let timeout_sec = fields.integer("connectTimeoutSec", 1..=DAY_SEC)?.unwrap_or(10);
        Ok(Self {
            host,
            port: port.unwrap_or_else(|| default_port(is_tls)),
            tls: is_tls.then_some(tls),
            connect_timeout: Duration::from_secs(timeout_sec.into()),
            user_and_password: login.map(|login| user_and_password(fields, login)).transpose()?,
            stall_timeout: context.delivery.pack_timeout.mul_f64(0.9).max(STALL_TIMEOUT_MIN),
        })
    }
}

impl Connector {
    /// May block to read the system's CA certificates.
    pub(in crate::sink) fn new(endpoint: &Endpoint, settings: &Settings) -> Result<Self> {
        let limits = &settings.integrations;
        let tls = endpoint.tls.as_ref().map(TlsOptions::client_config).transpose()?;
        let limit = Duration::from_secs(limits.connection_timeout_sec.max(1));
        Ok(Self {
            endpoint: Endpoint { connect_timeout: endpoint.connect_timeout.min(limit), ..endpoint.clone() },
            tls: tls.map(|tls| TlsConnector::from(Arc::new(tls))),
            guard: AddressGuard { allows_local: limits.allow_local_network_hosts },
        })
    }

    pub(in crate::sink) fn has_client_certificate(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.config().client_auth_cert_resolver.has_certs())
    }

    /// Covers the DNS lookup, TCP, TLS and the login together.
    pub(super) const fn timeout(&self) -> Duration {
        self.endpoint.connect_timeout
    }

    /// The details of an error. `cause` must not quote the answer to a login, which can echo the password. Nothing is masked,
    /// because a gap in a text that is known would spell the password.
    pub(super) fn describe(&self, cause: &str) -> String {
        let cause = String::from_iter(cause.chars().take(CAUSE_CHARS_MAX)).replace(char::is_control, " ");
        format!("address={} cause={cause}", address(&self.endpoint.host, self.endpoint.port))
    }

    pub(super) async fn connect(&self) -> Result<Box<dyn Stream>, Failure> {
        let tcp = self.open_tcp().await?;
        let Some(tls) = &self.tls else { return Ok(Box::new(tcp)) };
        match tls.connect(self.endpoint.host.clone(), tcp).await {
            Ok(stream) => Ok(Box::new(stream)),
            Err(error) => Err(match Refusal::within(&error) {
                Some(refusal) => Failure::Unavailable { cause: refusal.to_string(), hint: refusal.remedy },
                None => Failure::Lost(format!("TLS failed: {error}")),
            }),
        }
    }

    async fn open_tcp(&self) -> Result<TcpStream, Failure> {
        let addresses = self.guard.resolve(&self.endpoint.host.to_str()).await.map_err(|error| {
            let hint = if error.is::<LocalAddress>() { "choose another host" } else { "check host" };
            Failure::Unavailable { cause: error.to_string(), hint }
        })?;
        // Each address gets a share of the time, so that a silent one does not use it all.
        let share = self.timeout() / u32::try_from(addresses.len().max(1)).unwrap_or(u32::MAX);
        let mut last = "the host has no address".to_owned();
        for address in addresses {
            let connecting = async {
                let stream = TcpStream::connect(SocketAddr::new(address.ip(), self.endpoint.port)).await?;
                stream.set_nodelay(true).map(|()| stream)
            };
            last = match tokio::time::timeout(share, connecting).await {
                Ok(Ok(stream)) => return Ok(stream),
                Ok(Err(error)) => error.to_string(),
                Err(_) => format!("no connection within {} ms", share.as_millis()),
            };
        }
        Err(Failure::Lost(last))
    }
}
