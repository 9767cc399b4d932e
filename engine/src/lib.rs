//! The database behind every protocol: sessions, authorization, statements, writes, queries and subscriptions.
//!
//! This crate knows no transport. A protocol adapter gets a session from [`Engine::authenticate`], then calls
//! [`Engine::execute`], [`Engine::start_write`], [`Engine::write_schemaless`] or [`Engine::subscriptions`].
//!
//! Each layer imports only those below it:
//!
//! 1. `prepared`, `ingest`, `statement`, `integration`, `mqtt`, `rules`, `streams`, `write`, `subscription`: the requests.
//! 2. `ddl`, `system`: schema changes and system tables.
//! 3. `resolve`, `privileges`, `topic_status`: name resolution, authorization and other lookups.
//! 4. `engine` and its parts: authentication, sessions, the query runtime, running compactions and streams.
//! 5. [`routing`]: the traits through which all of these reach vnodes and the mnode.
//!
//! [`local`] implements the routing traits over a data directory, and [`cluster`] over that and the other nodes. No other
//! module imports them, except [`backup`], which also builds a data directory from the files of a backup.

mod auth;
pub mod backup;
mod clock;
pub mod cluster;
mod compactions;
mod config;
mod connections;
mod ddl;
mod engine;
mod execution;
mod ingest;
mod integration;
pub mod local;
mod mqtt;
mod prepared;
mod privileges;
mod request_memory;
mod resolve;
pub mod routing;
mod rules;
mod schemaless_state;
mod session;
mod statement;
mod statistics;
mod stream_registry;
mod streams;
mod subscription;
mod system;
mod system_query;
mod system_stable;
mod topic_status;
mod write;

pub use auth::Credentials;
pub use clock::SystemClock;
pub use config::{Components, IntegrationLimits, Limits};
pub use engine::Engine;
pub use execution::outcome::{Outcome, ResultStream};
pub use execution::query_text::calls_secret_function;
pub use execution::result_memory::{MESSAGE_BYTES, ResultMemory};
pub use execution::result_queue::{ResultReceiver, ResultSender};
pub use execution::runtime::STACK_BYTES;
pub use execution::secret_text::holds_credentials;
pub use ingest::{IfExists, Ingest, IngestRequest};
pub use integration::{Backlog, EventFilter, EventPage, IntegrationStatistics};
pub use mnode::{ConsumerRow, ConsumerState, MqttDevice, TopicKind, TopicMeta};
pub use mqtt::groups::{AcknowledgedRows, GroupPartition, MqttGroups};
pub use mqtt::relay::rpc::DeviceSender;
pub use mqtt::relay::{MqttRelay, RelayReceiver, Relayed};
pub use mqtt::{
    FilterTrie, MqttClient, MqttLogin, MqttStore, MqttStoreSettings, Stored, is_device_api, scope_of, to_json,
};
pub use prepared::PreparedStatement;
pub use request_memory::RequestMemory;
pub use rules::{
    AlarmCount, AlarmFilter, ChainSnapshot, ImportOptions, ImportedChain, ListedAlarm, NodeEdit, history_sql,
};
pub use session::{Session, StatementContext};
pub use statistics::{ConsumerLag, Statistics};
pub use streams::StreamSupervisor;
pub use subscription::{
    GroupManager, GroupStatus, GroupVgroup, ResetOffset, ResetTarget, Subscriptions, TailStart, TopicStatus,
    TopicTail, VgroupProgress,
};
pub use system::{
    ClusterOverview, ClusterStatistics, GroupBacklog, NodeOverview, ReplicaOverview, VgroupOverview,
};
pub use system::{TableDescription, TablePage, TableSearch, TableSet, TableType};
pub use vnode::subscribe::{Batch as TopicBatch, Block as TopicBlock, Read as TopicRead};
pub use write::{
    LoadProgress, PointOptions, SchemalessOutcome, SchemalessProtocol, SchemalessWrite, StartedWrite,
    WriteTarget,
};

#[cfg(test)]
mod tests;
