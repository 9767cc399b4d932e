//! Operations that move the end of the log: truncation (Raft conflict), reset (snapshot installed), and healing after a
//! failed sync. None of them shrinks or overwrites a file. Each starts a segment whose header stores the end of the
//! previous one.

use std::sync::Arc;

use parking_lot::MutexGuard;

use crate::batch::{Batch, BatchPosition};
use crate::error::{Result, WalError};
use crate::format::record::BlockType;
use crate::format::segment::SegmentHeader;
use crate::log::Wal;
use crate::record::{NewRecord, SchemaBlock};
use crate::segment::Segment;
use crate::shared::Shared;
use crate::sync_queue::SyncPermit;
use crate::writer::{End, Tail, Writer, open_for_writing};
use crate::{LastRecord, Version, jump};

impl Wal {
    /// Removes all versions from `from` on. Durable when it returns.
    ///
    /// # Errors
    /// [`WalError::Purged`] if `from` is below the first version. After an I/O error,
    /// [`next_version`](Self::next_version) shows whether the versions were removed. If so, readers and appends no
    /// longer see them, and the next append makes the removal durable. A crash before that may bring them back.
    pub fn cut_from(&self, from: Version, now_ns: i64) -> Result<()> {
        let (_permit, mut writer) = self.lock_all();
        self.shared.check_writable()?;
        if from >= self.shared.next() {
            return Ok(());
        }
        if from < self.shared.first() {
            return Err(WalError::Purged { version: from, first: self.shared.first() });
        }
        writer.move_end(&self.shared, from)?;
        writer.start_segment(&self.shared, now_ns)
    }

    /// Empties the log after a snapshot was installed. The log continues at `next`, and `before` is the preceding
    /// record. Durable when it returns.
    ///
    /// # Errors
    /// I/O errors. Readers and appends still see the reset, and the next append retries the failed step. A crash before
    /// that may bring back the whole old log.
    pub fn reset(&self, next: Version, before: Option<LastRecord>, now_ns: i64) -> Result<()> {
        let (_permit, mut writer) = self.lock_all();
        self.shared.check_writable()?;
        let old = self.shared.segments();
        self.shared.publish_next(next);
        self.shared.publish_durable(next);
        self.shared.publish_segments(Vec::clear);
        writer.supersede(&old);
        writer.tail = None;
        writer.last = before;
        writer.is_start_fixed = true;
        writer.start_segment(&self.shared, now_ns)
    }

    /// Makes the log writable again after a failed sync. Reads the records that are not known to be durable, as far as
    /// the page cache has them, and rewrites them in a new segment. Opening does the same if the process stopped first.
    ///
    /// # Errors
    /// I/O errors; the log then stays read-only.
    pub fn heal(&self, now_ns: i64) -> Result<()> {
        let (_permit, mut writer) = self.lock_all();
        if !self.shared.is_poisoned() {
            return Ok(());
        }
        let durable = self.shared.durable_next();
        let records = self.read_back(durable)?;
        let Some(tail) = &writer.tail else { return Ok(()) };
        let (end, before) = end_before(&tail.segment, durable)?;
        let prev = tail.prev(end, durable);
        let mut header = writer.successor(&self.shared, now_ns, prev);
        header.first = durable;
        header.before = before;
        if let Some((last, first)) = before.zip(records.first())
            && first.time_ns < last.time_ns
        {
            // The header must still show the clock step.
            header.created_ns = now_ns.min(first.time_ns);
        }
        writer.rewrite_records(&self.shared, header, &records, end)?;
        self.shared.remove_sync_failed_marker()?;
        self.shared.set_poisoned(false);
        tracing::info!(dir = %self.shared.dir.display(), from = %durable, records = records.len(), "rewrote unsynced records, log is writable again");
        Ok(())
    }

    fn lock_all(&self) -> (Option<SyncPermit<'_>>, MutexGuard<'_, Writer>) {
        // No sync covers this version, so the call always gets the permit.
        let permit = self.sync_queue.acquire_unless(Version(u64::MAX), || false);
        (permit, self.writer.lock())
    }

