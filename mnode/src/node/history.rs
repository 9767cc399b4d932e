//! Recent changes of mnodes and of REPLICA, so that the leader's repairs do not undo an operator's statements.
//!
//! Every replica notes them as it applies the log, because DROP MNODE often changes the leader. They are not part of the
//! state, so a restart forgets those before the last checkpoint.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::{DatabaseChange, DnodeId};

use crate::state::{ClusterCommand, Command, MNODES_DEFAULT, MnodeState};

/// How long after DROP MNODE the operator can choose the successor with CREATE MNODE.
const SUCCESSOR_WAIT: Duration = Duration::from_secs(30);
/// How long after DROP MNODE that dnode is not promoted again.
const DROPPED_MNODE_WAIT: Duration = Duration::from_mins(10);
/// How long one of the server's databases keeps a REPLICA 1 that a statement has set, unless a dnode joins.
const LOWERED_REPLICA_WAIT: Duration = Duration::from_hours(1);

#[derive(Clone, Debug, Default)]
pub(super) struct History {
    /// When each lost its role, in nanoseconds since the epoch.
    dropped_mnodes: BTreeMap<DnodeId, i64>,
    /// The mnodes that the leader has added after the first three.
    replacements: BTreeSet<DnodeId>,
    /// When each database was given REPLICA 1.
    lowered: BTreeMap<String, i64>,
}

impl History {
    /// Call it before `command` is applied to `state`.
    pub(super) fn note(&mut self, state: &MnodeState, command: &Command, time_ns: i64) {
        let (change, is_statement) = match command {
            Command::Identified(identified) => (identified.command.as_deref(), true),
            command => (Some(command), false),
        };
        let is_accepted = || state.check(command).is_ok();
        match change {
            Some(Command::Cluster(ClusterCommand::DropMnode { dnode }))
                if state.mnodes_formed() && is_accepted() =>
            {
                self.dropped_mnodes.retain(|_, at_ns| is_within(DROPPED_MNODE_WAIT, *at_ns, time_ns));
                self.dropped_mnodes.insert(*dnode, time_ns);
                self.replacements.remove(dnode);
            }
            Some(Command::Cluster(ClusterCommand::AddMnodes { dnodes }))
                if state.mnodes_formed() && !is_statement && is_accepted() =>
            {
                self.replacements.extend(dnodes.iter().copied());
            }
            Some(Command::Cluster(ClusterCommand::Register { known: None, .. })) => self.lowered.clear(),
            // While a dnode is leaving, the leader lowers REPLICA too.
            Some(Command::AlterDatabase { name, changes, .. })
                if model::is_server_database(name)
                    && changes.contains(&DatabaseChange::Replica(1))
                    && state.dnodes().all(|dnode| !dnode.leaving)
                    && is_accepted() =>
            {
                self.lowered.retain(|_, at_ns| is_within(LOWERED_REPLICA_WAIT, *at_ns, time_ns));
                self.lowered.insert(name.clone(), time_ns);
            }
            _ => {}
        }
    }

    /// Those of the `available` dnodes that bring `mnodes` to three. Empty if they cannot: two mnodes fail more often
    /// than one.
    pub(super) fn mnodes_to_add(
        &self,
        mnodes: &[DnodeId],
        available: &[DnodeId],
        now_ns: i64,
    ) -> Vec<DnodeId> {
        if self.dropped_mnodes.values().any(|at_ns| is_within(SUCCESSOR_WAIT, *at_ns, now_ns)) {
            return Vec::new();
        }
        let was_dropped = |id: &DnodeId| {
            self.dropped_mnodes.get(id).is_some_and(|at_ns| is_within(DROPPED_MNODE_WAIT, *at_ns, now_ns))
        };
        let missing = MNODES_DEFAULT.saturating_sub(mnodes.len());
        let candidates = available.iter().copied().filter(|id| !mnodes.contains(id) && !was_dropped(id));
        let chosen = Vec::from_iter(candidates.take(missing));
        if chosen.len() == missing { chosen } else { Vec::new() }
    }

    /// Whether the leader has made `dnode` an mnode in place of a lost one.
    pub(super) fn is_replacement(&self, dnode: DnodeId) -> bool {
        self.replacements.contains(&dnode)
    }

    /// Whether the database must keep the REPLICA 1 that a statement has set.
    pub(super) fn is_lowered(&self, database: &str, now_ns: i64) -> bool {
        self.lowered.get(database).is_some_and(|at_ns| is_within(LOWERED_REPLICA_WAIT, *at_ns, now_ns))
    }
}

/// In either direction, so that a record from a wrong clock does not delay a repair for long.
fn is_within(wait: Duration, at_ns: i64, now_ns: i64) -> bool {
    Duration::from_nanos(now_ns.abs_diff(at_ns)) < wait
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::cluster_tests::ids;

    const SECOND_NS: i64 = 1_000_000_000;

    #[test]
    fn a_dropped_mnode_is_replaced_by_another_dnode_first_and_by_itself_much_later() {
        let history = History { dropped_mnodes: [(DnodeId(1), 0)].into(), ..History::default() };
        let added = |available: &[u32], second: i64| {
            history.mnodes_to_add(&ids(&[2, 3]), &ids(available), second * SECOND_NS)
        };
        assert_eq!([added(&[1, 2, 3, 4], 29), added(&[1, 2, 3, 4], 30)], [ids(&[]), ids(&[4])]);
        assert_eq!([added(&[1, 2, 3], 599), added(&[1, 2, 3], 600)], [ids(&[]), ids(&[1])]);
        assert_eq!(added(&[1, 2, 3], -86_400), ids(&[1]));
    }

    #[test]
    fn mnodes_are_added_only_to_make_three() {
        let added = |mnodes: &[u32], available: &[u32]| {
            History::default().mnodes_to_add(&ids(mnodes), &ids(available), 0)
        };
        assert_eq!(added(&[1], &[1, 2]), ids(&[]));
        assert_eq!(added(&[1], &[1, 2, 3, 4]), ids(&[2, 3]));
        assert_eq!(added(&[1, 2, 3], &[1, 2, 4]), ids(&[]));
    }

    #[test]
    fn a_lowered_replica_lasts_an_hour() {
        let history = History { lowered: [("_mqtt".to_owned(), 0)].into(), ..History::default() };
        assert!(history.is_lowered("_mqtt", 3_599 * SECOND_NS));
        assert!(!history.is_lowered("_mqtt", 3_600 * SECOND_NS) && !history.is_lowered("_ingest", 0));
    }
}
