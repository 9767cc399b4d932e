//! Databases, super tables, views and topics: what statements look names up in. Copied on write, so that a reader's snapshot
//! costs one reference count and never blocks a change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::{Code, DatabaseId, DatabaseInfo, Error, Result, StableInfo, TableUid, TopicId, VgroupId};

use super::stable_map::Stables;
use super::views::View;
use crate::vnode_control::TopicInfo;

/// A database with its super tables and views.
#[derive(Clone, Debug, PartialEq)]
pub struct Database {
    /// Options and vgroups.
    pub info: Arc<DatabaseInfo>,
    /// Who made it: owns it.
    pub creator: String,
    /// By name.
    pub stables: Stables,
    /// By name.
    pub views: BTreeMap<String, Arc<View>>,
    /// The first of its super tables that was created in format 10 or later. Uids ascend.
    pub first_exact_stable: Option<TableUid>,
    /// The super tables in which the name of a child may no longer stand for its tags.
    pub retagged: BTreeSet<TableUid>,
}

impl Database {
    /// The super table called `name`.
    ///
    /// # Errors
    /// 0x0362
    pub fn stable(&self, name: &str) -> Result<&Arc<StableInfo>> {
        self.stables.get(name).ok_or_else(|| Error::with(Code::StableNotExist, name))
    }

    /// The view called `name`.
    ///
    /// # Errors
    /// 0x04A1
    pub fn view(&self, name: &str) -> Result<&Arc<View>> {
        self.views.get(name).ok_or_else(|| {
            Error::with(Code::ViewNotExist, name).hint_case(name, self.views.keys().map(String::as_str))
        })
    }

    /// Checks that no view has the name that a new table or super table is to get.
    ///
    /// # Errors
    /// 0x266E
    pub fn check_no_view(&self, name: &str) -> Result<()> {
        if self.views.contains_key(name) { Err(Error::with(Code::ViewNameConflict, name)) } else { Ok(()) }
    }

    /// The super table with this uid.
    #[must_use]
    pub fn stable_by_uid(&self, uid: TableUid) -> Option<&Arc<StableInfo>> {
        self.stables.get_by_uid(uid)
    }

    /// Whether the super table dates from before format 10, when ingest stored different names under one folded name.
    #[must_use]
    pub fn folds_names(&self, stable: &StableInfo) -> bool {
        self.first_exact_stable.is_none_or(|first| stable.uid < first)
    }

    /// Checks that a super table of a name that none has may be added.
    pub(super) fn check_room_for_stable(&self, name: &str) -> Result<()> {
        self.check_no_view(name)?;
        if self.info.options.single_stable && !self.stables.is_empty() {
            return Err(Error::of(Code::SingleStableMode));
        }
        Ok(())
    }
}

/// Everything that has a name, at one moment.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Catalog {
    pub(super) databases: BTreeMap<String, Arc<Database>>,
    pub(super) topics: BTreeMap<TopicId, Arc<TopicInfo>>,
    pub(super) topic_names: BTreeMap<String, TopicId>,
}

impl Catalog {
    /// Every database, by name.
    pub fn databases(&self) -> impl Iterator<Item = &Arc<Database>> {
        self.databases.values()
    }

    /// The database called `name` (exact case).
    ///
    /// # Errors
    /// 0x0388
    pub fn database(&self, name: &str) -> Result<&Arc<Database>> {
        self.databases.get(name).ok_or_else(|| {
            let known = self.databases.keys().map(String::as_str);
            Error::with(Code::DatabaseNotExist, name).hint_case(name, known)
        })
    }

    /// The database with this id.
    #[must_use]
    pub fn database_by_id(&self, id: DatabaseId) -> Option<&Arc<Database>> {
        self.databases.values().find(|d| d.info.id == id)
    }

