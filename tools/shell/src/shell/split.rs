//! Where one statement ends and the next begins, and the SQL mode of each.

use model::limits::STATEMENT_BYTES_MAX;
use model::{Place, SqlDialect};
use sql::lexer::{Lexer, is_blank};
use sql::parser::{ParseOptions, parse_with};
use tool_common::text_reader::Position;

use super::quoting::Quoting;

/// A statement without its terminator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Statement {
    pub(super) text: String,
    /// Where it begins in the script.
    pub(super) place: Place,
    /// Ended with `\G`: print one value a line.
    pub(super) vertical: bool,
    /// The SQL mode that the script has chosen before it.
    pub(super) dialect: SqlDialect,
}

/// The statements of a script; the last needs no terminator. Empty ones are left out.
pub(super) fn statements(script: &str, dialect: SqlDialect) -> Vec<Statement> {
    let mut splitter = Splitter::new(dialect);
    let mut found = splitter.add(script);
    found.extend(splitter.rest());
    found
}

/// Whether the text's last statement has its terminator, or there is none.
pub(super) fn is_complete(text: &str, dialect: SqlDialect) -> bool {
    let mut splitter = Splitter::new(dialect);
    splitter.add(text);
    splitter.rest().is_none()
}

/// The statement's first token, after any comments.
pub(super) fn first_word(statement: &str) -> &str {
    let token = Lexer::new(statement).next_token();
    statement.get(token.start..token.end).unwrap_or_default()
}

/// The SQL mode after a statement. Statements are split before the earlier ones have run, so SET is recognized here.
fn dialect_after(statement: &str, dialect: SqlDialect) -> SqlDialect {
    if first_word(statement).eq_ignore_ascii_case("set")
        && let Ok(sql::ast::Statement::SetDialect(new)) =
            parse_with(statement, &ParseOptions { dialect, ..ParseOptions::default() })
    {
        return new;
    }
    dialect
}

