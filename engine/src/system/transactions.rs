//! `perf_trans` and `ins_transaction_details`: DDL that some vgroup has yet to apply.

use model::Result;

use super::table::{Cell, Kind, SystemTable};
use crate::engine::Engine;
use crate::session::Session;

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
        for row in self.mnode.pending_ddl(&session.user).await? {
            table.push([
                row.id.into(),
                Cell::Time(row.create_time_ns),
                stage(row.is_undo).into(),
                row.operation.into(),
                row.database.into(),
                Cell::Null,
                "no".into(),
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
        for row in self.mnode.pending_ddl(&session.user).await? {
            table.push([
                row.id.into(),
                stage(row.is_undo).into(),
                row.operation.into(),
                "pending".into(),
                row.database.into(),
            ]);
        }
        Ok(table)
    }
}

const fn stage(is_undo: bool) -> &'static str {
    if is_undo { "undoAction" } else { "redoAction" }
}
