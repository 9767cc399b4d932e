//! Splits delimited text into records and fields. The text may arrive in chunks that end anywhere.
//!
//! The `csv` crate is not used because it accepts unbalanced quotes, and does not report whether a field was quoted (empty
//! text against NULL).

use std::ops::Range;

use memchr::{memchr2, memchr3};

/// How fields are separated and quoted. Neither byte is a line break.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Dialect {
    /// Separates fields.
    pub delimiter: u8,
    /// Encloses a field that has delimiters or line breaks.
    pub quote: u8,
    /// Whether blanks around a field are padding and not part of its value.
    pub is_padded: bool,
}

/// Where a quote may stand, and how it is written within quotes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quoting {
    /// RFC 4180: quotes enclose a whole field, and are doubled in it. In a field that begins otherwise they are text.
    Strict,
    /// As `Strict`, but blanks may follow the closing quote.
    Lenient,
    /// As `Lenient`, and a field may also be an SQL string in single quotes. Its backslash escapes stay in the value.
    Sql,
    /// PostgreSQL's COPY: any part of a field may be quoted.
    Postgres {
        /// Within quotes, it precedes a quote or itself. Usually it is the quote.
        escape: u8,
    },
}

/// Why [`Splitter::split`] has returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    /// It has consumed the CR or LF that ends the record. The LF of a CRLF is then a record with one empty field.
    RecordEnd,
    /// The next byte must not follow a closing quote. Splitting can go on, and takes it as part of the field.
    TextAfterQuote,
    /// It needs more input, or [`Splitter::finish`].
    InputEnd,
}

/// The fields of one record.
#[derive(Clone, Debug, Default)]
pub struct Record {
    /// The values without their quotes and padding, and maybe the delimiters. It is never longer than the input was.
    pub text: Vec<u8>,
    /// The fields that are complete.
    pub fields: Vec<Field>,
    /// Whether padding was removed.
    pub was_padded: bool,
}

/// One field of a [`Record`].
#[derive(Clone, Debug)]
pub struct Field {
    /// Where its value is in the record's text.
    pub range: Range<usize>,
    /// The quote that it was written with.
    pub quote: Option<u8>,
}

impl Record {
    /// The value of the field at `index`.
    #[must_use]
    pub fn get(&self, index: usize) -> Option<&[u8]> {
        self.text.get(self.fields.get(index)?.range.clone())
    }
}

/// Reads one record at a time. The caller bounds its length.
#[derive(Debug)]
pub struct Splitter {
    dialect: Dialect,
    quoting: Quoting,
    fields_max: usize,
    record: Record,
    state: State,
    /// Where the current field begins in the record's text.
    start: usize,
    /// The quote of the current field.
    quote: Option<u8>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Unquoted,
    Quoted(u8),
    /// After the escape, within these quotes.
    Escaped(u8),
    /// After a quote that closes, unless it is doubled.
    AfterQuote(u8),
    /// In the blanks after a closing quote.
    Closed,
}

impl Splitter {
    /// The fields of a record after the first `fields_max` are left out.
    #[must_use]
    pub fn new(dialect: Dialect, quoting: Quoting, fields_max: usize) -> Self {
        let record = Record::default();
        Self { dialect, quoting, fields_max, record, state: State::Unquoted, start: 0, quote: None }
    }

    /// The current record, as far as it has been read.
    #[must_use]
    pub fn record(&self) -> &Record {
        &self.record
    }

    /// Begins the next record.
    pub fn clear(&mut self) {
        self.record.text.clear();
        self.record.fields.clear();
        self.record.was_padded = false;
        (self.state, self.start, self.quote) = (State::Unquoted, 0, None);
    }

    /// Consumes bytes of the current record from the front of `input`.
    pub fn split(&mut self, input: &mut &[u8]) -> Stop {
        loop {
            let Some((&byte, rest)) = self.copy_run(input).split_first() else {
                *input = &[];
                return Stop::InputEnd;
            };
            let stop = self.step(byte);
            if stop == Some(Stop::TextAfterQuote) {
                // No run is copied after a quote, so `input` still begins with `byte`.
                return Stop::TextAfterQuote;
            }
            *input = rest;
            if let Some(stop) = stop {
                return stop;
            }
        }
    }

    /// Ends a record that has no line break. Within quotes it does nothing and returns `false`.
    pub fn finish(&mut self) -> bool {
        let is_closed = !matches!(self.state, State::Quoted(_) | State::Escaped(_));
        if is_closed {
            self.end_record();
        }
        is_closed
    }

