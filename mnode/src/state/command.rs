//! What may be asked of the metadata group. A command is the body of a log record; `format` defines its bytes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::stream::{StreamId, StreamProgress};
use model::{
    ConsumerId, DatabaseChange, DatabaseId, DnodeId, Epoch, KeepChange, NeededTable, Origin, TopicId,
    VgroupId,
};

use super::alerts::AlertOffsets;
use super::changes::Identified;
use super::cluster::ClusterCommand;
use super::continuous::{ContinuousChange, ContinuousStatuses};
use super::documents::DocumentChange;
use super::group::{GroupKey, Settled};
use super::integrations::IntegrationChange;
use super::kafka::KafkaChange;
use super::kafka_generations::KafkaGeneration;
use super::mqtt::MqttChange;
use super::mqtt_sessions::MqttSessionBatch;
use super::rules::RuleChange;
use super::streams::{StreamChange, StreamReplacement};
use super::sweep_token::SweepToken;
use super::table_grants::TableGrantChange;
use super::tokens::{TokenOptions, TokenSpec};
use super::views::ViewSpec;
use crate::rebalance::Assignment;
use crate::spec::{
    ConsumerSpec, DatabaseSpec, DropGroupSpec, DropTopicSpec, Grant, ReloadSpec, StableChange, StableSpec,
    TopicSpec,
};
use crate::vnode_control::IdleGroup;

