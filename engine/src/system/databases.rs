//! `ins_databases` and `ins_vgroups`.

use futures::future::join_all;
use mnode::Access;
use model::{Code, Result, VgroupId, minutes_text};

use super::names::table_names;
use super::table::{Cell, Kind, SystemTable};
use crate::engine::Engine;
use crate::routing::VnodeStatus;
use crate::session::Session;

impl Engine {
    pub(super) async fn ins_databases(&self, session: &Session) -> SystemTable {
        let mut table = SystemTable::new(&[
            ("name", Kind::Text),
            ("create_time", Kind::Time),
            ("vgroups", Kind::Int),
            ("ntables", Kind::Big),
            ("replica", Kind::Tiny),
            ("strict", Kind::Text),
            ("duration", Kind::Text),
            ("keep", Kind::Text),
            ("buffer", Kind::Int),
            ("pagesize", Kind::Int),
            ("pages", Kind::Int),
            ("minrows", Kind::Int),
            ("maxrows", Kind::Int),
            ("comp", Kind::Tiny),
            ("precision", Kind::Text),
            ("status", Kind::Text),
            ("single_stable", Kind::Bool),
            ("cachemodel", Kind::Text),
            ("cachesize", Kind::Int),
            ("wal_level", Kind::Tiny),
            ("wal_fsync_period", Kind::Int),
            ("wal_retention_period", Kind::Int),
            ("wal_retention_size", Kind::Big),
            ("stt_trigger", Kind::Small),
            ("table_prefix", Kind::Small),
            ("table_suffix", Kind::Small),
            ("tsdb_pagesize", Kind::Int),
            ("keep_time_offset", Kind::Int),
        ]);
        for name in ["information_schema", "performance_schema"] {
            let tables = table_names(name).len();
            table.push_named(&[
                ("name", name.into()),
                ("ntables", tables.into()),
                ("precision", "ms".into()),
                ("status", "ready".into()),
            ]);
        }
        for database in self.visible_databases(session, |_| true) {
            let (info, o) = (&database.info, &database.info.options);
            let statuses = self.statuses(&info.vgroups).await;
            let tables: usize = statuses.iter().flatten().map(|status| status.counts.tables).sum();
            table.push([
                info.name.as_str().into(),
                Cell::Time(info.create_time_ns),
                o.vgroups.into(),
                tables.into(),
                o.replica.into(),
                "on".into(),
                minutes_text(o.duration_minutes).into(),
                keep_text(o.keep_minutes).into(),
                o.buffer_mib.into(),
                o.pagesize_kib.into(),
                o.pages.into(),
                o.minrows.into(),
                o.maxrows.into(),
                o.comp.into(),
                o.precision.as_str().into(),
                if statuses.iter().all(Result::is_ok) { "ready" } else { "unsynced" }.into(),
                Cell::Bool(o.single_stable),
                o.cache_model.as_str().into(),
                o.cachesize_mib.into(),
                o.wal.level.into(),
                o.wal.fsync_period_ms.into(),
                o.wal.retention_period_s.into(),
                o.wal.retention_size_kib.into(),
                o.stt_trigger.into(),
                o.table_prefix.into(),
                o.table_suffix.into(),
                o.tsdb_pagesize_kib.into(),
                o.keep_time_offset_hours.into(),
            ]);
        }
        table
    }

    pub(super) async fn ins_vgroups(&self, session: &Session) -> SystemTable {
        let mut table = SystemTable::new(&[
            ("vgroup_id", Kind::Int),
            ("db_name", Kind::Text),
            ("tables", Kind::Int),
            ("v1_dnode", Kind::Small),
            ("v1_status", Kind::Text),
            ("v1_applied/committed", Kind::Text),
            ("cacheload", Kind::Int),
            ("cacheelements", Kind::Int),
            ("keep_version", Kind::Big),
            ("keep_version_time", Kind::Time),
            ("wal_first", Kind::Big),
            ("wal_end", Kind::Big),
            ("note", Kind::Text),
        ]);
        for database in self.visible_databases(session, Access::any) {
            let info = &database.info;
            for (&vgroup, status) in info.vgroups.iter().zip(self.statuses(&info.vgroups).await) {
                table.push(vgroup_row(&info.name, vgroup, &status));
            }
        }
        table
    }

    pub(crate) async fn statuses(&self, vgroups: &[VgroupId]) -> Vec<Result<VnodeStatus>> {
        let status = |vgroup| async move { self.router.route(vgroup)?.status().await };
        join_all(Vec::from_iter(vgroups.iter().copied().map(status))).await
    }
}

/// The status word of a replica, and what is wrong with it.
pub(super) fn replica_state(status: &Result<VnodeStatus>) -> (&'static str, Option<&str>) {
    match status {
        Ok(VnodeStatus { log_damage: None, .. }) => ("leader", None),
        Err(error) if error.code() == Code::InvalidVgroup => ("offline", Some("not open")),
        Err(error) if error.may_retry() => ("offline", Some(error.message())),
        Ok(VnodeStatus { log_damage: Some(error), .. }) | Err(error) => ("damaged", Some(error.message())),
    }
}

fn vgroup_row(database: &str, vgroup: VgroupId, status: &Result<VnodeStatus>) -> [Cell; 13] {
    let (state, note) = replica_state(status);
    let status = status.as_ref().ok();
    let (positions, counts) = status.map(|status| (status.positions, status.counts)).unzip();
    let keep = status.and_then(|status| status.keep_version);
    [
        vgroup.0.into(),
        database.into(),
        counts.map(|counts| counts.tables).into(),
        1_u8.into(),
        state.into(),
        positions.map(|at| format!("{}/{}", at.applied, at.committed)).into(),
        // In KiB, because bytes would overflow an INT at 2 GiB.
        counts.map(|counts| counts.cache_bytes.div_ceil(1_024)).into(),
        counts.map(|counts| counts.cached_tables).into(),
        keep.map(|keep| keep.from.0).into(),
        keep.map(|keep| Cell::Time(keep.set_ns)).into(),
        positions.map(|at| at.retained.0).into(),
        positions.map(|at| at.end().0).into(),
        note.into(),
    ]
}

/// The three tiers of KEEP, given in minutes, as SQL text.
pub(crate) fn keep_text(tiers: [u64; 3]) -> String {
    tiers.map(minutes_text).join(",")
}
