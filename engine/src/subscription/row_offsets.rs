//! Commits and reads the offsets of consumer groups that count rows. The caller checks privileges.

use futures::future::BoxFuture;
use mnode::OwnerCommit;
use model::{ConsumerId, Epoch, Result, TopicId, VgroupId};
use vnode::subscribe::RowSearch;
use vnode::{RowCommit, RowOffset};

use super::skipped_parents::{self, Stored};
use crate::engine::Engine;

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

    /// Whether a group may commit in `child` although it cannot ask the parent in `key` for [a skip](Self::has_skipped).
    ///
    /// # Errors
    /// If a descendant of the parent does not serve.
    #[inline(never)]
    pub fn may_commit_without<'a>(
        &'a self,
        group: &'a str,
        key: (TopicId, VgroupId),
        child: VgroupId,
    ) -> BoxFuture<'a, Result<bool>> {
        Box::pin(skipped_parents::may_commit_without(self, group, key, child))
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
        Box::pin(
            async move { Ok(skipped_parents::stored(self, group, topic, parent).await? == Stored::Skip) },
        )
    }

    /// Replaces [a skip](Self::has_skipped) by the start of the parent's WAL. A commit in a child would make it final.
    ///
    /// # Errors
    /// If the vgroup does not serve, or the consumer does not own it in this epoch.
    #[inline(never)]
    pub fn take_back_skip<'a>(
        &'a self,
        group: &'a str,
        key: (TopicId, VgroupId),
        consumer: ConsumerId,
        epoch: Epoch,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(skipped_parents::take_back(self, group, key, consumer, epoch))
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
