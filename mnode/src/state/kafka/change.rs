//! Changes of the Kafka catalog. The caller validates the templates and options of a mapping.

use std::sync::Arc;

use model::{Code, DatabaseInfo, DnodeId, Error, Result};
use serde::{Deserialize, Serialize};

use super::{KafkaAddress, KafkaMapping};
use crate::state::topics::NAME_BYTES_MAX;
use crate::state::{Event, Intent, IntentKind, MnodeState};
use crate::vnode_control::TopicDdl;

pub(super) const MAPPINGS_MAX: usize = 1_000;

/// A change of the Kafka catalog. Only super users may make one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum KafkaChange {
    /// A dnode has started with a listener at `address`, or without one.
    Advertise { dnode: DnodeId, address: Option<KafkaAddress> },
    /// CREATE KAFKA MAPPING
    CreateMapping { mapping: KafkaMapping, if_not_exists: bool },
    /// DROP KAFKA MAPPING
    DropMapping { name: String, if_exists: bool },
}

impl MnodeState {
    pub(in crate::state) fn check_kafka(&self, by: &str, change: &KafkaChange) -> Result<()> {
        self.require_super(by)?;
        match change {
            KafkaChange::Advertise { dnode: DnodeId::FIRST, .. } if self.cluster_id().is_none() => Ok(()),
            KafkaChange::Advertise { dnode, .. } => self.dnode(*dnode).map(drop),
            KafkaChange::CreateMapping { mapping, if_not_exists } => {
                match self.kafka.mapping(&mapping.name) {
                    Some(_) if *if_not_exists => Ok(()),
                    Some(_) => Err(Error::with(Code::KafkaMappingExists, &mapping.name)),
                    None => self.check_new_kafka_mapping(mapping),
                }
            }
            KafkaChange::DropMapping { name, if_exists } => match self.kafka.mapping(name) {
                None if !*if_exists => Err(Error::with(Code::KafkaMappingNotExist, name)
                    .hint_case(name, self.kafka.mappings.keys().map(String::as_str))),
                _ => Ok(()),
            },
        }
    }

    fn check_new_kafka_mapping(&self, mapping: &KafkaMapping) -> Result<()> {
        let name = &mapping.name;
        check_name(name)?;
        self.catalog.database(&mapping.database)?;
        let is_being_created = |intent: &Intent| {
            !intent.undo
                && matches!(&intent.kind, IntentKind::Topic(TopicDdl::Create(topic)) if topic.name == *name)
        };
        if !self.has_stored_level()
            && (self.intents().any(is_being_created) || self.catalog.topic(name).is_ok())
        {
            return Err(Error::with(Code::TopicExists, name));
        }
        if self.kafka.mappings.len() >= MAPPINGS_MAX {
            return Err(Error::with(Code::KafkaMappingInvalid, format_args!("mappings_max={MAPPINGS_MAX}"))
                .hint("drop the mappings that are no longer used"));
        }
        Ok(())
    }

    pub(in crate::state) fn apply_kafka(&mut self, change: &KafkaChange, time_ns: i64) -> Vec<Event> {
        let is_unchanged = match change {
            KafkaChange::Advertise { dnode, address } => self.kafka.address(*dnode) == address.as_ref(),
            KafkaChange::CreateMapping { mapping, .. } => self.kafka.mapping(&mapping.name).is_some(),
            KafkaChange::DropMapping { name, .. } => self.kafka.mapping(name).is_none(),
        };
        if is_unchanged {
            return vec![Event::Unchanged];
        }
        match change {
            KafkaChange::Advertise { dnode, address: Some(address) } => {
                self.begin_kafka_partitions();
                Arc::make_mut(&mut self.kafka).addresses.insert(*dnode, address.clone());
            }
            KafkaChange::Advertise { dnode, address: None } => self.forget_kafka_address(*dnode),
            KafkaChange::CreateMapping { mapping, .. } => {
                let mapping = KafkaMapping { created_ms: time_ns.div_euclid(1_000_000), ..mapping.clone() };
                Arc::make_mut(&mut self.kafka).mappings.insert(mapping.name.clone(), Arc::new(mapping));
            }
            KafkaChange::DropMapping { name, .. } => {
                Arc::make_mut(&mut self.kafka).mappings.remove(name);
            }
        }
        vec![Event::Catalog]
    }

    pub(in crate::state) fn forget_kafka_address(&mut self, dnode: DnodeId) {
        if self.kafka.address(dnode).is_some() {
            Arc::make_mut(&mut self.kafka).addresses.remove(&dnode);
        }
    }

    /// Drops a database's partitions, and its mappings, so that none writes to a later database of that name.
    pub(in crate::state) fn drop_kafka_database(&mut self, database: &DatabaseInfo) {
        if self.kafka.has_partitions || self.kafka.mappings().any(|mapping| mapping.database == database.name)
        {
            let kafka = Arc::make_mut(&mut self.kafka);
            kafka.partitions.remove(&database.id);
            kafka.mappings.retain(|_, mapping| mapping.database != database.name);
        }
    }
}

/// Accepts the names that Kafka allows for a topic, except those that the server's own topics may need.
fn check_name(name: &str) -> Result<()> {
    let is_legal = (1..=NAME_BYTES_MAX).contains(&name.len())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
        && !matches!(name, "." | "..");
    if is_legal && !name.starts_with('_') {
        return Ok(());
    }
    Err(Error::with(Code::KafkaMappingInvalid, format_args!("name={name}")).hint(format!(
        "use 1 to {NAME_BYTES_MAX} ASCII letters, digits, '.', '-' and '_', and do not start with '_'"
    )))
}
