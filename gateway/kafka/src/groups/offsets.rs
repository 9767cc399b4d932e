//! OffsetCommit and OffsetFetch.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use engine::{Engine, ROW_METADATA_BYTES_MAX, RowCommit, RowOffset};
use futures::future::join_all;
use mnode::{GroupKey, KafkaLease, KafkaPartition, KafkaPartitionState};
use model::cold::ColdCollect as _;
use model::{Code, Epoch, Error, LogLimit, VgroupId};
use tokio::time::{Instant, sleep};

use super::active::ActiveGroup;
use super::admin::stored_groups;
use super::membership::MemberRequest;
use super::registry::{Groups, in_time, topic_error};
use crate::codec::{Decoded, Reader, Writer};
use crate::errors::ErrorCode;
use crate::request::{Client, Request};
use crate::topics::{self, Topic};

/// A negative offset clears the position: KafkaJS commits one to apply its reset policy. It is stored as row 0 with this
/// metadata, so a native consumer that takes over skips nothing.
const CLEARED: &str = "\0cleared";
/// How often a commit looks whether its vgroup is online again.
const OFFLINE_PAUSE: Duration = Duration::from_millis(100);
/// How long after a restore a group without an offset causes a warning.
const RESTORE_WARNING_MS: i64 = 86_400_000;

pub(super) struct OffsetCommit<'a> {
    member: MemberRequest<'a>,
    /// The offset and metadata by topic and partition. The last of several counts.
    topics: BTreeMap<&'a str, BTreeMap<i32, (i64, &'a str)>>,
}

impl<'a> OffsetCommit<'a> {
    pub fn decode(version: i16, r: &mut Reader<'a>) -> Decoded<Self> {
        let member = MemberRequest::decode(version >= 7, r)?;
        if (2..=4).contains(&version) {
            let _retention_ms = r.i64()?;
        }
        let partition = |r: &mut Reader<'a>| {
            let (index, offset) = (r.i32()?, r.i64()?);
            if version == 1 {
                let _time_ms = r.i64()?;
            } else if version >= 6 {
                let _leader_epoch = r.i32()?;
            }
            Ok((index, (offset, r.nullable_string()?.unwrap_or_default())))
        };
        let mut topics = BTreeMap::<_, BTreeMap<_, _>>::new();
        for (name, partitions) in r.array(|r| Ok((r.string()?, r.array(partition)?)))? {
            topics.entry(name).or_default().extend(partitions);
        }
        Ok(Self { member, topics })
    }

    pub async fn answer(self, groups: &Groups, request: &Request, out: &mut Writer) {
        let (mut codes, mut parts) = (Vec::new(), Vec::new());
        let checked = groups.check(self.member.group).map(drop);
        for (name, partitions) in &self.topics {
            let topic = checked.and_then(|()| topics::readable(&request.client, name).map_err(topic_error));
            let is_empty = checked.is_ok() && topics::is_empty(&request.client, name);
            for (&index, &(offset, metadata)) in partitions {
                match topic.clone().and_then(|topic| Part::new(topic, index, offset, metadata)) {
                    Ok(part) => {
                        parts.push(part);
                        codes.push(None);
                    }
                    Err(_) if is_empty && index == 0 && offset <= 0 => codes.push(Some(ErrorCode::None)),
                    Err(code) => codes.push(Some(code)),
                }
            }
        }
        let stored = self.store(groups, request, &parts).await;
        let mut stored = match stored {
            Ok(codes) => codes.into_iter(),
            Err(code) => vec![groups.confirmed(code).await; parts.len()].into_iter(),
        };
        let mut codes = codes.into_iter().filter_map(|refusal| refusal.or_else(|| stored.next()));
        out.array(&self.topics, |out, (name, partitions)| {
            out.string(name).array(partitions.keys(), |out, &index| {
                out.i32(index).error(codes.next().unwrap_or(ErrorCode::UnknownServerError));
            });
        });
    }

    async fn store(
        &self,
        groups: &Groups,
        request: &Request,
        parts: &[Part<'_>],
    ) -> Result<Vec<ErrorCode>, ErrorCode> {
        if parts.is_empty() {
            return Ok(Vec::new());
        }
        let (name, sender) = (self.member.group, self.member.sender(request));
        let group = if sender.generation < 0 { groups.open(name) } else { groups.find(name) }?;
        let commit = group.begin_commit(sender)?;
        let (mut writes, new_topics) = (Vec::new(), group.new_topics_of(sender.member_id));
        for part in parts {
            let is_new = new_topics.contains(&part.topic.info.id);
            let write = in_time(part.store(&groups.engine, &group, name, commit.sequence));
            writes
                .push(async move { if is_new { Err(ErrorCode::RebalanceInProgress) } else { write.await } });
        }
        let outcomes = join_all(writes).await;
        let mut is_failover = false;
        for (part, outcome) in parts.iter().zip(&outcomes) {
            match (part.vgroup, outcome) {
                (Some(vgroup), Ok(())) => group.outages.succeeded(vgroup),
                (Some(vgroup), Err(ErrorCode::CoordinatorLoadInProgress)) => {
                    is_failover |= group.outages.failed(vgroup, Instant::now());
                }
                _ => {}
            }
        }
        // For all partitions, so that every client repeats the commit.
        if is_failover {
            return Err(ErrorCode::CoordinatorLoadInProgress);
        }
        Ok(Vec::from_iter(outcomes.into_iter().map(|outcome| match outcome {
            Ok(()) => ErrorCode::None,
            // Native members. This is Kafka's answer to an outsider's commit to a group with members.
            Err(ErrorCode::InconsistentGroupProtocol) => ErrorCode::UnknownMemberId,
            Err(code) => code,
        })))
    }
}

