//! Replaces closed segments with compressed ones.
//!
//! The compressed file is written under a temporary name, synced, and renamed over the plain one. So the segment's name
//! always belongs to one whole copy. Only the rename takes the writer lock.

use std::fmt;
use std::io::{self, IoSlice};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::Version;
use crate::cursor::{Block, Cursor};
use crate::disk::{DiskFile, write_all_at};
use crate::error::{Fault, ReadError, Result, WalError};
use crate::format::compressed::{self, CompressedHeader, PIECE_BYTES_MAX, Piece};
use crate::format::index::{IndexEntry, IndexFile};
use crate::format::piece::Encoder;
use crate::format::segment::{self, PrevSegment};
use crate::format::{ALIGN, crc};
use crate::log::Wal;
use crate::retention::Candidate;
use crate::segment::Segment;
use crate::shared::Shared;

/// This many schema blocks of a segment get a piece of their own. All later records may need them, so they must be cheap
/// to read and must not share the fate of a large piece. The limit keeps the pieces large if there are many.
const SCHEMA_PIECES_MAX: usize = 64;

/// The file is synced in steps of this size, because one large fsync would delay those of the writers.
const SYNC_BYTES: u64 = 4 << 20;

/// The compression of one segment. Call [`step`](Self::step) until it returns false, and then [`finish`](Self::finish).
/// The log may be used in any way meanwhile. Dropping it cancels the work and removes the temporary file.
pub struct Compression {
    claim: Claim,
    /// The segment's end, as its successor stores it.
    link: PrevSegment,
    /// Also keeps the plain file open, so that the rename does not have to free its space under the writer lock.
    cursor: Cursor,
    /// The version after the last record that was read.
    next: Version,
    /// CRC of the last block that was read.
    last_crc: u32,
    /// Verified blocks that are not yet in a piece.
    pending: Vec<u8>,
    index: IndexFile,
    output: Output,
}

/// The result of a [`Compression`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CompressOutcome {
    /// The segment's first version.
    pub first: Version,
    /// Its size before.
    pub plain_bytes: u64,
    /// Its size now.
    pub bytes: u64,
}

/// The right to write a temporary file. A log grants one at a time.
struct Claim {
    shared: Arc<Shared>,
    segment: Arc<Segment>,
    temp: PathBuf,
}

/// The pieces that have been written.
struct Output {
    file: Arc<dyn DiskFile>,
    encoder: Encoder,
    table: Vec<u8>,
    plain_offset: u64,
    offset: u64,
    synced: u64,
}

impl Wal {
    /// Whether [`compress`](Self::compress) has a segment to work on. Does not block.
    #[must_use]
    pub fn has_compressible(&self, now_ns: i64, below: Version, age_s: i64) -> bool {
        self.compressible(now_ns, below, age_s).is_some()
    }

    /// Starts to compress the oldest plain segment that has been closed for `age_s` seconds and whose records are all below
    /// `below`. Returns `None` if there is none, or if another compression is running. A segment whose compression has
    /// failed comes after the others, and a damaged one is not tried again while the log is open.
    ///
    /// # Errors
    /// I/O errors and damage. The segment is unchanged.
    pub fn compress(&self, now_ns: i64, below: Version, age_s: i64) -> Result<Option<Compression>> {
        if self.shared.is_compressing.swap(true, Ordering::AcqRel) {
            return Ok(None);
        }
        let Some((segment, link)) = self.compressible(now_ns, below, age_s) else {
            self.shared.is_compressing.store(false, Ordering::Release);
            return Ok(None);
        };
        let temp = self.shared.dir.join(compressed::temp_file_name(segment.first()));
        let claim = Claim { shared: Arc::clone(&self.shared), segment, temp };
        let (cursor, output) = match claim.open_files() {
            Ok(files) => files,
            Err(_) if !claim.is_current(link) => return Ok(None),
            Err(error) => return Err(claim.failed(error)),
        };
        let segment = &claim.segment;
        let index = IndexFile { salt: segment.header.salt, end: link.end, entries: vec![], schemas: vec![] };
        let (next, last_crc) = (segment.first(), segment.seed);
        Ok(Some(Compression { claim, link, cursor, next, last_crc, pending: Vec::new(), index, output }))
    }

