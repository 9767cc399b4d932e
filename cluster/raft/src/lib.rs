//! Raft groups over the write-ahead log, built on openraft.
//!
//! The vnode and the mnode are state machines over the records of a [`wal`] log. A [`Group`] is one node's replica of
//! such a log: it owns the log's writer, orders [`Proposal`]s and hands every committed record to the [`StateMachine`].
//! A log version *is* the Raft index. One [`Network`] per node connects its groups to their other replicas.
//!
//! This crate knows no tables, topics or SQL, decides no retention and moves no snapshots: a snapshot is a replica
//! directory, which the host downloads and opens. No type of openraft appears in a public signature.
//!
//! Each module imports only those after it:
//!
//! 1. `compression`, `upkeep`, `group`, `erased`: the API, and its non-generic, boxed futures.
//! 2. `inbound`, `driver`, `membership`, `leadership`, `replica`: one open replica. The first four add its methods for
//!    the requests of peers, elections and recovery, changes of members, and the status.
//! 3. `lost_tail`, `core`, `direct`: the recovery of a replica that has lost records, one run of openraft, and the
//!    proposals of a group of one, which bypass it.
//! 4. `peer`, `log_store`, `recovery`, `machine`, `log_reader`: openraft's traits, and the replay of the log.
//! 5. `restore`, `snapshot`, `coverage`, `floor`, `state_files`: the files of a replica directory.
//! 6. `shared`, `durable_end`, `syncer`, `gathering`, `options`: the state that outlives a core, the last acknowledged
//!    record, batched fsyncs, and the settings.
//! 7. `network`, `liveness`, `clocks`, `wire`, `stall`: node heartbeats, the timeouts and clock offsets that follow from
//!    them, the messages, and the health of disks.
//! 8. `type_config`, `runtime`, `entry`, `reservation`, `format`: openraft's configuration, log entries, and the bytes
//!    on disk.
//! 9. `types`, `checkpoint`, `proposal`, `status`, `error`, `opaque`: plain types.

mod checkpoint;
mod clocks;
mod compression;
mod core;
mod coverage;
mod direct;
mod driver;
mod durable_end;
mod entry;
mod erased;
mod error;
mod floor;
mod format;
mod gathering;
mod group;
mod inbound;
mod leadership;
mod liveness;
mod log_reader;
mod log_store;
mod lost_tail;
mod machine;
mod membership;
mod network;
mod opaque;
mod options;
mod peer;
mod proposal;
mod recovery;
mod replica;
mod reservation;
mod restore;
mod runtime;
mod shared;
mod snapshot;
mod stall;
mod state_files;
mod status;
mod syncer;
mod type_config;
mod types;
mod upkeep;
mod wire;

#[cfg(test)]
mod tests;

pub use checkpoint::{Checkpoint, LogPosition};
pub use clocks::ComparedClock;
pub use compression::DueSegments;
pub use coverage::check_log_covers;
pub use error::of_join;
pub use floor::{floor_next, verify_files};
pub use group::{Group, Pending, Positions};
pub use network::{Network, Transport};
pub use options::{Fsync, GroupOptions, MakeRoom, Replication};
pub use proposal::{Committed, Proposal, StateMachine};
pub use restore::{RestoreSource, RestoredLog, Until};
pub use snapshot::{adopt_snapshot, fork};
pub use stall::DiskHealth;
pub use status::{Role, Status};
pub use wal::Version;