/// Clears some positions, as a negative commit from outside the group does.
pub(super) async fn clear(
    groups: &Groups,
    request: &Request,
    group: &str,
    topic: &Topic,
    indexes: &[i32],
) -> Result<(), ErrorCode> {
    let mut parts = Vec::new();
    for &index in indexes {
        parts.push(Part::new(topic.clone(), index, -1, "")?);
    }
    let commit = OffsetCommit { member: MemberRequest::from_outside(group), topics: BTreeMap::new() };
    let codes = commit.store(groups, request, &parts).await?;
    codes.into_iter().find(|code| *code != ErrorCode::None).map_or(Ok(()), Err)
}

/// The commit of one partition.
struct Part<'a> {
    topic: Topic,
    /// `None` if the partition's vnode is gone. The commit then succeeds without effect.
    vgroup: Option<VgroupId>,
    row: u64,
    metadata: &'a str,
}

impl<'a> Part<'a> {
    fn new(topic: Topic, index: i32, offset: i64, metadata: &'a str) -> Result<Self, ErrorCode> {
        let partition = partition_of(&topic, index)?;
        let vgroup = matches!(partition.state, KafkaPartitionState::Served).then_some(partition.vgroup);
        if metadata.len() > ROW_METADATA_BYTES_MAX {
            return Err(ErrorCode::OffsetMetadataTooLarge);
        }
        let (row, metadata) = u64::try_from(offset).map_or((0, CLEARED), |row| (row, metadata));
        Ok(Self { topic, vgroup, row, metadata })
    }

    /// Returns when the commit is as durable as a native one.
    async fn store(
        &self,
        engine: &Engine,
        group: &Arc<ActiveGroup>,
        name: &str,
        sequence: u64,
    ) -> model::Result<()> {
        let Some(vgroup) = self.vgroup else { return Ok(()) };
        let lease = group.lease(&self.topic.info).await?;
        let epoch = loop {
            let epoch = lease.epoch(vgroup).await;
            if epoch.is_ok() || !lease.is_held() || !group.outages.failed(vgroup, Instant::now()) {
                break epoch?;
            }
            sleep(OFFLINE_PAUSE).await;
        };
        let (topic, row, metadata) = (&self.topic, self.row, self.metadata);
        VgroupCommit { group: name, topic, vgroup, epoch, sequence, row, metadata }
            .store(engine, &lease)
            .await
    }
}

