//! The Kafka catalog: the addresses of the dnodes, the partitions of each database, and the mappings that producers write to.

mod change;
mod partitions;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use model::source::Mapping;
use model::{DatabaseId, DnodeId};
use serde::{Deserialize, Serialize};

pub use self::change::KafkaChange;
pub use self::partitions::{KafkaPartition, KafkaPartitionState};

/// What the Kafka listeners of all dnodes agree on. It is empty until a listener or a mapping is first used.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KafkaCatalog {
    /// Set by the first address and never cleared. From then on, every database has its partitions.
    pub(super) has_partitions: bool,
    pub(super) addresses: BTreeMap<DnodeId, KafkaAddress>,
    pub(super) partitions: BTreeMap<DatabaseId, Vec<KafkaPartition>>,
    pub(super) mappings: BTreeMap<String, Arc<KafkaMapping>>,
}

/// Where Kafka clients reach a dnode.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KafkaAddress {
    /// A name, or an IP address without brackets.
    pub host: String,
    /// The TCP port.
    pub port: u16,
}

/// A write-only Kafka topic, whose records become rows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KafkaMapping {
    /// The topic that producers name. If a SQL topic has this name too, consumers read that.
    pub name: String,
    /// An existing database. The mapping is dropped with it.
    pub database: String,
    /// `None` if the records are line protocol.
    pub mapping: Option<Mapping>,
    /// Names from [`model::mqtt::MAPPING_OPTIONS`], and their values.
    pub options: Vec<(String, String)>,
    /// Milliseconds since the epoch. The mnode sets it.
    pub created_ms: i64,
}

impl KafkaCatalog {
    /// The address that a dnode advertises. A single node is [`DnodeId::FIRST`].
    #[must_use]
    pub fn address(&self, dnode: DnodeId) -> Option<&KafkaAddress> {
        self.addresses.get(&dnode)
    }

    /// The dnodes that have a listener, in id order.
    pub fn addresses(&self) -> impl Iterator<Item = (DnodeId, &KafkaAddress)> {
        self.addresses.iter().map(|(dnode, address)| (*dnode, address))
    }

    /// The mapping called `name` (exact case).
    #[must_use]
    pub fn mapping(&self, name: &str) -> Option<&Arc<KafkaMapping>> {
        self.mappings.get(name)
    }

    /// All mappings in name order.
    pub fn mappings(&self) -> impl Iterator<Item = &Arc<KafkaMapping>> {
        self.mappings.values()
    }
}
