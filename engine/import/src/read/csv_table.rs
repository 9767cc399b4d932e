//! The data rows of a CSV file, without titles, headers, comments and totals.

use std::ops::Range;

use model::Result;
use text::csv::Dialect;

use super::block::Block;
use super::csv::CsvReader;
use super::csv_rows;
use super::lines::Lines;
use super::record::{Cell, Kind, Next, Record};
use crate::message::{bad_line, list, printable};
use crate::parse::calendar::Calendar;
use crate::parse::is_one_of;
use crate::parse::number::is_number;

const TOTAL_WORDS: &[&str] = &[
    "total",
    "totals",
    "grand total",
    "sum",
    "summe",
    "gesamt",
    "totaal",
    "totale",
    "totalt",
    "somme",
    "suma",
];

/// What is remembered of the lines above the header.
const PREAMBLE_LINES_MAX: usize = 50;
const PREAMBLE_LINE_BYTES_MAX: usize = 1 << 10;

const SPLIT_HINT: &str = "save each header line of the file with its rows as a separate file, and import those; \
    files that have the same times need separate tables";

const NOTE_WORDS: &[&str] = &["note", "notes", "comment", "comments", "remark", "remarks"];

/// Where the table is in a CSV file.
#[derive(Clone, Debug)]
pub struct CsvLayout {
    pub dialect: Dialect,
    /// The header, or the first data row if there is none.
    pub first: Record,
    pub has_header: bool,
    /// The rows of words directly above and below the header; empty if there are none.
    pub above: Box<Record>,
    pub below: Box<Record>,
    /// In a table that is aligned by spaces, the word above each name; empty if the names take one line.
    pub upper_words: Vec<String>,
    /// Lines of units or further names below the header.
    pub unit_lines: Vec<u64>,
    /// Number of columns.
    pub width: usize,
    /// The usual number of cells in the first rows.
    pub row_width: usize,
    /// Whether the rows have no cell for the last name, because the plan skips it.
    pub omits_last: bool,
    /// A column in which data rows have a time.
    pub time_column: Option<usize>,
    /// Of tables side by side, the columns of the one that is read.
    pub selected: Option<Range<usize>>,
}

impl CsvLayout {
    /// A header with nothing but data below it.
    pub fn plain(dialect: Dialect, first: Record, width: usize, time_column: Option<usize>) -> Self {
        let (above, below, unit_lines) = Default::default();
        Self {
            dialect,
            first,
            has_header: true,
            above,
            below,
            upper_words: Vec::new(),
            unit_lines,
            width,
            row_width: width,
            omits_last: false,
            time_column,
            selected: None,
        }
    }

    /// Whether `record` names the time column, or two others if that has no name, and has no values.
    fn is_other_header(&self, record: &Record) -> bool {
        let Some(time) = self.time_column.filter(|_| self.has_header) else { return false };
        let has = |name: &str| {
            !name.is_empty() && record.cells().any(|cell| cell.trimmed().eq_ignore_ascii_case(name))
        };
        let has_names = match self.first.cell(time).trimmed() {
            "" => {
                record.cell(time).is_blank()
                    && self.first.cells().filter(|name| has(name.trimmed())).count() > 1
            }
            name => has(name),
        };
        has_names && record.used() > 1 && !has_values(record)
    }

    /// The remedy for a line with another number of `cells`. If most lines are like it, skipping them is none.
    fn width_hint(&self, cells: usize) -> String {
        let remedy = if !self.has_header || cells != self.row_width {
            "--on-error skip leaves such lines out".to_owned()
        } else if cells + 1 == self.width {
            let last = printable(toml::Value::from(self.first.cell(cells).trimmed()).to_string().chars());
            format!(
                "if the header's last name has no cells, give --plan a file with the line `columns.{last} = \"skip\"`"
            )
        } else {
            let line = self.first.line;
            format!(
                "if the header on line {line} is wrong, --header-line 0 --on-error skip loads the cells as column_N, \
                 but needs --tz for a zone in the header"
            )
        };
        format!("give one cell per column, and quote cells that contain the delimiter; {remedy}")
    }

    /// Whether this is a query result of InfluxDB.
    pub fn is_influx(&self) -> bool {
        is_influx_header(&self.first)
    }
}

pub fn has_values(row: &Record) -> bool {
    row.cells().any(|cell| is_number(cell.trimmed()) || Calendar::parse(cell.trimmed()).is_some())
}

