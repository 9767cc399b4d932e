//! The current generation of each Kafka group, from which the next coordinator continues.
//!
//! It changes with every rebalance and only the leader reads it, so it is not part of [`Metadata`](super::Metadata).

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use model::TopicId;

use super::{Event, MnodeState};

/// A generation of a Kafka group, with the members that are left of it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KafkaGeneration {
    /// Kafka's generation id.
    pub number: u32,
    /// Whether the assignments are in force. Otherwise the members must join again.
    pub is_stable: bool,
    /// The assignor.
    pub protocol: String,
    /// The id of the member that assigns.
    pub leader: String,
    /// By member id.
    pub members: BTreeMap<String, KafkaGenerationMember>,
    /// How many partitions each topic had. If it has more now, a split still needs its rebalance.
    pub partitions: BTreeMap<TopicId, u64>,
}

/// A member of a [`KafkaGeneration`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KafkaGenerationMember {
    /// Who has logged in.
    pub user: String,
    /// `client.id`
    pub client_id: String,
    /// From where it has joined.
    pub peer: SocketAddr,
    /// `group.instance.id`
    pub instance_id: Option<String>,
    /// `session.timeout.ms`
    pub session_timeout_ms: u64,
    /// How long a rebalance waits for it.
    pub rebalance_timeout_ms: u64,
    /// In order of preference.
    pub protocols: Vec<KafkaProtocol>,
    /// The topics that it reads.
    pub topics: BTreeSet<TopicId>,
    /// The leader's bytes, which are opaque.
    pub assignment: Vec<u8>,
}

/// An assignor that a member supports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KafkaProtocol {
    /// Such as `range`.
    pub name: String,
    /// The member's bytes, which are opaque.
    pub subscription: Vec<u8>,
}

impl MnodeState {
    /// By the name of the group.
    pub(crate) const fn kafka_generations(&self) -> &BTreeMap<String, Arc<KafkaGeneration>> {
        &self.kafka_generations
    }

    /// Whether a stored member of `group` reads `topic`.
    pub(crate) fn has_kafka_member(&self, group: &str, topic: TopicId) -> bool {
        let generation = self.kafka_generations.get(group);
        generation.is_some_and(|it| it.members.values().any(|member| member.topics.contains(&topic)))
    }

    pub(super) fn apply_store_kafka_generation(
        &mut self,
        group: &str,
        generation: &Arc<KafkaGeneration>,
    ) -> Vec<Event> {
        if generation.members.is_empty() && !self.groups.keys().any(|key| key.group == group) {
            self.kafka_generations.remove(group);
        } else {
            self.kafka_generations.insert(group.to_owned(), Arc::clone(generation));
        }
        Vec::new()
    }

    /// Call after removing groups. A generation without members lasts while some topic has a group of its name. One with
    /// members is left to the coordinator, which removes them.
    pub(super) fn prune_kafka_generations(&mut self) {
        if self.kafka_generations.is_empty() {
            return;
        }
        let names = BTreeSet::from_iter(self.groups.keys().map(|key| key.group.as_str()));
        self.kafka_generations.retain(|name, it| !it.members.is_empty() || names.contains(name.as_str()));
    }

    /// For a restore. The members are clients of the original, and new ones would wait for their sessions to end.
    pub(super) fn remove_kafka_members(&mut self) {
        for generation in self.kafka_generations.values_mut() {
            *generation =
                Arc::new(KafkaGeneration { number: generation.number, ..KafkaGeneration::default() });
        }
        self.prune_kafka_generations();
    }
}
