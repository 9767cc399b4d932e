//! The text of a running query, as SHOW QUERIES displays it.

use std::fmt;

use query::lexer::{Lexer, Token, TokenKind};

/// The width of the `sql` column.
const BYTES_MAX: usize = 2048;
/// Functions whose arguments may be keys or passwords.
const SECRET_FUNCTIONS: &[&str] =
    &["aes_decrypt", "aes_encrypt", "md5", "sha", "sha1", "sha2", "sm4_decrypt", "sm4_encrypt"];

/// The start of a query's text. It is redacted only when it is displayed, so starting a query costs one short copy.
pub(crate) struct QueryText(Box<str>);

impl QueryText {
    pub fn new(sql: &str) -> Self {
        Self(truncated(sql).into())
    }

    /// The text. If it calls a cipher or a hash function, every string is replaced by `?`, because a key can also
    /// reach the call through a subquery.
    pub fn redacted(&self) -> String {
        let text = |start: usize, end: usize| self.0.get(start..end).unwrap_or_default();
        let tokens = Lexer::new(&self.0).tokens();
        let is_secret_function = |token: &Token| {
            let name = text(token.start, token.end).trim_matches('`');
            SECRET_FUNCTIONS.iter().any(|function| function.eq_ignore_ascii_case(name))
        };
        if !tokens.iter().any(is_secret_function) {
            return self.0.to_string();
        }
        let (mut shown, mut copied) = (String::new(), 0);
        // A string that the truncation has cut is an illegal token.
        for token in tokens.iter().filter(|token| matches!(token.kind, TokenKind::Text | TokenKind::Illegal))
        {
            shown.extend([text(copied, token.start), "?"]);
            copied = token.end;
        }
        shown + text(copied, self.0.len())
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
