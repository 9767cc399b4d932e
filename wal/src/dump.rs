//! Reads log files record by record for `wal dump`. It only reads, so it can run while a server has the log open.

use std::collections::VecDeque;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use crate::cursor::Cursor;
use crate::disk::Disk;
use crate::error::{Damage, Fault, ReadError, Result, WalError};
use crate::find::{OpenSegment, SegmentFile, find};
use crate::format::record::{BlockType, RecordHeader};
use crate::open::check_link;
use crate::record::Record;
use crate::scan::check_torn_tail;
use crate::{Kind, Version};

/// Selects the records of a dump. The default selects all.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DumpFilter {
    /// The first version.
    pub from: Option<Version>,
    /// The last version, included.
    pub to_inclusive: Option<Version>,
    /// Record kinds. Empty selects all.
    pub kinds: Vec<Kind>,
    /// Received at this time or later, nanoseconds since the epoch.
    pub since_ns: Option<i64>,
    /// Received before this time.
    pub until_ns: Option<i64>,
}

impl DumpFilter {
    fn matches(&self, header: &RecordHeader) -> bool {
        let BlockType::Record { kind, .. } = header.block_type else { return false };
        self.from.is_none_or(|from| header.version >= from)
            && self.to_inclusive.is_none_or(|to| header.version <= to)
            && (self.kinds.is_empty() || self.kinds.contains(&kind))
            && self.since_ns.is_none_or(|since| header.time_ns >= since)
            && self.until_ns.is_none_or(|until| header.time_ns < until)
    }

    /// Whether the segment's version range overlaps the filter's.
    fn may_match(&self, segment: &SegmentFile) -> bool {
        let early = self.from.zip(segment.below).is_some_and(|(from, below)| below <= from);
        let late = self.to_inclusive.is_some_and(|to| segment.first > to);
        !early && !late
    }
}

/// Iterates in order over the intact records that match `filter`, in a segment, a log's directory, or all logs in a
/// directory tree. Damage yields an error, and the iteration continues with the next segment, or after a damaged
/// piece. It skips segments outside the version range and the bodies of other records; [`verify`](crate::verify()) checks
/// those.
///
/// # Errors
/// I/O errors from listing directories.
pub fn dump(disk: &Arc<dyn Disk>, path: &Path, filter: DumpFilter) -> Result<Dump> {
    let mut dump =
        Dump { disk: Arc::clone(disk), filter, missing: Vec::new(), left: VecDeque::new(), current: None };
    for log in find(&**disk, path)? {
        dump.missing.extend(log.begin_fault.into_iter().chain(log.end_fault));
        dump.left.extend(log.segments.into_iter().filter(|segment| dump.filter.may_match(segment)));
    }
    Ok(dump)
}

/// See [`dump`].
pub struct Dump {
    disk: Arc<dyn Disk>,
    filter: DumpFilter,
    /// Errors for segments that are missing at the start or end of a log.
    missing: Vec<WalError>,
    left: VecDeque<SegmentFile>,
    current: Option<SegmentDump>,
}

/// A record and its segment file.
#[derive(Debug)]
pub struct Dumped {
    /// The segment.
    pub file: PathBuf,
    /// The record.
    pub record: Record,
}

struct SegmentDump {
    found: SegmentFile,
    opened: OpenSegment,
    cursor: Cursor,
    version: Version,
}

impl SegmentDump {
    /// Returns `None` if the segment is blank, superseded or deleted.
    fn open(disk: &Arc<dyn Disk>, found: SegmentFile, filter: &DumpFilter) -> Result<Option<Self>> {
        if found.blank || found.superseded {
            return Ok(None);
        }
        let opened = match OpenSegment::new(disk, &found) {
            Err(WalError::Io { source, .. }) if source.kind() == std::io::ErrorKind::NotFound => {
                return Ok(None);
            }
            opened => opened?,
        };
        let start = match filter.from.filter(|_| opened.content.compressed().is_some()) {
            Some(from) => opened.segment.start_near(from)?,
            None => opened.segment.start(),
        };
        let cursor = opened.segment.cursor(start)?;
        Ok(Some(Self { version: start.version.unwrap_or(found.first), found, opened, cursor }))
    }

