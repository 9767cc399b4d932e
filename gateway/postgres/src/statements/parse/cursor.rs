//! DECLARE, FETCH and MOVE. Cursors only move forward.

use super::{Command, Declare};
use crate::errors::{PgError, PgResult};
use crate::tokens::{Tokens, in_place};
use crate::values::Format;

/// psqlODBC appends it to the query.
const READ_ONLY: &str = " for read only";

pub(super) fn declare(sql: &str, mut tokens: Tokens<'_>) -> PgResult<Declare> {
    let name = tokens.name()?;
    let mut format = Format::Text;
    while let Some(option) = tokens.take_any(&["BINARY", "ASENSITIVE", "INSENSITIVE", "SCROLL", "NO SCROLL"])
    {
        if option == "BINARY" {
            format = Format::Binary;
        }
    }
    tokens.expect("CURSOR")?;
    let hold = tokens.take_any(&["WITH HOLD", "WITHOUT HOLD"]) == Some("WITH HOLD");
    tokens.expect("FOR")?;
    let (before, query) = sql.split_at_checked(tokens.offset()).unwrap_or_default();
    if tokens.take_any(&["SELECT", "WITH", "VALUES", "TABLE", "(", "SHOW"]).is_none() {
        return Err(tokens.unexpected("a query"));
    }
    let query = query.trim_end();
    let query = match query.split_at_checked(query.len().saturating_sub(READ_ONLY.len())) {
        Some((query, end)) if end.eq_ignore_ascii_case(READ_ONLY) => query,
        _ => query,
    };
    Ok(Declare { name, query: in_place(before, query), format, hold })
}

pub(super) fn fetch(is_move: bool, tokens: &mut Tokens<'_>) -> PgResult<Command> {
    // A lone word is the cursor's name.
    let mut ahead = *tokens;
    ahead.advance();
    let count = if ahead.is_at_end() { Some(1) } else { count(tokens)? };
    tokens.take_any(&["FROM", "IN"]);
    Ok(Command::Fetch { name: tokens.name()?, count, is_move })
}

fn count(tokens: &mut Tokens<'_>) -> PgResult<Option<u64>> {
    let only_forward = || {
        PgError::new("55000", "cursor can only scan forward")
            .hint("use NEXT, FORWARD, ALL or a number of rows")
    };
    if tokens.take_any(&["PRIOR", "FIRST", "LAST", "ABSOLUTE", "RELATIVE", "BACKWARD"]).is_some() {
        return Err(only_forward());
    }
    if tokens.take("NEXT") {
        return Ok(Some(1));
    }
    tokens.take("FORWARD");
    if tokens.take("ALL") {
        return Ok(None);
    }
    let start = *tokens;
    let Some(number) = tokens.number() else { return Ok(Some(1)) };
    let count: i64 = number.parse().map_err(|_| start.unexpected("a whole number"))?;
    u64::try_from(count).map(Some).map_err(|_| only_forward())
}
