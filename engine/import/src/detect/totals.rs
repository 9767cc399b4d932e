//! Finds totals without a label, such as a row for the year below those of its days.
//!
//! In a table of periods, a total starts with one shorter period of its series and ends with another. Elsewhere it is the
//! first or last row, and holds the sums of the others. It would overwrite a reading, or has no time at all. Its
//! values go to the log of rejected values.

use std::collections::HashMap;

use client::ReplacedValue;
use model::Result;
use sql::collisions::combine_bytes;

use super::detected::Detected;
use super::keys::SUMMED_ROWS_MAX;
use super::names;
use super::profile::{ColumnProfile, Profile};
use super::time_column::is_clock;
use super::times::TimeReading;
use crate::options::Options;
use crate::parse::calendar::{Calendar, period_start};
use crate::parse::number::normalize;
use crate::parse::time_format::TimeFormat;
use crate::read::block::{Block, Row};
use crate::read::parallel::for_each_block;
use crate::read::record::Kind;
use crate::read::replaced::{REMEDY_FOR_TOTALS, Replaced};
use crate::table::Table;

/// Rows that are compared at once. Of earlier rows, only the first period of each series is kept.
const WINDOW_ROWS: usize = 500_000;
/// With fewer readings, a sum could be chance.
const SUMMANDS_MIN: u64 = 3;

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Period {
    /// A hash of the cells that decide the row's table.
    series: u64,
    start_ns: i128,
    end_ns: i128,
    line: u64,
}

/// A period that starts with a shorter one.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Longer {
    line: u64,
    /// Whether it also ends with a shorter one.
    is_total: bool,
}

/// The first or the last row.
struct OuterRow {
    line: u64,
    /// A hash of its series and time. `None` if it has no time.
    key: Option<u64>,
    numbers: Vec<f64>,
}

/// Removes the totals from the input, and returns a note if there are any. `table` is the target, if it exists.
pub fn leave_out(detected: &mut Detected, args: &Options, table: Option<&Table>) -> Result<Option<String>> {
    if args.allow_repeats
        || detected.input.exported.is_some()
        || table.is_some_and(|table| table.key.is_some())
    {
        return Ok(None);
    }
    let (totals, others): (Vec<_>, Vec<_>) =
        find(detected, args)?.into_iter().partition(|longer| longer.is_total);
    let mut lines = Vec::from_iter(totals.iter().map(|total| total.line));
    detected.input.longer_periods = others.iter().map(|longer| longer.line).collect();
    let note = if let Some(first) = lines.first() {
        format!(
            "ignored totals, whose period spans those of other lines: {}, first on line {first}; --allow-repeats loads them",
            lines.len()
        )
    } else {
        let Some(line) = find_sum(detected, args)? else { return Ok(None) };
        lines.push(line);
        format!("ignored line {line}, which holds the sums of the other lines")
    };
    detected.input.left_out_values = values(detected, args, &lines)?;
    detected.input.left_out = lines;
    detected.profile = Profile::of(&detected.input, args, &detected.tags)?;
    Ok(Some(note))
}

/// The values of `lines`, which are in ascending order.
fn values(detected: &Detected, args: &Options, lines: &[u64]) -> Result<Replaced> {
    let (input, mut replaced) = (&detected.input, Replaced::default());
    let (mut reader, mut block) = (input.reader()?, Block::default());
    while reader.next(&mut block)? {
        let rows = (0..block.rows()).filter(|row| lines.binary_search(&block.line(*row)).is_ok());
        for row in rows.map(|row| block.row(row)) {
            for &column in detected.values.iter().filter(|column| !row.cell(**column).is_blank()) {
                replaced.count += 1;
                replaced.keep(ReplacedValue {
                    table: args.into.table.clone(),
                    column: names::label(input, column),
                    value: Replaced::cut(row.cell(column).trimmed()),
                    reason: format!("line {} is a total of other lines", row.line),
                    remedy: REMEDY_FOR_TOTALS.to_owned(),
                });
            }
        }
    }
    Ok(replaced)
}

