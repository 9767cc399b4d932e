//! The writer: appends to the last segment, and starts new segments.

use std::io::IoSlice;
use std::ops::Range;
use std::sync::Arc;

use model::is_far_ahead;

use crate::batch::{Batch, BatchPosition};
use crate::disk::{Access, DiskFile, temp_path, write_all_at};
use crate::error::{Result, WalError};
use crate::format::FILLER_BYTES_MAX;
use crate::format::record::BlockType;
use crate::format::segment::{HEADER_BYTES, PrevSegment, SegmentHeader, file_name};
use crate::index::Index;
use crate::record::NewRecord;
use crate::reservation::Reservation;
use crate::retained;
use crate::salt::Salts;
use crate::segment::Segment;
use crate::shared::Shared;
use crate::{LastRecord, Rolling, Version};

/// Pages are evicted in multiples of this, which no page cache folio crosses.
const EVICT_BYTES: u64 = 2 << 20;

/// Up to a quarter of a segment, or this many bytes, may be zeros.
const FILLER_BYTES_MIN: u64 = 1 << 10;

/// The zeros that follow the blocks of an append.
static FILLER: [u8; FILLER_BYTES_MAX] = [0; FILLER_BYTES_MAX];

/// State that the writer lock protects.
pub(crate) struct Writer {
    /// The last segment. `None` if the log never had one.
    pub(crate) tail: Option<Tail>,
    /// The last record of the log, even if it has been deleted.
    pub(crate) last: Option<LastRecord>,
    /// Segments that retention removed from the log and whose files still exist, oldest first.
    pub(crate) expired: Vec<Arc<Segment>>,
    /// The first version that is known to be stored in the `retained` file.
    pub(crate) retained: Version,
    /// Whether space is preallocated for the next `retained` file.
    pub(crate) retained_reserved: bool,
    /// Segments that a truncation or a reset removed from the log. Their files are deleted once the segment that
    /// supersedes them exists.
    pub(crate) superseded: Vec<Arc<Segment>>,
    /// Whether a reset has fixed the next version, even if there is no segment.
    pub(crate) is_start_fixed: bool,
    /// Sequence number of the next segment.
    pub(crate) sequence: u64,
    pub(crate) reservation: Reservation,
    pub(crate) salts: Salts,
    pub(crate) batch: Batch,
    pub(crate) rolling: Arc<parking_lot::Mutex<Rolling>>,
}

/// The last segment.
pub(crate) struct Tail {
    pub(crate) segment: Arc<Segment>,
    /// Open while the log is being written. Readers share the handle.
    pub(crate) file: Option<Arc<dyn DiskFile>>,
    /// Whether the file was used since the last [`Wal::rest`](crate::Wal::rest).
    pub(crate) used: bool,
    pub(crate) end: End,
    /// Whether it accepts appends. Cleared by a failed write or a truncation, because the bytes after the end must not
    /// be overwritten.
    pub(crate) open: bool,
    /// Length of the file's prefix that is known to have disk space.
    pub(crate) reserved: u64,
    /// The last known file size. The bytes between `end` and this size are zeros.
    pub(crate) file_len: u64,
    /// The offset up to which eviction has been considered.
    pub(crate) evicted: u64,
}

/// The end of a segment's blocks, and the CRC that the next block chains to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct End {
    pub(crate) offset: u64,
    /// Offset of the last block's header.
    pub(crate) last_offset: u64,
    /// CRC of that header, or of the segment header.
    pub(crate) chain: u32,
}

impl End {
    /// The end of a segment without blocks.
    pub(crate) fn of_empty(seed: u32) -> Self {
        Self { offset: HEADER_BYTES as u64, last_offset: 0, chain: seed }
    }
}

impl Tail {
    /// Whether it has no record. It may still have schema blocks from a crash. `next` is the log's next version.
    pub(crate) fn is_empty(&self, next: Version) -> bool {
        self.segment.first() == next
    }

    /// The predecessor link for a new segment that starts at `next`, if this one ends at `end`. A new segment replaces
    /// an empty tail, which has the same name, and inherits its link.
    pub(crate) fn prev(&self, end: End, next: Version) -> Option<PrevSegment> {
        if self.is_empty(next) {
            return self.segment.header.prev;
        }
        Some(PrevSegment {
            first: self.segment.first(),
            end: end.offset,
            last_offset: end.last_offset,
            last_crc: end.chain,
        })
    }
}

