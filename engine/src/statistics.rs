//! The current state of storage and consumer groups, for monitoring.

use futures::future::BoxFuture;
use mnode::ROOT;
use model::{Clock as _, Result, VgroupId};
use tokio::time::timeout;

use crate::engine::Engine;
use crate::session::Session;
use crate::system::{ClusterStatistics, HolderStatus, STATUS_TIMEOUT};

/// Totals over the vgroups that this node leads, and the lag of consumer groups in them. The sum over all nodes counts
/// each vgroup once.
#[derive(Debug, Default)]
pub struct Statistics {
    /// The available vgroups that this node leads, in id order.
    pub led_vgroups: Vec<VgroupId>,
    /// Vgroups that serve requests.
    pub vgroups_online: u64,
    /// Vgroups with a replica on this node that do not. The other totals omit them.
    pub vgroups_offline: u64,
    /// Child and normal tables.
    pub tables: u64,
    /// Size of the retained WAL.
    pub wal_bytes: u64,
    /// Parquet files.
    pub data_files: u64,
    /// Their size.
    pub data_file_bytes: u64,
    /// One entry for each vgroup in which a group has a position.
    pub lags: Vec<ConsumerLag>,
    /// The readers that have something unread, with their totals over the led vgroups.
    pub holders: Vec<HolderStatus>,

    /// `None` without a cluster.
    pub cluster: Option<ClusterStatistics>,
}

/// How far a consumer group is behind in one vgroup.
#[derive(Debug)]
pub struct ConsumerLag {
    /// The topic.
    pub topic: String,
    /// The consumer group.
    pub group: String,
    /// The vgroup.
    pub vgroup: VgroupId,
    /// WAL versions left to read.
    pub versions: u64,
    /// Rows in those versions, if they can be counted.
    pub rows: Option<u64>,
    /// The age of the oldest unread message. `None` unless the topic is known to have one.
    pub oldest_ms: Option<u64>,
}

impl Engine {
    /// Collects the statistics. With a session, the lags are limited to the topics that its user may see.
    ///
    /// # Errors
    /// If the user lacks SYSINFO, or the mnode of a single node is unavailable. In a cluster, the lags are then left out.
    #[inline(never)]
    pub fn statistics<'a>(&'a self, session: Option<&'a Session>) -> BoxFuture<'a, Result<Statistics>> {
        Box::pin(async move {
            session.map_or(Ok(()), |session| self.require_sysinfo(session))?;
            if !self.is_clustered() {
                return self.totals(session).await;
            }
            let (totals, cluster) = tokio::join!(self.totals(session), self.cluster_statistics());
            Ok(Statistics { cluster: Some(cluster), ..totals? })
        })
    }

    async fn totals(&self, session: Option<&Session>) -> Result<Statistics> {
        let mut totals = Statistics::default();
        let (metadata, this) = (self.cache.metadata(), self.cluster.id());
        let (mut led, mut retired) = (Vec::new(), Vec::new());
        for (vgroup, placement) in metadata.placements() {
            if placement.creating || !placement.is_hosted_on(this) {
                continue;
            }
            if !self.is_available(vgroup) {
                totals.vgroups_offline += 1;
            } else if self.cluster.leader(vgroup.0) == Some(this) {
                led.push(vgroup);
                retired.push(placement.database.is_retired(vgroup));
            }
        }
        for (status, is_retired) in self.statuses(&led).await.into_iter().zip(retired) {
            let Ok(status) = status else {
                totals.vgroups_offline += 1;
                continue;
            };
            totals.vgroups_online += 1;
            totals.tables += if is_retired { 0 } else { status.counts.tables as u64 };
            totals.wal_bytes += status.counts.wal_bytes;
            totals.data_files += status.counts.files as u64;
            totals.data_file_bytes += status.counts.file_bytes;
        }
        let user = session.map_or(ROOT, |session| &session.user);
        if !self.is_clustered() {
            totals.lags = self.lags(user, &led).await?;
        } else if !led.is_empty() && self.is_mnode_available() {
            let lags = timeout(STATUS_TIMEOUT, self.lags(user, &led)).await;
            totals.lags = lags.ok().and_then(Result::ok).unwrap_or_default();
        }
        totals.holders = self.holders_in(session, &led).await;
        Ok(Statistics { led_vgroups: led, ..totals })
    }

    /// `vgroups` is sorted.
    async fn lags(&self, user: &str, vgroups: &[VgroupId]) -> Result<Vec<ConsumerLag>> {
        let mut rows = self.mnode.subscriptions(user).await?;
        rows.retain(|row| vgroups.binary_search(&row.vgroup).is_ok());
        let lags = self.with_progress(rows).await.into_iter().filter_map(|(row, progress)| {
            Some(ConsumerLag {
                topic: row.topic,
                group: row.group,
                vgroup: row.vgroup,
                versions: progress?.lag?,
                rows: progress?.lag_rows,
                oldest_ms: progress?.oldest_ms(self.clock.now_ns()),
            })
        });
        Ok(lags.collect())
    }
}
