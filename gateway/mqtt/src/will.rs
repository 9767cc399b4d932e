//! Publishes the will of a client that left without a normal DISCONNECT.

use std::sync::Arc;
use std::time::Duration;

use model::mqtt::{Message, UNLISTED_SESSIONS, check_client_topic, is_system_topic};
use services::MqttSessionId;
use tokio::sync::SemaphorePermit;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::device_api;
use super::hub::{Registration, Successor};
use super::lost_wills::PendingWill;
use super::mailbox::message_bytes;
use super::packet::{Reason, Refusal, Will};
use super::peer::Peer;
use super::persistent::Kept;
use super::session::refusal_of;
use super::state::{State, count_refused};

/// A waiting will takes one permit for each started part of this size.
const PERMIT_BYTES: usize = 64 << 10;
/// How often a delayed will looks at the sessions while they change.
const SESSION_CHECK_PAUSE: Duration = Duration::from_secs(1);

/// How a connection has ended.
#[derive(Clone, Copy)]
pub(super) struct Departure {
    pub at: Instant,
    pub session: Option<Kept>,
}

/// Checks a will when the client connects, and again when it is published.
pub(super) fn check(state: &State, peer: &Peer, message: &Message) -> Result<(), Refusal> {
    let valid = check_client_topic(&message.topic).and_then(|()| state.settings.check_levels(&message.topic));
    valid.map_err(|error| Reason::InvalidTopic.of(&error))?;
    state.mqtt.may_publish(&peer.client, &message.topic).map_err(|error| Reason::NotAuthorized.of(&error))
}

/// Publishes the will when its delay or its session ends, unless the client has resumed the session by then.
pub(super) async fn publish(
    state: &State,
    peer: &Peer,
    registration: &mut Registration,
    will: Will,
    departure: Departure,
) {
    if is_system_topic(&will.message.topic) {
        metrics::counter!("tidemark_mqtt_ignored_messages_total").increment(1);
        return;
    }
    let session = departure.session.filter(|_| will.delay_sec > 0);
    if let Some(Kept { id, expiry_sec }) = session {
        let due = departure.at + Duration::from_secs(will.delay_sec.min(expiry_sec).into());
        if let Some(_permits) = room_to_wait(state, peer, &will.message) {
            tokio::select! {
                () = sleep_until(due) => {}
                () = registration.taken_over() => {}
                () = session_ended(state, id) => {}
                () = state.stopping() => {}
            }
        }
    }
    match registration.successor() {
        // Another node does not wait, so the will could overwrite what the client has published since.
        Some(Successor::Elsewhere) => return,
        Some(Successor::Waiting { resumes: true }) if session.is_some() => return,
        _ => {}
    }
    let mut message = Message { received_ns: state.now().ns, ..will.message };
    device_api::keep_private(&mut message);
    let message = Arc::new(message);
    if message.qos > 0 && !state.store.is_private(&peer.publisher, &message.topic) {
        await_lease(state, peer, registration, &message).await;
        if registration.successor() == Some(Successor::Elsewhere) {
            return;
        }
    }
    let pending = PendingWill { log: &state.lost_wills, peer, topic: Some(&message.topic) };
    let result = store(state, peer, &message).await;
    pending.settle();
    if let Err(refusal) = &result {
        count_refused(refusal);
        state.lost_wills.record(peer, &message.topic, refusal.details());
    }
    // Nobody sends a will again, so subscribers get it even if the store is down.
    if result.err().is_none_or(|refusal| refusal.reason == Reason::Failed) {
        message.queued_for.get_or_init(|| Arc::from([UNLISTED_SESSIONS]));
        state.forward(&peer.publisher, &[message], None);
    }
}

/// Waits until this node knows every session that needs a copy of the will. A newer connection of the client ends the wait,
/// because the will must precede its messages.
async fn await_lease(state: &State, peer: &Peer, registration: &mut Registration, will: &Message) {
    let cache = state.engine.cache();
    if cache.are_mqtt_sessions_current() || registration.successor().is_some() {
        return;
    }
    let Some(_permits) = room_to_wait(state, peer, will) else { return };
    if !cache.holds_lease() && state.may_log_about("wills without a lease") {
        tracing::warn!(client = peer.name, "an MQTT will waits for contact with the mnode's leader");
    }
    tokio::select! {
        _ = cache.await_current_mqtt_sessions() => {}
        () = registration.taken_over() => {}
        () = state.stopping() => {}
    }
}

/// Bounds the memory of the wills that wait.
fn room_to_wait<'a>(state: &'a State, peer: &Peer, will: &Message) -> Option<SemaphorePermit<'a>> {
    let count = u32::try_from(message_bytes(will).div_ceil(PERMIT_BYTES)).unwrap_or(u32::MAX);
    let permits = state.delayed_wills.try_acquire_many(count).ok();
    if permits.is_none() && state.may_log_about("delayed wills") {
        let max_connections = state.settings.max_connections;
        tracing::warn!(
            client = peer.name,
            max_connections,
            "too many MQTT wills wait, so this one is not delayed"
        );
    }
    permits
}

/// The pause also lets this node hear first of a connection elsewhere that has ended the session.
async fn session_ended(state: &State, id: MqttSessionId) {
    let mut sessions = state.engine.cache().watch_mqtt_sessions();
    sessions.mark_changed();
    while sessions.changed().await.is_ok() {
        sleep(SESSION_CHECK_PAUSE).await;
        if sessions.borrow_and_update().has_ended(id) {
            return;
        }
    }
    std::future::pending().await
}

async fn store(state: &State, peer: &Peer, message: &Arc<Message>) -> Result<(), Refusal> {
    check(state, peer, message)?;
    let stored = state.store.store_will(&peer.publisher, Arc::clone(message), state.settings.timeout() / 2);
    let result = timeout(state.settings.timeout(), stored).await.ok().and_then(|mut results| results.pop());
    result.unwrap_or_else(|| Err(state.timed_out())).map_err(|error| refusal_of(&error))
}
