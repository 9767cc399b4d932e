//! Gives the server's own databases three replicas while the cluster has the dnodes for them.
//!
//! It only sets their REPLICA, as ALTER DATABASE does. The moves follow from that.

use model::{Code, DatabaseChange, DatabaseInfo, Precision, Result, VgroupId};
use tokio::time::sleep;
use tracing::{info, warn};

use super::view::View;
use super::{POLL, report};
use crate::node::Inner;
use crate::state::{Command, ROOT};

const REPLICAS: u8 = 3;

pub(super) async fn run(inner: &Inner) {
    let mut changes = inner.notices.changes();
    loop {
        changes.mark_unchanged();
        let is_cluster = inner.read(|state| state.cluster_id().is_some());
        if is_cluster && let Err(error) = inner.fit_server_databases().await {
            report("cannot set REPLICA of the server's databases", &error);
        }
        tokio::select! {
            _ = changes.changed() => {}
            () = sleep(POLL), if is_cluster => {}
        }
    }
}

/// Whether the leader sets the database's REPLICA. A user's database from before the server took its name rarely has
/// the server's precision.
pub(super) fn is_managed(database: &DatabaseInfo) -> bool {
    model::is_server_database(&database.name) && database.options.precision == Precision::Ns
}

impl Inner {
    async fn fit_server_databases(&self) -> Result<()> {
        // A dnode that is only offline must not cost a replica, unless DROP DNODE itself finds it so.
        if self.read(|state| state.staying_dnodes().len()) < usize::from(REPLICAS) {
            return self.lower_server_databases().await;
        }
        for name in self.view(to_raise) {
            let is_lowered = self.machine.read().history.is_lowered(&name, self.clock.now_ns());
            if !is_lowered && self.set_replica(&name, REPLICAS).await? {
                info!(database = name, "replicating a database of the server");
            }
        }
        Ok(())
    }

    /// Sets REPLICA 1 where no online dnode can take a replica from a leaving one.
    pub(super) async fn lower_server_databases(&self) -> Result<()> {
        for name in self.view(to_lower) {
            if self.set_replica(&name, 1).await? {
                warn!(database = name, "the database has one replica until {REPLICAS} dnodes are online");
            }
        }
        Ok(())
    }

    /// False if the database has it already, or is gone.
    async fn set_replica(&self, name: &str, replica: u8) -> Result<bool> {
        let changes = vec![DatabaseChange::Replica(replica)];
        let command = Command::AlterDatabase { by: ROOT.into(), name: name.into(), changes };
        match self.submit_command(None, command).await {
            Err(error) if matches!(error.code(), Code::OptionsNotChanged | Code::DatabaseNotExist) => {
                Ok(false)
            }
            outcome => outcome.map(|_| true),
        }
    }
}

fn to_raise(view: &View<'_>) -> Vec<String> {
    if view.available().count() < usize::from(REPLICAS) {
        return Vec::new();
    }
    let can_move = |vgroup: VgroupId| view.has_quorum(view.state.replicas(vgroup));
    managed(view, 1, |database| database.log_vgroups().into_iter().all(can_move))
}

fn to_lower(view: &View<'_>) -> Vec<String> {
    let leaving = view.leaving();
    let is_stuck = |vgroup: VgroupId| {
        let planned = view.state.planned_replicas(vgroup);
        planned.iter().any(|id| leaving.contains(id))
            && view.planner().repair(planned, REPLICAS.into(), &leaving).is_none()
    };
    managed(view, REPLICAS, |database| database.log_vgroups().into_iter().any(is_stuck))
}

/// The names of the managed databases that have this REPLICA and are wanted.
fn managed(view: &View<'_>, replica: u8, is_wanted: impl Fn(&DatabaseInfo) -> bool) -> Vec<String> {
    let databases = view.state.catalog().databases().map(|database| &*database.info);
    let found =
        databases.filter(|&info| is_managed(info) && info.options.replica == replica && is_wanted(info));
    found.map(|info| info.name.clone()).collect()
}
