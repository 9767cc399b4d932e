//! Takes a client that has sent CONNECT through the login, and opens its session.

use std::net::SocketAddr;
use std::sync::Arc;

use model::{Code, ErrorKind, Result};
use rand::RngExt as _;
use routing::relay::Relayed;
use services::{MqttClient, MqttLogin, SessionTerms};
use tokio::time::{Instant, timeout};

use super::connection::Connection;
use super::greeting::{Greeting, refuse};
use super::hub::{ClientKey, Registration};
use super::mailbox::Mailbox;
use super::opening::{Opened, open_session, session_refusal};
use super::packet::{Connect, Grant, Output, Reason, Refusal, Version};
use super::peer::Peer;
use super::persistent::Persistent;
use super::refusals::Refused;
use super::session::{Resumed, Session, Terms};
use super::settings::LISTENER;
use super::socket::Socket;
use super::state::State;
use super::subscribe::Change;
use super::subscriptions::Subscriptions;
use super::writes::Writes;
use super::{presence, will};

/// A client that has its id, its session and the session's subscriptions.
struct Attached {
    peer: Peer,
    subscriptions: Subscriptions,
    opened: Opened,
    registration: Registration,
    /// The most unacknowledged deliveries.
    window: u16,
}

/// Returns `None` if the client was refused.
pub(super) async fn handshake(state: Arc<State>, greeting: Greeting) -> Option<Box<Connection>> {
    let Greeting { socket, mut output, address, certificate_cn, foreign_origin, connect } = greeting;
    output.limit(&connect);
    let (cn, origin) = (certificate_cn.as_deref(), foreign_origin.as_deref());
    let attached = match admit(&state, address, &connect, output.version, cn, origin).await {
        Ok(peer) => attach(&state, peer, &connect).await,
        Err(refusal) => Err(refusal),
    };
    match attached {
        Ok(attached) => {
            presence::report(&state, &attached.peer, true).await;
            Some(accept(state, attached, connect, socket, output, certificate_cn))
        }
        Err(refusal) => {
            let client = Refused { address, client_id: Some(&connect.client_id), foreign_origin: origin };
            refuse(&state, client, &refusal, socket, output).await;
            None
        }
    }
}

async fn admit(
    state: &State,
    address: SocketAddr,
    connect: &Connect,
    version: Version,
    certificate_cn: Option<&str>,
    foreign_origin: Option<&str>,
) -> Result<Peer, Refusal> {
    let (id, max) = (&connect.client_id, state.settings.max_client_id_bytes);
    if id.len() > max || id.contains('\0') {
        let text = format!("the client id contains NUL or is too long: max_client_id_bytes={max}");
        return Err(Reason::InvalidClientId.because(text));
    }
    if id.is_empty() && !connect.is_clean && version != Version::V5 {
        return Err(Reason::InvalidClientId.because("an empty client id needs a clean session"));
    }
    let login = MqttLogin {
        certificate_cn,
        user: connect.user.as_deref(),
        password: connect.password.as_deref(),
        allow_anonymous: state.settings.anonymous && foreign_origin.is_none(),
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
async fn register(state: &State, client: &MqttClient, connect: &Connect) -> Registration {
    let (id, owner, at_ns) = (connect.client_id.as_str(), owner(client), state.now().ns);
    let key = if id.is_empty() {
        ClientKey { owner, id: format!("tm{:020x}", rand::rng().random::<u128>() >> 48).into() }
    } else {
        ClientKey { owner, id: id.into() }
    };
    if !id.is_empty() {
        let (client_id, owner) = (Arc::clone(&key.id), key.owner.clone());
        state.mqtt.relay().send(Relayed::Connected { client_id, owner, at_ns });
    }
    let mailbox = Mailbox::within(&state.settings, &state.memory);
    let (registration, previous) = state.hub.register(key, mailbox, at_ns, !connect.is_clean);
    if let Some(finished) = previous {
        let _ = timeout(state.settings.timeout(), finished).await;
    }
    registration
}

async fn attach(state: &Arc<State>, peer: Peer, connect: &Connect) -> Result<Attached, Refusal> {
    let registration = register(state, &peer.client, connect).await;
    let (mailbox, client_id) = (&registration.mailbox, &registration.key.id);
    let window = connect.receive_maximum.min(state.settings.receive_maximum);
    let mut subscriptions =
        Subscriptions::new(Arc::clone(state), Arc::clone(mailbox), Arc::clone(client_id), window);
    let terms = SessionTerms { is_clean: connect.is_clean, expiry_sec: connect.session_expiry_sec, window };
    let resume = async {
        let opened = open_session(state, &peer, client_id, connect.client_id.is_empty(), terms).await?;
        let Some(open) = &opened.session else { return Ok(opened) };
        let session = Arc::clone(&open.session);
        mailbox.set_session(session.id.0);
        Change::new(state, &peer, &mut subscriptions, Some(session.id)).restore(&session).await?;
        Result::<_>::Ok(opened)
    };
    let opened = resume.await.map_err(|error| session_refusal(&error))?;
    Ok(Attached { peer, subscriptions, opened, registration, window })
}

/// Writes CONNACK to `output`.
fn accept(
    state: Arc<State>,
    attached: Attached,
    connect: Connect,
    socket: Socket,
    mut output: Output,
    client_cert_cn: Option<String>,
) -> Box<Connection> {
    let Attached { peer, subscriptions, opened: Opened { session, recheck }, registration, window } =
        attached;
    let (settings, client_id) = (&state.settings, &registration.key.id);
    let is_keep_alive_kept =
        output.version != Version::V5 || (1..=settings.max_keep_alive_sec).contains(&connect.keep_alive_sec);
    let keep_alive_sec = (!is_keep_alive_kept).then_some(settings.max_keep_alive_sec);
    let expiry_sec = session.as_ref().map_or(0, |open| open.expiry_sec);
    output.accept(&Grant {
        is_session_present: session.as_ref().is_some_and(|open| open.is_present),
        session_expiry_sec: (expiry_sec != connect.session_expiry_sec).then_some(expiry_sec),
        assigned_client_id: connect.client_id.is_empty().then_some(&**client_id),
        keep_alive_sec,
        receive_maximum: settings.receive_maximum,
        packet_bytes_max: settings.max_packet_bytes,
        topic_alias_max: settings.topic_alias_max,
    });
    let writes = Writes::new(&state, &peer, &connect, output.version);
    let mut will = connect.will.map(Box::new);
    if let Some(will) = &mut will {
        will.message.client_id = Arc::clone(client_id);
        will.message.properties.client_cert_cn.clone_from(&client_cert_cn);
    }
    let terms = Terms {
        client_id: Arc::clone(client_id),
        client_cert_cn,
        keep_alive_sec: keep_alive_sec.unwrap_or(connect.keep_alive_sec),
        window,
        is_bridge: connect.is_bridge,
        is_gateway: peer.publisher.is_gateway(),
        session_expiry_sec: connect.session_expiry_sec,
        resumed: session.as_ref().map(|open| Resumed {
            received: open.progress.received.clone(),
            released: open.progress.released.clone(),
            first_id: rand::rng().random(),
        }),
    };
    Box::new(Connection {
        session: Session::new(Arc::clone(settings), terms, output, Instant::now()),
        persistent: session.map(|open| Box::new(Persistent::new(Arc::clone(&state), open, window))),
        buffers: state.memory.account(LISTENER).charge(0),
        writes,
        state,
        peer,
        socket,
        registration,
        subscriptions,
        will,
        recheck,
    })
}
