//! The BALANCE VGROUP LEADER statement that has not finished.

use model::{Code, Error, Result, VgroupId};

use crate::state::MnodeState;

/// Holds the scope and no plan, because a crash changes the leaders.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LeaderBalance {
    /// Never reused, and distinct from the ids of intents and moves.
    pub(crate) id: u64,
    /// The only vgroup whose leader may change.
    pub(crate) vgroup: Option<VgroupId>,
    /// The only database whose leaders count.
    pub(crate) database: Option<String>,
    pub(crate) create_time_ns: i64,
}

impl MnodeState {
    pub(crate) const fn leader_balance(&self) -> Option<&LeaderBalance> {
        self.cluster.leader_balance.as_ref()
    }

    pub(super) fn check_leader_balance(
        &self,
        vgroup: Option<VgroupId>,
        database: Option<&str>,
    ) -> Result<()> {
        vgroup.map(|vgroup| self.catalog.vgroup_database(vgroup)).transpose()?;
        database.map(|name| self.catalog.database(name)).transpose()?;
        match self.leader_balance() {
            Some(running) if (running.vgroup, running.database.as_deref()) != (vgroup, database) => {
                Err(Error::with(Code::Conflict, "another BALANCE VGROUP LEADER is running")
                    .hint("try again once SHOW TRANSACTIONS no longer lists it"))
            }
            _ => Ok(()),
        }
    }

    /// A repeated statement joins the one that is running.
    pub(super) fn begin_leader_balance(
        &mut self,
        vgroup: Option<VgroupId>,
        database: Option<String>,
        create_time_ns: i64,
    ) {
        if self.cluster.leader_balance.is_none() {
            let id = self.counters.intent;
            self.counters.intent += 1;
            self.cluster.leader_balance = Some(LeaderBalance { id, vgroup, database, create_time_ns });
        }
    }
}
