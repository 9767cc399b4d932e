//! Reads delimited text record by record, and resumes after a malformed one.

use model::{Error, Result};
use text::csv::{Dialect, Quoting, Splitter, Stop};

use super::lines::Lines;
use super::record::{CELLS_MAX, Kind, LINE_BYTES_MAX, Next, Record, too_many_cells};
use crate::message::bad_line;

/// Yields every record, including titles, the header and blank lines.
pub struct CsvReader {
    pub(super) lines: Lines,
    splitter: Splitter,
    quote: char,
}

impl CsvReader {
    /// The delimiter and the quote of `dialect` are ASCII.
    pub fn new(lines: Lines, dialect: Dialect) -> Self {
        let splitter = Splitter::new(dialect, Quoting::Lenient, CELLS_MAX + 1);
        Self { lines, splitter, quote: char::from(dialect.quote) }
    }

    /// The length of the last record in the file; for a malformed one, of its first line.
    pub fn record_bytes(&self) -> usize {
        self.lines.record_bytes()
    }

    /// Rejects only the first line of the record, so that a stray quote does not swallow the lines after it.
    fn bad_quote(&mut self, line: u64, what: &str) -> Error {
        self.lines.rewind();
        bad_line(self.lines.file(), line, &format!("opens a quote ({}) that {what}", self.quote))
            .hint("close the quote at the end of the cell, and double any quote inside it")
    }

    /// Reads the next record into `record`. An error ends the import, even with `--on-error skip`.
    pub fn next(&mut self, record: &mut Record) -> Result<Next> {
        if !self.lines.advance()? {
            return Ok(Next::End);
        }
        record.start(self.lines.number());
        self.splitter.clear();
        let next = self.split_lines(record)?;
        let split = self.splitter.record();
        record.was_padded = split.was_padded;
        record.text.push_str(str::from_utf8(&split.text).map_err(Error::internal)?);
        record.spans.extend(split.fields.iter().map(|field| {
            (field.range.clone(), if field.quote.is_some() { Kind::Quoted } else { Kind::Bare })
        }));
        Ok(next)
    }

    /// Passes the current line to the splitter, and the following ones while a quote is open.
    fn split_lines(&mut self, record: &mut Record) -> Result<Next> {
        let mut quote_line = record.line;
        let fault = loop {
            let cells_before = self.splitter.record().fields.len();
            let is_malformed = self.splitter.split(&mut self.lines.text().as_bytes()) == Stop::TextAfterQuote;
            let is_complete = !is_malformed && self.splitter.finish();
            let cells = self.splitter.record().fields.len();
            if cells > CELLS_MAX {
                return Err(too_many_cells(self.lines.file(), record.line));
            }
            if is_complete {
                return Ok(Next::Row);
            }
            if cells > cells_before {
                quote_line = self.lines.number();
            }
            if is_malformed {
                break format!("ends in the middle of a cell on line {}", self.lines.number());
            }
            self.splitter.split(&mut self.lines.line_end().as_bytes());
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

#[cfg(test)]
mod tests {
    use std::assert_matches;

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
                assert_matches!(reader.next(&mut record), Ok(Next::Row));
                assert_eq!(record.cells().map(|cell| cell.text).collect::<Vec<_>>(), row);
                assert_eq!(record.line, line);
                line += 1 + row.join(",").replace("\r\n", "\n").matches(['\r', '\n']).count() as u64;
            }
            assert_matches!(reader.next(&mut record), Ok(Next::End));
        }
    }
}