impl Tail {
    /// A tail that continues at `end`, in a file of `file_len` bytes.
    pub(crate) fn new(segment: Arc<Segment>, end: End, file_len: u64) -> Self {
        Self { segment, file: None, used: false, end, open: true, reserved: 0, file_len, evicted: 0 }
    }

    /// The range that has become complete since the last call.
    pub(crate) fn take_evictable(&mut self) -> Range<u64> {
        let end = self.end.offset - self.end.offset % EVICT_BYTES;
        std::mem::replace(&mut self.evicted, end)..end
    }

    /// The file, opened if necessary.
    pub(crate) fn file(&mut self, shared: &Shared) -> Result<Arc<dyn DiskFile>> {
        self.used = true;
        if let Some(file) = &self.file {
            return Ok(Arc::clone(file));
        }
        let file = open_for_writing(shared, &self.segment)?;
        self.segment.share_file(&file);
        Ok(Arc::clone(self.file.insert(file)))
    }

    /// Preallocates the first `wanted` bytes.
    fn reserve(&mut self, shared: &Shared, wanted: u64) -> Result<()> {
        if wanted <= self.reserved {
            return Ok(());
        }
        // Round up, so that most small writes need no system call.
        let wanted = wanted.checked_next_multiple_of(shared.disk.reserve_step()).unwrap_or(wanted);
        let reserved = self.file(shared)?.reserve(wanted);
        reserved.map_err(WalError::io("reserve space", self.segment.path()))?;
        self.reserved = wanted;
        Ok(())
    }

    /// Frees preallocated space. A failure is harmless.
    fn release(&mut self) {
        let Some(file) = self.file.as_ref().filter(|_| self.reserved > self.end.offset) else { return };
        if let Err(error) = file.release() {
            tracing::debug!(file = %self.segment.path().display(), %error, "cannot release preallocated space");
        }
        self.reserved = 0;
    }

    /// Closes the file and unloads a large index. Call it only when the tail is durable: an fsync on a new handle may
    /// not report earlier write errors.
    fn unload(&mut self) {
        self.release();
        self.file = None;
        self.segment.unload_large_index();
    }

    /// The zeros to write after a batch of `bytes` that passes the file's end, up to an aligned offset. Later appends
    /// overwrite them, so their fsyncs need not store a new file size (decision 10). Returns no zeros if their space cannot
    /// be preallocated, so that they never make a batch fail.
    fn filler(&mut self, shared: &Shared, bytes: u64) -> &'static [u8] {
        let end = self.end.offset.saturating_add(bytes);
        if end <= self.file_len {
            return &[];
        }
        // A closed segment keeps its zeros, so a small one gets few.
        let share = (1 << (end / 4).max(1).ilog2()).clamp(FILLER_BYTES_MIN, FILLER_BYTES_MAX as u64);
        let step = shared.options.filler_bytes.min(share);
        let Some(to) = end.checked_next_multiple_of(step) else { return &[] };
        if let Err(error) = self.reserve(shared, to) {
            tracing::trace!(%error, "cannot preallocate space");
            return &[];
        }
        usize::try_from(to - end).ok().and_then(|len| FILLER.get(..len)).unwrap_or(&[])
    }
}

impl Writer {
    /// Whether a batch of `bytes` needs a new segment.
    pub(crate) fn must_roll(&self, shared: &Shared, bytes: u64, now_ns: i64) -> bool {
        let Some(tail) = self.tail.as_ref().filter(|tail| tail.open) else { return true };
        let full = tail.end.offset.saturating_add(bytes) > self.rolling.lock().segment_bytes_max;
        !tail.is_empty(shared.next()) && (full || self.is_due(now_ns))
    }

    /// Whether the last segment is older than the roll period.
    pub(crate) fn is_due(&self, now_ns: i64) -> bool {
        let period_ns = self.rolling.lock().roll_period_ns;
        let created_ns = self.tail.as_ref().map(|tail| tail.segment.header.created_ns);
        period_ns > 0 && created_ns.is_some_and(|created| created.saturating_add(period_ns) <= now_ns)
    }

