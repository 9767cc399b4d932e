//! Recovery: lists the segments, checks their links, and finds the end of the last one.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::content::Content;
use crate::disk::{Access, DirEntry, Disk, DiskFile, ReadBuffer, ReadRange};
use crate::error::{Damage, Fault, ReadError, Result, WalError};
use crate::format::marker::EndMarker;
use crate::format::record::{self, RecordHeader};
use crate::format::segment::{PrevSegment, SegmentHeader, file_name, parse_file_name};
use crate::format::{compressed, index};
use crate::options::Planted;
use crate::retained;
use crate::scan::{Scan, check_torn_tail, is_blank, scan};
use crate::segment::Segment;
use crate::shared::SYNC_FAILED_MARKER;
use crate::suspect::{SuspectRecords, find_suspects};
use crate::writer::Tail;
use crate::{LastRecord, Options, Version};

/// The state in which a log was opened.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OpenReport {
    /// The first version that can be read.
    pub first: Version,
    /// The version that the next append gets.
    pub next: Version,
    /// Segment files.
    pub segments: usize,
    /// Bytes of the last segment that were verified.
    pub scanned_bytes: u64,
    /// The torn tail that was discarded, if any.
    pub torn: Option<TornTail>,
    /// Files that are not part of the log, and how they were handled.
    pub ignored: Vec<IgnoredFile>,
}

/// Bytes at the end of the last segment that a crash may have left unfinished.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TornTail {
    /// The segment.
    pub file: PathBuf,
    /// Where the log ends now.
    pub offset: u64,
    /// The first discarded version, which the next append gets.
    pub version: Version,
    /// Bytes discarded.
    pub bytes: u64,
    /// Intact blocks that were discarded because they follow a lost block.
    pub blocks: u64,
    /// The records among them that may have been durable.
    pub suspects: Option<SuspectRecords>,
}

/// A file that recovery ignored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IgnoredFile {
    /// The file.
    pub file: PathBuf,
    /// The reason, which also determines how it was handled.
    pub why: Ignored,
}

/// Why a file was ignored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Ignored {
    /// A last segment that is empty or all zeros, and to which no record was ever appended. Removed.
    BlankSegment,
    /// A segment whose creation or compression was interrupted. Removed.
    Unfinished,
    /// An empty index. Rebuilt when needed.
    EmptyIndex,
    /// An index without its segment. Removed.
    StrayIndex,
    /// A segment that a truncation or a reset removed from the log. Its file is removed.
    Superseded,
}

pub(crate) struct Opened {
    pub(crate) segments: Vec<Arc<Segment>>,
    pub(crate) tail: Option<Tail>,
    pub(crate) last: Option<LastRecord>,
    pub(crate) next: Version,
    /// Sequence number of the next segment.
    pub(crate) sequence: u64,
    /// Set if a sync failed and the log was not healed. Records from this version on may be only in the page cache.
    pub(crate) unsynced_from: Option<Version>,
    pub(crate) marker: EndMarker,
    pub(crate) report: OpenReport,
}

