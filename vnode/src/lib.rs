//! A vnode is one partition of a database: a Raft group over a WAL, the state built from that WAL (tables, tags, rows,
//! committed offsets, owners), Parquet files, scans, and the reader that serves subscriptions.
//!
//! The catalog, placement and consumer assignment belong to the mnode, and SQL belongs to `query`.
//!
//! [`Vnode`] is the entry point: open, write, scan (it implements [`query::source::VnodeSource`]), subscribe, close.
//! `docs/internals/positions.md` defines the WAL positions.
//!
//! # Layers
//!
//! Lowest first. A module imports only modules in earlier rows; a test reads this table and checks that.
//!
//! | Modules | Purpose |
//! |---|---|
//! | `arrays`, `block`, `blocking`, `flush_trigger`, `status` | Basic types and helpers |
//! | [`record`], [`store`] | WAL record bodies; memtables and data files |
//! | [`state`], `options` | The deterministic state machine; options for opening a vnode |
//! | [`propose`] | Validates requests and appends them to the WAL |
//! | `replica` | The Raft group, state and proposer of a running vnode |
//! | `checkpoint`, [`subscribe`], [`changes`] | Persists, exports, forks and restores the state; reads the WAL for consumers and for streams |
//! | `background` | Flush, retention, compaction and cache loading tasks |
//! | `scan` | Plans scans for queries |
//! | `vnode`, `verify`, `sim`, `wire` | [`Vnode`]; offline checks; the synchronous vnode for simulation; messages between dnodes |

mod arrays;
mod background;
pub mod block;
mod blocking;
pub mod changes;
mod checkpoint;
mod flush_trigger;
mod options;
pub mod propose;
pub mod record;
mod replica;
mod scan;
#[cfg(any(test, debug_assertions))]
#[doc(hidden)]
pub mod sim;
pub mod state;
mod status;
pub mod store;
pub mod subscribe;
mod verify;
mod vnode;
mod wire;

pub use checkpoint::{ExportedCheckpoint, VnodeRestore, restore};
pub use options::VnodeOptions;
pub use propose::{
    CommitRequest, CreateTable, CreateTableKind, DeleteOutcome, DeleteRequest, DeleteTarget, DropTable,
    NewChildren, OwnerChange, SnapshotCommit, StableDdl, TableChange, TableDdl, TopicDdl, WriteOutcome,
    WriteRequest,
};
pub use record::{Fence, WriteId};
pub use state::KeepVersion;
pub use status::{GroupOffsets, SnapshotOffsets, VnodeCounts, VnodePositions};
pub use store::VnodeMemory;
pub use verify::{FileReport, check_recoverable, verify_files};
pub use vnode::{PendingWrite, Vnode};

#[cfg(test)]
mod tests;
