//! Turns the lines of a CSV file into rows of SQL literals.
//!
//! No text of the file can change the statement: a field becomes a number, NULL, TRUE, FALSE, or a string in which every
//! quote, backslash and line break is escaped.

use model::{Code, Error, Result};
use text::csv::{Dialect, Quoting, Record, Splitter, Stop};

use crate::insert::scan::EMPTY_FIELD;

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

/// Takes the text of a file piece by piece, and collects its rows in chunks.
#[derive(Debug)]
pub struct RowParser {
    path: String,
    /// The line of the next character. Lines end with LF, CRLF or CR.
    line: u32,
    is_after_cr: bool,
    row_line: u32,
    splitter: Splitter,
    chunk: Vec<Row>,
    chunk_bytes: usize,
}

impl RowParser {
    /// `path` is for errors.
    #[must_use]
    pub fn new(path: &str) -> Self {
        let dialect = Dialect { delimiter: b',', quote: b'"', is_padded: true };
        Self {
            path: path.to_owned(),
            line: 1,
            is_after_cr: false,
            row_line: 1,
            splitter: Splitter::new(dialect, Quoting::Sql, usize::MAX),
            chunk: Vec::new(),
            chunk_bytes: 0,
        }
    }

    /// Takes the next piece of the file. Returns the rows so far once they fill a statement.
    ///
    /// # Errors
    /// [`Code::InsertSyntax`] for a malformed or overlong row.
    pub fn read(&mut self, text: &str) -> Result<Option<Vec<Row>>> {
        let mut rest = text.as_bytes();
        while !rest.is_empty() {
            let before = rest;
            let stop = self.splitter.split(&mut rest);
            self.count_lines(before.split_at(before.len() - rest.len()).0);
            match stop {
                Stop::RecordEnd => self.end_row()?,
                Stop::TextAfterQuote => {
                    let hint = "separate values with commas, and double a quote inside a string";
                    return Err(self.malformed("text after a closing quote", hint));
                }
                Stop::InputEnd => {
                    // Each complete field stands for its comma.
                    let record = self.splitter.record();
                    self.check_length(record.text.len() + record.fields.len())?;
                }
            }
        }
        if self.chunk_bytes < CHUNK_BYTES {
            return Ok(None);
        }
        self.chunk_bytes = 0;
        Ok(Some(std::mem::take(&mut self.chunk)))
    }

