//! The text of a running query, as SHOW QUERIES displays it.

use std::fmt;

use model::SqlDialect;
use model::secret_text::has_word;
use query::lexer::{Lexer, Token, TokenKind};

/// The width of the `sql` column.
const BYTES_MAX: usize = 2048;
/// Functions whose arguments may be keys or passwords.
const SECRET_FUNCTIONS: &[&str] =
    &["aes_decrypt", "aes_encrypt", "md5", "sha", "sha1", "sha2", "sm4_decrypt", "sm4_encrypt"];
/// Those that only standard SQL has.
const STANDARD_SECRET_FUNCTIONS: &[&str] = &["digest", "sha224", "sha256", "sha384", "sha512"];

/// Whether `sql` names a cipher or a hash function of either SQL mode.
#[must_use]
pub fn calls_secret_function(sql: &str) -> bool {
    SECRET_FUNCTIONS.iter().chain(STANDARD_SECRET_FUNCTIONS).any(|name| has_word(sql, name))
}

/// The start of a query's text. It is redacted only when it is displayed, so starting a query costs one short copy.
pub(crate) struct QueryText {
    sql: Box<str>,
    dialect: SqlDialect,
}

impl QueryText {
    pub fn new(sql: &str, dialect: SqlDialect) -> Self {
        Self { sql: truncated(sql).into(), dialect }
    }

    /// The text. If it calls a cipher or a hash function, no string is shown, because a key can also reach the call
    /// through a subquery.
    pub fn redacted(&self) -> String {
        match self.dialect {
            SqlDialect::Tdengine => self.without_strings(),
            SqlDialect::Standard => self.up_to_first_string(),
        }
    }

    /// Standard SQL has several kinds of strings, but each has a `'` or a `$` before its content.
    fn up_to_first_string(&self) -> String {
        match self.sql.split_once(['\'', '$']) {
            Some((start, _)) if calls_secret_function(&self.sql) => format!("{start}? ..."),
            _ => self.sql.to_string(),
        }
    }

    fn without_strings(&self) -> String {
        let text = |start: usize, end: usize| self.sql.get(start..end).unwrap_or_default();
        let tokens = Lexer::new(&self.sql).tokens();
        let is_secret_function = |token: &Token| {
            let name = text(token.start, token.end).trim_matches('`');
            SECRET_FUNCTIONS.iter().any(|function| function.eq_ignore_ascii_case(name))
        };
        if !tokens.iter().any(is_secret_function) {
            return self.sql.to_string();
        }
        let (mut shown, mut copied) = (String::new(), 0);
        // A string that the truncation has cut is an illegal token.
        for token in tokens.iter().filter(|token| matches!(token.kind, TokenKind::Text | TokenKind::Illegal))
        {
            shown.extend([text(copied, token.start), "?"]);
            copied = token.end;
        }
        shown + text(copied, self.sql.len())
    }
}

impl fmt::Debug for QueryText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.redacted())
    }
}

fn truncated(sql: &str) -> &str {
    (0..=sql.len().min(BYTES_MAX)).rev().find_map(|end| sql.get(..end)).unwrap_or_default()
}
