//! Statistics of every column over the whole input, so that a value on the last line counts as much as one on the first.

use model::{Error, Result};

use super::header::is_all_quoted;
use super::numbers::NumberStats;
use super::times::TimeStats;
use crate::cli::import::args::ImportArgs;
use crate::cli::import::message::Example;
use crate::cli::import::parse::is_null_word;
use crate::cli::import::parse::number::{Plain, is_infinity};
use crate::cli::import::read::Input;
use crate::cli::import::read::record::{Cell, Kind, Next, Record};

#[derive(Default)]
pub struct Profile {
    pub columns: Vec<ColumnProfile>,
    /// Well-formed rows.
    pub rows: u64,
    pub first_fault: Option<Error>,
    pub ignored: LineCount,
    pub multiline: LineCount,
    /// Whether the writer quotes every cell, so that `""` is its only way to write NULL.
    pub quotes_everything: bool,
    /// Whether the writer quotes text even where CSV does not require it.
    pub quotes_text: bool,
}

/// A number of lines, and the first of them.
#[derive(Clone, Copy, Debug, Default)]
pub struct LineCount {
    pub count: u64,
    pub first: u64,
}

impl LineCount {
    pub fn add(&mut self, line: u64) {
        if self.count == 0 {
            self.first = line;
        }
        self.count += 1;
    }
}

pub struct ColumnProfile {
    pub index: usize,
    /// Cells that say something about the type: not NULL, blank, a NULL word or infinity.
    pub values: u64,
    pub null_words: u64,
    pub has_infinity: bool,
    /// How many of `values` are of these kinds.
    pub bare: u64,
    pub strings: u64,
    pub bools: u64,
    pub bytes_max: usize,
    pub first: Option<Example>,
    pub numbers: NumberStats,
    pub times: TimeStats,
}

impl Profile {
    /// Reads the whole input. Bad lines are left for the load to report.
    pub fn of(input: &Input, args: &ImportArgs, tags: &[usize]) -> Result<Self> {
        let column = |index| ColumnProfile::new(index, args, tags.contains(&index));
        let quotes_text = input.csv().is_some_and(|csv| {
            let has_quoted_time = !csv.has_header && csv.first.cell(0).kind == Kind::Quoted;
            csv.dialect.quote == b'\'' || has_quoted_time || is_all_quoted(&csv.first)
        });
        let columns = (0..input.names.len()).map(column).collect();
        let mut profile = Self { columns, quotes_everything: true, quotes_text, ..Self::default() };
        let (mut reader, mut record) = (input.reader()?, Record::default());
        loop {
            match reader.next(&mut record)? {
                Next::Row => profile.add(&record, args),
                Next::Ignored => profile.ignored.add(record.line),
                Next::Bad(error) => _ = profile.first_fault.get_or_insert(error),
                Next::End => return Ok(profile),
            }
        }
    }

    pub fn column(&self, index: usize) -> Result<&ColumnProfile> {
        self.columns.get(index).ok_or_else(|| Error::internal("input column without a profile"))
    }

    fn add(&mut self, record: &Record, args: &ImportArgs) {
        self.rows += 1;
        if record.is_multiline {
            self.multiline.add(record.line);
        }
        for column in &mut self.columns {
            let cell = record.cell(column.index);
            self.quotes_everything &= matches!(cell.kind, Kind::Quoted);
            if !args.null.iter().any(|null| null == cell.text) {
                column.add(cell, record.line, args);
            }
        }
    }
}

impl ColumnProfile {
    fn new(index: usize, args: &ImportArgs, is_tag: bool) -> Self {
        Self {
            index,
            values: 0,
            null_words: 0,
            has_infinity: false,
            bare: 0,
            strings: 0,
            bools: 0,
            bytes_max: 0,
            first: None,
            numbers: NumberStats::new(is_tag),
            times: TimeStats::new(args.zone()),
        }
    }

    fn add(&mut self, cell: Cell<'_>, line: u64, args: &ImportArgs) {
        self.bytes_max = self.bytes_max.max(cell.text.len());
        let text = cell.trimmed();
        let plain = Plain::of(text);
        if plain.is_none() && (text.is_empty() || is_null_word(text) || is_infinity(text)) {
            self.null_words += u64::from(is_null_word(text));
            self.has_infinity |= is_infinity(text);
            return;
        }
        self.values += 1;
        match cell.kind {
            Kind::Bare => self.bare += 1,
            Kind::String => self.strings += 1,
            Kind::Bool => self.bools += 1,
            Kind::Quoted | Kind::Number => {}
        }
        self.first.get_or_insert_with(|| Example::new(line, text));
        let is_formatted =
            args.time_format.as_ref().is_some_and(|format| self.times.add_formatted(format, text));
        match plain {
            Some(plain) => {
                self.numbers.add_plain(cell, plain, line);
                self.times.add_number(text);
            }
            None if !is_formatted && self.times.add_text(text, line) => {}
            None => {
                if let Some(plain) = self.numbers.add_formatted(text, line) {
                    self.times.add_number(&plain);
                }
            }
        }
    }

    /// Whether `count` is most of the values. The others are then bad cells, not a reason for another type.
    pub fn is_majority(&self, count: u64) -> bool {
        count * 2 > self.values
    }
}
