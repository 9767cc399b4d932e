//! Scans a segment for recovery and `verify`, and distinguishes a torn tail from damage.

use model::invariant::Invariant as _;

use crate::content::Content;
use crate::cursor::Start;
use crate::disk::DiskFile;
use crate::error::{Damage, Fault, ReadError, Result, WalError};
use crate::format::record::BlockType;
use crate::format::{ALIGN, FILLER_BYTES_MAX};
use crate::index::Index;
use crate::segment::Segment;
use crate::writer::End;
use crate::{LastRecord, Version};

/// A disk writes a sector of this size atomically.
pub(crate) const SECTOR: usize = 512;

/// The largest read of a check for zeros.
const ZERO_CHECK_BYTES: usize = 64 << 10;

/// The result of scanning a segment up to its end or its first invalid block.
pub(crate) struct Scan {
    pub(crate) end: End,
    pub(crate) next: Version,
    pub(crate) last: Option<LastRecord>,
    pub(crate) records: u64,
    /// Every version below this one was durable when the last block was written.
    pub(crate) durable_next: Version,
    pub(crate) index: Index,
    /// Why the scan stopped at `end.offset`, before its limit.
    pub(crate) stopped: Option<Fault>,
}

/// Verifies the headers and bodies of all blocks up to `limit`.
pub(crate) fn scan(segment: &Segment, index_bytes: u64, limit: u64) -> Result<Scan> {
    scan_below(segment, index_bytes, limit, Version(u64::MAX))
}

/// Like [`scan`], but stops at the first record with version `below` or higher. If the header that stores the segment's
/// end is lost, such records may have been truncated.
pub(crate) fn scan_below(segment: &Segment, index_bytes: u64, limit: u64, below: Version) -> Result<Scan> {
    let mut cursor = segment.cursor(segment.start())?;
    let mut scan = Scan {
        end: End::of_empty(segment.seed),
        next: segment.first(),
        last: segment.header.before,
        records: 0,
        durable_next: segment.first(),
        index: Index::default(),
        stopped: None,
    };
    loop {
        let checked = cursor.block(limit).and_then(|block| match block {
            Some(block) => cursor.body(&block, limit).map(|_| Some(block)),
            None => Ok(None),
        });
        let block = match checked {
            Ok(Some(block)) => block,
            Ok(None) => return Ok(scan),
            Err(ReadError::Invalid(fault)) => {
                scan.stopped = Some(fault);
                return Ok(scan);
            }
            Err(error @ ReadError::Io(_)) => {
                return Err(segment.read_error(error, scan.end.offset, scan.next));
            }
        };
        let version = block.header.version;
        // A schema block has the version of the record after it. If that record was torn, the block ends its segment.
        if version >= below && block.schema_key().is_none() {
            return Ok(scan);
        }
        match block.header.block_type {
            BlockType::Unknown(kind) => return Err(segment.unknown_kind(&block, kind)),
            BlockType::Schema(_) => {}
            BlockType::Record { term, .. } => {
                scan.last = Some(LastRecord { version, term, time_ns: block.header.time_ns });
                scan.next = version.next();
                scan.records += 1;
            }
        }
        scan.durable_next = scan.durable_next.max(block.header.durable_next);
        scan.index.add(&block, index_bytes);
        scan.end = End { offset: block.end(), last_offset: block.offset, chain: block.crc };
        cursor.skip(&block);
    }
}

/// The content of the last segment after the offset where its scan stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TrailingBytes {
    /// Number of intact blocks.
    pub(crate) blocks: u64,
    /// Whether it is only the zero filler of an append, in which case nothing is torn.
    pub(crate) is_filler: bool,
    /// Offset of the first intact block.
    first: Option<u64>,
    /// Version after the last intact record.
    pub(crate) next: Version,
    /// Every version below this one was durable when these blocks were written.
    durable_next: Version,
}