    /// Copies the bytes before the first one that can change the state, and returns the rest.
    fn copy_run<'a>(&mut self, input: &'a [u8]) -> &'a [u8] {
        let found = match (self.state, self.quoting) {
            (State::Unquoted, Quoting::Sql) => {
                input.iter().position(|&byte| is_line_break(byte) || self.is_quote(byte))
            }
            (State::Unquoted, _) => memchr3(b'\n', b'\r', self.dialect.quote, input),
            (State::Quoted(quote), Quoting::Postgres { escape }) => memchr2(quote, escape, input),
            (State::Quoted(b'\''), Quoting::Sql) => memchr2(b'\'', b'\\', input),
            (State::Quoted(quote), _) => memchr::memchr(quote, input),
            _ => return input,
        };
        let (run, rest) = input.split_at(found.unwrap_or(input.len()));
        if self.state == State::Unquoted {
            self.push_unquoted(run);
        } else {
            self.record.text.extend_from_slice(run);
        }
        rest
    }

    /// Takes the byte that ends a run.
    fn step(&mut self, byte: u8) -> Option<Stop> {
        let escape = if let Quoting::Postgres { escape } = self.quoting { Some(escape) } else { None };
        self.state = match self.state {
            State::Unquoted => return self.step_unquoted(byte),
            State::Quoted(quote) if byte == quote => State::AfterQuote(quote),
            State::Quoted(quote) => {
                self.record.text.push(byte);
                State::Escaped(quote)
            }
            State::Escaped(quote) => {
                if escape.is_some_and(|escape| byte == quote || byte == escape) {
                    self.record.text.pop();
                }
                self.record.text.push(byte);
                State::Quoted(quote)
            }
            State::AfterQuote(quote) if byte == quote && escape.is_none_or(|escape| escape == quote) => {
                self.record.text.push(byte);
                State::Quoted(quote)
            }
            _ if matches!(self.quoting, Quoting::Lenient | Quoting::Sql) && self.is_blank(byte) => {
                State::Closed
            }
            State::AfterQuote(_) | State::Closed => {
                self.state = State::Unquoted;
                let may_follow = escape.is_some() || byte == self.dialect.delimiter || is_line_break(byte);
                return if may_follow { self.step_unquoted(byte) } else { Some(Stop::TextAfterQuote) };
            }
        };
        None
    }

    fn step_unquoted(&mut self, byte: u8) -> Option<Stop> {
        if is_line_break(byte) {
            self.end_record();
            return Some(Stop::RecordEnd);
        }
        if self.is_quote(byte) && (matches!(self.quoting, Quoting::Postgres { .. }) || self.is_field_empty())
        {
            (self.state, self.quote) = (State::Quoted(byte), Some(byte));
        } else {
            self.push_unquoted(&[byte]);
        }
        None
    }

    /// Copies text outside quotes, and ends a field at each delimiter.
    fn push_unquoted(&mut self, run: &[u8]) {
        if self.dialect.is_padded {
            return self.push_padded(run);
        }
        let (base, delimiter) = (self.record.text.len(), self.dialect.delimiter);
        self.record.text.extend_from_slice(run);
        for (at, _) in (base..).zip(run).filter(|(_, byte)| **byte == delimiter) {
            self.push_field(at);
            self.start = at + 1;
        }
    }

    /// Copies only the values, so that padding does not count towards the caller's limit.
    fn push_padded(&mut self, mut run: &[u8]) {
        loop {
            if self.is_field_empty() {
                // In columns that are aligned with spaces, only the first space after a value separates.
                let padding = run.iter().take_while(|byte| **byte == b' ' || self.is_blank(**byte)).count();
                self.record.was_padded |= padding > 0;
                run = run.split_at(padding).1;
            }
            let length = run.iter().position(|byte| *byte == self.dialect.delimiter).unwrap_or(run.len());
            let (value, rest) = run.split_at(length);
            self.record.text.extend_from_slice(value);
            let [_, after @ ..] = rest else { return };
            self.end_field();
            run = after;
        }
    }

    fn is_field_empty(&self) -> bool {
        self.quote.is_none() && self.start == self.record.text.len()
    }

    /// Ends the current field where the text ends.
    fn end_field(&mut self) {
        if self.dialect.is_padded && self.quote.is_none() {
            let value = self.record.text.split_at(self.start).1;
            let padding = value.iter().rev().take_while(|byte| self.is_blank(**byte)).count();
            self.record.was_padded |= padding > 0;
            self.record.text.truncate(self.record.text.len() - padding);
        }
        let end = self.record.text.len();
        self.push_field(end);
        self.start = end;
    }

    fn push_field(&mut self, end: usize) {
        let quote = self.quote.take();
        if self.record.fields.len() < self.fields_max {
            self.record.fields.push(Field { range: self.start..end, quote });
        }
    }

    fn end_record(&mut self) {
        self.end_field();
        self.state = State::Unquoted;
    }

    fn is_quote(&self, byte: u8) -> bool {
        byte == self.dialect.quote || (byte == b'\'' && self.quoting == Quoting::Sql)
    }

    fn is_blank(&self, byte: u8) -> bool {
        matches!(byte, b' ' | b'\t') && byte != self.dialect.delimiter
    }
}

const fn is_line_break(byte: u8) -> bool {
    matches!(byte, b'\n' | b'\r')
}

#[cfg(test)]
mod tests {
    use super::*;

    const COMMAS: Dialect = Dialect { delimiter: b',', quote: b'"', is_padded: false };
    const PADDED: Dialect = Dialect { is_padded: true, ..COMMAS };

