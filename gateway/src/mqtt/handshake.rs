//! Takes a new socket through TLS, CONNECT and the login.

use std::future::poll_fn;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use model::mqtt::{Message, Properties};
use model::{Code, Error, ErrorKind};
use rand::Rng as _;
use routing::relay::Relayed;
use services::{MqttClient, MqttLogin};
use tokio::net::TcpStream;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsAcceptor;

use super::connection::Connection;
use super::hub::{ClientKey, Registration};
use super::mailbox::Mailbox;
use super::packet::{Connect, Frame, Grant, Output, Reason, Refusal, Version, connect_version};
use super::session::{Session, Terms};
use super::socket::{Socket, Transport};
use super::state::{Peer, State};
use super::subscriptions::Subscriptions;
use super::writes::Writes;
use super::{certificate, presence, will};

/// The time for CONNECT on a connection that is going to be refused.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(1);

/// A socket that has just been accepted.
pub(super) struct Accepted {
    pub stream: TcpStream,
    pub address: SocketAddr,
    pub tls: Option<TlsAcceptor>,
    pub slot: OwnedSemaphorePermit,
    /// Whether `max_connections` is reached.
    pub is_over_limit: bool,
}

/// A client that has sent its first packet.
struct Greeting {
    socket: Socket,
    output: Output,
    certificate_cn: Option<String>,
    connect: Result<Connect, Refusal>,
}

/// Returns `None` if the client has left or was refused.
pub(super) async fn handshake(state: Arc<State>, accepted: Accepted) -> Option<Box<Connection>> {
    let (address, is_over_limit) = (accepted.address, accepted.is_over_limit);
    let limit = Duration::from_millis(state.settings.connect_timeout_ms.into());
    let limit = if is_over_limit { limit.min(REFUSAL_TIMEOUT) } else { limit };
    let greeting = timeout(limit, greeting(accepted, state.settings.max_packet_bytes)).await;
    let Greeting { socket, mut output, certificate_cn, connect } = greeting.ok()??;
    let admitted = match connect {
        Ok(_) if is_over_limit => {
            let text = format!("max_connections={}", state.settings.max_connections);
            Err(Reason::QuotaExceeded.of(&Error::with(Code::MqttLimit, text)))
        }
        Ok(connect) => {
            output.limit(&connect);
            let peer = admit(&state, address, &connect, output.version, certificate_cn.as_deref()).await;
            peer.map(|peer| (peer, connect))
        }
        Err(refusal) => Err(refusal),
    };
    match admitted {
        Ok((peer, connect)) => Some(open(state, peer, connect, socket, output, certificate_cn).await),
        Err(refusal) => {
            let reason = refusal.reason.label();
            metrics::counter!("tidemark_mqtt_refused_connections_total", "reason" => reason).increment(1);
            if refusal.reason == Reason::Unavailable && state.may_log_about(&address.ip().to_string()) {
                tracing::warn!(peer = %address, reason = refusal.details(), "MQTT login failed");
            } else {
                tracing::debug!(peer = %address, reason = refusal.details(), "MQTT connection refused");
            }
            output.refuse(&refusal);
            socket.close(output.bytes).await;
            None
        }
    }
}

async fn greeting(accepted: Accepted, packet_bytes_max: u32) -> Option<Greeting> {
    let Accepted { stream, address, tls, slot, .. } = accepted;
    let (transport, certificate_cn): (Box<dyn Transport>, _) = match tls {
        None => (Box::new(stream), None),
        Some(tls) => {
            let failed = |error: &_| tracing::debug!(peer = %address, %error, "MQTT TLS handshake failed");
            let stream = Box::pin(tls.accept(stream)).await.inspect_err(failed).ok()?;
            let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
            let name = certificate.and_then(certificate::common_name);
            (Box::new(stream), name)
        }
    };
    let (mut socket, mut output) = (Socket::new(transport, slot), Output::new(Version::V311));
    loop {
        if let Some(connect) = take_connect(&mut socket, &mut output, packet_bytes_max).transpose() {
            return Some(Greeting { socket, output, certificate_cn, connect });
        }
        if !poll_fn(|cx| socket.poll_read(cx)).await {
            return None;
        }
    }
}

/// Parses CONNECT once it is complete, and sets the version of `output` as soon as that is known.
fn take_connect(
    socket: &mut Socket,
    output: &mut Output,
    bytes_max: u32,
) -> Result<Option<Connect>, Refusal> {
    let Some(version) = connect_version(socket.input())? else { return Ok(None) };
    output.version = version;
    let Some(frame) = Frame::first(socket.input(), bytes_max)? else { return Ok(None) };
    let (connect, bytes) = (frame.connect(version)?, frame.bytes);
    socket.consume(bytes);
    Ok(Some(connect))
}