    /// Continues with the next piece, if `error` is the damage of one piece and another follows.
    fn resume_after(self, error: &WalError) -> Option<Self> {
        let WalError::Damaged(Damage { what: Fault::Piece { .. }, offset, .. }) = error else { return None };
        // A failure here follows from the damage that is being reported.
        let start = self.opened.segment.start_after(self.cursor.offset().max(*offset)).ok()??;
        let cursor = self.opened.segment.cursor(start).ok()?;
        Some(Self { version: start.version?, cursor, ..self })
    }

    fn next(&mut self, disk: &dyn Disk, filter: &DumpFilter) -> Result<Option<Record>> {
        let limit = self.opened.limit;
        loop {
            let segment = &self.opened.segment;
            let offset = self.cursor.offset();
            let read = self.cursor.block(limit).and_then(|block| match block {
                // Skip the bodies of records that do not match.
                Some(block) if filter.matches(&block.header) => {
                    Ok(Some((block, self.cursor.body(&block, limit)?)))
                }
                Some(block) => Ok(Some((block, Bytes::new()))),
                None => Ok(None),
            });
            let (block, body) = match read {
                Ok(Some(read)) if read.0.header.version < self.opened.below => read,
                Ok(_) => return self.check_end(disk).map(|()| None),
                Err(ReadError::Invalid(_))
                    if self.found.is_last && self.opened.content.compressed().is_none() =>
                {
                    // A torn tail ends the dump. Any other fault is reported with its position.
                    return self.check_tail().map(|()| None);
                }
                Err(error) => return Err(segment.read_error(error, offset, self.version)),
            };
            self.cursor.skip(&block);
            let (version, time_ns) = (block.header.version, block.header.time_ns);
            match block.header.block_type {
                BlockType::Unknown(kind) => return Err(segment.unknown_kind(&block, kind)),
                BlockType::Schema(_) => {}
                BlockType::Record { term, kind, flags } => {
                    self.version = version.next();
                    if filter.matches(&block.header) {
                        let segment = Arc::clone(segment);
                        return Ok(Some(Record {
                            version,
                            term,
                            time_ns,
                            kind,
                            flags,
                            body,
                            segment,
                            offset: block.offset,
                        }));
                    }
                }
            }
        }
    }

    /// Checks the segment's end against its successor's header.
    fn check_end(&self, disk: &dyn Disk) -> Result<()> {
        let segment = &self.opened.segment;
        match self.found.next {
            Some(next) => check_link(disk, &self.found.dir, &segment.header, segment.seed, &next).map(drop),
            None => Ok(()),
        }
    }

    fn check_tail(&self) -> Result<()> {
        let (segment, limit) = (&self.opened.segment, self.opened.limit);
        let scanned = self.opened.scan()?;
        match scanned.stopped {
            Some(fault) => check_torn_tail(segment, &scanned, fault, limit).map(|_| ()),
            None => Ok(()),
        }
    }
}

impl Iterator for Dump {
    type Item = Result<Dumped>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(missing) = self.missing.pop() {
                return Some(Err(missing));
            }
            let Some(walk) = &mut self.current else {
                let found = self.left.pop_front()?;
                match SegmentDump::open(&self.disk, found, &self.filter) {
                    Ok(walk) => self.current = walk,
                    Err(e) => return Some(Err(e)),
                }
                continue;
            };
            match walk.next(&*self.disk, &self.filter) {
                Ok(Some(record)) => {
                    let file = walk.opened.segment.path().to_path_buf();
                    return Some(Ok(Dumped { file, record }));
                }
                Ok(None) => self.current = None,
                Err(e) => {
                    self.current = self.current.take().and_then(|walk| walk.resume_after(&e));
                    return Some(Err(e));
                }
            }
        }
    }
}

impl fmt::Debug for Dump {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Dump").field("segments_left", &self.left.len()).finish_non_exhaustive()
    }
}
