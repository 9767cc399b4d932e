//! State shared by the writer and the readers of one log. The writer publishes changes, and readers never wait for it.

use std::io::ErrorKind;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use metrics::Counter;
use parking_lot::{Mutex, RwLock};

use crate::disk::Disk;
use crate::error::{Result, WalError};
use crate::segment::Segment;
use crate::watermark::Watermark;
use crate::{Options, Version};

/// Name of the file that records a failed sync: data in the page cache may not be on disk.
pub(crate) const SYNC_FAILED_MARKER: &str = "sync-failed";

#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) dir: PathBuf,
    pub(crate) options: Options,
    /// In version order. Locked only to clone or replace the pointer.
    segments: RwLock<Arc<Vec<Arc<Segment>>>>,
    /// Version of the next append. The writer stores it after the bytes and segment ends that it covers; readers load
    /// it before them.
    pub(crate) next: Watermark,
    durable_next: AtomicU64,
    poisoned: AtomicBool,
    /// Ranges that recovery filled with no-op records, in ascending order.
    pub(crate) padding: RwLock<Vec<Range<Version>>>,
    /// Held during an fsync. No other lock is taken while it is held.
    pub(crate) fsync: Mutex<()>,
    /// Whether a compression is running.
    pub(crate) is_compressing: AtomicBool,
    /// Held while a segment is hard-linked or replaced, because a link to a file that is being replaced can fail. Lock
    /// order: before the writer lock.
    pub(crate) linking: Mutex<()>,
    pub(crate) appended_records: Counter,
    pub(crate) appended_bytes: Counter,
}

impl Shared {
    pub(crate) fn new(
        disk: Arc<dyn Disk>,
        dir: PathBuf,
        options: Options,
        segments: Vec<Arc<Segment>>,
        next: Version,
        padding: Vec<Range<Version>>,
    ) -> Self {
        Self {
            disk,
            dir,
            options,
            segments: RwLock::new(Arc::new(segments)),
            next: Watermark::new(next),
            durable_next: AtomicU64::new(next.0),
            poisoned: AtomicBool::new(false),
            padding: RwLock::new(padding),
            fsync: Mutex::new(()),
            is_compressing: AtomicBool::new(false),
            linking: Mutex::new(()),
            appended_records: metrics::counter!("tidemark_wal_appended_records_total"),
            appended_bytes: metrics::counter!("tidemark_wal_appended_bytes_total"),
        }
    }

    pub(crate) fn segments(&self) -> Arc<Vec<Arc<Segment>>> {
        Arc::clone(&self.segments.read())
    }

    pub(crate) fn publish_segments(&self, change: impl FnOnce(&mut Vec<Arc<Segment>>)) {
        let mut segments = self.segments().as_ref().clone();
        change(&mut segments);
        *self.segments.write() = Arc::new(segments);
    }

    pub(crate) fn first(&self) -> Version {
        self.segments().first().map_or(self.next(), |segment| segment.first())
    }

    #[inline]
    pub(crate) fn next(&self) -> Version {
        self.next.get()
    }

    pub(crate) fn publish_next(&self, next: Version) {
        self.next.set(next);
    }

    pub(crate) fn durable_next(&self) -> Version {
        Version(self.durable_next.load(Ordering::Acquire))
    }

    pub(crate) fn publish_durable(&self, next: Version) {
        self.durable_next.store(next.0, Ordering::Release);
    }

    pub(crate) fn raise_durable(&self, next: Version) {
        debug_assert!(next <= self.next(), "durable_next={next} next={}", self.next());
        self.durable_next.fetch_max(next.0, Ordering::AcqRel);
    }

    pub(crate) fn is_poisoned(&self) -> bool {
        self.poisoned.load(Ordering::Acquire)
    }

    pub(crate) fn set_poisoned(&self, poisoned: bool) {
        self.poisoned.store(poisoned, Ordering::Release);
    }

    pub(crate) fn check_writable(&self) -> Result<()> {
        if self.is_poisoned() { Err(WalError::Poisoned { dir: self.dir.clone() }) } else { Ok(()) }
    }

    /// Durably removes a segment file, then its index. A crash may leave an index without a segment, which the next
    /// opening removes. Deleting segments one at a time never leaves a gap between them.
    pub(crate) fn delete(&self, segment: &Segment) -> Result<()> {
        self.delete_file(segment.path())?;
        self.delete_index(segment);
        Ok(())
    }

    /// Removes the index file of a segment. A failure is harmless.
    pub(crate) fn delete_index(&self, segment: &Segment) {
        let index = segment.index_path();
        if let Err(error) = self.disk.remove(&index)
            && error.kind() != ErrorKind::NotFound
        {
            tracing::debug!(file = %index.display(), %error, "cannot remove the index");
        }
    }

    /// Durably removes a file. Also succeeds if an earlier attempt removed it but failed to sync the directory.
    pub(crate) fn delete_file(&self, path: &Path) -> Result<()> {
        match self.disk.remove(path) {
            Err(e) if e.kind() == ErrorKind::NotFound => {}
            removed => removed.map_err(WalError::io("remove file", path))?,
        }
        self.disk.sync_dir(&self.dir).map_err(WalError::io("sync directory", &self.dir))
    }

    /// Records a failed sync for the next process, in case this one stops before the log is healed. The file is empty
    /// and not synced: it matters only while the page cache survives, and a failing disk should get as little work as
    /// possible. Creating it may fail too.
    pub(crate) fn create_sync_failed_marker(&self) {
        if let Err(error) = self.disk.create(&self.dir.join(SYNC_FAILED_MARKER)) {
            tracing::error!(dir = %self.dir.display(), %error, "cannot create the sync-failed marker");
        }
    }

    pub(crate) fn remove_sync_failed_marker(&self) -> Result<()> {
        self.delete_file(&self.dir.join(SYNC_FAILED_MARKER))
    }

    /// Whether `segment` has a successor. It is then never appended to again, even after a truncation.
    pub(crate) fn is_sealed(&self, segment: &Segment) -> bool {
        self.segments.read().last().is_some_and(|last| last.first() > segment.first())
    }

    /// The segment whose range includes `version`, which need not be appended yet.
    pub(crate) fn segment_of(&self, version: Version) -> Result<Arc<Segment>> {
        let segments = self.segments();
        let after = segments.partition_point(|segment| segment.first() <= version);
        match after.checked_sub(1).and_then(|at| segments.get(at)) {
            Some(segment) => Ok(Arc::clone(segment)),
            None => Err(WalError::Purged { version, first: self.first() }),
        }
    }
}