    /// The database that has this live or retired vgroup.
    #[must_use]
    pub fn database_of(&self, vgroup: VgroupId) -> Option<&Arc<Database>> {
        self.databases.values().find(|d| d.info.vgroups.contains(&vgroup) || d.info.is_retired(vgroup))
    }

    /// [`Self::database_of`] for a vgroup that a statement names.
    ///
    /// # Errors
    /// [`Code::VgroupNotExist`].
    pub fn vgroup_database(&self, vgroup: VgroupId) -> Result<&Arc<Database>> {
        self.database_of(vgroup).ok_or_else(|| {
            Error::with(Code::VgroupNotExist, format_args!("vgroup={vgroup}"))
                .hint("SHOW VGROUPS lists the vgroups of a database")
        })
    }

    /// The super table `database.name`.
    ///
    /// # Errors
    /// 0x0388, 0x0362
    pub fn stable(&self, database: &str, name: &str) -> Result<&Arc<StableInfo>> {
        self.database(database)?.stable(name)
    }

    /// Every topic, oldest first.
    pub fn topics(&self) -> impl Iterator<Item = &Arc<TopicInfo>> {
        self.topics.values()
    }

    /// The topic called `name` (exact case).
    ///
    /// # Errors
    /// 0x03E1
    pub fn topic(&self, name: &str) -> Result<&Arc<TopicInfo>> {
        self.topic_names
            .get(name)
            .and_then(|id| self.topics.get(id))
            .ok_or_else(|| Error::with(Code::TopicNotExist, name))
    }

    /// The topic with this id.
    #[must_use]
    pub fn topic_by_id(&self, id: TopicId) -> Option<&Arc<TopicInfo>> {
        self.topics.get(&id)
    }

    /// Vgroups that take part in the topic: the retired ones of its database, oldest first, then the live ones.
    #[must_use]
    pub fn topic_vgroups(&self, id: TopicId) -> Vec<VgroupId> {
        let database = self.topics.get(&id).and_then(|t| self.database_by_id(t.database));
        database.map_or_else(Vec::new, |d| d.info.log_vgroups())
    }

    /// Topics over a database.
    pub fn topics_of(&self, database: DatabaseId) -> impl Iterator<Item = &Arc<TopicInfo>> {
        self.topics.values().filter(move |t| t.database == database)
    }

    pub(super) fn put_database(&mut self, database: Database) {
        self.databases.insert(database.info.name.clone(), Arc::new(database));
    }

    pub(super) fn remove_database(&mut self, id: DatabaseId) {
        self.databases.retain(|_, d| d.info.id != id);
    }

    /// Changes a database in place; one that is gone is not missed.
    pub(super) fn edit_database(&mut self, id: DatabaseId, edit: impl FnOnce(&mut Database)) {
        if let Some(database) = self.databases.values_mut().find(|d| d.info.id == id) {
            edit(Arc::make_mut(database));
        }
    }

    /// Makes `to` the owner of all that `from` owned.
    pub(super) fn hand_over(&mut self, from: &str, to: &str) {
        for database in self.databases.values_mut().filter(|database| database.creator == from) {
            to.clone_into(&mut Arc::make_mut(database).creator);
        }
        for database in self.databases.values_mut() {
            if database.views.values().any(|view| view.creator == from) {
                let views = Arc::make_mut(database).views.values_mut().filter(|view| view.creator == from);
                views.for_each(|view| to.clone_into(&mut Arc::make_mut(view).creator));
            }
        }
        for topic in self.topics.values_mut().filter(|topic| topic.creator == from) {
            to.clone_into(&mut Arc::make_mut(topic).creator);
        }
    }

    pub(super) fn put_topic(&mut self, topic: Arc<TopicInfo>) {
        self.topic_names.insert(topic.name.clone(), topic.id);
        self.topics.insert(topic.id, topic);
    }

    pub(super) fn remove_topic(&mut self, id: TopicId) {
        self.topics.remove(&id);
        self.topic_names.retain(|_, i| *i != id);
    }
}
