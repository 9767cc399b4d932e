//! Statistics of every column over the whole input, so that a value on the last line counts as much as one on the first.

use std::ops::Range;

use model::{Error, Result};
use text::time::IsoParser;

use super::keys::Keys;
use super::known_words::KnownWords;
use super::names::TimeName;
use super::numbers::NumberStats;
use super::short_numbers::ShortNumbers;
use super::times::TimeStats;
use super::typed_numbers::TypedNumbers;
use crate::message::Example;
use crate::options::Options;
use crate::parse::calendar::{Calendar, DateOrder, is_time_of_day};
use crate::parse::clock_range::ClockRange;
use crate::parse::number::{Plain, is_infinity, is_number};
use crate::parse::{boolean_word, is_null_word, is_surely_text};
use crate::read::Input;
use crate::read::block::{Block, LineCount, RawCell};
use crate::read::parallel::for_each_block;
use crate::read::record::{Cell, Kind, is_all_quoted};
use crate::read::typed::{Times, Typed};
use crate::read::words::Words;

pub struct Profile {
    pub columns: Vec<ColumnProfile>,
    pub keys: Keys,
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

#[derive(Debug)]
pub struct ColumnProfile {
    pub index: usize,
    /// Cells that say something about the type: not NULL, blank, a NULL word or infinity.
    pub values: u64,
    pub null_words: u64,
    /// How many of `values` are a word for true or false.
    pub booleans: u64,
    pub has_infinity: bool,
    /// How many of `values` are of each [`Kind`].
    kinds: [u64; Kind::COUNT],
    /// Whether some [`Kind::String`] is neither a number by the rules of `docs/ingest.md`, nor a word for NULL.
    pub has_text_string: bool,
    /// Whether some cell is `""`. Only known of a column without values.
    pub has_quoted_empty: bool,
    /// Whether some cell has no quotes.
    has_unquoted: bool,
    /// The longest cell. For floats of Parquet it may be an upper bound.
    pub bytes_max: usize,
    /// The first value. In a column of times, the first valid one.
    pub first: Option<Example>,
    /// Whether white space was trimmed from `first`. It may be the reason for its quotes.
    is_first_trimmed: bool,
    pub numbers: NumberStats,
    pub times: TimeStats,
    iso: IsoParser,
    words: KnownWords,
}

impl Profile {
    /// Reads the whole input. Bad lines are left for the load to report.
    pub fn of(input: &Input, args: &Options, tags: &[usize]) -> Result<Self> {
        let column = |index| ColumnProfile::new(index, args, tags.contains(&index));
        let quotes_text = input.csv().is_some_and(|csv| {
            let has_quoted_time = !csv.has_header && csv.first.cell(0).kind == Kind::Quoted;
            csv.dialect.quote == b'\'' || has_quoted_time || is_all_quoted(&csv.first)
        });
        let columns = || (0..input.names.len()).map(column).collect::<Vec<_>>();
        let add = |(columns, keys): &mut (Vec<ColumnProfile>, Keys), block: &mut Block| -> Result<_> {
            for column in columns.iter_mut() {
                if !column.add_typed(block, args) {
                    block.format(&[column.index])?;
                }
            }
            for rows in block.tiles() {
                for column in columns.iter_mut().filter(|column| block.typed(column.index).is_none()) {
                    column.add_rows(block, rows.clone(), args);
                }
            }
            keys.add(block)?;
            Ok((block.rows(), block.ignored, block.multiline, block.faults.drain(..).next()))
        };
        let mut profile = Self {
            columns: columns(),
            keys: Keys::guess(input, tags),
            rows: 0,
            first_fault: None,
            ignored: LineCount::default(),
            multiline: LineCount::default(),
            quotes_everything: false,
            quotes_text,
        };
        let count = |counted: Result<_>| {
            let (rows, ignored, multiline, fault): (usize, _, _, Option<(usize, Error)>) = counted?;
            profile.rows += rows as u64;
            profile.ignored.append(ignored);
            profile.multiline.append(multiline);
            profile.first_fault = profile.first_fault.take().or(fault.map(|(_, error)| error));
            Ok(())
        };
        let threads = for_each_block(input, |_| (columns(), Keys::guess(input, tags)), add, count)?;
        let (parts, keys): (Vec<_>, Vec<_>) = threads.into_iter().unzip();
        profile.keys.merge(keys);
        for part in parts {
            profile.columns.iter_mut().zip(part).for_each(|(column, part)| column.merge(part));
        }
        profile.set_date_order(input, args);
        profile.quotes_everything = profile.columns.iter().all(|column| !column.has_unquoted);
        profile.quotes_text |= input.csv().is_some_and(|csv| {
            profile.columns.iter().any(|column| column.is_needlessly_quoted(csv.dialect.delimiter))
        });
        for column in &mut profile.columns {
            column.find_first_time(input, args)?;
        }
        Ok(profile)
    }

