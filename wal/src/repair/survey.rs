//! Inspects a damaged log: how much of each segment is intact, and which segments are contiguous.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::content::Content;
use crate::disk::{Access, DirEntry, Disk, read_file};
use crate::error::{Damage, Fault, Result, WalError};
use crate::format::segment::{SegmentHeader, file_name};
use crate::format::{BadHeader, FORMAT_VERSION, retained};
use crate::open::{count_trailing_blanks, in_log, list, open_header, segment_files};
use crate::scan::{Scan, check_torn_tail, find_trailing_blocks, scan_below};
use crate::segment::Segment;
use crate::{Options, Version};

/// One segment file.
pub(super) struct SurveyedSegment {
    pub(super) path: PathBuf,
    /// First version, from the file name.
    pub(super) first: Version,
    pub(super) header: Option<SegmentHeader>,
    pub(super) file_bytes: u64,
    /// The length of its plain bytes.
    pub(super) len: u64,
    /// Offset after the intact prefix of the blocks that belong to the log.
    pub(super) end: u64,
    /// Version after the last record of that prefix.
    pub(super) next: Version,
    /// Version after the last record that the segment is known to have held.
    pub(super) to: Version,
    /// CRC of the last block's header.
    last_crc: u32,
    /// Its damage, if any.
    pub(super) fault: Option<Damage>,
    /// Whether a truncation or a reset had removed it from the log.
    pub(super) superseded: bool,
    /// First version of its predecessor, if that segment is missing.
    pub(super) missing_before: Option<Version>,
    /// Whether it is the last segment, whose end is not stored in a successor.
    last_of_log: bool,
}

impl SurveyedSegment {
    /// Whether it is the last segment and undamaged, so that recovery finds its end.
    pub(super) fn is_tail(&self) -> bool {
        self.last_of_log && self.fault.is_none()
    }

    /// Whether `next` continues this segment.
    fn is_continued_by(&self, next: &Self) -> bool {
        let prev = next.header.as_ref().and_then(|header| header.prev);
        self.header.is_some()
            && self.fault.is_none()
            && prev.is_some_and(|prev| {
                prev.first == self.first && (prev.end, prev.last_crc) == (self.end, self.last_crc)
            })
    }
}

/// Contiguous intact records: the segments `from..=last`, the last one up to its `end`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Run {
    pub(super) from: usize,
    pub(super) last: usize,
    pub(super) first: Version,
    pub(super) next: Version,
}

pub(super) struct Survey {
    pub(super) parts: Vec<SurveyedSegment>,
    /// The version in the `retained` file.
    pub(super) retained: Option<Version>,
    pub(super) retained_fault: Option<Fault>,
    /// Index of the first segment that can belong to the log. A reset superseded the earlier ones.
    start: usize,
    names: Vec<String>,
}

impl Survey {
    pub(super) fn new(disk: &Arc<dyn Disk>, dir: &Path) -> Result<Self> {
        let listed = list(&**disk, dir)?;
        let mut files = segment_files(&listed);
        files.truncate(files.len() - count_trailing_blanks(&**disk, dir, &files)?);
        let headers = files.iter().map(|first| header(&**disk, dir, *first)).collect::<Result<Vec<_>>>()?;
        let readable: Vec<_> = headers.iter().filter_map(|header| header.as_ref().ok().copied()).collect();
        let mut is_in = in_log(&readable).into_iter();
        // A segment with a damaged header counts as part of the log, unless a reset follows it.
        let is_in: Vec<_> =
            headers.iter().map(|header| header.is_err() || is_in.next() == Some(true)).collect();
        let reset =
            |at: &usize| is_in[*at] && headers[*at].as_ref().is_ok_and(|header| header.prev.is_none());
        let start_file = (0..files.len()).rev().find(reset).unwrap_or(0);

        let mut survey =
            Self { parts: Vec::new(), retained: None, retained_fault: None, start: 0, names: names(&listed) };
        survey.read_retained(&**disk, dir)?;
        for (at, first) in files.iter().enumerate() {
            if !is_in[at] {
                continue; // the next opening removes it
            }
            if at == start_file {
                survey.start = survey.parts.len();
            }
            let later = headers.iter().zip(&files).zip(&is_in).skip(at + 1).filter(|(_, is_in)| **is_in);
            let later: Vec<_> = later.map(|((header, first), _)| (header.as_ref().ok(), *first)).collect();
            let part = inspect_segment(disk, dir, *first, &headers[at], &later, at < start_file)?;
            survey.parts.push(part);
        }
        survey.find_missing_segments();
        Ok(survey)
    }

    fn read_retained(&mut self, disk: &dyn Disk, dir: &Path) -> Result<()> {
        let file = crate::retained::path(dir);
        let content = read_file(disk, &file).map_err(WalError::io("read", &file))?;
        match content.as_deref().map(retained::decode) {
            None => {}
            Some(Ok(first)) => self.retained = Some(first),
            Some(Err(BadHeader::Damaged)) => self.retained_fault = Some(Fault::Retained),
            Some(Err(BadHeader::Newer(found))) => {
                return Err(WalError::NewerFormat { file, found, known: FORMAT_VERSION });
            }
        }
        Ok(())
    }

    fn find_missing_segments(&mut self) {
        for at in 1..self.parts.len() {
            let before = self.parts[at - 1].first;
            let prev = self.parts[at].header.as_ref().and_then(|header| header.prev);
            self.parts[at].missing_before = prev.map(|prev| prev.first).filter(|first| *first > before);
        }
    }