pub(crate) fn open(disk: &Arc<dyn Disk>, dir: &Path, options: &Options) -> Result<Opened> {
    disk.create_dir_all(dir).map_err(WalError::io("create directory", dir))?;
    let listed = list(&**disk, dir)?;
    let mut files = segment_files(&listed);
    let mut ignored = Vec::new();
    let blank_next = skip_blank_segments(&**disk, dir, &mut files, &mut ignored)?;
    let mut headers = read_headers(&**disk, dir, &files)?;
    let sequence = headers.iter().map(|header| header.sequence).max().unwrap_or(0).saturating_add(1);
    let marker = EndMarker::read(&**disk, dir)?;
    marker.check(dir, &headers)?;
    skip_superseded(dir, &mut headers, &mut ignored);
    retained::check(&**disk, dir, headers.first())?;
    let mut compressed_bytes = Vec::with_capacity(headers.len());
    for pair in headers.windows(2) {
        if let [header, next] = pair {
            compressed_bytes.push(check_link(&**disk, dir, header, options.seed(header), next)?);
        }
    }
    skip_leftovers(dir, &listed, &headers, &mut ignored);

    let mut segments = Vec::with_capacity(headers.len());
    for (at, header) in headers.iter().enumerate() {
        let end = headers.get(at + 1).and_then(|next| next.prev).map_or(0, |prev| prev.end);
        let segment = Segment::new(disk, dir, *header, end, options);
        if let Some(Some(bytes)) = compressed_bytes.get(at) {
            segment.set_compressed(*bytes);
        }
        if options.planted == Some(Planted::EndIgnored) && at + 1 < headers.len() {
            let len = segment.file()?.len().map_err(WalError::io("read segment", segment.path()))?;
            segment.publish_end(len);
        }
        segments.push(Arc::new(segment));
    }
    let mut report = OpenReport { ignored, ..OpenReport::default() };
    let sync_failed = listed.iter().any(|entry| entry.name == SYNC_FAILED_MARKER);
    let opened = match segments.last() {
        Some(segment) => {
            let (tail, found) = recover(disk, segment, options, &mut report)?;
            let unsynced_from = sync_failed.then_some(found.durable_next);
            let (last, next) = (found.last, found.next);
            Opened { tail: Some(tail), last, next, segments, sequence, unsynced_from, marker, report }
        }
        None => {
            let next = blank_next.unwrap_or_default();
            Opened { tail: None, last: None, next, segments, sequence, unsynced_from: None, marker, report }
        }
    };
    // Remove files only after all checks have passed.
    remove_ignored(&**disk, &opened.report.ignored)?;
    // This also syncs the names that the previous process created just before it stopped.
    disk.sync_dir(dir).map_err(WalError::io("sync directory", dir))?;
    Ok(finish(opened))
}

fn finish(mut opened: Opened) -> Opened {
    opened.report.segments = opened.segments.len();
    opened.report.first = opened.segments.first().map_or(opened.next, |segment| segment.first());
    opened.report.next = opened.next;
    opened
}

pub(crate) fn list(disk: &dyn Disk, dir: &Path) -> Result<Vec<DirEntry>> {
    disk.list(dir).map_err(WalError::io("list directory", dir))
}

/// First versions of the segment files, in order.
pub(crate) fn segment_files(listed: &[DirEntry]) -> Vec<Version> {
    let files = listed.iter().filter(|entry| !entry.is_dir);
    files.filter_map(|entry| parse_file_name(&entry.name)).collect()
}

/// Skips blank files at the end, and returns the first one's version. A log without other segments continues there.
fn skip_blank_segments(
    disk: &dyn Disk,
    dir: &Path,
    files: &mut Vec<Version>,
    ignored: &mut Vec<IgnoredFile>,
) -> Result<Option<Version>> {
    let blank = files.split_off(files.len() - count_trailing_blanks(disk, dir, files)?);
    for first in &blank {
        ignored.push(IgnoredFile { file: dir.join(file_name(*first)), why: Ignored::BlankSegment });
    }
    Ok(blank.first().copied())
}

/// The number of trailing files that are empty or all zeros.
pub(crate) fn count_trailing_blanks(disk: &dyn Disk, dir: &Path, files: &[Version]) -> Result<usize> {
    let mut blank = 0;
    for first in files.iter().rev() {
        let path = dir.join(file_name(*first));
        let file = disk.open(&path, Access::Read).map_err(WalError::io("open segment", &path))?;
        if !is_blank(&*file).map_err(WalError::io("read segment", &path))? {
            break;
        }
        blank += 1;
    }
    Ok(blank)
}

fn read_headers(disk: &dyn Disk, dir: &Path, files: &[Version]) -> Result<Vec<SegmentHeader>> {
    files.iter().map(|first| open_header(disk, dir, *first)).collect()
}

/// Opens a segment file and reads its header.
pub(crate) fn open_header(disk: &dyn Disk, dir: &Path, first: Version) -> Result<SegmentHeader> {
    Content::open(disk, &dir.join(file_name(first)), first).map(|(_, header)| header)
}

