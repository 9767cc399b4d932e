//! The closed side of an INTERVAL in the stored text of a stream.
//!
//! That text has CLOSED RIGHT or no side, and no side means CLOSED LEFT even with CONSUMPTION or INCREASE. So the streams
//! of earlier releases keep their windows, and those releases can read the text of new ones.

use std::ops::Range;

use model::Result;
use model::invariant::Invariant as _;
use sql::ast::{CreateStream, Select, SetExpr, Window};
use sql::lexer::{Lexer, Token, TokenKind};
use sql::parser::parse_create_stream;

use crate::plan::shifts_rows;

/// The statement to store for a new stream.
///
/// # Errors
/// If its text lacks the INTERVAL of its query.
pub fn with_stored_side(mut create: CreateStream) -> Result<CreateStream> {
    let SetExpr::Select(select) = &mut create.query.body else { return Ok(create) };
    let shifts = shifts_rows(select, &[]);
    if let Some(Window::Interval { closes_right: closes_right @ false, .. }) = &mut select.window {
        (*closes_right, select.keeps_times) = (shifts, false);
        let side = side_of(&create.sql).invariant("the text of a stream has its INTERVAL")?;
        create.sql.replace_range(side, if shifts { " CLOSED RIGHT" } else { "" });
    }
    Ok(create)
}

/// A statement that creates the stream with the stored text `sql` again.
#[must_use]
pub fn stream_statement(sql: &str) -> String {
    let needs_side = |create: CreateStream| matches!(&create.query.body, SetExpr::Select(select) if has_implied_side(select) && shifts_rows(select, &[]));
    let mut statement = sql.to_owned();
    if parse_create_stream(sql).is_ok_and(needs_side)
        && let Some(side) = side_of(sql)
    {
        statement.replace_range(side, " CLOSED LEFT");
    }
    statement
}

/// Whether the stored `select` has an INTERVAL that is closed left.
pub(super) const fn has_implied_side(select: &Select) -> bool {
    matches!(select.window, Some(Window::Interval { closes_right: false, .. }))
}

/// The bytes of CLOSED LEFT and the blanks before it. Without it, the empty range where it belongs.
fn side_of(sql: &str) -> Option<Range<usize>> {
    let tokens = Lexer::new(sql).tokens();
    let is_word = |token: &Token, word: &str| {
        sql.get(token.start..token.end).is_some_and(|text| text.eq_ignore_ascii_case(word))
    };
    let clause = tokens.array_windows::<2>().rposition(|[word, next]| {
        next.kind == TokenKind::LeftParen && (is_word(word, "INTERVAL") || is_word(word, "SLIDING"))
    })?;
    let mut rest = tokens.get(clause..)?.iter().skip_while(|token| token.kind != TokenKind::RightParen);
    let start = rest.next()?.end;
    let side = rest
        .next()
        .zip(rest.next())
        .filter(|(closed, left)| is_word(closed, "CLOSED") && is_word(left, "LEFT"));
    Some(start..side.map_or(start, |(_, left)| left.end))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shown_statement_creates_the_same_stream() {
        for (value, typed, stored, shown) in [
            ("INCREASE(v)", "", " CLOSED RIGHT", " CLOSED RIGHT"),
            ("INCREASE(v)", " SLIDING (1m) closed  left", " SLIDING (1m)", " SLIDING (1m) CLOSED LEFT"),
            (
                "INCREASE(v)",
                " CLOSED RIGHT SLIDING(1m)",
                " CLOSED RIGHT SLIDING(1m)",
                " CLOSED RIGHT SLIDING(1m)",
            ),
            ("RATE(v)", "", "", ""),
            ("SUM(v)", " CLOSED LEFT", "", ""),
        ] {
            let sql = |side: &str| {
                format!(
                    "CREATE STREAM s INTO r AS SELECT {value} FROM t INTERVAL(1h, 5m){side} HAVING COUNT(*) > 1"
                )
            };
            let created = |sql: &str| with_stored_side(parse_create_stream(sql).unwrap()).unwrap();
            assert_eq!(created(&sql(typed)), parse_create_stream(&sql(stored)).unwrap());
            assert_eq!(stream_statement(&sql(stored)), sql(shown));
            assert_eq!(created(&sql(shown)).sql, sql(stored));
        }
    }
}
