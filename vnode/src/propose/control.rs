//! Validates changes of topics, owners and offsets, and the seal.

use model::{Code, Error, Result, TopicId, TypeCheck, Version};
use store::Discard;
use stored_types::Protobuf;
use wal::Kind;

use super::{
    Checked, CommitRequest, Context, OwnerChange, OwnerWithStart, ROW_METADATA_BYTES_MAX, RowCommit,
    SnapshotCommit, TopicDdl,
};
use crate::record::{
    Fence, OffsetRecord, OwnerLost, OwnerRecord, SnapshotRecord, SnapshotStep, TopicDefinition, TopicRecord,
};
use crate::state::{Committed, VnodeState};

pub(crate) fn topic(state: &VnodeState, ddl: TopicDdl) -> Result<Option<Checked>> {
    let is_known = |new: &TopicDefinition| {
        state.topics.get(new.id).is_some_and(|old| old.definition_version >= new.definition_version)
    };
    let record = match ddl {
        TopicDdl::Create(definition) if is_known(&definition) => return Ok(None),
        TopicDdl::Create(definition) => TopicRecord::Create(definition),
        TopicDdl::Reload(definition) if is_known(&definition) => return Ok(None),
        TopicDdl::Reload(definition) => TopicRecord::Reload(definition),
        TopicDdl::Drop(id) if !state.has_topic(id) && state.groups.of_topic(id).next().is_none() => {
            return Ok(None);
        }
        TopicDdl::Drop(id) => TopicRecord::Drop(id),
    };
    Checked::new(Kind::Topic, record.encode()).map(Some)
}

pub(crate) fn owner(state: &VnodeState, change: OwnerChange) -> Result<Option<Checked>> {
    let group_state = state.groups.get(change.topic, &change.group);
    if group_state.is_some_and(|group_state| !group_state.is_new_owner(change.epoch)) {
        return Ok(None);
    }
    let OwnerChange { topic, group, epoch, owner } = change;
    Checked::new(Kind::Owner, OwnerRecord { topic, group, epoch, owner }.encode()).map(Some)
}

/// The owner's record and then the start's, each unless it is applied. `since` is the version for `order.since_ns`.
pub(crate) fn owner_with_start(
    state: &VnodeState,
    order: OwnerWithStart,
    since: Option<Version>,
) -> Result<Vec<Checked>> {
    let OwnerWithStart { topic, group, epoch, owner: consumer, commits, .. } = order;
    let held = state.groups.get(topic, &group);
    let changed = owner(state, OwnerChange { topic, group: group.clone(), epoch, owner: consumer })?;
    let stored_start = held.and_then(|held| held.start);
    let Some(consumer) = consumer else {
        if changed.is_none() || stored_start.is_none() {
            return Ok(Vec::from_iter(changed));
        }
        let lost = OffsetRecord::OwnerLost(Protobuf(OwnerLost { topic, group, epoch }));
        return Ok(vec![Checked::new(Kind::Offset, lost.encode())?]);
    };
    if held.is_some_and(|held| held.committed.is_some() || held.epoch > epoch) {
        return Ok(Vec::from_iter(changed));
    }
    // A start at the origin would pass for an inherited one. The record there is the first leader's, and has no message.
    let lowest = state.split.origin.map_or(Version::ZERO, Version::next);
    let at = stored_start.unwrap_or_else(|| since.map_or(state.applied().next(), |since| since.max(lowest)));
    let started = if commits {
        // Clients count their commits from 1.
        let commit = OffsetRecord::Commit { topic, group, offset: at, consumer, epoch, sequence: 0 };
        Some(Checked::new(Kind::Offset, commit.encode())?)
    } else {
        start(state, topic, &group, at)?
    };
    Ok(changed.into_iter().chain(started).collect())
}

