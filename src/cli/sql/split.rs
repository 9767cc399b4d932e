//! Where one statement ends and the next begins. Nothing else of SQL is known here.

use model::Place;
use model::limits::STATEMENT_BYTES_MAX;
use query::lexer::{Lexer, is_blank};

use crate::text_reader::Position;

/// A statement without its terminator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Statement {
    pub(super) text: String,
    /// Where it begins in the script.
    pub(super) place: Place,
    /// Ended with `\G`: print one value a line.
    pub(super) vertical: bool,
}

/// The statements of a script; the last needs no terminator. Empty ones are left out.
pub(super) fn statements(script: &str) -> Vec<Statement> {
    let mut splitter = Splitter::default();
    let mut found = splitter.add(script);
    found.extend(splitter.rest());
    found
}

/// Whether the text's last statement has its terminator, or there is none.
pub(super) fn is_complete(text: &str) -> bool {
    let mut splitter = Splitter::default();
    splitter.add(text);
    splitter.rest().is_none()
}

/// The statement's first token, after any comments.
pub(super) fn first_word(statement: &str) -> &str {
    let token = Lexer::new(statement).next_token();
    statement.get(token.start..token.end).unwrap_or_default()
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
}

#[derive(Clone, Copy, Debug, Default)]
enum State {
    #[default]
    Code,
    /// After the first character of what may become `--`, `/*` or `\G`.
    After(char),
    /// After `--` in a `subscribe` statement, where a letter makes it an option.
    OptionOrComment,
    Quoted(char),
    /// After a backslash within these quotes.
    Escaped(char),
    /// `kept` if it is sent as a part of the statement.
    LineComment {
        kept: bool,
    },
    /// `leading` if it comes before the statement.
    BlockComment {
        leading: bool,
        after_star: bool,
    },
}

impl Splitter {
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
        (!text.is_empty()).then_some(Statement { text, place: self.start.place, vertical })
    }

    fn step(&mut self, c: char, found: &mut Vec<Statement>) -> State {
        let next = match (self.state, c) {
            (State::Quoted(quote), _) if c == quote => State::Code,
            (State::Quoted(quote @ ('\'' | '"')), '\\') => State::Escaped(quote),
            (State::Quoted(quote) | State::Escaped(quote), _) => State::Quoted(quote),
            (State::LineComment { .. } | State::OptionOrComment, '\n' | '\r') => return self.code(c, found),
            (State::LineComment { kept: false }, _) => return self.state,
            (State::OptionOrComment, 'a'..='z' | 'A'..='Z') => State::Code,
            (State::LineComment { .. } | State::OptionOrComment, _) => State::LineComment { kept: true },
            (State::BlockComment { leading: true, after_star: true }, '/') => {
                self.pending.clear();
                return State::Code;
            }
            (State::BlockComment { after_star: true, .. }, '/') => State::Code,
            (State::BlockComment { leading, .. }, _) => State::BlockComment { leading, after_star: c == '*' },
            (State::After('-'), '-') if self.pending == "-" => {
                self.pending.clear();
                return State::LineComment { kept: false };
            }
            (State::After('-'), '-') if self.is_subscribe() => State::OptionOrComment,
            (State::After('-'), '-') => State::LineComment { kept: true },
            (State::After('/'), '*') => {
                State::BlockComment { leading: self.pending == "/", after_star: false }
            }
            (State::After('\\'), 'G') => {
                self.pending.pop();
                found.extend(self.take(true));
                return State::Code;
            }
            (State::Code | State::After(_), _) => return self.code(c, found),
        };
        self.pending.push(c);
        next
    }

    /// Takes a character outside quotes and comments.
    fn code(&mut self, c: char, found: &mut Vec<Statement>) -> State {
        /// DOS tools end a file with it.
        const CTRL_Z: char = '\x1a';
        let between = self.pending.is_empty();
        let next = match c {
            ';' => {
                found.extend(self.take(false));
                return State::Code;
            }
            // Not in the middle of a line of SQL, where a stray `#` would silently cut off a condition.
            '#' if between || !self.mid_line => return State::LineComment { kept: false },
            _ if between && (is_blank(c) || c == CTRL_Z) => return State::Code,
            '\'' | '"' | '`' => State::Quoted(c),
            '-' | '/' | '\\' => State::After(c),
            _ => State::Code,
        };
        if between {
            self.start = self.position;
        }
        self.pending.push(c);
        next
    }

    fn is_subscribe(&self) -> bool {
        self.pending.get(.."subscribe".len()).is_some_and(|word| word.eq_ignore_ascii_case("subscribe"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(script: &str) -> Vec<String> {
        statements(script).into_iter().map(|s| s.text).collect()
    }

    #[test]
    fn terminators_count_outside_of_quotes_and_comments_only() {
        assert_eq!(texts("a; b ;\n;c"), ["a", "b", "c"]);
        assert_eq!(
            texts("insert into t values ('a;b\\';', \";\"); x"),
            ["insert into t values ('a;b\\';', \";\")", "x"]
        );
        assert_eq!(texts("select `a;``b`; y"), ["select `a;``b`", "y"]);
        assert_eq!(texts("a -- no; really\n; b"), ["a -- no; really", "b"]);
        assert_eq!(texts("a /* ; */; b"), ["a /* ; */", "b"]);
        assert_eq!(texts("select ts - -1; b"), ["select ts - -1", "b"]);
        assert_eq!(texts("-- only\n/* comments */ ; "), Vec::<String>::new());
        assert_eq!(texts("größe; b"), ["größe", "b"]);
    }

    #[test]
    fn a_statement_knows_where_it_begins() {
        let script = "-- größe\n/* ; */ a\n;\n  b\\G; c /* never ends";
        let found = statements(script);
        let places: Vec<_> = found.iter().map(|s| (s.text.as_str(), s.place.line, s.place.column)).collect();
        assert_eq!(places, [("a", 2, 9), ("b", 4, 3), ("c /* never ends", 4, 8)]);
        // Character by character is the same.
        let mut splitter = Splitter::default();
        let mut lines: Vec<_> =
            script.split_inclusive(|_| true).flat_map(|line| splitter.add(line)).collect();
        assert_eq!(lines.len(), 2, "the last may go on");
        lines.extend(splitter.rest());
        assert_eq!(lines, found);
        assert_eq!(texts("/* never ends"), ["/* never ends"]);
    }

    #[test]
    fn backslash_g_asks_for_one_value_a_line() {
        let found = statements("select 1\\G select 2; select '\\G'\\G;");
        assert_eq!(found.iter().map(|s| s.vertical).collect::<Vec<_>>(), [true, false, true]);
        assert_eq!(found.len(), 3);
    }

    #[test]
    fn a_statement_goes_on_until_its_terminator() {
        assert!(is_complete("select 1;") && is_complete("") && is_complete("a; b\\G -- done"));
        assert!(!is_complete("select 1") && !is_complete("a; b") && !is_complete("select ';"));
    }

    #[test]
    fn a_long_option_of_subscribe_is_no_comment() {
        assert!(is_complete("subscribe t -g g --from earliest;"));
        assert!(is_complete("-- mine\nSubscribe t --from x; select 1;"));
        assert!(!is_complete("subscribe t -- all of it;"), "a comment all the same");
        assert!(!is_complete("select 1 --from;"));
    }

    #[test]
    fn i16_a_hash_begins_a_comment_only_before_a_line_or_statement() {
        assert_eq!(texts("#!it's;\na; # b;\rc\n  # d;\ne"), ["a", "c\n  \ne"]);
        assert_eq!(texts("a #1; b '\n# text'"), ["a #1", "b '\n# text'"]);
    }
}
