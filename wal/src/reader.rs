//! Readers. Any number of them can run concurrently with the writer.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use crate::content::Content;
use crate::cursor::{Cursor, Start};
use crate::disk::ReadBuffer;
use crate::error::{Result, WalError};
use crate::format::record::BlockType;
use crate::record::Record;
use crate::segment::Segment;
use crate::shared::Shared;
use crate::watermark::Passed;
use crate::{LastRecord, Version};

/// How often a reader retries when a segment is deleted between its lookup and its opening.
const LOOKUPS_MAX: usize = 8;

/// A cheap handle for reading a log from other threads.
#[derive(Clone, Debug)]
pub struct WalReader {
    shared: Arc<Shared>,
}

impl WalReader {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self { shared }
    }

    /// A reader that starts at `from`, which need not be appended yet. It opens no file before [`Reader::next`].
    #[must_use]
    pub fn reader(&self, from: Version) -> Reader {
        Reader {
            shared: Arc::clone(&self.shared),
            at: from,
            position: None,
            spare: ReadBuffer::default(),
            spare_file: None,
            may_map: true,
        }
    }

    /// The record at `version`, or `None` if it has not been appended yet. Use a [`Reader`] for consecutive records.
    ///
    /// # Errors
    /// As [`Reader::next`].
    pub fn get(&self, version: Version) -> Result<Option<Record>> {
        self.reader(version).next()
    }

    /// Term and time of the record at `version`, without reading its body. `None` if it has not been appended yet. Also
    /// works for the version just before the first one, if the first segment's header stores it.
    ///
    /// # Errors
    /// As [`Reader::next`].
    pub fn identity(&self, version: Version) -> Result<Option<LastRecord>> {
        if let Some(before) = self.before_first().filter(|before| before.version == version) {
            return Ok(Some(before));
        }
        self.reader(version).next_identity()
    }

    /// The first version that can be read, or the next one if the log is empty.
    #[must_use]
    pub fn first_version(&self) -> Version {
        self.shared.first()
    }

    /// The version that the next append gets. Every version from the first up to, not including, this one can be read.
    #[must_use]
    pub fn next_version(&self) -> Version {
        self.shared.next()
    }

    /// Every version below this one is durable. Never above [`next_version`](Self::next_version).
    #[must_use]
    pub fn durable_next(&self) -> Version {
        self.shared.durable_next()
    }

    /// The range of [padding](crate::Wal::pad) that contains `version`, also if retention has deleted it.
    #[must_use]
    pub fn padding_at(&self, version: Version) -> Option<Range<Version>> {
        let padding = self.shared.padding.read();
        let at = padding.partition_point(|range| range.end <= version);
        padding.get(at).filter(|range| range.start <= version).cloned()
    }

    /// Number of versions in `range` that are not [padding](crate::Wal::pad).
    #[must_use]
    pub fn count_records(&self, range: Range<Version>) -> u64 {
        let overlap =
            |with: &Range<Version>| with.end.min(range.end).0.saturating_sub(with.start.max(range.start).0);
        overlap(&range).saturating_sub(self.shared.padding.read().iter().map(overlap).sum())
    }

    /// The record before [`first_version`](Self::first_version), known after retention or a reset. This is Raft's last
    /// purged log id.
    #[must_use]
    pub fn before_first(&self) -> Option<LastRecord> {
        self.shared.segments().first().and_then(|segment| segment.header.before)
    }

    pub(crate) fn segments(&self) -> Arc<Vec<Arc<Segment>>> {
        self.shared.segments()
    }
}

/// Reads records in order. It sees exactly the versions below the published [`next_version`](WalReader::next_version).
/// At the end it returns `None`, and it continues after further appends.
///
/// A reader in the middle of a segment that retention deletes finishes that segment. If the log is truncated (Raft
/// conflict) before the reader's position, the reader continues at its version in the new history. That never affects
/// readers below the committed version, because Raft never truncates committed records.
pub struct Reader {
    shared: Arc<Shared>,
    at: Version,
    /// Boxed, because every record moves it out and back.
    position: Option<Box<Position>>,
    /// The read buffer from before a seek, kept for reuse.
    spare: ReadBuffer,
    /// The compressed file from before a seek. Holding it keeps its last piece, where a binary search ends.
    spare_file: Option<Content>,
    may_map: bool,
}

struct Position {
    segment: Arc<Segment>,
    cursor: Cursor,
}

impl Reader {
    /// Makes this reader copy record bodies in every [`ReadMode`](crate::ReadMode). Use it if bodies are kept for long: a
    /// mapped body holds the disk space of its whole segment, and the kernel may evict its pages.
    #[must_use]
    pub fn unmapped(self) -> Self {
        Self { may_map: false, position: None, ..self }
    }

    /// The version that [`next`](Self::next) reads.
    #[must_use]
    pub fn position(&self) -> Version {
        self.at
    }

    /// Moves to `version`.
    pub fn seek(&mut self, version: Version) {
        if version != self.at {
            self.at = version;
            if let Some(position) = self.position.take() {
                let file;
                (file, self.spare) = position.cursor.into_parts();
                self.spare_file = file.compressed().is_some().then_some(file);
            }
        }
    }

