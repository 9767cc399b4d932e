//! Dates and timestamps. Their binary formats count days and microseconds from 2000.

use std::fmt::Write as _;

use bytes::BytesMut;
use model::{Precision, Zone, parse_timestamp};
use text::time::{self, DateWriter};

use super::types::Type;

pub(super) const MICRO_NS: i64 = 1_000;
const SECOND_US: i64 = 1_000_000;
const HOUR_S: i64 = 3_600;
const DAY_S: i64 = 24 * HOUR_S;
const DAY_US: i64 = DAY_S * SECOND_US;
/// From 1970 to 2000.
const EPOCH_DAYS: i64 = 10_957;
const EPOCH_US: i64 = EPOCH_DAYS * DAY_US;

/// Writes instants as the local times of a zone. It remembers the last hour and day, which neighbouring rows mostly share.
pub(super) struct Calendar {
    zone: Zone,
    /// An hour since 1970 and the zone's offset throughout it.
    hour: Option<(i64, i32)>,
    dates: DateWriter,
}

impl Calendar {
    pub fn new(zone: Zone) -> Self {
        Self { zone, hour: None, dates: DateWriter::default() }
    }

    /// Appends the instant `micros` as a `timestamptz`, `timestamp` or `date`.
    #[inline]
    pub fn write_text(&mut self, micros: i64, value_type: Type, out: &mut BytesMut) {
        let seconds = micros.div_euclid(SECOND_US);
        let offset = self.offset_at(seconds);
        let local = seconds + i64::from(offset);
        out.extend_from_slice(self.dates.date(local.div_euclid(DAY_S)));
        if value_type != Type::Date {
            out.extend_from_slice(b" ");
            write_clock(local.rem_euclid(DAY_S), micros.rem_euclid(SECOND_US), out);
        }
        if value_type == Type::Timestamptz {
            write_offset(offset, out);
        }
        if self.dates.is_bc() {
            out.extend_from_slice(b" BC");
        }
    }

    #[inline]
    fn offset_at(&mut self, seconds: i64) -> i32 {
        let hour = seconds.div_euclid(HOUR_S);
        if let Some((_, offset)) = self.hour.filter(|(known, _)| *known == hour) {
            return offset;
        }
        let offset = self.zone.offset_at(hour * HOUR_S);
        if offset != self.zone.offset_at((hour + 1) * HOUR_S - 1) {
            return self.zone.offset_at(seconds);
        }
        self.hour = Some((hour, offset));
        offset
    }
}

/// Appends `micros` since 1970 as a `timestamptz`, `timestamp` or `date`.
#[inline]
pub(super) fn write_binary(micros: i64, value_type: Type, out: &mut BytesMut) {
    let shown = micros.saturating_sub(EPOCH_US);
    match value_type {
        Type::Date => {
            out.extend_from_slice(&i32::try_from(shown.div_euclid(DAY_US)).unwrap_or(i32::MAX).to_be_bytes());
        }
        _ => out.extend_from_slice(&shown.to_be_bytes()),
    }
}

/// Appends `HH:MM:SS`, and the fraction without trailing zeros.
#[inline]
fn write_clock(seconds: i64, micros: i64, out: &mut BytesMut) {
    out.extend_from_slice(&time::clock(seconds));
    if micros != 0 {
        let fraction = time::fraction::<7>(micros);
        out.extend_from_slice(&fraction);
        out.truncate(out.len() - fraction.iter().rev().take_while(|digit| **digit == b'0').count());
    }
}

/// Appends `+HH[:MM[:SS]]`.
#[inline]
fn write_offset(offset: i32, out: &mut BytesMut) {
    // Each length is a constant, so that the copy needs no call.
    match (offset % 3_600, offset % 60) {
        (0, _) => out.extend_from_slice(&time::offset(offset)[..3]),
        (_, 0) => out.extend_from_slice(&time::offset(offset)[..6]),
        _ => out.extend_from_slice(&time::offset(offset)),
    }
}

