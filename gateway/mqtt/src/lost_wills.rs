//! Logs the wills that were not stored, at a limited rate.

use tokio::time::Instant;

use super::peer::Peer;
use super::refusals::{Limit, shortened};

#[derive(Debug, Default)]
pub(super) struct LostWills(Limit);

impl LostWills {
    pub fn record(&self, peer: &Peer, topic: &str, reason: &str) {
        let (client, topic) = (shortened(&peer.name), shortened(topic));
        let admitted = self.0.admit(peer.address.ip(), "will", client, Instant::now());
        if let Some(unlogged) = admitted {
            let unlogged = (unlogged > 0).then_some(unlogged);
            tracing::warn!(client, peer = %peer.address, topic, reason, unlogged, "MQTT will not stored");
        }
    }
}

impl Drop for LostWills {
    fn drop(&mut self) {
        let unlogged = self.0.0.suppressed();
        if unlogged > 0 {
            tracing::warn!(unlogged, "further MQTT wills were not stored");
        }
    }
}

/// Records its will if it is dropped with a `topic`. A stopping server drops the tasks that have not finished in time.
pub(super) struct PendingWill<'a> {
    pub log: &'a LostWills,
    pub peer: &'a Peer,
    pub topic: Option<&'a str>,
}

impl PendingWill<'_> {
    /// Call it when the wait is over.
    pub fn settle(mut self) {
        self.topic = None;
    }
}

impl Drop for PendingWill<'_> {
    fn drop(&mut self) {
        if let Some(topic) = self.topic {
            self.log.record(self.peer, topic, "the server stopped before the write was confirmed");
        }
    }
}
