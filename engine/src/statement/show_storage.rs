//! The SHOW forms that summarize vgroups: ALIVE, DISK_INFO and TABLE DISTRIBUTED.

use std::sync::Arc;

use arrow::array::{AsArray as _, Int32Array};
use arrow::datatypes::Int64Type;
use futures::future::BoxFuture;
use model::{DataType, Error, Result, TableKind, VgroupId, quote_name};
use query::ast::ObjectName;
use query::parser::parse_query;

use crate::engine::Engine;
use crate::execution::outcome::Outcome;
use crate::resolve::Found;
use crate::session::{Session, StatementContext};
use crate::system;

const SHARED_FILES: &str = "child tables share data files: the size is an estimate, and the rows include those that are not yet in a file";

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
            self.require_sysinfo(session)?;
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
            self.require_sysinfo(session)?;
            let (owner, child, vgroups) = match self.require(cx, name).await? {
                Found::Stable { database, stable } => (stable.uid, None, database.vgroups.clone()),
                Found::Table(found) => match found.table.kind {
                    TableKind::Normal { .. } => (found.table.uid, None, vec![found.vgroup]),
                    TableKind::Child { stable, .. } => (stable, Some(found.table.uid), vec![found.vgroup]),
                },
            };
            let (mut files, mut bytes, mut rows) = (0_u64, 0, 0);
            for &vgroup in &vgroups {
                for file in self.vnode(vgroup)?.data_files().await? {
                    if file.owner == owner
                        && child.is_none_or(|uid| (file.first_table..=file.last_table).contains(&uid))
                    {
                        files += 1;
                        bytes += file.bytes;
                        rows += file.rows;
                    }
                }
            }
            let mut kib = bytes as f64 / 1_024.0;
            if child.is_some() {
                let own = self.count_rows(session, cx, name).await?;
                kib *= own.min(rows) as f64 / rows.max(1) as f64;
                rows = own;
            }
            let lines = vec![
                format!("Total_Size=[{kib:.2} KB]"),
                format!("Total_Rows=[{rows}]"),
                format!("Total_Files=[{files}] Total_Vgroups=[{}]", vgroups.len()),
            ];
            let outcome = Outcome::text([("_block_dist", lines)])?;
            Ok(if child.is_some() { outcome.with_rows_note(SHARED_FILES) } else { outcome })
        })
    }

    pub(super) async fn count_rows(
        &self,
        session: &Session,
        cx: &StatementContext,
        name: &ObjectName,
    ) -> Result<u64> {
        let sql =
            format!("SELECT COUNT(*) FROM {}.{}", quote_name(cx.database_of(name)?), quote_name(&name.name));
        let cx = cx.clone().with_all_policies();
        let Outcome::Rows(rows) = self.select(session, &cx, parse_query(&sql)?).await? else {
            return Err(Error::internal("a query has no result"));
        };
        let batches = rows.query.collect().await?;
        let counts =
            batches.iter().filter_map(|batch| batch.columns().first()?.as_primitive_opt::<Int64Type>());
        Ok(counts.flatten().flatten().map(i64::unsigned_abs).sum())
    }
}
