//! Splits delimited text into records.
//!
//! The `csv` crate is not used here because it accepts unbalanced quotes, does not report whether a cell was quoted
//! (empty text against NULL), and does not bound the size of a record.

use std::borrow::Cow;

use model::{Error, Result};

use super::lines::Lines;
use super::record::{CELLS_MAX, Kind, LINE_BYTES_MAX, Next, Record, too_many_cells};
use crate::message::bad_line;

/// How cells are separated and quoted. Both characters are ASCII.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Dialect {
    pub delimiter: u8,
    pub quote: u8,
    /// Whether blanks around a cell are padding and not part of its value.
    pub is_padded: bool,
}

/// Yields every record, including titles, the header and blank lines.
pub struct CsvReader {
    pub(super) lines: Lines,
    dialect: Dialect,
}

/// The state at the end of a line.
enum Split {
    Complete,
    /// In a quoted cell that starts at this offset of the record's text.
    Open(usize),
    TextAfterQuote,
}

impl CsvReader {
    pub fn new(lines: Lines, dialect: Dialect) -> Self {
        Self { lines, dialect }
    }

    /// The length of the last record in the file; for a malformed one, of its first line.
    pub fn record_bytes(&self) -> usize {
        self.lines.record_bytes()
    }

    /// Rejects only the first line of the record, so that a stray quote does not swallow the lines after it.
    fn bad_quote(&mut self, line: u64, what: &str) -> Error {
        self.lines.rewind();
        bad_line(
            self.lines.file(),
            line,
            &format!("opens a quote ({}) that {what}", char::from(self.dialect.quote)),
        )
        .hint("close the quote at the end of the cell, and double any quote inside it")
    }

    /// Reads the next record into `record`. An error ends the import, even with `--on-error skip`.
    pub fn next(&mut self, record: &mut Record) -> Result<Next> {
        if !self.lines.advance()? {
            return Ok(Next::End);
        }
        record.start(self.lines.number());
        let (mut open, mut quote_line, mut invalid) = (None, record.line, None);
        let fault = loop {
            let text = self.lines.text().map_or_else(
                || {
                    invalid.get_or_insert_with(|| self.lines.invalid_text());
                    String::from_utf8_lossy(self.lines.bytes())
                },
                Cow::Borrowed,
            );
            let cells_before = record.len();
            let split = self.dialect.split(&text, open, record);
            if record.len() > CELLS_MAX {
                return Err(too_many_cells(self.lines.file(), record.line));
            }
            if record.len() > cells_before {
                quote_line = self.lines.number();
            }
            match split {
                Split::Complete => return Ok(invalid.map_or(Next::Row, Next::Bad)),
                Split::TextAfterQuote => {
                    break format!("ends in the middle of a cell on line {}", self.lines.number());
                }
                Split::Open(start) => open = Some(start),
            }
            record.text.push_str(self.lines.line_end());
            record.is_multiline = true;
            if !self.lines.continue_record()? {
                break "is never closed".to_owned();
            }
            if self.lines.record_bytes() > LINE_BYTES_MAX {
                break format!("is not closed within the limit of {LINE_BYTES_MAX} bytes");
            }
        };
        Ok(Next::Bad(self.bad_quote(quote_line, &fault)))
    }
}

