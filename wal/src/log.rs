//! [`Wal`]: the interface for the owner of a log.

use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use crate::batch::{self, Batch};
use crate::disk::Disk;
use crate::error::{Result, WalError};
use crate::format::BODY_BYTES_MAX;
use crate::open::{self, OpenReport};
use crate::reader::{Reader, WalReader};
use crate::record::NewRecord;
use crate::reservation::Reservation;
use crate::retention::{self, Candidate, Retention};
use crate::salt::Salts;
use crate::segment::Segment;
use crate::shared::Shared;
use crate::suspect::{SuspectRecords, find_suspects};
use crate::sync_queue::SyncQueue;
use crate::writer::{Writer, sync_or_poison};
use crate::{LastRecord, Options, Rolling, Version};

/// A write-ahead log in one directory.
///
/// All methods take `&self`. The writer lock serializes appends and all other changes. [`sync`](Self::sync) releases
/// that lock during the fsync, so appends continue, and one fsync covers all that were written before it. Readers take
/// neither the writer lock nor the sync permit.
///
/// Dropping the log does not sync it. Call [`sync`](Self::sync) before shutting down.
pub struct Wal {
    pub(crate) shared: Arc<Shared>,
    pub(crate) writer: Mutex<Writer>,
    /// Its permit is held during an fsync and while the end of the log moves backwards. Lock order: before `writer`.
    pub(crate) sync_queue: SyncQueue,
    is_evicting: AtomicBool,
    /// Shared with the writer, so that changing it does not wait for a write that the disk holds up.
    rolling: Arc<Mutex<Rolling>>,
}

/// How long a non-blocking call waits for the writer lock. An append takes less; a longer holder is waiting for the
/// disk.
const TRY_LOCK_TIMEOUT: Duration = Duration::from_micros(500);

/// The result of an append.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AppendOutcome {
    /// Version of the first record of the batch.
    pub first: Version,
    /// Version after its last record.
    pub next: Version,
    /// Every version below this one is durable. The batch itself is durable only after [`Wal::sync`].
    pub durable_next: Version,
}

/// The result of [`Wal::retain`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RetainOutcome {
    /// Segments deleted.
    pub segments: usize,
    /// Bytes deleted.
    pub bytes: u64,
    /// The first remaining version.
    pub first: Version,
}

impl Wal {
    /// Opens the log in `dir`, creating the directory if necessary. Checks every segment header, scans the last
    /// segment, discards and reports a torn tail, and syncs the remaining records. The caller must ensure that no other
    /// process writes to the directory.
    ///
    /// A log that was read-only after a failed sync is healed. If that fails, for example on a full disk, the log opens
    /// for reading and [`is_poisoned`](Self::is_poisoned) until [`heal`](Self::heal) succeeds.
    ///
    /// # Errors
    /// I/O errors; damage, meaning anything that a crash cannot explain; a newer format.
    pub fn open(
        disk: Arc<dyn Disk>,
        dir: &Path,
        options: Options,
        now_ns: i64,
    ) -> Result<(Self, OpenReport)> {
        let found = open::open(&disk, dir, &options)?;
        let salts = Salts::new(options.salt_seed ^ now_ns.cast_unsigned());
        let padding = found.marker.padding.clone();
        let has_records = found.tail.as_ref().is_some_and(|tail| !tail.is_empty(found.next));
        let unclean_end = (has_records && options.reserved_versions > 0).then_some(found.next);
        let writer = Writer {
            tail: found.tail,
            last: found.last,
            expired: Vec::new(),
            retained: Version::default(),
            retained_reserved: false,
            superseded: Vec::new(),
            is_start_fixed: false,
            sequence: found.sequence,
            reservation: Reservation::new(found.marker, unclean_end),
            salts,
            batch: Batch::default(),
            rolling: Arc::new(Mutex::new(options.rolling())),
        };
        let shared = Shared::new(disk, dir.to_path_buf(), options, found.segments, found.next, padding);
        let wal = Self {
            shared: Arc::new(shared),
            rolling: Arc::clone(&writer.rolling),
            writer: Mutex::new(writer),
            sync_queue: SyncQueue::new(),
            is_evicting: AtomicBool::new(false),
        };
        if let Some(durable_next) = found.unsynced_from {
            wal.shared.publish_durable(durable_next);
            wal.shared.set_poisoned(true);
            match wal.heal(now_ns) {
                Err(WalError::Io { op, file, source }) => {
                    let file = file.display();
                    tracing::error!(op, %file, error = %source, "log is read-only, and its last records may not be durable");
                }
                healed => healed?,
            }
        }
        wal.find_jumps();
        Ok((wal, found.report))
    }

