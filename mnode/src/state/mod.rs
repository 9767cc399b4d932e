//! The replicated state and its one way to change: [`MnodeState::apply`]. No clock, no chance, no disk, and nothing but
//! ordered maps: the same commands give the same state on every node and at every replay.

mod alerts;
mod alter;
mod catalog;
mod changes;
mod cluster;
mod command;
mod consumer;
mod continuous;
mod databases;
mod documents;
mod durability;
mod extend;
mod format;
mod grant_list;
mod group;
mod idle_groups;
mod integrations;
mod intent;
mod kafka;
mod kafka_generations;
mod leases;
mod metadata;
mod mqtt;
mod mqtt_sessions;
mod privileges;
mod recover;
mod replay;
mod restore;
mod rights;
mod rules;
mod saved_copies;
mod service_readers;
pub mod settings;
mod stable_map;
mod stables;
mod streams;
mod subscribe;
mod sweep_token;
mod switch;
mod table_grants;
mod table_keeps;
#[cfg(test)]
mod tests;
mod tokens;
mod topics;
mod user;
mod user_map;
mod users;
mod views;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::integration::{Integration, IntegrationId};
use model::{ConsumerId, Error, Result, TopicId, Version};

pub use alerts::AlertOffsets;
pub use catalog::{Catalog, Database};
pub use changes::{ChangeId, Identified};
pub(crate) use cluster::LeaderBalance;
#[cfg(test)]
pub(crate) use cluster::tests as cluster_tests;
pub(crate) use cluster::{Cluster, MNODES_DEFAULT, unknown_dnode};
pub use cluster::{ClusterCommand, Dnode, Move, Placement};
pub use command::{Command, Rebalance};
pub use consumer::{Consumer, ConsumerState};
pub use continuous::{ContinuousChange, ContinuousQuery, ContinuousStatus, ContinuousStatuses, MissedRange};
pub use documents::{DocumentChange, Documents};
pub use durability::RaisedDatabase;
pub(crate) use format::Snapshot;
pub use group::{Group, GroupKey, Owner, Pending, Place, ReportedOffset, Settled};
pub use integrations::IntegrationChange;
#[cfg(test)]
pub(crate) use integrations::tests as integration_tests;
pub use intent::{Intent, IntentKind};
pub use kafka::{KafkaAddress, KafkaCatalog, KafkaChange, KafkaMapping, KafkaPartition, KafkaPartitionState};
pub use kafka_generations::{KafkaGeneration, KafkaGenerationMember, KafkaProtocol};
pub use metadata::Metadata;
pub use mqtt::{
    MqttAccess, MqttCatalog, MqttChange, MqttDevice, MqttFormat, MqttGrant, MqttGrantee, MqttGrants,
    MqttMapping,
};
pub use mqtt_sessions::{
    MqttAppliedBatch, MqttOwner, MqttSession, MqttSessionBatch, MqttSessionChange, MqttSessionId,
    MqttSessionKey, MqttSessionOutcome, MqttSessions, MqttSubscribe, MqttSubscription,
};
pub use privileges::Privileges;
pub use recover::LostVgroup;
pub use restore::RestoreChanges;
pub use rules::{CHAINS_BYTES_MAX, QueueChange, RootChain, RuleChange};
pub use saved_copies::{
    BlockCopies, CopiesAction, CopiesChange, DeletedRange, DroppedTable, SavedCopies, SavedCopy, Undo,
};
pub use stable_map::Stables;
pub use streams::{StreamChange, StreamReplacement};
pub use sweep_token::SweepToken;
pub use table_grants::{TableGrantAction, TableGrantChange};
pub use tokens::{Token, TokenOptions, TokenSpec};
pub use user::{ROOT, User};
pub use views::{View, ViewDefinition, ViewSource, ViewSpec};

