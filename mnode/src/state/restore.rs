//! Turns the state in a backup into that of a new single node.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::integration::{Direction, StartOffset};
use model::{ClusterLevel, DatabaseInfo, Epoch, Version, VgroupId};

use super::{Cluster, IntentKind, MnodeState, ROOT, RaisedDatabase, SweepToken};

/// The time of the restore that made this server. It is stored with the settings, but cannot be shown or set.
const RESTORED_NS: &str = "restoredNs";
/// Versions, and with them epochs, that the original may have issued after the backup.
const VERSION_GAP: u64 = 1 << 24;
/// A vgroup whose clock was behind the mnode's may hold super tables and topics that this state does not know. Their ids
/// are skipped, so the vgroup drops them when it is opened.
const ID_GAP: u64 = 1_000;
/// From this vgroup id on, table uids are negative when they are shown as `BIGINT`.
const SIGNED_VGROUP_END: u32 = 1 << 23;
/// The fewest vgroup ids that a restore skips.
const VGROUP_GAP_MIN: u32 = 1_024;

/// What a restore has changed that the user must know about.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestoreChanges {
    /// The integrations that it has disabled.
    pub integrations: Vec<String>,
    /// The sources that it has disabled.
    pub sources: Vec<String>,
    /// The rule chains with nodes that call other systems.
    pub outbound_chains: Vec<String>,
    /// The queues that it has disabled because of those chains.
    pub queues: Vec<String>,
    /// The databases that had several replicas.
    pub replicated_databases: Vec<String>,
    /// The databases that had the durability of an earlier release's defaults.
    pub raised_databases: Vec<RaisedDatabase>,
}

impl MnodeState {
    /// When this server or cluster was created or restored. It serves as its identity.
    #[must_use]
    pub fn origin_ns(&self) -> i64 {
        let created_ns = || self.users.get(ROOT).map_or(0, |root| root.create_time_ns);
        self.restored_ns().unwrap_or_else(created_ns)
    }

    /// When it was last restored or recovered.
    pub(super) fn restored_ns(&self) -> Option<i64> {
        self.settings.get(RESTORED_NS).copied()
    }

    /// The version at which the log of a server that is restored from this state begins.
    pub(crate) const fn restored_version(&self) -> Version {
        Version(self.applied.0.saturating_add(VERSION_GAP))
    }

    /// `ends` has the version after each vgroup's last restored record.
    pub(crate) fn restore(&mut self, ends: &BTreeMap<VgroupId, Version>, now_ns: i64) -> RestoreChanges {
        self.applied = self.restored_version();
        self.metadata_version = self.applied;
        self.settings.insert(RESTORED_NS.to_owned(), now_ns);
        // The new origin has objects of its own in the cold store, and no sweep has seen them.
        self.sweep_token = SweepToken::default();
        self.counters.stable = self.counters.stable.saturating_add(ID_GAP);
        self.counters.topic = self.counters.topic.saturating_add(ID_GAP);
        self.counters.vgroup = next_vgroup_after_restore(self.counters.vgroup, now_ns);
        self.remove_consumers();
        self.recompute_streams();
        self.limit_stream_offsets(ends);
        // The restored checkpoints of the alerts can be older.
        self.alert_offsets.clear();
        let (outbound_chains, queues) = self.restore_rules(ends);
        let raised_databases = self.databases_to_raise();
        self.raise_durability(ClusterLevel::NEWEST);
        RestoreChanges {
            raised_databases,
            integrations: self.disable_integrations(Direction::Sink, ends, now_ns),
            sources: self.disable_integrations(Direction::Source, ends, now_ns),
            outbound_chains,
            queues,
            replicated_databases: self.leave_cluster(),
        }
    }

    fn remove_consumers(&mut self) {
        self.consumers.clear();
        self.remove_kafka_members();
        for group in self.groups.values_mut() {
            group.epoch = Epoch(self.applied.0);
            group.members.clear();
            group.pending = None;
            for owner in group.owners.values_mut() {
                (owner.consumer, owner.epoch, owner.settled) = (None, group.epoch, true);
            }
        }
    }

    /// Returns the names of those that were enabled.
    fn disable_integrations(
        &mut self,
        direction: Direction,
        ends: &BTreeMap<VgroupId, Version>,
        now_ns: i64,
    ) -> Vec<String> {
        let (mut names, now_ms) = (Vec::new(), now_ns.div_euclid(1_000_000));
        let selected = self.integrations.iter_mut().filter(|found| found.direction() == direction);
        for integration in selected.map(Arc::make_mut) {
            if let Some(inbound) = &mut integration.inbound {
                inbound.origin_ns = now_ns;
            }
            // The time is also set for those that were disabled, so that the cleanup leaves their backlog for now.
            if integration.disabled_ms.replace(now_ms).is_none() {
                names.push(integration.name.clone());
            }
            integration.revision = integration.revision.saturating_add(1);
            limit_starts(&mut integration.start, ends);
        }
        names
    }

