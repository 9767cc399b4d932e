//! How far integrations and queues are behind, for SHOW and the metrics.

use std::collections::BTreeMap;
use std::sync::Arc;

use mnode::Metadata;
use model::integration::{Integration, SinkType, StartOffset};
use model::{Clock as _, Code, Error, Result, Version, VgroupId};
use tokio::time::timeout;

use crate::engine::Engine;
use crate::routing::{GroupPosition, GroupProgress, MNODE_GROUP};
use crate::session::Session;
use crate::system::STATUS_TIMEOUT;

/// What an integration or a queue has yet to process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Backlog {
    /// WAL versions after the committed offset.
    pub versions: u64,
    /// The age of the oldest of them, or 0.
    pub oldest_ms: u64,
}

impl Backlog {
    /// Unknown if either part is.
    pub(crate) fn sum(a: Option<Self>, b: Option<Self>) -> Option<Self> {
        let (a, b) = a.zip(b)?;
        Some(Self {
            versions: a.versions.saturating_add(b.versions),
            oldest_ms: a.oldest_ms.max(b.oldest_ms),
        })
    }
}

/// The consumer group of an integration or a queue.
pub(crate) struct ManagedGroup<'a> {
    pub name: String,
    pub topics: Vec<String>,
    pub start: &'a [StartOffset],
}

/// The progress of a [`ManagedGroup`] in one vgroup of one topic.
pub(crate) struct PartitionBacklog {
    pub topic: String,
    pub vgroup: VgroupId,
    /// The next version to process.
    pub position: Version,
    /// `None` if the vgroup is offline.
    pub backlog: Option<Backlog>,
}

/// This node's share of the integrations' gauges. The sum over all nodes counts everything once.
#[derive(Debug, Default)]
pub struct IntegrationStatistics {
    /// The integration's name and its backlog, for each vgroup that this node leads.
    pub backlogs: Vec<(String, VgroupId, Backlog)>,
    /// The type of each disabled integration. Empty unless this node leads the mnode.
    pub disabled: Vec<SinkType>,
    /// Whether the catalog has any integration.
    pub is_used: bool,
}

impl Engine {
    /// The backlog of each integration. `None` if a vgroup is offline or the backlog was dropped.
    pub(crate) async fn integration_backlogs(
        &self,
        integrations: &[Arc<Integration>],
    ) -> Vec<Option<Backlog>> {
        let by_vgroup = self.vgroup_backlogs(integrations, |_| true).await;
        let total = |(integration, parts): (&Arc<Integration>, BTreeMap<_, _>)| {
            parts.into_values().fold((!integration.is_backlog_dropped).then(Backlog::default), Backlog::sum)
        };
        integrations.iter().zip(by_vgroup).map(total).collect()
    }

    /// With a session, the backlogs are limited to its user's integrations. `led` is sorted.
    pub(crate) async fn integration_statistics(
        &self,
        metadata: &Metadata,
        session: Option<&Session>,
        led: &[VgroupId],
    ) -> IntegrationStatistics {
        if metadata.integrations().next().is_none() {
            return IntegrationStatistics::default();
        }
        let shown = match session {
            Some(session) => self.own_integrations(session),
            None => metadata.integrations().cloned().collect(),
        };
        let by_vgroup = self.vgroup_backlogs(&shown, |vgroup| led.binary_search(&vgroup).is_ok()).await;
        let backlogs = shown.iter().zip(by_vgroup).flat_map(|(integration, parts)| {
            parts
                .into_iter()
                .filter_map(|(vgroup, backlog)| Some((integration.name.clone(), vgroup, backlog?)))
        });
        let leads_mnode = self.cluster.leader(MNODE_GROUP) == Some(self.cluster.id());
        let disabled = metadata.integrations().filter(|found| leads_mnode && found.disabled_ms.is_some());
        IntegrationStatistics {
            backlogs: backlogs.collect(),
            disabled: disabled.map(|found| found.sink).collect(),
            is_used: true,
        }
    }

    /// For each integration, its backlog in each of the wanted vgroups. `None` if that vgroup is offline.
    async fn vgroup_backlogs(
        &self,
        integrations: &[Arc<Integration>],
        is_wanted: impl Fn(VgroupId) -> bool,
    ) -> Vec<BTreeMap<VgroupId, Option<Backlog>>> {
        let groups = integrations.iter().map(|integration| ManagedGroup {
            name: integration.id.group(),
            topics: if integration.is_backlog_dropped { Vec::new() } else { integration.topics.clone() },
            start: &integration.start,
        });
        let groups = Vec::from_iter(groups);
        self.partition_backlogs(&groups, is_wanted).await.into_iter().map(by_vgroup).collect()
    }

    /// For each group, its partitions in the wanted vgroups.
    pub(crate) async fn partition_backlogs(
        &self,
        managed: &[ManagedGroup<'_>],
        is_wanted: impl Fn(VgroupId) -> bool,
    ) -> Vec<Vec<PartitionBacklog>> {
        let (mut partitions, mut groups) = (Vec::new(), Vec::new());
        for (index, reader) in managed.iter().enumerate() {
            for partition in self.partitions(&reader.topics).unwrap_or_default() {
                if is_wanted(partition.vgroup) {
                    let (topic, group) = (partition.topic, reader.name.clone());
                    groups.push((
                        partition.vgroup,
                        GroupPosition { topic, group, position: None, wants_oldest: false },
                    ));
                    partitions.push((index, reader.start, partition, Version::default()));
                }
            }
        }
        let committed = self.group_progress(groups.clone()).await;
        for (((_, group), (_, start, partition, position)), progress) in
            groups.iter_mut().zip(&mut partitions).zip(committed)
        {
            *position = partition.position(start, progress.ok().and_then(|known| known.committed));
            group.position = Some(*position);
            group.wants_oldest = true;
        }
        let progress = self.group_progress(groups).await;
        let now_ns = self.clock.now_ns();
        let mut backlogs = Vec::from_iter(managed.iter().map(|_| Vec::new()));
        for ((index, _, partition, position), progress) in partitions.into_iter().zip(progress) {
            let backlog = progress.ok().and_then(|known| {
                let age_ns = now_ns.saturating_sub(known.oldest_ns.unwrap_or(now_ns));
                Some(Backlog {
                    versions: known.lag?,
                    oldest_ms: u64::try_from(age_ns / 1_000_000).unwrap_or(0),
                })
            });
            if let Some(parts) = backlogs.get_mut(index) {
                let (topic, vgroup) = (partition.name.to_owned(), partition.vgroup);
                parts.push(PartitionBacklog { topic, vgroup, position, backlog });
            }
        }
        backlogs
    }

    async fn group_progress(&self, groups: Vec<(VgroupId, GroupPosition)>) -> Vec<Result<GroupProgress>> {
        let progress = self.router.scatter(groups, |vnode, groups| async move {
            timeout(STATUS_TIMEOUT, vnode.progress(groups)).await.map_err(|_| Error::of(Code::NotLeader))?
        });
        progress.await
    }
}

/// Adds up the topics of each vgroup.
pub(crate) fn by_vgroup(partitions: Vec<PartitionBacklog>) -> BTreeMap<VgroupId, Option<Backlog>> {
    let mut sums = BTreeMap::new();
    for partition in partitions {
        let sum = sums.entry(partition.vgroup).or_insert(Some(Backlog::default()));
        *sum = Backlog::sum(*sum, partition.backlog);
    }
    sums
}