/// Validates a commit. Owners change only with nothing in flight, so the applied state has the current owner.
/// Concurrent commits are ordered by their sequence numbers when they are applied.
pub(crate) fn commit(state: &VnodeState, request: CommitRequest, is_idle: bool) -> Result<Option<Checked>> {
    let CommitRequest { topic, group, consumer, epoch, offset, sequence, snapshot: commit, .. } = request;
    if let Some(commit) = commit {
        let has_snapshot =
            state.groups.get(topic, &group).is_some_and(|group_state| group_state.snapshot.is_some());
        let step = match commit {
            // The record would commit the end of a sealed vnode, which looks as if the group had read its rows.
            SnapshotCommit::Begin if state.sealed_at().is_some() && !has_snapshot => return Ok(None),
            SnapshotCommit::Begin => SnapshotStep::Begin,
            SnapshotCommit::At(cursor) => SnapshotStep::Commit { version: offset, cursor },
        };
        return snapshot(
            state,
            SnapshotRecord { topic, group, consumer, epoch, sequence: Some(sequence), step },
        );
    }
    let group_state =
        state.groups.get(topic, &group).filter(|group_state| group_state.is_owned_by(consumer, epoch));
    let group_state = group_state.ok_or_else(|| Error::of(Code::ConsumerMismatch))?;
    // The node that commits a start does not know where this vnode's WAL began.
    let offset = if sequence == 0 { offset.max(state.split.origin.unwrap_or_default()) } else { offset };
    let is_stored = group_state.committed.as_ref().is_some_and(|last| last.offset == offset);
    let is_row = group_state.committed.as_ref().is_some_and(|last| last.rows.is_some());
    // The first commit keeps the group from being removed, also if a snapshot has stored the same offset.
    let is_repeated = is_stored && !is_row && !state.groups.is_uncommitted(topic, &group);
    if !group_state.is_next_commit(consumer, sequence)
        || (is_idle && is_repeated && group_state.snapshot.is_none())
    {
        return Ok(None);
    }
    // No consumer can have read past the end, and a group that resumed there would miss the records written up to that
    // offset. A stored offset can be past the end after a loss of WAL records; storing it again changes nothing.
    let end = state.applied().next();
    if offset > end && !is_stored {
        return Err(beyond_end(offset, end));
    }
    let record = OffsetRecord::Commit { topic, group, offset, consumer, epoch, sequence };
    Checked::new(Kind::Offset, record.encode()).map(Some)
}

/// Like [`commit`], for a row that the record at `offset` holds.
pub(crate) fn commit_row(
    state: &VnodeState,
    request: RowCommit,
    offset: Version,
    is_idle: bool,
) -> Result<Option<Checked>> {
    let RowCommit { topic, group, consumer, epoch, sequence, row, metadata } = request;
    if metadata.len() > ROW_METADATA_BYTES_MAX {
        let what = format_args!("offset metadata is too long: group={group} bytes={}", metadata.len());
        return Err(Error::with(Code::BadRequest, what)
            .hint(format!("store at most {ROW_METADATA_BYTES_MAX} bytes with an offset")));
    }
    let group_state =
        state.groups.get(topic, &group).filter(|group_state| group_state.is_owned_by(consumer, epoch));
    let group_state = group_state.ok_or_else(|| Error::of(Code::ConsumerMismatch))?;
    // The last row can be followed by Meta and Delete records, which would count as the group's lag.
    let is_stored = |last: &Committed| {
        last.rows.as_ref().is_some_and(|rows| rows.row == Some(row) && rows.metadata == metadata)
            && (row < state.rows.next() || last.offset >= state.shown_end())
            // A client's commit replaces a start, which has the sequence number 0.
            && (last.sequence > 0 || sequence == 0)
    };
    if !group_state.is_next_commit(consumer, sequence)
        || (is_idle && group_state.committed.as_ref().is_some_and(is_stored))
    {
        return Ok(None);
    }
    let record = OffsetRecord::CommitRow { topic, group, offset, consumer, epoch, sequence, row, metadata };
    Checked::new(Kind::Offset, record.encode()).map(Some)
}