/// What applying a command brought about; the shell acts on it.
#[derive(Clone, Debug)]
pub enum Event {
    /// The command no longer fits the state: nothing was changed.
    Refused(Error),
    /// Nothing had to be changed: IF NOT EXISTS, IF EXISTS, unsubscribe of an unknown consumer.
    Unchanged,
    /// An earlier attempt has applied this change: nothing was changed.
    Repeated {
        /// Whether that attempt had nothing to change.
        is_unchanged: bool,
        /// The statement for the vgroups that it logged.
        intent: Option<u64>,
    },
    /// The catalog, the streams, the integrations, the queues and rule chains, the Kafka catalog, the documents, the
    /// continuous queries, the saved copies, the dnodes or the placement changed.
    Catalog,
    /// Users, their privileges, their tokens or the MQTT catalog changed.
    Users,
    /// Settings changed.
    Settings,
    /// A statement for the vgroups was logged, or turned to be taken back.
    Intent(u64),
    /// A statement for the vgroups came to its end.
    IntentDone {
        /// Which.
        id: u64,
        /// Whether it was taken back.
        undone: bool,
    },
    /// A subscribe request was accepted: the consumer is alive.
    Subscribed(ConsumerId),
    /// Look whether groups need a rebalance.
    Membership,
    /// A group has a pending assignment to be told to the vgroups.
    Pending(GroupKey),
    /// These have a new assignment, or are about to lose a part of theirs.
    Assigned(BTreeSet<ConsumerId>),
    /// These are no longer known.
    Gone(BTreeSet<ConsumerId>),
    /// These are being removed by force, with what each is told of it. Their [`Gone`](Self::Gone) follows.
    Dropped(BTreeMap<ConsumerId, RemovalReason>),
}

/// What a consumer that was removed is told.
#[derive(Clone, Debug)]
pub struct RemovalReason {
    /// Whose it was: nobody else is told.
    pub user: String,
    /// 0x03E6 with its cause.
    pub error: Error,
}

/// The next number of each kind. A number that was given out is not given again, whatever becomes of its bearer.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Counters {
    database: u32,
    vgroup: u32,
    stable: u64,
    topic: u64,
    intent: u64,
}

/// Everything the metadata group agrees on.
#[derive(Clone, Debug, PartialEq)]
pub struct MnodeState {
    applied: Version,
    counters: Counters,
    settings: BTreeMap<String, i64>,
    users: user_map::Users,
    tokens: BTreeMap<String, Token>,
    catalog: Arc<Catalog>,
    intents: BTreeMap<u64, Intent>,
    groups: BTreeMap<GroupKey, Group>,
    consumers: BTreeMap<ConsumerId, Consumer>,
    cluster: Cluster,
    /// Stored, so that nodes that started from different snapshots agree on it.
    metadata_version: Version,
    /// In order of creation.
    integrations: Vec<Arc<Integration>>,
    /// The most recently dropped ones, oldest first. Their consumer groups cannot be created again.
    dropped_integrations: Vec<IntegrationId>,
    mqtt: Arc<MqttCatalog>,
    /// `None` until the default queues and rule chain are first changed.
    rules: Option<Arc<rules::Rules>>,
    streams: streams::Streams,
    changes: changes::Changes,
    mqtt_sessions: Arc<MqttSessions>,
    kafka: Arc<KafkaCatalog>,
    documents: Arc<Documents>,
    /// By topic. A dropped alert stays until the next of these is stored.
    alert_offsets: BTreeMap<TopicId, AlertOffsets>,
    /// The most recent groups that were removed for being empty, oldest first. Each can still be dropped once.
    removed_groups: Vec<GroupKey>,
    /// By the name of the group.
    kafka_generations: BTreeMap<String, Arc<KafkaGeneration>>,
    sweep_token: SweepToken,
    table_grants: grant_list::TableGrants,
    continuous: continuous::ContinuousQueries,
    saved_copies: Arc<SavedCopies>,
}

