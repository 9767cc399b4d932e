//! The order of day, month and year, if each date of the time column is valid in several orders.

use model::{Code, Error, Result};

use super::detected::Detected;
use super::profile::ColumnProfile;
use crate::options::Options;
use crate::parse::SECONDS_PER_DAY;
use crate::parse::calendar::{Calendar, DateOrder, dotted_fields, is_time_of_day};
use crate::read::Input;
use crate::read::block::Block;

/// Looks for evidence in the rest of the file. If there is some, sets the order and returns a note.
pub fn settle(detected: &mut Detected, args: &Options) -> Result<Option<String>> {
    let time = detected.profile.column(detected.time)?;
    if let Some(order) = args.plan.date_order {
        if order != DateOrder::Dmy
            && time.first.as_ref().is_some_and(|first| dotted_fields(&first.text).is_some())
        {
            let detail =
                format!("{}: dates with dots are read with the day first", args.origin("date-order"));
            return Err(Error::with(Code::InvalidParameters, detail)
                .hint("replace it with a time-format such as \"%m.%d.%Y %H:%M\""));
        }
        set(detected, args, order);
        return Ok(None);
    }
    let open = time.times.open_orders();
    let (order, reason) = if open.is_empty() {
        return Ok(None);
    } else if let Some(order) = of_header(&detected.input, detected.time).filter(|order| open.contains(order))
    {
        (order, "the header states")
    } else if let Some(order) = time.times.continuous_order() {
        (order, "makes the days consecutive")
    } else if let Some(order) = of_all_columns(&detected.profile.columns, &open) {
        (order, "the other columns of dates have")
    } else if let Some(order) = of_consecutive_days(&detected.input, time, &open)? {
        (order, "makes the days consecutive")
    } else {
        return Ok(None);
    };
    set(detected, args, order);
    Ok(Some(format!(
        "no date shows the order of day and month, so it is the one that {reason}; --time-format selects another"
    )))
}

fn set(detected: &mut Detected, args: &Options, order: DateOrder) {
    detected.input.date_order = Some(order);
    detected.profile.set_date_order(&detected.input, args);
}

/// As in `Date (DD/MM/YYYY)`.
fn of_header(input: &Input, column: usize) -> Option<DateOrder> {
    const PATTERNS: [(&str, DateOrder); 3] =
        [("yy/mm/dd", DateOrder::Ymd), ("dd/mm/yy", DateOrder::Dmy), ("mm/dd/yy", DateOrder::Mdy)];
    let unit = input.csv().map_or("", |layout| layout.below.cell(column).trimmed());
    let label = format!("{} {unit}", input.name(column)).to_lowercase().replace('-', "/");
    PATTERNS.into_iter().find(|(pattern, _)| label.contains(*pattern)).map(|(_, order)| order)
}

/// The only order that reads the dates of every column.
fn of_all_columns(columns: &[ColumnProfile], open: &[DateOrder]) -> Option<DateOrder> {
    let mut orders = open.to_vec();
    for column in columns.iter().filter(|column| column.is_majority(column.times.dates())) {
        let complete = column.times.complete_orders();
        orders.retain(|order| complete.contains(order));
    }
    if let [only] = orders[..] { Some(only) } else { None }
}

/// The order in which the lines count through more days than another order could explain as months or years.
fn of_consecutive_days(input: &Input, time: &ColumnProfile, open: &[DateOrder]) -> Result<Option<DateOrder>> {
    let has_clock =
        |name: &&String| name.split(|c: char| !c.is_ascii_digit() && c != ':').any(is_time_of_day);
    let has_day_per_line = input.names.iter().filter(has_clock).count() >= 24;
    let days_min = |order: DateOrder| -> u64 {
        if has_day_per_line && !time.times.may_be_months(order) {
            3
        } else if has_day_per_line || time.times.has_time_of_day() {
            13
        } else {
            28
        }
    };
    // With the year first, the yearly readings of `01/01/10` to `01/01/25` would be consecutive days.
    let mut runs: Vec<_> = open
        .iter()
        .filter(|order| **order != DateOrder::Ymd)
        .map(|order| (*order, days_min(*order), None::<(i64, i64)>))
        .collect();
    let (mut reader, mut block) = (input.reader()?, Block::default());
    while reader.next(&mut block)? {
        for row in 0..block.rows() {
            let date = Calendar::parse(block.row(row).cell(time.index).trimmed());
            let Some(date) = date.filter(Calendar::needs_order) else { continue };
            for (order, needed, run) in &mut runs {
                let Some(read) = date.read(*order) else { continue };
                let day = read.seconds.div_euclid(SECONDS_PER_DAY);
                let first = run.filter(|(_, last)| day.abs_diff(*last) <= 1).map_or(day, |(first, _)| first);
                if day.abs_diff(first) + 1 >= *needed {
                    return Ok(Some(*order));
                }
                *run = Some((first, day));
            }
        }
    }
    Ok(None)
}
