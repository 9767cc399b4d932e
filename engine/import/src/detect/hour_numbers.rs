//! A column that numbers the hours beside one of dates, from 0 to 23 or from 1 to 24.

use chrono::{DateTime, Datelike as _, Weekday};
use model::Result;

use super::names;
use super::profile::{ColumnProfile, Profile};
use crate::message::excerpt;
use crate::options::Options;
use crate::parse::calendar::{self, Calendar, DateOrder};
use crate::parse::is_one_of;
use crate::read::Input;
use crate::read::block::Block;

const MINUTES: &str = ":00";
/// A bit for each of the hours from 0 to 23.
const DAY: u128 = (1 << 24) - 1;

/// What the order and the range of the numbers show.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum HourNumbers {
    /// They count through whole days.
    WholeDays,
    /// They count through a day of 23 or 25 hours, so they are not what the clock shows.
    ClockChange,
    /// They may be durations.
    Unclear,
}

impl HourNumbers {
    /// Reads the whole input.
    pub fn of(input: &Input, date: usize, column: usize) -> Result<Self> {
        let (mut reader, mut block) = (input.reader()?, Block::default());
        let (mut seen, mut restarts, mut previous) = (0_u128, 0_u128, None);
        let (mut steps, mut jumps) = (0_u64, 0_u64);
        // The hour of the first and of the last line, if it may end a day of 23 hours.
        let (mut first, mut last) = (None, None);
        while reader.next(&mut block)? {
            for row in 0..block.rows() {
                let Ok(hour) = block.row(row).cell(column).trimmed().parse::<u8>() else { continue };
                let hour = hour.min(99);
                seen |= 1_u128 << hour;
                let may_end_short_day =
                    matches!(hour, 22 | 23) && may_be_short(block.row(row).cell(date).trimmed());
                last = may_end_short_day.then_some(hour);
                if previous.is_none() {
                    first = last;
                }
                let Some(before) = previous.replace(hour) else { continue };
                match hour.abs_diff(before) {
                    0 => {}
                    1 => steps += 1,
                    span => {
                        jumps += 1;
                        restarts |= 1_u128 << span;
                    }
                }
            }
        }
        let is_counted = steps > jumps;
        // A day of 23 hours starts over after 22 steps.
        let has_short_day = restarts & (1 << 22) != 0;
        let short_end: u8 = if seen & 1 == 0 { 23 } else { 22 };
        Ok(match seen {
            _ if !is_counted => Self::Unclear,
            _ if seen.count_ones() >= 23 && [first, last].contains(&Some(short_end)) => Self::ClockChange,
            _ if seen == DAY || seen == DAY << 1 => {
                if has_short_day {
                    Self::ClockChange
                } else {
                    Self::WholeDays
                }
            }
            _ if seen.count_ones() == 25 => Self::ClockChange,
            _ => Self::Unclear,
        })
    }
}

/// Whether the date, in some order, is a Sunday on which clocks may go forward in either hemisphere.
fn may_be_short(date: &str) -> bool {
    let read =
        |order| Calendar::parse(date).and_then(|date| date.read(order)).or_else(|| calendar::compact(date));
    DateOrder::ALL
        .into_iter()
        .filter_map(|order| DateTime::from_timestamp(read(order)?.seconds, 0))
        .any(|day| day.weekday() == Weekday::Sun && matches!(day.month(), 3 | 4 | 9 | 10))
}

/// Whether the column has the name of an hour, and only numbers of up to two digits.
pub fn may_be(input: &Input, column: &ColumnProfile) -> bool {
    const NAMES: &[&str] = &[
        "time",
        "hour",
        "hr",
        "hour ending",
        "uhrzeit",
        "stunde",
        "heure",
        "hora",
        "ora",
        "uur",
        "godzina",
        "hodina",
    ];
    is_one_of(input.name(column.index), NAMES)
        && column.values > 0
        && column.bytes_max <= 2
        && column.numbers.count(None) == column.values
}

/// If the joined time lacks only its minutes, makes the input add them, and returns a note.
pub fn add_minutes(input: &mut Input, profile: &Profile, args: &Options) -> Option<String> {
    let [date, hour] = input.time_parts[..] else { return None };
    let joined = &profile.columns.get(date)?.first.as_ref()?.text;
    let is_time = |text: &str| match &args.time_format {
        Some(format) => format.parse(text).is_some(),
        None => Calendar::parse(text).is_some(),
    };
    if is_time(joined) || !is_time(&format!("{joined}{MINUTES}")) {
        return None;
    }
    input.time_suffix = MINUTES;
    let name = excerpt(&names::label(input, hour));
    Some(format!("{name} is read as the hour of the day, so 1 is 01:00 and 24 is the end of the day"))
}
