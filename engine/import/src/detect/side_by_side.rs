//! Tables that stand side by side, each with its own times, as in `Time,kWh,Time,m3`.

use std::ops::Range;

use model::Result;

use super::names::TimeName;
use super::profile::{ColumnProfile, Profile};
use super::time_column::is_clock;
use crate::message::{bad_line, list, shell_word};
use crate::read::csv_table::CsvLayout;
use crate::read::{Format, Input};

struct Part {
    time: usize,
    columns: Range<usize>,
}

/// Restricts the input to the table that `--ts` is in, and returns the columns of the others.
pub fn select(input: &mut Input, profile: &Profile) -> Result<Vec<usize>> {
    let Some(layout) = input.csv().filter(|layout| layout.has_header) else { return Ok(Vec::new()) };
    let Some(parts) = parts(layout, profile) else { return Ok(Vec::new()) };
    let is_chosen = |part: &&Part| input.time_parts.first().is_some_and(|time| part.columns.contains(time));
    let Some(chosen) = parts.iter().find(is_chosen) else {
        let flag = |part: &Part| {
            let dates = profile.columns.get(part.time).filter(|dates| !dates.times.has_time_of_day());
            let clock = profile.columns.get(part.time + 1).filter(|next| dates.is_some() && is_clock(next));
            let columns = [part.time].into_iter().chain(clock.map(|clock| clock.index));
            let names = shell_word(&list(columns.map(|column| input.name(column)), ","));
            let rows = profile.columns.get(part.time).map_or(0, |time| time.values);
            format!("--ts {names} (rows={rows})")
        };
        return Err(bad_line(
            input.file(),
            layout.first.line,
            "has tables side by side, each with its own times",
        )
        .hint(format!("import each into its own table, with {}", list(parts.iter().map(flag), " or "))));
    };
    if let Format::Csv(layout) = &mut input.format {
        (layout.time_column, layout.selected) = (Some(chosen.time), Some(chosen.columns.clone()));
    }
    Ok((0..input.names.len()).filter(|column| !chosen.columns.contains(column)).collect())
}

fn parts(layout: &CsvLayout, profile: &Profile) -> Option<Vec<Part>> {
    let name = |column: usize| layout.first.cell(column).trimmed();
    let has_times = |column: &&ColumnProfile| {
        column.is_majority(column.times.dates() + column.times.formatted.count)
            || (column.is_majority(column.times.epochs()) && TimeName::of(name(column.index)) > TimeName::No)
    };
    let first = profile.columns.iter().find(has_times).filter(|first| !name(first.index).is_empty())?;
    let times: Vec<_> = profile
        .columns
        .iter()
        .filter(has_times)
        .filter(|column| name(column.index) == name(first.index))
        .collect();
    let second = times.get(1)?;
    // Equal dates prove nothing if other columns have the time of day, and Unix times are not compared.
    if first.times.epochs() == 0
        && (first.times.has_time_of_day() || !profile.columns.iter().any(is_clock))
        && times.iter().all(|other| other.times.has_same_instants(&first.times))
    {
        return None;
    }
    // Columns before the time may be repeated with it.
    let is_repeated =
        (0..first.index).all(|column| name(column) == name(column + second.index - first.index));
    let lead = if is_repeated { first.index } else { 0 };
    let ends = times.iter().skip(1).map(|time| time.index - lead).chain([layout.width]);
    let mut start = 0;
    let parts: Vec<_> = times
        .iter()
        .zip(ends)
        .map(|(time, end)| Part { time: time.index, columns: std::mem::replace(&mut start, end)..end })
        .collect();
    // `Date,Time,Date,Time,kWh` is the start and the end of a period.
    let is_value = |column: &ColumnProfile| column.values > 0 && !has_times(&column) && !is_clock(column);
    let has_values =
        |part: &Part| part.columns.clone().filter_map(|at| profile.columns.get(at)).any(is_value);
    parts.iter().all(has_values).then_some(parts)
}