/// A change of the metadata. `by` is the user that asks; commands without it are the coordinator's own.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs, reason = "the fields repeat the statement that the variant is named after")]
#[allow(clippy::large_enum_variant, reason = "few commands exist at a time")]
pub enum Command {
    /// Makes `root`; nothing if there are users already.
    Bootstrap { root_hash: String },
    /// ALTER ALL DNODES 'name' 'value'
    Set { by: String, name: String, value: i64 },
    /// CREATE USER, the password already hashed: hashing draws a salt, and applying must not draw anything.
    CreateUser { by: String, name: String, hash: String, sysinfo: bool, createdb: bool },
    /// ALTER USER: each part that is given.
    AlterUser {
        by: String,
        name: String,
        hash: Option<String>,
        enable: Option<bool>,
        sysinfo: Option<bool>,
        createdb: Option<bool>,
    },
    /// DROP USER
    DropUser { by: String, name: String, if_exists: bool },
    /// CREATE TOKEN
    CreateToken { by: String, spec: TokenSpec },
    /// ALTER TOKEN
    AlterToken { by: String, name: String, options: TokenOptions },
    /// DROP TOKEN
    DropToken { by: String, name: String, if_exists: bool },
    /// GRANT
    Grant { by: String, user: String, grant: Grant },
    /// REVOKE
    Revoke { by: String, user: String, grant: Grant },
    /// A change of the grants on tables.
    TableGrant { by: String, change: TableGrantChange },
    /// CREATE DATABASE, with the dnodes of each vgroup. If `replicas` is empty, all are on dnode 1.
    CreateDatabase { by: String, spec: DatabaseSpec, replicas: Vec<Vec<DnodeId>> },
    /// ALTER DATABASE: the changes in the order given.
    AlterDatabase { by: String, name: String, changes: Vec<DatabaseChange> },
    /// DROP DATABASE
    DropDatabase { by: String, name: String, if_exists: bool },
    /// CREATE STABLE. Records from before format 10 lack `has_exact_names`.
    CreateStable { by: String, spec: StableSpec, has_exact_names: bool },
    /// ALTER STABLE
    AlterStable { by: String, database: String, name: String, change: StableChange },
    /// KEEP of CREATE and ALTER of super tables and tables, and its removal after DROP TABLE.
    SetTableKeeps { by: String, database: String, changes: Vec<KeepChange> },
    /// Precedes the first change of a super table's tags in SQL.
    MarkRetagged { by: String, database: String, stable: model::TableUid },
    /// Creates and extends super tables for the rows of a write.
    ExtendStables { by: String, database: String, tables: Vec<NeededTable> },
    /// DROP STABLE
    DropStable { by: String, database: String, name: String, if_exists: bool },
    /// CREATE TOPIC
    CreateTopic { by: String, spec: TopicSpec },
    /// RELOAD TOPIC
    ReloadTopic { by: String, spec: ReloadSpec },
    /// DROP TOPIC
    DropTopic { by: String, spec: DropTopicSpec },
    /// Drops the topic of an alert that is being replaced, unless another statement has changed it.
    DropAlert { by: String, topic: TopicId, definition_version: u32 },
    /// DROP CONSUMER GROUP
    DropGroup { by: String, spec: DropGroupSpec },
    /// Every vgroup has applied the intent.
    FinishIntent { id: u64 },
    /// The intent cannot be carried out: what it did so far is to be taken back. CREATE only.
    UndoIntent { id: u64 },
    /// The whole new topic set of a consumer, by name; empty is unsubscribe.
    Subscribe { consumer: ConsumerSpec, topics: Vec<String> },
    /// These timed out: they lose their topics at the rebalance that follows. With the subscription that timed out: a
    /// consumer that has subscribed again meanwhile is alive.
    Expire { consumers: BTreeMap<ConsumerId, u64> },
    /// These hold nothing any more and are deleted.
    Delete { consumers: BTreeSet<ConsumerId> },
    /// Fixes the next assignment of a group. Its members learn it with `Activate`, after the vgroups did.
    Rebalance(Rebalance),
    /// The vgroups hold the pending assignment's owners: it is the assignment now.
    Activate {
        key: GroupKey,
        /// Of the pending assignment.
        epoch: Epoch,
        /// What was reported of the moved vgroups while they had their last owner.
        settled: BTreeMap<VgroupId, Settled>,
    },
    /// A command that replication brought: what it makes vgroups write is marked so. Of meaning for super tables.
    Replicated(Box<Command>),
    /// A change of dnodes or placement.
    Cluster(ClusterCommand),
    /// A change of an integration.
    Integration { by: String, change: IntegrationChange },
    /// A change of the MQTT catalog.
    Mqtt { by: String, change: MqttChange },
    /// Changes of persistent MQTT sessions.
    MqttSessions(MqttSessionBatch),
    /// A change of the Kafka catalog.
    Kafka { by: String, change: KafkaChange },
    /// A change of a dashboard or a saved query.
    Document { by: String, change: DocumentChange },
    /// A change of the queues or the rule chains.
    Rules { by: String, change: RuleChange },
    /// CREATE VIEW
    CreateView { by: String, spec: ViewSpec },
    /// DROP VIEW
    DropView { by: String, database: String, name: String, if_exists: bool },
    /// CREATE, DROP, PAUSE or RESUME STREAM
    Stream { by: String, change: StreamChange },
    /// CREATE OR REPLACE MATERIALIZED VIEW of a view that exists.
    ReplaceStream { by: String, replacement: StreamReplacement },
    /// Raises a stream's epoch by one, if it is still `from_epoch`.
    ClaimStream { id: StreamId, from_epoch: u64 },
    /// Stores a stream's progress, if its epoch is still `epoch`.
    CheckpointStream { id: StreamId, epoch: u64, progress: StreamProgress },
    /// CREATE or DROP CONTINUOUS QUERY
    Continuous { by: String, change: ContinuousChange },
    /// Replaces the statuses of some continuous queries.
    StoreContinuousStatuses { statuses: ContinuousStatuses },
    /// Changes the list of the copies that a transaction block has saved.
    SavedCopies(super::saved_copies::CopiesChange),
    /// Stores the offsets of alerts, by their topics.
    CheckpointAlerts { offsets: BTreeMap<TopicId, AlertOffsets> },
    /// A command that a node may send more than once. It is applied once.
    Identified(Box<Identified>),
    /// All `vgroups` of the database have forgotten these groups. Those that are still idle in that epoch are removed.
    RemoveGroups { database: DatabaseId, vgroups: Vec<VgroupId>, groups: Vec<IdleGroup> },
    /// Replaces the stored generation of a Kafka group.
    StoreKafkaGeneration { group: String, generation: Arc<KafkaGeneration> },
    /// Replaces the sweep token, if it is still `expected`.
    ReplaceSweepToken { expected: SweepToken, next: SweepToken },
}

/// The next assignment of a group, computed by the proposer: a log written by one release is replayed by a later one,
/// whose rebalance might choose otherwise than the Owner records that the vgroups hold.
#[derive(Clone, Debug, PartialEq)]
pub struct Rebalance {
    /// Whose.
    pub key: GroupKey,
    /// The group's latest epoch, pending or active, on which this rests. Another one: somebody was faster.
    pub from_epoch: Epoch,
    /// Members after it.
    pub members: BTreeSet<ConsumerId>,
    /// Owners after it. Vgroups of the database that are not in it cannot be reached and wait without owner.
    pub next: Assignment,
}

impl Rebalance {
    /// The topic.
    #[must_use]
    pub const fn topic(&self) -> TopicId {
        self.key.topic
    }
}

impl Command {
    /// The command as coming from `origin`.
    #[must_use]
    pub fn brought_by(self, origin: Origin) -> Self {
        match origin {
            Origin::Client => self,
            Origin::Replication => Self::Replicated(Box::new(self)),
        }
    }

    /// The command itself, and where it came from.
    pub(super) fn origin(&self) -> (&Self, Origin) {
        match self {
            Self::Replicated(command) => (command.origin().0, Origin::Replication),
            command => (command, Origin::Client),
        }
    }
}
