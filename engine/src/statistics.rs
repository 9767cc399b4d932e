//! The current state of storage and consumer groups, for monitoring.

use mnode::ROOT;
use model::{Result, VgroupId};

use crate::engine::Engine;
use crate::session::Session;

/// Totals over all databases, and the lag of consumer groups.
#[derive(Debug, Default)]
pub struct Statistics {
    /// Vgroups that serve requests.
    pub vgroups_online: u64,
    /// Vgroups that do not. The other totals omit them.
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
}

impl Engine {
    /// Collects the statistics. With a session, the lags are limited to the topics that its user may see.
    ///
    /// # Errors
    /// If the mnode is unavailable.
    pub async fn statistics(&self, session: Option<&Session>) -> Result<Statistics> {
        let mut totals = Statistics::default();
        let catalog = self.cache.catalog();
        let vgroups = Vec::from_iter(catalog.databases().flat_map(|database| database.info.vgroups.clone()));
        for status in self.statuses(&vgroups).await {
            let Ok(status) = status else {
                totals.vgroups_offline += 1;
                continue;
            };
            totals.vgroups_online += 1;
            totals.tables += status.counts.tables as u64;
            totals.wal_bytes += status.counts.wal_bytes;
            totals.data_files += status.counts.files as u64;
            totals.data_file_bytes += status.counts.file_bytes;
        }
        let user = session.map_or(ROOT, |session| &session.user);
        for (row, progress) in self.with_progress(self.mnode.subscriptions(user).await?).await {
            if let Some(versions) = progress.and_then(|progress| progress.lag) {
                totals.lags.push(ConsumerLag {
                    topic: row.topic,
                    group: row.group,
                    vgroup: row.vgroup,
                    versions,
                });
            }
        }
        Ok(totals)
    }
}
