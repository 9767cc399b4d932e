//! The topics and mappings that a client sees.
//!
//! As in SQL, a hidden name and a missing one give the same error. Only a super user is told that a name does not exist.
//!
//! A topic and a mapping may have the same name. Consumers then read the topic, and producers write to the mapping.

use std::sync::Arc;

use mnode::{Database, KafkaMapping, KafkaPartition, Metadata, TopicInfo, TopicMeta};
use model::{Code, Error, LogLimit, VgroupId};
use tokio::time::Instant;

use crate::errors::ErrorCode;
use crate::request::Client;

const NAME_BYTES_MAX: usize = 249;
/// Each Faust application declares a topic with this ending, and never writes to it. The member that is assigned its
/// partition is the application's leader.
const FAUST_LEADER_SUFFIX: &str = "-__assignor-__leader";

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
    let metadata = client.engine.metadata();
    visible(&metadata, &client.session.user, name)
        .unwrap_or_else(|| Err(refusal(client, &metadata, metadata.catalog().topic(name).is_ok())))
}

/// Whether `name` is no readable topic, but a consumer sees it as one partition without messages. Metadata lists
/// mappings, and one that could not be fetched would stop every consumer whose pattern matches it.
///
/// Only the partition 0 and the offset 0 are served. Any other belongs to a dropped topic of the same name, and gets the
/// error of [`readable`]. So does a consumer without SUBSCRIBE on such a topic, which would otherwise wait in silence.
pub(crate) fn is_empty(client: &Client, name: &str) -> bool {
    let metadata = client.engine.metadata();
    is_listed_alone(client, name)
        && !metadata.catalog().topic(name).is_ok_and(|info| Topic::new(&metadata, info).is_ok())
}

/// Whether Metadata gives `name` one partition if it is no readable topic.
fn is_listed_alone(client: &Client, name: &str) -> bool {
    (name.ends_with(FAUST_LEADER_SUFFIX) && is_legal_name(name)) || mapping(client, name).is_some()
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
pub(crate) fn mapping(client: &Client, name: &str) -> Option<Arc<KafkaMapping>> {
    client.engine.metadata().kafka().mapping(name).filter(|mapping| may_write(client, mapping)).cloned()
}

/// As [`mapping`], with the error for a producer.
pub(crate) fn writable(client: &Client, name: &str) -> Result<Arc<KafkaMapping>, ErrorCode> {
    static LIMIT: LogLimit = LogLimit::new(1, std::time::Duration::from_secs(10));
    if let Some(mapping) = mapping(client, name) {
        return Ok(mapping);
    }
    let metadata = client.engine.metadata();
    let exists = metadata.kafka().mapping(name).is_some();
    if exists || find(client, name).is_err_and(|code| code != ErrorCode::InvalidTopic) {
        return Err(refusal(client, &metadata, exists));
    }
    if LIMIT.allows(Instant::now().into_std()) {
        tracing::warn!(
            peer = %client.peer,
            name,
            "a Kafka client cannot produce to a topic: run CREATE KAFKA MAPPING, which may have the same name"
        );
    }
    Err(ErrorCode::InvalidTopic)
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

/// What Metadata says of a name.
pub(crate) enum Named {
    Topic(Topic),
    /// One partition, which consumers can fetch if it [`is_empty`].
    Empty,
}

/// The topic or empty partition called `name`, if the client may use it.
pub(crate) fn find(client: &Client, name: &str) -> Result<Named, ErrorCode> {
    match readable(client, name) {
        Err(_) if is_listed_alone(client, name) => Ok(Named::Empty),
        topic => topic.map(Named::Topic),
    }
}

fn may_write(client: &Client, mapping: &KafkaMapping) -> bool {
    client.engine.require_write(&client.session, &mapping.database).is_ok()
}

/// A node whose metadata may be stale gives an error that clients retry.
fn refusal(client: &Client, metadata: &Metadata, exists: bool) -> ErrorCode {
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