/// The first or last line, if it has no time of its own and holds the sums of half of its numeric columns.
fn find_sum(detected: &Detected, args: &Options) -> Result<Option<u64>> {
    let (input, profile) = (&detected.input, &detected.profile);
    let has_own_times =
        profile.column(detected.time)?.values == profile.rows && profile.keys.sample.is_unique();
    if has_own_times || profile.rows > SUMMED_ROWS_MAX {
        return Ok(None);
    }
    let columns = detected.values.iter().filter_map(|column| profile.columns.get(*column));
    let columns: Vec<_> = columns.filter(|column| column.is_majority(column.numbers.count(None))).collect();
    let series = series_columns(detected, args);
    let (mut reader, mut block) = (input.reader()?, Block::default());
    let (mut sums, mut keys) = (vec![(0.0_f64, 0_u64); columns.len()], Vec::new());
    let (mut first, mut last) = (None, None);
    while reader.next(&mut block)? {
        for row in (0..block.rows()).map(|row| block.row(row)) {
            let numbers: Vec<f64> = columns.iter().map(|column| number(row, column, args)).collect();
            for ((sum, summands), number) in sums.iter_mut().zip(&numbers) {
                *sum += *number;
                *summands += u64::from(*number != 0.0);
            }
            let time = row.cell(detected.time).trimmed();
            let hash = series.iter().fold(0, |hash, column| combine_bytes(hash, row.raw(*column).bytes()));
            let key = (!time.is_empty()).then(|| combine_bytes(hash, time.as_bytes()));
            let outer = if keys.is_empty() { &mut first } else { &mut last };
            *outer = Some(OuterRow { line: row.line, key, numbers });
            keys.push(key);
        }
    }
    let is_total = |row: &OuterRow| {
        let (mut filled, mut summed) = (0_u32, 0_u32);
        for (number, (sum, summands)) in row.numbers.iter().zip(&sums).filter(|(number, _)| **number != 0.0) {
            filled += 1;
            // The sum includes the row itself, and the readings may be rounded.
            summed +=
                u32::from(*summands > SUMMANDS_MIN && (*sum - 2.0 * *number).abs() <= number.abs() / 1_000.0);
        }
        let has_own_time = row.key.is_some() && keys.iter().filter(|key| **key == row.key).count() == 1;
        !has_own_time && summed > 0 && summed * 2 >= filled
    };
    Ok([last, first].into_iter().flatten().find(is_total).map(|row| row.line))
}

/// Zero if the cell is no number.
fn number(row: Row<'_>, column: &ColumnProfile, args: &Options) -> f64 {
    let cell = row.cell(column.index);
    let mark = args.decimal.or_else(|| column.numbers.evident_mark()).filter(|_| cell.kind != Kind::Number);
    let plain = normalize(cell.trimmed(), mark.unwrap_or_default());
    plain.and_then(|plain| plain.parse::<f64>().ok()).unwrap_or(0.0)
}

/// The longer periods, in the order of their lines.
fn find(detected: &Detected, args: &Options) -> Result<Vec<Longer>> {
    let time = detected.profile.column(detected.time)?;
    let given = args.time_format.clone().map(TimeReading::Format);
    let reading = given.or_else(|| time.times.reading(time.first.as_ref()).ok());
    let (Some(reading), Some(ends)) = (reading, end_columns(detected, time)) else { return Ok(Vec::new()) };
    let (start_column, mut series) = (detected.time, series_columns(detected, args));
    // One vehicle's trip is no total of the trips of others.
    series
        .extend(detected.values.iter().filter(|column| names::is_identifier(detected.input.name(**column))));
    let period = |row: Row<'_>, end: &mut String| -> Option<Period> {
        let start = row.cell(start_column).trimmed();
        end.clear();
        end.extend(ends.iter().flat_map(|column| [row.cell(*column).trimmed(), " "]));
        let end = if ends.is_empty() { period_end(start)? } else { end.trim() };
        let (start_ns, end_ns) = (read_ns(start, &reading)?, read_ns(end, &reading)?);
        let series = series.iter().fold(0, |hash, column| combine_bytes(hash, row.raw(*column).bytes()));
        (start_ns < end_ns).then_some(Period { series, start_ns, end_ns, line: row.line })
    };
    let of_block = |end: &mut String, block: &mut Block| -> Result<Vec<Period>> {
        block.format(&[[start_column].as_slice(), ends.as_slice(), series.as_slice()].concat())?;
        Ok((0..block.rows()).filter_map(|row| period(block.row(row), end)).collect())
    };
    let (mut window, mut kept, mut lines) = (Vec::<Period>::new(), 0, Vec::new());
    let add = |periods: Result<Vec<Period>>| {
        for period in periods? {
            window.push(period);
            if window.len() >= kept + WINDOW_ROWS {
                lines.extend(longer_periods(&mut window));
                window.dedup_by_key(|period| period.series);
                kept = window.len();
            }
        }
        Ok(())
    };
    for_each_block(&detected.input, |_| String::new(), of_block, add)?;
    lines.extend(longer_periods(&mut window));
    lines.sort_unstable();
    Ok(lines)
}

