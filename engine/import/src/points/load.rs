//! The second pass: sends the points in the order of the file.
//!
//! The server rejects a whole request because of one invalid point. That point is then marked, and those around it are
//! sent again.
//!
//! The timestamp 0 is 1970 in a file, but the server would store its own time. Such a point is sent with 1 ns instead, in
//! a request of that unit.

use std::ops::Range;

use model::{Error, Precision, Result, TimeUnit};

use super::check::Checker;
use super::reader::{Entry, PointReader, line_ends};
use super::survey::Unit;
use super::{WriteLines, at_line};
use crate::options::{OnError, Options};
use crate::read::block::LineCount;
use crate::report::{Reporter, Summary};

const BATCH_BYTES_MAX: usize = 4 << 20;
const BATCH_POINTS_MAX: usize = 1 << 16;
const REQUEST_POINTS_MIN: usize = 8;

/// Where the points go.
pub(super) enum Sink<'a> {
    Server(WriteLines<'a>),
    DryRun(Box<Checker>),
}

/// A point that is read, but not yet written or reported.
struct Pending {
    line: u64,
    /// Its part of the batch's text, with the line end.
    text: Range<usize>,
    is_rounded: bool,
    /// Whether its timestamp is 0 in the file.
    is_zero: bool,
    error: Option<Error>,
}

pub(super) struct Loader<'a> {
    file: &'a str,
    args: &'a Options,
    unit: Unit,
    precision: Precision,
    sink: Sink<'a>,
    reporter: &'a dyn Reporter,
    text: String,
    pending: Vec<Pending>,
    /// Falls after a rejection, so that many invalid points do not each cost a whole batch.
    request_points_max: usize,
    rounded: LineCount,
    zeros: LineCount,
    summary: Summary,
}

impl<'a> Loader<'a> {
    /// `precision` is the database's.
    pub fn new(
        file: &'a str,
        args: &'a Options,
        unit: Unit,
        precision: Precision,
        sink: Sink<'a>,
        reporter: &'a dyn Reporter,
    ) -> Self {
        Self {
            file,
            args,
            unit,
            precision,
            sink,
            reporter,
            text: String::new(),
            pending: Vec::new(),
            request_points_max: BATCH_POINTS_MAX,
            rounded: LineCount::default(),
            zeros: LineCount::default(),
            summary: Summary { rows: 0, written: 0, skipped: 0, repeats: 0, notes: Vec::new(), error: None },
        }
    }

    pub fn run(mut self, reader: PointReader<'_>) -> Summary {
        self.summary.error = self.load(reader).err();
        if self.rounded.count > 0 {
            self.summary.notes.push(format!(
                "timestamps were rounded down to the database's precision {}, so points can overwrite each other: {}, \
                 first on line {}",
                self.precision, self.rounded.count, self.rounded.first
            ));
        }
        if self.zeros.count > 0 && self.precision == Precision::Ns {
            self.summary.notes.push(format!(
                "the timestamp 0 is stored as 1970 plus one nanosecond: {}, first on line {}",
                self.zeros.count, self.zeros.first
            ));
        }
        self.summary
    }

    fn load(&mut self, mut reader: PointReader<'_>) -> Result<()> {
        while let Some(entry) = reader.next_entry()? {
            self.push(entry);
            if self.text.len() >= BATCH_BYTES_MAX || self.pending.len() >= BATCH_POINTS_MAX {
                self.flush()?;
            }
        }
        self.flush()
    }

    fn push(&mut self, Entry { line, point, .. }: Entry<'_>) {
        let start = self.text.len();
        let is_zero = point.as_ref().is_ok_and(|(_, point)| point.timestamp == Some(0));
        let added = point.and_then(|(text, point)| self.add(text, point.timestamp));
        self.pending.push(Pending {
            line,
            text: start..self.text.len(),
            is_rounded: matches!(added, Ok(true)),
            is_zero,
            error: added.err(),
        });
    }

