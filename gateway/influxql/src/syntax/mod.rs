//! InfluxQL text to syntax trees, as InfluxDB 1 reads it. The nodes of a SELECT have `Display`, which writes InfluxQL.

pub mod ast;
mod display;
mod duration;
mod expression;
mod lexer;
mod parameters;
mod parser;
mod refusal;
mod select;
mod statement;

use model::{Code, Error, Result};

pub use self::parameters::Parameters;
use self::parser::Parser;

/// The most bytes of a query. Its parameters may have as many, and so may all uses of them together.
pub const TEXT_BYTES_MAX: usize = 1 << 20;

/// Reads the statements of a request, without the empty ones. Time and memory are proportional to the text.
///
/// # Errors
/// The message starts with `error parsing query: `, and ends with the place.
pub fn parse(text: &str, parameters: &Parameters) -> Result<Vec<ast::Statement>> {
    if text.len() > TEXT_BYTES_MAX {
        let message = format!("error parsing query: the query is longer than {TEXT_BYTES_MAX} bytes");
        return Err(Error::text(Code::SqlTooLong, message).hint("split it into several requests"));
    }
    Parser::new(text, parameters).statements()
}

#[cfg(test)]
mod tests;
