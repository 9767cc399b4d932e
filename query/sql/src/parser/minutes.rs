//! Finds `6M` and `INTERVAL '30'`. Only the text shows them, because a syntax tree does not keep how a unit was written.

use model::{Place, SqlDialect};

use crate::ast::{Slip, SlipKind};
use crate::lexer::{Lexer, TokenKind};

/// The tokens after which a duration can be a number of months. Parentheses do not count.
const BEFORE_DURATION: [&str; 6] = ["+", "-", "INTERVAL", "time_bucket", "time_bucket_gapfill", "date_bin"];

/// The words that give `INTERVAL '30'` its unit.
const UNITS: [&str; 9] =
    ["year", "month", "week", "day", "hour", "minute", "second", "millisecond", "microsecond"];
/// A larger number is no count of days.
const DAYS_MAX: u64 = 366;

/// The first window length or shift of a time in `sql` that is probably far shorter than its author meant.
#[must_use]
pub fn misread_duration(sql: &str, dialect: SqlDialect) -> Option<Slip> {
    capital_minutes(sql, dialect).or_else(|| interval_without_unit(sql, dialect))
}

fn interval_without_unit(sql: &str, dialect: SqlDialect) -> Option<Slip> {
    if dialect != SqlDialect::Standard
        || !sql.as_bytes().windows(8).any(|word| word.eq_ignore_ascii_case(b"interval"))
    {
        return None;
    }
    let tokens = Lexer::in_dialect(sql, dialect)
        .tokens()
        .into_iter()
        .filter_map(|token| Some((token.start, sql.get(token.start..token.end)?)));
    let tokens = Vec::from_iter(tokens.chain([(sql.len(), "")]));
    tokens.windows(4).find_map(|tokens| {
        let [(_, "-"), (_, word), (start, text), (_, next)] = tokens else { return None };
        let count: u64 = text.strip_prefix('\'')?.strip_suffix('\'')?.trim().parse().ok()?;
        let has_unit = UNITS.iter().any(|unit| next.trim_end_matches(['s', 'S']).eq_ignore_ascii_case(unit));
        (word.eq_ignore_ascii_case("interval") && !has_unit && (1..=DAYS_MAX).contains(&count)).then(|| {
            Slip {
                kind: SlipKind::Duration,
                meaning: format!("INTERVAL '{count}' means {count} seconds"),
                remedy: format!("write the unit, as in '{count} days' or '{count} seconds'"),
                place: Place::of(sql, *start),
            }
        })
    })
}

fn capital_minutes(sql: &str, dialect: SqlDialect) -> Option<Slip> {
    // Almost no statement passes this test, so few are divided into tokens a second time.
    if !sql.split('M').rev().skip(1).any(|before| before.trim_end().ends_with(|c: char| c.is_ascii_digit())) {
        return None;
    }
    let mut before = "";
    for token in Lexer::in_dialect(sql, dialect).tokens() {
        let text = sql.get(token.start..token.end)?;
        if matches!(token.kind, TokenKind::Duration | TokenKind::Text)
            && BEFORE_DURATION.iter().any(|word| before.eq_ignore_ascii_case(word))
            && let Some(digits) = text.trim_matches(['\'', '"', ' ']).strip_suffix('M')
            && let Ok(count) = digits.trim_end().parse::<u64>()
        {
            let remedy = match (dialect, token.kind) {
                (SqlDialect::Standard, TokenKind::Text) => {
                    format!("write '{count} months' or '{count} minutes'")
                }
                _ => format!("write {count}n for months, or {count}m for minutes"),
            };
            let (meaning, place) = (format!("the M in {count}M means minutes"), Place::of(sql, token.start));
            return Some(Slip { kind: SlipKind::Duration, meaning, remedy, place });
        }
        if token.kind != TokenKind::LeftParen {
            before = text;
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use model::SqlDialect::{Standard, Tdengine};

    use crate::parser::{ParseOptions, parse_with_notes};

    #[test]
    fn a_duration_gets_a_note_where_it_can_be_meant_as_a_longer_one() {
        for (dialect, sql, expected) in [
            (Tdengine, "SELECT COUNT(*) FROM t INTERVAL(1M)", Some("write 1n for months")),
            (Tdengine, "SELECT COUNT(*) FROM t INTERVAL('3M')", Some("write 3n for months")),
            (Tdengine, "SELECT v FROM t WHERE ts > now-6M", Some("write 6n for months")),
            (Standard, "CREATE STREAM s INTO o AS SELECT COUNT(*) FROM t INTERVAL(1M)", Some("write 1n")),
            (Standard, "SELECT now() - INTERVAL '6 M'", Some("write '6 months'")),
            (Standard, "SELECT time_bucket('1M', ts) FROM t", Some("write '1 months'")),
            (Tdengine, "SELECT COUNT(*) FROM t WHERE maker = '3M' INTERVAL(1m) -- - 1M", None),
            (Standard, "SELECT now() - interval '30'", Some("as in '30 days'")),
            (Standard, "SELECT now() - interval '30' day, now() - interval '3600'", None),
            (Tdengine, "CREATE DATABASE d DURATION 14400M", None),
        ] {
            let notes =
                parse_with_notes(sql, &ParseOptions { dialect, ..ParseOptions::default() }).unwrap().notes;
            assert_eq!(notes.len(), usize::from(expected.is_some()), "{sql}: {notes:?}");
            assert!(expected.is_none_or(|expected| notes[0].contains(expected)), "{sql}: {notes:?}");
        }
    }
}