/// Whether the line is only a phrase, such as a subtitle or a footer.
fn is_remark(record: &Record) -> bool {
    let text = record.cell(0).trimmed();
    record.used() == 1
        && text.starts_with(char::is_alphabetic)
        && text.contains([' ', ':'])
        && !has_values(record)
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
    /// Whether no row was read since the header or the last blank line. Remarks stand there.
    is_between_rows: bool,
    /// Whether a line ended before its column of notes.
    omits_notes: bool,
    /// The first lines above the header.
    preamble: Vec<String>,
}

impl CsvTable {
    pub fn new(mut lines: Lines, layout: CsvLayout) -> Result<Self> {
        let mut preamble = Vec::new();
        while lines.number() + 1 < layout.first.line && lines.advance()? {
            if preamble.len() < PREAMBLE_LINES_MAX && lines.text().len() <= PREAMBLE_LINE_BYTES_MAX {
                preamble.push(lines.text().to_owned());
            }
        }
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
            is_between_rows: true,
            omits_notes: false,
            preamble,
        })
    }

    /// Adds lines to `block` until it has `bytes_max`. Returns `false` at the end of the file.
    pub fn fill(&mut self, block: &mut Block, bytes_max: usize) -> Result<bool> {
        let mut record = Record::default();
        while block.bytes() < bytes_max {
            self.add_ordinary_lines(block, bytes_max - block.bytes());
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
        let bytes = csv_rows::split(&self.layout, ahead.as_bytes(), lines.number() + 1, block);
        let count = (block.rows() - rows_before) as u64;
        block.text.push_str(ahead.split_at(bytes).0);
        lines.skip(count, bytes);
        self.is_between_rows &= count == 0;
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
            && record.used() <= layout.width
            && (0..layout.width)
                .all(|column| record.cell(column).trimmed() == layout.first.cell(column).trimmed());
        let label = time.map(|time| if time.is_empty() { first.trimmed() } else { time });
        let is_total = label.is_some_and(|label| is_one_of(label.trim_end_matches(':'), TOTAL_WORDS));
        let is_of_other_table =
            layout.selected.clone().is_some_and(|mut columns| columns.all(|at| record.cell(at).is_blank()));
        let is_end_marker =
            record.len() == 1 && (matches!(first.text, "```" | "\u{1a}") || is_row_count(first.text));
        is_comment
            || is_header
            || is_total
            || is_end_marker
            || is_of_other_table
            || (self.is_between_rows && layout.width > 1 && time.is_some() && is_remark(record))
            || is_border(record)
            || layout.unit_lines.contains(&record.line)
    }

    /// Whether the line that was just read is text that also stands above the header.
    fn repeats_preamble(&self, record: &Record) -> bool {
        self.preamble.iter().any(|line| line == self.reader.lines.text()) && !has_values(record)
    }

    fn next(&mut self, record: &mut Record) -> Result<Next> {
        let used = loop {
            match (self.reader.next(record)?, record.used()) {
                (Next::Row, 0) => self.is_between_rows = true,
                (Next::Row, used) => break used,
                (other, _) => return Ok(other),
            }
        };
        let (file, width) = (self.reader.lines.file(), self.layout.width);
        // Some programs end each line with a delimiter.
        let is_complete = used <= width && width <= record.len();
        // Home Assistant omits the attributes after the time. In other short lines, any cell may be the missing one.
        let ends_with_time = record.len() > 1
            && used <= width
            && self.layout.time_column == Some(record.len() - 1)
            && !(self.reader.lines.line_end().is_empty() && self.previous_time.is_empty());
        // Utilities that use Opower end a line before its empty `NOTES`. Elsewhere, a last line may be cut off.
        let lacks_note = record.len() + 1 == width
            && (self.layout.omits_last
                || is_one_of(self.layout.first.cell(record.len()).trimmed(), NOTE_WORDS))
            && (self.omits_notes || !self.reader.lines.line_end().is_empty());
        self.omits_notes |= lacks_note;
        let fits = is_complete || ends_with_time || lacks_note;
        if self.is_ignored(record, is_complete) {
            Ok(Next::Ignored)
        } else if self.is_influx && is_influx_header(record) {
            Err(bad_line(file, record.line, "starts a table with other columns")
                .hint("export each table to its own file"))
        } else if self.layout.is_other_header(record) {
            let names = list(record.cells().map(Cell::trimmed), ",");
            Err(bad_line(file, record.line, &format!("is a new header with other columns: {names}"))
                .hint(SPLIT_HINT))
        } else if self.repeats_preamble(record) {
            Ok(Next::Bad(
                bad_line(file, record.line, "repeats a line above the header, so another table starts here")
                    .hint(SPLIT_HINT),
            ))
        } else if fits {
            self.is_between_rows = false;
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
                    .hint(self.layout.width_hint(record.len())),
            ))
        }
    }
}
