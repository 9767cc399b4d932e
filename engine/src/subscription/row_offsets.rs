//! Commits and reads the offsets of consumer groups that count rows. The caller checks privileges.

use std::time::Duration;

use futures::future::BoxFuture;
use mnode::{KafkaLease, OwnerCommit};
use model::{Result, TopicId, VgroupId};
use tokio::time::timeout;
use vnode::subscribe::RowSearch;
use vnode::{RowCommit, RowOffset};

use super::skipped_parents::{self, StoredPosition};
use crate::engine::Engine;

/// How long each ancestor that does not answer delays a commit in a child that has an offset.
const PARENT_WAIT: Duration = Duration::from_millis(500);

impl Engine {
    /// Commits in order within each vgroup, and concurrently across vgroups. Returns one result for each commit.
    #[inline(never)]
    pub fn commit_rows(&self, commits: Vec<(VgroupId, RowCommit)>) -> BoxFuture<'_, Vec<Result<()>>> {
        Box::pin(async move {
            let owners = commits.iter().map(|(vgroup, of)| (of.consumer, of.topic, *vgroup, of.epoch));
            let owners = Vec::from_iter(owners);
            let outcomes = self
                .router
                .scatter(commits, |vnode, commits| async move { vnode.commit_rows(commits).await })
                .await;
            let mut stored = Vec::new();
            let results =
                owners.into_iter().zip(outcomes).map(|((consumer, topic, vgroup, epoch), outcome)| {
                    stored.push(OwnerCommit { consumer, topic, vgroup, epoch, offset: outcome.flatten()? });
                    Ok(())
                });
            let results: Vec<Result<()>> = results.collect();
            self.mnode.report_commits(&stored).await;
            results
        })
    }

    /// The row at which a group resumes in each vgroup and topic, or `None` if it has no position there.
    #[inline(never)]
    pub fn row_offsets<'a>(
        &'a self,
        group: &'a str,
        parts: Vec<(VgroupId, TopicId)>,
    ) -> BoxFuture<'a, Vec<Result<Option<RowOffset>>>> {
        Box::pin(async move {
            let offsets = self
                .router
                .scatter(parts, |vnode, topics| async move { vnode.row_offsets(group, &topics).await })
                .await;
            offsets.into_iter().map(Result::flatten).collect()
        })
    }

    /// Whether a group has an unfinished snapshot in a vgroup, read or not.
    ///
    /// # Errors
    /// If the vgroup does not serve.
    pub async fn has_snapshot(&self, group: &str, topic: TopicId, vgroup: VgroupId) -> Result<bool> {
        let offsets = self.router.route(vgroup)?.offsets(group, &[topic]).await?;
        Ok(offsets.iter().any(|offsets| offsets.snapshot.is_some()))
    }

    /// Whether a group has a start in a vgroup that does not count as its offset.
    ///
    /// # Errors
    /// If the vgroup does not serve.
    pub async fn has_uncommitted_start(&self, group: &str, topic: TopicId, vgroup: VgroupId) -> Result<bool> {
        let offsets = self.router.route(vgroup)?.offsets(group, &[topic]).await?;
        Ok(offsets.iter().any(|at| at.committed.is_none() && at.start.is_some()))
    }

    /// Whether a group has more in a vgroup than its start.
    ///
    /// # Errors
    /// If the vgroup does not serve.
    pub async fn has_client_commit(&self, group: &str, topic: TopicId, vgroup: VgroupId) -> Result<bool> {
        let offsets = self.router.route(vgroup)?.offsets(group, &[topic]).await?;
        Ok(offsets.iter().any(|at| at.snapshot.is_some() || (at.committed.is_some() && at.start.is_none())))
    }

    /// Whether a group's offset in the parent of a split is only the skip of a consumer in snapshot mode.
    ///
    /// # Errors
    /// If the vgroup does not serve.
    #[inline(never)]
    pub fn has_skipped<'a>(
        &'a self,
        group: &'a str,
        topic: TopicId,
        parent: VgroupId,
    ) -> BoxFuture<'a, Result<bool>> {
        Box::pin(async move {
            Ok(skipped_parents::stored(self, group, topic, parent).await? == StoredPosition::Skip)
        })
    }

    /// Call before `lease` commits in `child`. Replaces each [skip](Self::has_skipped) in its `parents` by the start of the
    /// WAL, because the commit would make it final.
    ///
    /// A parent that does not serve stops commits only until the group has an offset in each of its descendants.
    ///
    /// # Errors
    /// If a vgroup does not serve, or the lease is no longer held.
    #[inline(never)]
    pub fn undo_skips<'a>(
        &'a self,
        lease: &'a KafkaLease,
        group: &'a str,
        (topic, child): (TopicId, VgroupId),
        parents: &'a [VgroupId],
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            for &parent in parents {
                let key = (topic, parent);
                let has_skipped = match timeout(PARENT_WAIT, self.has_skipped(group, topic, parent)).await {
                    Ok(Ok(has_skipped)) => has_skipped,
                    Ok(Err(_)) | Err(_) => {
                        !skipped_parents::may_commit_without(self, group, key, child).await?
                            && self.has_skipped(group, topic, parent).await?
                    }
                };
                if has_skipped {
                    let epoch = lease.epoch(parent).await?;
                    skipped_parents::undo_skip(self, group, key, lease.id(), epoch).await?;
                }
            }
            Ok(())
        })
    }

    /// Whether a group resumes after the last row in one of the retired vgroups `parents`. A consumer in snapshot mode
    /// commits there without reading them, so the group may get their rows only in the snapshots of their children.
    ///
    /// # Errors
    /// If one of them does not serve, or the group is in the middle of its snapshot.
    #[inline(never)]
    pub fn has_passed_any<'a>(
        &'a self,
        group: &'a str,
        topic: TopicId,
        parents: &'a [VgroupId],
    ) -> BoxFuture<'a, Result<bool>> {
        Box::pin(async move {
            let parts: Vec<_> = parents.iter().map(|&parent| (parent, topic)).collect();
            let offsets = self.row_offsets(group, parts).await;
            for (&parent, offset) in parents.iter().zip(offsets) {
                let Some(offset) = offset? else { continue };
                let end = self.router.route(parent)?.find_row(RowSearch::Next).await?;
                if offset.row >= end.number {
                    return Ok(true);
                }
            }
            Ok(false)
        })
    }
}
