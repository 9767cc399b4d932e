//! Makes a damaged log usable again, and reports which records that discards.
//!
//! A log has no gaps, so only one contiguous run of intact records is kept. [`plan`] chooses it. No data is deleted:
//! removed segments, and the originals of truncated ones, stay in the directory as `<name>.damaged`.

mod carry_out;
mod survey;

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::Version;
use crate::disk::Disk;
use crate::error::{Damage, Result, WalError};
use crate::format::marker::EndMarker;
use crate::format::segment::file_name;
use survey::{Survey, SurveyedSegment};

/// The plan for repairing one log. Nothing changes until [`carry_out`](Self::carry_out).
#[derive(Debug)]
pub struct Repair {
    /// The log's directory.
    pub dir: PathBuf,
    /// The first version after the repair. Equal to `next` if no record is kept.
    pub first: Version,
    /// The version after the last record that is kept. Zero if no segment is left, as in a new log.
    pub next: Version,
    /// The discarded records, in version order. Empty if there is nothing to repair.
    pub given_up: Vec<GivenUp>,
    /// The last kept segment, if its file must be truncated.
    cut: Option<Cut>,
    retained: RetainedUpdate,
    /// The replacement for an `end` file that is damaged or names a discarded segment.
    marker: Option<EndMarker>,
}

/// Records that a repair discards.
#[derive(Debug)]
pub struct GivenUp {
    /// The segment.
    pub file: PathBuf,
    /// The file that preserves its bytes. `None` if the segment is missing or no bytes are discarded.
    pub aside: Option<PathBuf>,
    /// First discarded version.
    pub from: Version,
    /// Version after the last record that is known to have existed. Unreadable bytes at the very end of the log may
    /// have held more. Equal to `from` if the bytes held no records of the log.
    pub to: Version,
    /// Discarded bytes of the file. For a part of a compressed segment, these are plain bytes.
    pub bytes: u64,
    /// The reason.
    pub why: Why,
}

/// The first and last version of `from..next`, both inclusive, for display. Both are `-` if the range is empty.
#[must_use]
pub fn ends(from: Version, next: Version) -> (String, String) {
    match next.0.checked_sub(from.0) {
        None | Some(0) => ("-".to_owned(), "-".to_owned()),
        Some(_) => (from.to_string(), next.0.saturating_sub(1).to_string()),
    }
}

/// Why records are discarded.
#[derive(Debug)]
#[non_exhaustive]
pub enum Why {
    /// They are damaged, or follow damage in the same segment.
    Damaged(Damage),
    /// The segment's file is missing.
    Missing,
    /// The last segment is missing or blank. How many records followed from this version on is unknown.
    MissingLast(Version),
    /// The segment's file is missing. The `retained` file is damaged, so it is unknown whether retention deleted it.
    Unknown,
    /// They may be intact, but a gap separates them from the kept records.
    CutOff,
    /// They precede a gap, and a checkpoint covers them and the gap.
    BeforeHole,
    /// A truncation or a reset had already removed them from the log.
    Superseded,
}

impl fmt::Display for Why {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Damaged(error) => write!(f, "{error}"),
            Self::Missing => f.write_str("segment is missing"),
            Self::MissingLast(from) => {
                write!(f, "last segment is missing or empty, with every record from version {from} on")
            }
            Self::Unknown => f.write_str("missing or deleted by retention (the retention marker is damaged)"),
            Self::CutOff => f.write_str("follows missing or damaged records"),
            Self::BeforeHole => f.write_str("precedes a gap and is covered by a checkpoint"),
            Self::Superseded => f.write_str("no longer part of the log"),
        }
    }
}

/// A segment that is truncated to `end` plain bytes.
#[derive(Debug)]
struct Cut {
    file: PathBuf,
    first: Version,
    aside: PathBuf,
    end: u64,
}

/// The change to the `retained` file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RetainedUpdate {
    Keep,
    Store(Version),
    /// No segment is left.
    Remove,
}

impl Repair {
    /// Whether there is anything to do.
    #[must_use]
    pub fn is_needed(&self) -> bool {
        !self.given_up.is_empty() || self.retained != RetainedUpdate::Keep || self.marker.is_some()
    }
}

