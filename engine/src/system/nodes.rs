//! The cluster and its nodes. This server is its only dnode and mnode.

use mnode::{Access, ROOT};
use model::{Clock as _, DIALECT_VERSION};

use super::databases::replica_state;
use super::table::{Cell, Kind, SystemTable};
use crate::engine::Engine;
use crate::session::Session;

pub(super) const DNODE_ID: u8 = 1;

impl Engine {
    pub(super) fn ins_cluster(&self) -> SystemTable {
        let mut table = SystemTable::new(&[
            ("id", Kind::Big),
            ("name", Kind::Text),
            ("uptime", Kind::Int),
            ("create_time", Kind::Time),
            ("version", Kind::Text),
            ("expire_time", Kind::Time),
        ]);
        let uptime_s = self.clock.now_ns().saturating_sub(self.started_ns) / 1_000_000_000;
        let created_ns = self.created_ns();
        table.push([
            created_ns.into(),
            "tidemark".into(),
            uptime_s.into(),
            created_ns.map(Cell::Time).into(),
            DIALECT_VERSION.into(),
        ]);
        table
    }

    pub(super) fn ins_dnodes(&self, session: &Session) -> SystemTable {
        let mut table = SystemTable::new(&[
            ("id", Kind::Int),
            ("endpoint", Kind::Text),
            ("vnodes", Kind::Small),
            ("support_vnodes", Kind::Small),
            ("status", Kind::Text),
            ("create_time", Kind::Time),
            ("reboot_time", Kind::Time),
            ("note", Kind::Text),
        ]);
        let databases = self.visible_databases(session, Access::any);
        let vnodes: usize = databases.iter().map(|database| database.info.vgroups.len()).sum();
        table.push([
            DNODE_ID.into(),
            self.endpoint.as_str().into(),
            vnodes.into(),
            Cell::Null,
            "ready".into(),
            self.created_ns().map(Cell::Time).into(),
            Cell::Time(self.started_ns),
            "".into(),
        ]);
        table
    }

    pub(super) fn ins_mnodes(&self) -> SystemTable {
        let mut table = SystemTable::new(&[
            ("id", Kind::Int),
            ("endpoint", Kind::Text),
            ("role", Kind::Text),
            ("status", Kind::Text),
            ("create_time", Kind::Time),
            ("role_time", Kind::Time),
        ]);
        table.push([
            DNODE_ID.into(),
            self.endpoint.as_str().into(),
            "leader".into(),
            "ready".into(),
            self.created_ns().map(Cell::Time).into(),
            Cell::Time(self.started_ns),
        ]);
        table
    }

    pub(super) async fn ins_vnodes(&self, session: &Session) -> SystemTable {
        let mut table = SystemTable::new(&[
            ("dnode_id", Kind::Int),
            ("vgroup_id", Kind::Int),
            ("db_name", Kind::Text),
            ("status", Kind::Text),
            ("role_time", Kind::Time),
            ("start_time", Kind::Time),
            ("restored", Kind::Bool),
            ("apply_finish_time", Kind::Text),
            ("unapplied", Kind::Int),
            ("buffer_segment_used", Kind::Big),
            ("buffer_segment_size", Kind::Big),
        ]);
        for database in self.visible_databases(session, Access::any) {
            let info = &database.info;
            for (vgroup, status) in info.vgroups.iter().zip(self.statuses(&info.vgroups).await) {
                let online = status.as_ref().ok();
                let started_ns = online.map(|_| self.started_ns.max(info.create_time_ns));
                table.push([
                    DNODE_ID.into(),
                    vgroup.0.into(),
                    info.name.as_str().into(),
                    replica_state(&status).0.into(),
                    started_ns.map(Cell::Time).into(),
                    started_ns.map(Cell::Time).into(),
                    Cell::Bool(online.is_some()),
                    Cell::Null,
                    online
                        .map(|status| status.positions.committed.0.saturating_sub(status.positions.applied.0))
                        .into(),
                    online.map(|status| status.counts.memtable_bytes).into(),
                    (u64::from(info.options.buffer_mib) << 20).into(),
                ]);
            }
        }
        table
    }

    /// Root is created with the cluster and cannot be dropped.
    fn created_ns(&self) -> Option<i64> {
        self.cache.metadata().users().find(|user| user.name == ROOT).map(|root| root.create_time_ns)
    }
}

/// Tidemark has no licence limits. Connectors read this row to tell TDengine's editions apart.
pub(super) fn ins_grants() -> SystemTable {
    let mut table = SystemTable::new(&[
        ("version", Kind::Text),
        ("expire_time", Kind::Text),
        ("service_time", Kind::Text),
        ("expired", Kind::Text),
        ("state", Kind::Text),
        ("timeseries", Kind::Text),
        ("dnodes", Kind::Text),
        ("cpu_cores", Kind::Text),
    ]);
    let unlimited = "unlimited";
    table.push(
        ["community", unlimited, unlimited, "false", "ungranted", unlimited, unlimited, unlimited]
            .map(Cell::from),
    );
    table
}
