//! Chooses the time column when `--ts` is not given.

use model::{Code, Error, Precision, Result, Zone, parse_timestamp};
use sql::collisions::Identifier;

use super::extent::Extent;
use super::hour_numbers::{self, HourNumbers};
use super::json_wrapper::RESHAPE_HINT;
use super::keys::Keys;
use super::names::{self, TimeName};
use super::profile::{ColumnProfile, Profile};
use super::{clock_ranges, format_advice};
use crate::message::{excerpt, list, shell_word};
use crate::parse::calendar::{self, Calendar, DateOrder};
use crate::parse::number::is_number;
use crate::parse::{SECONDS_PER_DAY, is_one_of};
use crate::read::{Format, Input};
use crate::table::Table;

/// Each takes a pass over the file.
const COMPARED_COLUMNS_MAX: usize = 4;

const NO_DATES_HINT: &str = "each line needs a date with its year, so add a column of dates such as 2026-01-25 if there is none, \
    or else give --ts COL and its --time-format";

/// Returns one column, or the columns that hold the time together. The `excluded` columns are not considered.
pub fn choose(
    input: &Input,
    profile: &Profile,
    table: Option<&Table>,
    excluded: &[usize],
    notes: &mut Vec<String>,
) -> Result<Vec<usize>> {
    if let Some(fault) = profile.first_fault.as_ref().filter(|_| profile.rows == 0) {
        return Err(fault.clone());
    }
    let columns = profile.columns.iter().filter(|column| !excluded.contains(&column.index)).collect();
    let chooser = Chooser { input, table, columns };
    let dates = match chooser.named_by_table() {
        None => {
            chooser.first_of_dates(notes).or_else(|error| chooser.last_update().map(Some).ok_or(error))?
        }
        named => named,
    };
    let time = dates.map_or_else(|| chooser.only_number(), Ok);
    let mut parts = match chooser.calendar_fields() {
        // A table made from such a file has its primary timestamp named after the year column.
        Some(fields)
            if time.as_ref().ok().is_none_or(|time| fields.iter().any(|field| field.index == time.index)) =>
        {
            fields
        }
        _ => {
            let time = time?;
            [time].into_iter().chain(chooser.time_of_day(time)?).collect()
        }
    };
    parts.extend(chooser.meridiem(&parts));
    Ok(parts.iter().map(|column| column.index).collect())
}

struct Chooser<'a> {
    input: &'a Input,
    table: Option<&'a Table>,
    columns: Vec<&'a ColumnProfile>,
}