/// Decides whether a crash explains why a scan of the *last* segment stopped. A crash may lose any sectors written
/// since the last sync. Lost sectors read as zeros, because data is never overwritten. So the tail is torn if no intact
/// block follows. It is also torn if all following blocks were written before the bad block was durable, and a zeroed
/// sector is visible. Anything else is damage, as is every fault of a compressed segment, which was durable as a whole.
pub(crate) fn check_torn_tail(
    segment: &Segment,
    scan: &Scan,
    fault: Fault,
    file_len: u64,
) -> Result<TrailingBytes> {
    let at = scan.end.offset;
    let damage =
        || Damage { file: segment.path().to_path_buf(), offset: at, version: scan.next, what: fault };
    let Content::Plain(file) = segment.file()? else { return Err(damage().into()) };
    let trailing = find_trailing_blocks(segment, scan, fault, file_len)?;
    let io = |e| WalError::io("read segment", segment.path())(e);
    let explained = match trailing.first {
        None => true,
        Some(_) if trailing.durable_next > scan.next => false,
        Some(first) => has_zeroed_sector(&*file, at, first).map_err(io)?,
    };
    if explained {
        let short = file_len.saturating_sub(at) <= FILLER_BYTES_MAX as u64;
        let is_filler = trailing.blocks == 0 && short && is_zero(&*file, at, file_len).map_err(io)?;
        return Ok(TrailingBytes { is_filler, ..trailing });
    }
    Err(damage().into())
}

/// Searches for intact blocks after the offset where a scan stopped.
pub(crate) fn find_trailing_blocks(
    segment: &Segment,
    scan: &Scan,
    fault: Fault,
    file_len: u64,
) -> Result<TrailingBytes> {
    let at = scan.end.offset;
    let mut cursor = segment.cursor(Start { offset: at, version: None, chain: None, bytes: 0 })?;
    let misplaced = matches!(fault, Fault::Chain | Fault::Version);
    let mut offset = if misplaced { at } else { at + ALIGN as u64 };
    let mut trailing = TrailingBytes {
        blocks: 0,
        is_filler: false,
        first: None,
        next: scan.next,
        durable_next: Version::default(),
    };
    while offset < file_len {
        cursor.jump(offset);
        let intact = cursor.block(file_len).and_then(|block| match block {
            Some(block) => cursor.body(&block, file_len).map(|_| Some(block)),
            None => Ok(None),
        });
        match intact {
            Ok(Some(block)) => {
                trailing.first.get_or_insert(offset);
                trailing.blocks += 1;
                trailing.durable_next = trailing.durable_next.max(block.header.durable_next);
                if !matches!(block.header.block_type, BlockType::Schema(_)) {
                    trailing.next = trailing.next.max(block.header.version.next());
                }
                offset = block.end();
            }
            Ok(None) => break,
            Err(ReadError::Invalid(_)) => offset += ALIGN as u64,
            Err(error @ ReadError::Io(_)) => return Err(segment.read_error(error, offset, scan.next)),
        }
    }
    Ok(trailing)
}

/// Whether the header at `from` is all zeros, or the part of any sector within `from..to` is.
fn has_zeroed_sector(file: &dyn DiskFile, from: u64, to: u64) -> std::io::Result<bool> {
    let mut buf = [0; SECTOR];
    let mut is_zero = |from: u64, to: u64| -> std::io::Result<bool> {
        let part = buf.get_mut(..usize::try_from(to - from).unwrap_or(usize::MAX));
        let part = part.invariant("a part lies within one sector").map_err(std::io::Error::other)?;
        file.read_at(part, from).map(|()| part.iter().all(|b| *b == 0))
    };
    if from < to && is_zero(from, from + ALIGN as u64)? {
        return Ok(true);
    }
    let mut at = from;
    while at < to {
        let sector_end = (at + 1).next_multiple_of(SECTOR as u64).min(to);
        if is_zero(at, sector_end)? {
            return Ok(true);
        }
        at = sector_end;
    }
    Ok(false)
}

/// Whether the file is empty or all zeros.
pub(crate) fn is_blank(file: &dyn DiskFile) -> std::io::Result<bool> {
    is_zero(file, 0, file.len()?)
}

fn is_zero(file: &dyn DiskFile, mut at: u64, to: u64) -> std::io::Result<bool> {
    let mut buf = vec![0; usize::try_from(to.saturating_sub(at)).unwrap_or(usize::MAX).min(ZERO_CHECK_BYTES)];
    while at < to {
        let part = usize::try_from(to - at).unwrap_or(usize::MAX).min(buf.len());
        file.read_at(&mut buf[..part], at)?;
        if buf[..part].iter().any(|b| *b != 0) {
            return Ok(false);
        }
        at += part as u64;
    }
    Ok(true)
}
