//! The database behind every protocol: sessions, authorization, statements, writes, queries and subscriptions.
//!
//! This crate knows no transport. A protocol adapter gets a session from [`Engine::authenticate`], then calls
//! [`Engine::execute`], [`Engine::start_write`], [`Engine::write_schemaless`] or [`Engine::subscriptions`].
//!
//! It reaches vnodes and the mnode only through the traits of [`routing`]. MQTT, rule chains, integrations and streams are
//! services on top of it: they call it through [`service`], and it calls them through [`service::ServiceHooks`].
//!
//! A module imports, and calls the methods of, only those that are listed after it:
//!
//! 1. [`service`], `backfill`, `doubled_series`, `system_stable`, `system_query`: the interface for services.
//! 2. `prepared`, `bulk_load`, `statement`, `subscription`, `statistics`, [`backup`], `warm_up`: the requests.
//! 3. `write`, `table_taker`, `ddl`, `select`, `series_search`: writes, schema changes, queries, and the search for a series by
//!    its tags.
//! 4. `managed_groups`, `system`, `topic_status`: the state of groups, vgroups and topics, and the system tables.
//! 5. `scoped_tables`, `resolve`, `read_scope`, `privileges`: name resolution and authorization.
//! 6. `engine`: the shared state.
//! 7. `hooks`, `execution`, `auth`, `session`, `load`, `connections`, `compactions`, `running_backups`, `stream_registry`,
//!    `schemaless_state`, `request_memory`, `client_memory`, `rejected`, `stored_text`, `text_samples`, `keyed_lock`,
//!    `saved_rows`, `unsynced`, `config`: its parts.

mod auth;
mod backfill;
pub mod backup;
mod bulk_load;
mod client_memory;
mod compactions;
mod config;
mod connections;
mod ddl;
mod doubled_series;
mod engine;
mod execution;
mod hooks;
mod keyed_lock;
mod load;
mod managed_groups;
mod prepared;
mod privileges;
mod read_scope;
mod rejected;
mod request_memory;
mod resolve;
mod running_backups;
mod saved_rows;
mod schemaless_state;
mod scoped_tables;
mod select;
mod series_search;
pub mod service;
mod session;
mod statement;
mod statistics;
mod stored_text;
mod stream_registry;
mod subscription;
mod system;
mod system_query;
mod system_stable;
mod table_taker;
mod text_samples;
mod topic_status;
mod unsynced;
mod warm_up;
mod write;

pub use auth::Credentials;
pub use bulk_load::{IfExists, Ingest, IngestRequest};
pub use client_memory::{ClientAccount, ClientMemory, Holder, HolderWatch, Holding, Reservation, keep_with};
pub use config::{IntegrationLimits, Limits, SqlSettings};
pub use connections::ClientInfo;
pub use ddl::find_stable;
pub use engine::Engine;
pub use execution::outcome::{Outcome, ResultStream};
pub use execution::query_text::calls_secret_function;
pub use execution::result_memory::{MESSAGE_BYTES, ResultMemory};
pub use execution::result_queue::{ResultReceiver, ResultSender};
pub use execution::runtime::STACK_BYTES;
pub use load::{Load, LoadKeys};
pub use managed_groups::Backlog;
pub use mnode::{ConsumerRow, ConsumerState, TopicKind, TopicMeta};
pub use prepared::{PreparedStatement, TypedStatement};
pub use read_scope::ReadScope;
pub use rejected::{IngestProtocol, RejectedSource};
pub use request_memory::RequestMemory;
pub use select::{ColumnDescription, RelationDescription, SchemaDescription, SchemaRequest};
pub use session::{Session, StatementContext};
pub use statement::{Admission, DeletePreview, TransactionBlock};
pub use statistics::{ConsumerLag, Statistics};
pub use subscription::{
    GroupManager, GroupStatus, GroupVgroup, ResetOffset, ResetTarget, Subscriptions, TailStart,
    TopicRowReader, TopicStatus, TopicTail, VgroupProgress,
};
pub use system::{
    ClusterOverview, ClusterStatistics, GroupBacklog, NodeOverview, ReplicaOverview, VgroupOverview,
};
pub use system::{HolderKind, HolderStatus, Unread, UnreadHolds};
pub use system::{TableDescription, TablePage, TableSearch, TableSet, TableType};
pub use vnode::subscribe::{
    Batch as TopicBatch, Block as TopicBlock, NumberedBlock, Read as TopicRead, RowBatch, RowBounds,
    RowPosition, RowRequest, RowSearch,
};
pub use vnode::{ROW_METADATA_BYTES_MAX, RowCommit, RowOffset};
pub use write::{
    LoadProgress, PointOptions, RejectedPoint, SchemalessOutcome, SchemalessProtocol, SchemalessWrite,
    StartedWrite, WriteTarget, Written,
};

#[cfg(test)]
mod tests;
