//! Times that are written in a `strftime` pattern.

use std::fmt::Write as _;

use chrono::format::{Fixed, Item, Parsed, StrftimeItems, parse};
use chrono::{DateTime, NaiveDateTime, NaiveTime};

/// 2026-11-23T21:47:58Z. No two of its fields are equal.
const SAMPLE_S: i64 = 1_795_470_478;

/// A `strftime` pattern, such as `%d.%m.%Y %H:%M`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TimePattern(Vec<Item<'static>>);

impl TimePattern {
    /// `None` if `text` has an unknown field, or none at all.
    #[must_use]
    pub fn new(text: &str) -> Option<Self> {
        // In chrono `.%f` counts nanoseconds, so `.25` would be 25 ns. Python users mean the fraction.
        let items = StrftimeItems::new(&text.replace(".%f", "%.f")).parse_to_owned().ok()?;
        let is_field = |item: &Item<'_>| matches!(item, Item::Numeric(..) | Item::Fixed(_));
        items.iter().any(is_field).then_some(Self(items))
    }

    /// The wall-clock time that `text` spells, and its offset from UTC in seconds if it has one.
    #[must_use]
    pub fn read(&self, text: &str) -> Option<(NaiveDateTime, Option<i32>)> {
        let mut parsed = Parsed::new();
        parse(&mut parsed, text, self.0.iter()).ok()?;
        if let Ok(time) = parsed.to_datetime() {
            return Some((time.naive_local(), Some(time.offset().local_minus_utc())));
        }
        let time = match (parsed.hour_mod_12(), parsed.minute()) {
            (None, None) => NaiveTime::MIN,
            (_, None) => parsed.set_minute(0).and_then(|()| parsed.to_naive_time()).ok()?,
            _ => parsed.to_naive_time().ok()?,
        };
        let date =
            parsed.to_naive_date().or_else(|_| parsed.set_day(1).and_then(|()| parsed.to_naive_date()));
        Some((date.ok()?.and_time(time), parsed.offset()))
    }

    /// Whether it gives the day of a time that it has written. A zone's abbreviation does not count: it cannot be read.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        let Some(sample) = DateTime::from_timestamp(SAMPLE_S, 0) else { return false };
        // `%#z` reads any offset, but cannot be written.
        let any_offset = StrftimeItems::new("%#z").next();
        let writable = self.0.iter().map(|item| match any_offset.as_ref() == Some(item) {
            true => Item::Fixed(Fixed::TimezoneOffset),
            false => item.clone(),
        });
        let mut text = String::new();
        !self.0.contains(&Item::Fixed(Fixed::TimezoneName))
            && write!(text, "{}", sample.format_with_items(writable)).is_ok()
            && self.read(&text).is_some_and(|(time, _)| time.date() == sample.date_naive())
    }
}
