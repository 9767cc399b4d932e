//! Validates requests and appends them to the WAL. Each vnode has one proposer. It checks a request against the applied
//! state and its own proposals in flight, assigns the values that must be equal on every replica (table ids, schema
//! version, row numbers, receive time), and queues the record. Applying a record then cannot fail.
//!
//! Writes and commits are pipelined: the lock is held from validation until the record is queued, not until it is
//! applied. Their only effect on later validation is the child tables that they create, which the `overlay` tracks
//! until they are applied. Writes that arrive while others are in flight share a record (`record_builder`). DDL, owner
//! and topic changes are rare. They wait until nothing is in flight, so they are validated against the applied state
//! alone.
//!
//! A leader proposes only after it has applied its own first entry, and all proposals in flight belong to one term. A
//! request that writes no record is answered after a read barrier, because a deposed leader's state may be stale.
//!
//! A write with an id is appended at most once, and never after a later write of its producer (`resend`). A DELETE or
//! table DDL with an id is appended at most once too (`once`). A late order of the mnode is refused (`order`).
//! Generated timestamps get their final values in `times`. A client can claim a table name against other clients (`claims`).

mod check;
mod claims;
pub(crate) mod control;
pub(crate) mod ddl;
pub(crate) mod delete;
pub(crate) mod expire;
pub(crate) mod expire_tables;
pub(crate) mod hidden_rows;
mod once;
pub(crate) mod order;
mod overlay;
mod proposer;
mod record_builder;
mod request;
mod resend;
mod rows;
mod schema_blocks;
mod schema_diff;
mod set_tags;
pub(crate) mod stables;
mod tags;
mod times;
mod write;

pub(crate) use check::{Checked, Context, no_stable, vgroup_split};
pub(crate) use delete::DeletePlan;
pub(crate) use once::{Answer, Once, admit_writes};
pub use order::Order;
pub(crate) use overlay::Overlay;
pub(crate) use proposer::{AcceptedWrite, Proposer};
pub(crate) use record_builder::RecordBuilder;
pub use request::{
    AbsentTags, AbsentTagsOfChild, Ack, ChildTags, ClaimMode, CommitRequest, CreateTable, CreateTableKind,
    DeleteOutcome, DeleteRequest, DeleteTarget, DropTable, NewChildren, OwnerChange, OwnerWithStart,
    ROW_METADATA_BYTES_MAX, ReplaceTable, RowCommit, SnapshotCommit, StableDdl, SyncRequest, TableChange,
    TableDdl, TimesRequest, TopicDdl, WriteOutcome, WriteRequest,
};
pub(crate) use rows::ticks;
pub(crate) use schema_blocks::SchemaBlocks;
pub(crate) use write::ResolvedWrite;