/// The microseconds since 1970 of a binary timestamp. `None` for infinity.
pub(crate) fn read_binary(bytes: &[u8]) -> Option<i64> {
    Some(i64::from_be_bytes(bytes.try_into().ok()?))
        .filter(|micros| *micros != i64::MIN)?
        .checked_add(EPOCH_US)
}

/// Turns a binary `timestamp`, `date`, `time` or `interval` into text.
pub(crate) fn binary_to_text(bytes: &[u8], value_type: Type) -> Option<String> {
    let mut text = BytesMut::new();
    match value_type {
        Type::Interval => {
            let (micros, rest) = bytes.split_first_chunk()?;
            let (days, months) = rest.split_first_chunk()?;
            let (micros, days) = (i64::from_be_bytes(*micros), i32::from_be_bytes(*days));
            let months = i32::from_be_bytes(months.try_into().ok()?);
            let (sign, size) = (if micros < 0 { "-" } else { "" }, micros.checked_abs()?);
            write!(text, "{months} mons {days} days {sign}{}.{:06} secs", size / SECOND_US, size % SECOND_US)
                .ok()?;
        }
        Type::Time => {
            let micros =
                Some(i64::from_be_bytes(bytes.try_into().ok()?)).filter(|at| (0..=DAY_US).contains(at))?;
            write_clock(micros / SECOND_US, micros % SECOND_US, &mut text);
        }
        Type::Date => {
            let days = i64::from(i32::from_be_bytes(bytes.try_into().ok()?));
            Calendar::new(Zone::UTC).write_text(
                (days + EPOCH_DAYS).checked_mul(DAY_US)?,
                value_type,
                &mut text,
            );
        }
        _ => Calendar::new(Zone::UTC).write_text(read_binary(bytes)?, value_type, &mut text),
    }
    String::from_utf8(text.into()).ok()
}

/// Reads a `timestamptz` as ticks of `precision`, and cuts further digits. Without an offset or a name it is in `zone`.
#[inline]
pub(crate) fn read_text(text: &str, precision: Precision, zone: Zone) -> Option<i64> {
    parse_timestamp(text, precision, zone).or_else(|| {
        let (local, named) = split_zone(text.trim());
        parse_timestamp(local, precision, if named.is_empty() { zone } else { read_zone(named)? })
    })
}

/// Divides a timestamp into its local time and whatever follows.
fn split_zone(text: &str) -> (&str, &str) {
    let mut dashes = 0;
    let mut after_digit = false;
    let start = text.find(|c: char| {
        dashes += usize::from(c == '-');
        let divides_date = std::mem::replace(&mut after_digit, c.is_ascii_digit()) && matches!(c, 'T' | 't');
        c == '+' || dashes > 2 || (c.is_ascii_alphabetic() && !divides_date)
    });
    let (local, zone) = text.split_at(start.unwrap_or(text.len()));
    (local.trim_end(), zone)
}

/// Also reads an offset with seconds, which times before standard zones have, and Go's `+0100 CET`.
fn read_zone(text: &str) -> Option<Zone> {
    if !text.starts_with(['+', '-']) {
        return Zone::parse_standard(text);
    }
    let is_abbreviation = |name: &str| name.len() > 2 && name.bytes().all(|byte| byte.is_ascii_uppercase());
    let offset =
        text.split_once(' ').filter(|(_, name)| is_abbreviation(name)).map_or(text, |(offset, _)| offset);
    let Some((minutes, seconds)) = offset.rsplit_once(':').filter(|(minutes, _)| minutes.contains(':'))
    else {
        return Zone::parse(offset);
    };
    let seconds = i32::from(seconds.parse::<u8>().ok().filter(|seconds| *seconds < 60)?);
    Some(Zone::Fixed(
        Zone::parse(minutes)?.offset_at(0) + if text.starts_with('-') { -seconds } else { seconds },
    ))
}