impl<'a> Chooser<'a> {
    /// The column with the name of the table's primary timestamp.
    fn named_by_table(&self) -> Option<&'a ColumnProfile> {
        let index = names::position(self.input.names.iter(), &self.table?.columns.first()?.name)?;
        self.having(|column| column.index == index && !is_clock(column)).first().copied()
    }

    /// In Home Assistant's history, `last_changed` stays the same when only attributes change.
    fn last_update(&self) -> Option<&'a ColumnProfile> {
        self.named(&["entity_id"]).and(self.named(&["last_changed"])).and(self.named(&["last_updated"]))
    }

    /// The first column of dates, unless a later column is as likely.
    fn first_of_dates(&self, notes: &mut Vec<String>) -> Result<Option<&'a ColumnProfile>> {
        let formatted = self.having(|column| column.is_majority(column.times.formatted.count));
        let is_formatted = !formatted.is_empty();
        if formatted.len() > 1 && formatted.iter().all(|column| is_number(first_value(column))) {
            return self.only_named(&formatted).map(Some);
        }
        let mut dates = if is_formatted { formatted } else { self.having(|column| self.has_dates(column)) };
        // Beside other dates, a period is more likely that of the whole export.
        let is_instant = |column: &&ColumnProfile| calendar::period_start(first_value(column)).is_none();
        if dates.iter().any(is_instant) {
            dates.retain(is_instant);
        }
        let Some((&first, others)) = dates.split_first() else { return Ok(None) };
        let is_rival = |other: &&ColumnProfile| {
            (other.times.has_time_of_day() && !first.times.has_time_of_day())
                || (self.rank(first) < TimeName::Exact && self.rank(other) == TimeName::Exact)
                || (is_iso(other) && !is_iso(first))
        };
        let numbers = self.having(|column| {
            !is_formatted && self.has_numeric_times(column) && self.rank(column) > TimeName::No
        });
        let mut rivals: Vec<_> =
            others.iter().copied().filter(|other| is_rival(other) || !self.outranks(first, other)).collect();
        rivals.extend(numbers.into_iter().filter(is_rival));
        if !is_formatted && self.rank(first) < TimeName::Exact {
            rivals.extend(
                self.having(|column| self.is_unreadable_time(column) && self.rank(column) == TimeName::Exact),
            );
        }
        // A bill is dated after the end of its period.
        let end = others.iter().copied().find(|end| self.leads(first, end));
        let is_later =
            |other: &&ColumnProfile| !is_rival(other) && end.is_some_and(|end| follows(other, end));
        if !rivals.is_empty() && rivals.iter().all(is_later) && self.loses_no_rows(first)? {
            rivals.clear();
        }
        if !rivals.is_empty() && !self.owns_clocks(first) {
            // Each row may repeat the start and the end of the whole export.
            let ends_export = |end: &&ColumnProfile| end.times.is_constant() && self.leads(first, end);
            let starts_export = first.times.is_constant() && others.iter().any(ends_export);
            let only = match rivals[..] {
                [only] if starts_export && only.times.has_time_of_day() && !only.times.is_constant() => only,
                _ => {
                    rivals.insert(0, first);
                    match self.only_unique(&rivals)? {
                        Some(only) => only,
                        None => return self.preferred(&rivals, notes).map(Some),
                    }
                }
            };
            let name = self.list(&[only]);
            notes.push(format!(
                "time={name}, the only time column that keeps the rows apart; --ts selects another"
            ));
            return Ok(Some(only));
        }
        if !others.is_empty() {
            let (first, others) = (self.list(&[first]), self.list(others));
            notes.push(format!(
                "time={first}, the first of several time columns; --ts selects another: {others}"
            ));
        }
        Ok(Some(first))
    }

    /// Of equally likely columns, the one that the others only restate, or else the only one named `time`, `date` or the like.
    fn preferred(&self, columns: &[&'a ColumnProfile], notes: &mut Vec<String>) -> Result<&'a ColumnProfile> {
        let is_complete = |column: &&ColumnProfile| {
            self.has_dates(column)
                && columns.iter().all(|other| {
                    other.values <= column.values
                        && (column.times.has_time_of_day() || !other.times.has_time_of_day())
                })
        };
        let is_restated = |column: &&ColumnProfile| {
            columns.iter().all(|other| other.index == column.index || restates(other, column))
        };
        let named: Vec<_> =
            columns.iter().copied().filter(|column| self.rank(column) == TimeName::Exact).collect();
        let (time, reason) = match (columns.iter().copied().filter(is_complete).find(is_restated), &named[..])
        {
            (Some(time), _) => (time, "which the other time columns only restate"),
            (None, &[only])
                if is_complete(&only) && Keys::of(self.input, &[only.index])?.sample.is_unique() =>
            {
                (only, "by its name")
            }
            _ => return Err(self.ask_to_choose(columns)),
        };
        notes.push(format!("time={}, {reason}; --ts selects another", self.list(&[time])));
        Ok(time)
    }

    fn leads(&self, start: &ColumnProfile, end: &ColumnProfile) -> bool {
        names::is_leading_time(self.input.name(start.index), self.input.name(end.index))
    }

    /// Whether the column has no repeats, or so many that a new table needs tags.
    fn loses_no_rows(&self, column: &ColumnProfile) -> Result<bool> {
        let sample = Keys::of(self.input, &[column.index])?.sample;
        let any = vec![Identifier::Text; self.input.names.len()];
        Ok(sample.is_unique() || (self.table.is_none() && sample.collision(&any).is_some()))
    }

    /// Whether all times of day are named after this column of bare dates, as `Usage Start Time` is after `Usage Date`.
    fn owns_clocks(&self, date: &ColumnProfile) -> bool {
        let (name, clocks) = (self.input.name(date.index).to_lowercase(), self.having(is_clock));
        let Some(stem) = name.strip_suffix("date").filter(|stem| !stem.is_empty()) else { return false };
        !date.times.has_time_of_day()
            && !clocks.is_empty()
            && clocks.iter().all(|clock| self.input.name(clock.index).to_lowercase().starts_with(stem))
    }

    /// For a new table, the column without repeats, if each other one would lose most rows whatever the tags.
    fn only_unique(&self, columns: &[&'a ColumnProfile]) -> Result<Option<&'a ColumnProfile>> {
        if self.table.is_some() || columns.len() > COMPARED_COLUMNS_MAX {
            return Ok(None);
        }
        let (any, mut only) = (vec![Identifier::Text; self.input.names.len()], None);
        for &column in columns {
            let sample = Keys::of(self.input, &[column.index])?.sample;
            if sample.is_unique() && only.is_none() && self.has_dates(column) {
                only = Some(column);
            } else if sample.collision(&any).is_none_or(|collision| !collision.tags.is_empty()) {
                return Ok(None);
            }
        }
        Ok(only)
    }

    /// Whether more than its position speaks for `first`.
    fn outranks(&self, first: &ColumnProfile, other: &ColumnProfile) -> bool {
        let (name, other_name) = (self.input.name(first.index), self.input.name(other.index));
        let is_named =
            |name: &str| TimeName::of(name) == TimeName::Exact || (name.is_empty() && first.index == 0);
        (is_named(name) && !is_named(other_name))
            || names::is_leading_time(name, other_name)
            || (first.times.has_time_of_day() && !other.times.has_time_of_day())
            || (other.times.is_constant() && !first.times.is_constant())
            || other.values < first.values
            || first.times.has_same_instants(&other.times)
            || (self.is_stored(other) && !self.is_stored(first))
    }

    /// Columns named `year`, `month`, `day` and so on, if nothing else holds a time.
    fn calendar_fields(&self) -> Option<Vec<&'a ColumnProfile>> {
        let fields: Vec<_> = names::CALENDAR_FIELDS.iter().map_while(|names| self.named(names)).collect();
        let rivals = self.having(|column| {
            // `min` may be a minute or a minimum.
            let may_be_minute =
                fields.len() == 4 && is_one_of(self.input.name(column.index), &["min", "mn", "mm"]);
            (may_be_minute || is_clock(column) || self.has_numeric_times(column))
                && fields.iter().all(|field| field.index != column.index)
        });
        (fields.len() >= 3 && rivals.is_empty() && reads_joined(&fields)).then_some(fields)
    }

    /// The column that completes a 12-hour clock.
    fn meridiem(&self, parts: &[&ColumnProfile]) -> Option<&'a ColumnProfile> {
        self.named(&["am/pm", "ampm", "am_pm", "meridiem"])
            .filter(|half| !self.is_stored(half) && reads_joined(&[parts, &[*half]].concat()))
    }

    fn named(&self, names: &[&str]) -> Option<&'a ColumnProfile> {
        self.columns.iter().copied().find(|column| is_one_of(self.input.name(column.index), names))
    }

    /// Whether the table has a value column of this name.
    fn is_stored(&self, column: &ColumnProfile) -> bool {
        let stored = self.table.into_iter().flat_map(|table| table.columns.iter().skip(1));
        names::position(stored.map(|column| &column.name), self.input.name(column.index)).is_some()
    }

    /// A number may be a counter or an identifier, so it is the time only if nothing else could be.
    fn only_number(&self) -> Result<&'a ColumnProfile> {
        let numbers = self.having(|column| self.has_numeric_times(column));
        let number = match numbers[..] {
            [] => return Err(self.not_found()),
            [only] => only,
            _ => match self
                .having(|column| self.has_numeric_times(column) && self.rank(column) > TimeName::No)[..]
            {
                [start, end]
                    if self.rank(start) == self.rank(end)
                        && self.leads(start, end)
                        && self.loses_no_rows(start)? =>
                {
                    start
                }
                _ => self.only_named(&numbers)?,
            },
        };
        let rivals = self.having(|other| match self.rank(number) {
            TimeName::Exact => false,
            _ if self.rank(other) == TimeName::Exact => {
                other.values > 0
                    && (!is_clock(other) || (self.rank(number) == TimeName::No && !number.times.is_compact()))
            }
            TimeName::Partial => false,
            TimeName::No => self.is_unreadable_time(other) || (is_clock(other) && !number.times.is_compact()),
        });
        if rivals.is_empty()
            && self.rank(number) == TimeName::No
            && names::is_quantity(self.input.name(number.index))
        {
            return Err(self.not_found());
        }
        if rivals.is_empty() { Ok(number) } else { Err(self.ambiguous(&[&rivals[..], &[number]].concat())) }
    }

    fn only_named(&self, columns: &[&'a ColumnProfile]) -> Result<&'a ColumnProfile> {
        let best = columns.iter().map(|column| self.rank(column)).max();
        let named: Vec<_> =
            columns.iter().copied().filter(|column| Some(self.rank(column)) == best).collect();
        if let [only] = named[..] { Ok(only) } else { Err(self.ambiguous(&named)) }
    }

    /// The column that completes a column of bare dates.
    fn time_of_day(&self, date: &'a ColumnProfile) -> Result<Option<&'a ColumnProfile>> {
        let clocks = self.having(|column| column.index != date.index && is_clock(column));
        if date.times.has_time_of_day() {
            return Ok(None);
        }
        let is_stored = |clock: &&ColumnProfile| self.is_stored(clock);
        for other in self.having(|other| other.index != date.index && !is_stored(&other)) {
            let is_only_clock = clocks.iter().all(|clock| clock.index == other.index);
            if is_only_clock && date.times.formatted.count == 0 && clock_ranges::is_in(self.input, other)? {
                return Ok(Some(other));
            }
        }
        if clocks.is_empty() {
            let numbered =
                self.having(|column| hour_numbers::may_be(self.input, column) && !is_stored(&column));
            let mut numbering = HourNumbers::Unclear;
            if let [hour] = numbered[..]
                && date.times.formatted.count == 0
            {
                numbering = HourNumbers::of(self.input, date.index, hour.index)?;
                if numbering == HourNumbers::WholeDays {
                    return Ok(Some(hour));
                }
            }
            let hours = self
                .having(|column| column.index != date.index && self.has_hours(column) && !is_stored(&column));
            // `0800`, `180000` and `18.00.00` are times of day; `8` and `08.50` may be hours.
            let is_evident = |text: &str| match text.matches('.').count() {
                0 => text.len() == 6 || (text.len() >= 4 && text.starts_with('0')),
                1 => text.len() > 5 && text.starts_with('0'),
                dots => dots == 2,
            };
            return match hours[..] {
                [] => Ok(None),
                [hour] if is_evident(first_value(hour)) && reads_joined(&[date, hour]) => Ok(Some(hour)),
                [hour] if numbering == HourNumbers::ClockChange => Err(self.ask_to_tag(date, hour)),
                _ => Err(self.ask_to_join(date, &hours)),
            };
        }
        let is_likely = |clock: &&ColumnProfile| {
            // `Time (UTC)` is a time of day, `run time` is not.
            let first_word = self.input.name(clock.index).split([' ', '(', '[']).next().unwrap_or_default();
            TimeName::of(first_word) == TimeName::Exact
                || (self.input.name(clock.index).is_empty() && clock.index == date.index + 1)
        };
        let start = || self.start_of_period(date, &clocks).filter(|clock| !is_stored(clock));
        match self.only_named(&clocks).ok().filter(is_likely).or_else(start) {
            Some(clock) if !is_stored(&clock) && date.times.formatted.count == 0 => Ok(Some(clock)),
            None if clocks.iter().all(is_stored) => Ok(None),
            _ => Err(self.ask_to_join(date, &clocks)),
        }
    }

    /// The first of `Start Time` and `End Time`. The end is never joined: at midnight, its day is unclear.
    fn start_of_period(
        &self,
        date: &ColumnProfile,
        clocks: &[&'a ColumnProfile],
    ) -> Option<&'a ColumnProfile> {
        let name = |column: &ColumnProfile| self.input.name(column.index).to_owned();
        let leads = |first: &ColumnProfile, other: &ColumnProfile| {
            first.index != other.index && names::is_leading_time(&name(first), &name(other))
        };
        if self.columns.iter().any(|other| self.has_dates(other) && leads(other, date)) {
            return None;
        }
        match *clocks {
            [only] if names::is_start_time(&name(only)) => Some(only),
            // A date beside a UTC and a local time could belong to either.
            [start, end] if leads(start, end) && !name(start).to_lowercase().contains("utc") => Some(start),
            _ => None,
        }
    }

    fn ask_to_join(&self, date: &ColumnProfile, clocks: &[&ColumnProfile]) -> Error {
        let (name, clock) = (self.list(&[date]), self.list(clocks.get(..1).unwrap_or_default()));
        // Numbered hours need no format, and the example fits only ISO dates.
        let is_readable = |clock: &&ColumnProfile| {
            is_clock(clock) || (hour_numbers::may_be(self.input, clock) && !is_iso(date))
        };
        let format =
            if clocks.iter().all(is_readable) { "" } else { " and a --time-format such as '%Y-%m-%d %H'" };
        let (both, name) = (shell_word(&format!("{name},{clock}")), shell_word(&name));
        self.ambiguous(&[&[date], clocks].concat()).hint(format!(
            "give --ts {both}{format} to join date and time of day, or --ts {name} for the date alone"
        ))
    }

    fn ask_to_tag(&self, date: &ColumnProfile, hour: &ColumnProfile) -> Error {
        let (file, name) = (self.input.file(), self.list(&[hour]));
        let text = format!(
            "file={file} column={name} counts 23 or 25 hours on some day, so it is not the time of day"
        );
        let (date, hour) = (shell_word(&self.list(&[date])), shell_word(&name));
        Error::text(Code::CsvCell, text)
            .hint(format!("give --ts {date} --tags {hour} to store each hour under its number"))
    }

    /// Whether the column seems to hold a time of day without colons, such as `8` or `0800`.
    fn has_hours(&self, column: &ColumnProfile) -> bool {
        is_one_of(
            self.input.name(column.index),
            &["time", "hour", "hr", "uhrzeit", "stunde", "heure", "hora"],
        ) && first_value(column).starts_with(|c: char| c.is_ascii_digit())
            && !self.has_dates(column)
    }

    fn has_dates(&self, column: &ColumnProfile) -> bool {
        let dates = column.times.dates();
        dates > 0 && (column.is_majority(dates) || self.rank(column) == TimeName::Exact)
    }

    fn has_numeric_times(&self, column: &ColumnProfile) -> bool {
        let is_expected = column.index == 0 || self.rank(column) > TimeName::No;
        let is_whole = column.numbers.unmarked == column.numbers.count(None);
        (column.is_majority(column.times.epochs()) && (is_whole || is_expected))
            || (column.times.is_compact() && is_expected)
    }

    /// Whether the column seems to hold times in a notation that is not detected.
    fn is_unreadable_time(&self, column: &ColumnProfile) -> bool {
        let value = first_value(column);
        let has_clock = value.contains(' ')
            && value.as_bytes().windows(3).any(|w| matches!(w, [b'0'..=b'9', b':', b'0'..=b'5']));
        let is_named = self.rank(column) > TimeName::No && value.contains(|c: char| c.is_ascii_digit());
        (has_clock || is_named) && !is_number(value) && !is_clock(column) && !self.has_dates(column)
    }

    fn ambiguous(&self, columns: &[&ColumnProfile]) -> Error {
        let text = format!(
            "more than one column could be the time: file={} columns={}",
            self.input.file(),
            self.list(columns)
        );
        let fullest = columns.iter().copied().rev().max_by_key(|column| column.values);
        let name = shell_word(&self.list(fullest.as_slice()));
        Error::text(Code::CsvCell, text)
            .hint(format!("choose one, as in --ts {name}, and give --time-format if its notation is unusual"))
    }

    /// Also names the tag without which the first column would lose rows.
    fn ask_to_choose(&self, columns: &[&ColumnProfile]) -> Error {
        let error = self.ambiguous(columns);
        let is_full = |time: &ColumnProfile| columns.iter().all(|other| other.values <= time.values);
        let Some(&time) = columns.first().filter(|time| self.table.is_none() && is_full(time)) else {
            return error;
        };
        let others: Vec<_> = self.columns.iter().map(|column| column.index).collect();
        let Some(tag) = Keys::identifier(self.input, time.values, &[time.index], &others) else {
            return error;
        };
        let (time, tag) = (shell_word(&self.list(&[time])), shell_word(&excerpt(self.input.name(tag))));
        error.hint(format!("choose one, as in --ts {time} --tags {tag}"))
    }

    fn not_found(&self) -> Error {
        let mut text = format!(
            "no time column found: file={} columns={}",
            self.input.file(),
            list((0..self.input.names.len()).map(|column| names::label(self.input, column)), ",")
        );
        let likely =
            self.having(|column| self.rank(column) > TimeName::No || self.is_unreadable_time(column));
        let named = likely.iter().copied().rev().max_by_key(|column| self.rank(column));
        let place = |column: &ColumnProfile| {
            let (name, first) = (self.list(&[column]), column.first.as_ref()?);
            Some(format!(" line={} column={name} value={}", first.line, first.text))
        };
        // A weekday or a month alone is no date in any format.
        let has_digits = |column: &&ColumnProfile| first_value(column).contains(|c: char| c.is_ascii_digit());
        let likely = likely.into_iter().filter(has_digits).rev().max_by_key(|column| self.rank(column));
        let is_nested = |column: &ColumnProfile| first_value(column).starts_with(['{', '[']);
        let is_document =
            || self.columns.iter().all(|column| column.values <= 1) && !self.having(is_nested).is_empty();
        let hint = if let Some(dates) = self.having(|column| column.times.is_compact()).first() {
            text.extend(place(dates));
            let has_header = self.input.csv().is_none_or(|csv| csv.has_header);
            let names =
                if has_header { "" } else { "; if a comment has the names, give --header-line first" };
            format!("if this is a date, give --ts {}{names}", shell_word(&self.list(&[dates])))
        } else if let Some((column, hint)) =
            self.columns.iter().find_map(|column| Some((*column, format_advice::of(self.input, column)?)))
        {
            text.extend(place(column));
            hint
        } else if matches!(self.input.format, Format::JsonLines) && likely.map_or_else(is_document, is_nested)
        {
            RESHAPE_HINT.to_owned()
        } else if self.input.sheet.is_some() && likely.is_none() {
            format!("select the sheet with --sheet NAME; {NO_DATES_HINT}")
        } else if self.input.names.len() == 1 && self.input.sheet.is_none() && self.input.csv().is_some() {
            "the header has one column; name the separator with --delimiter".to_owned()
        } else if self.columns.iter().all(|column| column.bytes_max == 0) {
            "the file needs lines below the header".to_owned()
        } else if self.named(&["year"]).is_some() {
            "list the time columns in order, as in --ts year,month --time-format '%Y %m'".to_owned()
        } else if let Some(column) = likely {
            let name = excerpt(self.input.name(column.index));
            text.extend(place(column));
            match is_number(first_value(column)) {
                true => format!(
                    "give --ts {} and --time-format unix, unix_ms or excel (spreadsheet serial days)",
                    shell_word(&name)
                ),
                false if is_clock(column) => NO_DATES_HINT.to_owned(),
                false => "correct the value, or describe it with --time-format; --ts selects another column"
                    .to_owned(),
            }
        } else {
            text.extend(named.and_then(place));
            NO_DATES_HINT.to_owned()
        };
        Error::text(Code::CsvCell, text).hint(hint)
    }

    fn having(&self, test: impl Fn(&ColumnProfile) -> bool) -> Vec<&'a ColumnProfile> {
        self.columns.iter().copied().filter(|column| test(column)).collect()
    }

    fn rank(&self, column: &ColumnProfile) -> TimeName {
        TimeName::of(self.input.name(column.index))
    }

    fn list(&self, columns: &[&ColumnProfile]) -> String {
        list(columns.iter().map(|column| names::label(self.input, column.index)), ", ")
    }
}

fn first_value(column: &ColumnProfile) -> &str {
    column.first.as_ref().map_or("", |first| &first.text)
}

fn extent(column: &ColumnProfile) -> Option<Extent> {
    let reading = column.times.reading(column.first.as_ref()).ok()?;
    Some(column.times.extent(&reading)).filter(|extent| extent.count > 0)
}

/// Whether the dates of `column` start and end no earlier than those of `other`.
fn follows(column: &ColumnProfile, other: &ColumnProfile) -> bool {
    extent(column)
        .zip(extent(other))
        .is_some_and(|(own, other)| own.earliest_s >= other.earliest_s && own.latest_s >= other.latest_s)
}

/// Whether `column` has only the days of `time`, or its local times while `time` has an offset.
fn restates(column: &ColumnProfile, time: &ColumnProfile) -> bool {
    let Some((own, other)) = extent(column).zip(extent(time)) else { return false };
    let shifts_s = [own.earliest_s - other.earliest_s, own.latest_s - other.latest_s];
    if !own.has_time_of_day {
        let days = (own.latest_s - own.earliest_s) / SECONDS_PER_DAY + 1;
        return other.has_time_of_day
            && other.count > 2 * days.unsigned_abs()
            && shifts_s.iter().all(|shift| shift.abs() <= SECONDS_PER_DAY);
    }
    let has_offset = |column: &ColumnProfile| {
        let first = Calendar::parse(first_value(column)).and_then(|first| first.read(DateOrder::Ymd));
        first.is_some_and(|first| first.offset.is_some())
    };
    // A shorter shift is more likely the length of a period.
    let is_zone_shift = |shift: &i64| shift % 1_800 == 0 && (3_600..=14 * 3_600).contains(&shift.abs());
    has_offset(time) && !has_offset(column) && shifts_s.iter().all(is_zone_shift)
}

/// Whether the first values make a time together, and `--time-format` does not describe one of them alone.
fn reads_joined(parts: &[&ColumnProfile]) -> bool {
    let values: Vec<_> = parts.iter().map(|part| first_value(part)).collect();
    parts.iter().all(|part| part.times.formatted.count == 0) && Calendar::parse(&values.join(" ")).is_some()
}

pub fn is_clock(column: &ColumnProfile) -> bool {
    column.is_majority(column.times.clocks)
}

fn is_iso(column: &ColumnProfile) -> bool {
    parse_timestamp(first_value(column), Precision::Ms, Zone::UTC).is_some()
}