    /// Appends records at `first`, which must be the next version. In a log that never had a record, it may be any
    /// version. The batch goes into one segment with one write. It is then visible to readers, and durable after the
    /// next [`sync`](Self::sync).
    ///
    /// # Errors
    /// [`WalError::Gap`], [`WalError::TimeFalls`] and [`WalError::TooLarge`] reject the batch before anything is
    /// written. After an I/O error no record of the batch is visible, and the next append starts a new segment. If the
    /// process stops before that, recovery may still find records of the batch. [`WalError::Poisoned`] after a failed
    /// sync.
    pub fn append(&self, first: Version, records: &[NewRecord], now_ns: i64) -> Result<AppendOutcome> {
        self.append_locked(&mut self.writer.lock(), first, records, now_ns)
    }

    /// A non-blocking [`append`](Self::append). Returns `None` and changes nothing if the batch needs a new segment or
    /// an update of the `end` file, or if another call holds the writer lock.
    ///
    /// # Errors
    /// As [`append`](Self::append).
    pub fn try_append(
        &self,
        first: Version,
        records: &[NewRecord],
        now_ns: i64,
    ) -> Result<Option<AppendOutcome>> {
        let Some(mut writer) = self.writer.try_lock_for(TRY_LOCK_TIMEOUT) else { return Ok(None) };
        if writer.must_roll(&self.shared, batch::bytes_max(records), now_ns)
            || writer.step_to(records).is_some()
            || !writer.is_end_marker_current(&self.shared, records.len() as u64)
        {
            return Ok(None);
        }
        self.append_locked(&mut writer, first, records, now_ns).map(Some)
    }

    pub(crate) fn append_locked(
        &self,
        writer: &mut Writer,
        first: Version,
        records: &[NewRecord],
        now_ns: i64,
    ) -> Result<AppendOutcome> {
        self.shared.check_writable()?;
        let durable_next = self.shared.durable_next();
        if records.is_empty() {
            return Ok(AppendOutcome { first, next: first, durable_next });
        }
        self.check(writer, first, records)?;
        if writer.tail.is_none() {
            self.shared.publish_next(first);
            self.shared.publish_durable(first);
        }
        if let Some(time_ns) = writer.step_to(records) {
            // The header must show the step, also on a follower that appends much later.
            writer.start_segment(&self.shared, now_ns.min(time_ns))?;
        } else if writer.must_roll(&self.shared, batch::bytes_max(records), now_ns) {
            writer.start_segment(&self.shared, now_ns)?;
        }
        writer.update_end_marker(&self.shared, records.len() as u64, now_ns)?;
        let next = writer.write(&self.shared, records)?;
        let bytes = records.iter().map(|record| record.body.len() as u64).sum();
        self.shared.appended_records.increment(records.len() as u64);
        self.shared.appended_bytes.increment(bytes);
        Ok(AppendOutcome { first, next, durable_next: self.shared.durable_next() })
    }

    fn check(&self, writer: &Writer, first: Version, records: &[NewRecord]) -> Result<()> {
        let expected = self.shared.next();
        let ends = first.checked_add(records.len() as u64).is_some_and(|next| next.0 < u64::MAX);
        let blank = writer.tail.is_none() && !writer.is_start_fixed;
        if !ends || (!blank && first != expected) {
            return Err(WalError::Gap { expected, got: first });
        }
        let last_ns = writer.last.map_or(i64::MIN, |last| last.time_ns);
        let mut previous_ns = writer.step_to(records).unwrap_or(last_ns);
        let mut version = first;
        for record in records {
            let time_ns = record.time_ns;
            if time_ns < previous_ns {
                return Err(WalError::TimeFalls { version, time_ns, previous_ns });
            }
            let schemas = record.schemas.iter().map(|schema| schema.bytes.len());
            let bytes = schemas.chain([record.body.len()]).max().unwrap_or(0);
            if bytes > BODY_BYTES_MAX {
                return Err(WalError::TooLarge { version, bytes, bytes_max: BODY_BYTES_MAX });
            }
            previous_ns = time_ns;
            version = version.next();
        }
        Ok(())
    }

