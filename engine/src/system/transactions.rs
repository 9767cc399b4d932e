//! `perf_trans` and `ins_transaction_details`: unfinished DDL and changes of the cluster, and what they wait for.

use mnode::PendingDdl;
use model::Result;

use super::obstacles;
use super::table::{Cell, Kind, SystemTable};
use crate::engine::Engine;
use crate::session::Session;

/// The most obstacles that one row names.
const OBSTACLES_MAX: usize = 4;

impl Engine {
    pub(super) async fn perf_trans(&self, session: &Session) -> Result<SystemTable> {
        let mut table = SystemTable::new(&[
            ("id", Kind::Int),
            ("create_time", Kind::Time),
            ("stage", Kind::Text),
            ("oper", Kind::Text),
            ("db", Kind::Text),
            ("stable", Kind::Text),
            ("killable", Kind::Text),
            ("failed_times", Kind::Int),
            ("last_exec_time", Kind::Time),
            ("last_action_info", Kind::Text),
        ]);
        for (row, cause) in self.transactions(session).await? {
            table.push([
                row.id.into(),
                row.create_time_ns.map(Cell::Time).into(),
                stage(row.is_undo).into(),
                row.operation.into(),
                row.database.into(),
                Cell::Null,
                if row.is_killable { "yes" } else { "no" }.into(),
                Cell::Null,
                Cell::Null,
                cause.into(),
            ]);
        }
        Ok(table)
    }

    pub(super) async fn ins_transaction_details(&self, session: &Session) -> Result<SystemTable> {
        let mut table = SystemTable::new(&[
            ("transaction_id", Kind::Int),
            ("action", Kind::Text),
            ("obj_type", Kind::Text),
            ("result", Kind::Text),
            ("target", Kind::Text),
            ("detail", Kind::Text),
        ]);
        for (row, cause) in self.transactions(session).await? {
            table.push([
                row.id.into(),
                stage(row.is_undo).into(),
                row.operation.into(),
                "pending".into(),
                row.database.into(),
                cause.into(),
            ]);
        }
        Ok(table)
    }

    /// Each with what the mnode and the dnodes' reports say about it.
    async fn transactions(&self, session: &Session) -> Result<Vec<(PendingDdl, Option<String>)>> {
        let rows = self.mnode.pending_ddl(&session.user).await?;
        if rows.is_empty() {
            return Ok(Vec::new());
        }
        let (topology, loads) = futures::future::join(self.topology(), self.cluster.loads()).await;
        let described = rows.into_iter().map(|row| {
            let found =
                row.vgroups.iter().flat_map(|vgroup| obstacles::of_vgroup(&topology, &loads, *vgroup));
            let mut parts = Vec::from_iter((!row.cause.is_empty()).then(|| row.cause.clone()));
            parts.extend(found.take(OBSTACLES_MAX));
            (row, (!parts.is_empty()).then(|| parts.join("; ")))
        });
        Ok(described.collect())
    }
}

const fn stage(is_undo: bool) -> &'static str {
    if is_undo { "undoAction" } else { "redoAction" }
}
