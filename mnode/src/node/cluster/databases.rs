//! The placement side of CREATE and ALTER DATABASE.

use model::cold::ColdSort as _;
use model::{DatabaseChange, Result};

use super::view::not_enough_dnodes;
use super::wait::Progress;
use crate::node::Inner;
use crate::spec::DatabaseSpec;
use crate::state::Command;

impl Inner {
    /// CREATE DATABASE with the dnodes of each vgroup.
    pub(in crate::node) fn place_database(&self, by: &str, spec: &DatabaseSpec) -> Result<Command> {
        let command = |replicas| Command::CreateDatabase { by: by.into(), spec: spec.clone(), replicas };
        self.view(|view| {
            view.state.check_create_database(by, spec)?;
            if view.state.catalog().database(&spec.name).is_ok() {
                return Ok(command(Vec::new()));
            }
            let (mut planner, mut replica) = (view.planner(), spec.options.replica);
            let wanted = usize::from(replica);
            if spec.may_start_unreplicated()
                && planner.available() < wanted
                && view.state.staying_dnodes().len() >= wanted
            {
                tracing::warn!(
                    database = spec.name,
                    "the database has one replica until {replica} dnodes are online"
                );
                replica = 1;
            }
            let place = |_| {
                let mut replicas = planner.place(replica.into())?;
                // The first one is the preferred leader.
                replicas.cold_sort_by_key(|id| !view.may_lead(*id));
                Some(replicas)
            };
            let placed: Option<_> = (0..spec.options.vgroups).map(place).collect();
            placed.map(command).ok_or_else(|| not_enough_dnodes(replica, planner.available()))
        })
    }

    /// ALTER DATABASE, if there are enough dnodes for its REPLICA. The leader plans the moves once the option is set.
    pub(in crate::node) fn admit_alter_database(
        &self,
        by: &str,
        name: &str,
        changes: &[DatabaseChange],
    ) -> Result<Command> {
        let command = Command::AlterDatabase { by: by.into(), name: name.into(), changes: changes.to_vec() };
        self.view(|view| {
            view.state.check(&command)?;
            let (present, available) = (&view.state.catalog().database(name)?.info, view.available().count());
            let mut options = present.options.clone();
            changes.iter().for_each(|change| change.apply(&mut options));
            if options.replica != present.options.replica && available < options.replica.into() {
                return Err(not_enough_dnodes(options.replica, available));
            }
            Ok(())
        })?;
        Ok(command)
    }

    /// Waits until every vgroup of the database has its REPLICA.
    pub(in crate::node) async fn replicas_settled(&self, name: &str) -> Result<()> {
        self.wait_until(|view| match view.state.catalog().database(name) {
            Ok(database) => Progress::of_vgroups(view, database.info.log_vgroups()),
            Err(_) => Progress::Done,
        })
        .await
    }
}