    /// Makes all earlier appends durable and returns the version after the last durable record. Concurrent calls share
    /// one fsync. No fsync happens if nothing new was appended.
    ///
    /// # Errors
    /// A failed fsync makes the log read-only, see [`heal`](Self::heal).
    pub fn sync(&self) -> Result<Version> {
        let wanted = self.shared.next();
        let is_done = || self.shared.durable_next() >= wanted || self.shared.is_poisoned();
        let Some(permit) = self.sync_queue.acquire_unless(wanted, is_done) else {
            self.shared.check_writable()?;
            return Ok(self.shared.durable_next());
        };
        // Read the end again after the wait, so that this fsync covers more waiters.
        let (next, file, segment, evictable) = {
            let mut writer = self.writer.lock();
            let Some(tail) = &mut writer.tail else { return Ok(self.shared.durable_next()) };
            (self.shared.next(), tail.file(&self.shared)?, Arc::clone(&tail.segment), tail.take_evictable())
        };
        sync_or_poison(&self.shared, &*file, &segment)?;
        // A roll may have raised the durable version further. Nothing lowers it while the permit is held.
        self.shared.raise_durable(next);
        let durable = self.shared.durable_next();
        permit.complete(durable);
        if !evictable.is_empty() && self.is_evicting.load(Ordering::Relaxed) {
            file.evict(evictable);
        }
        Ok(durable)
    }

    /// Sets whether [`sync`](Self::sync) drops the records that it has made durable from the page cache. A log that
    /// nobody reads then reuses a few pages, instead of displacing those of other files.
    pub fn set_evicting(&self, is_evicting: bool) {
        self.is_evicting.store(is_evicting, Ordering::Relaxed);
    }

    /// Preallocates disk space for `bytes` of future records ([`record_bytes`](crate::record_bytes) each), so that a
    /// full disk is detected before a proposal and not in the middle of it. Include all records that are proposed but
    /// not yet appended.
    ///
    /// # Errors
    /// As [`append`](Self::append). Expect [`WalError::is_out_of_space`].
    pub fn reserve(&self, bytes: u64, now_ns: i64) -> Result<()> {
        let mut writer = self.writer.lock();
        self.shared.check_writable()?;
        if writer.tail.is_none() {
            return Ok(()); // The first append chooses the version, and so the file name.
        }
        if writer.must_roll(&self.shared, bytes, now_ns) {
            writer.start_segment(&self.shared, now_ns)?;
        }
        writer.update_end_marker(&self.shared, self.shared.options.version_headroom(), now_ns)?;
        writer.reserve(&self.shared, bytes)
    }

    /// A non-blocking [`reserve`](Self::reserve). Returns false and changes nothing unless an earlier call preallocated
    /// enough space.
    ///
    /// # Errors
    /// [`WalError::Poisoned`] after a failed sync.
    pub fn try_reserve(&self, bytes: u64, now_ns: i64) -> Result<bool> {
        let Some(writer) = self.writer.try_lock_for(TRY_LOCK_TIMEOUT) else { return Ok(false) };
        self.shared.check_writable()?;
        Ok(writer.tail.is_none()
            || (!writer.must_roll(&self.shared, bytes, now_ns)
                && writer.has_reserved(bytes)
                && writer.is_end_marker_current(&self.shared, self.shared.options.version_headroom())))
    }

    /// Changes when segments are closed, from the next append on.
    pub fn set_rolling(&self, rolling: Rolling) {
        *self.rolling.lock() = rolling;
    }

    /// Closes the last segment unless it is empty. The new segment starts at the next version.
    ///
    /// # Errors
    /// As [`sync`](Self::sync) and [`append`](Self::append).
    pub fn roll(&self, now_ns: i64) -> Result<()> {
        let mut writer = self.writer.lock();
        self.shared.check_writable()?;
        if writer.tail.as_ref().is_some_and(|tail| !tail.is_empty(self.shared.next())) {
            writer.start_segment(&self.shared, now_ns)?;
        }
        Ok(())
    }

    /// Releases file handles and memory that were not used since the last call. Call it from a timer: an idle log then
    /// holds no handle, and a few hundred bytes for each segment. It syncs first, because an fsync on a new handle may
    /// not report earlier write errors.
    ///
    /// # Errors
    /// As [`sync`](Self::sync).
    pub fn rest(&self) -> Result<()> {
        let idle = self.writer.lock().tail.as_ref().is_some_and(|tail| !tail.used);
        if idle && !self.is_poisoned() {
            self.sync()?;
        }
        let mut writer = self.writer.lock();
        writer.release_if_idle(&self.shared);
        let segments = self.shared.segments();
        let closed = segments.split_last().map_or(&[][..], |(_, closed)| closed);
        closed.iter().for_each(|segment| segment.unload_unused_index());
        Ok(())
    }