    pub(super) fn set_date_order(&mut self, input: &Input, args: &Options) {
        for column in &mut self.columns {
            column.times.order_of_file = input.date_order;
            column.times.is_order_given =
                args.plan.date_order.is_some() && input.time_parts.first() == Some(&column.index);
        }
    }

    pub fn column(&self, index: usize) -> Result<&ColumnProfile> {
        self.columns.get(index).ok_or_else(|| Error::internal("input column without a profile"))
    }
}

impl ColumnProfile {
    fn new(index: usize, args: &Options, is_tag: bool) -> Self {
        Self {
            index,
            values: 0,
            null_words: 0,
            booleans: 0,
            has_infinity: false,
            kinds: [0; Kind::COUNT],
            has_text_string: false,
            has_quoted_empty: false,
            has_unquoted: false,
            bytes_max: 0,
            first: None,
            is_first_trimmed: false,
            numbers: NumberStats::new(is_tag),
            times: TimeStats::new(args.zone()),
            iso: IsoParser::default(),
            words: KnownWords::new(is_tag),
        }
    }

    /// A logger may start without a clock, and the first value stands for the notation of the whole column.
    fn find_first_time(&mut self, input: &Input, args: &Options) -> Result<()> {
        let count = self.times.dates() + self.times.clocks + self.times.formatted.count;
        let is_time = |text: &str| {
            let is_date = |date: Calendar| DateOrder::ALL.into_iter().any(|order| date.read(order).is_some());
            Calendar::parse(text).is_some_and(is_date)
                || is_time_of_day(text)
                || ClockRange::parse(text).is_some()
                || args.time_format.as_ref().is_some_and(|format| format.parse(text).is_some())
        };
        let is_likely = self.is_majority(count)
            || (count > self.numbers.count(None) && TimeName::of(input.name(self.index)) > TimeName::No);
        if !is_likely || self.first.as_ref().is_none_or(|first| is_time(&first.text)) {
            return Ok(());
        }
        let (mut reader, mut block) = (input.reader()?, Block::default());
        while reader.next(&mut block)? {
            let mut cells =
                (0..block.rows()).map(|row| (block.line(row), block.row(row).cell(self.index).trimmed()));
            if let Some((line, text)) = cells.find(|(_, text)| is_time(text)) {
                self.first = Some(Example::new(line, text));
                break;
            }
        }
        Ok(())
    }

    /// Does what [`Self::add_rows`] does for all rows of a typed column. Returns `false` if it needs their text.
    fn add_typed(&mut self, block: &Block, args: &Options) -> bool {
        let Some(typed) = block.typed(self.index) else { return false };
        self.has_unquoted |= block.rows() > 0;
        if typed.is_all_null() {
            return true;
        }
        if self.first.is_none() || !args.null.is_empty() || args.time_format.is_some() {
            return false;
        }
        let numbers = match typed {
            Typed::Integers(array) => TypedNumbers::of_digits(array, 0),
            Typed::Decimals(array, scale) => TypedNumbers::of_digits(array, *scale),
            Typed::Floats(array) => TypedNumbers::of_floats(array, false),
            Typed::Doubles(array) => TypedNumbers::of_floats(array, true),
            Typed::Booleans(array) => {
                let (trues, falses) = (array.true_count() as u64, array.false_count() as u64);
                self.booleans += trues + falses;
                self.count_values(
                    Kind::Bool,
                    trues + falses,
                    if falses > 0 { "false" } else { "true" }.len(),
                );
                return true;
            }
            Typed::Times(times) => {
                self.add_times(times, block);
                return true;
            }
            Typed::Words(_) if !self.has_text_string => return false,
            Typed::Words(words) => {
                self.add_words(words, block, args);
                return true;
            }
        };
        let Some(numbers) = numbers.filter(|numbers| self.numbers.add_typed(*numbers)) else { return false };
        self.times.add_other_numbers(numbers.count);
        self.null_words += numbers.nans;
        self.has_infinity |= numbers.has_infinity;
        self.count_values(Kind::Number, numbers.count, numbers.bytes_max);
        true
    }

    fn add_times(&mut self, times: &Times, block: &Block) {
        let (mut count, mut digits) = (0, 0);
        for (row, ns) in times.ns.iter().enumerate() {
            let Some(time) = ns.map(|ns| times.wall_time(ns)) else { continue };
            self.times.add_iso(time, block.line(row));
            count += 1;
            digits = time.digits.max(digits);
        }
        self.count_values(Kind::String, count, times.text_bytes(digits));
    }