    /// Returns the chains that call other systems, and the queues that it disables. That is all queues or none, because the
    /// log of any queue can hold a message that continues in any chain.
    fn restore_rules(&mut self, ends: &BTreeMap<VgroupId, Version>) -> (Vec<String>, Vec<String>) {
        let Some(rules) = &mut self.rules else { return Default::default() };
        let catalog = Arc::make_mut(&mut Arc::make_mut(rules).catalog);
        catalog.revision = catalog.revision.saturating_add(1);
        let outbound = catalog.chains.iter().filter(|chain| chain.calls_other_systems());
        let chains = Vec::from_iter(outbound.map(|chain| chain.name.clone()));
        let mut queues = Vec::new();
        for queue in catalog.queues.iter_mut().map(Arc::make_mut) {
            limit_starts(&mut queue.start, ends);
            if !chains.is_empty() && !std::mem::replace(&mut queue.settings.is_disabled, true) {
                queues.push(queue.name.clone());
            }
        }
        (chains, queues)
    }

    /// Puts every vgroup on dnode 1 alone. Returns the databases that had more replicas.
    fn leave_cluster(&mut self) -> Vec<String> {
        // A surviving vnode can be ahead of this state, and hold what only the newest level has.
        self.cluster = Cluster { level: Some(ClusterLevel::NEWEST), ..Cluster::default() };
        Arc::make_mut(&mut self.kafka).addresses.clear();
        let unreplicate = |database: &mut Arc<DatabaseInfo>| Arc::make_mut(database).options.replica = 1;
        for intent in self.intents.values_mut() {
            if let IntentKind::CreateDatabase { database, .. } | IntentKind::AlterDatabase { database } =
                &mut intent.kind
            {
                unreplicate(database);
            }
        }
        let databases = self.catalog.databases().map(|database| Arc::clone(&database.info));
        let replicated = Vec::from_iter(databases.filter(|database| database.options.replica > 1));
        for database in &replicated {
            self.catalog_mut().edit_database(database.id, |database| unreplicate(&mut database.info));
        }
        replicated.iter().map(|database| database.name.clone()).collect()
    }
}

/// Skips the ids that the original may have issued after the backup. A new vgroup starts at version 0, so under such an id
/// it would accept a stored position of the original, and the reader would skip rows.
///
/// Ids have only 24 bits, so the gap shrinks with the ids that are left. The clock adds up to one more gap, which makes it
/// unlikely that two restores of one backup issue the same ids.
fn next_vgroup_after_restore(next: u32, now_ns: i64) -> u32 {
    let gap = (SIGNED_VGROUP_END.saturating_sub(next) / 128).max(VGROUP_GAP_MIN);
    let spread = now_ns.div_euclid(1_000_000).rem_euclid(i64::from(gap));
    next.saturating_add(gap).saturating_add(u32::try_from(spread).unwrap_or(gap))
}

/// The metadata is copied after the vgroups, and can name versions that they lack.
fn limit_starts(starts: &mut [StartOffset], ends: &BTreeMap<VgroupId, Version>) {
    for start in starts {
        start.version = ends.get(&start.vgroup).map_or(start.version, |end| start.version.min(end.0));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_NS: i64 = 1_800_000_000_000_000_000;

    #[test]
    fn restores_of_one_backup_skip_the_vgroup_ids_of_the_original_and_of_each_other() {
        let next_after = |seconds: i64| {
            let mut state = MnodeState::default();
            state.restore(&BTreeMap::new(), NOW_NS + seconds * 1_000_000_000);
            state.counters.vgroup
        };
        let mut firsts = [0, 1, 60, 3_600, 86_400].map(next_after);
        assert_eq!(firsts[0], next_after(0));
        firsts.sort_unstable();
        assert!(firsts[0] > 65_000, "{firsts:?}");
        assert!(firsts.is_sorted_by(|earlier, later| earlier + 100 < *later), "{firsts:?}");
    }

    #[test]
    fn a_chain_of_restores_leaves_vgroup_ids_whatever_the_clock_says() {
        for now_ns in [i64::MIN, -1, 0, NOW_NS, i64::MAX] {
            let mut state = MnodeState::default();
            for _ in 0..1_000 {
                let before = state.counters.vgroup;
                state.restore(&BTreeMap::new(), now_ns);
                assert!(state.counters.vgroup >= before + VGROUP_GAP_MIN);
            }
            state.check_vgroup_ids(1_000_000).unwrap();
        }
    }
}