    /// The first missing version, as far as it is known, if segments before the first file are missing.
    pub(super) fn missing_at_start(&self) -> Option<Version> {
        let Some(part) = self.parts.first() else { return self.retained };
        let prev = match &part.header {
            _ if self.start > 0 => return None, // A reset superseded them.
            Some(header) => header.prev?.first,
            None => part.first,
        };
        match self.retained {
            Some(retained) => Some(retained),
            None => Some(prev),
        }
        .filter(|begins| *begins < part.first)
    }

    /// The run to keep: the last one that begins at or below `held_below`, otherwise the first one.
    pub(super) fn choose(&self, held_below: Version) -> Option<Run> {
        let runs = self.runs();
        let held = runs.iter().rfind(|run| run.first <= held_below);
        held.or(runs.first()).copied()
    }

    fn runs(&self) -> Vec<Run> {
        let mut runs: Vec<Run> = Vec::new();
        for (at, part) in self.parts.iter().enumerate().skip(self.start) {
            if part.header.is_none() {
                continue;
            }
            let before = at.checked_sub(1).and_then(|before| self.parts.get(before));
            match runs.last_mut().filter(|open| open.last + 1 == at) {
                Some(open) if before.is_some_and(|before| before.is_continued_by(part)) => {
                    open.last = at;
                    open.next = part.next;
                }
                _ => runs.push(Run { from: at, last: at, first: part.first, next: part.next }),
            }
        }
        runs
    }

    /// An unused `.damaged` name for `path`.
    pub(super) fn damaged_path(&self, path: &Path) -> PathBuf {
        let name = path.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
        let numbered = (2..).map(|n| format!("{name}.damaged-{n}"));
        let mut free = std::iter::once(format!("{name}.damaged")).chain(numbered);
        let free = free.find(|name| !self.names.contains(name)).unwrap_or(name);
        path.with_file_name(free)
    }
}

fn names(listed: &[DirEntry]) -> Vec<String> {
    listed.iter().map(|entry| entry.name.clone()).collect()
}

fn header(disk: &dyn Disk, dir: &Path, first: Version) -> Result<std::result::Result<SegmentHeader, Damage>> {
    match open_header(disk, dir, first) {
        Ok(header) => Ok(Ok(header)),
        Err(WalError::Damaged(damage)) => Ok(Err(damage)),
        Err(e) => Err(e),
    }
}

/// Scans one segment. `later` has the header, if readable, and the first version of each following segment.
fn inspect_segment(
    disk: &Arc<dyn Disk>,
    dir: &Path,
    first: Version,
    header: &std::result::Result<SegmentHeader, Damage>,
    later: &[(Option<&SegmentHeader>, Version)],
    superseded: bool,
) -> Result<SurveyedSegment> {
    let path = dir.join(file_name(first));
    let read = |e| WalError::io("read segment", &path)(e);
    let file = disk.open(&path, Access::Read).map_err(WalError::io("open segment", &path))?;
    let file_bytes = file.len().map_err(read)?;
    // Its records end where a later segment begins, even if that segment is missing.
    let prevs = later.iter().filter_map(|(header, _)| Some(header.as_ref()?.prev?.first));
    let below = later.iter().map(|(_, first)| *first).chain(prevs).filter(|begins| *begins > first).min();
    let mut part = SurveyedSegment {
        path: path.clone(),
        first,
        header: header.as_ref().ok().copied(),
        file_bytes,
        len: file_bytes,
        end: 0,
        next: first,
        to: below.unwrap_or(first),
        last_crc: 0,
        fault: header.as_ref().err().cloned(),
        superseded,
        missing_before: None,
        last_of_log: later.is_empty(),
    };
    let Some(header) = part.header.filter(|_| !superseded) else { return Ok(part) };
    let prev = later.first().and_then(|(header, _)| header.as_ref()?.prev).filter(|prev| prev.first == first);
    let (content, _) = Content::open(&**disk, &path, first)?;
    part.len = content.len().map_err(read)?;
    let limit = prev.map_or(part.len, |prev| prev.end.min(part.len));
    let segment = Segment::new(disk, dir, header, limit, &Options::default()).read_only();
    segment.share(&content);
    let scan = scan_below(&segment, u64::MAX, limit, below.unwrap_or(Version(u64::MAX)))?;
    (part.end, part.next, part.last_crc) = (scan.end.offset, scan.next, scan.end.chain);
    part.to = below.unwrap_or(scan.next);
    part.fault = match (prev, below) {
        (Some(prev), _) if (prev.end, prev.last_crc) == (part.end, part.last_crc) => None,
        (Some(prev), _) if prev.end == part.end => Some(part.damage(Fault::Chain)),
        (Some(_), _) => Some(part.damage(scan.stopped.unwrap_or(Fault::Truncated))),
        (None, Some(below)) if scan.next == below => None,
        (None, Some(_)) => Some(part.damage(scan.stopped.unwrap_or(Fault::Truncated))),
        (None, None) => end_fault(&segment, &scan, &mut part)?,
    };
    Ok(part)
}

/// The damage at the end of the last segment. A torn tail is not damage.
fn end_fault(segment: &Segment, scan: &Scan, part: &mut SurveyedSegment) -> Result<Option<Damage>> {
    let Some(fault) = scan.stopped else { return Ok(None) };
    match check_torn_tail(segment, scan, fault, part.len) {
        Ok(_) => Ok(None),
        Err(WalError::Damaged(damage)) => {
            let next = match segment.file()?.compressed() {
                Some(header) => header.next,
                None => find_trailing_blocks(segment, scan, fault, part.len)?.next,
            };
            part.to = next.max(scan.next);
            Ok(Some(damage))
        }
        Err(e) => Err(e),
    }
}

impl SurveyedSegment {
    fn damage(&self, what: Fault) -> Damage {
        Damage { file: self.path.clone(), offset: self.end, version: self.next, what }
    }
}
