//! A consumer in snapshot mode skips the parent of a split, and leaves its rows to the snapshots of the descendants.
//!
//! The group's next commit in the parent or a descendant makes that skip final. So a parent is skipped only if the
//! descendants can still have snapshots, and a reader of the WAL undoes a skip before it commits in a descendant.

use std::sync::Arc;

use mnode::OffsetReset;
use model::{Code, ConsumerId, DatabaseInfo, Epoch, Error, Result, TopicId, VgroupId};
use vnode::CommitRequest;

use super::wire::is_outage;
use crate::engine::Engine;
use crate::stream_registry::ReaderStarts;

/// What a group has stored in one vgroup.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum StoredPosition {
    Nothing,
    /// An offset at the end of a split's parent, which the group has not read.
    Skip,
    Snapshot,
    Offset,
}

pub(super) async fn stored(
    engine: &Engine,
    group: &str,
    topic: TopicId,
    vgroup: VgroupId,
) -> Result<StoredPosition> {
    let offsets = engine.router.route(vgroup)?.offsets(group, &[topic]).await?;
    if offsets.iter().any(|at| at.snapshot.is_some()) {
        return Ok(StoredPosition::Snapshot);
    }
    if offsets.iter().all(|at| at.committed.is_none()) {
        return Ok(StoredPosition::Nothing);
    }
    // Unlike a commit, a skip has no row offset.
    let found = engine.row_offsets(group, vec![(vgroup, topic)]).await.pop();
    match found {
        Some(Ok(None)) => Ok(StoredPosition::Skip),
        Some(Err(error)) if is_outage(&error) => Err(error),
        _ => Ok(StoredPosition::Offset),
    }
}

/// The ancestors of `vgroup` in the cached catalog.
pub(super) fn parents(engine: &Engine, vgroup: VgroupId) -> Vec<VgroupId> {
    let catalog = engine.cache.catalog();
    catalog.database_of(vgroup).map(|database| database.info.ancestors(vgroup).collect()).unwrap_or_default()
}

