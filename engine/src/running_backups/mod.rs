//! The backups that clients are reading from this node.

mod capture;

use std::collections::BTreeMap;
use std::sync::atomic::AtomicI64;
use std::sync::{Arc, Weak};

use model::backup::Listing;
use parking_lot::Mutex;
use routing::Snapshots;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use self::capture::Capture;
pub(crate) use self::capture::capture;

/// Each backup keeps the disk space of the files that compaction and retention remove while it runs.
pub(crate) const BACKUPS_MAX: usize = 4;

/// The running backups of an engine.
#[derive(Debug)]
pub(crate) struct Backups {
    pub(crate) snapshots: Arc<dyn Snapshots>,
    pub(crate) permits: Arc<Semaphore>,
    pub(crate) by_id: Mutex<BTreeMap<u64, Weak<Backup>>>,
}

impl Backups {
    pub fn new(snapshots: Arc<dyn Snapshots>) -> Self {
        Self { snapshots, permits: Arc::new(Semaphore::new(BACKUPS_MAX)), by_id: Mutex::default() }
    }
}

/// Snapshots of the metadata and of every vgroup. They are released when this is dropped.
#[derive(Debug)]
pub struct Backup {
    pub(crate) id: u64,
    pub(crate) capture: Capture,
    pub(crate) last_read_ns: Arc<AtomicI64>,
    pub(crate) _permit: OwnedSemaphorePermit,
}

impl Backup {
    /// Names it in [`crate::Engine::read_backup`]. It is not 0.
    #[must_use]
    pub const fn id(&self) -> u64 {
        self.id
    }

    /// Its groups and files.
    #[must_use]
    pub const fn listing(&self) -> &Listing {
        &self.capture.listing
    }
}
