//! Moves of replicas: queued, started, then finished or replaced.

use std::collections::BTreeSet;

use model::cold::ColdCollect as _;
use model::{Code, DatabaseId, DnodeId, Error, Result, VgroupId};

use crate::state::intent::stale;
use crate::state::{Event, IntentKind, MnodeState};

/// A change of a vgroup's replicas that is not finished.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    /// Never reused, and distinct from the ids of intents.
    pub id: u64,
    /// The replicas after the move.
    pub target: Vec<DnodeId>,
    /// Targets of the started moves that this one replaced. They keep their replicas until it finishes, because the Raft
    /// group may have switched to them without the mnode learning of it.
    pub abandoned: Vec<DnodeId>,
    /// Until then the move is queued, and no dnode acts on it.
    pub started: bool,
    /// When it was queued, in nanoseconds since the epoch.
    pub create_time_ns: i64,
}

impl MnodeState {
    /// The queued and running moves.
    pub fn moves(&self) -> impl Iterator<Item = (VgroupId, &Move)> {
        self.cluster.moves.iter().map(|(vgroup, pending)| (*vgroup, pending))
    }

    pub(crate) fn move_of(&self, vgroup: VgroupId) -> Option<&Move> {
        self.cluster.moves.get(&vgroup)
    }

    /// The replicas of a vgroup once its move has finished.
    pub(crate) fn planned_replicas(&self, vgroup: VgroupId) -> &[DnodeId] {
        self.move_of(vgroup).map_or_else(|| self.replicas(vgroup), |pending| &pending.target)
    }

    /// Whether a vgroup of the database is being split or replaced, which excludes new moves.
    pub(crate) fn is_changing_layout(&self, database: DatabaseId) -> bool {
        self.intents().any(|intent| {
            intent.database == database
                && matches!(intent.kind, IntentKind::SplitVgroup { .. } | IntentKind::ReplaceVgroup { .. })
        })
    }

    pub(super) fn check_move(&self, vgroup: VgroupId, target: &[DnodeId]) -> Result<()> {
        let database = &self.catalog.vgroup_database(vgroup)?.info;
        self.check_replicas(target, database.options.replica)?;
        if self.is_changing_layout(database.id) {
            let detail = format!("a vgroup of database {} is being split or replaced", database.name);
            return Err(Error::with(Code::Conflict, detail));
        }
        Ok(())
    }

    pub(super) fn plan_move(&mut self, vgroup: VgroupId, target: &[DnodeId], time_ns: i64) {
        if same_dnodes(self.planned_replicas(vgroup), target) {
            return;
        }
        let running = self.cluster.moves.remove(&vgroup).filter(|earlier| earlier.started);
        let replicas = self.replicas(vgroup);
        if running.is_none() && same_dnodes(replicas, target) {
            return;
        }
        let started = running.is_some();
        let earlier = running.into_iter().flat_map(|earlier| [earlier.target, earlier.abandoned]).flatten();
        let abandoned: BTreeSet<DnodeId> = earlier.filter(|id| !replicas.contains(id)).cold_collect();
        let id = self.counters.intent;
        self.counters.intent += 1;
        let (target, abandoned) = (target.to_vec(), abandoned.into_iter().collect());
        self.cluster.moves.insert(vgroup, Move { id, target, abandoned, started, create_time_ns: time_ns });
    }

    /// Redirects the moves that take a replica off `dnode` to the present replicas. A move continues if those are not valid,
    /// because another of them is leaving or REPLICA has changed.
    pub(super) fn take_back_moves_off(&mut self, dnode: DnodeId, time_ns: i64) {
        let without = self.moves().filter(|(_, pending)| !pending.target.contains(&dnode));
        let vgroups: Vec<VgroupId> = without.map(|(vgroup, _)| vgroup).collect();
        for vgroup in vgroups {
            let present = self.replicas(vgroup).to_vec();
            if present.contains(&dnode) && self.check_move(vgroup, &present).is_ok() {
                self.plan_move(vgroup, &present, time_ns);
            }
        }
    }

    pub(super) fn start_moves(&mut self, ids: &BTreeSet<u64>) {
        for pending in self.cluster.moves.values_mut() {
            pending.started |= ids.contains(&pending.id);
        }
    }

    pub(super) fn check_finish_move(&self, vgroup: VgroupId, id: u64) -> Result<()> {
        let is_current = self.move_of(vgroup).is_some_and(|pending| pending.id == id && pending.started);
        if is_current { Ok(()) } else { Err(stale("move")) }
    }

    pub(super) fn finish_move(&mut self, vgroup: VgroupId, time_ns: i64) -> Vec<Event> {
        let Some(finished) = self.cluster.moves.remove(&vgroup) else { return Vec::new() };
        self.place(vgroup, finished.target);
        let Some(database) = self.catalog.database_of(vgroup).map(|d| d.info.id) else { return Vec::new() };
        let topics: Vec<_> = self.catalog.topics_of(database).map(|topic| topic.id).collect();
        let mut events = vec![Event::Membership];
        for topic in topics {
            for member in self.consumers.values_mut().filter(|consumer| consumer.topics.contains(&topic)) {
                member.rebalance_time_ns = Some(time_ns);
            }
            events.extend(self.bump_members(topic));
        }
        events
    }
}

fn same_dnodes(a: &[DnodeId], b: &[DnodeId]) -> bool {
    a.len() == b.len() && a.iter().all(|id| b.contains(id))
}
