//! Makes the state of a surviving mnode replica agree with the surviving vnodes, which can be ahead of it or missing.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::cold::{ColdCollect as _, ColdSort as _};
use model::{DatabaseId, DnodeId, StableInfo, VgroupId};

use super::{ClusterCommand, Intent, IntentKind, MnodeState};
use crate::vnode_control::StableDdl;

/// A vgroup of which no replica has survived.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostVgroup {
    /// The name of its database.
    pub database: String,
    /// Its id.
    pub vgroup: VgroupId,
    /// The empty vgroup that takes its place. `None` for a retired vgroup, which had no rows.
    pub replacement: Option<VgroupId>,
}

/// Offline changes. They bypass the log, so they are only for a state that begins a new log.
impl MnodeState {
    /// Finishes the statements whose new vgroups are `present`. The lost mnodes may have done so, and then those vgroups
    /// hold newer rows.
    pub fn finish_surviving(&mut self, present: &BTreeSet<VgroupId>, now_ns: i64) {
        let is_complete = |intent: &&Intent| match intent.kind.new_vgroups() {
            [] => false,
            _ if matches!(intent.kind, IntentKind::ReplaceVgroup { .. }) => true,
            new if matches!(intent.kind, IntentKind::SplitVgroup { .. }) => {
                new.iter().any(|child| present.contains(child))
            }
            new => new.iter().all(|vgroup| present.contains(vgroup)),
        };
        let complete = self.intents().filter(|intent| !intent.undo).filter(is_complete);
        for id in Vec::from_iter(complete.map(|intent| intent.id)) {
            self.finish_intent(id, now_ns);
        }
    }

    /// Leaves only the vgroups `present` and empty replacements of the others in the catalog.
    pub fn keep_vgroups(&mut self, present: &BTreeSet<VgroupId>, now_ns: i64) -> Vec<LostVgroup> {
        self.finish_surviving(present, now_ns);
        let mut lost = Vec::new();
        for database in Vec::from_iter(self.catalog.databases().map(|database| Arc::clone(&database.info))) {
            for vgroup in database.log_vgroups().into_iter().filter(|vgroup| !present.contains(vgroup)) {
                let replacement = self.replace_now(vgroup, now_ns);
                lost.push(LostVgroup { database: database.name.clone(), vgroup, replacement });
            }
        }
        lost
    }

    fn replace_now(&mut self, vgroup: VgroupId, now_ns: i64) -> Option<VgroupId> {
        self.abandon_vgroup(vgroup, DnodeId::FIRST, now_ns);
        let (id, replacement) = self.intents().find_map(|intent| match intent.kind {
            IntentKind::ReplaceVgroup { lost, vgroup: new } if lost == vgroup && !intent.undo => {
                Some((intent.id, new))
            }
            _ => None,
        })?;
        self.finish_intent(id, now_ns);
        Some(replacement)
    }

    /// Begins the split of a sealed vgroup, unless this state knows of it. The vgroup would never take writes again.
    pub fn resume_split(&mut self, sealed: VgroupId, now_ns: i64) {
        let is_live = self.catalog.database_of(sealed).is_some_and(|d| !d.info.is_retired(sealed));
        let is_its_split =
            |i: &Intent| matches!(i.kind, IntentKind::SplitVgroup { parent, .. } if parent == sealed);
        if is_live && !self.intents().any(is_its_split) {
            self.apply_cluster(&ClusterCommand::Split { vgroup: sealed }, now_ns);
        }
    }

