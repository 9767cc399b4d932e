//! `ins_vgroups` and `ins_vnodes`. Both include the retired vgroups that consumers can still read.

use std::collections::BTreeSet;
use std::sync::Arc;

use mnode::{Access, Metadata};
use model::cold::ColdCollect as _;
use model::{Code, DatabaseInfo, DnodeId, Result, VgroupId};
use routing::VnodeStatus;

use super::table::{Cell, Kind, SystemTable};
use super::topology::{Replica, Topology};
use crate::engine::Engine;
use crate::session::Session;

/// The columns of each replica in `ins_vgroups`. `ins_vnodes` has no such limit.
const REPLICA_COLUMNS: [[&str; 3]; 4] = [
    ["v1_dnode", "v1_status", "v1_applied/committed"],
    ["v2_dnode", "v2_status", "v2_applied/committed"],
    ["v3_dnode", "v3_status", "v3_applied/committed"],
    ["v4_dnode", "v4_status", "v4_applied/committed"],
];

pub(super) struct Vgroup {
    pub id: VgroupId,
    pub database: Arc<DatabaseInfo>,
    /// As its leader reports it.
    pub status: Result<VnodeStatus>,
}

impl Engine {
    pub(super) async fn ins_vgroups(&self, session: &Session) -> SystemTable {
        // Columns are only ever appended, because clients read them by position.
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
            ("v2_dnode", Kind::Small),
            ("v2_status", Kind::Text),
            ("v2_applied/committed", Kind::Text),
            ("v3_dnode", Kind::Small),
            ("v3_status", Kind::Text),
            ("v3_applied/committed", Kind::Text),
            ("v4_dnode", Kind::Small),
            ("v4_status", Kind::Text),
            ("v4_applied/committed", Kind::Text),
            ("state", Kind::Text),
            ("target", Kind::Text),
        ]);
        let (topology, vgroups) = tokio::join!(self.topology(), self.visible_vgroups(session));
        let splitting = splitting(&topology.metadata);
        for vgroup in &vgroups {
            let replicas = vgroup.replicas(&topology);
            let target =
                topology.metadata.placement(vgroup.id).and_then(|placement| placement.target.as_ref());
            let state = match target {
                _ if vgroup.database.is_retired(vgroup.id) => "retired",
                _ if splitting.contains(&vgroup.id) => "splitting",
                Some(_) => "moving",
                None => "ready",
            };
            let target = target.map(|dnodes| Vec::from_iter(dnodes.iter().map(DnodeId::to_string)).join(","));
            let mut cells = vec![("state", state.into()), ("target", target.into())];
            cells.extend(vgroup.leader_cells());
            cells.push(("note", note(&replicas).into()));
            for (names, replica) in REPLICA_COLUMNS.into_iter().zip(&replicas) {
                let positions = replica.report.map(|at| format!("{}/{}", at.applied, at.committed));
                cells.extend(names.into_iter().zip([
                    replica.dnode.0.into(),
                    replica.status.into(),
                    positions.into(),
                ]));
            }
            table.push_named(&cells);
        }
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
            ("lag", Kind::Big),
            ("note", Kind::Text),
        ]);
        let (topology, vgroups) = tokio::join!(self.topology(), self.visible_vgroups(session));
        for vgroup in &vgroups {
            let info = &vgroup.database;
            let replicas = vgroup.replicas(&topology);
            for replica in &replicas {
                let report = replica.report;
                let time = |ns: i64| Cell::Time(ns.max(info.create_time_ns));
                let node = topology.report(replica.dnode).filter(|_| report.is_some());
                let own_status =
                    vgroup.status.as_ref().ok().filter(|_| replicas.len() == 1 || replica.status == "leader");
                table.push([
                    replica.dnode.0.into(),
                    vgroup.id.0.into(),
                    info.name.as_str().into(),
                    replica.status.into(),
                    report.map(|report| time(report.role_since_ns)).into(),
                    node.map(|node| time(node.started_ns)).into(),
                    Cell::Bool(report.is_some()),
                    Cell::Null,
                    report.map(|report| report.committed.0.saturating_sub(report.applied.0)).into(),
                    own_status.map(|status| status.counts.memtable_bytes).into(),
                    (u64::from(info.options.buffer_mib) << 20).into(),
                    report.map(|report| topology.lag(report)).into(),
                    replica.note.into(),
                ]);
            }
        }
        table
    }

    pub(super) async fn visible_vgroups(&self, session: &Session) -> Vec<Vgroup> {
        let (mut ids, mut databases) = (Vec::new(), Vec::new());
        for database in self.visible_databases(session, Access::any) {
            ids.extend(database.info.log_vgroups());
            databases.resize(ids.len(), Arc::clone(&database.info));
        }
        let statuses = self.statuses(&ids).await;
        let rows = ids.into_iter().zip(databases).zip(statuses);
        rows.map(|((id, database), status)| Vgroup { id, database, status }).collect()
    }
}