    /// Reads the records from `from` on. The first carries all schemas of its segment, because the log does not know
    /// which ones a record needs.
    fn read_back(&self, from: Version) -> Result<Vec<NewRecord>> {
        let mut reader = self.reader(from);
        let (mut records, mut at) = (Vec::new(), from);
        while let Some(record) = reader.next()? {
            let mut schemas = Vec::new();
            if records.is_empty() {
                for key in record.segment.schema_keys()? {
                    schemas.extend(record.schema(key)?.map(|bytes| SchemaBlock { key, bytes }));
                }
            }
            let (term, time_ns, kind, flags) = (record.term, record.time_ns, record.kind, record.flags);
            records.push(NewRecord {
                term,
                time_ns,
                kind,
                flags,
                body: jump::body_to_copy(&record, at),
                schemas,
            });
            at = reader.position();
        }
        Ok(records)
    }
}

impl Writer {
    /// Moves the end of the log to `from` in memory. The next segment makes the change durable. Changes nothing on
    /// failure.
    fn move_end(&mut self, shared: &Shared, from: Version) -> Result<()> {
        let segments = shared.segments();
        let kept = segments.partition_point(|segment| segment.first() <= from);
        let (kept, dropped) = segments.split_at(kept);
        let Some(segment) = kept.last() else { return Ok(()) };
        let (end, before) = end_before(segment, from)?;
        let (file, reserved) = match &self.tail {
            Some(tail) if dropped.is_empty() => (tail.file.clone(), tail.reserved),
            _ => (Some(open_for_writing(shared, segment)?), 0),
        };
        shared.publish_next(from);
        shared.publish_durable(from.min(shared.durable_next()));
        shared.publish_segments(|all| all.truncate(kept.len()));
        self.supersede(dropped);
        segment.truncate_index(end.offset);
        segment.publish_end(end.offset);
        self.last = before;
        let tail = Tail::new(Arc::clone(segment), end, end.offset);
        self.tail = Some(Tail { file, used: true, open: false, reserved, ..tail });
        Ok(())
    }

    /// Marks segments as removed from the log. Their readers look up their version again.
    fn supersede(&mut self, segments: &[Arc<Segment>]) {
        segments.iter().for_each(|segment| segment.publish_end(0));
        self.superseded.extend_from_slice(segments);
    }

    /// Starts a segment with `records`, which replace the tail's content after `old_end`.
    fn rewrite_records(
        &mut self,
        shared: &Shared,
        header: SegmentHeader,
        records: &[NewRecord],
        old_end: End,
    ) -> Result<()> {
        let (seed, first) = (shared.options.seed(&header), header.first);
        let end = End::of_empty(seed);
        let mut batch = Batch::default();
        let position =
            BatchPosition { seed, offset: end.offset, chain: end.chain, version: first, durable_next: first };
        batch.encode(position, records, |_| false);
        let file = self.create(shared, &header, &batch.slices())?;
        if let Some(old) = &mut self.tail {
            old.segment.truncate_index(old_end.offset);
            old.segment.publish_end(old_end.offset);
            old.end = old_end;
        }
        self.install_tail(shared, header, file, end);
        self.batch = batch;
        self.publish(shared);
        self.batch.release();
        shared.publish_durable(shared.next());
        Ok(())
    }
}

/// The end of `segment` if it were truncated at `version`, and the last record before that version.
pub(crate) fn end_before(segment: &Segment, version: Version) -> Result<(End, Option<LastRecord>)> {
    let start = match version.prev() {
        Some(before) => segment.start_near(before)?,
        None => segment.start(),
    };
    let mut cursor = segment.cursor(start)?;
    let mut end = End::of_empty(segment.seed);
    let mut last = segment.header.before;
    let limit = segment.end();
    loop {
        let offset = cursor.offset();
        let block = cursor.block(limit).map_err(|error| segment.read_error(error, offset, version))?;
        let Some(block) = block.filter(|block| block.header.version < version) else {
            return Ok((end, last));
        };
        if let BlockType::Record { term, .. } = block.header.block_type {
            last = Some(LastRecord { version: block.header.version, term, time_ns: block.header.time_ns });
        }
        end = End { offset: block.end(), last_offset: block.offset, chain: block.crc };
        cursor.skip(&block);
    }
}
