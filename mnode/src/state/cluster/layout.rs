//! Changes of a database's set of vgroups: splitting one, replacing a lost one, and dropping a retired one.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::cold::ColdSort as _;
use model::{Code, DatabaseId, DatabaseInfo, DnodeId, Error, Result, VgroupId};

use crate::state::databases::VGROUPS_MAX;
use crate::state::intent::stale;
use crate::state::{Event, IntentKind, MnodeState};
use crate::vnode_control::FinalState;

impl MnodeState {
    pub(super) fn check_split(&self, vgroup: VgroupId) -> Result<()> {
        let database = &self.catalog.vgroup_database(vgroup)?.info;
        self.check_vgroup_ids(2)?;
        let after = database.split(vgroup, [0, 1].map(|n| VgroupId(self.counters.vgroup + n)))?;
        if after.vgroups.len() > VGROUPS_MAX as usize {
            let detail = format!("database {} has reached vgroups_max={VGROUPS_MAX}", database.name);
            return Err(
                Error::with(Code::InvalidPlacement, detail).hint("put new tables in another database")
            );
        }
        if database.log_vgroups().iter().any(|vgroup| self.move_of(*vgroup).is_some()) {
            let detail = format!("vgroups of database {} are being moved", database.name);
            return Err(Error::with(Code::Conflict, detail).hint("try again once SHOW TRANSACTIONS is empty"));
        }
        self.check_free(database.id)
    }

    pub(super) fn apply_split(&mut self, parent: VgroupId, time_ns: i64) -> Vec<Event> {
        let Some(database) = self.catalog.database_of(parent).map(|d| d.info.id) else { return Vec::new() };
        let children = [(); 2].map(|()| self.new_vgroup(self.replicas(parent).to_vec()));
        self.log_intent(database, IntentKind::SplitVgroup { parent, children }, time_ns)
    }

    pub(in crate::state) fn finish_split(
        &mut self,
        database: DatabaseId,
        parent: VgroupId,
        children: [VgroupId; 2],
        time_ns: i64,
    ) -> Vec<Event> {
        self.catalog_mut().edit_database(database, |database| {
            // This was checked when the split began, and nothing since has changed the parent's slots.
            if let Ok(after) = database.info.split(parent, children) {
                database.info = Arc::new(after);
            }
        });
        self.append_kafka_partitions(database, parent, &children);
        let mut events = self.announce_layout(database, time_ns);
        events.push(Event::Membership);
        events
    }

    /// Has every vnode of the database take over its layout, unless a pending ALTER DATABASE does that already.
    fn announce_layout(&mut self, id: DatabaseId, time_ns: i64) -> Vec<Event> {
        match self.catalog.database_by_id(id).map(|database| Arc::clone(&database.info)) {
            Some(database) if !self.is_altering(id) => {
                self.log_intent(id, IntentKind::AlterDatabase { database }, time_ns)
            }
            _ => Vec::new(),
        }
    }

    pub(crate) fn is_altering(&self, database: DatabaseId) -> bool {
        self.intents().any(|i| i.database == database && matches!(i.kind, IntentKind::AlterDatabase { .. }))
    }

    pub(super) fn check_lost(&self, dnode: DnodeId, lost: &BTreeMap<VgroupId, DnodeId>) -> Result<()> {
        self.check_vgroup_ids(u32::try_from(lost.len()).unwrap_or(u32::MAX))?;
        let placements = self.placements();
        for (vgroup, host) in lost {
            self.check_staying(*host)?;
            let is_there = placements.get(vgroup).is_some_and(|p| !p.creating && p.is_hosted_on(dnode));
            if !is_there || *host == dnode || self.is_being_replaced(*vgroup) {
                return Err(stale("placement"));
            }
        }
        Ok(())
    }

    pub(super) fn check_abandon(&self, vgroup: VgroupId, host: DnodeId) -> Result<()> {
        self.check_vgroup_ids(1)?;
        self.check_staying(host)?;
        let is_placed = self.placements().get(&vgroup).is_some_and(|placement| !placement.creating);
        if !is_placed || self.replicas(vgroup).len() != 1 || self.is_being_replaced(vgroup) {
            return Err(stale("placement"));
        }
        Ok(())
    }

    pub(crate) fn is_being_replaced(&self, vgroup: VgroupId) -> bool {
        self.intents().any(|i| matches!(i.kind, IntentKind::ReplaceVgroup { lost, .. } if lost == vgroup))
    }

    /// Gives up a vgroup whose data is lost. Its replacement gets a new id, so that no version or table uid is reused.
    pub(in crate::state) fn abandon_vgroup(
        &mut self,
        lost: VgroupId,
        host: DnodeId,
        time_ns: i64,
    ) -> Vec<Event> {
        let Some(database) = self.catalog.database_of(lost).map(|d| Arc::clone(&d.info)) else {
            return Vec::new();
        };
        if database.is_retired(lost) {
            return self.forget_retired(lost, None, time_ns);
        }
        let mut events = self.cancel_intents(
            &database,
            time_ns,
            |kind| matches!(kind, IntentKind::SplitVgroup { parent, .. } if *parent == lost),
        );
        let vgroup = self.new_vgroup(vec![host]);
        events.extend(self.log_intent(database.id, IntentKind::ReplaceVgroup { lost, vgroup }, time_ns));
        events
    }