impl Vgroup {
    pub(super) fn replicas<'a>(&'a self, topology: &'a Topology) -> Vec<Replica<'a>> {
        let mut replicas = topology.replicas(self.id);
        if topology.metadata.cluster_id().is_some() {
            return replicas;
        }
        // Without a cluster, the status comes from the replica itself, and its error tells more than the report.
        for replica in &mut replicas {
            (replica.status, replica.note) = match &self.status {
                Ok(VnodeStatus { log_damage: None, .. }) if replica.status == "damaged" => continue,
                Ok(VnodeStatus { log_damage: None, .. }) => ("leader", None),
                Err(error) if error.code() == Code::InvalidVgroup => ("offline", Some("not open")),
                Err(error) if error.may_retry() => ("offline", Some(error.message())),
                Ok(VnodeStatus { log_damage: Some(error), .. }) | Err(error) => {
                    ("damaged", Some(error.message()))
                }
            };
            replica.report = replica.report.filter(|_| self.status.is_ok());
        }
        replicas
    }

    fn leader_cells(&self) -> [(&'static str, Cell); 9] {
        let status = self.status.as_ref().ok();
        let positions = status.map(|status| status.positions);
        // The tables of a retired vgroup are counted in its children.
        let counts = status.map(|status| status.counts).filter(|_| !self.database.is_retired(self.id));
        let keep = status.and_then(|status| status.keep_version);
        [
            ("vgroup_id", self.id.0.into()),
            ("db_name", self.database.name.as_str().into()),
            ("tables", counts.map(|counts| counts.tables).into()),
            // In KiB, because bytes would overflow an INT at 2 GiB.
            ("cacheload", counts.map(|counts| counts.cache_bytes.div_ceil(1_024)).into()),
            ("cacheelements", counts.map(|counts| counts.cached_tables).into()),
            ("keep_version", keep.map(|keep| keep.from.0).into()),
            ("keep_version_time", keep.map(|keep| Cell::Time(keep.set_ns)).into()),
            ("wal_first", positions.map(|at| at.retained.0).into()),
            ("wal_end", positions.map(|at| at.end().0).into()),
        ]
    }
}

/// The parents of the vgroups that are being created.
fn splitting(metadata: &Metadata) -> BTreeSet<VgroupId> {
    let new = metadata.placements().filter(|(_, placement)| placement.creating);
    new.filter_map(|(child, placement)| placement.database.parent_of(child)).cold_collect()
}

fn note(replicas: &[Replica<'_>]) -> Option<String> {
    if let [only] = replicas {
        return only.note.map(str::to_owned);
    }
    let notes =
        replicas.iter().filter_map(|replica| Some(format!("dnode {}: {}", replica.dnode, replica.note?)));
    Some(Vec::from_iter(notes).join("; ")).filter(|text| !text.is_empty())
}
