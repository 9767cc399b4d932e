//! Questions to the brokers about topics and offsets. All of them block, and an error is the text of its cause.

use std::collections::BTreeMap;
use std::time::Duration;

use model::cold::ColdCollect as _;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer as _, ConsumerContext};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::{Offset, TopicPartitionList};

pub(super) const TIMEOUT: Duration = Duration::from_secs(5);

/// A topic and a partition's number.
pub(super) type Partition = (String, i32);
/// The offset of the next record of each partition.
pub(super) type Offsets = BTreeMap<Partition, i64>;

/// Fails unless the topic exists and can be described. Asking does not create it.
pub(super) fn require_topic<C: ConsumerContext>(
    consumer: &BaseConsumer<C>,
    topic: &str,
    timeout: Duration,
) -> Result<(), String> {
    if partitions(consumer, topic, timeout)?.is_empty() {
        return Err(format!("the topic {topic} does not exist"));
    }
    Ok(())
}

/// None if the topic does not exist.
fn partitions<C: ConsumerContext>(
    consumer: &BaseConsumer<C>,
    topic: &str,
    timeout: Duration,
) -> Result<Vec<Partition>, String> {
    let metadata = consumer.fetch_metadata(Some(topic), timeout).map_err(cause)?;
    let Some(found) = metadata.topics().first() else { return Ok(Vec::new()) };
    match found.error().map(RDKafkaErrorCode::from) {
        None => Ok(found.partitions().iter().map(|partition| (topic.to_owned(), partition.id())).collect()),
        Some(RDKafkaErrorCode::UnknownTopicOrPartition | RDKafkaErrorCode::UnknownTopic) => Ok(Vec::new()),
        Some(code) => Err(format!("{code} topic={topic}")),
    }
}

/// Where to start a topic for which the group has no offset: at its first record since `start_ms`, or else at its end.
pub(super) fn start_offsets<C: ConsumerContext>(
    consumer: &BaseConsumer<C>,
    topic: &str,
    start_ms: i64,
) -> Result<Offsets, String> {
    let partitions = partitions(consumer, topic, TIMEOUT)?;
    if !committed(consumer, &partitions)?.is_empty() {
        return Ok(Offsets::new());
    }
    let mut offsets = look_up(consumer, &partitions, Offset::End)?;
    offsets.extend(look_up(consumer, &partitions, Offset::Offset(start_ms))?);
    Ok(offsets)
}

/// The ends of a topic, unless the group has an offset for it. `None` if the topic does not exist.
pub(super) fn uncommitted_ends<C: ConsumerContext>(
    consumer: &BaseConsumer<C>,
    topic: &str,
) -> Result<Option<Offsets>, String> {
    let partitions = partitions(consumer, topic, TIMEOUT)?;
    if partitions.is_empty() {
        return Ok(None);
    }
    let is_new = committed(consumer, &partitions)?.is_empty();
    Ok(Some(if is_new { look_up(consumer, &partitions, Offset::End)? } else { Offsets::new() }))
}

/// The records of the assigned partitions that have not been polled yet.
pub(super) fn unread<C: ConsumerContext>(
    consumer: &BaseConsumer<C>,
    assigned: &[Partition],
) -> Result<u64, String> {
    let ends = look_up(consumer, assigned, Offset::End)?;
    let mut next = offsets(&consumer.position().map_err(cause)?);
    let unknown =
        |next: &Offsets| Vec::from_iter(assigned.iter().filter(|key| !next.contains_key(*key)).cloned());
    next.extend(committed(consumer, &unknown(&next))?);
    next.extend(look_up(consumer, &unknown(&next), Offset::Beginning)?);
    let behind = ends.iter().filter_map(|(key, end)| u64::try_from(end.saturating_sub(*next.get(key)?)).ok());
    Ok(behind.fold(0, u64::saturating_add))
}

pub(super) fn commit<C: ConsumerContext>(
    consumer: &BaseConsumer<C>,
    offsets: &Offsets,
) -> Result<(), String> {
    if offsets.is_empty() {
        return Ok(());
    }
    let list = list(offsets.iter().map(|(partition, offset)| (partition, Offset::Offset(*offset))))?;
    consumer.commit(&list, CommitMode::Sync).map_err(|error| format!("cannot commit: {}", cause(error)))
}

/// Handles librdkafka's waiting log lines, which say why a connection has failed. The consumer has no subscription.
pub(super) fn read_log<C: ConsumerContext>(consumer: &BaseConsumer<C>) {
    // An error ends a poll early.
    (0..100).map_while(|_| consumer.poll(Duration::from_millis(10))).for_each(drop);
}

fn committed<C: ConsumerContext>(
    consumer: &BaseConsumer<C>,
    partitions: &[Partition],
) -> Result<Offsets, String> {
    if partitions.is_empty() {
        return Ok(Offsets::new());
    }
    let list = list(partitions.iter().map(|partition| (partition, Offset::Invalid)))?;
    checked(&consumer.committed_offsets(list, TIMEOUT).map_err(cause)?)
}

/// `position` is an end of the partitions, or a time in milliseconds. Partitions without a later record are left out.
fn look_up<C: ConsumerContext>(
    consumer: &BaseConsumer<C>,
    partitions: &[Partition],
    position: Offset,
) -> Result<Offsets, String> {
    if partitions.is_empty() {
        return Ok(Offsets::new());
    }
    let list = list(partitions.iter().map(|partition| (partition, position)))?;
    checked(&consumer.offsets_for_times(list, TIMEOUT).map_err(cause)?)
}

fn list<'a>(entries: impl Iterator<Item = (&'a Partition, Offset)>) -> Result<TopicPartitionList, String> {
    let mut list = TopicPartitionList::new();
    for ((topic, partition), offset) in entries {
        list.add_partition(topic, *partition).set_offset(offset).map_err(cause)?;
    }
    Ok(list)
}

fn checked(list: &TopicPartitionList) -> Result<Offsets, String> {
    list.elements().iter().try_for_each(|entry| entry.error()).map_err(cause)?;
    Ok(offsets(list))
}

fn offsets(list: &TopicPartitionList) -> Offsets {
    let known = list.elements().into_iter().filter_map(|entry| match entry.offset() {
        Offset::Offset(offset) => Some(((entry.topic().to_owned(), entry.partition()), offset)),
        _ => None,
    });
    known.cold_collect()
}

pub(super) fn cause(error: KafkaError) -> String {
    error.rdkafka_error_code().map_or_else(|| error.to_string(), |code| code.to_string())
}
