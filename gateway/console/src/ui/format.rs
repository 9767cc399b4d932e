//! Numbers and times for people.

use model::{Precision, Zone, format_timestamp};

/// `1,234,567`
pub(crate) fn count(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// `1,200`, or `≥ 1,200` for a sum that leaves something out. `None` if such a sum is 0, which says nothing.
pub(crate) fn sum(number: u64, is_complete: bool) -> Option<String> {
    match (number, is_complete) {
        (_, true) => Some(count(number)),
        (0, false) => None,
        (_, false) => Some(format!("≥ {}", count(number))),
    }
}

/// `1.5 GiB`
pub(crate) fn bytes(bytes: u64) -> String {
    let units = [(40, "TiB"), (30, "GiB"), (20, "MiB"), (10, "KiB")];
    match units.into_iter().find(|(shift, _)| bytes >> shift > 0) {
        Some((shift, unit)) => format!("{:.1} {unit}", bytes as f64 / (1_u64 << shift) as f64),
        None => format!("{bytes} B"),
    }
}

/// `3 min 20 s`
pub(crate) fn duration(ms: u64) -> String {
    match ms / 1_000 {
        0 => format!("{ms} ms"),
        s @ ..60 => format!("{s} s"),
        s @ ..3_600 => format!("{} min {} s", s / 60, s % 60),
        s @ ..86_400 => format!("{} h {} min", s / 3_600, s / 60 % 60),
        s => format!("{} d {} h", s / 86_400, s / 3_600 % 24),
    }
}

/// `2026-03-01 08:00:00`
pub(crate) fn time(unix_ms: i64, zone: Zone) -> String {
    short_time(&format_timestamp(unix_ms, Precision::Ms, zone))
}

/// Shortens RFC 3339 to the form of [`time`].
pub(crate) fn short_time(timestamp: &str) -> String {
    timestamp.split('.').next().unwrap_or_default().replace('T', " ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_change_unit_at_the_boundaries() {
        assert_eq!([0, 999, 1_000, 1_234_567].map(count), ["0", "999", "1,000", "1,234,567"]);
        assert_eq!([1_023, 1_024, 3 << 29].map(bytes), ["1023 B", "1.0 KiB", "1.5 GiB"]);
        let durations = [999, 59_999, 60_000, 3_600_000, 90_000_000].map(duration);
        assert_eq!(durations, ["999 ms", "59 s", "1 min 0 s", "1 h 0 min", "1 d 1 h"]);
        assert_eq!(time(1_500, Zone::Fixed(3_600)), "1970-01-01 01:00:01");
    }
}