    /// Frees the read-ahead buffer and keeps the position. Call it before a long wait.
    pub fn release_buffer(&mut self) {
        (self.spare, self.spare_file) = Default::default();
        if let Some(position) = &mut self.position {
            position.cursor.release_buffer();
        }
    }

    /// The next record, or `None` at the end of the log. Blocks only for disk reads. Within the padding of a
    /// [restore](crate::Wal::pad_to), it is the padding's last record, whose version is beyond the position.
    ///
    /// # Errors
    /// [`WalError::Purged`] if retention has deleted the version; I/O errors; damage; a record kind of a later release.
    /// The reader keeps its position.
    #[allow(clippy::should_implement_trait, reason = "fallible, and not at its end after None")]
    #[inline]
    pub fn next(&mut self) -> Result<Option<Record>> {
        self.advance(|position, block, limit| {
            let BlockType::Record { term, kind, flags } = block.header.block_type else { return Ok(None) };
            position
                .cursor
                .verify_body(block, limit)
                .map_err(|error| position.segment.read_error(error, block.offset, block.header.version))?;
            let body = position.cursor.verified_body(block);
            let segment = Arc::clone(&position.segment);
            let (version, time_ns) = (block.header.version, block.header.time_ns);
            Ok(Some(Record { version, term, time_ns, kind, flags, body, segment, offset: block.offset }))
        })
    }

    /// Skips the next record without reading its body, and returns its identity.
    ///
    /// # Errors
    /// As [`next`](Self::next).
    pub fn next_identity(&mut self) -> Result<Option<LastRecord>> {
        self.advance(|_, block, _| {
            let BlockType::Record { term, .. } = block.header.block_type else { return Ok(None) };
            Ok(Some(LastRecord { version: block.header.version, term, time_ns: block.header.time_ns }))
        })
    }

    /// Waits until the version at the reader's position has been appended. Misses no wake-up, and does not poll.
    pub fn ready(&self) -> Passed<'_> {
        self.shared.next.passed(self.at)
    }

    /// Finds the block of the record at `self.at`, passes it to `take` and moves past it.
    #[inline]
    fn advance<T>(
        &mut self,
        take: impl FnOnce(&mut Position, &crate::cursor::Block, u64) -> Result<Option<T>>,
    ) -> Result<Option<T>> {
        loop {
            // Load the version before the segment's end. The writer publishes them in the opposite order, so the end
            // covers the version.
            if self.at >= self.shared.next() {
                return Ok(None);
            }
            let mut position = match self.position.take() {
                Some(position) if position.cursor.offset() < position.segment.end() => position,
                old => self.locate(old)?,
            };
            let limit = position.segment.end();
            let offset = position.cursor.offset();
            let block = position.cursor.block(limit);
            let block = block.map_err(|error| position.segment.read_error(error, offset, self.at))?;
            let Some(block) = block else { continue }; // truncated meanwhile: retry
            match block.header.block_type {
                BlockType::Unknown(kind) => return Err(position.segment.unknown_kind(&block, kind)),
                BlockType::Record { .. }
                    if block.header.version == self.at || block.header.jumps_over(self.at) =>
                {
                    let taken = take(&mut position, &block, limit)?;
                    position.cursor.skip(&block);
                    self.position = Some(position);
                    self.at = block.header.version.next();
                    return Ok(taken);
                }
                BlockType::Record { .. } | BlockType::Schema(_) => position.cursor.skip(&block),
            }
            self.position = Some(position);
        }
    }

    /// Opens the segment of `self.at`, near that version. Reuses the previous position's buffer.
    #[cold]
    fn locate(&mut self, mut old: Option<Box<Position>>) -> Result<Box<Position>> {
        let _kept_open = self.spare_file.take();
        let mut tries = 0;
        loop {
            let segment = self.shared.segment_of(self.at)?;
            let opened = segment.start_near(self.at).and_then(|start| Ok((segment.file()?, start)));
            match opened {
                Ok((file, start)) => return Ok(self.new_position(segment, file, start, old.take())),
                // deleted or replaced since it was looked up
                Err(WalError::Io { source, .. })
                    if source.kind() == std::io::ErrorKind::NotFound && tries < LOOKUPS_MAX => {}
                Err(e) => return Err(e),
            }
            tries += 1;
        }
    }

    fn new_position(
        &mut self,
        segment: Arc<Segment>,
        file: Content,
        start: Start,
        old: Option<Box<Position>>,
    ) -> Box<Position> {
        let mut cursor = match old {
            Some(mut old) => {
                old.cursor.restart(file, segment.seed, start);
                old.cursor
            }
            None => {
                let cursor = Cursor::new(file, segment.seed, start, self.shared.options.read_bytes);
                cursor.with_buffer(std::mem::take(&mut self.spare))
            }
        };
        if self.may_map && self.shared.is_sealed(&segment) {
            cursor.allow_mapping();
        }
        Box::new(Position { segment, cursor })
    }
}

impl fmt::Debug for Reader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reader").field("at", &self.at).finish_non_exhaustive()
    }
}
