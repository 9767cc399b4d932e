//! Commits and reads a consumer group's offsets.

use mnode::OwnerCommit;
use model::{ConsumerId, Epoch, Result, TopicId, Version, VgroupId};
use proto::status::to_detail;
use proto::v1;
use vnode::{CommitRequest, GroupOffsets};

use super::membership::error_context;
use super::wire::is_outage;
use crate::engine::Engine;

/// Commits in request order within each vgroup, and concurrently across vgroups.
pub(super) async fn commit(
    engine: &Engine,
    user: &str,
    request: v1::CommitRequest,
) -> Result<v1::CommitResponse> {
    let v1::CommitRequest { consumer, group, offsets, keep } = request;
    let consumer = ConsumerId(consumer);
    let topics = Vec::from_iter(offsets.iter().map(|offset| TopicId(offset.topic)));
    let mut results = engine.mnode.check_consume(user, consumer, &topics).await?;

    let (mut authorized, mut commits) = (Vec::new(), Vec::new());
    for (given, result) in offsets.iter().zip(&mut results).filter(|(_, result)| result.is_ok()) {
        let (topic, vgroup) = (TopicId(given.topic), VgroupId(given.vgroup));
        let (epoch, offset, sequence) = (Epoch(given.epoch), Version(given.offset), given.sequence);
        authorized.push((OwnerCommit { consumer, topic, vgroup, epoch, offset }, result));
        commits.push((
            vgroup,
            CommitRequest { topic, group: group.clone(), consumer, epoch, offset, sequence, keep },
        ));
    }
    let outcomes =
        engine.router.scatter(commits, |vnode, commits| async move { vnode.commit(commits).await }).await;

    let (mut stored, mut outage) = (Vec::new(), None);
    for ((commit, result), outcome) in authorized.into_iter().zip(outcomes) {
        match outcome.flatten() {
            Ok(()) => stored.push(commit),
            Err(error) if is_outage(&error) => outage = Some(error),
            Err(error) => {
                let context =
                    error_context(engine, user, consumer, commit.topic, &group, commit.vgroup).await;
                *result = Err(error.about(context));
            }
        }
    }
    engine.mnode.report_commits(&stored).await;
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
    let group = &request.group;
    let offsets = engine
        .router
        .scatter(parts, |vnode, topics| async move { vnode.offsets(group, &topics).await })
        .await;
    let to_wire = |offsets: GroupOffsets| v1::Offsets {
        committed: offsets.committed.map(|version| version.0),
        log_first: offsets.log_first.0,
        log_end: offsets.log_end.0,
    };
    Ok(v1::OffsetsResponse {
        offsets: offsets.into_iter().map(|offsets| offsets.map(to_wire)).collect::<Result<_>>()?,
    })
}