impl Default for MnodeState {
    fn default() -> Self {
        Self {
            applied: Version(0),
            // Vgroup 1 is the metadata group itself.
            counters: Counters { database: 1, vgroup: 2, stable: 1, topic: 1, intent: 1 },
            settings: BTreeMap::new(),
            users: user_map::Users::default(),
            tokens: BTreeMap::new(),
            catalog: Arc::default(),
            intents: BTreeMap::new(),
            groups: BTreeMap::new(),
            consumers: BTreeMap::new(),
            cluster: Cluster::default(),
            metadata_version: Version(0),
            integrations: Vec::new(),
            dropped_integrations: Vec::new(),
            mqtt: Arc::default(),
            rules: None,
            streams: streams::Streams::default(),
            changes: changes::Changes::default(),
            mqtt_sessions: Arc::default(),
            kafka: Arc::default(),
            documents: Arc::default(),
            alert_offsets: BTreeMap::new(),
            removed_groups: Vec::new(),
            kafka_generations: BTreeMap::new(),
            sweep_token: SweepToken::default(),
            table_grants: grant_list::TableGrants::default(),
            continuous: continuous::ContinuousQueries::default(),
            saved_copies: Arc::default(),
        }
    }
}

impl MnodeState {
    /// Whether a super table ever got this uid.
    pub(crate) fn has_issued_stable(&self, uid: model::TableUid) -> bool {
        uid.counter() < self.counters.stable
    }

    /// Whether a topic ever got this id.
    pub(crate) const fn has_issued_topic(&self, id: TopicId) -> bool {
        id.0 < self.counters.topic
    }

    /// The last command applied.
    #[must_use]
    pub const fn applied(&self) -> Version {
        self.applied
    }

    /// The last command that changed what [`Metadata`] shows.
    #[must_use]
    pub const fn metadata_version(&self) -> Version {
        self.metadata_version
    }

    /// Databases, super tables and topics as they are now.
    #[must_use]
    pub const fn catalog(&self) -> &Arc<Catalog> {
        &self.catalog
    }

    fn catalog_mut(&mut self) -> &mut Catalog {
        Arc::make_mut(&mut self.catalog)
    }

    /// Whether `command` would be carried out, its checks in the order in which users see their errors.
    ///
    /// # Errors
    /// The code of the first check that fails.
    pub fn check(&self, command: &Command) -> Result<()> {
        match command {
            Command::Bootstrap { .. }
            | Command::Expire { .. }
            | Command::Delete { .. }
            | Command::StoreKafkaGeneration { .. }
            | Command::StoreContinuousStatuses { .. }
            | Command::CheckpointAlerts { .. } => Ok(()),
            Command::Set { by, name, value } => self.check_set(by, name, *value),
            Command::CreateUser { .. }
            | Command::AlterUser { .. }
            | Command::DropUser { .. }
            | Command::Grant { .. }
            | Command::Revoke { .. } => self.check_user(command),
            Command::TableGrant { by, change } => self.check_table_grant(by, change),
            Command::CreateToken { by, spec } => self.check_create_token(by, spec),
            Command::AlterToken { by, name, options } => {
                self.visible_token(by, name).and_then(|_| options.check())
            }
            Command::DropToken { if_exists: true, .. } => Ok(()),
            Command::DropToken { by, name, .. } => self.visible_token(by, name).map(drop),
            Command::CreateDatabase { by, spec, replicas } => {
                self.check_create_database(by, spec)?;
                self.check_database_placement(spec, replicas)
            }
            Command::AlterDatabase { by, name, changes } => self.check_alter_database(by, name, changes),
            Command::DropDatabase { by, name, if_exists } => self
                .check_drop_database(by, name, *if_exists)
                .map_err(|error| self.with_log_remedy(name, error)),
            Command::CreateStable { by, spec, .. } => self.check_create_stable(by, spec),
            Command::ExtendStables { by, database, tables } => {
                self.check_extend_stables(by, database, tables)
            }
            Command::AlterStable { by, database, name, change } => {
                self.check_alter_stable(by, database, name, change)?;
                self.check_database_has_no_queue(database)
            }
            Command::DropStable { by, database, name, if_exists } => self
                .check_drop_stable(by, database, name, *if_exists)
                .map_err(|error| self.with_log_remedy(database, error)),
            Command::MarkRetagged { by, database, .. } => self.writable_database(by, database).map(drop),
            Command::SetTableKeeps { by, database, changes } => self.check_table_keeps(by, database, changes),
            Command::CreateTopic { by, spec } => self.check_create_topic(by, spec),
            Command::ReloadTopic { by, spec } => self.check_reload_topic(by, spec),
            Command::DropTopic { by, spec } => self.check_drop_topic(by, spec),
            Command::DropAlert { by, topic, definition_version } => {
                self.check_drop_alert(by, *topic, *definition_version)
            }
            Command::DropGroup { by, spec } => self.check_drop_group(by, spec),
            Command::FinishIntent { id } => self.check_intent(*id, false),
            Command::UndoIntent { id } => self.check_intent(*id, true),
            Command::Subscribe { consumer, topics } => self.check_subscribe(consumer, topics),
            Command::Rebalance(rebalance) => self.check_rebalance(rebalance),
            Command::Activate { key, epoch, .. } => self.check_activate(key, *epoch),
            Command::RemoveGroups { database, vgroups, .. } => self.check_remove_groups(*database, vgroups),
            Command::Cluster(command) => self.check_cluster(command),
            Command::Integration { by, change } => self.check_integration(by, change),
            Command::Mqtt { by, change } => self.check_mqtt(by, change),
            Command::Kafka { by, change } => self.check_kafka(by, change),
            Command::Document { by, change } => self.check_document(by, change),
            // Each change has its own outcome.
            Command::MqttSessions(_) => Ok(()),
            Command::Rules { by, change } => self.check_rules(by, change),
            Command::CreateView { by, spec } => self.check_create_view(by, spec),
            Command::DropView { by, database, name, if_exists } => {
                self.check_drop_view(by, database, name, *if_exists)
            }
            Command::Stream { by, change } => self.check_stream(by, change),
            Command::ReplaceStream { by, replacement } => self.check_replace_stream(by, replacement),
            Command::Continuous { by, change } => self.check_continuous(by, change),
            Command::SavedCopies(change) => self.check_saved_copies(change),
            Command::ClaimStream { id, from_epoch: epoch } | Command::CheckpointStream { id, epoch, .. } => {
                self.running_stream(*id, *epoch).map(drop)
            }
            Command::ReplaceSweepToken { expected, .. } => self.check_sweep_token(*expected),
            Command::Replicated(command) => self.check(command),
            Command::Identified(identified) => self.check_identified(identified),
        }
    }

