//! The metadata group: what exists (databases, super tables, views, topics, streams, integrations, MQTT devices, users, dnodes), where
//! each vgroup is, who consumes what, and the statements that several vnodes must carry out together.
//!
//! Three layers, each knowing only the ones before it:
//!
//! 1. [`MnodeState`], the replicated state: a [`Command`] is checked, agreed upon by the log and applied; the same log
//!    gives the same state. [`rebalance()`] is the pure function behind every [`Assignment`].
//! 2. [`Coordinator`], what only the leader knows: heartbeats and polls counted in ticks, progress reports, who has
//!    released what a hand-over takes from it, vnodes out of reach. It decides by returning commands. Beside it, the
//!    registry of [`Executors`] places the integrations.
//! 3. [`Mnode`], the async shell: a Raft group, a driver task, waiting and waking. It reaches the vnodes through the
//!    trait [`VnodeControl`].
//!
//! What this crate is not for: it parses no SQL (callers hand in specs), reads no rows, serves no socket, and keeps no
//! committed offset, which belong to the vnodes' logs. How a hand-over of a vgroup is fenced is told in
//! `docs/decisions/0006-fencing-epoch.md`.

mod coordinator;
mod node;
mod rebalance;
mod registry;
mod spec;
mod state;
mod vnode_control;

pub use coordinator::{
    ConsumerAssignment, Coordinator, HandOver, Heartbeat, HeartbeatReply, OfflineVgroup, OwnerCommit,
    PlaceReport, Progress, TopicAssignment, Work,
};
pub use node::{
    ConsumerRow, DEFAULT_PASSWORD, DdlOutcome, Listening, MissedDrops, Mnode, MnodeOptions, MnodeRestore,
    PasswordCost, PendingDdl, SettingRow, SubscriptionRow, TopicRow, stored_state,
};
pub use rebalance::{Assignment, rebalance};
pub use registry::{ExecutorRow, Executors};
pub use spec::{
    Access, ClusterChange, ColumnSpec, ConsumerParameters, ConsumerSpec, DatabaseSpec, DnodeRef,
    DropGroupSpec, DropTopicSpec, Grant, OffsetReset, ReloadSpec, StableChange, StableSpec, TopicKind,
    TopicMeta, TopicSpec,
};
pub use state::{
    CHAINS_BYTES_MAX, Catalog, ClusterCommand, Command, Consumer, ConsumerState, Database, Dnode, Event,
    GROUPS_MAX, Group, GroupKey, IntegrationChange, Intent, IntentKind, Metadata, MnodeState, Move,
    MqttAccess, MqttCatalog, MqttChange, MqttDevice, MqttFormat, MqttGrant, MqttGrantee, MqttGrants,
    MqttMapping, Owner, Pending, Place, Placement, Privileges, QueueChange, ROOT, Rebalance, RemovalReason,
    ReportedOffset, RestoreChanges, RootChain, RuleChange, Settled, StreamChange, Token, TokenOptions,
    TokenSpec, User, View, ViewDefinition, ViewSource, ViewSpec, settings,
};
pub use vnode_control::{OwnerChange, StableDdl, TopicDdl, TopicInfo, VnodeControl};