/// Which of the segments, given in version order, belong to the log. A segment was truncated if an earlier one has a
/// higher sequence number. A reset starts a segment without a predecessor, which supersedes all earlier ones.
pub(crate) fn in_log(headers: &[SegmentHeader]) -> Vec<bool> {
    let mut highest = 0;
    let rising = headers.iter().map(|header| {
        let rises = header.sequence > highest;
        highest = highest.max(header.sequence);
        rises
    });
    let mut in_log: Vec<bool> = rising.collect();
    let start = (0..headers.len()).rev().find(|at| in_log[*at] && headers[*at].prev.is_none());
    in_log.iter_mut().take(start.unwrap_or(0)).for_each(|is_in| *is_in = false);
    in_log
}

/// A truncation or a reset starts a segment and then removes those that it supersedes. A crash may leave some of them.
fn skip_superseded(dir: &Path, headers: &mut Vec<SegmentHeader>, ignored: &mut Vec<IgnoredFile>) {
    let mut in_log = in_log(headers).into_iter();
    for header in headers.extract_if(.., |_| in_log.next() == Some(false)) {
        ignored.push(IgnoredFile { file: dir.join(file_name(header.first)), why: Ignored::Superseded });
    }
}

/// Checks that `next` starts where `header`'s segment ends, and that the last block of that segment exists. Returns the
/// size of that segment's file if it is compressed.
pub(crate) fn check_link(
    disk: &dyn Disk,
    dir: &Path,
    header: &SegmentHeader,
    seed: u32,
    next: &SegmentHeader,
) -> Result<Option<u64>> {
    let damage =
        |file: PathBuf, offset, version, what| WalError::from(Damage { file, offset, version, what });
    let prev = match next.prev {
        Some(prev) if prev.first == header.first => prev,
        Some(prev) if prev.first > header.first => {
            return Err(damage(dir.join(file_name(prev.first)), 0, prev.first, Fault::Missing));
        }
        _ => return Err(damage(dir.join(file_name(next.first)), 0, next.first, Fault::SegmentLink)),
    };
    let path = dir.join(file_name(header.first));
    let last = next.first.prev().unwrap_or_default();
    let (content, _) = Content::open(disk, &path, header.first)?;
    check_last_block(&content, seed, prev)
        .map_err(|error| error.at("read segment", &path, prev.last_offset, last))?;
    Ok(content.compressed_bytes())
}

fn check_last_block(content: &Content, seed: u32, prev: PrevSegment) -> Result<(), ReadError> {
    let (compressed, file_bytes) = (content.compressed(), content.file_bytes()?);
    let is_short = match compressed {
        // What follows the pieces can be rebuilt. The header only tells when to look for the last piece: a repair goes
        // by the pieces, so it could not cure a refusal that they do not confirm.
        Some(header) if header.end == prev.end => {
            file_bytes < header.index_offset && !is_readable(content, prev.end.saturating_sub(1))?
        }
        _ => content.len()? < prev.end,
    };
    if is_short {
        return Err(ReadError::Invalid(Fault::Truncated));
    }
    let last_crc = match compressed {
        // Only a truncation after the compression makes it necessary to read a piece.
        Some(header) if (header.end, header.last_crc) == (prev.end, prev.last_crc) => header.last_crc,
        _ => {
            let range = ReadRange { offset: prev.last_offset, len: record::HEADER_BYTES, sealed_len: None };
            let bytes = content.read(range, range.len, &mut ReadBuffer::default())?;
            let last = bytes.first_chunk().and_then(|bytes| RecordHeader::decode(bytes, seed).ok());
            last.ok_or(ReadError::Invalid(Fault::HeaderCrc))?.crc
        }
    };
    if last_crc == prev.last_crc { Ok(()) } else { Err(ReadError::Invalid(Fault::Chain)) }
}

