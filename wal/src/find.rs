//! Finds logs on disk without opening them: which segments belong to each log, and where each segment ends.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::content::Content;
use crate::disk::Disk;
use crate::error::{Result, WalError};
use crate::format::marker::{self, EndMarker};
use crate::format::segment::{SegmentHeader, file_name, parse_file_name};
use crate::open::{count_trailing_blanks, in_log, list, open_header, segment_files};
use crate::retained;
use crate::scan::{Scan, check_torn_tail, scan_below};
use crate::segment::Segment;
use crate::{Options, Version};

/// The deepest directory level that is searched for logs.
const DEPTH_MAX: usize = 8;

/// The log directories for `path`, which is a segment, a log's directory or a directory tree.
///
/// # Errors
/// I/O errors from listing directories.
pub fn log_dirs(disk: &Arc<dyn Disk>, path: &Path) -> Result<Vec<PathBuf>> {
    Ok(find(&**disk, path)?.into_iter().map(|log| log.dir).collect())
}

/// All segments of one log, or the requested one.
pub(crate) struct Log {
    pub(crate) dir: PathBuf,
    /// Set if a segment before the first one is missing.
    pub(crate) begin_fault: Option<WalError>,
    /// Set if the last segment is missing, or the `end` file is damaged.
    pub(crate) end_fault: Option<WalError>,
    pub(crate) segments: Vec<SegmentFile>,
}

/// A segment file and its position in its log.
#[derive(Debug, Clone)]
pub(crate) struct SegmentFile {
    pub(crate) dir: PathBuf,
    pub(crate) first: Version,
    /// Whether it is a trailing file without content.
    pub(crate) blank: bool,
    /// Whether a truncation or a reset removed it from the log.
    pub(crate) superseded: bool,
    /// Whether it is the last segment of the log.
    pub(crate) is_last: bool,
    /// The next segment's header, which stores this segment's end. `None` for the last segment, or if that header is
    /// damaged.
    pub(crate) next: Option<SegmentHeader>,
    /// Its records are below this version, where a later segment begins. That segment may be missing.
    pub(crate) below: Option<Version>,
}

impl SegmentFile {
    pub(crate) fn path(&self) -> PathBuf {
        self.dir.join(file_name(self.first))
    }
}

pub(crate) fn find(disk: &dyn Disk, path: &Path) -> Result<Vec<Log>> {
    let named = path.file_name().and_then(|name| name.to_str()).and_then(parse_file_name);
    let mut logs = Vec::new();
    match (named, path.parent()) {
        (Some(first), Some(dir)) => {
            find_in(disk, dir, 0, &mut logs)?;
            for log in &mut logs {
                (log.begin_fault, log.end_fault) = (None, None); // a single segment may be a copy
                log.segments.retain(|segment| segment.first == first);
            }
            if logs.iter().all(|log| log.segments.is_empty()) {
                return Err(WalError::io("open segment", path)(std::io::ErrorKind::NotFound.into()));
            }
        }
        _ => find_in(disk, path, DEPTH_MAX, &mut logs)?,
    }
    Ok(logs)
}

fn find_in(disk: &dyn Disk, dir: &Path, depth: usize, logs: &mut Vec<Log>) -> Result<()> {
    // Before the listing: a running server may start a segment and mark it in between.
    let marker = EndMarker::read(disk, dir);
    let listed = list(disk, dir)?;
    let files = segment_files(&listed);
    let has_file = |name: &str| listed.iter().any(|entry| !entry.is_dir && entry.name == name);
    if !files.is_empty() || has_file(crate::format::retained::FILE_NAME) || has_file(marker::FILE_NAME) {
        logs.push(inspect_log(disk, dir, &files, marker)?);
    }
    if depth > 0 {
        for entry in listed.iter().filter(|entry| entry.is_dir) {
            find_in(disk, &dir.join(&entry.name), depth - 1, logs)?;
        }
    }
    Ok(())
}

