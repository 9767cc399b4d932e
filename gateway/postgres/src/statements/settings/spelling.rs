//! How the values of settings are written.

use model::Zone;
use query::literal::posix_zone;

use crate::tokens::Tokens;

/// Milliseconds in each unit, largest first.
const UNITS: [(&str, u32); 5] =
    [("d", 86_400_000), ("h", 3_600_000), ("min", 60_000), ("s", 1_000), ("ms", 1)];

/// `on` or `off`.
pub(super) fn boolean(text: &str) -> Option<&'static str> {
    match text.to_ascii_lowercase().as_str() {
        "on" | "true" | "t" | "yes" | "y" | "1" => Some("on"),
        "off" | "false" | "f" | "no" | "n" | "0" => Some("off"),
        _ => None,
    }
}

/// The nearest integer, if it fits.
fn rounded(number: f64) -> Option<i32> {
    format!("{number:.0}").parse().ok()
}

/// Reads `1500`, `1.5s` or `2 min`.
pub(super) fn milliseconds(text: &str) -> Option<u32> {
    let text = text.trim();
    let number = text.trim_end_matches(|character: char| character.is_ascii_alphabetic());
    let factor = match text.get(number.len()..)? {
        "" => 1.0,
        "us" => 0.001,
        unit => f64::from(UNITS.iter().find(|(name, _)| *name == unit)?.1),
    };
    rounded(number.trim_end().parse::<f64>().ok()? * factor)?.try_into().ok()
}

/// In the largest unit that gives a whole number.
pub(super) fn duration_text(ms: u32) -> String {
    let unit = UNITS.iter().find(|(_, factor)| ms > 0 && ms.is_multiple_of(*factor));
    unit.map_or_else(|| "0".to_owned(), |(name, factor)| format!("{}{name}", ms / factor))
}

/// The zone, and the text that SHOW gives for it. A number is hours east of UTC. In `+02:00` and `GMT+2`, + is west.
pub(super) fn zone(text: &str) -> Option<(Zone, String)> {
    if let Ok(hours) = text.parse::<f64>() {
        let minutes = rounded(hours * 60.0).filter(|minutes| (-14 * 60..=14 * 60).contains(minutes))?;
        let zone = Zone::Fixed(minutes * 60);
        return Some((zone, zone_name(zone)));
    }
    let offset = match text.split_once('>') {
        Some((abbreviation, offset)) if abbreviation.starts_with('<') => offset,
        _ => text.trim_start_matches(|character: char| character.is_ascii_alphabetic()),
    };
    let abbreviated = || posix_zone(&format!("UTC{offset}")).filter(|_| !offset.is_empty());
    Some(match posix_zone(text).or_else(abbreviated)? {
        zone @ (Zone::Named(_) | Zone::Fixed(0)) => (zone, zone_name(zone)),
        zone @ Zone::Fixed(_) => (zone, text.to_ascii_uppercase()),
    })
}

/// The name of a zone. One that is two hours east of UTC is `<+02>-02`, as in PostgreSQL.
pub(in crate::statements) fn zone_name(zone: Zone) -> String {
    let seconds = match zone {
        Zone::Fixed(0) => return "UTC".to_owned(),
        Zone::Fixed(seconds) => seconds,
        Zone::Named(named) => return named.name().to_owned(),
    };
    let offset = |seconds| {
        let text = query::zone_text(Zone::Fixed(seconds));
        text.strip_suffix(":00").unwrap_or(&text).to_owned()
    };
    format!("<{}>{}", offset(seconds), offset(-seconds))
}

/// The entries of `search_path`.
pub(super) fn schemas(text: &str) -> Option<Vec<String>> {
    let (mut tokens, mut names) = (Tokens::new(text), Vec::new());
    while !tokens.is_at_end() {
        if tokens.peek().starts_with('"') {
            names.push(tokens.name().ok()?);
        } else {
            // Here `$user` and `my-db` need no quotes.
            let start = tokens.offset();
            while !matches!(tokens.peek(), "" | ",") {
                tokens.advance();
            }
            names.push(text.get(start..tokens.offset())?.trim_end().to_ascii_lowercase());
        }
        if !tokens.take(",") && !tokens.is_at_end() {
            return None;
        }
    }
    Some(names)
}

/// `None` unless the output stays ISO 8601. The order is only kept, since dates are read as ISO 8601 too.
pub(super) fn date_style(text: &str, current: &str) -> Option<String> {
    let mut order = current.trim_start_matches("ISO, ");
    for part in text.split(',') {
        order = match part.trim().to_ascii_lowercase().as_str() {
            "iso" => order,
            "mdy" | "us" | "noneuro" | "noneuropean" | "default" => "MDY",
            "dmy" | "euro" | "european" => "DMY",
            "ymd" => "YMD",
            _ => return None,
        };
    }
    Some(format!("ISO, {order}"))
}

/// `None` unless the encoding needs no conversion. asyncpg sends `'utf-8'` with its quotes.
pub(super) fn encoding(text: &str) -> Option<&'static str> {
    let letters = String::from_iter(text.chars().filter(char::is_ascii_alphanumeric));
    match letters.to_ascii_lowercase().as_str() {
        "utf8" | "unicode" => Some("UTF8"),
        "sqlascii" => Some("SQL_ASCII"),
        _ => None,
    }
}
