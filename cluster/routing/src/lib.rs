//! The interface between the engine and the nodes that hold its data.
//!
//! The engine calls these traits, and the crate `node` implements them. Neither depends on the other, and the engine
//! never names a `Vnode` or an `Mnode`. Any async method here may become a network round trip, so methods take batches,
//! and metadata that every request needs is read from the [`CatalogCache`]. This crate opens no connection,
//! and no file outside `/proc`.
//!
//! Each module imports only those listed after it:
//!
//! 1. `components`: everything that a node gives to an engine.
//! 2. [`layout`], `router`, `admission`, `session_lease`, `pending_sync`: divide requests among vgroups, follow splits,
//!    refuse stale answers, and wait for fsyncs.
//! 3. [`relay`]: passes MQTT messages between nodes.
//! 4. `leaders`, `vnode_client`, `mnode_client`, `snapshots`, `cluster_view`: the traits and their messages.
//! 5. `catalog_cache`, `load`, `tier`, `clock`: this node's metadata, resource use and time.

mod admission;
mod catalog_cache;
mod clock;
mod cluster_view;
mod components;
pub mod layout;
mod leaders;
mod load;
mod mnode_client;
mod pending_sync;
pub mod relay;
mod router;
mod session_lease;
mod snapshots;
mod tier;
mod vnode_client;

pub use admission::Admission;
pub use catalog_cache::{CatalogCache, Freshness};
pub use clock::{Boot, JumpRecord, SystemClock};
pub use cluster_view::{ClusterView, DnodeReport, MNODE_GROUP, ReplicaReport, ScrubStatus};
pub use components::Components;
pub use leaders::{LeaderHandler, LeaderService, Leaders, NextAttempt};
pub use load::{DiskSpace, DnodeLoad, MemoryMeter, MemoryUse, ReplicaLoad};
pub use mnode_client::{AssignmentStream, MetadataChange, MnodeClient, WatchMode};
pub use pending_sync::{PendingSync, earliest_ack, start_sync};
pub use router::VnodeRouter;
pub use snapshots::{
    DATA_FORMAT, FileRange, Snapshot, SnapshotCatalog, SnapshotContents, Snapshots, keep_minutes,
};
pub use tier::TierReport;
pub use vnode_client::{
    GroupPosition, GroupProgress, Location, Maintenance, PendingWrite, ReplicaDigest, RowReader, TableLookup,
    TopicReader, TopicSource, VnodeClient, VnodeStatus,
};

#[cfg(test)]
mod tests {
    #[test]
    fn no_module_imports_a_higher_layer() {
        assert_eq!(layers::violations(env!("CARGO_MANIFEST_DIR")).unwrap(), [""; 0]);
    }
}