    /// Closes the last segment if it is older than the roll period. Call it from a timer; appends make this check
    /// themselves. It also records a [clock step](crate::ClockStep) that no append has shown yet.
    ///
    /// # Errors
    /// As [`roll`](Self::roll).
    pub fn roll_if_due(&self, now_ns: i64) -> Result<()> {
        let mut writer = self.writer.lock();
        if writer.is_ahead_of(now_ns) {
            self.shared.check_writable()?;
            return writer.start_segment(&self.shared, now_ns);
        }
        let due = writer.is_due(now_ns);
        drop(writer);
        if due { self.roll(now_ns) } else { Ok(()) }
    }

    /// Deletes expired closed segments whose records are all below `below`, oldest first.
    ///
    /// # Errors
    /// I/O errors. A segment that could not be deleted has still left the log, and the next call retries the deletion.
    /// Reopening the log before that brings the segment back.
    pub fn retain(&self, now_ns: i64, below: Version, retention: Retention) -> Result<RetainOutcome> {
        let mut writer = self.writer.lock();
        writer.delete_expired(&self.shared)?;
        let (count, bytes) = self.count_expired(now_ns, below, retention);
        // Unpublish before deleting, so that a reader either finds the file or learns that the version is gone.
        self.shared.publish_segments(|all| writer.expired.extend(all.drain(..count)));
        writer.delete_expired(&self.shared)?;
        Ok(RetainOutcome { segments: count, bytes, first: self.shared.first() })
    }

    /// The number of expired segments, and their size in bytes.
    fn count_expired(&self, now_ns: i64, below: Version, retention: Retention) -> (usize, u64) {
        let segments = self.shared.segments();
        let total = segments.iter().map(|segment| segment.stored_bytes()).sum();
        let closed = ages(&segments, now_ns).take_while(|age| age.next <= below);
        let candidates = Vec::from_iter(closed.map(SegmentAge::candidate));
        let count = retention::count_expired(&candidates, total, now_ns, retention);
        (count, candidates.iter().take(count).map(|candidate| candidate.bytes).sum())
    }

    /// Whether [`roll_if_due`](Self::roll_if_due), [`rest`](Self::rest) or [`retain`](Self::retain) has work to do.
    /// Does not block, so a timer can check many idle logs cheaply.
    #[must_use]
    pub fn needs_upkeep(&self, now_ns: i64, below: Version, retention: Retention) -> bool {
        let Some(writer) = self.writer.try_lock() else { return true };
        if !writer.is_idle(&self.shared, now_ns) {
            return true;
        }
        let segments = self.shared.segments();
        let closed = segments.split_last().map_or(&[][..], |(_, closed)| closed);
        closed.iter().any(|segment| segment.has_index()) || self.has_expired(now_ns, below, retention)
    }

    /// Whether [`retain`](Self::retain) would delete a segment. Does not block.
    #[must_use]
    pub fn has_expired(&self, now_ns: i64, below: Version, retention: Retention) -> bool {
        self.count_expired(now_ns, below, retention).0 > 0
    }

    /// The version after the last segment that [`retain`](Self::retain) would delete with this period and no size limit.
    /// Zero if there is none. Does not block.
    #[must_use]
    pub fn expired_below(&self, now_ns: i64, below: Version, period_s: i64) -> Version {
        let closed = self.segment_ages(now_ns);
        let reached = closed.iter().copied().take_while(|age| age.next <= below);
        let candidates = Vec::from_iter(reached.map(SegmentAge::candidate));
        let count = retention::count_expired(&candidates, 0, now_ns, Retention { period_s, size_kb: 0 });
        count.checked_sub(1).and_then(|last| closed.get(last)).map_or(Version::ZERO, |age| age.next)
    }

    /// The version after the last segment that [`retain`](Self::retain) would delete. Zero if there is none. Does not block.
    #[must_use]
    pub fn deletable_below(&self, now_ns: i64, below: Version, retention: Retention) -> Version {
        let (count, _) = self.count_expired(now_ns, below, retention);
        self.segment_ages(now_ns).iter().take(count).next_back().map_or(Version::ZERO, |age| age.next)
    }