    /// Lets [`compress`](Self::compress) take the compressed segment at `first` once more, which repairs
    /// [`Fault::Redundancy`]. Does not block.
    pub fn compress_again(&self, first: Version) {
        let segments = self.shared.segments();
        if let Some(segment) = segments.iter().find(|segment| segment.first() == first) {
            segment.request_rewrite();
        }
    }

    fn compressible(&self, now_ns: i64, below: Version, age_s: i64) -> Option<(Arc<Segment>, PrevSegment)> {
        let segments = self.shared.segments();
        let closed =
            segments.iter().zip(segments.iter().skip(1)).take_while(|(_, next)| next.first() <= below);
        let due = closed.filter_map(|(segment, next)| {
            let failures = segment.compression_failures()?;
            let is_old = Candidate::before(&next.header, 0, now_ns).is_older_than(age_s, now_ns);
            Some((failures, segment, next.header.prev.filter(|_| is_old)?))
        });
        due.min_by_key(|(failures, ..)| *failures).map(|(_, segment, link)| (Arc::clone(segment), link))
    }
}

impl Compression {
    /// Verifies and compresses about one piece, or one larger record. Returns whether more is left.
    ///
    /// # Errors
    /// I/O errors and damage. The segment is unchanged, and the compression must be dropped.
    pub fn step(&mut self) -> Result<bool> {
        self.write_piece().map_err(|error| self.claim.failed(error))
    }

    /// Completes the file and replaces the segment. Returns `None` if retention or a truncation has removed or changed the
    /// segment meanwhile. Readers that are within the segment finish it in the plain file.
    ///
    /// # Errors
    /// I/O errors and damage. The segment is then whole, and of either kind.
    pub fn finish(mut self, wal: &Wal) -> Result<Option<CompressOutcome>> {
        while self.step()? {}
        let bytes = self.write_end().map_err(|error| self.claim.failed(error))?;
        let Claim { shared, segment, temp } = &self.claim;
        {
            let _no_links = shared.linking.lock();
            let _writer = wal.writer.lock();
            if !self.claim.is_current(self.link) {
                return Ok(None);
            }
            let renamed = shared.disk.rename(temp, segment.path());
            renamed.map_err(|e| self.claim.failed(WalError::io("replace segment", segment.path())(e)))?;
            segment.set_compressed(bytes);
            // The compressed file has its own index.
            shared.delete_index(segment);
        }
        shared.disk.sync_dir(&shared.dir).map_err(WalError::io("sync directory", &shared.dir))?;
        Ok(Some(CompressOutcome { first: segment.first(), plain_bytes: self.link.end, bytes }))
    }

    /// Pieces start at blocks, so that a damaged one costs only its own records. Only a larger block is split.
    fn write_piece(&mut self) -> Result<bool> {
        let piece_bytes = self.claim.shared.options.piece_bytes.clamp(ALIGN, PIECE_BYTES_MAX) / ALIGN * ALIGN;
        self.pending.clear();
        while let Some(block) = self.next_block()? {
            let is_alone = block.schema_key().is_some() && self.index.schemas.len() < SCHEMA_PIECES_MAX;
            let fits = self.pending.len() as u64 + block.header.block_bytes() <= piece_bytes as u64;
            if !self.pending.is_empty() && (is_alone || !fits) {
                break;
            }
            self.take(&block)?;
            if is_alone {
                break;
            }
        }
        for piece in self.pending.chunks(piece_bytes) {
            self.output.add(piece).map_err(WalError::io("compress segment", &self.claim.temp))?;
        }
        Ok(self.cursor.offset() < self.link.end)
    }

    fn next_block(&mut self) -> Result<Option<Block>> {
        self.cursor.block(self.link.end).map_err(|error| self.read_error(error))
    }

    fn take(&mut self, block: &Block) -> Result<()> {
        let bytes = self.cursor.whole_block(block, self.link.end).map_err(|error| self.read_error(error))?;
        let (version, time_ns) = (block.header.version, block.header.time_ns);
        if self.pending.is_empty() {
            self.index.entries.push(IndexEntry { version, offset: block.offset, time_ns });
        }
        self.pending.extend_from_slice(&bytes);
        match block.schema_key() {
            Some(key) => self.index.schemas.push((key, block.offset)),
            None => self.next = version.next(),
        }
        self.last_crc = block.crc;
        self.cursor.skip(block);
        Ok(())
    }

