//! Statements that several vgroups must carry out: logged before the first vgroup hears of it, finished when the last
//! one has applied it, and found again after a crash in between.

use std::sync::Arc;

use model::{
    Code, DatabaseId, DatabaseInfo, Error, Origin, Result, SchemaVersion, StableInfo, TableUid, TopicId,
    TypeCheck, VgroupId,
};

use super::{Event, GroupKey, MnodeState};
use crate::vnode_control::{StableDdl, TopicDdl};

/// A statement under way.
#[derive(Clone, Debug, PartialEq)]
pub struct Intent {
    /// Never reused.
    pub id: u64,
    /// The database concerned: one statement at a time.
    pub database: DatabaseId,
    /// What.
    pub kind: IntentKind,
    /// Whether it is being taken back.
    pub undo: bool,
    /// When it was logged, nanoseconds since the epoch.
    pub create_time_ns: i64,
}

/// What every vgroup of the database has to do.
#[derive(Clone, Debug, PartialEq)]
pub enum IntentKind {
    /// CREATE DATABASE. Not in the catalogue before it is finished.
    CreateDatabase {
        /// The new database.
        database: Arc<DatabaseInfo>,
        /// Who makes it.
        creator: String,
    },
    /// ALTER DATABASE.
    AlterDatabase {
        /// With the new options.
        database: Arc<DatabaseInfo>,
    },
    /// DROP DATABASE. No longer in the catalogue.
    DropDatabase {
        /// The old database.
        database: Arc<DatabaseInfo>,
    },
    /// CREATE, ALTER, DROP STABLE, or the schema change of a write.
    Stable(StableDdl),
    /// CREATE, RELOAD, DROP TOPIC.
    Topic(TopicDdl),
    /// DROP CONSUMER GROUP, or the removal of an integration's group.
    DropGroup {
        /// Which.
        key: GroupKey,
    },
    /// The same as `Stable`, brought by replication: the vgroups mark their records so.
    ReplicatedStable(StableDdl),
    /// SPLIT VGROUP. The children enter the catalog when it is finished.
    SplitVgroup {
        /// The vgroup that is sealed and then retired.
        parent: VgroupId,
        /// The vgroups that take over its tables.
        children: [VgroupId; 2],
    },
    /// DROP DNODE .. UNSAFE replaces a vgroup by an empty one.
    ReplaceVgroup {
        /// The vgroup whose data is lost.
        lost: VgroupId,
        /// Its replacement.
        vgroup: VgroupId,
    },
    /// Removes the files of vgroups that are no longer in the catalog. Other statements do not wait for it.
    DropVgroups {
        /// For SHOW TRANSACTIONS.
        database_name: String,
        /// The vgroups.
        vgroups: Vec<VgroupId>,
    },
}

impl IntentKind {
    /// The vgroups that it creates.
    pub(super) fn new_vgroups(&self) -> &[VgroupId] {
        match self {
            Self::CreateDatabase { database, .. } => &database.vgroups,
            Self::SplitVgroup { children, .. } => children,
            Self::ReplaceVgroup { vgroup, .. } => std::slice::from_ref(vgroup),
            _ => &[],
        }
    }

    /// Whether it only deletes what is no longer in use, so that other statements need not wait for it.
    fn is_cleanup(&self, state: &MnodeState) -> bool {
        match self {
            Self::DropVgroups { .. } => true,
            Self::DropGroup { key } => state.is_managed_group(&key.group),
            _ => false,
        }
    }

    const fn stable_ddl(&self) -> Option<&StableDdl> {
        match self {
            Self::Stable(ddl) | Self::ReplicatedStable(ddl) => Some(ddl),
            _ => None,
        }
    }

    /// The super tables that it creates or changes, as they are afterwards.
    pub(crate) fn stables(&self) -> impl Iterator<Item = &Arc<StableInfo>> {
        self.stable_ddl().into_iter().flat_map(StableDdl::stables)
    }

    /// Whether it may give an existing super table a new schema.
    pub(crate) fn alters_stable(&self) -> bool {
        self.stables().any(|stable| stable.schema.version > SchemaVersion(1))
    }

    /// The super tables that it creates, changes or drops.
    pub(crate) fn stable_uids(&self) -> impl Iterator<Item = TableUid> {
        let dropped = match self.stable_ddl() {
            Some(StableDdl::Drop { uid, .. }) => Some(*uid),
            _ => None,
        };
        self.stables().map(|stable| stable.uid).chain(dropped)
    }

    /// The topic that it changes.
    pub(crate) fn topic_id(&self) -> Option<TopicId> {
        match self {
            Self::Topic(TopicDdl::Create(topic) | TopicDdl::Reload(topic)) => Some(topic.id),
            Self::Topic(TopicDdl::Drop(id)) => Some(*id),
            _ => None,
        }
    }

    pub(super) const fn stable(ddl: StableDdl, origin: Origin) -> Self {
        match origin {
            Origin::Client => Self::Stable(ddl),
            Origin::Replication => Self::ReplicatedStable(ddl),
        }
    }
}

impl Intent {
    /// Whether it can be taken back. What removes or replaces something has already been seen and goes on to its end.
    #[must_use]
    pub fn can_undo(&self) -> bool {
        matches!(
            self.kind,
            IntentKind::CreateDatabase { .. }
                | IntentKind::ReplaceVgroup { .. }
                | IntentKind::Stable(StableDdl::Create(_))
                | IntentKind::ReplicatedStable(StableDdl::Create(_))
                | IntentKind::Topic(TopicDdl::Create(_))
        )
    }
}

