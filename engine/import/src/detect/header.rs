//! Finds the header among titles, comments, metadata and unit rows. Data rows are recognized by their time.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::names::{self, TimeName};
use super::zone;
use crate::options::Options;
use crate::parse::calendar::{self, Calendar};
use crate::parse::epoch::EpochUnit;
use crate::parse::number::{DecimalMark, is_number, normalize};
use crate::parse::{is_null_word, is_one_of};
use crate::read::csv_table::{has_values, is_influx_header};
use crate::read::record::{Kind, Record};

/// Metadata above the header may look like data on this many lines, as `Exported,2026-01-26` does.
const DATED_METADATA_ROWS_MAX: usize = 5;
const UNIT_ROWS_MAX: usize = 3;
/// Among fewer lines, one that starts with `#` is more likely a header with a fault.
const COMMENT_BLOCK_ROWS_MIN: usize = 10;

/// The first records of a file in one dialect.
pub struct Sample<'a> {
    rows: &'a [Record],
    args: &'a Options,
    /// The rows that have a time in `time_column`.
    data: Vec<&'a Record>,
    pub time_column: Option<usize>,
    /// The usual number of cells in a data row.
    pub width: usize,
    /// The same without trailing blank cells.
    used: usize,
}

impl<'a> Sample<'a> {
    pub fn new(rows: &'a [Record], args: &'a Options) -> Self {
        let has_time = |row: &Record, column| !is_comment(row) && is_time(row.cell(column).trimmed(), args);
        let times = rows.iter().flat_map(|row| (0..row.len()).filter(move |column| has_time(row, *column)));
        let time_column = most_common(times.map(Reverse)).map(|Reverse(column)| column);
        let mut data: Vec<_> =
            rows.iter().filter(|row| time_column.is_some_and(|column| has_time(row, column))).collect();
        data.drain(..dated_metadata(rows, &data, time_column));
        let all: Vec<_> = rows.iter().filter(|row| !is_comment(row)).collect();
        let measured = if data.is_empty() { &all } else { &data };
        let usual =
            |measure: fn(&Record) -> usize| most_common(measured.iter().map(|row| measure(row))).unwrap_or(0);
        let (width, used) = (usual(Record::len), usual(Record::used));
        Self { rows, args, data, time_column, width, used }
    }

    /// Whether `row` is as wide as the data.
    pub fn fits(&self, row: &Record) -> bool {
        row.len() >= self.used && row.used() <= self.width
    }

