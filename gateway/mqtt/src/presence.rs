//! Tells the rule chains that a device or gateway has connected or disconnected.

use tokio::time::timeout;

use super::peer::Peer;
use super::state::State;

/// Waits until the event is durable, so that it keeps its place among the device's messages. A failure is logged.
pub(super) async fn report(state: &State, peer: &Peer, is_connected: bool) {
    if peer.publisher.device_name().is_none() {
        return;
    }
    let store = state.store.report_presence(&peer.publisher, is_connected);
    let stored = timeout(state.settings.timeout(), store).await.unwrap_or_else(|_| Err(state.timed_out()));
    if let Err(error) = stored
        && state.may_log(peer)
    {
        tracing::warn!(client = peer.name, is_connected, %error, "cannot queue the event of an MQTT connection");
    }
}