impl MnodeState {
    /// Statements under way, oldest first.
    pub fn intents(&self) -> impl Iterator<Item = &Intent> {
        self.intents.values()
    }

    /// The statement with this number, while it is under way.
    #[must_use]
    pub fn intent(&self, id: u64) -> Option<&Intent> {
        self.intents.get(&id)
    }

    /// See [`Metadata::is_altering_stable`](super::Metadata::is_altering_stable).
    pub(super) fn is_altering_stable(&self) -> bool {
        self.intents().any(|intent| intent.kind.alters_stable()) && self.cluster.id.is_some()
    }

    /// The vgroups that an intent has to visit.
    #[must_use]
    pub fn intent_vgroups(&self, intent: &Intent) -> Vec<VgroupId> {
        let listed = self.catalog.database_by_id(intent.database).map(|database| &database.info);
        match &intent.kind {
            IntentKind::CreateDatabase { database, .. }
            | IntentKind::AlterDatabase { database }
            | IntentKind::DropDatabase { database } => database.log_vgroups(),
            // A retired vgroup takes no table changes.
            IntentKind::Stable(_) | IntentKind::ReplicatedStable(_) => {
                listed.map_or_else(Vec::new, |info| info.vgroups.clone())
            }
            IntentKind::Topic(_) | IntentKind::DropGroup { .. } => {
                listed.map_or_else(Vec::new, |info| info.log_vgroups())
            }
            IntentKind::SplitVgroup { parent: vgroup, .. } | IntentKind::ReplaceVgroup { vgroup, .. } => {
                vec![*vgroup]
            }
            IntentKind::DropVgroups { vgroups, .. } => vgroups.clone(),
        }
    }

    /// The changes of type in an intent that the stored values must allow.
    pub(crate) fn type_checks(&self, intent: &Intent) -> Vec<TypeCheck> {
        let database = self.catalog.database_by_id(intent.database);
        let check = |after: &Arc<StableInfo>| {
            TypeCheck::between(after.uid, &database?.stable_by_uid(after.uid)?.schema, &after.schema)
        };
        intent.kind.stables().filter_map(check).collect()
    }

    /// Whether the vgroup belongs to a database, including one that is being created or dropped.
    #[must_use]
    pub fn knows_vgroup(&self, vgroup: VgroupId) -> bool {
        self.catalog.database_of(vgroup).is_some()
            || self.intents().any(|intent| {
                intent.kind.new_vgroups().contains(&vgroup) || self.intent_vgroups(intent).contains(&vgroup)
            })
    }

    /// 0x03D3 while another statement is under way on this database.
    pub(super) fn check_free(&self, database: DatabaseId) -> Result<()> {
        if self.intents.values().any(|i| i.database == database && !i.kind.is_cleanup(self)) {
            return Err(Error::of(Code::Conflict));
        }
        Ok(())
    }

    pub(super) fn log_intent(&mut self, database: DatabaseId, kind: IntentKind, time_ns: i64) -> Vec<Event> {
        let id = self.counters.intent;
        self.counters.intent += 1;
        self.intents.insert(id, Intent { id, database, kind, undo: false, create_time_ns: time_ns });
        vec![Event::Intent(id)]
    }

    pub(super) fn check_intent(&self, id: u64, undo: bool) -> Result<()> {
        let intent = self.intents.get(&id).ok_or_else(|| stale("intent"))?;
        if undo && !intent.can_undo() && self.type_checks(intent).is_empty() {
            return Err(Error::internal("this statement cannot be rolled back"));
        }
        Ok(())
    }

    pub(super) fn finish_intent(&mut self, id: u64, time_ns: i64) -> Vec<Event> {
        let Some(intent) = self.intents.remove(&id) else { return Vec::new() };
        let mut events = vec![Event::IntentDone { id, undone: intent.undo }];
        if intent.undo {
            self.changes.roll_back(id);
            return events;
        }
        match intent.kind {
            IntentKind::CreateDatabase { database, creator } => {
                self.finish_create_database(database, creator)
            }
            IntentKind::AlterDatabase { database } => {
                self.note_keep_change(&database, time_ns);
                self.finish_alter_database(database);
            }
            IntentKind::Stable(ddl) | IntentKind::ReplicatedStable(ddl) => {
                self.finish_stable(intent.database, &ddl);
            }
            IntentKind::Topic(ddl) => events.extend(self.finish_topic(ddl)),
            IntentKind::SplitVgroup { parent, children } => {
                events.extend(self.finish_split(intent.database, parent, children, time_ns));
            }
            IntentKind::ReplaceVgroup { lost, vgroup } => {
                events.extend(self.finish_replace(intent.database, lost, vgroup, time_ns))
            }
            IntentKind::DropDatabase { .. }
            | IntentKind::DropGroup { .. }
            | IntentKind::DropVgroups { .. } => {}
        }
        events.push(Event::Catalog);
        events
    }

    pub(super) fn undo_intent(&mut self, id: u64) -> Vec<Event> {
        let Some(intent) = self.intents.get_mut(&id) else { return Vec::new() };
        intent.undo = true;
        let vgroups = intent.kind.new_vgroups().to_vec();
        if vgroups.is_empty() {
            return vec![Event::Intent(id)];
        }
        self.unplace(&vgroups);
        vec![Event::Intent(id), Event::Catalog]
    }
}

/// A command of the coordinator that came too late: what it rests on has changed. Never shown to a user.
pub(super) fn stale(what: &str) -> Error {
    Error::with(Code::Conflict, format_args!("stale {what}"))
}
