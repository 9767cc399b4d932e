//! Connects to a broker, and moves bytes between the socket and the session.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use model::{Code, Error};
use mqtt_protocol_core::mqtt::common::Cursor;
use mqtt_protocol_core::mqtt::connection::PacketBuildResult;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, WriteHalf};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, MissedTickBehavior};
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;
use tower::BoxError;

use super::config::Broker;
use super::packet::{DISCONNECT, Limits, Reply, Version};
use super::session::{self, Request, Session};
use crate::Settings;
use crate::sink::address_guard::AddressGuard;

const READ_BYTES: usize = 16 << 10;
/// The resolution of the session's timers.
const TICK: Duration = Duration::from_millis(250);
/// How long the broker has to close the connection after DISCONNECT.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// How to reach the broker.
#[derive(Clone)]
pub(crate) struct Connector {
    pub host: ServerName<'static>,
    pub port: u16,
    pub tls: Option<TlsConnector>,
    pub guard: AddressGuard,
    /// Covers the DNS lookup, TCP, TLS and CONNACK together.
    pub timeout: Duration,
    pub version: Version,
}

/// A connection that the broker has accepted.
pub(crate) struct Connection {
    pub stream: Box<dyn Stream>,
    pub is_session_present: bool,
    limits: Limits,
}

/// The task that owns the connection.
pub(super) struct Driver {
    pub connector: Connector,
    /// The encoded CONNECT.
    pub connect: Vec<u8>,
    pub keep_alive_sec: u16,
    /// `None` never reconnects.
    pub reconnect_period: Option<Duration>,
    pub session: Session,
    pub requests: mpsc::Receiver<Vec<Request>>,
    pub disconnected: watch::Sender<Option<Error>>,
}

impl Connector {
    /// May block to read the system's CA certificates.
    pub(crate) fn new(broker: &Broker, settings: &Settings) -> model::Result<Self> {
        let limits = &settings.integrations;
        let tls = broker.tls.as_ref().map(|tls| tls.client_config()).transpose()?;
        Ok(Self {
            host: broker.host.clone(),
            port: broker.port,
            tls: tls.map(|tls| TlsConnector::from(Arc::new(tls))),
            guard: AddressGuard { allows_local: limits.allow_local_network_hosts },
            timeout: broker.connect_timeout.min(Duration::from_secs(limits.connection_timeout_sec)),
            version: broker.version,
        })
    }

    /// `host:port`
    pub(crate) fn address(&self) -> String {
        crate::address::address(&self.host, self.port)
    }

    /// The error for a message that was not delivered.
    pub(super) fn failed(&self, cause: &str) -> Error {
        Error::with(Code::DeliveryFailed, format_args!("address={} cause={cause}", self.address()))
    }

    /// The error for a broker that cannot be used.
    pub(crate) fn unreachable(&self, cause: &str) -> Error {
        let text = format!("no connection to the MQTT broker: address={} cause={cause}", self.address());
        Error::text(Code::DeliveryFailed, text).hint("check the broker, its address and the credentials")
    }

    /// Opens a connection and sends `connect`.
    pub(crate) async fn connect(&self, connect: &[u8]) -> Result<Connection, String> {
        match tokio::time::timeout(self.timeout, self.handshake(connect)).await {
            Ok(connection) => connection.map_err(|error| error.to_string()),
            Err(_) => Err(format!("no connection within {} ms", self.timeout.as_millis())),
        }
    }

    async fn handshake(&self, connect: &[u8]) -> Result<Connection, BoxError> {
        let tcp = self.open_tcp().await?;
        tcp.set_nodelay(true)?;
        let mut stream: Box<dyn Stream> = match &self.tls {
            Some(tls) => Box::new(tls.connect(self.host.clone(), tcp).await?),
            None => Box::new(tcp),
        };
        stream.write_all(connect).await?;
        stream.flush().await?;
        let not_mqtt = |error| format!("the reply to CONNECT is invalid: {error}; check port and ssl");
        // It reads single bytes, so that the packets after CONNACK stay in the socket.
        let (mut decoder, mut byte) = (session::decoder(), [0]);
        let packet = loop {
            if stream.read(&mut byte).await? == 0 {
                return Err("the broker closed the connection before CONNACK; check port and ssl".into());
            }
            match decoder.feed(&mut Cursor::new(byte.as_slice())) {
                PacketBuildResult::Complete(packet) => break packet,
                PacketBuildResult::Incomplete => {}
                PacketBuildResult::Error(error) => return Err(not_mqtt(error).into()),
            }
        };
        match self.version.reply(&packet).map_err(not_mqtt)? {
            Reply::Connack(Ok(limits)) => {
                let is_session_present = packet.data_as_slice().first().is_some_and(|flags| flags & 1 == 1);
                Ok(Connection { stream, is_session_present, limits })
            }
            Reply::Connack(Err(reason)) => Err(format!("CONNACK {reason}").into()),
            _ => Err("the reply to CONNECT is not CONNACK".into()),
        }
    }

