//! Finds `6M`. Only the text shows it, because a syntax tree does not keep the case of a unit.

use model::{Place, SqlDialect};

use crate::ast::{Slip, SlipKind};
use crate::lexer::{Lexer, TokenKind};

/// The tokens after which a duration can be a number of months. Parentheses do not count.
const BEFORE_DURATION: [&str; 6] = ["+", "-", "INTERVAL", "time_bucket", "time_bucket_gapfill", "date_bin"];

/// The first window length or shift of a time in `sql` whose unit is a capital `M`.
#[must_use]
pub fn capital_minutes(sql: &str, dialect: SqlDialect) -> Option<Slip> {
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
            return Some(Slip { kind: SlipKind::CapitalMinutes, meaning, remedy, place });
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
    fn a_capital_m_gets_a_note_where_it_can_be_meant_as_months() {
        for (dialect, sql, expected) in [
            (Tdengine, "SELECT COUNT(*) FROM t INTERVAL(1M)", Some("write 1n for months")),
            (Tdengine, "SELECT COUNT(*) FROM t INTERVAL('3M')", Some("write 3n for months")),
            (Tdengine, "SELECT v FROM t WHERE ts > now-6M", Some("write 6n for months")),
            (Standard, "CREATE STREAM s INTO o AS SELECT COUNT(*) FROM t INTERVAL(1M)", Some("write 1n")),
            (Standard, "SELECT now() - INTERVAL '6 M'", Some("write '6 months'")),
            (Standard, "SELECT time_bucket('1M', ts) FROM t", Some("write '1 months'")),
            (Tdengine, "SELECT COUNT(*) FROM t WHERE maker = '3M' INTERVAL(1m) -- - 1M", None),
            (Tdengine, "CREATE DATABASE d DURATION 14400M", None),
        ] {
            let notes =
                parse_with_notes(sql, &ParseOptions { dialect, ..ParseOptions::default() }).unwrap().notes;
            assert_eq!(notes.len(), usize::from(expected.is_some()), "{sql}: {notes:?}");
            assert!(expected.is_none_or(|expected| notes[0].contains(expected)), "{sql}: {notes:?}");
        }
    }
}
