//! Reads and stores a group's position in one partition.

use engine::{Engine, RowCommit, RowOffset};
use mnode::{GroupKey, KafkaLease, KafkaPartition, KafkaPartitionState};
use model::{Code, Error, VgroupId};

use crate::topics::Topic;

/// A negative offset clears the position: KafkaJS commits one to apply its reset policy. It is stored as row 0 with this
/// metadata, so a native consumer that takes over skips nothing.
pub(super) const CLEARED: &str = "\0cleared";

/// A group that has read the parent of a split starts at the first row of each child, whatever its reset policy.
pub(super) async fn position(
    engine: &Engine,
    group: &str,
    topic: &Topic,
    partition: &KafkaPartition,
) -> model::Result<Option<RowOffset>> {
    let (kafka, database) = (topic.metadata.kafka(), topic.info.database);
    let key = GroupKey { topic: topic.info.id, group: group.to_owned() };
    let at = |row| RowOffset { row, metadata: String::new() };
    match partition.state {
        KafkaPartitionState::Served => {}
        KafkaPartitionState::Ended { next_row } => {
            return Ok(partition.groups.contains(&key).then(|| at(next_row)));
        }
        KafkaPartitionState::Lost => return Ok(None),
    }
    if let Some(own) = only(engine.row_offsets(group, vec![(partition.vgroup, key.topic)]).await)? {
        return Ok((own.metadata != CLEARED).then_some(own));
    }
    if kafka.has_followed(database, partition.vgroup, &key) {
        return Ok(Some(at(0)));
    }
    let ancestors = Vec::from_iter(
        kafka
            .ancestors(database, partition.vgroup)
            .filter(|ancestor| matches!(ancestor.state, KafkaPartitionState::Served))
            .map(|ancestor| (ancestor.vgroup, key.topic)),
    );
    let offsets: model::Result<Vec<_>> = engine.row_offsets(group, ancestors).await.into_iter().collect();
    Ok(offsets?.iter().any(Option::is_some).then(|| at(0)))
}

/// Returns when the commit is as durable as a native one.
pub(super) async fn commit(
    engine: &Engine,
    lease: &KafkaLease,
    vgroup: VgroupId,
    commit: RowCommit,
) -> model::Result<()> {
    let epoch = commit.epoch;
    let outcome = only(engine.commit_rows(vec![(vgroup, commit)]).await);
    if outcome.as_ref().is_err_and(|error| error.code() == Code::ConsumerMismatch) {
        lease.fenced(vgroup, epoch);
    }
    outcome
}

/// The result of a batch of one.
fn only<T>(mut results: Vec<model::Result<T>>) -> model::Result<T> {
    results.pop().unwrap_or_else(|| Err(Error::internal("a vgroup gave no result")))
}