fn is_readable(content: &Content, offset: u64) -> Result<bool, ReadError> {
    match content.read(ReadRange { offset, len: 1, sealed_len: None }, 1, &mut ReadBuffer::default()) {
        Err(ReadError::Invalid(_)) => Ok(false),
        read => read.map(|_| true),
    }
}

/// Skips unfinished segments, empty indexes and indexes without a segment.
fn skip_leftovers(
    dir: &Path,
    listed: &[DirEntry],
    headers: &[SegmentHeader],
    ignored: &mut Vec<IgnoredFile>,
) {
    let firsts: BTreeSet<_> = headers.iter().map(|header| header.first).collect();
    for entry in listed.iter().filter(|entry| !entry.is_dir) {
        let unfinished = entry.name.strip_suffix(".tmp").and_then(parse_file_name).is_some()
            || compressed::is_temp_file_name(&entry.name);
        let why = match index::parse_file_name(&entry.name) {
            Some(first) if !firsts.contains(&first) => Ignored::StrayIndex,
            Some(_) if entry.len == 0 => Ignored::EmptyIndex,
            _ if unfinished => Ignored::Unfinished,
            _ => continue,
        };
        ignored.push(IgnoredFile { file: dir.join(&entry.name), why });
    }
}

fn remove_ignored(disk: &dyn Disk, ignored: &[IgnoredFile]) -> Result<()> {
    for IgnoredFile { file, why } in ignored {
        tracing::info!(file = %file.display(), ?why, "file ignored");
        if *why != Ignored::EmptyIndex {
            disk.remove(file).map_err(WalError::io("remove leftover file", file))?;
        }
    }
    Ok(())
}

/// Scans the last segment, discards a torn tail by moving the logical end, and syncs the rest.
fn recover(
    disk: &Arc<dyn Disk>,
    segment: &Arc<Segment>,
    options: &Options,
    report: &mut OpenReport,
) -> Result<(Tail, Scan)> {
    let path = segment.path();
    let file: Arc<dyn DiskFile> =
        disk.open(path, Access::Write).map_err(WalError::io("open segment", path))?;
    // The last segment is compressed only if its successors are gone, as after a repair.
    let content = segment.file()?;
    let file_len = content.len().map_err(WalError::io("read segment", path))?;
    let mut found = scan(segment, options.index_bytes, file_len)?;
    let trailing = match found.stopped {
        Some(fault) => Some((check_torn_tail(segment, &found, fault, file_len)?, fault)),
        None => None,
    };
    if let Some((trailing, fault)) = trailing.filter(|(trailing, _)| !trailing.is_filler) {
        let (offset, version) = (found.end.offset, found.next);
        let torn = TornTail {
            file: path.to_path_buf(),
            offset,
            version,
            bytes: file_len - offset,
            blocks: trailing.blocks,
            suspects: find_suspects(segment, offset, version, file_len)?,
        };
        let (file, bytes) = (path.display(), torn.bytes);
        match torn.suspects {
            Some(SuspectRecords { is_damaged: true, .. }) => {
                tracing::error!(%file, offset, %version, bytes, %fault, "discarded a damaged record at the end of the log; an acknowledged write may be lost unless another replica has it");
            }
            Some(_) => {
                tracing::warn!(%file, offset, %version, bytes, %fault, "discarded a torn or damaged record at the end of the log");
            }
            None => {
                tracing::warn!(%file, offset, %version, bytes, %fault, "discarded an incomplete write at the end of the log");
            }
        }
        report.torn = Some(torn);
    }
    // The scanned records may be only in the page cache, and from now on they count as durable.
    file.sync().map_err(WalError::io("sync", path))?;
    segment.publish_end(found.end.offset);
    segment.set_index(std::mem::take(&mut found.index));
    report.scanned_bytes = found.end.offset;
    // Never append after a torn tail, or its stale bytes could be mistaken for newer records.
    let open = report.torn.is_none() && !segment.is_compressed();
    let segment = Arc::clone(segment);
    // An idle log holds no handle. The first append reopens the file.
    let tail = Tail::new(segment, found.end, file_len);
    Ok((Tail { open, ..tail }, found))
}
