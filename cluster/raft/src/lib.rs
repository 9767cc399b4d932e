//! Raft groups over the write-ahead log, built on openraft.
//!
//! The vnode and the mnode are state machines over the records of a [`wal`] log. A [`Group`] is one node's replica of
//! such a log: it owns the log's writer, orders [`Proposal`]s and hands every committed record to the [`StateMachine`].
//! A log version *is* the Raft index. One [`Network`] per node connects its groups to their other replicas.
//!
//! This crate knows no tables, topics or SQL, decides no retention and moves no snapshots: a snapshot is a replica
//! directory, which the host downloads and opens. No type of openraft appears in a public signature.
//!
//! From the top: `group` and `upkeep` (the API) > `erased` (its non-generic, boxed futures) > `replica` (one open
//! replica), `leadership`, `membership`, `driver` (elections and recovery), `inbound` (requests of peers) > `core` (one
//! run of openraft) > `direct` (proposals of a group of one) > `log_store`, `log_reader`, `machine`, `peer`, `runtime`
//! (openraft's traits) > `recovery`, `state_files`, `format` (disk) and `wire` (messages). `network` sends the node
//! heartbeats, `liveness` turns them into timeouts, `clocks` compares the times in them, and `syncer` batches fsyncs.
//! `restore` builds a log from backups.

mod checkpoint;
mod clocks;
mod core;
mod coverage;
mod direct;
mod driver;
mod entry;
mod erased;
mod error;
mod floor;
mod format;
mod group;
mod inbound;
mod leadership;
mod liveness;
mod log_reader;
mod log_store;
mod machine;
mod membership;
mod network;
mod opaque;
mod options;
mod peer;
mod proposal;
mod recovery;
mod replica;
mod restore;
mod runtime;
mod shared;
mod snapshot;
mod state_files;
mod status;
mod syncer;
mod types;
mod upkeep;
mod wire;

#[cfg(test)]
mod tests;

pub use checkpoint::{Checkpoint, LogPosition};
pub use clocks::ComparedClock;
pub use coverage::check_log_covers;
pub use error::of_join;
pub use floor::{floor_next, verify_files};
pub use group::{Group, Pending, Positions};
pub use network::{Network, Transport};
pub use options::{Fsync, GroupOptions, Replication};
pub use proposal::{Committed, Proposal, StateMachine};
pub use restore::{RestoreSource, RestoredLog, Until};
pub use snapshot::{adopt_snapshot, fork};
pub use status::{Role, Status};
pub use wal::Version;
