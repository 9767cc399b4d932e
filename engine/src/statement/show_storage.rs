//! The SHOW forms that summarize vgroups: ALIVE, DISK_INFO and TABLE DISTRIBUTED.

use std::sync::Arc;

use arrow::array::Int32Array;
use futures::future::BoxFuture;
use model::{DataType, Error, Result, TableKind, VgroupId};
use query::ast::ObjectName;

use crate::engine::Engine;
use crate::execution::outcome::Outcome;
use crate::resolve::Found;
use crate::session::{Session, StatementContext};
use crate::system;

/// The result of SHOW ALIVE.
#[derive(Clone, Copy)]
enum Availability {
    Down = 0,
    Up = 1,
    Partial = 2,
}

impl Availability {
    fn into_outcome(self) -> Result<Outcome> {
        Outcome::rows([("status", DataType::Int, Arc::new(Int32Array::from_value(self as i32, 1)))])
    }
}

impl Engine {
    /// `Down` without an mnode leader, and `Partial` while a dnode or a vgroup is offline.
    pub(super) fn show_cluster_alive(&self) -> Result<Outcome> {
        if !self.is_mnode_available() {
            return Availability::Down.into_outcome();
        }
        let metadata = self.cache.metadata();
        let is_whole = metadata.dnodes().all(|dnode| self.cluster.is_online(dnode.id))
            && metadata.catalog().databases().all(|database| self.count_offline(&database.info.vgroups) == 0);
        if is_whole { Availability::Up } else { Availability::Partial }.into_outcome()
    }

    pub(super) fn show_alive(&self, database: &str) -> Result<Outcome> {
        if system::is_system(database) {
            return Availability::Up.into_outcome();
        }
        let catalog = self.cache.catalog();
        let vgroups = &catalog.database(database)?.info.vgroups;
        let availability = match self.count_offline(vgroups) {
            0 => Availability::Up,
            offline if offline == vgroups.len() => Availability::Down,
            _ => Availability::Partial,
        };
        availability.into_outcome()
    }

    fn count_offline(&self, vgroups: &[VgroupId]) -> usize {
        vgroups.iter().filter(|&&vgroup| !self.is_available(vgroup)).count()
    }

    /// The size before compression is not tracked, so there is no ratio.
    pub(super) fn show_disk_info<'a>(
        &'a self,
        session: &'a Session,
        database: &'a str,
    ) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(async move {
            self.require_read_or_write(session, database)?;
            let mut bytes = 0;
            for status in self.statuses(&self.cache.catalog().database(database)?.info.log_vgroups()).await {
                let counts = status?.counts;
                bytes += counts.wal_bytes + counts.file_bytes;
            }
            let lines = vec![
                "Compress_ratio=[NULL]".to_owned(),
                format!("Disk_occupied=[{}k]", bytes.div_ceil(1_024)),
            ];
            Outcome::text([("_db_usage", lines)])
        })
    }

    pub(super) fn show_distribution<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        name: &'a ObjectName,
    ) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(async move {
            self.require_read(session, cx.database_of(name)?)?;
            let (owner, vgroups) = match self.require(cx, name).await? {
                Found::Stable { database, stable } => (stable.uid, database.vgroups.clone()),
                Found::Table(found) if matches!(found.table.kind, TableKind::Normal { .. }) => {
                    (found.table.uid, vec![found.vgroup])
                }
                Found::Table(_) => {
                    return Err(Error::not_supported("SHOW TABLE DISTRIBUTED of a child table")
                        .hint("name its super table: child tables share their data files")
                        .or_at(name.at.0));
                }
            };
            let (mut files, mut bytes, mut rows) = (0_u64, 0, 0);
            for &vgroup in &vgroups {
                for file in self.vnode(vgroup)?.data_files().await?.iter().filter(|file| file.owner == owner)
                {
                    files += 1;
                    bytes += file.bytes;
                    rows += file.rows;
                }
            }
            let lines = vec![
                format!("Total_Size=[{:.2} KB]", bytes as f64 / 1_024.0),
                format!("Total_Rows=[{rows}]"),
                format!("Total_Files=[{files}] Total_Vgroups=[{}]", vgroups.len()),
            ];
            Outcome::text([("_block_dist", lines)])
        })
    }
}
