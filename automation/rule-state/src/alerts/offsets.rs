//! Copies the offsets of the alerts' checkpoints to the mnode, where WAL retention finds them on every node.
//!
//! It runs beside the alerts, so that none waits for the mnode. A copy that is late only keeps more of the WAL.

use std::collections::BTreeMap;
use std::time::Duration;

use engine::Engine;
use mnode::AlertOffsets;
use model::cold::ColdCollect as _;
use model::{TopicId, Version, VgroupId};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::sleep;

/// The pause after each attempt. Checkpoints that are stored meanwhile share a record.
const SPACING: Duration = Duration::from_secs(1);
/// The most alerts in one record.
const ALERTS_MAX: usize = 128;

/// The offsets that the mnode does not have yet.
#[derive(Default)]
pub(super) struct PendingOffsets {
    by_topic: Mutex<BTreeMap<TopicId, AlertOffsets>>,
    added: Notify,
}

impl PendingOffsets {
    /// Call once a checkpoint with these offsets is stored.
    pub fn add(&self, topic: TopicId, offsets: &BTreeMap<VgroupId, Version>) {
        self.by_topic.lock().insert(topic, AlertOffsets { by_vgroup: offsets.clone() });
        self.added.notify_one();
    }

    /// Call when another node has taken over the alerts, whose offsets are newer.
    pub fn clear(&self) {
        self.by_topic.lock().clear();
    }

    /// Never returns.
    pub async fn publish(&self, engine: &Engine) {
        loop {
            let batch = self.batch();
            if batch.is_empty() {
                self.added.notified().await;
                continue;
            }
            match engine.mnode().checkpoint_alerts(batch.clone()).await {
                Ok(()) => self.remove(&batch),
                Err(error) => tracing::debug!(%error, "cannot store the offsets of alerts, will retry"),
            }
            sleep(SPACING).await;
        }
    }

    fn batch(&self) -> BTreeMap<TopicId, AlertOffsets> {
        self.by_topic
            .lock()
            .iter()
            .take(ALERTS_MAX)
            .map(|(topic, offsets)| (*topic, offsets.clone()))
            .cold_collect()
    }

    fn remove(&self, stored: &BTreeMap<TopicId, AlertOffsets>) {
        self.by_topic.lock().retain(|topic, offsets| stored.get(topic) != Some(&*offsets));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets_that_change_while_they_are_stored_stay_pending() {
        let (pending, at) =
            (PendingOffsets::default(), |next| BTreeMap::from([(VgroupId(2), Version(next))]));
        pending.add(TopicId(1), &at(5));
        pending.add(TopicId(2), &at(5));
        let batch = pending.batch();
        pending.add(TopicId(2), &at(9));
        pending.remove(&batch);
        assert_eq!(pending.batch(), BTreeMap::from([(TopicId(2), AlertOffsets { by_vgroup: at(9) })]));
    }
}
