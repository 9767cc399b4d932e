//! Finds the rows and fields of the text format and of CSV.

use std::mem::take;

use memchr::{memchr_iter, memchr3};
use text::csv::{Dialect, Quoting, Record, Splitter, Stop};

use super::options::{Layout, Options};
use super::split::{Field, Piece, Split};
use crate::errors::{PgError, PgResult};

const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// Reads lines that end with LF, CR LF or CR.
pub(super) struct Lines {
    /// Splits the rows of CSV that have a quote. `None` in the text format.
    csv: Option<Splitter>,
    delimiter: u8,
    /// The quote of CSV, or the backslash of the text format. Rows without it are split in place.
    special: u8,
    null: Vec<u8>,
    /// For each column, whether the NULL string is NULL without quotes, and in quotes.
    null_rules: Vec<[bool; 2]>,
    line: u64,
    has_begun: bool,
    follows_return: bool,
    /// How much of the current row has been searched for its end.
    scanned: usize,
    /// Whether the current row has the special byte.
    has_special: bool,
}

impl Lines {
    pub fn new(options: &Options, columns: &[&str]) -> PgResult<Self> {
        let forced =
            options.force_not_null.flags(columns)?.into_iter().zip(options.force_null.flags(columns)?);
        let is_csv = options.layout == Layout::Csv;
        let dialect = Dialect { delimiter: options.delimiter, quote: options.quote, is_padded: false };
        let quoting = Quoting::Postgres { escape: options.escape };
        Ok(Self {
            csv: is_csv.then(|| Splitter::new(dialect, quoting, columns.len() + 1)),
            delimiter: options.delimiter,
            special: if is_csv { options.quote } else { b'\\' },
            null: options.null.clone().into_bytes(),
            null_rules: forced.map(|(not_null, null)| [!not_null, null]).collect(),
            line: 1,
            has_begun: false,
            follows_return: false,
            scanned: 0,
            has_special: false,
        })
    }

    /// The position of the line end that ends the row. Without one, the next call continues where this one stopped.
    fn find_end(&mut self, input: &[u8]) -> Option<usize> {
        loop {
            let mut rest = input.get(self.scanned..)?;
            if self.has_special
                && let Some(csv) = &mut self.csv
            {
                let stop = csv.split(&mut rest);
                self.scanned = input.len() - rest.len();
                return if stop == Stop::RecordEnd { Some(self.scanned - 1) } else { None };
            }
            self.scanned += memchr3(b'\n', b'\r', self.special, rest).unwrap_or(rest.len());
            if matches!(input.get(self.scanned)?, b'\n' | b'\r') {
                return Some(self.scanned);
            }
            self.has_special = true;
            match &mut self.csv {
                Some(csv) => {
                    csv.clear();
                    self.scanned = 0;
                }
                None if self.scanned + 1 < input.len() => self.scanned += 2,
                None => return None,
            }
        }
    }

    #[inline]
    fn is_null(&self, value: &[u8], column: usize, is_quoted: bool) -> bool {
        value.len() == self.null.len()
            && value == self.null
            && self.null_rules.get(column).is_some_and(|rules| rules[usize::from(is_quoted)])
    }

    fn split_plain(&self, row: &[u8], fields: &mut Vec<Field>) {
        let mut start = 0;
        for value in row.split(|byte| *byte == self.delimiter).take(self.null_rules.len() + 1) {
            fields.push((!self.is_null(value, fields.len(), false)).then_some(start..start + value.len()));
            start += value.len() + 1;
        }
    }

    /// Replaces the start of `row` with the text of its `record`.
    fn split_quoted(&self, record: &Record, row: &mut [u8], fields: &mut Vec<Field>) {
        row.iter_mut().zip(&record.text).for_each(|(place, byte)| *place = *byte);
        fields.extend(record.fields.iter().enumerate().map(|(column, field)| {
            let is_null =
                record.get(column).is_some_and(|value| self.is_null(value, column, field.quote.is_some()));
            (!is_null).then(|| field.range.clone())
        }));
    }

    fn split_escaped(&self, row: &mut [u8], fields: &mut Vec<Field>) {
        let mut start = 0;
        while let Some(rest) = row.get_mut(start..).filter(|_| fields.len() <= self.null_rules.len()) {
            let (read, length) = self.text_field(rest, fields.len());
            fields.push(length.map(|length| start..start + length));
            start += read + 1;
        }
    }