/// An offset for a vgroup whose epoch is known.
pub(super) struct VgroupCommit<'a> {
    pub group: &'a str,
    pub topic: &'a Topic,
    pub vgroup: VgroupId,
    pub epoch: Epoch,
    pub sequence: u64,
    pub row: u64,
    pub metadata: &'a str,
}

impl VgroupCommit<'_> {
    pub async fn store(self, engine: &Engine, lease: &KafkaLease) -> model::Result<()> {
        let Self { group, topic, vgroup, epoch, sequence, row, metadata } = self;
        let parents = served_ancestors(topic, vgroup);
        engine.undo_skips(lease, group, (topic.info.id, vgroup), &parents).await?;
        let commit = RowCommit {
            topic: topic.info.id,
            group: group.to_owned(),
            consumer: lease.id(),
            epoch,
            sequence,
            row,
            metadata: metadata.to_owned(),
        };
        let outcome = only(engine.commit_rows(vec![(vgroup, commit)]).await);
        if outcome.as_ref().is_err_and(|error| error.code() == Code::ConsumerMismatch) {
            lease.fenced(vgroup, epoch);
        }
        outcome
    }
}

type Position = Result<Option<RowOffset>, ErrorCode>;

pub(super) struct OffsetFetch<'a> {
    group: &'a str,
    /// `None` asks for all partitions in which the group has a position.
    topics: Option<Vec<(&'a str, Vec<i32>)>>,
}

impl<'a> OffsetFetch<'a> {
    pub fn decode(r: &mut Reader<'a>) -> Decoded<Self> {
        Ok(Self {
            group: r.string()?,
            topics: r.nullable_array(|r| Ok((r.string()?, r.array(Reader::i32)?)))?,
        })
    }

    pub async fn answer(self, groups: &Groups, request: &Request, out: &mut Writer) {
        let mut asked = BTreeMap::<String, BTreeSet<i32>>::new();
        for (name, partitions) in self.topics.iter().flatten() {
            asked.entry((*name).to_owned()).or_default().extend(partitions);
        }
        let mut checked = groups.check(self.group).map(drop);
        if checked.is_ok() && self.topics.is_none() {
            checked = self.all_partitions(&request.client).await.map(|all| asked = all);
        }
        let mut lookups = Vec::new();
        for (name, partitions) in &asked {
            let topic = checked.and_then(|()| topics::readable(&request.client, name).map_err(topic_error));
            let is_empty = checked.is_ok() && topics::is_empty(&request.client, name);
            lookups.push(self.positions_after_starts(groups, &request.client, topic, is_empty, partitions));
        }
        let mut topics = Vec::from_iter(asked.keys().zip(join_all(lookups).await));
        if self.topics.is_none() {
            for (_, positions) in &mut topics {
                positions.retain(|(_, position)| !matches!(position, Ok(None)));
            }
            topics.retain(|(_, positions)| !positions.is_empty());
        }
        for (name, positions) in &topics {
            if positions.iter().any(|(_, position)| matches!(position, Ok(None))) {
                warn_if_restored(&groups.engine, self.group, name);
            }
        }
        // librdkafka repeats the request only if the error is also that of the whole response.
        let mut all = topics.iter().flat_map(|(_, positions)| positions);
        if all.any(|(_, position)| matches!(position, Err(ErrorCode::CoordinatorLoadInProgress))) {
            checked = Err(ErrorCode::CoordinatorLoadInProgress);
        }
        if let Some((_, positions)) = topics.last_mut() {
            positions.extend(retry_hint(request.version, checked));
        }
        out.array(topics, |out, (name, positions)| {
            out.string(name).array(positions, |out, (index, position)| {
                write_position(out.i32(index), request.version, position);
            });
        });
        if request.version >= 2 {
            out.error(checked.err().unwrap_or(ErrorCode::None));
        }
    }

