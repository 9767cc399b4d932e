//! Time zones as SQL statements write them.

use model::Zone;

/// Reads a name, or an offset such as `+08:00`, `UTC+8` or `UTC8` in which `+` is east of UTC.
#[must_use]
pub fn iso_zone(text: &str) -> Option<Zone> {
    match text.split_at_checked(3) {
        Some((prefix, offset)) if prefix.eq_ignore_ascii_case("UTC") && !offset.is_empty() => {
            let sign = if offset.starts_with(['+', '-']) { "" } else { "+" };
            Zone::parse(&format!("{sign}{offset}"))
        }
        _ => Zone::parse(text),
    }
}

/// As [`iso_zone`], but `+` is west of UTC, as in the variable `TZ`.
#[must_use]
pub fn posix_zone(text: &str) -> Option<Zone> {
    Some(match iso_zone(text)? {
        Zone::Fixed(seconds) => Zone::Fixed(-seconds),
        named @ Zone::Named(_) => named,
    })
}
