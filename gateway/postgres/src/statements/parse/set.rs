//! SET, RESET and SHOW.

use model::{Code, SqlDialect};
use query::literal::iso_zone;
use query::parser::{self, ParseOptions};

use super::transaction::modes;
use super::{Assignment, Command};
use crate::catalog::quote_ident;
use crate::errors::PgResult;
use crate::statements::settings::{self, zone_name};
use crate::tokens::Tokens;

/// Settings that also have a name of several words.
const PHRASES: [(&str, &str); 3] = [
    ("TIME ZONE", "timezone"),
    ("SESSION AUTHORIZATION", "session_authorization"),
    ("TRANSACTION ISOLATION LEVEL", "transaction_isolation"),
];

pub(super) fn set(tokens: &mut Tokens<'_>) -> PgResult<Command> {
    let mut is_local = false;
    let mut ahead = *tokens;
    if let Some(scope) = ahead.take_any(&["SESSION", "LOCAL"])
        && !["AUTHORIZATION", "."].iter().any(|word| ahead.peek().eq_ignore_ascii_case(word))
    {
        (*tokens, is_local) = (ahead, scope == "LOCAL");
    }
    if tokens
        .take_any(&["SESSION CHARACTERISTICS AS TRANSACTION", "CHARACTERISTICS AS TRANSACTION"])
        .is_some()
    {
        return Ok(Command::Set { assignments: modes("default_", tokens)?, is_local });
    }
    if tokens.take("TRANSACTION") {
        return Ok(Command::Set { assignments: modes("", tokens)?, is_local: true });
    }
    if tokens.take("CONSTRAINTS ALL") {
        tokens.take_any(&["DEFERRED", "IMMEDIATE"]);
        return Ok(Command::Acknowledge("SET CONSTRAINTS"));
    }
    Ok(Command::Set { assignments: vec![assignment(tokens)?], is_local })
}

fn assignment(tokens: &mut Tokens<'_>) -> PgResult<Assignment> {
    let written = name(tokens)?;
    let has_operator = tokens.take_any(&["=", "TO"]).is_some();
    let name = match written.as_str() {
        "schema" if !has_operator => "search_path",
        "names" if !has_operator => "client_encoding",
        name if has_operator || matches!(name, "timezone" | "role" | "session_authorization") => name,
        _ => return Err(tokens.unexpected("= or TO")),
    };
    let value = if tokens.take("DEFAULT") || (name == "timezone" && tokens.take("LOCAL")) {
        None
    } else if name == "timezone" && tokens.take("INTERVAL") {
        Some(interval_zone(tokens)?)
    } else {
        Some(values(name, tokens)?)
    };
    Ok(Assignment { name: name.to_owned(), value })
}

/// One value, or a list where the setting takes one.
fn values(name: &str, tokens: &mut Tokens<'_>) -> PgResult<String> {
    let mut text = String::new();
    loop {
        let value = tokens.value()?;
        text += &if name == "search_path" { quote_ident(&value) } else { value };
        if !(matches!(name, "search_path" | "datestyle") && tokens.take(",")) {
            return Ok(text);
        }
        text += ", ";
    }
}

/// `'+05:30' HOUR TO MINUTE`, which is east of UTC.
fn interval_zone(tokens: &mut Tokens<'_>) -> PgResult<String> {
    let start = *tokens;
    let text = tokens.value()?;
    tokens.take_any(&["HOUR TO MINUTE", "HOUR"]);
    let offset = text.trim_end_matches('s').trim_end_matches("hour").trim();
    let zone =
        iso_zone(&format!("UTC{offset}")).ok_or_else(|| start.unexpected("an offset such as '+05:30'"))?;
    Ok(zone_name(zone))
}

/// `None` for Tidemark's own RESET.
pub(super) fn reset(tokens: &mut Tokens<'_>) -> Option<Command> {
    if tokens.take("ALL") {
        return Some(Command::ResetAll);
    }
    name(tokens).ok().filter(|_| tokens.is_at_end()).map(Command::Reset)
}

/// `None` for Tidemark's own SHOW.
pub(super) fn show(sql: &str, dialect: SqlDialect, tokens: &mut Tokens<'_>) -> Option<Command> {
    let name = name(tokens).ok().filter(|_| tokens.is_at_end())?;
    if name == "all" {
        return Some(Command::ShowAll);
    }
    let is_unknown_to_engine = || {
        parser::parse_with(sql, &ParseOptions { sql_bytes_max: sql.len(), dialect })
            .is_err_and(|error| matches!(error.code(), Code::Syntax | Code::IncompleteSql))
    };
    (settings::is_defined(&name) || is_unknown_to_engine()).then_some(Command::Show(name))
}

/// The name of a setting, in lower case.
fn name(tokens: &mut Tokens<'_>) -> PgResult<String> {
    if let Some((_, name)) = PHRASES.into_iter().find(|(words, _)| tokens.take(words)) {
        return Ok(name.to_owned());
    }
    let mut name = tokens.name()?;
    while tokens.take(".") {
        name.extend([".", &tokens.name()?]);
    }
    Ok(name.to_ascii_lowercase())
}