    /// Has the client ask again for a partition whose [start](super::starts) is not stored yet, or it would apply `latest`.
    async fn positions_after_starts(
        &self,
        groups: &Groups,
        client: &Arc<Client>,
        topic: Result<Topic, ErrorCode>,
        is_empty: bool,
        indexes: &BTreeSet<i32>,
    ) -> Vec<(i32, Position)> {
        let vgroup = |index: &i32| Some(topic.as_ref().ok()?.partition(*index).ok()?.vgroup);
        let searches =
            groups.find(self.group).map(|group| group.store_starts_in(client, topic.as_ref().ok()?));
        let asked = BTreeSet::from_iter(indexes.iter().filter_map(vgroup));
        let unfinished = match searches {
            Ok(Some(searches)) => searches.unfinished(asked).await,
            // A new coordinator has yet to load the members, whose starts its predecessor may not have stored.
            Err(ErrorCode::NotCoordinator) => asked,
            Ok(None) | Err(_) => BTreeSet::new(),
        };
        let mut found = positions(&groups.engine, self.group, topic.clone(), is_empty, indexes).await;
        for (index, position) in &mut found {
            let is_unfinished = vgroup(index).is_some_and(|vgroup| unfinished.contains(&vgroup));
            // Members always name their partitions.
            if is_unfinished && self.topics.is_some() && matches!(position, Ok(None)) {
                *position = Err(ErrorCode::CoordinatorLoadInProgress);
            }
        }
        found
    }

    async fn all_partitions(&self, client: &Client) -> Result<BTreeMap<String, BTreeSet<i32>>, ErrorCode> {
        let names = stored_groups(client).await?.remove(self.group).unwrap_or_default();
        let with_partitions = |name: String| {
            let partitions = topics::readable(client, &name).ok()?.partitions();
            Some((name, partitions.into_iter().map(|(index, _)| index).cold_collect()))
        };
        Ok(names.into_iter().filter_map(with_partitions).cold_collect())
    }
}

/// A running consumer forgets its position when it joins a restored server, and applies its reset policy where the backup has
/// no commit. The server knows neither that policy nor whether the consumer is new, so it cannot choose an offset.
fn warn_if_restored(engine: &Engine, group: &str, topic: &str) {
    static LIMIT: LogLimit = LogLimit::new(1, Duration::from_secs(10));
    let Some(restored_ns) = engine.metadata().restored_ns() else { return };
    let age_ms = engine.now_ms().saturating_sub(restored_ns / 1_000_000);
    if age_ms < RESTORE_WARNING_MS && LIMIT.allows(Instant::now().into_std()) {
        tracing::warn!(
            ?group,
            ?topic,
            "a Kafka group has no offset on this restored server: if it ran before the restore with \
             auto.offset.reset=latest, it skips the rows written since; reset its offsets to the time of the restore"
        );
    }
}

/// An entry for no real partition, which makes librdkafka repeat the request at the new coordinator.
///
/// After NOT_COORDINATOR alone it never starts the partitions, although it stays a member. Other clients stop at the error of the
/// response or of their own partitions.
fn retry_hint(version: i16, checked: Result<(), ErrorCode>) -> Option<(i32, Position)> {
    let has_moved = matches!(checked, Err(ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable));
    (has_moved && version >= 5).then_some((i32::MAX, Err(ErrorCode::UnstableOffsetCommit)))
}

fn write_position(out: &mut Writer, version: i16, position: Position) {
    let code = position.as_ref().err().copied().unwrap_or(ErrorCode::None);
    let found = position.ok().flatten();
    out.i64(found.as_ref().map_or(-1, |found| i64::try_from(found.row).unwrap_or(i64::MAX)));
    if version >= 5 {
        // No leader epoch.
        out.i32(-1);
    }
    let metadata = found.as_ref().map(|found| found.metadata.as_str());
    out.string(metadata.unwrap_or("")).error(code);
}

