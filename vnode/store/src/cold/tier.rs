//! What the vnodes of one node share of the cold tier.

use std::collections::BTreeSet;
use std::fmt;
use std::hash::{BuildHasher as _, RandomState};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use model::{Code, Error, Result};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use wal::Disk;

use super::cache::{BlockCache, CacheDir};
use super::client::{Client, Object};
use super::fetch::Fetcher;
use super::name::ObjectName;
use super::pool::{ColdTask, ReadPool};
use super::store::ColdStore;
use crate::disk_size::MeasureDisk;

/// The settings of a [`ColdTier`].
#[derive(Clone, Debug)]
pub struct TierOptions {
    /// The bucket or directory, for display. It must not contain a credential.
    pub url: String,
    /// [`ObjectName::store`] of new objects. Nothing is uploaded while it is `None`; see [`ColdTier::set_store_id`].
    pub store_id: Option<u64>,
    /// Where object numbers start, for simulations. It must differ for each node and start. `None` takes a random one.
    pub seed: Option<u128>,
    /// The directory of the block cache. Whatever it contains is deleted when the tier is opened.
    pub cache_dir: PathBuf,
    /// The bound of the block cache on disk.
    pub cache_bytes: u64,
    /// The cache shrinks rather than leave less than this free on its disk.
    pub free_bytes_min: u64,
    /// Smaller files stay local.
    pub file_bytes_min: u64,
    /// A time bucket moves once it has got no new file for this long.
    pub quiet: Duration,
    /// How long a read waits for its turn while the store fails, and how long a request waits for a simulated store.
    pub timeout: Duration,
}

impl TierOptions {
    /// The default settings, with the cache in `cache_dir`.
    #[must_use]
    pub fn new(store_id: Option<u64>, cache_dir: PathBuf) -> Self {
        Self {
            url: String::new(),
            store_id,
            seed: None,
            cache_dir,
            cache_bytes: 1 << 30,
            free_bytes_min: 1 << 30,
            file_bytes_min: 1 << 20,
            quiet: Duration::from_hours(1),
            timeout: Duration::from_secs(30),
        }
    }
}

/// The counters of one node's tier, since its start.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TierStatus {
    /// As in [`TierOptions`].
    pub url: String,
    /// Requests to the store, without the retries within its client.
    pub requests: u64,
    /// Those that failed or timed out.
    pub failed_requests: u64,
    /// Bytes received.
    pub downloaded_bytes: u64,
    /// Bytes stored.
    pub uploaded_bytes: u64,
    /// The size of the block cache on disk.
    pub cache_bytes: u64,
    /// Reads of a block that needed no request of their own.
    pub cache_hits: u64,
    /// Blocks that were fetched into the cache.
    pub cache_misses: u64,
    /// Current files whose object is known to be lost.
    pub lost_files: u64,
    /// The message of the last fault. It stays after the store has recovered.
    pub last_error: Option<String>,
    /// Whether the last request found the store unavailable.
    pub is_failing: bool,
}

/// One node's access to the cold store: the block cache, the read pool, the uploads in progress and the counters.
pub struct ColdTier {
    options: TierOptions,
    pub(super) client: Arc<Client>,
    /// For queries.
    pub(super) cached: Arc<Fetcher>,
    /// For readers that bypass the cache. It only has a bounded window in memory.
    pub(super) uncached: Arc<Fetcher>,
    pool: ReadPool,
    store_id: Mutex<Option<u64>>,
    seed: u128,
    next_number: AtomicU64,
    pub(super) uploads: Mutex<BTreeSet<ObjectName>>,
    lost_files: AtomicU64,
}

impl ColdTier {
    /// Empties the cache directory on `disk`, whose free space `measure` reports. Makes no request. Fetches run on the
    /// current runtime; only a simulated store needs none. Blocks.
    ///
    /// # Errors
    /// I/O errors of the cache directory.
    pub fn open(
        options: TierOptions,
        store: Arc<dyn ColdStore>,
        disk: Arc<dyn Disk>,
        measure: Option<MeasureDisk>,
    ) -> Result<Arc<Self>> {
        let (path, free_bytes_min) = (options.cache_dir.clone(), options.free_bytes_min);
        let cache =
            BlockCache::on_disk(CacheDir { disk, path, measure, free_bytes_min }, options.cache_bytes)?;
        let client = Arc::new(Client::new(store, options.timeout));
        let random = || u128::from(RandomState::new().hash_one(0_u8));
        Ok(Arc::new(Self {
            cached: Fetcher::new(&client, cache),
            uncached: Fetcher::new(&client, BlockCache::in_memory()),
            pool: ReadPool::new(&client)?,
            client,
            store_id: Mutex::new(options.store_id),
            seed: options.seed.unwrap_or_else(|| (random() << 64) | random()),
            next_number: AtomicU64::new(0),
            uploads: Mutex::default(),
            lost_files: AtomicU64::new(0),
            options,
        }))
    }

