//! This node's copy of the catalog, the privileges and the settings.

use std::sync::Arc;

use mnode::{Catalog, Metadata};
use model::{Code, Error, Result};
use tokio::sync::watch;

/// The latest metadata that the mnode has pushed to this node. Reading it never waits for the mnode.
#[derive(Clone, Debug)]
pub struct CatalogCache(watch::Receiver<Arc<Metadata>>);

impl CatalogCache {
    /// A cache that follows `updates`.
    #[must_use]
    pub const fn new(updates: watch::Receiver<Arc<Metadata>>) -> Self {
        Self(updates)
    }

    /// A consistent snapshot of the catalog, users and settings.
    #[must_use]
    pub fn metadata(&self) -> Arc<Metadata> {
        Arc::clone(&self.0.borrow())
    }

    /// A snapshot of the databases, super tables and topics.
    #[must_use]
    pub fn catalog(&self) -> Arc<Catalog> {
        Arc::clone(self.0.borrow().catalog())
    }

    /// Whether an update has arrived since the last call on this clone.
    pub fn take_change(&mut self) -> bool {
        self.0.borrow_and_update().has_changed()
    }

    /// Waits for an update and takes it, as [`Self::take_change`] does.
    pub async fn changed(&mut self) -> Result<()> {
        self.0.changed().await.map_err(|_| Error::of(Code::ShuttingDown))
    }
}
