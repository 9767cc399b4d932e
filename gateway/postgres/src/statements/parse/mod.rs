//! Classifies a statement by its first words, and parses those that the adapter answers itself.

mod cursor;
mod set;
mod transaction;

use model::SqlDialect;

use crate::copy::CopyStatement;
use crate::errors::{PgError, PgResult};
use crate::tokens::Tokens;
use crate::values::Format;

/// What a statement is.
pub(super) enum Statement {
    /// Only blanks and comments.
    Empty,
    /// For the engine or the catalog.
    Sql(Verb),
    Copy(Box<CopyStatement>),
    Declare(Declare),
    Command(Command),
}

/// The first words of a statement that is passed on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Verb {
    /// In upper case, as in `CREATE TABLE`.
    pub words: String,
    /// False only if it is known to change nothing.
    pub writes: bool,
}

/// DECLARE CURSOR.
#[derive(Debug, PartialEq)]
pub(super) struct Declare {
    pub name: String,
    /// Blanks stand for the text before it.
    pub query: String,
    pub format: Format,
    /// Whether the cursor outlives its transaction.
    pub hold: bool,
}

/// A statement that concerns only the connection.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Command {
    Begin {
        tag: &'static str,
        modes: Vec<Assignment>,
    },
    End {
        is_commit: bool,
        chain: bool,
    },
    Savepoint(String),
    Release(String),
    RollbackTo(String),
    Set {
        assignments: Vec<Assignment>,
        is_local: bool,
    },
    Reset(String),
    ResetAll,
    Show(String),
    ShowAll,
    DiscardAll,
    /// `None` is ALL.
    Deallocate(Option<String>),
    /// `count` is `None` for ALL.
    Fetch {
        name: String,
        count: Option<u64>,
        is_move: bool,
    },
    /// `None` is ALL.
    Close(Option<String>),
    /// There is nothing to do but to return this tag.
    Acknowledge(&'static str),
}

/// A setting and its new value, or `None` for DEFAULT.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Assignment {
    pub name: String,
    pub value: Option<String>,
}

impl Statement {
    /// Classifies one statement, which has no semicolon at its end.
    pub fn parse(sql: &str, dialect: SqlDialect) -> PgResult<Self> {
        let mut tokens = Tokens::new(sql);
        let first = tokens.advance().to_ascii_uppercase();
        let after_first = tokens;
        let command = match first.as_str() {
            "COPY" => return Ok(Self::Copy(Box::new(CopyStatement::parse(sql)?))),
            "DECLARE" => return cursor::declare(sql, tokens).map(Self::Declare),
            "BEGIN" => Some(transaction::begin("BEGIN", &mut tokens)?),
            "START" if tokens.take("TRANSACTION") => {
                Some(transaction::begin("START TRANSACTION", &mut tokens)?)
            }
            "COMMIT" | "END" => Some(transaction::end(true, &mut tokens)?),
            "ROLLBACK" | "ABORT" => Some(transaction::end(false, &mut tokens)?),
            "SAVEPOINT" => Some(Command::Savepoint(tokens.name()?)),
            "RELEASE" => Some(Command::Release(name_after("SAVEPOINT", &mut tokens)?)),
            "SET" => Some(set::set(&mut tokens)?),
            "RESET" => set::reset(&mut tokens),
            "SHOW" => set::show(sql, dialect, &mut tokens),
            "DISCARD" => Some(discard(&mut tokens)?),
            "DEALLOCATE" if tokens.take_any(&["PREPARE ALL", "ALL"]).is_some() => {
                Some(Command::Deallocate(None))
            }
            "DEALLOCATE" => Some(Command::Deallocate(Some(name_after("PREPARE", &mut tokens)?))),
            "FETCH" | "MOVE" => Some(cursor::fetch(first == "MOVE", &mut tokens)?),
            "CLOSE" if tokens.take("ALL") => Some(Command::Close(None)),
            "CLOSE" => Some(Command::Close(Some(tokens.name()?))),
            "UNLISTEN" if tokens.take("*") || tokens.name().is_ok() => Some(Command::Acknowledge("UNLISTEN")),
            "LISTEN" | "NOTIFY" => {
                return Err(PgError::new("0A000", format!("{first} is not supported"))
                    .hint("to be told of new rows, subscribe to a topic"));
            }
            _ => None,
        };
        match command {
            Some(command) => tokens.expect_end().map(|()| Self::Command(command)),
            None => Ok(Self::Sql(Verb::new(first, after_first))),
        }
    }

    /// What the engine or the catalog gets of `sql`, from which it was parsed.
    pub fn passed_on<'a>(&'a self, sql: &'a str) -> Option<&'a str> {
        match self {
            Self::Sql(_) => Some(sql),
            Self::Declare(cursor) => Some(&cursor.query),
            Self::Empty | Self::Copy(_) | Self::Command(_) => None,
        }
    }
}

impl Verb {
    fn new(mut words: String, mut rest: Tokens<'_>) -> Self {
        rest.take("OR REPLACE");
        if matches!(words.as_str(), "CREATE" | "REFRESH" | "DROP") && rest.take("MATERIALIZED VIEW") {
            words.push_str(" MATERIALIZED VIEW");
        } else if matches!(words.as_str(), "CREATE" | "ALTER" | "DROP") {
            words.extend([" ", &rest.peek().to_ascii_uppercase()]);
        }
        let reads = [
            "SELECT", "WITH", "VALUES", "TABLE", "(", "SHOW", "DESCRIBE", "DESC", "EXPLAIN", "USE", "CHECK",
            "KILL", "RESET",
        ];
        Self { writes: !reads.contains(&words.as_str()), words }
    }

    /// The command tag after it has changed `rows` rows.
    pub fn tag(&self, rows: u64) -> String {
        match self.words.as_str() {
            // The 0 was once the OID of the new row.
            "INSERT" | "IMPORT" => format!("INSERT 0 {rows}"),
            "DELETE" => format!("DELETE {rows}"),
            "TRUNCATE" => "TRUNCATE TABLE".to_owned(),
            words => words.to_owned(),
        }
    }
}

/// A name behind an optional keyword, which may also be the name.
fn name_after(keyword: &str, tokens: &mut Tokens<'_>) -> PgResult<String> {
    let mut ahead = *tokens;
    if ahead.take(keyword) && !ahead.is_at_end() {
        *tokens = ahead;
    }
    tokens.name()
}

fn discard(tokens: &mut Tokens<'_>) -> PgResult<Command> {
    match tokens.take_any(&["ALL", "PLANS", "SEQUENCES", "TEMP", "TEMPORARY"]) {
        Some("ALL") => Ok(Command::DiscardAll),
        Some("PLANS") => Ok(Command::Acknowledge("DISCARD PLANS")),
        Some("SEQUENCES") => Ok(Command::Acknowledge("DISCARD SEQUENCES")),
        Some(_) => Ok(Command::Acknowledge("DISCARD TEMP")),
        None => Err(tokens.unexpected("ALL, PLANS, SEQUENCES or TEMP")),
    }
}

#[cfg(test)]
mod tests;
