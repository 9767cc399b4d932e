//! Tells the vnodes which services read them, from this node's replica of the metadata.

use mnode::{Mnode, ServiceReaders};
use model::{ServiceReader, VgroupId};
use parking_lot::RwLock;
use vnode::ReaderSource;

/// Empty until the mnode is open, which is before any vnode opens.
#[derive(Debug, Default)]
pub(crate) struct MetadataReaders(RwLock<Option<ServiceReaders>>);

impl MetadataReaders {
    /// Call whenever the mnode has been opened.
    pub fn follow(&self, mnode: &Mnode) {
        *self.0.write() = Some(mnode.service_readers());
    }
}

impl ReaderSource for MetadataReaders {
    fn readers(&self, vgroup: VgroupId) -> Vec<ServiceReader> {
        self.0.read().as_ref().map_or_else(Vec::new, |readers| readers.of(vgroup))
    }
}
