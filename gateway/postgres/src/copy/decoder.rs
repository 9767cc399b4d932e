//! Turns the bytes of COPY FROM into batches, without I/O.

use std::mem::take;

use query::binding::Binding;

use super::builder::{Builder, Times};
use super::lines::Lines;
use super::options::{Header, Layout, OnError, Options};
use super::report::{Rejections, located};
use super::split::{Field, Piece, Split};
use super::table::{TBNAME, Target};
use super::tuples::Tuples;
use crate::errors::{PgError, PgResult};
use crate::values::Format;

const BATCH_ROWS: usize = 32_768;
const BATCH_BYTES: usize = 4 << 20;
/// Holds the longest row with every byte escaped.
const ROW_BYTES_MAX: usize = 32 << 20;
/// If so many rows fail before one is valid, the options or the table are wrong.
const LEADING_REJECTIONS_MAX: u64 = 1_000;

/// Valid rows.
pub(super) struct Batch {
    pub rows: Binding,
    /// The line of each.
    pub lines: Vec<u64>,
    /// The rows between them that were left out.
    pub rejections: Rejections,
}

/// Reads rows, and leaves out those that cannot be stored.
pub(super) struct Decoder {
    split: Box<dyn Split>,
    format: Format,
    header: Header,
    on_error: OnError,
    input: Vec<u8>,
    /// How much of `input` has been decoded.
    consumed: usize,
    fields: Vec<Field>,
    builders: Vec<Builder>,
    lines: Vec<u64>,
    batch_bytes: usize,
    rejections: Rejections,
    has_valid_row: bool,
    has_ended: bool,
    /// Whether anything but white space has followed the end marker.
    pub has_excess: bool,
    pub times: Times,
}

impl Decoder {
    pub fn new(targets: Vec<Target>, options: &Options, times: Times) -> PgResult<Self> {
        let names = Vec::from_iter(targets.iter().map(|target| target.name.as_str()));
        let split: Box<dyn Split> = match options.layout {
            Layout::Binary => Box::new(Tuples::new(names.len())),
            Layout::Text | Layout::Csv => Box::new(Lines::new(options, &names)?),
        };
        Ok(Self {
            split,
            format: options.format(),
            header: options.header,
            on_error: options.on_error,
            input: Vec::new(),
            consumed: 0,
            fields: Vec::new(),
            builders: targets.into_iter().map(Builder::new).collect(),
            lines: Vec::new(),
            batch_bytes: 0,
            rejections: Rejections::default(),
            has_valid_row: false,
            has_ended: false,
            has_excess: false,
            times,
        })
    }

    /// Adds input. Call [`Self::decode`] before adding more.
    pub fn push(&mut self, bytes: &[u8]) {
        self.input.drain(..take(&mut self.consumed));
        self.input.extend_from_slice(bytes);
    }

    /// An upper bound on the memory in use.
    pub fn bytes(&self) -> usize {
        self.input.capacity() + self.split.buffer_bytes() + 2 * self.batch_bytes
    }

    /// Decodes the input until the batch is full, and returns whether it is.
    ///
    /// # Errors
    /// If the load cannot go on. The batch has the rows before the error.
    pub fn decode(&mut self, is_last: bool) -> PgResult<bool> {
        while self.lines.len() < BATCH_ROWS && self.batch_bytes < BATCH_BYTES {
            let (start, line) = (self.consumed, self.split.line());
            let Some(rest) = self.input.get_mut(start..).filter(|rest| !rest.is_empty()) else {
                return Ok(false);
            };
            if self.has_ended {
                self.has_excess |= !rest.trim_ascii().is_empty();
                self.consumed += rest.len();
                continue;
            }
            self.fields.clear();
            let piece = match self.split.next(rest, is_last, &mut self.fields) {
                Ok(Piece::Incomplete) if rest.len() > ROW_BYTES_MAX => Err(too_long()),
                other => other,
            };
            match piece.map_err(|error| located(error, &self.times.table, line, None))? {
                Piece::Incomplete => return Ok(false),
                Piece::Filler(length) => self.consumed += length,
                Piece::End(length) => (self.consumed, self.has_ended) = (start + length, true),
                Piece::Row(length) => {
                    self.consumed += length;
                    self.read_row(start, line)?;
                }
            }
        }
        Ok(true)
    }

