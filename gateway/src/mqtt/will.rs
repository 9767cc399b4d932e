//! Publishes the will of a client that left without a normal DISCONNECT.

use std::sync::Arc;
use std::time::Duration;

use model::mqtt::{Message, check_topic};
use tokio::time::{sleep, timeout};

use super::device_api;
use super::hub::{Registration, Successor};
use super::packet::{Reason, Refusal, Will};
use super::session::refusal_of;
use super::state::{Peer, State};

const DELAY_SEC_MAX: u32 = 600;

/// Checks a will when the client connects, and again when it is published.
pub(super) fn check(state: &State, peer: &Peer, message: &Message) -> Result<(), Refusal> {
    let valid = check_topic(&message.topic).and_then(|()| state.settings.check_levels(&message.topic));
    valid.map_err(|error| Reason::InvalidTopic.of(&error))?;
    state.mqtt.may_publish(&peer.client, &message.topic).map_err(|error| Reason::NotAuthorized.of(&error))
}

/// Waits for the will's delay, and publishes it unless the client is back by then.
pub(super) async fn publish(state: &State, peer: &Peer, registration: &mut Registration, will: Will) {
    if will.delay_sec > 0
        && let Ok(_permit) = state.delayed_wills.try_acquire()
    {
        tokio::select! {
            () = sleep(Duration::from_secs(will.delay_sec.min(DELAY_SEC_MAX).into())) => {}
            () = registration.taken_over() => {}
            () = state.engine.shutting_down() => {}
        }
    }
    match registration.successor() {
        // Another node does not wait, so the will could overwrite what the client has published since.
        Some(Successor::Elsewhere) => return,
        Some(Successor::Waiting) if will.delay_sec > 0 => return,
        _ => {}
    }
    let mut message = Message { received_ns: state.now().ns, ..will.message };
    device_api::keep_private(&mut message);
    let message = Arc::new(message);
    let result = store(state, peer, &message).await;
    if let Err(refusal) = &result {
        state.refused(peer, &message.topic, refusal);
    }
    // Nobody sends a will again, so subscribers get it even if the store is down.
    if result.err().is_none_or(|refusal| refusal.reason == Reason::Failed) {
        state.forward(&[message], None);
    }
}

async fn store(state: &State, peer: &Peer, message: &Arc<Message>) -> Result<(), Refusal> {
    check(state, peer, message)?;
    let stored = async { state.store.submit(&peer.publisher, vec![Arc::clone(message)]).await.await };
    let result = timeout(state.settings.timeout(), stored).await.ok().and_then(|mut results| results.pop());
    result.unwrap_or_else(|| Err(state.timed_out())).map_err(|error| refusal_of(&error))
}