/// Whether the group has nothing in the retired `parent`, but an offset in a descendant, which therefore serves no snapshot.
pub(super) async fn is_only_in_wal(
    engine: &Engine,
    group: &str,
    (topic, parent): (TopicId, VgroupId),
    database: &DatabaseInfo,
) -> Result<bool> {
    if stored(engine, group, topic, parent).await? != StoredPosition::Nothing {
        return Ok(false);
    }
    for vgroup in database.log_vgroups() {
        if database.ancestors(vgroup).any(|it| it == parent)
            && stored(engine, group, topic, vgroup).await? == StoredPosition::Offset
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Call before a consumer commits in `vgroup`. Undoes the skips in the ancestors that the commit must not make final.
pub(super) async fn before_commit(engine: &Engine, vgroup: VgroupId, commit: &CommitRequest) -> Result<()> {
    let (starts, key) = (engine.streams.starts(commit.consumer), (commit.topic, vgroup, commit.epoch));
    if let Some(starts) = &starts {
        undo_recorded(engine, starts, commit.topic, vgroup).await?;
        if starts.without_skip.lock().contains(&key) {
            return Ok(());
        }
    }
    if commit.snapshot.is_some() || engine.cache.metadata().is_managed_group(&commit.group) {
        return Ok(());
    }
    let discards_snapshots = starts.as_ref().is_some_and(|starts| !starts.reads_snapshots);
    let is_clear = Box::pin(undo_uncovered(engine, vgroup, commit, discards_snapshots)).await?;
    if is_clear && let Some(starts) = starts {
        starts.without_skip.lock().insert(key);
    }
    Ok(())
}

/// Undoes the skips whose rows no snapshot would deliver. Returns whether none is left that could become final.
///
/// It needs only stored state: after a reconnect, a commit can come before the readers, or to another node. No snapshot
/// counts if the consumer's stream `discards_snapshots`, because its readers may do so at any moment.
async fn undo_uncovered(
    engine: &Engine,
    vgroup: VgroupId,
    commit: &CommitRequest,
    discards_snapshots: bool,
) -> Result<bool> {
    let (group, topic, parents) = (commit.group.as_str(), commit.topic, parents(engine, vgroup));
    if parents.is_empty() {
        return Ok(true);
    }
    // The parents or the mnode can each show that the commit is safe. The first answer is used, so that neither an
    // unavailable parent nor an mnode without a leader blocks the commit.
    let assignment = tokio::select! {
        biased;
        true = has_no_skip(engine, group, topic, &parents) => return Ok(true),
        assignment = engine.mnode.assignment(commit.consumer) => assignment?,
    };
    if !matches!(assignment.offset_reset, OffsetReset::Earliest) {
        return Ok(true);
    }
    let Some(assigned) = assignment.topics.iter().find(|it| it.topic.id == topic) else { return Ok(false) };
    let mut is_clear = true;
    for parent in parents {
        if let Some(&(_, epoch)) = assigned.vgroups.iter().find(|(owned, _)| *owned == parent) {
            if stored(engine, group, topic, parent).await? != StoredPosition::Skip {
                continue;
            }
            is_clear = false;
            if discards_snapshots || !is_covered(engine, group, (topic, parent), vgroup).await? {
                undo_if_owner(engine, group, (topic, parent), commit.consumer, epoch).await?;
            }
        } else if assigned.offline.iter().any(|offline| offline.vgroup == parent) {
            is_clear = false;
            if !may_commit_without(engine, group, (topic, parent), vgroup).await? {
                let what = format!("vgroup {parent}, the parent of vgroup {vgroup}, is offline");
                return Err(Error::with(Code::Unreachable, what));
            }
        }
    }
    Ok(is_clear)
}

/// Whether each of `parents` answers that the group has no skip there.
async fn has_no_skip(engine: &Engine, group: &str, topic: TopicId, parents: &[VgroupId]) -> bool {
    for &parent in parents {
        if matches!(stored(engine, group, topic, parent).await, Ok(StoredPosition::Skip) | Err(_)) {
            return false;
        }
    }
    true
}

/// Whether a commit in `child` loses nothing, whatever the group has stored in `parent`, which does not answer.
pub(super) async fn may_commit_without(
    engine: &Engine,
    group: &str,
    (topic, parent): (TopicId, VgroupId),
    child: VgroupId,
) -> Result<bool> {
    // An empty snapshot leaves an offset too, so the siblings must also have theirs.
    Ok(stored(engine, group, topic, child).await? == StoredPosition::Offset
        && is_covered(engine, group, (topic, parent), child).await?)
}

/// Whether, after a commit in `target`, each live descendant of `parent` still has a snapshot or an offset, or inherits one.
async fn is_covered(
    engine: &Engine,
    group: &str,
    (topic, parent): (TopicId, VgroupId),
    target: VgroupId,
) -> Result<bool> {
    let database = engine.cache.catalog().database_of(parent).map(|database| Arc::clone(&database.info));
    let Some(database) = database else { return Ok(true) };
    'live: for &live in &database.vgroups {
        let line = Vec::from_iter(database.lineage(live));
        if !line.contains(&parent) {
            continue;
        }
        for vgroup in line.into_iter().take_while(|&vgroup| vgroup != parent) {
            match stored(engine, group, topic, vgroup).await? {
                // A reader of the WAL discards the snapshot of a retired vgroup only with its commit.
                StoredPosition::Snapshot if vgroup == target && vgroup != live => {}
                StoredPosition::Snapshot | StoredPosition::Offset => continue 'live,
                StoredPosition::Nothing | StoredPosition::Skip => {}
            }
        }
        return Ok(false);
    }
    Ok(true)
}

/// Undoes the skips that a stream's readers have found in the ancestors of `vgroup`.
async fn undo_recorded(
    engine: &Engine,
    starts: &ReaderStarts,
    topic: TopicId,
    vgroup: VgroupId,
) -> Result<()> {
    if starts.skipped.lock().is_empty() {
        return Ok(());
    }
    for parent in parents(engine, vgroup) {
        let epoch = starts.skipped.lock().get(&(topic, parent)).copied();
        let Some(epoch) = epoch else { continue };
        if stored(engine, &starts.group, topic, parent).await? == StoredPosition::Skip {
            undo_if_owner(engine, &starts.group, (topic, parent), starts.consumer, epoch).await?;
        }
        starts.skipped.lock().retain(|key, known| (*key, *known) != ((topic, parent), epoch));
    }
    Ok(())
}

async fn undo_if_owner(
    engine: &Engine,
    group: &str,
    key: (TopicId, VgroupId),
    consumer: ConsumerId,
    epoch: Epoch,
) -> Result<()> {
    match undo_skip(engine, group, key, consumer, epoch).await {
        Err(error) if error.code() != Code::ConsumerMismatch => Err(error),
        // The group has passed the parent, or another consumer owns the parent and its descendants.
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Replaces a skip by the start of the WAL.
pub(super) async fn undo_skip(
    engine: &Engine,
    group: &str,
    (topic, parent): (TopicId, VgroupId),
    consumer: ConsumerId,
    epoch: Epoch,
) -> Result<()> {
    let vnode = engine.router.route(parent)?;
    let mut offsets = vnode.offsets(group, &[topic]).await?;
    let offset = offsets.pop().ok_or_else(|| Error::internal("a vgroup gave no offsets"))?.log_first;
    // Clients' sequence numbers start at 1, so this never replaces a commit of the consumer.
    let commit = CommitRequest {
        topic,
        group: group.to_owned(),
        consumer,
        epoch,
        offset,
        sequence: 0,
        keep: false,
        snapshot: None,
        ack: vnode::Ack::Durable,
    };
    vnode.commit(vec![commit]).await?.into_iter().collect()
}
