//! The seam between the engine and the nodes that hold its data.
//!
//! Code above this module never names a `Vnode` or an `Mnode`. Any async method here may become a network round trip,
//! so methods take batches, and metadata that every request needs is read from the [`CatalogCache`].

mod catalog_cache;
mod cluster_view;
pub(crate) mod layout;
mod leaders;
mod load;
mod mnode_client;
mod router;
mod snapshots;
mod vnode_client;

pub use catalog_cache::CatalogCache;
pub use cluster_view::{ClusterView, DnodeReport, MNODE_GROUP, ReplicaReport};
pub use leaders::{LeaderHandler, Leaders};
pub use load::{DiskSpace, DnodeLoad, MemoryMeter, MemoryUse, ReplicaLoad};
pub use mnode_client::{AssignmentStream, MetadataChange, MnodeClient, WatchMode};
pub use router::VnodeRouter;
pub use snapshots::{FileRange, Snapshot, SnapshotCatalog, SnapshotContents, Snapshots};
pub use vnode_client::{
    GroupPosition, GroupProgress, Location, Maintenance, PendingWrite, TableLookup, TopicReader, TopicSource,
    VnodeClient, VnodeStatus,
};
