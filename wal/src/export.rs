//! Copies of a log for another replica: record by record with their schemas, or as whole files.

use std::collections::VecDeque;
use std::path::Path;

use crate::error::{Result, WalError};
use crate::format::marker::EndMarker;
use crate::format::segment::file_name;
use crate::rewind::end_before;
use crate::{NewRecord, Reader, SchemaBlock, SchemaKey, Version, Wal, jump, retained};

/// Reads records in the form in which another log can append them.
///
/// The log does not know which schemas a body names. Each record therefore carries the schemas that precede it in its
/// segment and that no earlier record of this reader carried. It never carries a later one, which may yet be truncated.
#[derive(Debug)]
pub struct CopyReader {
    reader: Reader,
    segment: Option<Version>,
    /// Schemas of `segment` that no record has carried yet, by file offset.
    schemas: VecDeque<(u64, SchemaKey)>,
}

impl CopyReader {
    /// The next record. Call it only for versions that were in the log when the reader was created.
    ///
    /// # Errors
    /// As [`Reader::next`].
    pub fn next_record(&mut self) -> Result<Option<NewRecord>> {
        let at = self.reader.position();
        let Some(record) = self.reader.next()? else { return Ok(None) };
        if self.segment.replace(record.segment_first()) != Some(record.segment_first()) {
            self.schemas = record.segment.with_index(crate::index::Index::schemas_by_offset)?.into();
        }
        let mut schemas = Vec::new();
        while let Some((_, key)) = self.schemas.pop_front_if(|(offset, _)| *offset < record.offset) {
            schemas.extend(record.schema(key)?.map(|bytes| SchemaBlock { key, bytes }));
        }
        let (term, time_ns, kind, flags) = (record.term, record.time_ns, record.kind, record.flags);
        Ok(Some(NewRecord { term, time_ns, kind, flags, body: jump::body_to_copy(&record, at), schemas }))
    }
}

impl Wal {
    /// A [`CopyReader`] that starts at `from`.
    #[must_use]
    pub fn copy_reader(&self, from: Version) -> CopyReader {
        CopyReader { reader: self.reader(from).unmapped(), segment: None, schemas: VecDeque::new() }
    }

    /// Appends the records of `later` that follow this log, and copies its padded ranges. Segments are closed at the
    /// same versions as in `later`. No other roll may happen, or a record would lack its schemas.
    ///
    /// # Errors
    /// As [`Reader::next`] and [`append`](Self::append).
    pub fn extend_from(&self, later: &Self, now_ns: i64) -> Result<()> {
        let from = self.next_version();
        let (mut reader, mut segment) = (later.copy_reader(from), None);
        while let Some(record) = reader.next_record()? {
            if std::mem::replace(&mut segment, reader.segment) != reader.segment {
                self.roll(now_ns)?;
            }
            self.append(self.next_version(), &[record], now_ns)?;
        }
        let padding = later.shared.padding.read().clone();
        let copied = from..self.next_version();
        self.record_padding(padding.into_iter().filter(|range| copied.contains(&range.start)))
    }

    /// Writes a durable log with the retained records below `next` into the empty directory `into`. Closed segments are
    /// hard-linked. The caller pauses retention meanwhile, and never truncates these records.
    ///
    /// # Errors
    /// I/O errors, and [`WalError::Purged`] if the log begins after `next`.
    pub fn export(&self, next: Version, into: &Path) -> Result<()> {
        let disk = &*self.shared.disk;
        let segments = self.shared.segments();
        let kept = &segments[..segments.partition_point(|segment| segment.first() <= next)];
        let Some((last, closed)) = kept.split_last() else {
            return Err(WalError::Purged { version: next, first: self.shared.first() });
        };
        disk.create_dir_all(into).map_err(WalError::io("create directory", into))?;
        for segment in closed {
            let to = into.join(file_name(segment.first()));
            let _not_replaced = self.shared.linking.lock();
            disk.link(segment.path(), &to).map_err(WalError::io("link segment", &to))?;
        }
        let (end, _) = end_before(last, next)?;
        let to = into.join(file_name(last.first()));
        let copied = last.file()?.copy_prefix(disk, end.offset, &to);
        copied.map_err(|error| error.at("copy segment", last.path(), 0, last.first()))?;
        retained::store(disk, into, closed.first().unwrap_or(last).first())?;
        let padding = self.shared.padding.read().clone();
        EndMarker { segment: last.first(), sequence: last.header.sequence, limit: next, padding }
            .store(disk, into)
    }
}