    /// The fields with `|` between them, and `<>` around the quoted ones.
    fn show(record: &Record) -> String {
        let fields = record.fields.iter().enumerate().map(|(index, field)| {
            let value = str::from_utf8(record.get(index).unwrap()).unwrap();
            if field.quote.is_some() { format!("<{value}>") } else { value.to_owned() }
        });
        Vec::from_iter(fields).join("|")
    }

    /// Each record, after a `!` for each text that follows a quote in it.
    fn split_chunks(mut splitter: Splitter, text: &str, chunk_bytes: usize) -> Vec<String> {
        let mut found = Vec::new();
        for mut chunk in text.as_bytes().chunks(chunk_bytes) {
            loop {
                match splitter.split(&mut chunk) {
                    Stop::InputEnd => break,
                    Stop::TextAfterQuote => found.push("!".to_owned()),
                    Stop::RecordEnd => {
                        found.push(show(splitter.record()));
                        splitter.clear();
                    }
                }
            }
        }
        found.push(if splitter.finish() { show(splitter.record()) } else { "open".to_owned() });
        found
    }

    /// Also checks that it does not matter where chunks end.
    fn split(dialect: Dialect, quoting: Quoting, text: &str) -> Vec<String> {
        let whole = split_chunks(Splitter::new(dialect, quoting, 4), text, usize::MAX);
        for chunk_bytes in 1..4 {
            assert_eq!(split_chunks(Splitter::new(dialect, quoting, 4), text, chunk_bytes), whole, "{text}");
        }
        whole
    }

    #[test]
    fn quotes_enclose_delimiters_line_breaks_and_doubled_quotes() {
        let text = "a,,\"\",\"ä,\"\"\r\n\"\r\n5\" pipe, \"b\"";
        assert_eq!(split(COMMAS, Quoting::Strict, text), ["a||<>|<ä,\"\r\n>", "", "5\" pipe| \"b\""]);
    }

    #[test]
    fn misplaced_and_open_quotes_are_reported() {
        assert_eq!(split(COMMAS, Quoting::Strict, "\"a\"b\",c\n\"d\"\""), ["!", "<ab\">|c", "open"]);
        assert_eq!(split(COMMAS, Quoting::Strict, "\"a\" ,b"), ["!", "<a >|b"]);
        assert_eq!(split(COMMAS, Quoting::Lenient, "\"a\" \t,b\n\"c\" \""), ["<a>|b", "!", "<c\">"]);
    }

    #[test]
    fn padding_is_removed_outside_quotes() {
        assert_eq!(split(PADDED, Quoting::Lenient, " a b\t, \" c \" ,  "), ["a b|< c >|"]);
        let spaces = Dialect { delimiter: b' ', ..PADDED };
        assert_eq!(split(spaces, Quoting::Lenient, "  a \t \"b c\"   d "), ["a|<b c>|d|"]);
        let tabs = Dialect { delimiter: b'\t', ..PADDED };
        assert_eq!(split(tabs, Quoting::Lenient, " a \t\t b"), ["a||b"]);
    }

    #[test]
    fn padding_takes_no_memory() {
        let mut splitter = Splitter::new(PADDED, Quoting::Lenient, 4);
        assert_eq!(splitter.split(&mut "  a  ,  \" b \"  ,  ".as_bytes()), Stop::InputEnd);
        assert_eq!(splitter.record().text, b"a b ");
    }

    #[test]
    fn a_record_tells_whether_it_was_padded() {
        let mut splitter = Splitter::new(PADDED, Quoting::Lenient, 4);
        for (line, was_padded) in [("a, b\n", true), ("a b,c\n", false), ("a ,b\n", true), (" \"a\"\n", true)]
        {
            splitter.clear();
            assert_eq!(splitter.split(&mut line.as_bytes()), Stop::RecordEnd);
            assert_eq!(splitter.record().was_padded, was_padded, "{line}");
        }
    }

    #[test]
    fn sql_strings_keep_their_escapes() {
        let text = r#"'a\',''\\', "b\", it's"#;
        assert_eq!(split(PADDED, Quoting::Sql, text), [r"<a\','\\>|<b\>|it's"]);
        assert_eq!(split(PADDED, Quoting::Sql, r"'a\"), ["open"]);
    }

    #[test]
    fn postgres_quotes_any_part_of_a_field() {
        let doubled = Quoting::Postgres { escape: b'"' };
        assert_eq!(split(COMMAS, doubled, r#"x"y,""" z,"""#), [r#"<xy," z>|<>"#]);
        let backslash = Quoting::Postgres { escape: b'\\' };
        assert_eq!(split(COMMAS, backslash, r#""a\"\\\b""c",\"#), [r#"<a"\\bc>|\"#]);
    }

    #[test]
    fn fields_past_the_limit_are_left_out() {
        assert_eq!(split(COMMAS, Quoting::Strict, "1,2,3,4,5,\"6\n\"\n7"), ["1|2|3|4", "7"]);
    }
}
