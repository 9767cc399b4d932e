//! Takes a new socket through TLS and the WebSocket upgrade, and reads CONNECT.

use std::future::poll_fn;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use model::{Code, Error};
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use super::packet::{Connect, Frame, Output, Reason, Refusal, Version, connect_version};
use super::refusals::Refused;
use super::socket::{Socket, Transport};
use super::state::State;
use super::{certificate, websocket};

/// The time for CONNECT on a connection that is going to be refused.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(1);
/// The first byte of a TLS connection.
const TLS_HANDSHAKE: u8 = 0x16;
/// The first byte of an MQTT connection.
const CONNECT: u8 = 0x10;

/// What carries the packets of a listener.
pub struct MqttTransport {
    /// `None` for a port without TLS.
    pub tls: Option<watch::Receiver<TlsAcceptor>>,
    /// Whether clients open a WebSocket.
    pub is_websocket: bool,
    /// The web origins, in lower case, whose pages may log in anonymously or by certificate.
    pub allowed_origins: Vec<String>,
}

/// A socket that has just been accepted.
pub(super) struct Accepted {
    pub stream: TcpStream,
    pub address: SocketAddr,
    pub transport: Arc<MqttTransport>,
    pub slot: OwnedSemaphorePermit,
    /// Whether `max_connections` is reached.
    pub is_over_limit: bool,
}

/// A client that has sent CONNECT.
pub(super) struct Greeting {
    pub socket: Socket,
    pub output: Output,
    pub address: SocketAddr,
    /// `None` for a page of a foreign origin, because a browser presents its certificate for any page.
    pub certificate_cn: Option<String>,
    /// The origin of the client's web page, if that is not allowed.
    pub foreign_origin: Option<String>,
    pub connect: Connect,
}