/// Sorts `periods`, and returns the longer ones among them.
fn longer_periods(periods: &mut [Period]) -> Vec<Longer> {
    periods.sort_unstable();
    let mut longer = Vec::<&Period>::new();
    for group in periods.chunk_by(|a, b| (a.series, a.start_ns) == (b.series, b.start_ns)) {
        let Some((shortest, others)) = group.split_first() else { continue };
        longer.extend(others.iter().filter(|other| other.end_ns > shortest.end_ns));
    }
    let end = |period: &Period| (period.series, period.end_ns);
    let mut last_starts: HashMap<_, _> = longer.iter().map(|period| (end(period), i128::MIN)).collect();
    for period in periods.iter() {
        if let Some(start_ns) = last_starts.get_mut(&end(period)) {
            *start_ns = period.start_ns;
        }
    }
    let is_total =
        |period: &Period| last_starts.get(&end(period)).is_some_and(|start_ns| *start_ns > period.start_ns);
    longer.iter().map(|period| Longer { line: period.line, is_total: is_total(period) }).collect()
}

/// The columns that hold the end together; none if the time's own cell has it. `None` if rows are no periods.
fn end_columns(detected: &Detected, time: &ColumnProfile) -> Option<Vec<usize>> {
    if period_start(&time.first.as_ref()?.text).is_some() {
        return Some(Vec::new());
    }
    let input = &detected.input;
    let end_of = |start: &usize| {
        let is_end = |column: &&ColumnProfile| {
            let (name, times) = (input.name(column.index), &column.times);
            let has_dates = column.is_majority(times.dates() + times.epochs() + times.formatted.count);
            let is_alike = if *start == time.index { has_dates } else { is_clock(column) };
            is_alike
                && detected.values.contains(&column.index)
                && names::is_leading_time(input.name(*start), name)
                && !(input.name(*start).to_lowercase().contains("utc")
                    && name.to_lowercase().contains("local"))
        };
        detected.profile.columns.iter().find(is_end).map(|column| column.index)
    };
    input.time_parts.iter().map(end_of).collect()
}

/// The tags, and the other columns that name the child table.
fn series_columns(detected: &Detected, args: &Options) -> Vec<usize> {
    let template = args.name.as_deref().unwrap_or_default().to_lowercase();
    let names_child = |column: &usize| {
        let name = detected.input.name(*column);
        name == names::child_column(&detected.input)
            || template.contains(&format!("{{{}}}", name.to_lowercase()))
    };
    detected.values.iter().copied().filter(names_child).chain(detected.tags.iter().copied()).collect()
}

fn period_end(text: &str) -> Option<&str> {
    let (_separator, end) = text.strip_prefix(period_start(text)?)?.trim_start().split_once(' ')?;
    Some(end)
}

/// Ignores the zone, unless the cell has an offset.
fn read_ns(text: &str, reading: &TimeReading) -> Option<i128> {
    let time = match reading {
        TimeReading::Format(format) => format.parse(text),
        TimeReading::Calendar(order) => Calendar::parse(text)?.read(*order),
        TimeReading::Epoch(unit) => TimeFormat::Unix(*unit).parse(text),
        TimeReading::Compact | TimeReading::Ticks => None,
    }?;
    let seconds = i128::from(time.seconds) - i128::from(time.offset.unwrap_or(0));
    Some(seconds * 1_000_000_000 + i128::from(time.fraction_ns))
}
