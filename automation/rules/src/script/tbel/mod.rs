//! Translates TBEL, ThingsBoard's dialect of MVEL, to JavaScript.
//!
//! Operators, members and methods become calls of a [`Library`], because they differ from JavaScript's. Every name of
//! the script gets a prefix, so the translation can reach nothing but that library.

mod ast;
#[cfg(test)]
mod decoder_tests;
mod emitter;
mod expression;
#[cfg(test)]
mod frozen_tests;
mod lexer;
mod library;
mod parser;
#[cfg(test)]
mod tests;
mod types;

use std::fmt::Display;

use model::{Code, Error, Result};

pub(super) use self::library::Library;

/// JavaScript whose value is the function for `source`, and the library that it needs. A statement on line n of `source`
/// is on line n + 1. The function's fourth argument tells whether its first may contain a null.
pub(super) fn translate(source: &str, parameters: [&str; 3], dialect: Dialect) -> Result<(String, Library)> {
    let script = parser::Parser::new(lexer::tokenize(source)?, dialect).script(parameters)?;
    emitter::emit(&script, dialect)
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Dialect {
    #[default]
    Current,
    /// What release 0.4.0 accepts, with its results. Its executors may still have to run the script.
    Legacy,
}

/// A place in the script. Both numbers start at 1.
#[derive(Clone, Copy, Debug)]
struct Position {
    line: usize,
    column: usize,
}

impl Position {
    fn error(self, problem: impl Display) -> Error {
        let Self { line, column } = self;
        Error::with(Code::ScriptSyntax, format_args!("line {line}, column {column}: {problem}")).hint(
            "correct the TBEL script, or switch the node to JavaScript; see `tidemark manual rule-scripts`",
        )
    }

    fn unsupported(self, construct: impl Display) -> Error {
        self.error(format_args!("{construct} is not supported"))
    }

    /// Refuses a construct that only [`Dialect::Current`] has.
    fn require_current(self, dialect: Dialect, construct: impl Display) -> Result<()> {
        if dialect == Dialect::Current {
            return Ok(());
        }
        let error = self.error(format_args!("{construct} is not supported in a chain of release 0.4.0"));
        Err(error
            .hint("finalize the upgrade, and import the chain again; see `tidemark manual rule-scripts`"))
    }
}
