//! Combines the state with the failure detector, for planning and for checks that cannot be replayed.

use std::collections::BTreeSet;

use model::cold::ColdCollect as _;
use model::{Code, DnodeId, Error, Result};

use super::plan::{Layout, Planner};
use crate::node::Inner;
use crate::state::MnodeState;

/// The state, and which dnodes were online when it was read.
pub(super) struct View<'a> {
    pub(super) state: &'a MnodeState,
    online: BTreeSet<DnodeId>,
    /// The online dnodes that may lead.
    eligible: BTreeSet<DnodeId>,
    /// The online dnodes whose disks are stalled.
    stalled: BTreeSet<DnodeId>,
}

impl Inner {
    pub(super) fn view<T>(&self, look: impl FnOnce(&View<'_>) -> T) -> T {
        let mut online: BTreeSet<DnodeId> =
            self.read(|state| state.dnodes().map(|dnode| dnode.id).cold_collect());
        if online.is_empty() {
            online.insert(DnodeId::FIRST);
        } else {
            online.retain(|id| self.vnodes.is_online(*id));
        }
        let eligible = online.iter().copied().filter(|id| self.vnodes.may_lead(*id)).cold_collect();
        let stalled = online.iter().copied().filter(|id| self.vnodes.is_stalled(*id)).cold_collect();
        self.read(|state| look(&View { state, online, eligible, stalled }))
    }
}

impl View<'_> {
    pub(super) fn is_online(&self, id: DnodeId) -> bool {
        self.online.contains(&id)
    }

    pub(super) fn may_lead(&self, id: DnodeId) -> bool {
        self.eligible.contains(&id)
    }

    pub(super) fn require_online(&self, dnodes: &[DnodeId]) -> Result<()> {
        match dnodes.iter().find(|id| !self.is_online(**id)) {
            Some(id) => Err(Error::with(Code::DnodeOffline, format_args!("dnode={id}"))
                .hint("start that dnode first; SHOW DNODES shows which are online")),
            None => Ok(()),
        }
    }

    pub(super) fn has_quorum(&self, voters: &[DnodeId]) -> bool {
        voters.iter().filter(|id| self.is_online(**id)).count() > voters.len() / 2
    }

    /// The dnodes that can take a new replica or mnode role.
    pub(super) fn available(&self) -> impl Iterator<Item = DnodeId> {
        self.state.staying_dnodes().into_iter().filter(|id| self.is_online(*id))
    }

    pub(super) fn leaving(&self) -> BTreeSet<DnodeId> {
        self.state.dnodes().filter(|dnode| dnode.leaving).map(|dnode| dnode.id).cold_collect()
    }

    /// The replicas once all moves have finished. Retired vgroups are left out, because they take no writes.
    pub(super) fn layout(&self) -> Layout {
        let placements = self.state.placements().into_iter();
        let live = placements.filter(|(vgroup, placement)| !placement.database.is_retired(*vgroup));
        live.map(|(vgroup, _)| (vgroup, self.state.planned_replicas(vgroup).to_vec())).cold_collect()
    }

    pub(super) fn planner(&self) -> Planner {
        Planner::new(self.available(), &self.layout()).avoiding(&self.stalled)
    }

    /// The moves that take replicas off leaving dnodes and give each vgroup its database's REPLICA, as far as dnodes are
    /// available.
    pub(super) fn repairs(&self) -> Layout {
        let leaving = self.leaving();
        let mut planner = None;
        let mut targets = Layout::new();
        for database in self.state.catalog().databases().map(|database| &database.info) {
            if self.state.is_changing_layout(database.id) {
                continue;
            }
            let count = usize::from(database.options.replica);
            for vgroup in database.log_vgroups() {
                let planned = self.state.planned_replicas(vgroup);
                if planned.len() == count && !planned.iter().any(|id| leaving.contains(id)) {
                    continue;
                }
                // Going back to the present replicas copies nothing.
                let present = self.state.replicas(vgroup);
                let fits = present.len() == count && !present.iter().any(|id| leaving.contains(id));
                let from = if fits && self.has_quorum(present) { present } else { planned };
                let planner = planner.get_or_insert_with(|| self.planner());
                targets.extend(planner.repair(from, count, &leaving).map(|target| (vgroup, target)));
            }
        }
        targets
    }

    /// The voters that the mnode group should have next. An offline dnode is not promoted, and an outgoing voter stays
    /// in its place meanwhile. No change may cost the quorum.
    pub(super) fn next_voters(&self, voters: &[DnodeId]) -> Vec<DnodeId> {
        let mnodes = self.state.mnodes();
        let promotable = mnodes.iter().filter(|id| voters.contains(id) || self.is_online(**id));
        let outgoing = voters.iter().filter(|id| !mnodes.contains(id) && self.is_online(**id));
        let next: Vec<DnodeId> = promotable.chain(outgoing).copied().take(mnodes.len()).collect();
        if self.has_quorum(&next) { next } else { voters.to_vec() }
    }
}

pub(super) fn not_enough_dnodes(replica: u8, available: usize) -> Error {
    Error::with(Code::NotEnoughDnodes, format_args!("replica={replica} online_dnodes={available}"))
        .hint("start the offline dnodes, add dnodes with --join, or use REPLICA 1")
}