    /// Examines each word once. Only those that may be more than text are added row by row.
    fn add_words(&mut self, words: &Words, block: &Block, args: &Options) {
        let cells = block.cells_of(words);
        let mut counts = vec![0_u64; cells.len()];
        for code in &words.codes {
            if let Some(count) = counts.get_mut(usize::from(*code)) {
                *count += 1;
            }
        }
        let mut others: Vec<Option<RawCell<'_>>> = vec![None; cells.len()];
        for ((cell, count), other) in cells.into_iter().zip(counts).zip(&mut others) {
            let text = cell.bytes();
            if is_surely_text(text) || self.words.contains(text) {
                self.booleans += count * u64::from(boolean_word(text).is_some());
                self.count_values(Kind::String, count, text.len());
            } else if is_null_word(cell.cell().trimmed()) {
                self.null_words += count;
                self.bytes_max = self.bytes_max.max(text.len());
            } else if !text.is_empty() {
                *other = Some(cell);
            }
        }
        if others.iter().all(Option::is_none) {
            return;
        }
        for (row, code) in words.codes.iter().enumerate() {
            if let Some(&Some(cell)) = others.get(usize::from(*code))
                && !self.add_usual(cell, || block.line(row), args)
            {
                self.add(cell.cell(), block.line(row), args);
            }
        }
    }

