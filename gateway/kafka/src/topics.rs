//! The topics and mappings that a client sees.
//!
//! As in SQL, a hidden name and a missing one give the same error. Only a super user is told that a name does not exist.

use std::sync::Arc;

use mnode::{Database, KafkaMapping, KafkaPartition, Metadata, TopicInfo, TopicMeta};
use model::{Code, Error, VgroupId};
use tokio::time::Instant;

use crate::errors::ErrorCode;
use crate::log_limit::LogLimit;
use crate::request::Client;

const NAME_BYTES_MAX: usize = 249;

/// A topic that the client may consume.
#[derive(Clone)]
pub(crate) struct Topic {
    pub info: Arc<TopicInfo>,
    pub database: Arc<Database>,
    /// The snapshot in which it was found.
    pub metadata: Arc<Metadata>,
}

impl Topic {
    fn new(metadata: &Arc<Metadata>, info: &Arc<TopicInfo>) -> Result<Self, ErrorCode> {
        if !is_legal_name(&info.name) || matches!(info.meta, TopicMeta::Only) {
            return Err(ErrorCode::InvalidTopic);
        }
        let database =
            metadata.catalog().database_by_id(info.database).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        Ok(Self { info: Arc::clone(info), database: Arc::clone(database), metadata: Arc::clone(metadata) })
    }

    pub fn partition(&self, index: i32) -> Result<&KafkaPartition, ErrorCode> {
        let partitions = self.metadata.kafka().partitions(self.info.database);
        usize::try_from(index)
            .ok()
            .and_then(|index| partitions.get(index))
            .ok_or(ErrorCode::UnknownTopicOrPartition)
    }

    /// Includes the vgroups that were split. Empty until the first node has registered its address.
    pub fn partitions(&self) -> Vec<(i32, VgroupId)> {
        let partitions = self.metadata.kafka().partitions(self.info.database);
        (0..).zip(partitions.iter().map(|partition| partition.vgroup)).collect()
    }
}

/// The topic called `name`, if the client has SUBSCRIBE on it.
pub(crate) fn readable(client: &Client, name: &str) -> Result<Topic, ErrorCode> {
    static LIMIT: LogLimit = LogLimit::new();
    match find(client, name)? {
        Named::Topic(topic) => Ok(topic),
        Named::Mapping(_) => {
            if LIMIT.allows(Instant::now()) {
                tracing::warn!(
                    peer = %client.peer,
                    name,
                    "a Kafka client cannot consume a mapping: run CREATE TOPIC on its table, and consume that"
                );
            }
            Err(ErrorCode::InvalidTopic)
        }
    }
}

/// `None` if there is no such topic, or `user` lacks SUBSCRIBE on it.
pub(crate) fn visible(metadata: &Arc<Metadata>, user: &str, name: &str) -> Option<Result<Topic, ErrorCode>> {
    let info = metadata.catalog().topic(name).ok()?;
    metadata.privileges(user).may_subscribe(info).then(|| Topic::new(metadata, info))
}

/// In order of creation.
pub(crate) fn all_readable(client: &Client) -> Vec<Topic> {
    let metadata = client.engine.metadata();
    let privileges = metadata.privileges(&client.session.user);
    let readable = metadata
        .catalog()
        .topics()
        .filter(|info| privileges.may_subscribe(info) && !model::alert::is_internal_topic(&info.name));
    readable.filter_map(|info| Topic::new(&metadata, info).ok()).collect()
}

/// The mapping called `name`, if the client has WRITE on its database.
pub(crate) fn writable(client: &Client, name: &str) -> Result<Arc<KafkaMapping>, ErrorCode> {
    static LIMIT: LogLimit = LogLimit::new();
    match find(client, name)? {
        Named::Mapping(mapping) => Ok(mapping),
        Named::Topic(_) => {
            if LIMIT.allows(Instant::now()) {
                tracing::warn!(
                    peer = %client.peer,
                    name,
                    "a Kafka client cannot produce to a topic: run CREATE KAFKA MAPPING, and produce to that"
                );
            }
            Err(ErrorCode::InvalidTopic)
        }
    }
}

/// In name order.
pub(crate) fn all_writable(client: &Client) -> Vec<Arc<KafkaMapping>> {
    client
        .engine
        .metadata()
        .kafka()
        .mappings()
        .filter(|mapping| may_write(client, mapping))
        .cloned()
        .collect()
}

/// What a name means to a client.
pub(crate) enum Named {
    Topic(Topic),
    Mapping(Arc<KafkaMapping>),
}

/// The topic or mapping called `name`, if the client may use it.
pub(crate) fn find(client: &Client, name: &str) -> Result<Named, ErrorCode> {
    let metadata = client.engine.metadata();
    if let Some(topic) = visible(&metadata, &client.session.user, name) {
        return topic.map(Named::Topic);
    }
    let mapping = metadata.kafka().mapping(name).filter(|mapping| may_write(client, mapping));
    mapping.cloned().map(Named::Mapping).ok_or_else(|| refusal(client, &metadata, name))
}

fn may_write(client: &Client, mapping: &KafkaMapping) -> bool {
    client.engine.require_write(&client.session, &mapping.database).is_ok()
}

/// A node whose metadata may be stale gives an error that clients retry.
fn refusal(client: &Client, metadata: &Metadata, name: &str) -> ErrorCode {
    let exists = metadata.catalog().topic(name).is_ok() || metadata.kafka().mapping(name).is_some();
    let is_missing = !exists && metadata.privileges(&client.session.user).is_super();
    let code = if is_missing { Code::TopicNotExist } else { Code::NoPrivilege };
    ErrorCode::of(&client.engine.retry_if_stale(Error::of(code)))
}

/// Kafka's rule. Some clients fail on a listed name that breaks it.
fn is_legal_name(name: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&name.len())
        && ![".", ".."].contains(&name)
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
}
