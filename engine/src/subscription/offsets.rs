//! Commits and reads a consumer group's offsets.

use std::collections::{BTreeMap, BTreeSet};

use mnode::OwnerCommit;
use model::{ConsumerId, Epoch, Error, Result, TopicId, Version, VgroupId};
use proto::status::to_detail;
use proto::v1;
use vnode::CommitRequest;
use vnode::subscribe::Since;

use super::membership::error_context;
use super::wire::{self, is_outage};
use super::{skipped_parents, start_offsets};
use crate::engine::Engine;

/// Commits in request order within each vgroup, and concurrently across vgroups.
pub(super) async fn commit(
    engine: &Engine,
    user: &str,
    request: v1::CommitRequest,
    awaits_sync: bool,
) -> Result<v1::CommitResponse> {
    let v1::CommitRequest { consumer, group, offsets, keep } = request;
    let consumer = ConsumerId(consumer);
    let topics = Vec::from_iter(offsets.iter().map(|offset| TopicId(offset.topic)));
    let mut results = engine.mnode.check_consume(user, consumer, &topics).await?;

    let metadata = engine.cache.metadata();
    let (mut authorized, mut commits, mut outage) = (Vec::new(), Vec::new(), None);
    for (given, result) in offsets.iter().zip(&mut results).filter(|(_, result)| result.is_ok()) {
        let snapshot = match wire::snapshot_commit(given) {
            Ok(snapshot) => snapshot,
            Err(error) => {
                *result = Err(error);
                continue;
            }
        };
        let (topic, vgroup) = (TopicId(given.topic), VgroupId(given.vgroup));
        let (epoch, offset, sequence) = (Epoch(given.epoch), Version(given.offset), given.sequence);
        let database = metadata.catalog().database_of(vgroup).filter(|_| !awaits_sync);
        let ack =
            database.map_or(vnode::Ack::Durable, |database| routing::earliest_ack(&metadata, &database.info));
        let commit = CommitRequest {
            topic,
            group: group.clone(),
            consumer,
            epoch,
            offset,
            sequence,
            keep,
            snapshot,
            ack,
        };
        match skipped_parents::before_commit(engine, vgroup, &commit).await {
            Ok(()) => {
                let owner = OwnerCommit { consumer, topic, vgroup, epoch, offset };
                authorized.push((owner, commit.snapshot.is_none(), result));
                commits.push((vgroup, commit));
            }
            Err(error) => outage = Some(error),
        }
    }
    let outcomes =
        engine.router.scatter(commits, |vnode, commits| async move { vnode.commit(commits).await }).await;

    let mut stored = Vec::new();
    for ((commit, is_in_wal, result), outcome) in authorized.into_iter().zip(outcomes) {
        match outcome.flatten() {
            // The mnode would show the offset as a position in the WAL, and lose the snapshot's lag.
            Ok(()) => stored.extend(is_in_wal.then_some(commit)),
            Err(error) if is_outage(&error) => outage = Some(error),
            Err(error) => {
                let context =
                    error_context(engine, user, consumer, commit.topic, &group, commit.vgroup).await;
                *result = Err(error.about(context));
            }
        }
    }
    engine.mnode.report_commits(&stored).await;
    if !stored.is_empty()
        && let Some(starts) = engine.streams.starts(consumer)
    {
        start_offsets::store_after_commit(engine, &starts).await;
    }
    // Clients repeat a failed call, but not a failed offset. Sequence numbers make the repetition harmless.
    if let Some(error) = outage {
        return Err(error);
    }
    let results =
        results.iter().map(|result| v1::CommitResult { error: result.as_ref().err().map(to_detail) });
    Ok(v1::CommitResponse { results: results.collect() })
}

pub(super) async fn fetch(
    engine: &Engine,
    user: &str,
    request: v1::OffsetsRequest,
) -> Result<v1::OffsetsResponse> {
    let parts = Vec::from_iter(request.of.iter().map(|part| (VgroupId(part.vgroup), TopicId(part.topic))));
    let metadata = engine.cache.metadata();
    for &(vgroup, topic) in &parts {
        metadata.privileges(user).check_offsets(topic, vgroup)?;
    }
    let mut since = BTreeMap::<VgroupId, Since>::new();
    if let Some(time_ns) = request.since_ns {
        let vgroups = BTreeSet::from_iter(parts.iter().map(|&(vgroup, _)| vgroup));
        let find = |vgroup| async move {
            Ok::<_, Error>((vgroup, engine.router.route(vgroup)?.since(time_ns).await?))
        };
        since.extend(futures::future::try_join_all(vgroups.iter().copied().map(find)).await?);
        // A consumer asks about all its vgroups. It cannot read a parent that is not among them.
        let catalog = engine.cache.catalog();
        for (&vgroup, found) in &mut since {
            let parent = catalog.database_of(vgroup).and_then(|database| database.info.parent_of(vgroup));
            found.is_trimmed |= found.is_in_parent && !parent.is_some_and(|parent| vgroups.contains(&parent));
        }
    }
    let since = Vec::from_iter(parts.iter().map(|(vgroup, _)| since.get(vgroup).copied()));
    let group = &request.group;
    let fetched = engine.router.scatter(parts, |vnode, topics| async move {
        let mut found = Vec::with_capacity(topics.len());
        for (offsets, &topic) in vnode.offsets(group, &topics).await?.into_iter().zip(&topics) {
            found.push((offsets, vnode.intact_from(topic).await?));
        }
        Ok(found)
    });
    let offsets =
        fetched.await.into_iter().zip(since).map(|(found, since)| {
            found.map(|(offsets, intact_from)| wire::offsets(offsets, since, intact_from))
        });
    Ok(v1::OffsetsResponse { offsets: offsets.collect::<Result<_>>()? })
}