    /// Returns whether the database rounds the timestamp.
    fn add(&mut self, text: &str, timestamp: Option<i128>) -> Result<bool> {
        let (start, is_zero) = (self.text.len(), timestamp == Some(0));
        if is_zero {
            self.text.extend([text.trim_end().trim_end_matches(['0', '+', '-']), "1\n"]);
        } else {
            self.text.extend([text, "\n"]);
        }
        let unit = self.request_unit(is_zero);
        if let Sink::DryRun(checker) = &mut self.sink {
            checker.check(self.text.get(start..).unwrap_or_default(), unit)?;
        }
        let tick_ns = i128::from(self.precision.ns_per_tick());
        Ok(tick_ns > self.unit.ns && timestamp.is_some_and(|time| time % (tick_ns / self.unit.ns) != 0))
    }

    const fn request_unit(&self, is_zero: bool) -> TimeUnit {
        if is_zero { TimeUnit::Nanosecond } else { self.unit.time }
    }

    fn flush(&mut self) -> Result<()> {
        let mut pending = std::mem::take(&mut self.pending);
        let mut at = 0_usize;
        while let Some(rest) = pending.get_mut(at..).filter(|rest| !rest.is_empty()) {
            at += if let Some(Pending { line, error: Some(error), .. }) = rest.first() {
                self.reject(error, *line)?;
                1
            } else {
                self.write(rest)?
            };
            self.reporter.progress(self.summary.rows);
        }
        self.text.clear();
        Ok(())
    }

    fn reject(&mut self, error: &Error, line: u64) -> Result<()> {
        let error = at_line(error, self.file, line);
        self.summary.rows += 1;
        if self.args.on_error == OnError::Skip {
            self.summary.skipped += 1;
            self.reporter.skipped(&error);
            return Ok(());
        }
        if error.help().is_empty() {
            return Err(error.hint("correct the line, or pass --on-error skip"));
        }
        Err(error)
    }

    /// Sends the valid points at the start of `pending`, and returns their number. Returns 0 if it has marked one instead.
    fn write(&mut self, pending: &mut [Pending]) -> Result<usize> {
        let is_zero = pending.first().is_some_and(|point| point.is_zero);
        let points = pending.iter().take(self.request_points_max);
        let count = points.take_while(|point| point.error.is_none() && point.is_zero == is_zero).count();
        let points = pending.split_at_mut(count).0;
        if let Sink::Server(write) = self.sink {
            let span = points.first().zip(points.last()).map(|(first, last)| first.text.start..last.text.end);
            let text = span.and_then(|span| self.text.get(span));
            if let Err(error) =
                write(text.ok_or_else(|| Error::internal("no points to write"))?, self.request_unit(is_zero))
            {
                return self.mark(points, error).map(|()| 0);
            }
            self.summary.written += count as u64;
        }
        self.summary.rows += count as u64;
        points.iter().filter(|point| point.is_rounded).for_each(|point| self.rounded.add(point.line));
        if is_zero {
            points.iter().for_each(|point| self.zeros.add(point.line));
        }
        if count == self.request_points_max {
            self.request_points_max = (2 * count).min(BATCH_POINTS_MAX);
        }
        Ok(count)
    }

    /// Marks the point of a request that `error` is about. Any other error ends the import.
    fn mark(&mut self, points: &mut [Pending], error: Error) -> Result<()> {
        let mut lines = 0;
        let found = error.place().filter(|_| !error.may_retry()).and_then(|place| {
            points.iter_mut().enumerate().find(|(_, point)| {
                lines += line_ends(self.text.get(point.text.clone()).unwrap_or_default().as_bytes());
                lines >= u64::from(place.line)
            })
        });
        let Some((index, point)) = found else {
            let note = "a write failed and some unacknowledged rows may be stored; importing the file again is safe if \
                        its points have timestamps";
            self.summary.notes.push(note.to_owned());
            return Err(error);
        };
        point.error = Some(error);
        self.request_points_max = (2 * index).clamp(REQUEST_POINTS_MIN, BATCH_POINTS_MAX);
        Ok(())
    }
}