    /// The settings.
    #[must_use]
    pub const fn options(&self) -> &TierOptions {
        &self.options
    }

    /// The store, for the sweeper. Its requests are not counted.
    #[must_use]
    pub fn store(&self) -> &Arc<dyn ColdStore> {
        &self.client.store
    }

    /// [`ObjectName::store`] of new objects, if it is known.
    #[must_use]
    pub fn store_id(&self) -> Option<u64> {
        *self.store_id.lock()
    }

    /// For a node that learns the identity of its cluster after it has opened the tier.
    pub fn set_store_id(&self, store_id: u64) {
        *self.store_id.lock() = Some(store_id);
    }

    /// The objects that are being uploaded. A name leaves this list only after its stub exists, so call this before
    /// looking for stubs.
    #[must_use]
    pub fn uploads(&self) -> Vec<ObjectName> {
        self.uploads.lock().iter().copied().collect()
    }

    /// The counters. Does no I/O.
    #[must_use]
    pub fn status(&self) -> TierStatus {
        let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let (counters, fault) = (&self.client.counters, self.client.fault.lock().clone());
        TierStatus {
            url: self.options.url.clone(),
            requests: count(&counters.requests),
            failed_requests: count(&counters.failed_requests),
            downloaded_bytes: count(&counters.downloaded_bytes),
            uploaded_bytes: count(&counters.uploaded_bytes),
            cache_bytes: self.cache_bytes(),
            cache_hits: count(&self.cached.hits),
            cache_misses: count(&self.cached.misses),
            lost_files: count(&self.lost_files),
            last_error: fault.last_error,
            is_failing: fault.is_failing,
        }
    }

    /// The size of the block cache on disk. Does no I/O.
    #[must_use]
    pub fn cache_bytes(&self) -> u64 {
        self.cached.cache.disk_bytes()
    }

    /// Deletes the least recently used blocks, until at least `bytes` or all are gone. Returns their size. Blocks.
    pub fn shrink_cache(&self, bytes: u64) -> u64 {
        self.cached.cache.shrink(bytes)
    }

    /// Runs `work`, which may read remote files, on the bounded read pool. It starts without being polled. Dropping the
    /// task cancels it: its reads that wait for the store fail with `ColdStoreUnavailable`. Needs a runtime.
    pub fn run<T: Send + 'static>(&self, work: impl FnOnce() -> Result<T> + Send + 'static) -> ColdTask<T> {
        self.pool.run(work)
    }

    /// Confirms that each part of the object of a file of `file_bytes` exists and has its length. Downloads nothing.
    ///
    /// # Errors
    /// `ColdObjectLost` or `ColdStoreUnavailable`.
    pub fn check_length(&self, object: ObjectName, file_bytes: u64) -> BoxFuture<'static, Result<()>> {
        Box::pin(Arc::clone(&self.client).check_length(Object { name: object, bytes: file_bytes }))
    }

    /// Fails all running and later requests, so that a hanging store does not delay a shutdown.
    pub fn close(&self) {
        self.client.close();
    }

    /// A number that this tier has not returned before. It is never 0.
    pub(crate) fn next_number(&self) -> u64 {
        self.next_number.fetch_add(1, Ordering::Relaxed) + 1
    }

    pub(super) fn new_name(&self) -> Result<ObjectName> {
        let unknown = || Error::with(Code::ColdStoreUnavailable, "this node has not joined its cluster yet");
        let store = self.store_id().ok_or_else(unknown)?;
        // The counter is in the high half, so that seeds that are small numbers give different names.
        Ok(ObjectName { store, number: self.seed.wrapping_add(u128::from(self.next_number()) << 64) })
    }

    /// Counts a file that has become lost, or one that no longer is.
    pub(crate) fn count_lost(&self, is_lost: bool) {
        if is_lost {
            self.lost_files.fetch_add(1, Ordering::Relaxed);
        } else {
            self.lost_files.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

impl fmt::Debug for ColdTier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ColdTier").field("options", &self.options).finish_non_exhaustive()
    }
}

/// The error for a node without a tier that needs `object`.
#[must_use]
pub fn not_configured(object: ObjectName) -> Error {
    Error::with(Code::TieringNotConfigured, format_args!("a data file is in the cold tier: object={object}"))
}
