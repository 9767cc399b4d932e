//! The cluster's part of the state: its dnodes, where each vgroup's replicas are, and the moves under way.

mod command;
mod dnodes;
mod layout;
mod leader_balance;
mod moves;
mod placement;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::BTreeMap;

use model::{ClusterLevel, DnodeId, Result, VgroupId};

pub use command::ClusterCommand;
pub use dnodes::Dnode;
pub(crate) use dnodes::{MNODES_DEFAULT, unknown_dnode};
pub(crate) use leader_balance::LeaderBalance;
pub use moves::Move;
pub use placement::Placement;

use super::{Event, MnodeState};

/// A node that has never been part of a cluster has only a level.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Cluster {
    pub(super) id: Option<u64>,
    pub(super) dnodes: BTreeMap<DnodeId, Dnode>,
    /// The highest id issued.
    pub(super) last_dnode: DnodeId,
    /// Set once the cluster has had three mnodes. Those that the leader adds later replace lost ones.
    pub(super) mnodes_formed: bool,
    /// A vgroup without an entry is on dnode 1.
    pub(super) replicas: BTreeMap<VgroupId, Vec<DnodeId>>,
    pub(super) moves: BTreeMap<VgroupId, Move>,
    pub(super) leader_balance: Option<LeaderBalance>,
    /// `None` in a new state, and in one from before format 11.
    pub(super) level: Option<ClusterLevel>,
}

impl MnodeState {
    /// What the cluster may store and send. A leader raises an older level to the previous one before it logs anything else.
    #[must_use]
    pub fn level(&self) -> ClusterLevel {
        self.cluster.level.map_or(ClusterLevel::PREVIOUS, |level| level.max(ClusterLevel::PREVIOUS))
    }

    /// Whether [`level`](Self::level) has been logged. Until then, other nodes may run at an older level.
    #[must_use]
    pub fn has_supported_level(&self) -> bool {
        self.cluster.level >= Some(ClusterLevel::PREVIOUS)
    }

    pub(super) fn check_cluster(&self, command: &ClusterCommand) -> Result<()> {
        match command {
            ClusterCommand::Init { .. }
            | ClusterCommand::RaiseLevel { .. }
            | ClusterCommand::StartMoves { .. }
            | ClusterCommand::FinishLeaderBalance { .. } => Ok(()),
            ClusterCommand::Register { known, endpoint } => self.check_register(*known, endpoint),
            ClusterCommand::AddMnodes { dnodes } => {
                dnodes.iter().try_for_each(|id| self.check_add_mnode(*id))
            }
            ClusterCommand::DropMnode { dnode } => self.check_drop_mnode(*dnode),
            ClusterCommand::DrainDnode { dnode, successor, lost } => {
                self.check_drain(*dnode, *successor)?;
                self.check_lost(*dnode, lost)
            }
            ClusterCommand::CancelDrain { dnode } => self.check_cancel_drain(*dnode),
            ClusterCommand::AbandonVgroup { vgroup, host } => self.check_abandon(*vgroup, *host),
            ClusterCommand::RemoveDnode { dnode } => self.check_remove_dnode(*dnode),
            ClusterCommand::PlanMoves { targets } => {
                targets.iter().try_for_each(|(vgroup, target)| self.check_move(*vgroup, target))
            }
            ClusterCommand::FinishMove { vgroup, id } => self.check_finish_move(*vgroup, *id),
            ClusterCommand::Split { vgroup } => self.check_split(*vgroup),
            ClusterCommand::ForgetRetired { vgroup, drained, .. } => {
                self.check_forget_retired(*vgroup, *drained)
            }
            ClusterCommand::BalanceLeaders { vgroup, database } => {
                self.check_leader_balance(*vgroup, database.as_deref())
            }
        }
    }

    pub(super) fn apply_cluster(&mut self, command: &ClusterCommand, time_ns: i64) -> Vec<Event> {
        let mut events = vec![Event::Catalog];
        match command {
            ClusterCommand::Init { id, endpoint } => self.apply_init(*id, endpoint, time_ns),
            ClusterCommand::Register { known, endpoint } => self.apply_register(*known, endpoint, time_ns),
            ClusterCommand::AddMnodes { dnodes } => dnodes.iter().for_each(|id| self.set_mnode(*id, true)),
            ClusterCommand::DropMnode { dnode } => self.set_mnode(*dnode, false),
            ClusterCommand::DrainDnode { dnode, successor, lost } => {
                self.apply_drain(*dnode, *successor);
                for (vgroup, host) in lost {
                    events.extend(self.abandon_vgroup(*vgroup, *host, time_ns));
                }
            }
            ClusterCommand::CancelDrain { dnode } => self.cancel_drain(*dnode, time_ns),
            ClusterCommand::AbandonVgroup { vgroup, host } => {
                events.extend(self.abandon_vgroup(*vgroup, *host, time_ns))
            }
            ClusterCommand::RemoveDnode { dnode } => {
                self.cluster.dnodes.remove(dnode);
                self.forget_kafka_address(*dnode);
            }
            ClusterCommand::PlanMoves { targets } => {
                targets.iter().for_each(|(vgroup, target)| self.plan_move(*vgroup, target, time_ns));
            }
            ClusterCommand::StartMoves { ids } => self.start_moves(ids),
            ClusterCommand::FinishMove { vgroup, .. } => events.extend(self.finish_move(*vgroup, time_ns)),
            ClusterCommand::Split { vgroup } => events.extend(self.apply_split(*vgroup, time_ns)),
            ClusterCommand::ForgetRetired { vgroup, final_state, .. } => {
                events.extend(self.forget_retired(*vgroup, final_state.as_ref(), time_ns))
            }
            ClusterCommand::BalanceLeaders { vgroup, database } => {
                self.begin_leader_balance(*vgroup, database.clone(), time_ns)
            }
            ClusterCommand::FinishLeaderBalance { id } => {
                self.cluster.leader_balance.take_if(|balance| balance.id == *id);
            }
            ClusterCommand::RaiseLevel { level } => {
                self.raise_durability(*level);
                self.recount_streams(*level);
                self.cluster.level = self.cluster.level.max(Some(*level));
            }
        }
        events
    }
}