/// Inspects the log in `dir`, which must not be open, and decides which records to keep. The owner's checkpoint covers
/// every record below `held_below`. Pass zero if there is no checkpoint or it is unknown.
///
/// One contiguous run of intact records is kept. It is the last run that begins at or below `held_below`, so that the
/// checkpoint covers the records before it. If there is none, it is the first run, which ends at the first damage. A
/// torn tail, empty files and indexes need no repair, because opening the log handles them.
///
/// # Errors
/// I/O errors. If the disk is failing, first copy its readable files to another disk. A newer format and unknown record
/// kinds are errors too, because they are not damage.
pub fn plan(disk: &Arc<dyn Disk>, dir: &Path, held_below: Version) -> Result<Repair> {
    let survey = Survey::new(disk, dir)?;
    let kept = survey.choose(held_below);
    let mut repair = Repair {
        dir: dir.to_path_buf(),
        first: kept.map_or_else(Version::default, |run| run.first),
        next: kept.map_or_else(Version::default, |run| run.next),
        given_up: Vec::new(),
        cut: None,
        retained: RetainedUpdate::Keep,
        marker: None,
    };
    repair.plan_retained_update(&survey, kept.map(|run| run.from));
    for (at, part) in survey.parts.iter().enumerate() {
        if let Some(missing) = part.missing_before {
            repair.discard_missing(missing, part.first, Why::Missing);
        }
        match kept {
            Some(kept) if at >= kept.from && at < kept.last => {}
            Some(kept) if at == kept.last => repair.plan_cut(&survey, part),
            Some(kept) if at < kept.from => repair.discard(&survey, part, Why::BeforeHole),
            _ => repair.discard(&survey, part, Why::CutOff),
        }
    }
    let last = kept.and_then(|kept| survey.parts.get(kept.last));
    match EndMarker::read(&**disk, dir) {
        Ok(marker) => repair.plan_end_marker(&survey, last, marker),
        Err(WalError::Damaged(_)) => repair.marker = Some(EndMarker::default()),
        Err(error) => return Err(error),
    }
    Ok(repair)
}

impl Repair {
    /// Makes the `end` file accept a log that ends with `last`. Its reservation stays, so lost versions are not reused.
    fn plan_end_marker(&mut self, survey: &Survey, last: Option<&SurveyedSegment>, marker: EndMarker) {
        if marker.is_reached_by(last.and_then(|part| part.header.as_ref())) {
            return;
        }
        if survey.parts.iter().all(|part| part.first < marker.segment) {
            let from = self.given_up.iter().map(|part| part.to).fold(self.next, Version::max);
            let file = self.dir.join(file_name(marker.segment));
            let to = marker.segment.max(from);
            self.given_up.push(GivenUp {
                file,
                aside: None,
                from,
                to,
                bytes: 0,
                why: Why::MissingLast(from),
            });
        }
        self.marker = Some(EndMarker { segment: Version::ZERO, sequence: 0, ..marker });
    }

    /// Plans the change to the `retained` file. `first` is the index of the first kept segment.
    fn plan_retained_update(&mut self, survey: &Survey, first: Option<usize>) {
        if let Some(from) = survey.missing_at_start() {
            let to = survey.parts.first().map_or(from, |part| part.first);
            let why = if survey.retained_fault.is_some() { Why::Unknown } else { Why::Missing };
            self.discard_missing(from, to, why);
        }
        let Some(part) = first.and_then(|at| survey.parts.get(at)) else {
            if survey.retained.is_some() || survey.retained_fault.is_some() {
                self.retained = RetainedUpdate::Remove;
            }
            return;
        };
        let continues = part.header.is_some_and(|header| header.prev.is_some());
        if continues && survey.retained.is_none_or(|retained| retained < part.first) {
            self.retained = RetainedUpdate::Store(part.first);
        }
    }

    fn discard_missing(&mut self, from: Version, to: Version, why: Why) {
        let file = self.dir.join(file_name(from));
        self.given_up.push(GivenUp { file, aside: None, from, to, bytes: 0, why });
    }

    fn discard(&mut self, survey: &Survey, part: &SurveyedSegment, why: Why) {
        let why = if part.superseded { Why::Superseded } else { why };
        let why = match &part.fault {
            Some(fault) => Why::Damaged(fault.clone()),
            None => why,
        };
        let aside = survey.damaged_path(&part.path);
        let (file, from, to) = (part.path.clone(), part.first, part.to);
        self.given_up.push(GivenUp { file, aside: Some(aside), from, to, bytes: part.file_bytes, why });
    }

    /// Discards everything after the intact records of the last kept segment.
    fn plan_cut(&mut self, survey: &Survey, part: &SurveyedSegment) {
        if part.is_tail() {
            return; // Recovery finds its end.
        }
        let bytes = part.len.saturating_sub(part.end);
        let why = part.fault.as_ref().map_or(Why::Superseded, |fault| Why::Damaged(fault.clone()));
        if bytes == 0 && part.next >= part.to {
            return;
        }
        let (file, from, to) = (part.path.clone(), part.next, part.to);
        let aside = if bytes > 0 { Some(survey.damaged_path(&part.path)) } else { None };
        if let Some(aside) = aside.clone() {
            self.cut = Some(Cut { file: file.clone(), first: part.first, aside, end: part.end });
        }
        self.given_up.push(GivenUp { file, aside, from, to, bytes, why });
    }
}