    async fn open_tcp(&self) -> Result<TcpStream, BoxError> {
        let addresses = self.guard.resolve(&self.host.to_str()).await?;
        // Each address gets a share of the time, so that a silent one does not use it all.
        let share = self.timeout / u32::try_from(addresses.len().max(1)).unwrap_or(u32::MAX);
        let mut last: BoxError = "the host has no address".into();
        for address in addresses {
            let connecting = TcpStream::connect(SocketAddr::new(address.ip(), self.port));
            last = match tokio::time::timeout(share, connecting).await {
                Ok(Ok(stream)) => return Ok(stream),
                Ok(Err(error)) => error.into(),
                Err(_) => format!("no connection within {} ms", share.as_millis()).into(),
            };
        }
        Err(last)
    }
}

impl Connection {
    /// The broker's choice, or else the client's. `None` turns the pings off.
    pub(crate) fn keep_alive(&self, broker: &Broker) -> Option<Duration> {
        let seconds = self.limits.keep_alive_sec.unwrap_or(broker.keep_alive_sec);
        (seconds > 0).then(|| Duration::from_secs(seconds.into()))
    }

    /// Sends `unwritten` and DISCONNECT. It then reads to the end, because closing a socket with unread input can
    /// discard output.
    pub(crate) async fn close(mut self, unwritten: &[u8]) {
        let closing = async {
            self.stream.write_all(&[unwritten, &DISCONNECT].concat()).await?;
            self.stream.shutdown().await?;
            tokio::io::copy(&mut self.stream, &mut tokio::io::sink()).await
        };
        drop(tokio::time::timeout(CLOSE_TIMEOUT, closing).await);
    }
}

impl Driver {
    /// Runs until all senders of `requests` are dropped.
    pub(super) async fn run(mut self, mut connection: Connection) {
        loop {
            self.session.connected(connection.limits, self.keep_alive_sec, Instant::now());
            let cause = match self.exchange(&mut connection.stream).await {
                Ok(unwritten) => return connection.close(&unwritten).await,
                Err(cause) => cause,
            };
            drop(connection);
            self.disconnected.send_replace(Some(self.connector.unreachable(&cause)));
            self.session.disconnected();
            let Some(next) = self.reconnect().await else { return };
            self.disconnected.send_replace(None);
            connection = next;
        }
    }

    /// Reads while it writes, so that neither side can block the other. Returns the rest of a partial write when the
    /// sink is closed.
    async fn exchange(&mut self, stream: &mut Box<dyn Stream>) -> Result<Vec<u8>, String> {
        let (mut reader, mut writer) = tokio::io::split(stream);
        let (mut input, mut output, mut written) = (vec![0; READ_BYTES], Vec::new(), 0);
        let mut ticks = tokio::time::interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            if output.is_empty() {
                self.session.fill(&mut output, Instant::now());
            }
            let unwritten = output.get(written..).unwrap_or_default();
            tokio::select! {
                biased;
                _ = ticks.tick() => self.session.tick(Instant::now())?,
                requests = self.requests.recv() => match requests {
                    Some(mut requests) => {
                        // Each `enqueue` scans the session's queue, so it takes all that are waiting.
                        let waiting = self.requests.len();
                        requests.extend((0..waiting).map_while(|_| self.requests.try_recv().ok()).flatten());
                        self.session.enqueue(requests);
                    }
                    None => return Ok(unwritten.to_vec()),
                },
                count = reader.read(&mut input) => match count.map_err(|error| error.to_string())? {
                    0 => return Err("the broker closed the connection".to_owned()),
                    count => self.session.receive(input.get(..count).unwrap_or_default(), Instant::now())?,
                },
                count = write_or_flush(&mut writer, unwritten), if !output.is_empty() => {
                    match count.map_err(|error| error.to_string())? {
                        Some(count) => written += count,
                        None => {
                            output.clear();
                            written = 0;
                            self.session.flushed(Instant::now());
                        }
                    }
                }
            }
        }
    }

    /// Returns `None` if the sink is closed first.
    async fn reconnect(&mut self) -> Option<Connection> {
        let connecting = async {
            let Some(period) = self.reconnect_period else { return std::future::pending().await };
            loop {
                tokio::time::sleep(period).await;
                match self.connector.connect(&self.connect).await {
                    Ok(connection) => return connection,
                    Err(cause) => {
                        drop(self.disconnected.send_replace(Some(self.connector.unreachable(&cause))))
                    }
                }
            }
        };
        let mut connecting = std::pin::pin!(connecting);
        loop {
            tokio::select! {
                biased;
                requests = self.requests.recv() => self.session.enqueue(requests?),
                connection = &mut connecting => return Some(connection),
            }
        }
    }
}

/// Returns the count of bytes written, or `None` after flushing if there is nothing to write. It is cancel-safe.
pub(crate) async fn write_or_flush(
    writer: &mut WriteHalf<impl Stream>,
    bytes: &[u8],
) -> std::io::Result<Option<usize>> {
    if bytes.is_empty() {
        return writer.flush().await.map(|()| None);
    }
    match writer.write(bytes).await? {
        0 => Err(std::io::ErrorKind::WriteZero.into()),
        count => Ok(Some(count)),
    }
}