    /// The closed segments, oldest first. Does not block.
    #[must_use]
    pub fn segment_ages(&self, now_ns: i64) -> Vec<SegmentAge> {
        let segments = self.shared.segments();
        ages(&segments, now_ns).collect()
    }

    /// Whether retention would delete more segments with the limit `reachable` than with `below`. Does not block.
    #[must_use]
    pub fn holds_back(&self, now_ns: i64, below: Version, reachable: Version, retention: Retention) -> bool {
        self.count_expired(now_ns, reachable, retention).0 > self.count_expired(now_ns, below, retention).0
    }

    /// A reader that starts at `from`.
    #[must_use]
    pub fn reader(&self, from: Version) -> Reader {
        self.handle().reader(from)
    }

    /// A handle with which other threads create readers and query positions.
    #[must_use]
    pub fn handle(&self) -> WalReader {
        WalReader::new(Arc::clone(&self.shared))
    }

    /// See [`WalReader::first_version`].
    #[must_use]
    pub fn first_version(&self) -> Version {
        self.shared.first()
    }

    /// See [`WalReader::next_version`].
    #[must_use]
    pub fn next_version(&self) -> Version {
        self.shared.next()
    }

    /// See [`WalReader::durable_next`].
    #[must_use]
    pub fn durable_next(&self) -> Version {
        self.shared.durable_next()
    }

    /// The last appended record, even if retention has deleted it. `None` if the log never had a record.
    #[must_use]
    pub fn last(&self) -> Option<LastRecord> {
        self.writer.lock().last
    }

    /// The complete records that earlier openings or truncations have left after the ends of closed segments. Those
    /// without a known version count only in the last closed segment. Blocks.
    ///
    /// # Errors
    /// I/O errors.
    pub fn discarded_records(&self) -> Result<Vec<SuspectRecords>> {
        let (segments, mut found) = (self.shared.segments(), Vec::new());
        for (age, pair) in segments.windows(2).rev().enumerate() {
            let [closed, next] = pair else { continue };
            let file_len = closed.file()?.len().map_err(WalError::io("read segment", closed.path()))?;
            let suspects = find_suspects(closed, closed.end(), next.first(), file_len)?;
            found.extend(suspects.filter(|suspects| age == 0 || suspects.last.is_some()));
        }
        Ok(found)
    }

    /// Whether a failed sync has made the log read-only.
    #[must_use]
    pub fn is_poisoned(&self) -> bool {
        self.shared.is_poisoned()
    }

    /// The number of segments and their size.
    #[must_use]
    pub fn size(&self) -> Size {
        let segments = self.shared.segments();
        Size { segments: segments.len(), bytes: segments.iter().map(|segment| segment.stored_bytes()).sum() }
    }
}

/// A closed segment as retention sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SegmentAge {
    /// The version after its last record.
    pub next: Version,
    /// Its size on disk.
    pub bytes: u64,
    /// The time from which its age counts.
    pub closed_ns: i64,
}

impl SegmentAge {
    const fn candidate(self) -> Candidate {
        Candidate { bytes: self.bytes, closed_ns: self.closed_ns }
    }
}

fn ages(segments: &[Arc<Segment>], now_ns: i64) -> impl Iterator<Item = SegmentAge> {
    segments.iter().zip(segments.iter().skip(1)).map(move |(segment, next)| {
        let Candidate { bytes, closed_ns } = Candidate::before(&next.header, segment.stored_bytes(), now_ns);
        SegmentAge { next: next.first(), bytes, closed_ns }
    })
}

/// Size of a log on disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Size {
    /// Segment files.
    pub segments: usize,
    /// Their bytes: up to the logical end of a plain segment, and the whole file of a compressed one.
    pub bytes: u64,
}

impl fmt::Debug for Wal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Wal")
            .field("dir", &self.shared.dir)
            .field("first", &self.first_version())
            .field("next", &self.next_version())
            .field("durable_next", &self.durable_next())
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rolling_changes_while_the_writer_is_busy() {
        let dir = tempfile::tempdir().unwrap();
        let (wal, _) = Wal::open(Arc::new(crate::disk::StdDisk), dir.path(), Options::default(), 0).unwrap();
        let (writer, rolling) = (wal.writer.lock(), Rolling { segment_bytes_max: 4_096, roll_period_ns: 1 });
        wal.set_rolling(rolling);
        assert_eq!(*writer.rolling.lock(), rolling);
    }
}
