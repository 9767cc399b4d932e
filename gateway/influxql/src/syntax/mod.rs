//! InfluxQL text to syntax trees, as InfluxDB 1 reads it. The nodes of a SELECT and of a continuous query have `Display`, which writes InfluxQL.

pub mod ast;
mod continuous;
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

pub use self::display::Name;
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

/// An estimate of the memory that parsing a query or its parameters takes. A text that is too long is never parsed.
pub fn tree_bytes(text: &str) -> usize {
    const TOKEN_BYTES: usize = 96;
    if text.len() > TEXT_BYTES_MAX {
        return 0;
    }
    let is_word = |byte: &u8| byte.is_ascii_alphanumeric() || *byte == b'_' || !byte.is_ascii();
    let tokens = text.as_bytes().chunk_by(|a, b| b.is_ascii_whitespace() || (is_word(a) && is_word(b)));
    2 * text.len() + TOKEN_BYTES * tokens.count()
}

#[cfg(test)]
mod tests;