    /// Where the data starts in a file without a header. A row with a bad time is still data.
    pub fn first_data_row(&self) -> Option<&'a Record> {
        let is_data =
            |row: &&Record| row.used() > 1 || self.data.first().is_none_or(|first| first.line == row.line);
        self.rows.iter().skip(self.comment_block()).filter(|row| !is_comment(row)).find(is_data)
    }

    /// The number of rows above the data, if there are many and all start with `#`.
    fn comment_block(&self) -> usize {
        let count = self.rows.iter().take_while(|row| row.cell(0).text.starts_with('#')).count();
        let ends_at_data =
            self.rows.get(count).zip(self.data.first()).is_some_and(|(row, data)| row.line == data.line);
        if ends_at_data && count >= COMMENT_BLOCK_ROWS_MIN { count } else { 0 }
    }

    pub fn header(&self) -> Option<&'a Record> {
        if let Some(line) = self.args.header_line {
            return self.rows.first().filter(|_| line > 0);
        }
        if let Some(influx) = self.rows.iter().find(|row| is_influx_header(row)) {
            return Some(influx);
        }
        let Some(first_data) = self.data.first() else { return self.header_without_times() };
        let names_time = |row: &Record| self.time_name(row) > TimeName::No;
        let is_certain = |row: &&Record| self.fits(row) && names_time(row);
        let above = self.rows.iter().take_while(|row| row.line < first_data.line);
        let candidates =
            above.filter(|row| names_time(row) || (!is_comment(row) && (row.used() > 1 || self.used == 1)));
        let candidates = candidates.filter(|row| filled(row) > 1 || self.fits(row));
        let best = candidates.max_by_key(|row| self.likelihood(row, first_data));
        let best = best.filter(|row| self.fits(row) || self.comment_block() == 0);
        let below_metadata = || {
            let end = self.data.get(DATED_METADATA_ROWS_MAX).or(self.data.last())?.line;
            let rows = self.rows.iter().filter(|row| (first_data.line..end).contains(&row.line));
            rows.filter(is_certain).find(|row| !has_values(row) && !is_comment(row))
        };
        // A line with a broken quote has no cells to judge. Taking it as the header reports the quote.
        let malformed = || {
            self.rows.first().filter(|row| row.line < first_data.line && (row.len() == 0 || row.is_multiline))
        };
        let header = best.filter(is_certain).or_else(below_metadata).or(best).or_else(malformed)?;
        Some(self.earlier_header(header).unwrap_or(header))
    }

    /// If the columns change, the rows above the new `header` are data and no preamble.
    fn earlier_header(&self, header: &Record) -> Option<&'a Record> {
        let names = texts(header);
        let has_time = |row: &Record| row.cells().any(|cell| is_time(cell.trimmed(), self.args));
        self.rows.windows(3).find_map(|rows| match rows {
            [earlier, first, second] if second.line < header.line && has_time(first) && has_time(second) => {
                (filled(earlier) > 1 && texts(earlier).is_subset(&names)).then_some(earlier)
            }
            _ => None,
        })
    }

    /// Ranks the rows above the data as headers, by the strongest sign first.
    fn likelihood(&self, row: &Record, data: &Record) -> impl Ord + use<> {
        let is_full = self.fits(row) && filled(row) * 2 >= self.used;
        let is_plain = !row.cell(0).text.starts_with('#');
        let name = self.time_name(row);
        // Among equals the last wins, since titles come first, unless it could be units or a row with a bad time.
        let time = self.time_column.map_or("", |column| row.cell(column).trimmed());
        let is_labels = labels_numbers(row, data) && !is_time_unit(time) && !time.contains(char::is_numeric);
        let position = (is_labels.then_some(row.line), Reverse(row.line));
        (is_full, name > TimeName::No, is_plain, !has_values(row), texts(row).len(), name, position)
    }

    fn header_without_times(&self) -> Option<&'a Record> {
        let names_time = |row: &&Record| row.cells().any(|cell| self.rank(cell.trimmed()) == TimeName::Exact);
        let wide = self.rows.iter().filter(|row| filled(row) > 1);
        let names_date = |row: &&Record| {
            names::CALENDAR_FIELDS
                .iter()
                .take(2)
                .all(|words| row.cells().any(|cell| is_one_of(cell.trimmed(), words)))
        };
        let header = wide.clone().find(|row| (names_time(row) || names_date(row)) && !has_values(row));
        // Metadata above the table may have its own header.
        let header = header.or_else(|| {
            let first = wide.clone().find(|row| !is_comment(row)).filter(|first| !self.fits(first))?;
            wide.clone().find(|row| row.line > first.line && self.fits(row)).filter(|row| !has_values(row))
        });
        let header = header.or_else(|| wide.clone().find(|row| !is_comment(row))).or(self.rows.first());
        header.filter(|row| row.len() == 0 || !row.cells().all(|cell| is_number(cell.trimmed())))
    }

    /// The lines directly below the header that have units where the data has numbers.
    pub fn unit_lines(&self, header: &Record) -> Vec<u64> {
        let first_data = self.data.iter().find(|row| row.line > header.line);
        let (Some(data), Some(time)) = (first_data, self.time_column) else { return Vec::new() };
        let has_units = |row: &&Record| is_time_unit(row.cell(time).trimmed()) && labels_numbers(row, data);
        let below = self.rows.iter().filter(|row| row.line > header.line);
        below.take(UNIT_ROWS_MAX).take_while(has_units).map(|row| row.line).collect()
    }

    fn time_name(&self, row: &Record) -> TimeName {
        self.time_column.map_or(TimeName::No, |column| self.rank(row.cell(column).trimmed()))
    }

    fn rank(&self, name: &str) -> TimeName {
        if self.args.ts.iter().any(|ts| ts == name) { TimeName::Exact } else { TimeName::of(name) }
    }
}

