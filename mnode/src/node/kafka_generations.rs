//! Stores and loads the generations of Kafka groups for their coordinator.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::BoxFuture;
use model::{ConsumerId, Result, Version};

use super::leases::KafkaTerm;
use crate::state::{Command, KafkaGeneration};
use crate::vnode_control::TopicInfo;

/// A Kafka group as an earlier coordinator has left it.
#[derive(Clone, Debug)]
pub struct StoredKafkaGroup {
    /// Its name.
    pub name: String,
    /// Its last stored generation.
    pub generation: Arc<KafkaGeneration>,
    /// The leases to [inherit](KafkaTerm::inherit), each with the time at which it was taken, in nanoseconds since the epoch.
    /// A member's topic has none if the topic or its group was dropped.
    pub leases: Vec<(Arc<TopicInfo>, ConsumerId, i64)>,
}

impl KafkaTerm {
    /// The version that a catalog cache needs to judge the stored members. It follows the mnode a moment later.
    #[must_use]
    pub fn metadata_version(&self) -> Version {
        self.mnode.watch_metadata().borrow().version()
    }

    /// The groups that have stored members.
    #[must_use]
    pub fn stored_groups(&self) -> Vec<StoredKafkaGroup> {
        self.mnode.inner.read(|state| {
            let mut groups = BTreeMap::new();
            for (name, generation) in
                state.kafka_generations().iter().filter(|(_, it)| !it.members.is_empty())
            {
                let generation = Arc::clone(generation);
                groups.insert(name, StoredKafkaGroup { name: name.clone(), generation, leases: Vec::new() });
            }
            for lease in state.consumers().filter(|consumer| consumer.is_lease()) {
                let Some(group) = groups.get_mut(&lease.group) else { continue };
                let topics = lease.target.iter().filter_map(|id| state.catalog().topic_by_id(*id));
                group.leases.extend(topics.map(|topic| (Arc::clone(topic), lease.id, lease.up_time_ns)));
            }
            groups.into_values().collect()
        })
    }

    /// The last stored generation of a group, also of one without members.
    #[must_use]
    pub fn generation(&self, group: &str) -> Option<Arc<KafkaGeneration>> {
        self.mnode.inner.read(|state| state.kafka_generations().get(group).cloned())
    }

    /// Replaces the stored generation of a group. A deposed leader cannot.
    ///
    /// # Errors
    /// Of the log.
    #[inline(never)]
    pub fn store(&self, group: &str, generation: KafkaGeneration) -> BoxFuture<'_, Result<()>> {
        let command =
            Command::StoreKafkaGeneration { group: group.to_owned(), generation: Arc::new(generation) };
        Box::pin(async move { self.mnode.inner.submit_in(self.term, &command).await.map(drop) })
    }
}

#[cfg(test)]
mod tests;
