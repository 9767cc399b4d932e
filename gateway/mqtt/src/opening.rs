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

use super::packet::{Reason, Refusal};
use super::peer::Peer;
use super::state::State;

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
    let recheck = cache.has_mqtt_session(key());
    if terms.is_clean {
        return await_clean_start(recheck).await;
    }
    Ok(Opened { session: None, recheck: Some(recheck) })
}

/// Gives `recheck` a moment, so that a short gap in the lease lets no clean start miss a session.
async fn await_clean_start(mut recheck: BoxFuture<'static, bool>) -> Result<Opened> {
    let was_missed = timeout(LEASE_WAIT, &mut recheck).await;
    match was_missed {
        Ok(true) => Err(missed_session()),
        Ok(false) => Ok(Opened::default()),
        Err(_) => Ok(Opened { session: None, recheck: Some(recheck) }),
    }
}

/// The CONNACK of a client whose session cannot be opened.
pub(super) fn session_refusal(error: &Error) -> Refusal {
    match error.code() {
        Code::MqttLimit => Reason::QuotaExceeded.of(error),
        Code::MqttDenied => Reason::NotAuthorized.of(error),
        _ => Reason::Unavailable.of(error),
    }
}

pub(super) fn missed_session() -> Error {
    Error::text(Code::NotLeader, "this node did not know the client's persistent session at CONNECT")
        .hint("connect again")
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, sleep};

    use super::*;

    fn recheck(lease_after: Duration, was_missed: bool) -> BoxFuture<'static, bool> {
        Box::pin(async move {
            sleep(lease_after).await;
            was_missed
        })
    }

    #[tokio::test(start_paused = true)]
    async fn a_clean_start_is_refused_if_its_session_turns_up_during_the_wait() {
        let Err(error) = await_clean_start(recheck(LEASE_WAIT / 2, true)).await else { panic!("accepted") };
        assert_eq!(session_refusal(&error).reason, Reason::Unavailable);
    }

    #[tokio::test(start_paused = true)]
    async fn a_clean_start_waits_only_until_the_lease_arrives() {
        let began = Instant::now();
        let opened = await_clean_start(recheck(LEASE_WAIT / 10, false)).await.unwrap();
        assert!(opened.recheck.is_none());
        assert!(began.elapsed() < LEASE_WAIT);
    }

    #[tokio::test(start_paused = true)]
    async fn a_clean_start_without_a_lease_is_accepted_and_checked_later() {
        let opened = await_clean_start(recheck(LEASE_WAIT * 60, true)).await.unwrap();
        assert!(opened.recheck.unwrap().await);
    }
}
