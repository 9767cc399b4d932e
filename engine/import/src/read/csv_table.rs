//! The data rows of a CSV file, without titles, headers, comments and totals.

use model::Result;
use text::csv::Dialect;

use super::block::Block;
use super::csv::CsvReader;
use super::csv_rows;
use super::lines::{Lines, valid_text};
use super::record::{Kind, Next, Record};
use crate::message::bad_line;
use crate::parse::is_one_of;

/// Where the table is in a CSV file.
#[derive(Clone, Debug)]
pub struct CsvLayout {
    pub dialect: Dialect,
    /// The header, or the first data row if there is none.
    pub first: Record,
    pub has_header: bool,
    /// Lines of units or further names below the header.
    pub unit_lines: Vec<u64>,
    /// Number of columns.
    pub width: usize,
    /// A column in which data rows have a time.
    pub time_column: Option<usize>,
}

impl CsvLayout {
    /// Whether this is a query result of InfluxDB.
    pub fn is_influx(&self) -> bool {
        is_influx_header(&self.first)
    }
}

pub fn is_influx_header(record: &Record) -> bool {
    record.cells().take(3).map(|cell| cell.text).eq(["", "result", "table"])
}

/// Whether this is a line such as `----+---` in a table that a shell printed.
pub fn is_border(record: &Record) -> bool {
    record.cells().all(|cell| cell.text.bytes().all(|byte| b"-=+|: ".contains(&byte)))
        && record.cells().any(|cell| cell.text.contains("--") || cell.text.contains("=="))
}

/// `(2 rows)` of psql, or `(2 rows affected)` of sqlcmd.
fn is_row_count(text: &str) -> bool {
    let words = text.strip_prefix('(').map(|rest| rest.trim_start_matches(|c: char| c.is_ascii_digit()));
    matches!(words, Some(" row)" | " rows)" | " row affected)" | " rows affected)"))
}

/// Whether `time` ends inside a field that has a fixed width in `previous`, a Unix or ISO time.
fn is_cut_off(time: &str, previous: &str) -> bool {
    let (time, previous) = (time.as_bytes(), previous.as_bytes());
    let is_unix = previous.first_chunk::<10>().is_some_and(|start| start.iter().all(u8::is_ascii_digit));
    let is_iso = matches!(previous, [_, _, _, _, b'-', _, _, b'-', ..]);
    (is_unix || is_iso)
        && !time.contains(&b'.')
        && !time.contains(&b',')
        && previous.get(time.len()).is_some_and(u8::is_ascii_digit)
        && time.iter().zip(previous).all(|(a, b)| a == b || (a.is_ascii_digit() && b.is_ascii_digit()))
}

/// Yields rows that have a cell for each column.
pub struct CsvTable {
    reader: CsvReader,
    layout: CsvLayout,
    is_influx: bool,
    /// The last cell of the previous row, if that is the time.
    previous_time: String,
    /// Lines up to this one are read singly, because one of them is invalid text.
    suspect_until: u64,
}

impl CsvTable {
    pub fn new(mut lines: Lines, layout: CsvLayout) -> Result<Self> {
        while lines.number() + 1 < layout.first.line && lines.advance()? {}
        let mut reader = CsvReader::new(lines, layout.dialect);
        if layout.has_header
            && let Next::Bad(error) = reader.next(&mut Record::default())?
        {
            return Err(error);
        }
        Ok(Self {
            reader,
            is_influx: layout.is_influx(),
            layout,
            previous_time: String::new(),
            suspect_until: 0,
        })
    }

    /// Adds lines to `block` until it has `bytes_max`. Returns `false` at the end of the file.
    pub fn fill(&mut self, block: &mut Block, bytes_max: usize) -> Result<bool> {
        let mut record = Record::default();
        while block.bytes() < bytes_max {
            if self.reader.lines.number() >= self.suspect_until {
                self.add_ordinary_lines(block, bytes_max - block.bytes());
            }
            match self.next(&mut record)? {
                Next::Row => block.push(&record),
                Next::Ignored => block.ignored.add(record.line),
                Next::Bad(error) => block.push_fault(error),
                Next::End => return Ok(false),
            }
        }
        Ok(true)
    }

