//! The zone that a header states for local times, as in `Date Time, GMT-05:00`, `time_utc` or `Time (Europe/Berlin)`.

use model::{Result, Zone};

use super::detected::Detected;
use super::names::{self, TimeName};
use super::profile::{ColumnProfile, Profile};
use super::times::TimeReading;
use crate::message::{Ambiguity, excerpt, list, shell_word};
use crate::options::Options;
use crate::parse::calendar;
use crate::parse::{SECONDS_PER_DAY, is_one_of};
use crate::read::Input;
use crate::read::lines::Lines;

/// Longer names are not searched for a zone.
const LABEL_BYTES_MAX: usize = 512;
const PREAMBLE_LINES_MAX: u64 = 50;

/// The abbreviations for winter and summer, the hours east of UTC in winter, and a zone that has both.
const SEASONS: &[(&str, &str, i32, &str)] = &[
    ("CET", "CEST", 1, "Europe/Berlin"),
    ("MEZ", "MESZ", 1, "Europe/Berlin"),
    ("EET", "EEST", 2, "Europe/Athens"),
    ("EST", "EDT", -5, "America/New_York"),
    ("MST", "MDT", -7, "America/Denver"),
    ("PST", "PDT", -8, "America/Los_Angeles"),
];

/// What a label says about the zone.
#[derive(Debug, PartialEq, Eq)]
pub enum Stated<'a> {
    /// Seconds east of UTC.
    Offset(i32),
    /// A zone of the IANA database.
    Named(&'a str),
    /// Such as CET, which may or may not follow daylight saving time.
    Unclear,
}

/// Applies the zone in the header, unless `--tz` is given or the times have their own offset.
pub fn apply(detected: &mut Detected, args: &mut Options, notes: &mut Vec<String>) -> Result<()> {
    let (input, time) = (&detected.input, detected.profile.column(detected.time)?);
    let Some(first) = time.first.as_ref().filter(|_| has_local_times(time, args)) else { return Ok(()) };
    let unit = |column: usize| input.csv().map_or("", |layout| layout.below.cell(column).trimmed());
    let mut labels = input.time_parts.iter().flat_map(|column| [input.name(*column), unit(*column)]);
    let found = labels.find_map(|label| Some((label, stated(label)?)));
    let Some((label, zone)) =
        found.filter(|(_, zone)| *zone != Stated::Unclear || time.times.has_time_of_day())
    else {
        return if args.zone.is_some() {
            Ok(())
        } else {
            check_default(input, &detected.profile, args, notes)
        };
    };
    let shown = excerpt(label);
    if let Some(given) = &args.zone {
        let is_same = match zone {
            Stated::Offset(offset) => given.starts_with(['+', '-']) && args.zone().offset_at(0) == offset,
            Stated::Named(name) => name == given,
            Stated::Unclear => true,
        };
        if !is_same {
            notes.push(format!("times are read in --tz {given}, which overrides the zone in \"{shown}\""));
        }
        return Ok(());
    }
    let zone =
        if zone == Stated::Unclear { by_season(label, time, args).unwrap_or(Stated::Unclear) } else { zone };
    match zone {
        Stated::Offset(offset) => detected.offset = Some(offset),
        Stated::Named(name) => {
            args.zone = Some(name.to_owned());
            // Which times occur twice depends on the zone.
            detected.profile = Profile::of(input, args, &detected.tags)?;
        }
        Stated::Unclear => {
            let why = Ambiguity {
                example: first.clone(),
                what: "is a local time".into(),
                hint: season_hint(label),
            };
            return Err(why.into_error(input.file(), label));
        }
    }
    notes.push(format!("times are read in the zone of \"{shown}\"; --tz selects another zone"));
    Ok(())
}

/// `CET/CEST` changes its clock. `CET` alone may or may not, which makes no difference if all times are in winter.
fn by_season(label: &str, time: &ColumnProfile, args: &Options) -> Option<Stated<'static>> {
    let words: Vec<&str> = abbreviations(label).collect();
    let first = *words.first()?;
    let &(winter, summer, hours, name) = SEASONS.iter().find(|zone| first == zone.0 || first == zone.1)?;
    if words == [winter, summer] || words == [summer, winter] {
        return Some(Stated::Named(name));
    }
    let given = args.time_format.clone().map(TimeReading::Format);
    let extent = time.times.extent(&given.or_else(|| time.times.reading(time.first.as_ref()).ok())?);
    if words.len() > 1 || extent.count == 0 {
        return None;
    }
    let (zone, offset) = (Zone::parse(name)?, (hours + i32::from(first == summer)) * 3_600);
    let (from_s, to_s) =
        (extent.earliest_s.saturating_sub(SECONDS_PER_DAY), extent.latest_s.saturating_add(SECONDS_PER_DAY));
    // No season is shorter than a month.
    let is_one_season =
        (from_s..to_s).step_by(30 * 86_400).chain([to_s]).all(|at| zone.offset_at(at) == offset);
    is_one_season.then_some(Stated::Offset(offset))
}

fn season_hint(label: &str) -> String {
    let word = abbreviations(label).next().unwrap_or_default();
    let Some(&(_, summer, hours, name)) = SEASONS.iter().find(|zone| word == zone.0 || word == zone.1) else {
        return "give --tz with a zone such as Europe/Berlin, or with an offset if the clock never changes"
            .into();
    };
    let hours = hours + i32::from(word == summer);
    format!("give --tz {hours:+03}:00 if the clock never changes, or else a zone, as in --tz {name}")
}

