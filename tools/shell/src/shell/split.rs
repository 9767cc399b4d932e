//! Where one statement ends and the next begins, and the SQL mode of each.

use model::limits::STATEMENT_BYTES_MAX;
use model::{Place, SqlDialect};
use sql::lexer::{Lexer, is_blank, leading_comment};
use sql::parser::{ParseOptions, parse_with};
use tool_common::text_reader::Position;

use super::quoting::Quoting;

/// DOS tools end a file with it.
const CTRL_Z: char = '\x1a';
/// An unfinished token that is longer is read again only when a chunk may end it.
const LONG_TOKEN_BYTES: usize = 4 << 10;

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

/// Splits a script that arrives in chunks, which may end anywhere.
///
/// The server's lexers find the tokens and comments. The shell adds `\G`, `#` comments and the options of `subscribe`.
#[derive(Debug, Default)]
pub(super) struct Splitter {
    /// The unfinished statement, without the blanks and comments before it.
    pending: String,
    /// The piece after `pending`, which the next chunk may continue.
    unread: String,
    start: Position,
    /// Of `unread`.
    position: Position,
    /// The current line has more than blanks so far.
    mid_line: bool,
    quoting: Quoting,
}

/// What a piece of the script means for its statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Piece {
    Token,
    /// A blank or a comment. It is sent only within a statement.
    Filler,
    /// Never sent.
    Ignored,
    Terminator {
        vertical: bool,
    },
}

impl Splitter {
    /// For a script that begins in the SQL mode `dialect`.
    pub(super) fn new(dialect: SqlDialect) -> Self {
        Self { quoting: Quoting::new(dialect), ..Self::default() }
    }

    /// Returns the statements that end in `chunk`.
    pub(super) fn add(&mut self, chunk: &str) -> Vec<Statement> {
        let probe = abridged(&self.unread).map(|start| start + chunk);
        self.unread.push_str(chunk);
        let is_one_piece = |text: String| self.first_piece(&text).is_some_and(|(_, end)| end == text.len());
        if probe.is_some_and(is_one_piece) { Vec::new() } else { self.read(false) }
    }

    /// Where the unfinished statement begins, if it is already longer than any server accepts.
    pub(super) fn overlong(&self) -> Option<Place> {
        let start = if self.pending.is_empty() { self.position } else { self.start };
        (self.pending.len() + self.unread.len() > STATEMENT_BYTES_MAX).then_some(start.place)
    }

    /// What has no terminator at the end of the script. An unclosed quote or comment is left for the server to report.
    pub(super) fn rest(&mut self) -> Option<Statement> {
        self.read(true);
        self.take(false)
    }

    fn take(&mut self, vertical: bool) -> Option<Statement> {
        let mut text = std::mem::take(&mut self.pending);
        text.truncate(text.trim_end_matches(is_blank).len());
        let dialect = self.quoting.dialect;
        self.quoting = Quoting::new(dialect_after(&text, dialect));
        (!text.is_empty()).then_some(Statement { text, place: self.start.place, vertical, dialect })
    }

    /// Reads `unread`. Its last piece stays, unless that is a terminator or the script ends with it.
    fn read(&mut self, is_last: bool) -> Vec<Statement> {
        let (unread, mut found) = (std::mem::take(&mut self.unread), Vec::new());
        let mut rest = unread.as_str();
        while let Some((piece, length)) = self.first_piece(rest) {
            let (text, after) = rest.split_at(length);
            if let Piece::Terminator { vertical } = piece {
                found.extend(self.take(vertical));
            } else if after.is_empty() && !is_last {
                break;
            } else if piece == Piece::Token || (piece == Piece::Filler && !self.pending.is_empty()) {
                self.push(text);
            }
            for c in text.chars() {
                self.position.advance(c);
                self.mid_line = !matches!(c, '\n' | '\r') && (self.mid_line || !is_blank(c));
            }
            rest = after;
        }
        // A line comment that is not sent may have any length, so only the fact that it has begun is kept.
        let is_unsent = rest.starts_with('#') || (self.pending.is_empty() && rest.starts_with("--"));
        self.unread.push_str(if is_unsent { "#" } else { rest });
        found
    }

    /// The piece that `text` begins with, and its length.
    fn first_piece(&self, text: &str) -> Option<(Piece, usize)> {
        let first = text.chars().next()?;
        let (between, is_standard_query) = (self.pending.is_empty(), self.quoting.is_standard_query());
        let nests = is_standard_query || (between && self.quoting.dialect == SqlDialect::Standard);
        Some(match text.as_bytes() {
            [b';', ..] => (Piece::Terminator { vertical: false }, 1),
            [b'\\', b'G', ..] => (Piece::Terminator { vertical: true }, 2),
            // Not in the middle of a line of SQL, where a stray `#` would silently cut off a condition.
            // In a standard query it is an operator.
            [b'#', ..] if between || !(self.mid_line || is_standard_query) => {
                (Piece::Ignored, text.find(['\n', '\r']).unwrap_or(text.len()))
            }
            [b'-', b'-', letter, ..] if letter.is_ascii_alphabetic() && self.is_subscribe() => {
                (Piece::Token, 2)
            }
            _ if is_blank(first) || first == CTRL_Z => (Piece::Filler, first.len_utf8()),
            bytes => match leading_comment(bytes, nests) {
                Some(comment) => {
                    (if comment.is_closed { Piece::Filler } else { Piece::Token }, comment.length)
                }
                None => (Piece::Token, self.quoting.token_length(text)),
            },
        })
    }

    /// Adds a piece to the statement.
    fn push(&mut self, text: &str) {
        if self.pending.is_empty() {
            self.start = self.position;
        }
        let is_word = text.starts_with(|c: char| c.is_alphanumeric() || c == '_');
        if is_word && self.quoting.dialect == SqlDialect::Standard {
            self.quoting.add_word(text);
        }
        self.pending.push_str(text);
    }

    fn is_subscribe(&self) -> bool {
        self.pending.get(.."subscribe".len()).is_some_and(|word| word.eq_ignore_ascii_case("subscribe"))
    }
}

/// A short stand-in for a long `piece`: its opening mark and its last bytes. Whatever follows, the piece ends no earlier
/// than the stand-in. To read the whole piece again for each chunk would take quadratic time.
fn abridged(piece: &str) -> Option<String> {
    if piece.len() <= LONG_TOKEN_BYTES {
        return None;
    }
    let bytes = piece.as_bytes();
    let mark_bytes = match bytes {
        [b'/', b'*', ..] | [b'-', b'-', ..] => 2,
        [b'$', rest @ ..] => rest.iter().position(|byte| *byte == b'$')? + 2,
        // The longest prefix of a quote is `U&`.
        _ => match bytes.iter().take(3).position(|byte| matches!(byte, b'\'' | b'"' | b'`')) {
            Some(quote) => quote + 1,
            // A word or a number.
            None => return Some("_".to_owned()),
        },
    };
    // The tail does not begin within an escape or a closing mark. A `$tag$` consists of plain bytes, so it needs room.
    let last = piece.len() - if piece.starts_with('$') { mark_bytes } else { 1 };
    let is_plain = |at: &usize| {
        piece.is_char_boundary(*at)
            && !matches!(bytes.get(*at), Some(b'\'' | b'"' | b'`' | b'\\' | b'*' | b'/'))
    };
    let tail = (mark_bytes..=last).rfind(is_plain)?;
    Some(format!("{} {}", piece.get(..mark_bytes)?, piece.get(tail..)?))
}

#[cfg(test)]
mod tests;
