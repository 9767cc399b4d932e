//! Opens or discards the persistent session of a client that connects, also on a node that may not know that session.
//!
//! A client that asks for no lasting session must get in without the mnode's leader. If its session turns up later, the node
//! cannot tell whether that was last used before or after the CONNECT. So it never discards the session then. It has the
//! client connect again, and the new CONNECT discards or resumes it.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use model::{Code, Error, Result};
use services::{MqttClient, OpenSession, SessionTerms};
use tokio::time::timeout;

use super::state::{Peer, State};

/// How long a CONNECT waits for the lease. It covers a few heartbeats, and delays each CONNECT while there is no leader.
const LEASE_WAIT: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Opened {
    /// `None` if the client gets no persistent session.
    pub session: Option<OpenSession>,
    /// Set if the node may have missed the client's session. Tells whether it has.
    pub recheck: Option<BoxFuture<'static, bool>>,
}

/// `is_assigned` says that the server has just chosen `client_id`.
pub(super) async fn open_session(
    state: &State,
    peer: &Peer,
    client_id: &Arc<str>,
    is_assigned: bool,
    terms: SessionTerms,
) -> Result<Opened> {
    if matches!(peer.client, MqttClient::Anonymous) && !state.settings.anonymous_sessions {
        if terms.expiry_sec > 0 && state.may_log_about("anonymous sessions") {
            tracing::warn!(
                client = peer.name,
                peer = %peer.address,
                "an anonymous MQTT client gets no persistent session: log in, or set anonymous_sessions"
            );
        }
        return Ok(Opened::default());
    }
    let (cache, key) = (state.engine.cache(), || peer.client.session_key(Arc::clone(client_id)));
    // The lease is enough, because `open` waits for the version that came with it.
    let mut is_certain = is_assigned || cache.holds_lease();
    if !is_certain && !terms.is_clean {
        is_certain = matches!(timeout(LEASE_WAIT, cache.confirm_mqtt_sessions()).await, Ok(Ok(())));
    }
    let open = state.mqtt.sessions().open(key(), terms);
    let session = timeout(state.settings.timeout(), open).await.map_err(|_| state.timed_out())??;
    if is_certain || session.is_some() {
        return Ok(Opened { session, recheck: None });
    }
    let mut recheck = cache.has_mqtt_session(key());
    if terms.is_clean
        && let Ok(was_missed) = timeout(LEASE_WAIT, &mut recheck).await
    {
        return if was_missed { Err(missed_session()) } else { Ok(Opened::default()) };
    }
    Ok(Opened { session: None, recheck: Some(recheck) })
}

pub(super) fn missed_session() -> Error {
    Error::text(Code::NotLeader, "this node did not know the client's persistent session at CONNECT")
        .hint("connect again")
}
