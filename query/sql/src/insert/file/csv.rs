//! Turns the lines of a CSV file into rows of SQL literals.
//!
//! No text of the file can change the statement: a field becomes a number, NULL, TRUE, FALSE, or a string in which every
//! quote, backslash and line break is escaped.

use model::{Code, Error, Result};

/// As long as a statement may be by default. It bounds memory when a quote is never closed.
const ROW_BYTES_MAX: usize = 1 << 20;
/// The rows of one statement. It is divided further if the server's limit is lower.
const CHUNK_BYTES: usize = 256 << 10;

/// One row of the file.
#[derive(Debug)]
pub struct Row {
    /// The line on which it begins.
    pub(super) line: u32,
    /// `(value,..)`, without a line break.
    pub(super) sql: String,
}

#[derive(Clone, Copy, Debug)]
enum State {
    Unquoted,
    Quoted(char),
    /// After a backslash in single quotes.
    Escaped,
    /// After a quote that ends the field, unless it is doubled.
    AfterQuote(char),
    /// Between a quoted field and its comma.
    Closed,
}

/// Takes the text of a file piece by piece, and collects its rows in chunks.
#[derive(Debug)]
pub struct RowParser {
    path: String,
    /// The line of the next character. Lines end with LF, CRLF or CR.
    line: u32,
    is_after_cr: bool,
    row_line: u32,
    state: State,
    /// The row's values so far.
    values: String,
    /// The current field, if it has no quotes.
    unquoted: String,
    chunk: Vec<Row>,
    chunk_bytes: usize,
}

impl RowParser {
    /// `path` is for errors.
    #[must_use]
    pub fn new(path: &str) -> Self {
        Self {
            path: path.to_owned(),
            line: 1,
            is_after_cr: false,
            row_line: 1,
            state: State::Unquoted,
            values: String::new(),
            unquoted: String::new(),
            chunk: Vec::new(),
            chunk_bytes: 0,
        }
    }

    /// Takes the next piece of the file. Returns the rows so far once they fill a statement.
    ///
    /// # Errors
    /// [`Code::InsertSyntax`] for a malformed or overlong row.
    pub fn read(&mut self, text: &str) -> Result<Option<Vec<Row>>> {
        for c in text.chars() {
            let Some(row) = self.push(c)? else { continue };
            self.chunk_bytes += row.sql.len() + 1;
            self.chunk.push(row);
        }
        if self.chunk_bytes < CHUNK_BYTES {
            return Ok(None);
        }
        self.chunk_bytes = 0;
        Ok(Some(std::mem::take(&mut self.chunk)))
    }

    /// Returns the row that `c` ends.
    fn push(&mut self, c: char) -> Result<Option<Row>> {
        if self.values.len() + self.unquoted.len() > ROW_BYTES_MAX {
            return Err(
                self.malformed("the row is longer than 1 MiB", "check for a quote that is not closed")
            );
        }
        if c == '\r' || (c == '\n' && !self.is_after_cr) {
            self.line = self.line.saturating_add(1);
        }
        self.is_after_cr = c == '\r';
        match (self.state, c) {
            (State::Quoted(quote), _) if c == quote => self.state = State::AfterQuote(quote),
            (State::Quoted('\''), '\\') => self.state = State::Escaped,
            (State::Quoted(_), _) => push_escaped(&mut self.values, c),
            (State::Escaped, _) => {
                if c.is_ascii_graphic() {
                    self.values.extend(['\\', c]);
                } else {
                    push_escaped(&mut self.values, c);
                }
                self.state = State::Quoted('\'');
            }
            (State::AfterQuote(quote), _) if c == quote => {
                push_escaped(&mut self.values, c);
                self.state = State::Quoted(quote);
            }
            (_, ',') => {
                self.end_field();
                self.values.push(',');
            }
            (_, '\n' | '\r') => return Ok(self.end_row()),
            (State::AfterQuote(_) | State::Closed, ' ' | '\t') => self.state = State::Closed,
            (State::AfterQuote(_) | State::Closed, _) => {
                let hint = "separate values with commas, and double a quote inside a string";
                return Err(self.malformed("text after a closing quote", hint));
            }
            (State::Unquoted, ' ' | '\t') if self.unquoted.is_empty() => {}
            (State::Unquoted, '\'' | '"') if self.unquoted.is_empty() => {
                self.values.push('\'');
                self.state = State::Quoted(c);
            }
            (State::Unquoted, _) => self.unquoted.push(c),
        }
        Ok(None)
    }

    /// Returns the remaining rows at the end of the file.
    ///
    /// # Errors
    /// [`Code::InsertSyntax`] if a quote is open.
    pub fn finish(&mut self) -> Result<Vec<Row>> {
        if matches!(self.state, State::Quoted(_) | State::Escaped) {
            return Err(self.malformed("a quote is not closed", "double a quote inside a string"));
        }
        let last = self.end_row();
        self.chunk.extend(last);
        Ok(std::mem::take(&mut self.chunk))
    }

    /// Names the line of the next character.
    #[must_use]
    pub fn at_current_line(&self, error: Error) -> Error {
        error.about(format_args!("file={} line={}", self.path, self.line))
    }

    fn malformed(&self, problem: &str, hint: &str) -> Error {
        Error::text(Code::InsertSyntax, format!("{problem}: file={} line={}", self.path, self.row_line))
            .hint(hint)
    }

    fn end_field(&mut self) {
        let text = self.unquoted.trim_end_matches([' ', '\t']);
        if !matches!(self.state, State::Unquoted) {
            self.values.push('\'');
        } else if text.is_empty() {
            self.values.push_str("NULL");
        } else if is_bare_literal(text) {
            self.values.push_str(text);
        } else {
            self.values.push('\'');
            text.chars().for_each(|c| push_escaped(&mut self.values, c));
            self.values.push('\'');
        }
        self.unquoted.clear();
        self.state = State::Unquoted;
    }

    /// `None` for an empty line.
    fn end_row(&mut self) -> Option<Row> {
        let line = std::mem::replace(&mut self.row_line, self.line);
        if self.values.is_empty() && self.unquoted.is_empty() {
            return None;
        }
        self.end_field();
        let sql = format!("({})", self.values);
        self.values.clear();
        Some(Row { line, sql })
    }
}

fn is_bare_literal(text: &str) -> bool {
    text.parse::<f64>().is_ok_and(f64::is_finite)
        || ["null", "true", "false"].iter().any(|word| text.eq_ignore_ascii_case(word))
}

fn push_escaped(sql: &mut String, c: char) {
    match c {
        '\n' => sql.push_str("\\n"),
        '\r' => sql.push_str("\\r"),
        '\'' | '\\' => sql.extend(['\\', c]),
        _ => sql.push(c),
    }
}