    /// The time of the first of `records`, if it is far below that of the last record.
    pub(crate) fn step_to(&self, records: &[NewRecord]) -> Option<i64> {
        let (last, first) = (self.last?, records.first()?);
        is_far_ahead(last.time_ns, first.time_ns).then_some(first.time_ns)
    }

    /// Whether the clock was set back, and only a new segment can record that or make the roll period work again.
    pub(crate) fn is_ahead_of(&self, now_ns: i64) -> bool {
        self.tail.as_ref().filter(|tail| tail.open).is_some_and(|tail| {
            let header = &tail.segment.header;
            // Only once, or a follower whose clock stays behind would start a segment on every call.
            let last_ns = self.last.filter(|_| !header.follows_clock_step()).map(|last| last.time_ns);
            is_far_ahead(header.created_ns.max(last_ns.unwrap_or(i64::MIN)), now_ns)
        })
    }

    /// Makes everything in the last segment durable. A failure poisons the log.
    pub(crate) fn sync(&mut self, shared: &Shared) -> Result<()> {
        let next = shared.next();
        if let Some(tail) = self.tail.as_mut().filter(|_| shared.durable_next() < next) {
            let file = tail.file(shared)?;
            sync_or_poison(shared, &*file, &tail.segment)?;
        }
        shared.raise_durable(next);
        Ok(())
    }

    /// Closes the last segment and starts a new one at `shared.next()`. Closed segments are durable, so only the last
    /// segment of a log can be torn.
    pub(crate) fn start_segment(&mut self, shared: &Shared, now_ns: i64) -> Result<()> {
        self.sync(shared)?;
        let prev = self.tail.as_ref().and_then(|tail| tail.prev(tail.end, shared.next()));
        let header = self.successor(shared, now_ns, prev);
        let file = self.create(shared, &header, &[])?;
        self.install_tail(shared, header, file, End::of_empty(shared.options.seed(&header)));
        self.reserve_retained(shared);
        Ok(())
    }

    pub(crate) fn successor(
        &mut self,
        shared: &Shared,
        now_ns: i64,
        prev: Option<PrevSegment>,
    ) -> SegmentHeader {
        let (first, sequence) = (shared.next(), self.sequence);
        self.sequence += 1;
        SegmentHeader {
            first,
            salt: self.salts.next(),
            sequence,
            created_ns: now_ns,
            prev,
            before: self.last,
        }
    }

