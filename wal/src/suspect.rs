//! Finds records in a torn tail that were written in full, and so may have been durable and acknowledged.

use std::io;

use crate::content::Content;
use crate::disk::DiskFile;
use crate::error::{Result, WalError};
use crate::format::record::{BlockType, HEADER_BYTES, RecordHeader, body_crc};
use crate::scan::SECTOR;
use crate::segment::Segment;
use crate::{LastRecord, Version};

/// The reflected polynomial of CRC-32.
const POLYNOMIAL: u32 = 0xedb8_8320;
/// A header has at least its magic number. Fewer nonzero bytes are flipped bits in unwritten space.
const WRITTEN_BYTES_MIN: usize = 4;

/// Records of a discarded tail that have their full length.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SuspectRecords {
    /// The last of them. `None` if an unreadable header hides how many there were.
    pub last: Option<LastRecord>,
    /// Whether the first invalid block is known to be damaged. Otherwise it is either torn or damaged.
    pub is_damaged: bool,
}

/// Follows the headers from the invalid block at `offset`, which should have `version`, up to the first block that was
/// not written in full.
pub(crate) fn find_suspects(
    segment: &Segment,
    offset: u64,
    version: Version,
    file_len: u64,
) -> Result<Option<SuspectRecords>> {
    let Content::Plain(file) = segment.file()? else { return Ok(None) };
    follow_headers(&*file, segment.seed, offset, version, file_len)
        .map_err(WalError::io("read segment", segment.path()))
}

fn follow_headers(
    file: &dyn DiskFile,
    seed: u32,
    start: u64,
    mut version: Version,
    file_len: u64,
) -> io::Result<Option<SuspectRecords>> {
    let (mut offset, mut last, mut is_damaged) = (start, None, false);
    while offset + HEADER_BYTES as u64 <= file_len {
        let mut bytes = [0; HEADER_BYTES];
        file.read_at(&mut bytes, offset)?;
        if bytes.iter().filter(|byte| **byte != 0).count() < WRITTEN_BYTES_MIN {
            break;
        }
        let intact = RecordHeader::decode(&bytes, seed).ok().map(|decoded| decoded.header);
        let header = intact.or_else(|| correct_one_bit(bytes, seed));
        let Some(header) = header.filter(|header| header.version == version) else {
            return Ok(Some(SuspectRecords { last: None, is_damaged }));
        };
        is_damaged |= intact.is_none() && offset == start;
        let body_offset = offset + HEADER_BYTES as u64;
        if body_offset + u64::from(header.body_len) > file_len {
            break;
        }
        if offset == start && !is_damaged {
            is_damaged = is_body_damaged(file, &header, body_offset)?;
        }
        if let BlockType::Record { term, .. } = header.block_type {
            last = Some(LastRecord { version, term, time_ns: header.time_ns });
            version = version.next();
        }
        offset += header.block_bytes();
    }
    Ok(last.map(|last| SuspectRecords { last: Some(last), is_damaged }))
}

/// The header that differs from `bytes` in one bit.
fn correct_one_bit(bytes: [u8; HEADER_BYTES], seed: u32) -> Option<RecordHeader> {
    (0..HEADER_BYTES * 8).find_map(|bit| {
        let mut corrected = bytes;
        *corrected.get_mut(bit / 8)? ^= 1 << (bit % 8);
        RecordHeader::decode(&corrected, seed).ok().map(|decoded| decoded.header)
    })
}

/// Whether the body fails its checksum, and either has no part that looks unwritten or is wrong in a single bit. Intact
/// bodies often have runs of zeros too.
fn is_body_damaged(file: &dyn DiskFile, header: &RecordHeader, offset: u64) -> io::Result<bool> {
    let mut body = vec![0; header.body_len as usize];
    file.read_at(&mut body, offset)?;
    let syndrome = body_crc(&body) ^ header.body_crc;
    // The sector that holds the header was written.
    let with_header = usize::try_from(offset.next_multiple_of(SECTOR as u64) - offset).unwrap_or(SECTOR);
    let mut sectors = body.get(with_header..).unwrap_or_default().chunks(SECTOR);
    let has_zeroed_sector = sectors.any(|sector| sector.iter().all(|byte| *byte == 0));
    // A reader beside a running server sees an append over filler stop at any byte.
    let looks_unwritten = has_zeroed_sector || body.last() == Some(&0);
    Ok(syndrome != 0 && (!looks_unwritten || is_one_bit(syndrome, body.len())))
}

/// Whether flipping one bit of `len` bytes changes their CRC by `syndrome`.
fn is_one_bit(syndrome: u32, len: usize) -> bool {
    let one_bit_earlier = |change: &u32| Some((change >> 1) ^ ((change & 1) * POLYNOMIAL));
    let changes = std::iter::successors(Some(POLYNOMIAL), one_bit_earlier);
    changes.take(len.saturating_mul(8)).any(|change| change == syndrome)
}
