//! Rewrites headers that do not have one name above each cell of the data.

use super::header::Sample;
use super::names::TimeName;
use crate::options::Options;
use crate::parse::calendar::is_time_of_day;
use crate::read::csv_table::has_values;
use crate::read::record::{Kind, Record};

/// Merges the two levels of names that pandas writes above the name of the index. Returns the lines removed.
pub fn merge_levels(rows: &mut Vec<Record>) -> Vec<u64> {
    let [upper, lower, index, data, ..] = &mut rows[..] else { return Vec::new() };
    let is_level = |row: &Record| row.used() == data.len() && !has_values(row);
    let is_index = index.used() == 1 && index.len() > 1 && TimeName::of(index.cell(0).text) > TimeName::No;
    if !(is_index && is_level(upper) && is_level(lower) && has_values(data)) {
        return Vec::new();
    }
    upper.set(0, index.cell(0).text, Kind::Bare);
    for column in 1..data.len() {
        let name = format!("{}_{}", upper.cell(column).text, lower.cell(column).text);
        upper.set(column, &name, Kind::Bare);
    }
    rows.drain(1..3).map(|row| row.line).collect()
}

/// Adds or removes a cell of the first row, if it is a header that is off by one for a known reason.
pub fn align(rows: &mut [Record], delimiter: u8, args: &Options) {
    let [header, data @ ..] = rows else { return };
    if has_values(header) || data.first().is_none_or(|row| row.used().abs_diff(header.used()) != 1) {
        return;
    }
    let sample = Sample::new(data, args);
    let (Some(time), width) = (sample.time_column, sample.width) else { return };
    let names_time = |column| TimeName::of(header.cell(column).text) > TimeName::No;
    let is_short = header.len() + 1 == width;
    let has_row_name = |(row, number): (&Record, u64)| {
        row.cell(0).kind == Kind::Quoted || (time == 1 && row.cell(0).text.parse() == Ok(number))
    };
    if delimiter == b' ' && header.cell(0).text == "#" && header.used() == width + 1 {
        // NumPy's comment mark.
        header.remove_first();
    } else if is_short && time > 0 && names_time(time - 1) && data.iter().zip(1..).all(has_row_name) {
        // R's `write.table` has no name for the row names.
        header.insert_blank(0);
    } else if is_short
        && delimiter == b' '
        && names_time(time)
        && !names_time(time + 1)
        && data.iter().all(|row| is_time_of_day(row.cell(time + 1).text))
    {
        // The space inside the time splits it in two.
        header.insert_blank(time + 1);
    }
}
