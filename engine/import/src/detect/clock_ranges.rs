//! A column of periods such as `00 - 01` or `08:00-08:15`. Their start is the time of day.

use std::collections::BTreeSet;

use model::Result;

use super::names::{self, TimeName};
use super::profile::{ColumnProfile, Profile};
use crate::message::excerpt;
use crate::parse::calendar::period_start;
use crate::parse::clock_range::ClockRange;
use crate::read::Input;
use crate::read::block::Block;

/// Different periods that a column needs unless its name is that of a time. Fewer may be seasons or ages.
const UNNAMED_PERIODS_MIN: usize = 12;
/// With one period, its end may be an offset.
const NAMED_PERIODS_MIN: usize = 2;

/// Whether the column seems to hold the periods of a day.
pub fn is_in(input: &Input, column: &ColumnProfile) -> Result<bool> {
    let name = input.name(column.index);
    let is_named = TimeName::of(name).max(TimeName::of(name.trim_end_matches(['s', 'S']))) > TimeName::No;
    let is_bare =
        column.first.as_ref().is_some_and(|first| first.text.starts_with(|c: char| c.is_ascii_digit()));
    match (is_named, is_bare) {
        (true, _) => has_periods(input, column, NAMED_PERIODS_MIN),
        (false, true) => has_periods(input, column, UNNAMED_PERIODS_MIN),
        (false, false) => Ok(false),
    }
}

/// If the time ends in such a period, makes the input remove its end, and returns a note.
pub fn keep_starts(input: &mut Input, profile: &Profile) -> Result<Option<String>> {
    let (Some(&time), Some(&last)) = (input.time_parts.first(), input.time_parts.last()) else {
        return Ok(None);
    };
    let is_read =
        profile.column(time)?.first.as_ref().is_some_and(|first| period_start(&first.text).is_some());
    if is_read || !has_periods(input, profile.column(last)?, NAMED_PERIODS_MIN)? {
        return Ok(None);
    }
    input.clock_ranges = Some(last);
    Ok(Some(format!(
        "{} holds periods, which are stored at their start",
        excerpt(&names::label(input, last))
    )))
}

/// Reads the input until it has seen `periods_min` different periods, or mostly other cells.
fn has_periods(input: &Input, column: &ColumnProfile, periods_min: usize) -> Result<bool> {
    if column.first.as_ref().is_none_or(|first| ClockRange::parse(&first.text).is_none()) {
        return Ok(false);
    }
    let (mut reader, mut block) = (input.reader()?, Block::default());
    let (mut ends, mut periods, mut others) = (BTreeSet::new(), 0_u64, 0_u64);
    while ends.len() < periods_min && others <= periods && reader.next(&mut block)? {
        for cell in (0..block.rows()).map(|row| block.row(row).cell(column.index).trimmed()) {
            match ClockRange::parse(cell) {
                Some(range) => {
                    ends.insert(range.end);
                    periods += 1;
                }
                None => others += u64::from(!cell.is_empty()),
            }
        }
    }
    Ok(ends.len() >= periods_min && others < periods)
}