/// Changes a group's snapshot. `Ok(None)` for a late retry, and for a snapshot that was finished or replaced.
pub(crate) fn snapshot(state: &VnodeState, record: SnapshotRecord) -> Result<Option<Checked>> {
    let group_state = state.groups.get(record.topic, &record.group);
    let group_state =
        group_state.filter(|group_state| group_state.is_owned_by(record.consumer, record.epoch));
    if !group_state.ok_or_else(|| Error::of(Code::ConsumerMismatch))?.accepts(&record) {
        return Ok(None);
    }
    Checked::new(Kind::Offset, OffsetRecord::Snapshot(record).encode()).map(Some)
}

/// Sets the keep version.
pub(crate) fn keep_from(state: &VnodeState, from: Version, is_idle: bool) -> Result<Option<Checked>> {
    if is_idle && state.keep_version().is_some_and(|keep| keep.from == from) {
        return Ok(None);
    }
    Checked::new(Kind::Offset, OffsetRecord::Keep { from }.encode()).map(Some)
}

/// Raises a stream's epoch. A sealed vnode refuses, because the children would not inherit it.
pub(crate) fn fence(state: &VnodeState, context: &Context, fence: Fence) -> Result<Option<Checked>> {
    context.check_not_sealed(state)?;
    context.check_fence(state, Some(fence))?;
    if state.fences.epoch(fence.owner) == Some(fence.epoch) {
        return Ok(None);
    }
    Checked::new(Kind::Offset, OffsetRecord::StreamFence(fence).encode()).map(Some)
}

/// Sets the guards. The caller has checked the stored values.
pub(crate) fn guard_types(state: &VnodeState, mut checks: Vec<TypeCheck>) -> Result<Option<Checked>> {
    checks.retain(|check| state.is_pending(check));
    if checks == state.type_guards.checks {
        return Ok(None);
    }
    Checked::new(Kind::Offset, OffsetRecord::TypeGuards(checks).encode()).map(Some)
}

/// Makes every replica keep a view for a digest. The replicas of a sealed vnode release their rows at different times.
pub(crate) fn check(state: &VnodeState, context: &Context) -> Result<Option<Checked>> {
    context.check_not_sealed(state)?;
    Checked::new(Kind::Offset, OffsetRecord::Check.encode()).map(Some)
}

/// An outdated request finds no damage. Logging it could delete rows that were written or repaired since.
pub(crate) fn discard(state: &VnodeState, context: &Context, discard: Discard) -> Result<Option<Checked>> {
    context.check_not_sealed(state)?;
    if !state.store.awaits_discard(&discard) {
        return Err(Error::with(Code::Conflict, "the vgroup's leader no longer has the damaged file")
            .hint("it was repaired or given up meanwhile; SHOW VNODES shows whether damage is left"));
    }
    Checked::new(Kind::Offset, OffsetRecord::Discard(discard).encode()).map(Some)
}

pub(crate) fn seal(state: &VnodeState, context: &Context) -> Result<Option<Checked>> {
    if state.sealed_at().is_some() {
        return Ok(None);
    }
    Checked::new(Kind::Offset, OffsetRecord::Seal { term: context.term }.encode()).map(Some)
}

fn beyond_end(offset: Version, end: Version) -> Error {
    Error::with(Code::OffsetOutOfRange, format_args!("offset={offset} end={end}")).hint(format!(
        "the log ends at {end}; commit an offset no greater than that, or seek to it to continue"
    ))
}

/// Records that `latest` resolved to `at`. `Ok(None)` if the group already has an offset or a start position.
pub(crate) fn start(state: &VnodeState, topic: TopicId, group: &str, at: Version) -> Result<Option<Checked>> {
    let group_state = state.groups.get(topic, group);
    if group_state.is_some_and(|group_state| group_state.committed.is_some() || group_state.start.is_some()) {
        return Ok(None);
    }
    let record = OffsetRecord::Start { topic, group: group.to_owned(), at };
    Checked::new(Kind::Offset, record.encode()).map(Some)
}

pub(crate) fn drop_group(state: &VnodeState, topic: TopicId, group: &str) -> Result<Option<Checked>> {
    if state.groups.get(topic, group).is_none() {
        return Ok(None);
    }
    let record = OffsetRecord::DropGroup { topic, group: group.to_owned() };
    Checked::new(Kind::Offset, record.encode()).map(Some)
}
