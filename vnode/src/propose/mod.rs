//! What may enter the log: one proposer per vnode. It checks a request against the applied state and against its own
//! proposals in flight, fixes what must be the same on every replica (table ids, schema version, receive time), and
//! queues the record. Applying can then be total.
//!
//! Writes and commits are pipelined: the lock is held from the check to the place in the order, not to the answer. Of
//! what they change, only the children made on the way matter to a later check, and the `overlay` keeps those until
//! they are applied. Writes that come while some are on their way share a record (`record_builder`). Everything else (DDL, owners, topics) is rare and waits until nothing is in flight, so that the
//! applied state is all there is to check against.
//!
//! Only a leader that has applied its own first entry proposes, and what is in flight belongs to one term. An answer
//! that writes no record is given after a read barrier, because a deposed leader's state may be stale.
//!
//! A write with an id is appended at most once, and never after a later write of its producer (`resend`).

mod check;
pub(crate) mod control;
pub(crate) mod ddl;
pub(crate) mod delete;
mod overlay;
mod proposer;
mod record_builder;
mod request;
mod resend;
mod rows;
pub(crate) mod schema_diff;
mod tags;
pub(crate) mod write;

pub(crate) use check::{Checked, Context, no_stable, vgroup_split};
pub(crate) use delete::DeletePlan;
pub(crate) use overlay::Overlay;
pub(crate) use proposer::{AcceptedWrite, Proposer};
pub(crate) use record_builder::RecordBuilder;
pub use request::{
    CommitRequest, CreateTable, CreateTableKind, DeleteOutcome, DeleteRequest, DeleteTarget, DropTable,
    NewChildren, OwnerChange, SnapshotCommit, StableDdl, TableChange, TableDdl, TopicDdl, WriteOutcome,
    WriteRequest,
};
pub(crate) use rows::ticks;
pub(crate) use write::ResolvedWrite;