fn inspect_log(disk: &dyn Disk, dir: &Path, files: &[Version], marker: Result<EndMarker>) -> Result<Log> {
    let (files, blank) = files.split_at(files.len() - count_trailing_blanks(disk, dir, files)?);
    // A damaged header is reported later, when its segment is read.
    let headers: Vec<_> = files.iter().map(|first| open_header(disk, dir, *first).ok()).collect();
    let readable: Vec<_> = headers.iter().flatten().copied().collect();
    let mut is_in = in_log(&readable).into_iter();
    let is_in: Vec<_> = headers.iter().map(|header| header.is_none() || is_in.next() == Some(true)).collect();
    let in_order = || files.iter().zip(&headers).zip(&is_in);
    let segments = in_order().enumerate().map(|(at, ((first, _), is_in))| {
        let later = || in_order().skip(at + 1).filter(|(_, is_in)| **is_in).map(|(file, _)| file);
        let begins = later().flat_map(|(first, header)| {
            [Some(*first), header.and_then(|header| header.prev).map(|prev| prev.first)]
        });
        SegmentFile {
            dir: dir.to_path_buf(),
            first: *first,
            blank: false,
            superseded: !*is_in,
            is_last: later().next().is_none(),
            next: later().next().and_then(|(_, header)| *header),
            below: begins.flatten().filter(|begins| begins > first).min(),
        }
    });
    let blank_file = |first: &Version| SegmentFile {
        dir: dir.to_path_buf(),
        first: *first,
        blank: true,
        superseded: false,
        is_last: true,
        next: None,
        below: None,
    };
    let segments = segments.chain(blank.iter().map(blank_file)).collect();
    let begin = in_order().find(|(_, is_in)| **is_in).map(|((_, header), _)| header);
    let begin_fault = match begin {
        Some(None) => None, // reported with that segment
        Some(Some(header)) => retained::check(disk, dir, Some(header)).err(),
        None => retained::check(disk, dir, None).err(),
    };
    let end_fault = match marker {
        Ok(marker) if files.iter().zip(&headers).any(|file| file == (&marker.segment, &None)) => None, // likewise
        marker => marker.and_then(|marker| marker.check(dir, &readable)).err(),
    };
    Ok(Log { dir: dir.to_path_buf(), begin_fault, end_fault, segments })
}

pub(crate) struct OpenSegment {
    pub(crate) segment: Arc<Segment>,
    /// Held, so that all reads see one file even if a running server compresses the segment.
    pub(crate) content: Content,
    /// The end of its blocks, or the length of its content if no successor stores the end.
    pub(crate) limit: u64,
    /// Its records are below this version. Any others were truncated.
    pub(crate) below: Version,
}

impl OpenSegment {
    pub(crate) fn new(disk: &Arc<dyn Disk>, found: &SegmentFile) -> Result<Self> {
        let path = found.path();
        let (content, header) = Content::open(&**disk, &path, found.first)?;
        let len = content.len().map_err(WalError::io("read segment", &path))?;
        let prev = found.next.and_then(|next| next.prev).filter(|prev| prev.first == found.first);
        let limit = prev.map_or(len, |prev| prev.end.min(len));
        let below = found.below.unwrap_or(Version(u64::MAX));
        let segment = Segment::new(disk, &found.dir, header, limit, &Options::default());
        segment.share(&content);
        let mut opened = Self { segment: Arc::new(segment.read_only()), content, limit, below };
        // Its successor is missing or damaged, which must not make its own zeros look like damage.
        if prev.is_none() && !found.is_last {
            let scanned = opened.scan()?;
            let trailing =
                scanned.stopped.map(|fault| check_torn_tail(&opened.segment, &scanned, fault, limit));
            if matches!(trailing, Some(Ok(trailing)) if trailing.is_filler) {
                opened.limit = scanned.end.offset;
            }
        }
        Ok(opened)
    }

    pub(crate) fn scan(&self) -> Result<Scan> {
        scan_below(&self.segment, u64::MAX, self.limit, self.below)
    }
}
