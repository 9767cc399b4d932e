//! The metadata group: what exists (databases, super tables, views, topics, streams, integrations, MQTT devices and sessions, Kafka
//! partitions, dashboards, users, dnodes), where each vgroup is, who consumes what, and the statements that several vnodes must carry
//! out together.
//!
//! It parses no SQL (callers pass specs), reads no rows and serves no socket. Committed offsets belong to the vnodes.
//! `docs/decisions/0006-fencing-epoch.md` describes how the hand-over of a vgroup is fenced.
//!
//! # Layers
//!
//! Highest first. A module imports only modules that are named after it; a test reads this list and checks that.
//!
//! 1. `node`: [`Mnode`], the async shell with the Raft group and the driver task.
//! 2. `coordinator`, `registry`: the leader's volatile state. The coordinator tracks heartbeats, polls, progress,
//!    hand-overs and offline vgroups, and returns its decisions as commands. The registry of [`Executors`] places the
//!    integrations.
//! 3. `state`: [`MnodeState`], the replicated state. A [`Command`] is checked, committed and applied, and the same log
//!    always gives the same state.
//! 4. `rebalance`: [`rebalance()`], the pure function that computes every [`Assignment`].
//! 5. `vnode_control`, `spec`: the trait [`VnodeControl`], through which the mnode calls vnodes; the arguments of
//!    statements.

mod coordinator;
mod node;
mod rebalance;
mod registry;
mod spec;
mod state;
mod vnode_control;

pub use coordinator::{
    ConsumerAssignment, HandOver, Heartbeat, HeartbeatReply, OfflineVgroup, OwnerCommit, PlaceReport,
    TopicAssignment,
};
pub use node::{
    ConsumerRow, DEFAULT_PASSWORD, DdlOutcome, KafkaLease, KafkaMember, KafkaMembers, KafkaTerm, Listening,
    MissedDrops, Mnode, MnodeOptions, MnodeRestore, PasswordCost, PendingDdl, ServiceReaders, SettingRow,
    StoredKafkaGroup, SubscriptionRow, TopicRow, stored_state,
};
pub use rebalance::{Assignment, rebalance};
pub use registry::{ExecutorRow, Executors};
pub use spec::{
    Access, ClusterChange, ColumnSpec, ConsumerParameters, ConsumerSpec, DatabaseSpec, DnodeRef,
    DropGroupSpec, DropTopicSpec, Grant, OffsetReset, ReloadSpec, StableChange, StableSpec, TopicKind,
    TopicMeta, TopicSpec,
};
pub use state::{
    AlertOffsets, BlockCopies, CHAINS_BYTES_MAX, Catalog, ChangeId, ClusterCommand, Command, Consumer,
    ConsumerState, ContinuousChange, ContinuousQuery, ContinuousStatus, ContinuousStatuses, CopiesAction,
    CopiesChange, Database, DeletedRange, Dnode, DocumentChange, Documents, DroppedTable, Event, Group,
    GroupKey, Identified, IntegrationChange, Intent, IntentKind, KafkaAddress, KafkaCatalog, KafkaChange,
    KafkaGeneration, KafkaGenerationMember, KafkaMapping, KafkaPartition, KafkaPartitionState, KafkaProtocol,
    LostVgroup, Metadata, MissedRange, MnodeState, Move, MqttAccess, MqttAppliedBatch, MqttCatalog,
    MqttChange, MqttDevice, MqttFormat, MqttGrant, MqttGrantee, MqttGrants, MqttMapping, MqttOwner,
    MqttSession, MqttSessionBatch, MqttSessionChange, MqttSessionId, MqttSessionKey, MqttSessionOutcome,
    MqttSessions, MqttSubscribe, MqttSubscription, Owner, Pending, Place, Placement, Privileges, QueueChange,
    ROOT, RaisedDatabase, Rebalance, RemovalReason, ReportedOffset, RestoreChanges, RootChain, RuleChange,
    SavedCopies, SavedCopy, Settled, Stables, StreamChange, StreamReplacement, SweepToken, TableGrantAction,
    TableGrantChange, Token, TokenOptions, TokenSpec, Undo, User, View, ViewDefinition, ViewSource, ViewSpec,
    settings,
};
pub use vnode_control::{
    FinalState, GroupStart, IdleGroup, OwnerChange, StableDdl, TopicDdl, TopicInfo, VnodeControl,
};

#[cfg(test)]
mod tests {
    #[test]
    fn no_module_imports_a_higher_layer() {
        assert_eq!(layers::violations(env!("CARGO_MANIFEST_DIR")).unwrap(), [""; 0]);
    }
}
