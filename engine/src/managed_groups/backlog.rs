//! How far a managed group is behind.

use std::collections::BTreeMap;

use futures::future::BoxFuture;
use model::integration::StartOffset;
use model::{Clock as _, Code, Error, Result, Version, VgroupId};
use routing::{GroupPosition, GroupProgress};
use tokio::time::timeout;

use crate::engine::Engine;
use crate::system::STATUS_TIMEOUT;

/// What an integration or a queue has yet to process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Backlog {
    /// WAL versions from its oldest unprocessed message on.
    pub versions: u64,
    /// The age of that message, or 0.
    pub oldest_ms: u64,
    /// Unprocessed versions that retention has deleted, and that no executor has reported yet.
    pub lost: u64,
}

impl Backlog {
    /// Unknown if either part is.
    pub fn sum(a: Option<Self>, b: Option<Self>) -> Option<Self> {
        let (a, b) = a.zip(b)?;
        Some(Self {
            versions: a.versions.saturating_add(b.versions),
            oldest_ms: a.oldest_ms.max(b.oldest_ms),
            lost: a.lost.saturating_add(b.lost),
        })
    }
}

/// The consumer group of an integration or a queue.
pub struct ManagedGroup<'a> {
    /// The name of the group.
    pub name: String,
    /// The topics that it reads.
    pub topics: Vec<String>,
    /// Where it starts in a vgroup without a later commit.
    pub start: &'a [StartOffset],
}

/// The progress of a [`ManagedGroup`] in one vgroup of one topic.
pub struct PartitionBacklog {
    /// The topic.
    pub topic: String,
    /// The vgroup.
    pub vgroup: VgroupId,
    /// The next version to process.
    pub position: Version,
    /// `None` if the vgroup is offline.
    pub backlog: Option<Backlog>,
    /// The rows in the backlog's versions, if they can be counted.
    pub rows: Option<u64>,
}

impl Engine {
    /// For each group, its partitions in the wanted vgroups.
    #[inline(never)]
    pub fn partition_backlogs<'a>(
        &'a self,
        managed: &'a [ManagedGroup<'_>],
        is_wanted: &'a (dyn Fn(VgroupId) -> bool + Sync),
    ) -> BoxFuture<'a, Vec<Vec<PartitionBacklog>>> {
        Box::pin(async move {
            let (mut partitions, mut groups) = (Vec::new(), Vec::new());
            for (index, reader) in managed.iter().enumerate() {
                for partition in self.partitions(&reader.topics).unwrap_or_default() {
                    if is_wanted(partition.vgroup) {
                        let (topic, group) = (partition.topic, reader.name.clone());
                        // With a position past the end, the vnode searches no WAL, and counts as skipped only the gaps that
                        // readers have already reached.
                        let position = Some(Version(u64::MAX));
                        groups.push((partition.vgroup, GroupPosition { topic, group, position }));
                        partitions.push((index, reader.start, partition, Version::default()));
                    }
                }
            }
            let committed = self.group_progress(groups.clone()).await;
            for (((_, group), (_, start, partition, position)), progress) in
                groups.iter_mut().zip(&mut partitions).zip(&committed)
            {
                *position =
                    partition.position(start, progress.as_ref().ok().and_then(|known| known.committed));
                group.position = Some(*position);
            }
            let progress = self.group_progress(groups).await;
            let now_ns = self.clock.now_ns();
            let mut backlogs = Vec::from_iter(managed.iter().map(|_| Vec::new()));
            for (((index, start, partition, position), progress), before) in
                partitions.into_iter().zip(progress).zip(committed)
            {
                // Without a start or an offset, a group begins at the first retained version by definition.
                // The child of a split has no start of its own, so any start of its topic counts.
                let has_start = start.iter().any(|offset| offset.topic == partition.name);
                let reported =
                    before.ok().filter(|_| has_start || position > Version::ZERO).map(|known| known.skipped);
                let rows = progress.as_ref().ok().and_then(|known| known.lag_rows);
                let backlog = progress.ok().and_then(|known| {
                    let lost = reported.map_or(0, |reported| known.skipped.saturating_sub(reported));
                    Some(Backlog {
                        versions: known.lag?,
                        oldest_ms: known.oldest_ms(now_ns).unwrap_or(0),
                        lost,
                    })
                });
                if let Some(parts) = backlogs.get_mut(index) {
                    let (topic, vgroup) = (partition.name.to_owned(), partition.vgroup);
                    parts.push(PartitionBacklog { topic, vgroup, position, backlog, rows });
                }
            }
            backlogs
        })
    }

    async fn group_progress(&self, groups: Vec<(VgroupId, GroupPosition)>) -> Vec<Result<GroupProgress>> {
        let progress = self.router.scatter(groups, |vnode, groups| async move {
            timeout(STATUS_TIMEOUT, vnode.progress(groups)).await.map_err(|_| Error::of(Code::NotLeader))?
        });
        progress.await
    }
}

/// Adds up the topics of each vgroup.
pub fn by_vgroup(partitions: Vec<PartitionBacklog>) -> BTreeMap<VgroupId, Option<Backlog>> {
    let mut sums = BTreeMap::new();
    for partition in partitions {
        let sum = sums.entry(partition.vgroup).or_insert(Some(Backlog::default()));
        *sum = Backlog::sum(*sum, partition.backlog);
    }
    sums
}