    /// Carries out a command that the log agreed on. Total: what no longer fits is refused and changes nothing.
    pub fn apply(&mut self, version: Version, command: &Command, time_ns: i64) -> Vec<Event> {
        self.applied = version;
        // The proposer has checked too, but against an older state: several proposals may be in flight.
        if let Err(error) = self.check(command) {
            return vec![Event::Refused(error)];
        }
        let was_altering = self.is_altering_stable();
        let events = self.apply_checked(command, time_ns);
        if events.iter().any(|event| matches!(event, Event::Catalog | Event::Users | Event::Settings))
            || self.is_altering_stable() != was_altering
        {
            self.metadata_version = version;
        }
        events
    }

    fn apply_checked(&mut self, command: &Command, time_ns: i64) -> Vec<Event> {
        let (command, origin) = command.origin();
        match command {
            Command::Bootstrap { .. }
            | Command::CreateUser { .. }
            | Command::AlterUser { .. }
            | Command::DropUser { .. }
            | Command::Grant { .. }
            | Command::Revoke { .. } => self.apply_user(command, time_ns),
            Command::TableGrant { change, .. } => self.apply_table_grant(change),
            Command::CreateToken { spec, .. } => self.apply_create_token(spec, time_ns),
            Command::AlterToken { name, options, .. } => self.apply_alter_token(name, options, time_ns),
            Command::DropToken { by, name, .. } => self.apply_drop_token(by, name),
            Command::Set { name, value, .. } => {
                self.apply_set(name, *value);
                vec![Event::Settings]
            }
            Command::CreateDatabase { by, spec, replicas } => {
                self.apply_create_database(by, spec, replicas, time_ns)
            }
            Command::AlterDatabase { name, changes, .. } => self.apply_alter_database(name, changes, time_ns),
            Command::DropDatabase { by, name, .. } => self.apply_drop_database(by, name, time_ns),
            Command::CreateStable { spec, has_exact_names, .. } => {
                self.apply_create_stable(spec, *has_exact_names, origin, time_ns)
            }
            Command::ExtendStables { database, tables, .. } => {
                self.apply_extend_stables(database, tables, origin, time_ns)
            }
            Command::AlterStable { database, name, change, .. } => {
                self.apply_alter_stable(database, name, change, origin, time_ns)
            }
            Command::DropStable { database, name, .. } => {
                self.apply_drop_stable(database, name, origin, time_ns)
            }
            Command::MarkRetagged { database, stable, .. } => self.apply_mark_retagged(database, *stable),
            Command::SetTableKeeps { database, changes, .. } => {
                self.apply_table_keeps(database, changes, time_ns)
            }
            Command::CreateTopic { by, spec } => self.apply_create_topic(by, spec, time_ns),
            Command::ReloadTopic { by, spec } => self.apply_reload_topic(by, spec, time_ns),
            Command::DropTopic { by, spec } => self.apply_drop_topic(by, spec, time_ns),
            Command::DropAlert { by, topic, .. } => self.apply_drop_alert(by, *topic, time_ns),
            Command::DropGroup { by, spec } => self.apply_drop_group(by, spec, time_ns),
            Command::FinishIntent { id } => self.finish_intent(*id, time_ns),
            Command::UndoIntent { id } => self.undo_intent(*id),
            Command::Subscribe { consumer, topics } => self.apply_subscribe(consumer, topics, time_ns),
            Command::Expire { consumers } => self.apply_expire(consumers),
            Command::Delete { consumers } => self.apply_delete(consumers),
            Command::Rebalance(rebalance) => self.apply_rebalance(rebalance),
            Command::Activate { key, settled, .. } => self.apply_activate(key, settled, time_ns),
            Command::RemoveGroups { groups, .. } => self.apply_remove_groups(groups),
            Command::Cluster(command) => self.apply_cluster(command, time_ns),
            Command::Integration { by, change } => self.apply_integration(by, change, time_ns),
            Command::Mqtt { change, .. } => self.apply_mqtt(change, time_ns),
            Command::Kafka { change, .. } => self.apply_kafka(change, time_ns),
            Command::StoreKafkaGeneration { group, generation } => {
                self.apply_store_kafka_generation(group, generation)
            }
            Command::Document { by, change } => self.apply_document(by, change, time_ns),
            Command::MqttSessions(batch) => self.apply_mqtt_sessions(batch, time_ns),
            Command::Rules { by, change } => self.apply_rules(by, change, time_ns),
            Command::CreateView { by, spec } => self.apply_create_view(by, spec, time_ns),
            Command::DropView { database, name, .. } => self.apply_drop_view(database, name),
            Command::Stream { by, change } => self.apply_stream(by, change, time_ns),
            Command::ReplaceStream { replacement, .. } => self.apply_replace_stream(replacement),
            Command::Continuous { by, change } => self.apply_continuous(by, change, time_ns),
            Command::StoreContinuousStatuses { statuses } => self.apply_continuous_statuses(statuses),
            Command::SavedCopies(change) => self.apply_saved_copies(change),
            Command::ClaimStream { id, .. } => self.apply_claim_stream(*id),
            Command::CheckpointStream { id, progress, .. } => self.apply_checkpoint_stream(*id, progress),
            Command::CheckpointAlerts { offsets } => self.apply_checkpoint_alerts(offsets),
            Command::ReplaceSweepToken { next, .. } => self.apply_sweep_token(*next),
            Command::Identified(identified) => self.apply_identified(identified, time_ns),
            // The command itself is inside, and was taken out above.
            Command::Replicated(_) => Vec::new(),
        }
    }
}

#[cfg(test)]
impl MnodeState {
    pub(crate) fn remove_vgroup_for_test(&mut self, database: &str, vgroup: model::VgroupId) {
        let id = self.catalog.database(database).unwrap().info.id;
        self.catalog_mut().edit_database(id, |d| Arc::make_mut(&mut d.info).vgroups.retain(|v| *v != vgroup));
    }
}
