//! Which of the server's lexers applies at the current point of a statement.
//!
//! In standard mode only queries have `E'..'`, `$$..$$` and nested comments, so the rules depend on the words that
//! have been read so far.

use model::SqlDialect;
use sql::lexer::Lexer;
use sql::parser::StandardLexer;

/// The quoting rules of one statement.
#[derive(Debug, Default)]
pub(super) struct Quoting {
    pub(super) dialect: SqlDialect,
    /// Its subqueries are in the dialect.
    is_delete: bool,
    is_standard_query: bool,
    previous: Word,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Word {
    #[default]
    None,
    As,
    Other,
}

impl Quoting {
    pub(super) fn new(dialect: SqlDialect) -> Self {
        Self { dialect, ..Self::default() }
    }

    /// Takes the next word outside quotes and comments. Only standard mode needs them.
    pub(super) fn add_word(&mut self, word: &str) {
        let is = |keyword: &str| word.eq_ignore_ascii_case(keyword);
        let is_first = self.previous == Word::None;
        self.is_delete |= is_first && is("delete");
        let begins_query = is("select")
            || (is_first && is("explain"))
            || (self.previous != Word::Other && (is("with") || is("values")));
        self.is_standard_query |= begins_query && !self.is_delete;
        self.previous = if is("as") { Word::As } else { Word::Other };
    }

    /// Whether a standard query has begun, which has `$$..$$` strings and nested comments.
    pub(super) fn is_standard_query(&self) -> bool {
        self.is_standard_query
    }

    /// The length of the token that `text` begins with. An unclosed quote reaches to its end.
    pub(super) fn token_length(&self, text: &str) -> usize {
        if self.is_standard_query {
            StandardLexer::new(text, 0).next().map_or(text.len(), |token| token.end)
        } else {
            Lexer::in_dialect(text, self.dialect).next_token().end
        }
    }
}