/// How many of the first `dated` rows are metadata, such as `Exported,2026-01-26`, with the header below them.
fn dated_metadata(rows: &[Record], dated: &[&Record], time_column: Option<usize>) -> usize {
    let ends_metadata = |count: usize| -> Option<bool> {
        let (metadata, next) = (dated.get(..count)?, *dated.get(count)?);
        let (first, last, width) = (metadata.first()?.line, metadata.last()?.line, next.used());
        let mut between = rows.iter().filter(|row| row.line > last && row.line < next.line);
        let header =
            between.find(|row| filled(row) >= width && !is_comment(row) && labels_numbers(row, next))?;
        let is_narrower = rows.iter().take_while(|row| row.line <= first).all(|row| row.used() < width)
            && metadata.iter().all(|row| row.used() < width);
        let is_set_apart = time_column == Some(1)
            && rows.iter().all(|row| row.line + 1 != header.line)
            && metadata.iter().all(|row| row.used() == 2 && !is_number(row.cell(0).trimmed()));
        Some(is_narrower || is_set_apart)
    };
    (1..=DATED_METADATA_ROWS_MAX).find(|count| ends_metadata(*count) == Some(true)).unwrap_or(0)
}

pub fn is_time(text: &str, args: &Options) -> bool {
    Calendar::parse(text).is_some()
        || EpochUnit::of(text).is_some()
        || normalize(text, DecimalMark::Comma)
            .is_some_and(|plain| text.contains(',') && EpochUnit::of(&plain).is_some())
        || calendar::compact(text).is_some()
        || args.time_format.as_ref().is_some_and(|format| format.parse(text).is_some())
}

fn is_time_unit(text: &str) -> bool {
    is_one_of(text, &["", "-", "s", "ms", "us", "ns", "sec", "utc", "local", "unit", "units", "iso8601"])
        || text.starts_with(['[', '('])
        || text.to_ascii_lowercase().contains("yy")
        || TimeName::of(text) == TimeName::Exact
        || zone::stated(text).is_some()
}

/// `#` and `#12` can be a column name and a value.
fn is_comment(row: &Record) -> bool {
    let first = row.cell(0);
    first.kind == Kind::Bare && matches!(first.text.as_bytes(), [b'#', b' ' | b'#', ..])
}

/// Whether `row` has no values, and a word where `data` has a number.
fn labels_numbers(row: &Record, data: &Record) -> bool {
    let is_label = |text: &str| text == "-" || !(text.is_empty() || is_null_word(text));
    let is_numeric = |text: &str| is_number(text) || text.eq_ignore_ascii_case("nan");
    !has_values(row)
        && row
            .cells()
            .zip(data.cells())
            .any(|(label, value)| is_label(label.trimmed()) && is_numeric(value.trimmed()))
}

/// The different cells that are not blank.
fn texts(row: &Record) -> BTreeSet<&str> {
    row.cells().map(|cell| cell.trimmed()).filter(|text| !text.is_empty()).collect()
}

fn filled(row: &Record) -> usize {
    row.cells().filter(|cell| !cell.is_blank()).count()
}

/// On a tie, the greatest.
fn most_common<T: Ord>(items: impl Iterator<Item = T>) -> Option<T> {
    let mut counts = BTreeMap::new();
    items.for_each(|item| *counts.entry(item).or_insert(0_usize) += 1);
    counts.into_iter().max_by_key(|(_, count)| *count).map(|(item, _)| item)
}