fn is_word_char(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

/// Splits a script that arrives in chunks, which may end anywhere. Looks at each character once.
#[derive(Debug, Default)]
pub(super) struct Splitter {
    /// The unfinished statement, without the blanks and comments before it.
    pending: String,
    start: Position,
    position: Position,
    state: State,
    /// The current line has more than blanks so far.
    mid_line: bool,
    quoting: Quoting,
    /// The length of the word at the end of `pending`. Only standard mode counts it.
    word_bytes: usize,
}

#[derive(Clone, Copy, Debug, Default)]
enum State {
    #[default]
    Code,
    /// After the first character of what may become `--`, `/*` or `\G`.
    After(char),
    /// After `--` in a `subscribe` statement, where a letter makes it an option.
    OptionOrComment,
    Quoted(Quote),
    /// After a backslash within these quotes.
    Escaped(Quote),
    /// After a closing quote, which may be the first of a doubled one.
    Closed(Quote),
    /// After the `$` at this offset of the statement, which may begin `$tag$`.
    DollarTag(usize),
    /// After the `$tag$` at these offsets of the statement.
    DollarQuoted {
        start: usize,
        end: usize,
    },
    /// `kept` if it is sent as a part of the statement.
    LineComment {
        kept: bool,
    },
    /// `leading` if it comes before the statement.
    BlockComment {
        leading: bool,
        /// The comments around it.
        depth: usize,
        /// The last character, unless it completed `/*` or `*/`.
        last: Option<char>,
    },
}

#[derive(Clone, Copy, Debug)]
struct Quote {
    mark: char,
    has_escapes: bool,
}

impl Splitter {
    /// For a script that begins in the SQL mode `dialect`.
    pub(super) fn new(dialect: SqlDialect) -> Self {
        Self { quoting: Quoting::new(dialect), ..Self::default() }
    }

    /// Returns the statements that end in `chunk`.
    pub(super) fn add(&mut self, chunk: &str) -> Vec<Statement> {
        let mut found = Vec::new();
        for c in chunk.chars() {
            self.state = self.step(c, &mut found);
            self.position.advance(c);
            self.mid_line = !matches!(c, '\n' | '\r') && (self.mid_line || !is_blank(c));
        }
        found
    }

    /// Where the unfinished statement begins, if it is already longer than any server accepts.
    pub(super) fn overlong(&self) -> Option<Place> {
        (self.pending.len() > STATEMENT_BYTES_MAX).then_some(self.start.place)
    }

    /// What has no terminator at the end of the script. An unclosed quote or comment is left for the server to report.
    pub(super) fn rest(&mut self) -> Option<Statement> {
        self.take(false)
    }

    fn take(&mut self, vertical: bool) -> Option<Statement> {
        let mut text = std::mem::take(&mut self.pending);
        text.truncate(text.trim_end_matches(is_blank).len());
        let dialect = self.quoting.dialect;
        self.quoting = Quoting::new(dialect_after(&text, dialect));
        (!text.is_empty()).then_some(Statement { text, place: self.start.place, vertical, dialect })
    }

    fn step(&mut self, c: char, found: &mut Vec<Statement>) -> State {
        let next = match (self.state, c) {
            (State::Quoted(quote), _) if c == quote.mark => State::Closed(quote),
            (State::Quoted(quote), '\\') if quote.has_escapes => State::Escaped(quote),
            (State::Quoted(quote) | State::Escaped(quote), _) => State::Quoted(quote),
            (State::Closed(quote), _) if c == quote.mark => State::Quoted(quote),
            (State::DollarTag(start), '$') => State::DollarQuoted { start, end: self.pending.len() + 1 },
            (State::DollarTag(_), _) if is_word_char(c) => self.state,
            (State::DollarQuoted { start, end }, '$') if self.repeats_tag(start, end) => State::Code,
            (State::DollarQuoted { .. }, _) => self.state,
            (State::LineComment { .. } | State::OptionOrComment, '\n' | '\r') => return self.code(c, found),
            (State::LineComment { kept: false }, _) => return self.state,
            (State::OptionOrComment, 'a'..='z' | 'A'..='Z') => State::Code,
            (State::LineComment { .. } | State::OptionOrComment, _) => State::LineComment { kept: true },
            (State::BlockComment { leading: true, depth: 0, last: Some('*') }, '/') => {
                self.pending.clear();
                return State::Code;
            }
            (State::BlockComment { depth: 0, last: Some('*'), .. }, '/') => State::Code,
            (State::BlockComment { leading, depth, last: Some('*') }, '/') => {
                State::BlockComment { leading, depth: depth - 1, last: None }
            }
            (State::BlockComment { leading, depth, last: Some('/') }, '*')
                if self.nests_comments(leading) =>
            {
                State::BlockComment { leading, depth: depth + 1, last: None }
            }
            (State::BlockComment { leading, depth, .. }, _) => {
                State::BlockComment { leading, depth, last: Some(c) }
            }
            (State::After('-'), '-') if self.pending == "-" => {
                self.pending.clear();
                return State::LineComment { kept: false };
            }
            (State::After('-'), '-') if self.is_subscribe() => State::OptionOrComment,
            (State::After('-'), '-') => State::LineComment { kept: true },
            (State::After('/'), '*') => {
                State::BlockComment { leading: self.pending == "/", depth: 0, last: None }
            }
            (State::After('\\'), 'G') => {
                self.pending.pop();
                found.extend(self.take(true));
                return State::Code;
            }
            (State::Code | State::After(_) | State::Closed(_) | State::DollarTag(_), _) => {
                return self.code(c, found);
            }
        };
        self.pending.push(c);
        next
    }

    /// Takes a character outside quotes and comments.
    fn code(&mut self, c: char, found: &mut Vec<Statement>) -> State {
        /// DOS tools end a file with it.
        const CTRL_Z: char = '\x1a';
        let between = self.pending.is_empty();
        let is_in_word = self.quoting.dialect == SqlDialect::Standard
            && (is_word_char(c) || (c == '$' && self.word_bytes > 0));
        let word = self.pending.get(self.pending.len().saturating_sub(self.word_bytes)..).unwrap_or_default();
        if !is_in_word && !word.is_empty() {
            self.quoting.add_word(word);
        }
        self.word_bytes = if is_in_word { self.word_bytes + c.len_utf8() } else { 0 };
        let is_standard_query = self.quoting.is_standard_query();
        let next = match c {
            ';' => {
                found.extend(self.take(false));
                return State::Code;
            }
            // Not in the middle of a line of SQL, where a stray `#` would silently cut off a condition.
            // In a standard query it is an operator.
            '#' if between || !(self.mid_line || is_standard_query) => {
                return State::LineComment { kept: false };
            }
            _ if between && (is_blank(c) || c == CTRL_Z) => return State::Code,
            '\'' | '"' | '`' => {
                State::Quoted(Quote { mark: c, has_escapes: self.quoting.has_escapes(c, word) })
            }
            '$' if is_standard_query && !is_in_word => State::DollarTag(self.pending.len()),
            '-' | '/' | '\\' => State::After(c),
            _ => State::Code,
        };
        if between {
            self.start = self.position;
        }
        self.pending.push(c);
        next
    }

    /// Whether a `$` now would complete the same `$tag$` as that at `start..end`.
    fn repeats_tag(&self, start: usize, end: usize) -> bool {
        let (tag, content) = (self.pending.get(start..end - 1), self.pending.get(end..));
        tag.zip(content).is_some_and(|(tag, content)| content.ends_with(tag))
    }

    fn nests_comments(&self, leading: bool) -> bool {
        self.quoting.is_standard_query() || (leading && self.quoting.dialect == SqlDialect::Standard)
    }

    fn is_subscribe(&self) -> bool {
        self.pending.get(.."subscribe".len()).is_some_and(|word| word.eq_ignore_ascii_case("subscribe"))
    }
}

#[cfg(test)]
mod tests;