    fn add_ordinary_lines(&mut self, block: &mut Block, bytes_max: usize) {
        let (lines, rows_before) = (&mut self.reader.lines, block.rows());
        let ahead = lines.ahead(bytes_max);
        let bytes = csv_rows::split(&self.layout, ahead, lines.number() + 1, block);
        let count = (block.rows() - rows_before) as u64;
        let Some(text) = valid_text(ahead.split_at(bytes).0, lines.encoding()) else {
            self.suspect_until = lines.number() + count;
            block.lines.truncate(rows_before);
            block.spans.truncate(rows_before * block.width);
            return;
        };
        block.text.push_str(text);
        lines.skip(count, bytes);
        if let Some(time) = self.layout.time_column.filter(|time| count > 0 && time + 1 == self.layout.width)
        {
            block.row(block.rows() - 1).cell(time).trimmed().clone_into(&mut self.previous_time);
        }
    }

    fn is_ignored(&self, record: &Record, fits: bool) -> bool {
        let layout = &self.layout;
        let time = layout.time_column.map(|column| record.cell(column).trimmed());
        if time.is_some_and(|time| matches!(time.as_bytes(), [b'0'..=b'9', ..])) {
            return false;
        }
        let first = record.cell(0);
        // Values start with `#` too: `#12`, `#N/A`, or the `####` of a narrow spreadsheet column.
        let is_comment = first.kind == Kind::Bare
            && first.text.starts_with('#')
            && (!fits || self.is_influx || (first.text.starts_with("# ") && layout.time_column == Some(0)));
        let is_header = layout.has_header
            && (0..layout.width)
                .all(|column| record.cell(column).trimmed() == layout.first.cell(column).trimmed());
        let label = time.map(|time| if time.is_empty() { first.trimmed() } else { time });
        let is_total =
            label.is_some_and(|label| is_one_of(label, &["total", "totals", "grand total", "sum"]));
        let is_end_marker =
            record.len() == 1 && (matches!(first.text, "```" | "\u{1a}") || is_row_count(first.text));
        is_comment
            || is_header
            || is_total
            || is_end_marker
            || is_border(record)
            || layout.unit_lines.contains(&record.line)
    }

    fn next(&mut self, record: &mut Record) -> Result<Next> {
        let used = loop {
            match (self.reader.next(record)?, record.used()) {
                (Next::Row, 0) => {}
                (Next::Row, used) => break used,
                (other, _) => return Ok(other),
            }
        };
        let (file, width) = (self.reader.lines.file(), self.layout.width);
        // Some programs end each line with a delimiter.
        let fits = used <= width && width <= record.len();
        if self.is_ignored(record, fits) {
            Ok(Next::Ignored)
        } else if self.is_influx && is_influx_header(record) {
            Err(bad_line(file, record.line, "starts a table with other columns")
                .hint("export each table to its own file"))
        } else if fits {
            if self.layout.time_column == Some(record.len() - 1) {
                let time = record.cell(record.len() - 1).trimmed();
                if self.reader.lines.line_end().is_empty() && is_cut_off(time, &self.previous_time) {
                    let error = bad_line(file, record.line, "is cut off in the middle of its timestamp");
                    return Ok(Next::Bad(
                        error.hint("copy the file again, or add a line end if it is complete"),
                    ));
                }
                time.clone_into(&mut self.previous_time);
            }
            Ok(Next::Row)
        } else {
            Ok(Next::Bad(
                bad_line(file, record.line, &format!("cells={} expected={width}", record.len()))
                    .hint("give one cell per column, and quote cells that contain the delimiter"),
            ))
        }
    }
}