    /// Takes the rows that have been decoded.
    pub fn take_batch(&mut self) -> PgResult<Batch> {
        self.batch_bytes = 0;
        let arrays = self.builders.iter_mut().map(Builder::finish).collect::<model::Result<_>>()?;
        Ok(Batch {
            rows: Binding::new(arrays)?,
            lines: take(&mut self.lines),
            rejections: take(&mut self.rejections),
        })
    }

    /// Takes the rejections that no batch has yet.
    pub fn take_rejections(&mut self) -> Rejections {
        take(&mut self.rejections)
    }

    fn read_row(&mut self, start: usize, line: u64) -> PgResult<()> {
        match std::mem::replace(&mut self.header, Header::Absent) {
            Header::Match => {
                return self
                    .match_header(start)
                    .map_err(|error| located(error, &self.times.table, line, None));
            }
            Header::Present => return Ok(()),
            Header::Absent if self.fields.is_empty() => return Ok(()),
            Header::Absent => {}
        }
        let Err(error) = self.append_row(start, line) else {
            self.lines.push(line);
            self.batch_bytes += self.consumed - start + size_of::<u64>() * self.builders.len();
            self.has_valid_row = true;
            return Ok(());
        };
        self.builders.iter_mut().for_each(|builder| builder.truncate(self.lines.len()));
        self.rejections.add(line, error);
        let must_stop = match self.on_error {
            OnError::Stop => true,
            OnError::Report => !self.has_valid_row && self.rejections.count() >= LEADING_REJECTIONS_MAX,
            OnError::Ignore => false,
        };
        self.rejections.first().filter(|_| must_stop).cloned().map_or(Ok(()), Err)
    }

    fn append_row(&mut self, start: usize, line: u64) -> PgResult<()> {
        if self.fields.len() != self.builders.len() {
            return Err(located(self.wrong_count(), &self.times.table, line, None));
        }
        let row = self.input.get(start..).unwrap_or_default();
        for (builder, field) in self.builders.iter_mut().zip(&self.fields) {
            if let Err(error) = builder.push(value(row, field), self.format, &mut self.times) {
                return Err(located(error, &self.times.table, line, Some(&builder.target.name)));
            }
        }
        Ok(())
    }

    fn match_header(&self, start: usize) -> PgResult<()> {
        let row = self.input.get(start..).unwrap_or_default();
        let names = self.builders.iter().map(|builder| builder.target.name.as_str());
        if self
            .fields
            .iter()
            .map(|field| value(row, field))
            .eq(names.clone().map(|name| Some(name.as_bytes())))
        {
            return Ok(());
        }
        Err(PgError::new("22P04", "column name mismatch in header line").hint(format!(
            "list the columns in the order of the header; expected: {}",
            Vec::from_iter(names).join(", ")
        )))
    }

    #[cold]
    fn wrong_count(&self) -> PgError {
        let message = match self.builders.get(self.fields.len()) {
            Some(builder) => format!("missing data for column \"{}\"", builder.target.name),
            None => "extra data after last expected column".to_owned(),
        };
        let hint = match self.builders.iter().any(|builder| builder.target.name == TBNAME) {
            true => {
                "check FORMAT and DELIMITER; without a list, a super table takes its columns, its tags and tbname"
            }
            false => "check FORMAT and DELIMITER, and list the columns that the data has",
        };
        PgError::new("22P04", message).hint(hint)
    }
}

#[inline]
fn value<'a>(row: &'a [u8], field: &Field) -> Option<&'a [u8]> {
    field.clone().map(|range| row.get(range).unwrap_or_default())
}

fn too_long() -> PgError {
    PgError::new("54000", format!("a row is longer than {ROW_BYTES_MAX} bytes"))
        .hint("check FORMAT, and look for a quote that is not closed")
}
