//! What `tidemark replicate` needs to follow a topic across a split.

use model::Result;
use proto::v1;

use super::state::{Key, Reading};
use super::{Consumer, message};

/// Not part of the SDK's stable interface.
#[doc(hidden)]
impl Consumer {
    /// The group's offsets and the WAL ranges of `vgroups`, whether or not they are assigned.
    pub async fn group_offsets(&self, topic: &str, vgroups: &[u32]) -> Result<Vec<v1::Offsets>> {
        let topic = self.shared.state.lock().topic_id(topic)?;
        let keys: Vec<_> = vgroups.iter().map(|&vgroup| Key { topic, vgroup }).collect();
        self.shared.fetch_offsets(&keys).await
    }

    /// The end of a vgroup's WAL, if the server has read up to it and `poll` has returned every message before it.
    #[must_use]
    pub fn read_end(&self, topic: &str, vgroup: u32) -> Option<i64> {
        let state = self.shared.state.lock();
        let key = state.key(topic, vgroup).ok()?;
        let part = state.parts.get(&key).filter(|part| part.reading == Reading::Active && part.at_end)?;
        state.queue.iter().all(|queued| queued.key != key).then(|| message::offset(part.read_to))
    }
}