    pub(in crate::state) fn finish_replace(
        &mut self,
        database: DatabaseId,
        lost: VgroupId,
        vgroup: VgroupId,
        time_ns: i64,
    ) -> Vec<Event> {
        self.append_kafka_partitions(database, lost, &[vgroup]);
        let mut events = self.remove_vgroup(lost, None, time_ns, |database| replaced(database, lost, vgroup));
        events.extend(self.announce_layout(database, time_ns));
        events
    }

    pub(super) fn check_forget_retired(&self, vgroup: VgroupId, drained: bool) -> Result<()> {
        let database = &self.catalog.vgroup_database(vgroup)?.info;
        let has_readers = self.catalog.topics_of(database.id).next().is_some()
            || self.streams().any(|stream| stream.progress.offsets.contains_key(&vgroup));
        let is_needed = !drained && has_readers;
        // Oldest first, so that the chain from a retired vgroup to its live descendants has no gap.
        if !database.is_retired(vgroup) || database.parent_of(vgroup).is_some() || is_needed {
            return Err(stale("retired vgroup"));
        }
        self.check_free(database.id)
    }

    pub(super) fn forget_retired(
        &mut self,
        vgroup: VgroupId,
        last: Option<&FinalState>,
        time_ns: i64,
    ) -> Vec<Event> {
        self.remove_vgroup(vgroup, last, time_ns, |database| {
            let mut after = database.clone();
            after.forget_retired(vgroup);
            after
        })
    }

    /// Switches to the layout `without` a vgroup, takes it from every consumer group, and has its files removed.
    fn remove_vgroup(
        &mut self,
        vgroup: VgroupId,
        last: Option<&FinalState>,
        time_ns: i64,
        without: impl FnOnce(&DatabaseInfo) -> DatabaseInfo,
    ) -> Vec<Event> {
        let Some(database) = self.catalog.database_of(vgroup) else { return Vec::new() };
        let after = Arc::new(without(&database.info));
        self.catalog_mut().edit_database(after.id, |database| database.info = Arc::clone(&after));
        self.end_kafka_partition(after.id, vgroup, last);
        for intent in self.intents.values_mut().filter(|intent| intent.database == after.id) {
            if let IntentKind::AlterDatabase { database } = &mut intent.kind {
                let options = database.options.clone();
                *database = Arc::new(DatabaseInfo { options, ..(*after).clone() });
            }
        }
        for group in self.groups.values_mut() {
            group.owners.remove(&vgroup);
            group.settled.remove(&vgroup);
            if let Some(pending) = &mut group.pending {
                pending.moved.remove(&vgroup);
                pending.next.owners.remove(&vgroup);
            }
        }
        let topics: Vec<_> = self.catalog.topics_of(after.id).map(|topic| topic.id).collect();
        let mut events = self.drop_vgroups(&after, vec![vgroup], time_ns);
        events.extend(topics.into_iter().flat_map(|topic| self.bump_members(topic)));
        events.push(Event::Membership);
        events
    }

    /// Removes the database's intents that `which` selects, and drops the vgroups that they were creating.
    pub(in crate::state) fn cancel_intents(
        &mut self,
        database: &DatabaseInfo,
        time_ns: i64,
        which: impl Fn(&IntentKind) -> bool,
    ) -> Vec<Event> {
        let mut unfinished = Vec::new();
        self.intents.retain(|_, intent| {
            let cancel = intent.database == database.id && which(&intent.kind);
            if cancel {
                unfinished.extend_from_slice(intent.kind.new_vgroups());
            }
            !cancel
        });
        if unfinished.is_empty() { Vec::new() } else { self.drop_vgroups(database, unfinished, time_ns) }
    }

    fn drop_vgroups(&mut self, database: &DatabaseInfo, vgroups: Vec<VgroupId>, time_ns: i64) -> Vec<Event> {
        self.unplace(&vgroups);
        let kind = IntentKind::DropVgroups { database_name: database.name.clone(), vgroups };
        self.log_intent(database.id, kind, time_ns)
    }

    fn new_vgroup(&mut self, replicas: Vec<DnodeId>) -> VgroupId {
        let vgroup = VgroupId(self.counters.vgroup);
        self.counters.vgroup += 1;
        self.place(vgroup, replicas);
        vgroup
    }
}

/// The layout in which `vgroup` has the hash slots of `lost`.
pub(super) fn replaced(database: &DatabaseInfo, lost: VgroupId, vgroup: VgroupId) -> DatabaseInfo {
    let mut after = database.clone();
    after.splits.slots = database.slots().to_vec();
    let children = after.splits.retired.iter_mut().flat_map(|retired| &mut retired.children);
    for id in after.vgroups.iter_mut().chain(&mut after.splits.slots).chain(children) {
        if *id == lost {
            *id = vgroup;
        }
    }
    after.vgroups.cold_sort();
    after
}
