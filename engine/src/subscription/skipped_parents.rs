//! A consumer in snapshot mode skips the parent of a split, and leaves its rows to the snapshots of the descendants.
//!
//! The group's next commit in the family makes that skip final. So a parent is skipped only if the descendants can still
//! have snapshots, and a reader of the WAL takes a skip back before it commits in a descendant.

use model::{Code, ConsumerId, DatabaseInfo, Epoch, Error, Result, TopicId, VgroupId};
use vnode::CommitRequest;

use super::split_order::ancestors;
use super::wire::is_outage;
use crate::engine::Engine;
use crate::stream_registry::Starts;

/// What a group has stored in one vgroup.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stored {
    Nothing,
    /// The end of a sealed vnode, which it has not read.
    Skip,
    Snapshot,
    Offset,
}

pub(super) async fn stored(engine: &Engine, group: &str, topic: TopicId, vgroup: VgroupId) -> Result<Stored> {
    let offsets = engine.router.route(vgroup)?.offsets(group, &[topic]).await?;
    if offsets.iter().any(|at| at.snapshot.is_some()) {
        return Ok(Stored::Snapshot);
    }
    if offsets.iter().all(|at| at.committed.is_none()) {
        return Ok(Stored::Nothing);
    }
    // Unlike a commit, a skip has no row offset.
    let found = engine.row_offsets(group, vec![(vgroup, topic)]).await.pop();
    match found {
        Some(Ok(None)) => Ok(Stored::Skip),
        Some(Err(error)) if is_outage(&error) => Err(error),
        _ => Ok(Stored::Offset),
    }
}

/// The ancestors of `vgroup` in the cached catalog.
pub(super) fn parents(engine: &Engine, vgroup: VgroupId) -> Vec<VgroupId> {
    let catalog = engine.cache.catalog();
    catalog.database_of(vgroup).map(|database| ancestors(&database.info, vgroup)).unwrap_or_default()
}

/// Whether the group has nothing in the retired `parent`, but an offset in a descendant, which therefore serves no snapshot.
pub(super) async fn is_only_in_wal(
    engine: &Engine,
    group: &str,
    (topic, parent): (TopicId, VgroupId),
    database: &DatabaseInfo,
) -> Result<bool> {
    if stored(engine, group, topic, parent).await? != Stored::Nothing {
        return Ok(false);
    }
    for vgroup in database.log_vgroups() {
        if ancestors(database, vgroup).contains(&parent)
            && stored(engine, group, topic, vgroup).await? == Stored::Offset
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Call before a consumer commits in `vgroup`. Takes back the skips that its readers have found in the ancestors.
pub(super) async fn before_commit(
    engine: &Engine,
    starts: &Starts,
    topic: TopicId,
    vgroup: VgroupId,
) -> Result<()> {
    if starts.skipped.lock().is_empty() {
        return Ok(());
    }
    for parent in parents(engine, vgroup) {
        let epoch = starts.skipped.lock().get(&(topic, parent)).copied();
        let Some(epoch) = epoch else { continue };
        if stored(engine, &starts.group, topic, parent).await? == Stored::Skip {
            match take_back(engine, &starts.group, (topic, parent), starts.consumer, epoch).await {
                Err(error) if error.code() != Code::ConsumerMismatch => return Err(error),
                // The group has passed the parent, or the whole family has another owner.
                Ok(()) | Err(_) => {}
            }
        }
        starts.skipped.lock().retain(|key, known| (*key, *known) != ((topic, parent), epoch));
    }
    Ok(())
}

/// Replaces a skip by the start of the WAL.
pub(super) async fn take_back(
    engine: &Engine,
    group: &str,
    (topic, parent): (TopicId, VgroupId),
    consumer: ConsumerId,
    epoch: Epoch,
) -> Result<()> {
    let vnode = engine.router.route(parent)?;
    let mut offsets = vnode.offsets(group, &[topic]).await?;
    let offset = offsets.pop().ok_or_else(|| Error::internal("a vgroup gave no offsets"))?.log_first;
    // Clients count from 1, so this never replaces a commit of the consumer.
    let commit = CommitRequest {
        topic,
        group: group.to_owned(),
        consumer,
        epoch,
        offset,
        sequence: 0,
        keep: false,
        snapshot: None,
    };
    vnode.commit(vec![commit]).await?.into_iter().collect()
}