async fn admit(
    state: &State,
    address: SocketAddr,
    connect: &Connect,
    version: Version,
    certificate_cn: Option<&str>,
) -> Result<Peer, Refusal> {
    let (id, max) = (&connect.client_id, state.settings.max_client_id_bytes);
    if id.len() > max || id.contains('\0') {
        let text = format!("the client id contains NUL or is too long: max_client_id_bytes={max}");
        return Err(Reason::InvalidClientId.because(text));
    }
    if id.is_empty() && !connect.is_clean && version == Version::V311 {
        return Err(Reason::InvalidClientId.because("an empty client id needs a clean session"));
    }
    let login = MqttLogin {
        certificate_cn,
        user: connect.user.as_deref(),
        password: connect.password.as_deref(),
        allow_anonymous: state.settings.anonymous,
        peer: Some(address),
    };
    let client = log_in(state, address, login).await?;
    let peer =
        Peer { name: format!("{}/{id}", owner(&client)), publisher: client.publisher(), client, address };
    connect.will.iter().try_for_each(|will| will::check(state, &peer, &will.message))?;
    Ok(peer)
}

async fn log_in(state: &State, address: SocketAddr, login: MqttLogin<'_>) -> Result<MqttClient, Refusal> {
    let check_address = || {
        if state.failed_logins.lock().is_blocked(address.ip(), Instant::now()) {
            return Err(Reason::Banned.because("too many failed logins from this address: wait a minute"));
        }
        Ok(())
    };
    check_address()?;
    let result = state.mqtt.log_in(login).await;
    // Checked again, so that attempts which began together do not all learn their result.
    check_address()?;
    result.map_err(|error| {
        if error.code().kind() != ErrorKind::Denied {
            return Reason::Unavailable.of(&error);
        }
        if state.settings.ip_limits {
            state.failed_logins.lock().record(address.ip(), Instant::now());
        }
        // Some clients do not connect again after wrong credentials.
        let error = state.engine.retry_if_stale(error);
        let reason = match error.code() {
            code if code.may_retry() => Reason::Unavailable,
            Code::AuthFailure => Reason::BadCredentials,
            _ => Reason::NotAuthorized,
        };
        reason.of(&error)
    })
}

fn owner(client: &MqttClient) -> String {
    match client {
        MqttClient::Device(device) => format!("device:{}", device.name),
        MqttClient::User(session) => format!("user:{}", session.user),
        MqttClient::Anonymous => String::new(),
    }
}

/// Takes the client id over. The older connection finishes first, so that its messages and will keep their order.
async fn register(state: &State, client: &MqttClient, id: &str) -> Registration {
    let (owner, at_ns) = (owner(client), state.now().ns);
    let key = if id.is_empty() {
        ClientKey { owner, id: format!("tm{:020x}", rand::rng().random::<u128>() >> 48).into() }
    } else {
        ClientKey { owner, id: id.into() }
    };
    if !id.is_empty() {
        let (client_id, owner) = (Arc::clone(&key.id), key.owner.clone());
        state.mqtt.relay().send(Relayed::Connected { client_id, owner, at_ns });
    }
    let (registration, previous) = state.hub.register(key, Arc::new(Mailbox::new(&state.settings)), at_ns);
    if let Some(finished) = previous {
        let _ = timeout(state.settings.timeout(), finished).await;
    }
    registration
}

async fn open(
    state: Arc<State>,
    peer: Peer,
    connect: Connect,
    socket: Socket,
    mut output: Output,
    client_cert_cn: Option<String>,
) -> Box<Connection> {
    let registration = register(&state, &peer.client, &connect.client_id).await;
    presence::report(&state, &peer, true).await;
    let (settings, client_id) = (&state.settings, &registration.key.id);
    let is_keep_alive_kept = output.version == Version::V311
        || (1..=settings.max_keep_alive_sec).contains(&connect.keep_alive_sec);
    let keep_alive_sec = (!is_keep_alive_kept).then_some(settings.max_keep_alive_sec);
    output.accept(&Grant {
        assigned_client_id: connect.client_id.is_empty().then_some(&**client_id),
        keep_alive_sec,
        receive_maximum: settings.receive_maximum,
        packet_bytes_max: settings.max_packet_bytes,
        topic_alias_max: settings.topic_alias_max,
    });
    let mut will = connect.will.map(Box::new);
    if let Some(will) = &mut will {
        will.message.client_id = Arc::clone(client_id);
        will.message.properties.client_cert_cn.clone_from(&client_cert_cn);
    }
    let properties = Properties { client_cert_cn, ..Properties::default() };
    let terms = Terms {
        blank: Message { client_id: Arc::clone(client_id), properties, ..Message::default() },
        keep_alive_sec: keep_alive_sec.unwrap_or(connect.keep_alive_sec),
        window: connect.receive_maximum.min(settings.receive_maximum),
    };
    Box::new(Connection {
        session: Session::new(Arc::clone(settings), terms, output, Instant::now()),
        subscriptions: Subscriptions::new(Arc::clone(&state), Arc::clone(&registration.mailbox)),
        writes: Writes::default(),
        state,
        peer,
        socket,
        registration,
        will,
    })
}
