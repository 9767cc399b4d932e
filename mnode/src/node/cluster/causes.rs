//! Why a move or a DROP DNODE waits, as far as the state and the failure detector tell. Any replica can answer, and
//! the leader adds why its last attempt failed.

use std::collections::BTreeMap;

use model::{DnodeId, VgroupId};

use super::drop_dnode::{drop_transaction, hosted};
use super::moves::{MOVES_MAX, blocker};
use super::view::View;
use super::wait::Progress;
use crate::node::Inner;
use crate::state::Move;

impl Inner {
    /// By transaction id.
    pub(in crate::node) fn waiting_causes(&self) -> BTreeMap<u64, String> {
        let failures = if self.lead().is_ok() { self.move_failures.lock().clone() } else { BTreeMap::new() };
        self.view(|view| {
            let mut causes = BTreeMap::new();
            for (vgroup, pending) in view.state.moves() {
                causes.insert(pending.id, of_move(view, vgroup, pending, failures.get(&pending.id)));
            }
            for dnode in view.leaving() {
                causes.insert(drop_transaction(dnode), self.of_drop(view, dnode));
            }
            causes
        })
    }

    fn of_drop(&self, view: &View<'_>, dnode: DnodeId) -> String {
        let vgroups: Vec<VgroupId> = hosted(view, dnode).map(|(vgroup, _)| vgroup).collect();
        let progress =
            (Progress::of_vgroups(view, vgroups.iter().copied()), self.mnode_progress(view, dnode));
        let cause = match progress {
            (Progress::Blocked(error), _) | (_, Progress::Blocked(error)) => error.message().to_owned(),
            _ if vgroups.iter().any(|vgroup| view.state.move_of(*vgroup).is_some()) => {
                "its replicas are moving away".to_owned()
            }
            _ if !vgroups.is_empty() => "waiting for a vgroup to be created, split or replaced".to_owned(),
            _ => "waiting for the mnode's leader to remove it".to_owned(),
        };
        format!("dropping dnode {dnode} (vgroups_left={}): {cause}", vgroups.len())
    }
}

fn of_move(view: &View<'_>, vgroup: VgroupId, pending: &Move, failure: Option<&String>) -> String {
    let list = |dnodes: &[DnodeId]| Vec::from_iter(dnodes.iter().map(ToString::to_string)).join(",");
    let replicas = view.state.replicas(vgroup);
    let route = format!("moving vgroup {vgroup} from dnode {} to {}", list(replicas), list(&pending.target));
    match blocker(view, vgroup, pending) {
        Some(dnode) if replicas.contains(&dnode) => format!("{route}: the source dnode {dnode} is offline"),
        Some(dnode) => format!("{route}: the target dnode {dnode} is offline"),
        None if pending.started => match failure {
            Some(failure) => format!("{route}: {failure}"),
            None if replicas.iter().all(|dnode| pending.target.contains(dnode)) => route,
            None => format!("{route}: the remaining replicas are verified before one is deleted"),
        },
        None => format!("{route}: queued, because {MOVES_MAX} moves run at a time"),
    }
}
