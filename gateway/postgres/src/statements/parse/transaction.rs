//! BEGIN, COMMIT and ROLLBACK.

use super::{Assignment, Command, name_after};
use crate::errors::PgResult;
use crate::tokens::Tokens;

/// The words of each mode, with its setting and value.
const MODES: [(&str, &str, &str); 8] = [
    ("ISOLATION LEVEL SERIALIZABLE", "transaction_isolation", "serializable"),
    ("ISOLATION LEVEL REPEATABLE READ", "transaction_isolation", "repeatable read"),
    ("ISOLATION LEVEL READ COMMITTED", "transaction_isolation", "read committed"),
    ("ISOLATION LEVEL READ UNCOMMITTED", "transaction_isolation", "read uncommitted"),
    ("READ ONLY", "transaction_read_only", "on"),
    ("READ WRITE", "transaction_read_only", "off"),
    ("DEFERRABLE", "transaction_deferrable", "on"),
    ("NOT DEFERRABLE", "transaction_deferrable", "off"),
];

pub(super) fn begin(tag: &'static str, tokens: &mut Tokens<'_>) -> PgResult<Command> {
    tokens.take_any(&["WORK", "TRANSACTION"]);
    let modes = if tokens.is_at_end() { Vec::new() } else { modes("", tokens)? };
    Ok(Command::Begin { tag, modes })
}

/// The modes up to the end of the statement, as assignments to settings whose names begin with `prefix`.
pub(super) fn modes(prefix: &str, tokens: &mut Tokens<'_>) -> PgResult<Vec<Assignment>> {
    let mut modes = Vec::<Assignment>::new();
    loop {
        let Some((_, name, value)) = MODES.into_iter().find(|(words, ..)| tokens.take(words)) else {
            return Err(tokens.unexpected("ISOLATION LEVEL, READ ONLY, READ WRITE or DEFERRABLE"));
        };
        modes.retain(|earlier| !earlier.name.ends_with(name));
        modes.push(Assignment { name: format!("{prefix}{name}"), value: Some(value.to_owned()) });
        if tokens.is_at_end() {
            return Ok(modes);
        }
        tokens.take(",");
    }
}

pub(super) fn end(is_commit: bool, tokens: &mut Tokens<'_>) -> PgResult<Command> {
    tokens.take_any(&["WORK", "TRANSACTION"]);
    if !is_commit && tokens.take("TO") {
        return name_after("SAVEPOINT", tokens).map(Command::RollbackTo);
    }
    let chain = tokens.take_any(&["AND CHAIN", "AND NO CHAIN"]) == Some("AND CHAIN");
    Ok(Command::End { is_commit, chain })
}
