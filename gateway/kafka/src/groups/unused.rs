//! Drops groups that have only their [starts](super::starts) from a topic that nears its limit of groups.
//!
//! Kafka's console consumer and many scripts use a new group for each run, and never commit. Their starts keep the mnode
//! from removing these groups, which would fill the topic and lock out Kafka and native consumers alike.

use std::collections::{BTreeMap, BTreeSet};

use engine::Session;
use mnode::{GroupKey, KafkaPartitionState, ROOT};

use super::registry::{Groups, in_time};
use crate::errors::ErrorCode;
use crate::topics;

/// The mnode allows 1,000 groups for each topic. The rest is room for those that join while others are dropped.
const GROUPS_KEPT: usize = 900;

type Names = BTreeMap<String, BTreeSet<String>>;

/// The groups with the fewest generations go first, because a throw-away group has only one.
pub(super) async fn drop_excess(groups: &Groups) -> Result<(), ErrorCode> {
    let engine = &groups.engine;
    let term = engine.mnode().kafka_term().map_err(|_| ErrorCode::NotCoordinator)?;
    let (mut of_topic, mut of_group) = (Names::new(), Names::new());
    for row in in_time(engine.mnode().subscriptions(ROOT)).await? {
        of_topic.entry(row.topic.clone()).or_default().insert(row.group.clone());
        of_group.entry(row.group).or_default().insert(row.topic);
    }
    of_topic.retain(|_, names| names.len() > GROUPS_KEPT);
    for (topic, names) in &of_topic {
        let session = root_session(groups)?;
        let mut excess = names.len() - GROUPS_KEPT;
        // Native groups have no generation.
        let ranked = names.iter().filter_map(|name| Some((term.generation(name)?.number, name)));
        let ranked = BTreeSet::from_iter(ranked);
        for (_, name) in ranked {
            let Some(subscribed) = of_group.get(name) else { continue };
            // A group stays active for some seconds after a commit, so the last test also covers one that came meanwhile.
            if excess > 0
                && groups.get(name).is_none()
                && has_only_starts(groups, name, subscribed).await?
                && groups.get(name).is_none()
                && in_time(engine.drop_consumer_group(&session, topic.clone(), name.clone())).await.is_ok()
            {
                tracing::warn!(group = ?name, ?topic, "dropped a Kafka group without commits from a nearly full topic");
                excess -= 1;
            }
        }
    }
    Ok(())
}

fn root_session(groups: &Groups) -> Result<Session, ErrorCode> {
    let version = groups.engine.metadata().user(ROOT).map(|user| user.credential_version);
    Ok(groups.engine.owner_session(ROOT, version.ok_or(ErrorCode::UnknownServerError)?))
}

/// Whether no client of the group has committed in any of its topics. Fails while one of their vgroups is offline.
async fn has_only_starts(groups: &Groups, group: &str, names: &BTreeSet<String>) -> Result<bool, ErrorCode> {
    let metadata = groups.engine.metadata();
    for name in names {
        let Some(Ok(topic)) = topics::visible(&metadata, ROOT, name) else { return Ok(false) };
        let key = GroupKey { topic: topic.info.id, group: group.to_owned() };
        for partition in metadata.kafka().partitions(topic.info.database) {
            let has_commit = match partition.state {
                KafkaPartitionState::Served => {
                    in_time(groups.engine.has_client_commit(group, key.topic, partition.vgroup)).await?
                }
                KafkaPartitionState::Ended { .. } | KafkaPartitionState::Lost => {
                    partition.groups.contains(&key)
                }
            };
            if has_commit {
                return Ok(false);
            }
        }
    }
    Ok(true)
}
