//! The zone that a header states for local times, as in `Date Time, GMT-05:00`.

use model::{Result, Zone};

use super::profile::{ColumnProfile, Profile};
use crate::message::{Ambiguity, excerpt};
use crate::options::Options;
use crate::parse::calendar::{self, Calendar, DateOrder};
use crate::parse::is_one_of;
use crate::read::Input;

/// Seconds east of UTC, unless `--tz` is given or the times have their own offset.
pub fn of_header(
    input: &Input,
    profile: &Profile,
    time: &ColumnProfile,
    args: &Options,
    notes: &mut Vec<String>,
) -> Result<Option<i32>> {
    let Some(first) = time.first.as_ref().filter(|first| args.zone.is_none() && is_local(&first.text, args))
    else {
        return Ok(None);
    };
    for name in input.time_parts.iter().map(|column| input.name(*column)) {
        if let Some(offset) = offset(name) {
            notes.push(format!("times have the offset in \"{}\"; --tz selects another zone", excerpt(name)));
            return Ok(Some(offset));
        }
        // A column headed CET may or may not follow daylight saving time.
        let is_zone = |word| {
            calendar::abbreviation_hours(word).is_some_and(|hours| hours != 0)
                || matches!(word, "CST" | "CDT" | "IST" | "BST" | "MEZ" | "MESZ")
        };
        if time.times.has_time_of_day() && name.split(|c: char| !c.is_alphabetic()).any(is_zone) {
            let hint =
                "give --tz with a zone such as Europe/Berlin, or with an offset if the clock never changes"
                    .into();
            let why = Ambiguity { example: first.clone(), what: "is a local time".into(), hint };
            return Err(why.into_error(input.file(), name));
        }
    }
    if let Some(zone) = &args.server_zone {
        let owner = args.zone_owner.unwrap_or("server");
        notes.push(format!("times are read in the {owner}'s zone {zone}; --tz selects another zone"));
    }
    let is_zone_column = |column: &&ColumnProfile| {
        is_one_of(
            input.name(column.index),
            &["tz", "tz_cd", "timezone", "time zone", "time_zone", "utc_offset"],
        )
    };
    let Some(zones) = profile.columns.iter().find(is_zone_column) else { return Ok(None) };
    let name = input.name(zones.index);
    let hint = format!("give --tz (UTC too), or add {name} to --ts if it holds offsets or abbreviations");
    let is_other_zone = |text: &str| {
        let is_zone =
            text.starts_with(char::is_alphabetic) || text.contains(':') || !is_one_of(name, &["tz"]);
        let is_utc = is_one_of(text, &["utc", "etc/utc", "gmt", "z", "0", "+00:00", "+0000"]);
        is_zone && !args.server_zone.as_ref().map_or(is_utc, |zone| zone == text)
    };
    if let Some(example) = zones.first.clone().filter(|first| is_other_zone(&first.text)) {
        let why = Ambiguity { example, what: "may be the time zone of the timestamps".into(), hint };
        return Err(why.into_error(input.file(), name));
    }
    notes.push(format!("times are read as {} and column {name} is not applied; {hint}", args.zone_name()));
    Ok(None)
}

fn is_local(text: &str, args: &Options) -> bool {
    let time = match &args.time_format {
        Some(format) => format.parse(text),
        None => DateOrder::ALL
            .into_iter()
            .find_map(|order| Calendar::parse(text)?.read(order))
            .or_else(|| calendar::compact(text)),
    };
    time.is_some_and(|time| time.offset.is_none())
}

fn offset(name: &str) -> Option<i32> {
    let name = name.to_uppercase().replace(' ', "");
    // The IANA names `Etc/GMT+5` have the opposite sign.
    let (_, rest) = name
        .split_once("UTC")
        .or_else(|| name.split_once("GMT"))
        .filter(|(before, _)| !before.ends_with("ETC/"))?;
    let offset = rest.split(|c| !matches!(c, '+' | '-' | ':' | '.' | '0'..='9')).next()?;
    Zone::parse(offset).filter(|_| offset.starts_with(['+', '-'])).map(|zone| zone.offset_at(0))
}
