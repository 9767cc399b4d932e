//! A vnode is one partition of a database: a Raft group over a WAL, the state built from that WAL (tables, tags, rows,
//! committed offsets, owners), the plans of scans, and the reader that serves subscriptions.
//!
//! Memtables and data files belong to [`store`], SQL to `query`, and the catalog, placement and consumer assignment to the mnode.
//!
//! [`Vnode`] is the entry point: open, write, scan (it implements [`query::source::VnodeSource`]), subscribe, close.
//! `docs/internals/positions.md` defines the WAL positions.
//!
//! # Layers
//!
//! Highest first. A module imports only modules that are named after it; a test reads this list and checks that.
//!
//! 1. `verify`, `wire`, `vnode`: offline checks; messages between dnodes; [`Vnode`].
//! 2. `scan`, `digest`: plans scans for queries; hashes the tables and rows of a replica.
//! 3. `background`, `holds`: flush, retention, expiry, compaction, WAL compression, tiering and cache loading tasks;
//!    what readers keep of the WAL.
//! 4. [`subscribe`], [`changes`], `checkpoint`: read the WAL for consumers and for streams; persist, export, fork and
//!    restore the state.
//! 5. `replica`: the Raft group, state and proposer of a running vnode.
//! 6. [`propose`]: validates requests and appends them to the WAL.
//! 7. [`state`], `options`, `served_rows`, `power_loss`, `marker`: the deterministic state machine; options for opening
//!    a vnode; which row numbers clients hold; the last power failure; small files.
//! 8. [`record`]: WAL record bodies.
//! 9. `held_space`, `growth`, `arrays`, `blocking`, `discarded`, `expired`, `flush_trigger`, `retention`, `status`: basic
//!    types and helpers.

mod arrays;
mod background;
mod blocking;
pub mod changes;
mod checkpoint;
mod digest;
mod discarded;
mod expired;
mod flush_trigger;
mod growth;
mod held_space;
mod holds;
mod marker;
mod options;
mod power_loss;
pub mod propose;
pub mod record;
mod replica;
mod retention;
mod scan;
mod served_rows;
pub mod state;
mod status;
pub mod subscribe;
mod verify;
mod vnode;
mod wire;

pub use blocking::set_memory_release;
pub use checkpoint::{
    ExportedCheckpoint, RestoredVnode, VnodeRestore, files_past_keep_local, rescue_child, restore,
    restore_with_stubs,
};
pub use digest::Digest;
pub use discarded::{InspectedFile, LostRows};
pub use expired::{ExpiredChildren, ExpiredOwner, LostRanges, LostRun};
pub use held_space::HeldSpace;
pub use options::{OptionsSource, ReaderSource, VnodeOptions, WalHold};
pub use propose::{
    AbsentTags, AbsentTagsOfChild, Ack, ChildTags, ClaimMode, CommitRequest, CreateTable, CreateTableKind,
    DeleteOutcome, DeleteRequest, DeleteTarget, DropTable, NewChildren, Order, OwnerChange, OwnerWithStart,
    ROW_METADATA_BYTES_MAX, ReplaceTable, RowCommit, SnapshotCommit, StableDdl, SyncRequest, TableChange,
    TableDdl, TimesRequest, TopicDdl, WriteOutcome, WriteRequest,
};
pub use record::{ChangeAttempt, Fence, FenceOwner, WriteId};
pub use retention::{Retention, RetentionRequest, TablePage, TableRetention, Unrecorded};
pub use scan::{MatchRequest, Matches};
pub use state::{GENERATED_AHEAD_MAX_NS, KeepVersion};
pub use status::{
    Direction, GroupOffsets, Migrated, RowOffset, SnapshotOffsets, VnodeCounts, VnodePositions,
};
pub use store::{DamagedFile, Discard, DiscardedFile, DiskSize, MeasureDisk, VnodeMemory};
pub use verify::{FileReport, check_recoverable, has_released_rows, verify_files};
pub use vnode::{Backlog, BacklogRequest, BucketCopy, BucketRepair, BucketRequest, PendingWrite, Vnode};

#[cfg(test)]
mod tests;