    /// Decodes the first field of `rest`. Returns the bytes that it had, and those that it has unless it is NULL.
    fn text_field(&self, rest: &mut [u8], column: usize) -> (usize, Option<usize>) {
        let mut end = 0;
        while let Some(&byte) = rest.get(end).filter(|byte| **byte != self.delimiter) {
            end = rest.len().min(end + 1 + usize::from(byte == b'\\'));
        }
        let raw = rest.get_mut(..end).unwrap_or_default();
        (end, (!self.is_null(raw, column, false)).then(|| unescape(raw)))
    }
}

impl Split for Lines {
    fn next(&mut self, input: &mut [u8], is_last: bool, fields: &mut Vec<Field>) -> PgResult<Piece> {
        if !self.has_begun {
            if BYTE_ORDER_MARK.starts_with(input) && !is_last {
                return Ok(Piece::Incomplete);
            }
            self.has_begun = true;
            if input.starts_with(BYTE_ORDER_MARK) {
                return Ok(Piece::Filler(BYTE_ORDER_MARK.len()));
            }
        }
        if take(&mut self.follows_return) && input.starts_with(b"\n") {
            return Ok(Piece::Filler(1));
        }
        let end = match self.find_end(input) {
            Some(end) => end,
            None if !is_last => return Ok(Piece::Incomplete),
            None => {
                if self.has_special && self.csv.as_mut().is_some_and(|csv| !csv.finish()) {
                    return Err(PgError::new("22P04", "unterminated CSV quoted field")
                        .hint("close the quote, and double a quote that belongs to the text"));
                }
                input.len()
            }
        };
        let length = input.len().min(end + 1);
        (self.scanned, self.follows_return) = (0, input.get(end) == Some(&b'\r'));
        self.line += 1;
        let row = input.get_mut(..end).unwrap_or_default();
        if row == br"\." {
            return Ok(Piece::End(length));
        }
        if take(&mut self.has_special) {
            self.line += memchr_iter(b'\n', row).count() as u64;
            match &self.csv {
                Some(csv) => self.split_quoted(csv.record(), row, fields),
                None => self.split_escaped(row, fields),
            }
        } else if !row.is_empty() {
            self.split_plain(row, fields);
        }
        Ok(Piece::Row(length))
    }

    fn line(&self) -> u64 {
        self.line
    }

    fn buffer_bytes(&self) -> usize {
        self.csv.as_ref().map_or(0, |csv| csv.record().text.capacity())
    }
}

fn put(bytes: &mut [u8], written: &mut usize, byte: u8) {
    if let Some(place) = bytes.get_mut(*written) {
        *place = byte;
        *written += 1;
    }
}

/// Replaces the backslash escapes of the text format, and returns the new length.
fn unescape(value: &mut [u8]) -> usize {
    let (mut read, mut written) = (0, 0);
    loop {
        let (byte, length) = match value.get(read..).unwrap_or_default() {
            [] => return written,
            [b'\\', rest @ ..] => match *rest {
                [b'0'..=b'7', ..] => number(rest, 8, 3, 1),
                [b'x', digit, ..] if digit.is_ascii_hexdigit() => {
                    number(rest.get(1..).unwrap_or_default(), 16, 2, 2)
                }
                [b'b', ..] => (8, 2),
                [b't', ..] => (b'\t', 2),
                [b'n', ..] => (b'\n', 2),
                [b'v', ..] => (11, 2),
                [b'f', ..] => (12, 2),
                [b'r', ..] => (b'\r', 2),
                [other, ..] => (other, 2),
                [] => return written,
            },
            [byte, ..] => (*byte, 1),
        };
        read += length;
        put(value, &mut written, byte);
    }
}

/// The low byte of the number that `text` begins with, and the length of its digits plus `prefix`.
fn number(text: &[u8], radix: u32, digits_max: usize, prefix: usize) -> (u8, usize) {
    let digits = text.iter().take(digits_max).map_while(|digit| char::from(*digit).to_digit(radix));
    let (value, length) =
        digits.fold((0, prefix), |(value, length), digit| (value * radix + digit, length + 1));
    let [low, ..] = u32::to_le_bytes(value);
    (low, length)
}