    /// Durably creates a segment file that contains `blocks`. It gets its final name only when it is complete.
    pub(crate) fn create(
        &mut self,
        shared: &Shared,
        header: &SegmentHeader,
        blocks: &[IoSlice<'_>],
    ) -> Result<Arc<dyn DiskFile>> {
        let path = shared.dir.join(file_name(header.first));
        let temp = temp_path(&path);
        let encoded = header.encode();
        let mut slices = vec![IoSlice::new(&encoded)];
        slices.extend_from_slice(blocks);
        let written = shared.disk.create(&temp).and_then(|file| {
            write_all_at(&*file, &mut slices, 0)?;
            file.sync()?;
            Ok(file)
        });
        let file = written.map_err(WalError::io("start segment", &path))?;
        // If the rename fails halfway, the new file may exist and continue the log. So the previous segment takes no
        // more appends, and the next segment replaces or supersedes that file.
        if let Some(tail) = &mut self.tail {
            tail.open = false;
        }
        let named = shared.disk.rename(&temp, &path).and_then(|()| shared.disk.sync_dir(&shared.dir));
        if let Err(e) = named {
            let failed = Segment::new(&shared.disk, &shared.dir, *header, 0, &shared.options);
            self.superseded.push(Arc::new(failed));
            return Err(WalError::io("start segment", &path)(e));
        }
        Ok(file)
    }

    /// Makes a newly created segment the tail. It replaces an empty tail.
    pub(crate) fn install_tail(
        &mut self,
        shared: &Shared,
        header: SegmentHeader,
        file: Arc<dyn DiskFile>,
        end: End,
    ) {
        let segment = Arc::new(Segment::new(&shared.disk, &shared.dir, header, end.offset, &shared.options));
        segment.set_index(Index::default());
        segment.share_file(&file);
        let replaced = |old: &Arc<Segment>| old.first() == segment.first();
        shared.publish_segments(|segments| {
            segments.pop_if(|last| replaced(last));
            segments.push(Arc::clone(&segment));
        });
        if let Some(mut old) = self.tail.take() {
            let replaced = replaced(&old.segment);
            close(&mut old, replaced);
        }
        tracing::debug!(dir = %shared.dir.display(), first = %header.first, "segment started");
        let tail = Tail::new(segment, end, end.offset);
        self.tail = Some(Tail { file: Some(file), used: true, ..tail });
        self.delete_superseded(shared, header.first);
    }

    /// Deletes the files of expired segments, oldest first, so that a crash leaves no gap. Superseded segments are
    /// deleted first: recovery recognizes them only by the segment that superseded them, which may be among the
    /// expired.
    pub(crate) fn delete_expired(&mut self, shared: &Shared) -> Result<()> {
        let superseding = self.tail.as_ref().is_some_and(|tail| tail.open);
        if !superseding && !self.superseded.is_empty() {
            return Ok(()); // Retry once the superseding segment exists.
        }
        while let Some(segment) = self.superseded.last() {
            shared.delete(segment)?;
            self.superseded.pop();
        }
        let first = shared.first();
        if !self.expired.is_empty() && self.retained < first {
            // This uses up the preallocated space, even if it fails halfway.
            self.retained_reserved = false;
            retained::store(&*shared.disk, &shared.dir, first)?;
            self.retained = first;
        }
        while let Some(segment) = self.expired.first() {
            shared.delete(segment)?;
            self.expired.remove(0);
        }
        self.reserve_retained(shared);
        Ok(())
    }

    /// Preallocates the next `retained` file once the log has had a closed segment. Retention writes that file before
    /// it deletes anything, so it could otherwise not free space on a full disk.
    fn reserve_retained(&mut self, shared: &Shared) {
        if self.retained_reserved || self.tail.as_ref().is_none_or(|tail| tail.segment.header.prev.is_none())
        {
            return;
        }
        match retained::reserve(&*shared.disk, &shared.dir) {
            Ok(()) => self.retained_reserved = true,
            Err(error) => {
                tracing::debug!(dir = %shared.dir.display(), %error, "cannot preallocate the retention marker")
            }
        }
    }

    /// Tries to delete the files of superseded segments, now that the segment starting at `first` exists.
    fn delete_superseded(&mut self, shared: &Shared, first: Version) {
        // The new segment may have reused a file name, which must not be deleted.
        self.expired.retain(|segment| segment.first() != first);
        self.superseded.retain(|segment| segment.first() != first && shared.delete(segment).is_err());
    }

    /// Releases the file handle and the write buffers, unless the tail was used since the last call.
    pub(crate) fn release_if_idle(&mut self, shared: &Shared) {
        let durable = shared.durable_next() >= shared.next() && !shared.is_poisoned();
        if let Some(tail) = &mut self.tail
            && !std::mem::take(&mut tail.used)
            && durable
        {
            tail.unload();
            self.batch = Batch::default();
        }
    }

    /// Whether there is nothing to delete, close or release.
    pub(crate) fn is_idle(&self, shared: &Shared, now_ns: i64) -> bool {
        let is_tail_idle = self.tail.as_ref().is_none_or(|tail| {
            let must_close = self.is_due(now_ns) && !tail.is_empty(shared.next());
            !tail.used && tail.file.is_none() && !must_close
        });
        is_tail_idle && !self.is_ahead_of(now_ns) && self.expired.is_empty() && self.superseded.is_empty()
    }

    /// Whether `bytes` after the tail's end are already preallocated.
    pub(crate) fn has_reserved(&self, bytes: u64) -> bool {
        self.tail.as_ref().is_some_and(|tail| tail.end.offset.saturating_add(bytes) <= tail.reserved)
    }

    /// Preallocates `bytes` after the tail's end.
    pub(crate) fn reserve(&mut self, shared: &Shared, bytes: u64) -> Result<()> {
        let Some(tail) = &mut self.tail else { return Ok(()) };
        tail.reserve(shared, tail.end.offset.saturating_add(bytes))
    }

    /// Whether `records` more can be appended without an update of the `end` file.
    pub(crate) fn is_end_marker_current(&self, shared: &Shared, records: u64) -> bool {
        self.tail
            .as_ref()
            .is_some_and(|tail| self.reservation.is_current(shared, &tail.segment.header, records))
    }

    /// Updates the `end` file, if necessary, before `records` are appended to the last segment.
    pub(crate) fn update_end_marker(&mut self, shared: &Shared, records: u64, now_ns: i64) -> Result<()> {
        let Some(tail) = &self.tail else { return Ok(()) };
        self.reservation.update(shared, &tail.segment.header, records, now_ns)
    }

    /// Appends a validated batch to the open tail, and publishes it.
    pub(crate) fn write(&mut self, shared: &Shared, records: &[NewRecord]) -> Result<Version> {
        let Some(tail) = &mut self.tail else { return Ok(shared.next()) };
        let file = tail.file(shared)?;
        let position = BatchPosition {
            seed: tail.segment.seed,
            offset: tail.end.offset,
            chain: tail.end.chain,
            version: shared.next(),
            durable_next: shared.durable_next(),
        };
        let known = tail.segment.with_index(|index| {
            self.batch.encode(position, records, |key| index.schema_offset(key).is_some());
        });
        known?;
        let filler = tail.filler(shared, self.batch.bytes());
        let mut slices = self.batch.slices();
        if !filler.is_empty() {
            slices.push(IoSlice::new(filler));
        }
        let written = write_all_at(&*file, &mut slices, tail.end.offset);
        drop(slices);
        let end = tail.end.offset + self.batch.bytes() + filler.len() as u64;
        tail.file_len = tail.file_len.max(end);
        self.batch.release();
        if let Err(e) = written {
            tail.open = false;
            return Err(WalError::io("append", tail.segment.path())(e));
        }
        Ok(self.publish(shared))
    }

    /// Makes the batch visible to readers. Its blocks must already be in the tail's file.
    pub(crate) fn publish(&mut self, shared: &Shared) -> Version {
        let mut next = shared.next();
        if let (Some(tail), Some(block)) = (&mut self.tail, self.batch.blocks.last()) {
            tail.end = End { offset: block.end(), last_offset: block.offset, chain: block.crc };
            tail.segment.index_blocks(&self.batch.blocks);
            tail.segment.publish_end(tail.end.offset);
            if let BlockType::Record { term, .. } = block.header.block_type {
                let (version, time_ns) = (block.header.version, block.header.time_ns);
                self.last = Some(LastRecord { version, term, time_ns });
                next = version.next();
            }
            shared.publish_next(next);
        }
        next
    }
}

/// Syncs the last segment. After a failure the page cache may differ from the disk, so the log is read-only until it is
/// healed. Syncs are serialized, because the kernel reports a failure only once and every waiter must see it.
pub(crate) fn sync_or_poison(shared: &Shared, file: &dyn DiskFile, segment: &Segment) -> Result<()> {
    let _one = shared.fsync.lock();
    shared.check_writable()?;
    #[expect(clippy::disallowed_methods, reason = "feeds a metric and decides nothing")]
    let started = std::time::Instant::now();
    let synced = file.sync();
    metrics::histogram!("tidemark_wal_fsync_duration_seconds").record(started.elapsed());
    synced.map_err(|e| {
        metrics::counter!("tidemark_wal_fsync_failures_total").increment(1);
        shared.set_poisoned(true);
        shared.create_sync_failed_marker();
        tracing::error!(file = %segment.path().display(), error = %e, "fsync failed, log is read-only");
        WalError::io("sync", segment.path())(e)
    })
}

/// Opens a segment that is the tail or is about to become it.
pub(crate) fn open_for_writing(shared: &Shared, segment: &Segment) -> Result<Arc<dyn DiskFile>> {
    shared.disk.open(segment.path(), Access::Write).map_err(WalError::io("open segment", segment.path()))
}

/// Frees the preallocated space of a finished segment and stores its index. A failure is harmless.
fn close(tail: &mut Tail, replaced: bool) {
    tail.release();
    if replaced {
        tail.segment.publish_end(0); // Makes its readers look up their version again.
    } else {
        tail.segment.close_index();
    }
}