    /// Takes over the super tables that vnodes hold in a later version than this state. Their rows would be deleted
    /// otherwise.
    pub fn adopt_stables(&mut self, mut held: Vec<(DatabaseId, Arc<StableInfo>)>) {
        let first_unknown = self.counters.stable;
        let pending = self.intents().filter(|intent| !intent.undo).flat_map(|intent| intent.kind.stables());
        let pending: BTreeSet<_> = pending.map(|stable| stable.uid).cold_collect();
        held.cold_sort_by_key(|(_, stable)| (stable.uid, stable.schema.version));
        for (database, stable) in held {
            let known = self.catalog.database_by_id(database).and_then(|d| d.stable_by_uid(stable.uid));
            let is_altered = known.is_some_and(|known| known.schema.version < stable.schema.version);
            let is_creating = known.is_none() && pending.contains(&stable.uid);
            if !is_altered && !is_creating && stable.uid.counter() < first_unknown {
                continue;
            }
            if stable.uid.counter() >= first_unknown {
                self.note_exact_stable(database, stable.uid);
            }
            self.counters.stable = self.counters.stable.max(stable.uid.counter() + 1);
            // The other vnodes get the definition when they are opened.
            self.intents.retain(|_, intent| intent.kind.stable_uids().all(|uid| uid != stable.uid));
            self.finish_stable(database, &StableDdl::Create(stable));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::{ColumnSpec, StableChange};
    use crate::state::cluster_tests::{database_spec, stable_spec};
    use crate::state::{Command, ROOT};

    fn begin(state: &mut MnodeState, command: &Command) {
        state.check(command).unwrap();
        state.apply(state.applied().next(), command, 5);
    }

    fn finish_all(state: &mut MnodeState) {
        while let Some(id) = state.intents.keys().next().copied() {
            begin(state, &Command::FinishIntent { id });
        }
    }

    /// The database `d` with vgroups 2 and 3.
    fn new_state() -> MnodeState {
        let mut state = MnodeState::default();
        begin(&mut state, &Command::Bootstrap { root_hash: "h".into() });
        begin(
            &mut state,
            &Command::CreateDatabase { by: ROOT.into(), spec: database_spec("d", 2, 1), replicas: vec![] },
        );
        finish_all(&mut state);
        state
    }

    /// The lost vgroups with their replacements, and the live vgroups once all statements have finished.
    fn keep(mut state: MnodeState, present: &[u32]) -> (Vec<(u32, Option<u32>)>, Vec<u32>) {
        let lost = state.keep_vgroups(&present.iter().copied().map(VgroupId).collect(), 9);
        finish_all(&mut state);
        let live =
            state.catalog().database("d").unwrap().info.vgroups.iter().map(|vgroup| vgroup.0).collect();
        (lost.iter().map(|lost| (lost.vgroup.0, lost.replacement.map(|new| new.0))).collect(), live)
    }

    #[test]
    fn a_split_is_finished_repeated_or_cancelled_by_what_has_survived() {
        let mut state = new_state();
        assert_eq!(keep(state.clone(), &[3]), (vec![(2, Some(4))], vec![3, 4]));
        state.resume_split(VgroupId(2), 9);
        state.resume_split(VgroupId(2), 9);
        assert_eq!(keep(state.clone(), &[2, 3]), (vec![], vec![3, 4, 5]));
        assert_eq!(keep(state.clone(), &[2, 3, 4]), (vec![(5, Some(6))], vec![3, 4, 6]));
        assert_eq!(keep(state.clone(), &[3, 4, 5]), (vec![(2, None)], vec![3, 4, 5]));
        assert_eq!(keep(state, &[3]), (vec![(2, Some(6))], vec![3, 6]));
    }

    #[test]
    fn super_tables_that_only_the_vnodes_know_are_adopted_and_dropped_ones_are_not() {
        let (by, database, name) = (|| ROOT.to_owned(), || "d".to_owned(), || "m".to_owned());
        let change = StableChange::AddColumn(ColumnSpec::new("w", model::DataType::Int));
        let mut state = new_state();
        let (mut behind, mut held) = (vec![state.clone()], Vec::new());
        for command in [
            Command::CreateStable { by: by(), spec: stable_spec(), has_exact_names: true },
            Command::AlterStable { by: by(), database: database(), name: name(), change },
        ] {
            begin(&mut state, &command);
            behind.push(state.clone());
            finish_all(&mut state);
            behind.push(state.clone());
            let database = state.catalog().database("d").unwrap();
            held.insert(0, (database.info.id, Arc::clone(database.stable("m").unwrap())));
        }
        for mut recovered in behind {
            recovered.adopt_stables(held.clone());
            finish_all(&mut recovered);
            assert_eq!(
                (recovered.catalog(), recovered.counters.stable),
                (state.catalog(), state.counters.stable)
            );
        }
        begin(
            &mut state,
            &Command::DropStable { by: by(), database: database(), name: name(), if_exists: false },
        );
        state.adopt_stables(held);
        assert!(state.catalog().stable("d", "m").is_err());
    }
}