    /// Writes the index, the piece table and both headers, and syncs the file. Returns its size.
    fn write_end(&self) -> Result<u64> {
        if self.output.plain_offset != self.link.end {
            let error = io::Error::other("an earlier step has failed");
            return Err(WalError::io("compress segment", &self.claim.temp)(error));
        }
        if self.last_crc != self.link.last_crc {
            return Err(self.read_error(ReadError::Invalid(Fault::Chain)));
        }
        let (Output { file, table, offset, .. }, index) = (&self.output, self.index.encode());
        let write = || {
            let header = CompressedHeader {
                segment: self.claim.segment.header,
                end: self.link.end,
                next: self.next,
                last_crc: self.last_crc,
                index_offset: *offset,
                index_bytes: length(index.len())?,
                pieces: length(table.len() / compressed::ENTRY_BYTES)?,
                table_crc: crc(0, table),
            };
            let encoded = header.encode();
            let mut end = [IoSlice::new(&index), IoSlice::new(table), IoSlice::new(&encoded)];
            write_all_at(&**file, &mut end, *offset)?;
            write_all_at(&**file, &mut [IoSlice::new(&encoded)], 0)?;
            file.sync().map(|()| header.file_bytes())
        };
        write().map_err(WalError::io("compress segment", &self.claim.temp))
    }

    fn read_error(&self, error: ReadError) -> WalError {
        self.claim.segment.read_error(error, self.cursor.offset(), self.next)
    }
}

impl Claim {
    fn open_files(&self) -> Result<(Cursor, Output)> {
        let cursor = self.segment.cursor(self.segment.start())?;
        let failed = || WalError::io("compress segment", &self.temp);
        let encoder = Encoder::new().map_err(failed())?;
        let file = self.shared.disk.create(&self.temp).map_err(failed())?;
        let (plain_offset, offset) = (segment::HEADER_BYTES as u64, compressed::HEADER_BYTES as u64);
        Ok((cursor, Output { file, encoder, table: Vec::new(), plain_offset, offset, synced: 0 }))
    }

    /// Whether the segment is still in the log, and still ends at `link`.
    fn is_current(&self, link: PrevSegment) -> bool {
        self.shared.segments().windows(2).any(|pair| {
            matches!(pair, [segment, next] if Arc::ptr_eq(segment, &self.segment) && next.header.prev == Some(link))
        })
    }

    fn failed(&self, error: WalError) -> WalError {
        self.segment.note_compression_failure(error.is_damage());
        error
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        if let Err(error) = self.shared.disk.remove(&self.temp)
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::debug!(file = %self.temp.display(), %error, "cannot remove the file, will retry at the next start");
        }
        self.shared.is_compressing.store(false, Ordering::Release);
    }
}

impl Output {
    fn add(&mut self, plain: &[u8]) -> io::Result<()> {
        let (encoding, stored) = self.encoder.encode(plain)?;
        let piece = Piece {
            plain_offset: self.plain_offset,
            plain_bytes: length(plain.len())?,
            offset: self.offset + compressed::ENTRY_BYTES as u64,
            stored_bytes: length(stored.len())?,
            crc: crc(0, &stored),
            encoding,
        };
        let entry = piece.encode();
        write_all_at(&*self.file, &mut [IoSlice::new(&entry), IoSlice::new(&stored)], self.offset)?;
        self.table.extend_from_slice(&entry);
        (self.plain_offset, self.offset) = (piece.plain_end(), piece.stored().end);
        if self.offset - self.synced >= SYNC_BYTES {
            self.file.sync()?;
            self.synced = self.offset;
        }
        Ok(())
    }
}

fn length(len: usize) -> io::Result<u32> {
    u32::try_from(len).map_err(io::Error::other)
}

impl fmt::Debug for Compression {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Compression").field("segment", &self.claim.segment).finish_non_exhaustive()
    }
}