/// The words of a label that name a zone other than UTC.
fn abbreviations(label: &str) -> impl Iterator<Item = &str> {
    label.split(|c: char| !c.is_alphabetic()).filter(|word| {
        calendar::abbreviation_hours(word).is_some_and(|hours| hours != 0)
            || matches!(*word, "CST" | "CDT" | "IST" | "BST" | "MEZ" | "MESZ")
    })
}

/// Reports the default zone, and refuses it if a column seems to name another.
fn check_default(input: &Input, profile: &Profile, args: &Options, notes: &mut Vec<String>) -> Result<()> {
    if let Some(zone) = &args.server_zone {
        let owner = args.zone_owner.unwrap_or("server");
        notes.push(format!("times are read in the {owner}'s zone {zone}; --tz selects another zone"));
    }
    notes.extend(preamble_note(input, args)?);
    let is_zone_column = |column: &&ColumnProfile| {
        is_one_of(
            input.name(column.index),
            &["tz", "tz_cd", "timezone", "time zone", "time_zone", "utc_offset"],
        )
    };
    let Some(zones) = profile.columns.iter().find(is_zone_column) else { return Ok(()) };
    let name = input.name(zones.index);
    let parts = input.time_parts.iter().chain([&zones.index]).map(|column| names::label(input, *column));
    let joined = shell_word(&list(parts, ","));
    let hint = format!("give --tz (UTC too), or --ts {joined} if {name} holds offsets or abbreviations");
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
    Ok(())
}

/// A zone above the header, as in `Time zone;Europe/Berlin`, may be that of the site and not of the times.
fn preamble_note(input: &Input, args: &Options) -> Result<Option<String>> {
    let Some(header) = input.csv().map(|layout| layout.first.line).filter(|line| *line > 1) else {
        return Ok(None);
    };
    let (mut lines, mut mention) = (Lines::open(&input.source, input.encoding), None);
    while lines.number() + 1 < header.min(PREAMBLE_LINES_MAX) && lines.advance()? {
        let (line, text) = (lines.number(), lines.text());
        match Some(text).filter(|text| text.len() <= LABEL_BYTES_MAX).and_then(iana_name) {
            Some(name) if args.server_zone.as_deref() == Some(name) => return Ok(None),
            Some(name) => {
                return Ok(Some(format!(
                    "line {line} names a zone, which is not applied; give --tz {name} if the times are in it"
                )));
            }
            None if text.to_lowercase().replace([' ', '_'], "").contains("timezone") => {
                mention.get_or_insert(line);
            }
            None => {}
        }
    }
    Ok(mention.map(|line| {
        format!("line {line} mentions a zone, which is not applied; give it with --tz if the times are in it")
    }))
}

fn has_local_times(time: &ColumnProfile, args: &Options) -> bool {
    let given = args.time_format.clone().map(TimeReading::Format);
    let reading = given.or_else(|| time.times.reading(time.first.as_ref()).ok());
    reading.map_or_else(|| time.times.all_dates(), |reading| time.times.extent(&reading)).has_local
}

pub fn stated(label: &str) -> Option<Stated<'_>> {
    if label.len() > LABEL_BYTES_MAX {
        return None;
    }
    if let Some(zone) = iana_name(label).map(Stated::Named).or_else(|| offset(label).map(Stated::Offset)) {
        return Some(zone);
    }
    if abbreviations(label).next().is_some() {
        return Some(Stated::Unclear);
    }
    let lower = label.to_lowercase();
    let is_utc = |word: &str| {
        let beside =
            ["utc", "gmt"].into_iter().find_map(|zone| word.strip_prefix(zone).or(word.strip_suffix(zone)));
        word.ends_with("utc")
            || beside.is_some_and(|rest| rest.is_empty() || TimeName::of(rest) > TimeName::No)
    };
    // `Local time (with UTC offset)` only mentions it.
    if !lower.split(|c: char| !c.is_alphabetic()).any(is_utc)
        || lower.contains("local")
        || lower.contains("offset")
    {
        return None;
    }
    let (_, rest) = lower.split_once("utc").or_else(|| lower.split_once("gmt"))?;
    let rest = rest.trim_start_matches([' ', '_', '-']);
    let is_shifted = rest.starts_with(|c: char| c.is_ascii_digit() || "+\u{b1}\u{2212}\u{2013}".contains(c))
        || rest.starts_with("plus")
        || rest.starts_with("minus");
    Some(if is_shifted { Stated::Unclear } else { Stated::Offset(0) })
}

/// The name may follow a word directly, as in `time_Europe/Berlin`.
fn iana_name(label: &str) -> Option<&str> {
    label.split(|c: char| !(c.is_ascii_alphanumeric() || "_/+-".contains(c))).find_map(|word| {
        let ends = word.match_indices(['_', '/', '-']).filter_map(|(at, _)| word.get(at + 1..));
        [word].into_iter().chain(ends).find(|name| name.contains('/') && Zone::parse(name).is_some())
    })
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_states_a_zone_or_only_resembles_one() {
        for label in
            ["Time (UTC)", "time_utc", "Date (GMT)", "TimestampUtc", "utcTime", "time-utc-ms", "UTC+0"]
        {
            assert_eq!(stated(label), Some(Stated::Offset(0)), "{label}");
        }
        for label in ["Time (America/New_York)", "time_America/New_York", "America/New_York (-04:00)"] {
            assert_eq!(stated(label), Some(Stated::Named("America/New_York")), "{label}");
        }
        for label in ["Time (GMT/BST)", "Time (UTC+5.5)", "time_utc_plus_1", "Time (CET)"] {
            assert_eq!(stated(label), Some(Stated::Unclear), "{label}");
        }
        for label in ["Date/Time", "mgmt_time", "outcome at", "Local time (not UTC)", "dd/mm/yyyy", ""] {
            assert_eq!(stated(label), None, "{label}");
        }
    }
}