    /// Returns the remaining rows at the end of the file.
    ///
    /// # Errors
    /// [`Code::InsertSyntax`] if a quote is open, or the last row is overlong.
    pub fn finish(&mut self) -> Result<Vec<Row>> {
        if !self.splitter.finish() {
            return Err(self.malformed("a quote is not closed", "double a quote inside a string"));
        }
        self.end_row()?;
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

    fn check_length(&self, row_bytes: usize) -> Result<()> {
        if row_bytes > ROW_BYTES_MAX {
            return Err(
                self.malformed("the row is longer than 1 MiB", "check for a quote that is not closed")
            );
        }
        Ok(())
    }

    fn count_lines(&mut self, bytes: &[u8]) {
        for &byte in bytes {
            if byte == b'\r' || (byte == b'\n' && !self.is_after_cr) {
                self.line = self.line.saturating_add(1);
            }
            self.is_after_cr = byte == b'\r';
        }
    }

    /// Adds the splitter's record to the chunk, unless it is an empty line.
    fn end_row(&mut self) -> Result<()> {
        let record = self.splitter.record();
        if !matches!(record.fields.as_slice(), [only] if only.range.is_empty() && only.quote.is_none()) {
            let sql = self.literals(record)?;
            self.chunk_bytes += sql.len() + 1;
            self.chunk.push(Row { line: self.row_line, sql });
        }
        self.row_line = self.line;
        self.splitter.clear();
        Ok(())
    }

    /// `(value,..)`. The last value counts towards the limit without its escapes.
    fn literals(&self, record: &Record) -> Result<String> {
        let text = str::from_utf8(&record.text).map_err(Error::internal)?;
        let mut sql = String::with_capacity(text.len() + ",''".len() * record.fields.len() + 1);
        for field in &record.fields {
            let value = text.get(field.range.clone());
            let value = value.ok_or_else(|| Error::internal("a field of the file is not UTF-8"))?;
            self.check_length(sql.len() + value.len())?;
            sql.push(if sql.is_empty() { '(' } else { ',' });
            match (field.quote, value) {
                (None, "") => sql.push_str("NULL"),
                (Some(b'"'), "") => sql.push_str(EMPTY_FIELD),
                (None, _) if is_bare_literal(value) => sql.push_str(value),
                (quote, _) => push_string(&mut sql, value, quote == Some(b'\'')),
            }
        }
        sql.push(')');
        Ok(sql)
    }
}

/// With `has_escapes`, the backslashes of `value` already are those of an SQL string.
fn push_string(sql: &mut String, value: &str, has_escapes: bool) {
    sql.push('\'');
    let mut chars = value.chars();
    while let Some(c) = chars.next() {
        let escaped = if has_escapes && c == '\\' { chars.next() } else { None };
        match escaped {
            Some(next) if next.is_ascii_graphic() => sql.extend(['\\', next]),
            _ => push_escaped(sql, escaped.unwrap_or(c)),
        }
    }
    sql.push('\'');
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Each row as `line (values)`.
    fn rows<'a>(pieces: impl IntoIterator<Item = &'a str>) -> Result<Vec<String>> {
        let (mut parser, mut rows) = (RowParser::new("f"), Vec::<Row>::new());
        for piece in pieces {
            rows.extend(parser.read(piece)?.unwrap_or_default());
        }
        rows.extend(parser.finish()?);
        Ok(rows.iter().map(|row| format!("{} {}", row.line, row.sql)).collect())
    }

    #[test]
    fn fields_become_literals_wherever_a_piece_ends() {
        let text = "1, true ,,'', it's\r\n \r\n'a''\\'\\t\\\n', \"ä\\\"\"\"\r2";
        let expected = [r"1 (1,true,NULL,'','it\'s')", r#"3 ('a\'\'\t\n','ä\\"')"#, "5 (2)"];
        assert_eq!(rows([text]).unwrap(), expected);
        assert_eq!(rows(text.split_inclusive(|_| true)).unwrap(), expected);
    }

    #[test]
    fn an_empty_csv_string_is_marked() {
        assert_eq!(rows(["1,\"\",''"]).unwrap(), [format!("1 (1,{EMPTY_FIELD},'')")]);
    }

    #[test]
    fn padding_and_the_escapes_of_the_last_value_do_not_count_towards_the_limit() {
        let padded = format!("1{},", " ".repeat(99_999)).repeat(20);
        assert_eq!(rows([padded.as_str(), "2"]).unwrap(), [format!("1 ({}2)", "1,".repeat(20))]);
        let backslashes = "\\".repeat(ROW_BYTES_MAX);
        assert_eq!(rows([backslashes.as_str(), "\n"]).unwrap(), [format!("1 ('{}')", backslashes.repeat(2))]);
    }

    #[test]
    fn a_malformed_row_is_named_by_its_first_line() {
        let (endless, nulls) =
            (format!("1\n'{}", "a\n".repeat(600_000)), format!("1\n{}", ",".repeat(300_000)));
        for (text, problem) in [
            ("1\n'a\nb'c", "text after a closing quote"),
            ("1\n'a\n", "a quote is not closed"),
            (endless.as_str(), "the row is longer than 1 MiB"),
            (nulls.as_str(), "the row is longer than 1 MiB"),
        ] {
            let error = rows([text]).unwrap_err().to_string();
            assert!(error.contains(&format!("{problem}: file=f line=2")), "{error}");
        }
    }
}
