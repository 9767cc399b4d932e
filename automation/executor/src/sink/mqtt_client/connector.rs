//! Connects to a broker: DNS, TCP, TLS, CONNECT and CONNACK.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use model::{Code, Error};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tower::BoxError;

use super::broker::Broker;
use super::connection::{Connection, Stream};
use super::decode::{Decoder, Reply};
use super::encode;
use crate::Settings;
use crate::sink::address_guard::AddressGuard;

#[derive(Clone)]
pub(crate) struct Connector {
    pub broker: Broker,
    /// Covers the DNS lookup, TCP, TLS and CONNACK together.
    pub timeout: Duration,
    tls: Option<TlsConnector>,
    guard: AddressGuard,
}

impl Connector {
    /// May block to read the system's CA certificates.
    pub(crate) fn new(broker: &Broker, settings: &Settings) -> model::Result<Self> {
        let limits = &settings.integrations;
        let tls = broker.tls.as_ref().map(|tls| tls.client_config()).transpose()?;
        Ok(Self {
            broker: broker.clone(),
            tls: tls.map(|tls| TlsConnector::from(Arc::new(tls))),
            guard: AddressGuard { allows_local: limits.allow_local_network_hosts },
            timeout: broker.connect_timeout.min(Duration::from_secs(limits.connection_timeout_sec)),
        })
    }

    /// `host:port`
    pub(crate) fn address(&self) -> String {
        crate::address::address(&self.broker.host, self.broker.port)
    }

    /// The error for a message that was not delivered.
    pub(crate) fn failed(&self, cause: &str) -> Error {
        Error::with(Code::DeliveryFailed, format_args!("address={} cause={cause}", self.address()))
    }

    /// The error of a connection check.
    pub(crate) fn check_failed(&self, cause: &str) -> Error {
        Error::with(Code::ConnectionCheck, format_args!("address={} cause={cause}", self.address()))
    }

    /// The error for a broker that cannot be used.
    pub(crate) fn unreachable(&self, cause: &str) -> Error {
        let text = format!("no connection to the MQTT broker: address={} cause={cause}", self.address());
        Error::text(Code::DeliveryFailed, text).hint("check the broker, its address and the credentials")
    }

    /// Starts a clean session, which replaces any other of `client_id` and ends with its connection.
    pub(crate) async fn connect(&self, client_id: &str) -> Result<Connection, String> {
        self.open(client_id, false).await
    }

    /// Resumes or starts a session that never expires.
    pub(crate) async fn connect_persistent(&self, client_id: &str) -> Result<Connection, String> {
        self.open(client_id, true).await
    }

    async fn open(&self, client_id: &str, is_persistent: bool) -> Result<Connection, String> {
        let connect =
            encode::connect(&self.broker, client_id, is_persistent).map_err(|error| error.to_string())?;
        match tokio::time::timeout(self.timeout, self.handshake(&connect)).await {
            Ok(connection) => connection.map_err(|error| error.to_string()),
            Err(_) => Err(format!("no connection within {} ms", self.timeout.as_millis())),
        }
    }

    async fn handshake(&self, connect: &[u8]) -> Result<Connection, BoxError> {
        let tcp = self.open_tcp().await?;
        tcp.set_nodelay(true)?;
        let mut stream: Box<dyn Stream> = match &self.tls {
            Some(tls) => Box::new(tls.connect(self.broker.host.clone(), tcp).await?),
            None => Box::new(tcp),
        };
        stream.write_all(connect).await?;
        stream.flush().await?;
        let not_mqtt = |error| format!("the reply to CONNECT is invalid: {error}; check port and ssl");
        // It reads single bytes, so that the packets after CONNACK stay in the socket.
        let (mut decoder, mut byte) = (Decoder::default(), [0]);
        let reply = loop {
            if stream.read(&mut byte).await? == 0 {
                return Err("the broker closed the connection before CONNACK; check port and ssl".into());
            }
            decoder.receive(&byte);
            if let Some(reply) = decoder.next_reply(self.broker.version).map_err(not_mqtt)? {
                break reply;
            }
        };
        match reply {
            Reply::Connack { limits, is_session_present } => {
                let limits = limits.map_err(|reason| format!("CONNACK {reason}"))?;
                Ok(Connection::new(stream, is_session_present, limits, self.broker.keep_alive_sec))
            }
            _ => Err("the reply to CONNECT is not CONNACK".into()),
        }
    }

    async fn open_tcp(&self) -> Result<TcpStream, BoxError> {
        let addresses = self.guard.resolve(&self.broker.host.to_str()).await?;
        // Each address gets a share of the time, so that a silent one does not use it all.
        let share = self.timeout / u32::try_from(addresses.len().max(1)).unwrap_or(u32::MAX);
        let mut last: BoxError = "the host has no address".into();
        for address in addresses {
            let connecting = TcpStream::connect(SocketAddr::new(address.ip(), self.broker.port));
            last = match tokio::time::timeout(share, connecting).await {
                Ok(Ok(stream)) => return Ok(stream),
                Ok(Err(error)) => error.into(),
                Err(_) => format!("no connection within {} ms", share.as_millis()).into(),
            };
        }
        Err(last)
    }
}
