//! The cluster and its nodes. A node without a cluster lists itself as the only dnode and mnode.

use futures::future::{join, join_all};
use mnode::{Access, Dnode, Metadata, Placement, ROOT};
use model::{Clock as _, DIALECT_VERSION};
use routing::{DnodeReport, MNODE_GROUP};

use super::table::{Cell, Kind, SystemTable};
use crate::engine::Engine;
use crate::session::Session;

impl Engine {
    pub(super) fn ins_cluster(&self) -> SystemTable {
        let mut table = SystemTable::new(&[
            ("id", Kind::Big),
            ("name", Kind::Text),
            ("uptime", Kind::Int),
            ("create_time", Kind::Time),
            ("version", Kind::Text),
            ("expire_time", Kind::Time),
            ("level", Kind::Int),
        ]);
        let uptime_s = self.clock.now_ns().saturating_sub(self.started_ns) / 1_000_000_000;
        let created_ns = self.created_ns();
        table.push([
            // A BIGINT has 63 bits for it.
            self.cache
                .metadata()
                .cluster_id()
                .map(|id| (id & (u64::MAX >> 1)).cast_signed())
                .or(created_ns)
                .into(),
            "tidemark".into(),
            uptime_s.into(),
            created_ns.map(Cell::Time).into(),
            DIALECT_VERSION.into(),
            Cell::Null,
            self.cache.metadata().level().number().into(),
        ]);
        table
    }

    pub(super) async fn ins_dnodes(&self, session: &Session) -> SystemTable {
        let mut table = SystemTable::new(&[
            ("id", Kind::Int),
            ("endpoint", Kind::Text),
            ("vnodes", Kind::Small),
            ("support_vnodes", Kind::Small),
            ("status", Kind::Text),
            ("create_time", Kind::Time),
            ("reboot_time", Kind::Time),
            ("note", Kind::Text),
            ("release", Kind::Text),
        ]);
        let (before, dnodes) = (self.cache.metadata(), self.dnodes());
        let releases = Vec::from_iter(dnodes.iter().map(|dnode| self.cluster.release_of(dnode.id)));
        let (topology, releases) = join(self.topology(), join_all(releases)).await;
        let databases = self.visible_databases(session, Access::any);
        let vgroups = databases.iter().flat_map(|database| database.info.log_vgroups());
        let placements = Vec::from_iter(vgroups.filter_map(|vgroup| topology.metadata.placement(vgroup)));
        for (dnode, release) in dnodes.into_iter().zip(releases) {
            let report = topology.report(dnode.id);
            let refusal = self.cluster.certificate_refusal(dnode.id);
            let stall = self.cluster.disk_stall(dnode.id);
            let (status, note) = match (report, dnode.leaving) {
                (Some(_), false) if stall.is_some() => ("stalled", ""),
                (Some(report), false) if is_starting(report, &before, &topology.metadata) => {
                    ("starting", "has not opened its replicas")
                }
                (Some(_), false) if refusal.is_some() && dnode.id == self.cluster.id() => ("unreachable", ""),
                (Some(_), false) => ("ready", ""),
                (Some(_), true) => ("dropping", "its replicas are moving away"),
                (None, false) => ("offline", "does not answer"),
                (None, true) => ("offline", "its replicas are being replaced"),
            };
            let relay = report.and_then(|_| self.cluster.relay_of(dnode.id));
            let notes = [
                note.to_owned(),
                stall
                    .map(|stall| format!("its disk has not answered for {} s", stall.as_secs()))
                    .unwrap_or_default(),
                refusal.map(|error| format!("{}; {}", error.message(), error.help())).unwrap_or_default(),
                relay.map(|relay| format!("reached through dnode {relay}")).unwrap_or_default(),
                report.map(|report| report.clock.note()).unwrap_or_default(),
            ];
            let note = Vec::from_iter(notes.into_iter().filter(|note| !note.is_empty())).join("; ");
            table.push([
                dnode.id.0.into(),
                dnode.endpoint.into(),
                placements.iter().filter(|placement| placement.is_hosted_on(dnode.id)).count().into(),
                Cell::Null,
                status.into(),
                Cell::Time(dnode.create_time_ns),
                report.map(|report| Cell::Time(report.started_ns)).into(),
                note.into(),
                release.ok().map(|release| release.name).into(),
            ]);
        }
        table
    }

    pub(super) async fn ins_mnodes(&self) -> SystemTable {
        let mut table = SystemTable::new(&[
            ("id", Kind::Int),
            ("endpoint", Kind::Text),
            ("role", Kind::Text),
            ("status", Kind::Text),
            ("create_time", Kind::Time),
            ("role_time", Kind::Time),
            ("lag", Kind::Big),
        ]);
        let topology = self.topology().await;
        let dnodes = self.dnodes();
        let votes =
            |id| matches!(topology.replica(MNODE_GROUP, id).status, "leader" | "follower" | "candidate");
        // An outgoing mnode keeps its vote until its successor has one.
        let is_incomplete = dnodes.iter().any(|dnode| dnode.is_mnode && !votes(dnode.id));
        for dnode in dnodes.into_iter().filter(|dnode| dnode.is_mnode || (is_incomplete && votes(dnode.id))) {
            let replica = topology.replica(MNODE_GROUP, dnode.id);
            table.push([
                dnode.id.0.into(),
                dnode.endpoint.into(),
                replica.status.into(),
                if replica.report.is_some() { "ready" } else { "offline" }.into(),
                Cell::Time(dnode.create_time_ns),
                replica.report.map(|report| Cell::Time(report.role_since_ns)).into(),
                replica.report.map(|report| topology.lag(report)).into(),
            ]);
        }
        table
    }

    /// The REPLICA option for one of the server's own databases: 3 if the cluster has that many dnodes. The mnode adds the
    /// replicas of offline ones later.
    pub fn system_replicas(&self) -> u8 {
        if self.dnodes().iter().filter(|dnode| !dnode.leaving).count() >= 3 { 3 } else { 1 }
    }

    /// The REPLICA option for a database that a protocol creates for a user: 3 if that many dnodes can take a replica.
    pub fn default_replicas(&self) -> u8 {
        let is_usable = |dnode: &&Dnode| !dnode.leaving && self.cluster.is_online(dnode.id);
        if self.dnodes().iter().filter(is_usable).count() >= 3 { 3 } else { 1 }
    }

    /// All dnodes in id order.
    pub fn dnodes(&self) -> Vec<Dnode> {
        if self.is_clustered() {
            return self.cache.metadata().dnodes().cloned().collect();
        }
        vec![Dnode {
            id: self.cluster.id(),
            endpoint: self.endpoint.clone(),
            create_time_ns: self.created_ns().unwrap_or(self.started_ns),
            is_mnode: true,
            leaving: false,
        }]
    }

    /// Root is created with the cluster and cannot be dropped.
    fn created_ns(&self) -> Option<i64> {
        self.cache.metadata().users().find(|user| user.name == ROOT).map(|root| root.create_time_ns)
    }
}

/// Whether a dnode reports no vnode, although it had a replica both `before` and `after` its report. It opens them only
/// once the mnode's leader has registered it.
fn is_starting(report: &DnodeReport, before: &Metadata, after: &Metadata) -> bool {
    let holds = |placement: &Placement| !placement.creating && placement.replicas.contains(&report.dnode);
    report.replicas.iter().all(|replica| replica.group == MNODE_GROUP)
        && before
            .placements()
            .any(|(vgroup, placement)| holds(placement) && after.placement(vgroup).is_some_and(holds))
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
