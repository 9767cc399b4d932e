//! The cold tier: data files whose content is in a bucket or on a slow disk, and of which only a stub is local.
//!
//! This module knows objects, stubs and byte ranges. It knows nothing of Parquet, manifests or when a file should move.
//! No fault of the cold store is ever reported as `Damaged`, because that is permanent and makes a replica rebuild itself.
//!
//! Highest first: `reader` and `content` read a remote file with and without the cache, `tier` is what a node shares,
//! `fetch` fills the `cache`, `pool` runs blocking reads, `client` counts requests, and `stub`, `name` and
//! `store` are the formats and the interface.

mod cache;
mod client;
mod content;
mod fetch;
mod memory_store;
mod name;
mod pool;
mod reader;
mod store;
mod stub;
#[cfg(test)]
mod tests;
mod tier;
mod upload;

pub use content::RemoteContent;
pub use memory_store::{MemoryStore, StoreFault, StoreRequests};
pub use name::{ObjectName, PART_BYTES, RemoteFile};
pub use pool::ColdTask;
pub(crate) use reader::RemoteReader;
pub use store::{ColdStore, ListedObject};
pub(crate) use stub::{PIECE_BYTES, Stub, StubOf};
pub use tier::{ColdTier, TierOptions, TierStatus, not_configured};
pub(crate) use upload::Upload;