pub(super) async fn positions(
    engine: &Engine,
    group: &str,
    topic: Result<Topic, ErrorCode>,
    is_empty: bool,
    indexes: &BTreeSet<i32>,
) -> Vec<(i32, Position)> {
    let (mut found, mut known, mut lookups) = (Vec::new(), Vec::new(), Vec::new());
    for &index in indexes {
        let topic = topic.as_ref().map_err(|code| *code);
        match topic.and_then(|topic| Ok((topic, partition_of(topic, index)?))) {
            Ok((topic, partition)) => {
                known.push(index);
                lookups.push(in_time(checked_position(engine, group, topic, partition)));
            }
            // Its commits are not stored, and without one a client that may not reset its position would fail.
            Err(_) if is_empty && index == 0 => {
                found.push((index, Ok(Some(RowOffset { row: 0, metadata: String::new() }))));
            }
            Err(code) => found.push((index, Err(code))),
        }
    }
    found.extend(known.into_iter().zip(join_all(lookups).await));
    found
}

/// Like [`position`], but refuses a child of a split if only its unread snapshot has the parent's rows for the group.
pub(super) async fn checked_position(
    engine: &Engine,
    group: &str,
    topic: &Topic,
    partition: &KafkaPartition,
) -> model::Result<Option<RowOffset>> {
    let found = position(engine, group, topic, partition).await?;
    let (id, vgroup) = (topic.info.id, partition.vgroup);
    let is_served = matches!(partition.state, KafkaPartitionState::Served);
    let is_start_of_child = partition.parent.is_some() && found.as_ref().is_some_and(|found| found.row == 0);
    if !(is_served && is_start_of_child && engine.has_snapshot(group, id, vgroup).await?) {
        return Ok(found);
    }
    let key = GroupKey { topic: id, group: group.to_owned() };
    let ancestors = served_ancestors(topic, vgroup);
    if topic.metadata.kafka().has_followed(topic.info.database, vgroup, &key)
        || engine.has_passed_any(group, id, &ancestors).await?
    {
        return Err(Error::of(Code::SnapshotUnfinished));
    }
    Ok(found)
}

fn served_ancestors(topic: &Topic, vgroup: VgroupId) -> Vec<VgroupId> {
    let ancestors = topic.metadata.kafka().ancestors(topic.info.database, vgroup);
    let served = ancestors.filter(|ancestor| matches!(ancestor.state, KafkaPartitionState::Served));
    served.map(|ancestor| ancestor.vgroup).collect()
}

/// A group that has read the parent of a split starts at the first row of each child, whatever its reset policy.
async fn position(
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
        return Ok((!is_cleared(&own)).then_some(own));
    }
    if kafka.has_followed(database, partition.vgroup, &key) {
        return Ok(Some(at(0)));
    }
    let ancestors: Vec<_> =
        served_ancestors(topic, partition.vgroup).into_iter().map(|ancestor| (ancestor, key.topic)).collect();
    let offsets: model::Result<Vec<_>> = engine.row_offsets(group, ancestors).await.into_iter().collect();
    Ok(offsets?.iter().any(Option::is_some).then(|| at(0)))
}

/// Whether the vgroup itself stores an offset of the group.
pub(super) async fn has_own(
    engine: &Engine,
    group: &str,
    topic: &Topic,
    vgroup: VgroupId,
) -> model::Result<bool> {
    let own = only(engine.row_offsets(group, vec![(vgroup, topic.info.id)]).await)?;
    Ok(own.is_some_and(|own| !is_cleared(&own))
        && !engine.has_uncommitted_start(group, topic.info.id, vgroup).await?)
}

fn is_cleared(offset: &RowOffset) -> bool {
    offset.row == 0 && offset.metadata == CLEARED
}

/// A topic has no partitions until the first node has registered its address.
fn partition_of(topic: &Topic, index: i32) -> Result<&KafkaPartition, ErrorCode> {
    let is_listed = topic.partition(0).is_ok();
    topic.partition(index).map_err(|code| if is_listed { code } else { ErrorCode::CoordinatorLoadInProgress })
}

/// The result of a batch of one.
fn only<T>(mut results: Vec<model::Result<T>>) -> model::Result<T> {
    results.pop().unwrap_or_else(|| Err(Error::internal("a vgroup gave no result")))
}