/// Why no CONNECT was read.
enum Failure {
    /// The client closed before its first packet, as a health check does.
    Left,
    /// The label in the metric and the cause, for a connection that cannot carry a CONNACK.
    Transport(&'static str, String),
    Packet(Box<(Refusal, Socket, Output)>),
}

/// Returns `None` if the client has left or was refused.
pub(super) async fn greet(state: &State, accepted: Accepted) -> Option<Greeting> {
    let (client, is_over_limit) = (Refused::at(accepted.address), accepted.is_over_limit);
    let limit_ms = state.settings.connect_timeout_ms;
    let limit = Duration::from_millis(limit_ms.into());
    let limit = if is_over_limit { limit.min(REFUSAL_TIMEOUT) } else { limit };
    let mut awaited = "the first byte";
    let result = timeout(limit, read_greeting(state, accepted, &mut awaited)).await;
    match result {
        Ok(Ok(Greeting { socket, mut output, connect, .. })) if is_over_limit => {
            output.limit(&connect);
            let client = Refused { client_id: Some(&connect.client_id), ..client };
            refuse(state, client, &over_limit(state), socket, output).await;
        }
        Ok(Ok(greeting)) => return Some(greeting),
        Ok(Err(Failure::Left)) => {}
        Ok(Err(Failure::Transport(label, cause))) => state.refusals.record(client, label, &cause),
        Ok(Err(Failure::Packet(refused))) => {
            let (refusal, socket, output) = *refused;
            refuse(state, client, &refusal, socket, output).await;
        }
        Err(_) if is_over_limit => record(state, client, &over_limit(state)),
        Err(_) => {
            let cause = format!("timed out waiting for {awaited}: connect_timeout_ms={limit_ms}");
            state.refusals.record(client, "timeout", &cause);
        }
    }
    None
}

/// Counts and logs a refusal, sends CONNACK if the client's version has a code for it, and closes the connection.
pub(super) async fn refuse(
    state: &State,
    client: Refused<'_>,
    refusal: &Refusal,
    socket: Socket,
    mut output: Output,
) {
    record(state, client, refusal);
    output.refuse(refusal);
    socket.close(output).await;
}

pub(super) fn record(state: &State, client: Refused<'_>, refusal: &Refusal) {
    state.refusals.record(client, refusal.reason.label(), refusal.details());
}

pub(super) fn over_limit(state: &State) -> Refusal {
    let text = format!("max_connections={}", state.settings.max_connections);
    Reason::QuotaExceeded.of(&Error::with(Code::MqttLimit, text))
}

/// Keeps `awaited` at the name of the current step.
async fn read_greeting(
    state: &State,
    accepted: Accepted,
    awaited: &mut &'static str,
) -> Result<Greeting, Failure> {
    let Accepted { stream, address, transport, slot, .. } = accepted;
    check_first_byte(&stream, &transport).await?;
    *awaited = "the TLS handshake";
    let (mut stream, mut certificate_cn) = secure(stream, transport.tls.as_ref()).await?;
    let mut foreign_origin = None;
    if transport.is_websocket {
        *awaited = "the WebSocket upgrade";
        // Boxed, so that the other transports do not pay for its size.
        let upgraded = Box::pin(websocket::upgrade(stream)).await;
        let (frames, headers) =
            upgraded.map_err(|error| Failure::Transport("websocket", error.to_string()))?;
        stream = frames;
        foreign_origin =
            gateway_http::foreign_origin(&headers, &transport.allowed_origins, transport.tls.is_some());
        certificate_cn = certificate_cn.filter(|_| foreign_origin.is_none());
    }
    *awaited = "CONNECT";
    let (mut socket, mut output) =
        (Socket::new(stream, slot, state.memory.clone()), Output::new(Version::V311));
    match read_connect(&mut socket, &mut output, state.settings.max_packet_bytes).await {
        Ok(Some(connect)) => {
            Ok(Greeting { socket, output, address, certificate_cn, foreign_origin, connect })
        }
        Ok(None) => Err(Failure::Left),
        Err(refusal) => Err(Failure::Packet(Box::new((refusal, socket, output)))),
    }
}

/// Recognizes a client that has chosen the wrong port, which the errors of TLS and HTTP would not say.
async fn check_first_byte(stream: &TcpStream, transport: &MqttTransport) -> Result<(), Failure> {
    let mut first = [0];
    if !matches!(stream.peek(&mut first).await, Ok(1)) {
        return Err(Failure::Left);
    }
    let [first] = first;
    match (&transport.tls, transport.is_websocket) {
        (Some(_), _) if first != TLS_HANDSHAKE => Err(Failure::Transport("tls", mismatch("TLS", first))),
        (None, true) if !first.is_ascii_uppercase() => {
            Err(Failure::Transport("websocket", mismatch("a WebSocket without TLS", first)))
        }
        _ => Ok(()),
    }
}

fn mismatch(expected: &str, first: u8) -> String {
    let sent = match first {
        TLS_HANDSHAKE => "a TLS handshake",
        CONNECT => "plain MQTT",
        b'G' => "HTTP, as a WebSocket client does",
        _ => "other bytes",
    };
    format!("this port expects {expected}, but the client sent {sent}: first_byte={first:#04x}")
}

/// Also returns the common name of the client's certificate.
async fn secure(
    stream: TcpStream,
    tls: Option<&watch::Receiver<TlsAcceptor>>,
) -> Result<(Box<dyn Transport>, Option<String>), Failure> {
    let Some(tls) = tls else { return Ok((Box::new(stream), None)) };
    let handshake = Box::pin(tls.borrow().accept(stream));
    let stream = handshake.await;
    let stream =
        stream.map_err(|error| Failure::Transport("tls", format!("the TLS handshake failed: {error}")))?;
    let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
    let name = certificate.and_then(certificate::common_name);
    Ok((Box::new(stream), name))
}

/// Returns `None` if the client leaves without a packet.
async fn read_connect(
    socket: &mut Socket,
    output: &mut Output,
    bytes_max: u32,
) -> Result<Option<Connect>, Refusal> {
    while read_more(socket, bytes_max).await? {
        if let Some(connect) = take_connect(socket, output, bytes_max)? {
            return Ok(Some(connect));
        }
    }
    match socket.take_violation() {
        Some(violation) => Err(violation),
        None if socket.input().is_empty() => Ok(None),
        None => Err(Reason::Malformed.because("the connection ended within CONNECT")),
    }
}

/// Returns false at the end of the stream.
async fn read_more(socket: &mut Socket, bytes_max: u32) -> Result<bool, Refusal> {
    let packet_bytes = Frame::needed_bytes(socket.input(), bytes_max);
    poll_fn(|cx| match socket.poll_read(cx, packet_bytes) {
        Poll::Ready(has_read) => Poll::Ready(Ok(has_read)),
        Poll::Pending => socket.poll_evicted(cx).map(Err),
    })
    .await
}

/// Parses CONNECT once it is complete, and sets the version of `output` as soon as that is known.
fn take_connect(
    socket: &mut Socket,
    output: &mut Output,
    bytes_max: u32,
) -> Result<Option<Connect>, Refusal> {
    if let Some(&first) = socket.input().first().filter(|&&first| first != CONNECT) {
        return Err(Reason::ProtocolError.because(mismatch("an MQTT CONNECT", first)));
    }
    let Some(version) = connect_version(socket.input())? else { return Ok(None) };
    output.version = version;
    let Some(frame) = Frame::first(socket.input(), bytes_max)? else { return Ok(None) };
    let (connect, bytes) = (frame.connect(version)?, frame.bytes);
    socket.consume(bytes);
    Ok(Some(connect))
}