    fn add_rows(&mut self, block: &Block, mut rows: Range<usize>, args: &Options) {
        let is_unquoted = |(_, cell): (_, RawCell<'_>)| cell.kind() != Kind::Quoted;
        self.has_unquoted = self.has_unquoted || block.column(self.index, rows.clone()).any(is_unquoted);
        if self.first.is_some() && args.null.is_empty() && args.time_format.is_none() {
            self.take_short_numbers(block, &mut rows);
            self.take_words(block, &mut rows);
        }
        for (row, cell) in block.column(self.index, rows.clone()) {
            if cell.len() == 0 || cell.is_in(&args.null) {
                continue;
            }
            if self.first.is_none() || !self.add_usual(cell, || block.line(row), args) {
                self.add(cell.cell(), block.line(row), args);
            }
        }
        if self.values == 0 && !self.has_quoted_empty {
            let is_quoted_empty =
                |(_, cell): (_, RawCell<'_>)| cell.kind() == Kind::Quoted && cell.len() == 0;
            self.has_quoted_empty = block.column(self.index, rows.clone()).any(is_quoted_empty);
        }
        if self.count(Kind::String) > 0 && !self.has_text_string {
            self.has_text_string = block.column(self.index, rows).any(|(_, cell)| is_text_string(cell, args));
        }
    }

    /// Adds the short numbers at the start of `rows`, and removes their rows.
    fn take_short_numbers(&mut self, block: &Block, rows: &mut Range<usize>) {
        let mut rest = rows.clone();
        let numbers = ShortNumbers::take(block, self.index, &mut rest);
        if self.numbers.add_short(numbers) {
            self.times.add_other_numbers(numbers.count);
            self.count_values(Kind::Bare, numbers.count, numbers.bytes_max);
            *rows = rest;
        }
    }

    /// The same for unquoted text, or for strings once they are known to be text.
    #[inline(never)]
    fn take_words(&mut self, block: &Block, rows: &mut Range<usize>) {
        let kind = if self.has_text_string { Kind::String } else { Kind::Bare };
        let (mut count, mut booleans, mut bytes_max) = (0, 0, 0);
        for (_, cell) in block.column(self.index, rows.clone()) {
            let text = cell.bytes();
            if cell.kind() != kind || !is_surely_text(text) {
                break;
            }
            count += 1;
            booleans += u64::from(boolean_word(text).is_some());
            bytes_max = bytes_max.max(text.len());
        }
        rows.start += count;
        self.booleans += booleans;
        self.count_values(kind, count as u64, bytes_max);
    }

    fn count_values(&mut self, kind: Kind, count: u64, bytes_max: usize) {
        self.values += count;
        self.kinds[kind as usize] += count;
        self.bytes_max = self.bytes_max.max(bytes_max);
    }

    /// Does what [`Self::add`] does for the usual spellings of words, numbers and times. Returns `false` for others.
    #[inline(always)]
    fn add_usual(&mut self, cell: RawCell<'_>, line: impl Fn() -> u64, args: &Options) -> bool {
        let (text, format) = (cell.bytes(), args.time_format.as_ref());
        if text.first().is_some_and(|first| *first > b'9') {
            if !is_surely_text(text) {
                return false;
            }
            self.booleans += u64::from(boolean_word(text).is_some());
        } else if let Some(digits) = cell.digits() {
            if !(TimeStats::takes_digits(digits, text) && self.numbers.add_digits(cell, digits)) {
                return false;
            }
            self.times.add_digits(digits, &line);
        } else {
            let Some(time) = self.iso.parse(text).filter(|_| format.is_none()) else { return false };
            self.times.add_iso(time.into(), line());
        }
        if let Some(format) = format {
            self.times.add_formatted(format, cell.cell().trimmed(), line());
        }
        self.bytes_max = self.bytes_max.max(text.len());
        self.count_value(cell.kind());
        true
    }

    #[inline(always)]
    fn count_value(&mut self, kind: Kind) {
        self.values += 1;
        self.kinds[kind as usize] += 1;
    }

    /// How many of the values are of this kind.
    pub fn count(&self, kind: Kind) -> u64 {
        self.kinds[kind as usize]
    }

    /// Whether every value is in quotes, although CSV requires none for the first.
    fn is_needlessly_quoted(&self, delimiter: u8) -> bool {
        let is_plain = |c: char| c != char::from(delimiter) && (c.is_alphanumeric() || " +-./:_".contains(c));
        self.count(Kind::Quoted) == self.values
            && !self.is_first_trimmed
            && self.first.as_ref().is_some_and(|first| first.text.chars().all(is_plain))
    }

    /// Adds the statistics of other lines of the same column.
    fn merge(&mut self, other: Self) {
        self.values += other.values;
        self.null_words += other.null_words;
        self.booleans += other.booleans;
        self.has_infinity |= other.has_infinity;
        self.kinds.iter_mut().zip(other.kinds).for_each(|(own, other)| *own += other);
        self.has_text_string |= other.has_text_string;
        self.has_quoted_empty |= other.has_quoted_empty;
        self.has_unquoted |= other.has_unquoted;
        self.bytes_max = self.bytes_max.max(other.bytes_max);
        let line = |first: &Option<Example>| first.as_ref().map_or(u64::MAX, |first| first.line);
        if line(&other.first) < line(&self.first) {
            (self.first, self.is_first_trimmed) = (other.first, other.is_first_trimmed);
        }
        self.numbers.merge(other.numbers);
        self.times.merge(other.times);
    }

    #[inline(never)]
    fn add(&mut self, cell: Cell<'_>, line: u64, args: &Options) {
        self.bytes_max = self.bytes_max.max(cell.text.len());
        if self.words.contains(cell.text.as_bytes()) {
            self.count_value(cell.kind);
            return;
        }
        let text = cell.trimmed();
        let plain = Plain::of(text);
        if plain.is_none() && (text.is_empty() || is_null_word(text) || is_infinity(text)) {
            self.null_words += u64::from(is_null_word(text));
            self.has_infinity |= is_infinity(text);
            return;
        }
        self.count_value(cell.kind);
        self.booleans += u64::from(boolean_word(text.as_bytes()).is_some());
        if self.first.is_none() {
            (self.first, self.is_first_trimmed) =
                (Some(Example::new(line, text)), text.len() < cell.text.len());
        }
        let is_formatted =
            args.time_format.as_ref().is_some_and(|format| self.times.add_formatted(format, text, line));
        match plain {
            Some(plain) => {
                self.numbers.add_plain(cell, plain, line);
                self.times.add_number(text, line);
            }
            None if !is_formatted && self.times.add_text(text, line) => {}
            None => match self.numbers.add_formatted(text, line) {
                Some(plain) => self.times.add_number(&plain, line),
                None => self.words.offer(cell.text.as_bytes(), || {
                    !is_formatted
                        && !is_number(text)
                        && boolean_word(text.as_bytes()).is_none()
                        && TimeStats::ignores(text)
                }),
            },
        }
    }

    /// Whether `count` is most of the values. The others are then bad cells, not a reason for another type.
    pub fn is_majority(&self, count: u64) -> bool {
        count * 2 > self.values
    }
}

fn is_text_string(cell: RawCell<'_>, args: &Options) -> bool {
    let text = cell.cell().text;
    cell.kind() == Kind::String
        && !(text.is_empty()
            || ingest::is_quoted_number(text)
            || is_null_word(text)
            || cell.is_in(&args.null))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::TableName;

    #[test]
    fn a_known_word_is_counted_like_a_new_one() {
        let args = Options::parse(TableName { database: "d".into(), table: "t".into() }, &[]).unwrap();
        let cells = ["info", "7f-c3", " true", "08:00", "2026-01", "13.13.2026", "1,5", "Mar 3 2026", "NA"];
        let [mut known, mut new] = [(); 2].map(|()| ColumnProfile::new(0, &args, false));
        for (line, text) in (1..40).zip(cells.into_iter().cycle()) {
            known.add(Cell { text, kind: Kind::Bare }, line, &args);
            new.add(Cell { text, kind: Kind::Bare }, line, &args);
            new.words = KnownWords::new(false);
        }
        assert!(known.words.contains(b"info") && known.words.contains(b"7f-c3"));
        known.words = KnownWords::new(false);
        assert_eq!(format!("{known:?}"), format!("{new:?}"));
    }
}