impl Dialect {
    /// Appends the cells of one line, stopping one past [`CELLS_MAX`].
    fn split(self, line: &str, mut open: Option<usize>, record: &mut Record) -> Split {
        if open.is_none() && !self.is_padded && memchr::memchr(self.quote, line.as_bytes()).is_none() {
            self.split_unquoted(line, record);
            return Split::Complete;
        }
        let (delimiter, quote) = (char::from(self.delimiter), char::from(self.quote));
        let is_blank = |c: char| matches!(c, ' ' | '\t') && c != delimiter;
        let mut rest = line;
        while record.len() <= CELLS_MAX {
            if open.is_none() && self.is_padded {
                let trimmed = rest.trim_start_matches(|c| c == ' ' || is_blank(c));
                record.was_padded |= trimmed.len() < rest.len();
                rest = trimmed;
            }
            if open.is_none()
                && let Some(inside) = rest.strip_prefix(quote)
            {
                (open, rest) = (Some(record.text.len()), inside);
            }
            if let Some(start) = open.take() {
                let Some(after) = unquote(rest, quote, &mut record.text) else { return Split::Open(start) };
                rest = after.trim_start_matches(is_blank);
                if !rest.is_empty() && !rest.starts_with(delimiter) {
                    return Split::TextAfterQuote;
                }
                record.spans.push((start..record.text.len(), Kind::Quoted));
            } else {
                let (cell, after) = rest.split_at(rest.find(delimiter).unwrap_or(rest.len()));
                let value = if self.is_padded { cell.trim_end_matches(is_blank) } else { cell };
                record.was_padded |= value.len() < cell.len();
                record.set(record.len(), value, Kind::Bare);
                rest = after;
            }
            let Some(next) = rest.strip_prefix(delimiter) else { break };
            rest = next;
        }
        Split::Complete
    }

    fn split_unquoted(self, line: &str, record: &mut Record) {
        record.text.push_str(line);
        let mut start = 0;
        for (at, byte) in line.as_bytes().iter().enumerate() {
            if *byte == self.delimiter && record.len() < CELLS_MAX {
                record.spans.push((start..at, Kind::Bare));
                start = at + 1;
            }
        }
        record.spans.push((start..line.len(), Kind::Bare));
    }
}

/// Copies quoted text to `out` and returns what follows the closing quote, or `None` if the line ends first.
fn unquote<'a>(mut rest: &'a str, quote: char, out: &mut String) -> Option<&'a str> {
    while let Some((text, after)) = rest.split_once(quote) {
        out.push_str(text);
        let Some(after_doubled) = after.strip_prefix(quote) else { return Some(after) };
        out.push(quote);
        rest = after_doubled;
    }
    out.push_str(rest);
    None
}

#[cfg(test)]
mod tests {
    use rand::prelude::*;

    use super::super::source::Source;
    use super::*;

    #[test]
    fn reads_what_the_csv_crate_writes() {
        let mut random = StdRng::seed_from_u64(1);
        for terminator in [csv::Terminator::CRLF, csv::Terminator::Any(b'\n'), csv::Terminator::Any(b'\r')] {
            let mut cell = |_| -> String {
                let letters = ['a', 'ä', '水', ' ', ',', '"', '\'', '\n', '\r'];
                (0..random.random_range(0..6)).map(|_| *letters.choose(&mut random).unwrap()).collect()
            };
            // Enough rows to refill and compact the line buffer.
            let rows: Vec<[String; 3]> = (0..12_000).map(|_| std::array::from_fn(&mut cell)).collect();
            let mut writer = csv::WriterBuilder::new().terminator(terminator).from_writer(Vec::new());
            rows.iter().for_each(|row| writer.write_record(row).unwrap());
            let source = Source::from_pipe("f", std::io::Cursor::new(writer.into_inner().unwrap())).unwrap();
            let dialect = Dialect { delimiter: b',', quote: b'"', is_padded: false };
            let mut reader = CsvReader::new(Lines::open(&source, encoding_rs::UTF_8), dialect);
            let (mut record, mut line) = (Record::default(), 1);
            for row in &rows {
                assert!(matches!(reader.next(&mut record), Ok(Next::Row)));
                assert_eq!(record.cells().map(|cell| cell.text).collect::<Vec<_>>(), row);
                assert_eq!(record.line, line);
                line += 1 + row.join(",").replace("\r\n", "\n").matches(['\r', '\n']).count() as u64;
            }
            assert!(matches!(reader.next(&mut record), Ok(Next::End)));
        }
    }
}
