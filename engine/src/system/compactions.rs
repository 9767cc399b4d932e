//! `ins_compacts` and `ins_compact_details`.

use model::Clock as _;

use super::table::{Cell, Kind, SystemTable};
use crate::engine::Engine;
use crate::session::Session;

impl Engine {
    pub(super) fn ins_compacts(&self, session: &Session) -> SystemTable {
        let mut table = SystemTable::new(&[
            ("compact_id", Kind::Int),
            ("db_name", Kind::Text),
            ("start_time", Kind::Time),
            ("status", Kind::Text),
            ("progress(%)", Kind::Int),
            ("note", Kind::Text),
        ]);
        for (id, run) in &self.compactions.list() {
            if self.require_visible(session, &run.database).is_err() {
                continue;
            }
            table.push([
                (*id).into(),
                run.database.as_str().into(),
                Cell::Time(run.start_ns),
                run.state().as_str().into(),
                run.percent().into(),
                run.note().into(),
            ]);
        }
        table
    }

    pub(super) fn ins_compact_details(&self, session: &Session) -> SystemTable {
        let mut table = SystemTable::new(&[
            ("compact_id", Kind::Int),
            ("vgroup_id", Kind::Int),
            ("dnode_id", Kind::Int),
            ("number_fileset", Kind::Int),
            ("finished", Kind::Int),
            ("start_time", Kind::Time),
            ("progress(%)", Kind::Int),
            ("remain_time(s)", Kind::Big),
        ]);
        let now_ns = self.clock.now_ns();
        for (id, run) in &self.compactions.list() {
            if self.require_visible(session, &run.database).is_err() {
                continue;
            }
            for part in &run.parts {
                let percent = part.percent();
                let (buckets, buckets_total) = part.progress.buckets();
                let passed_s = (now_ns - run.start_ns) / 1_000_000_000;
                let remain_s = match (part.state.is_over(), i64::try_from(percent)) {
                    (true, _) => Cell::Int(0),
                    // No estimate yet.
                    (false, Ok(0) | Err(_)) => Cell::Null,
                    (false, Ok(percent)) => Cell::Int(passed_s * (100 - percent) / percent),
                };
                table.push([
                    (*id).into(),
                    part.vgroup.0.into(),
                    self.cluster.leader(part.vgroup.0).unwrap_or(self.cluster.id()).0.into(),
                    buckets_total.into(),
                    buckets.into(),
                    Cell::Time(run.start_ns),
                    percent.into(),
                    remain_s,
                ]);
            }
        }
        table
    }
}
