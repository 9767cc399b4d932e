//! The options of COPY, in the list syntax and in the older one without parentheses.

use crate::errors::{PgError, PgResult};
use crate::tokens::Tokens;
use crate::values::Format;

/// How the rows are laid out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Layout {
    Text,
    Csv,
    Binary,
}

/// What the first line is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Header {
    Absent,
    Present,
    /// It must have the names of the columns.
    Match,
}

/// What follows a row that cannot be stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OnError {
    /// The other rows are stored, and the statement then fails.
    Report,
    /// The statement fails at once.
    Stop,
    /// The other rows are stored, and the statement succeeds with warnings.
    Ignore,
}

/// The columns of a `FORCE_` option.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Selection {
    All,
    Named(Vec<String>),
}

impl Selection {
    /// Whether each of `columns` is selected.
    pub fn flags(&self, columns: &[&str]) -> PgResult<Vec<bool>> {
        let Self::Named(names) = self else { return Ok(vec![true; columns.len()]) };
        if let Some(unknown) = names.iter().find(|name| !columns.contains(&name.as_str())) {
            return Err(PgError::new("42P10", format!("column \"{unknown}\" is not referenced by COPY"))
                .hint("name only copied columns in a FORCE option"));
        }
        Ok(columns.iter().map(|column| names.iter().any(|name| name == column)).collect())
    }
}

/// Options that have been checked against each other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Options {
    pub layout: Layout,
    pub delimiter: u8,
    pub null: String,
    pub header: Header,
    pub quote: u8,
    pub escape: u8,
    pub force_quote: Selection,
    pub force_not_null: Selection,
    pub force_null: Selection,
    pub on_error: OnError,
}

enum Value {
    Absent,
    Text(String),
    Columns(Selection),
}

/// The options as they were written, by their names in the list syntax.
#[derive(Default)]
pub(super) struct Written(Vec<(String, Value)>);

const NAMES: [&str; 12] = [
    "format",
    "delimiter",
    "null",
    "header",
    "quote",
    "escape",
    "force_quote",
    "force_not_null",
    "force_null",
    "encoding",
    "freeze",
    "on_error",
];

impl Written {
    /// Notes the keyword BINARY or CSV.
    pub fn add_format(&mut self, format: &str) -> PgResult<()> {
        self.add("format", Value::Text(format.to_owned()))
    }

    fn add(&mut self, name: &str, value: Value) -> PgResult<()> {
        if !NAMES.contains(&name) {
            return Err(PgError::new("42601", format!("option \"{name}\" not recognized"))
                .hint(format!("the options are {}", NAMES.join(", "))));
        }
        if self.0.iter().any(|(known, _)| known == name) {
            return Err(
                PgError::new("42601", "conflicting or redundant options").hint(format!("give {name} once"))
            );
        }
        self.0.push((name.to_owned(), value));
        Ok(())
    }

    /// Reads what follows STDIN or STDOUT.
    pub fn read(&mut self, tokens: &mut Tokens<'_>) -> PgResult<()> {
        if tokens.take("USING") || tokens.is("DELIMITERS") {
            tokens.expect("DELIMITERS")?;
            self.add("delimiter", Value::Text(read_value(tokens)?))?;
        }
        tokens.take("WITH");
        if tokens.take("(") { self.read_list(tokens) } else { self.read_keywords(tokens) }
    }

    fn read_list(&mut self, tokens: &mut Tokens<'_>) -> PgResult<()> {
        loop {
            let name = tokens.name()?;
            let value = if tokens.is(",") || tokens.is(")") {
                Value::Absent
            } else if tokens.take("*") {
                Value::Columns(Selection::All)
            } else if tokens.take("(") {
                let mut names = vec![read_value(tokens)?];
                while tokens.take(",") {
                    names.push(read_value(tokens)?);
                }
                tokens.expect(")")?;
                Value::Columns(Selection::Named(names))
            } else {
                Value::Text(read_value(tokens)?)
            };
            self.add(&name, value)?;
            if !tokens.take(",") {
                return tokens.expect(")");
            }
        }
    }

    fn read_keywords(&mut self, tokens: &mut Tokens<'_>) -> PgResult<()> {
        while !matches!(tokens.peek(), "" | ";") && !tokens.is("WHERE") {
            match tokens.name()?.as_str() {
                format @ ("binary" | "csv") => self.add_format(format)?,
                name @ ("delimiter" | "null" | "quote" | "escape" | "encoding") => {
                    tokens.take("AS");
                    self.add(name, Value::Text(read_value(tokens)?))?;
                }
                "force" => {
                    let not = if tokens.take("NOT") { "not_" } else { "" };
                    let name = format!("force_{not}{}", tokens.name()?);
                    let columns =
                        if tokens.take("*") { Selection::All } else { Selection::Named(tokens.names()?) };
                    self.add(&name, Value::Columns(columns))?;
                }
                name => self.add(name, Value::Absent)?,
            }
        }
        Ok(())
    }

    /// Fills in the defaults, and checks the options for a COPY FROM or else a COPY TO.
    pub fn finish(self, is_from: bool) -> PgResult<Options> {
        let layouts = [("text", Layout::Text), ("csv", Layout::Csv), ("binary", Layout::Binary)];
        let layout = self.choice("format", &layouts)?.unwrap_or(Layout::Text);
        self.check_applicable(layout, is_from)?;
        self.choice("encoding", &[("utf8", ()), ("utf-8", ()), ("unicode", ())])?;
        let is_csv = layout == Layout::Csv;
        let quote = self.byte("quote")?.unwrap_or(b'"');
        let on_errors = [("stop", OnError::Stop), ("ignore", OnError::Ignore)];
        let options = Options {
            layout,
            delimiter: self.byte("delimiter")?.unwrap_or(if is_csv { b',' } else { b'\t' }),
            null: self.text("null")?.unwrap_or(if is_csv { "" } else { r"\N" }).to_owned(),
            header: self.header(is_from)?,
            quote,
            escape: self.byte("escape")?.unwrap_or(quote),
            force_quote: self.columns("force_quote")?,
            force_not_null: self.columns("force_not_null")?,
            force_null: self.columns("force_null")?,
            on_error: self.choice("on_error", &on_errors)?.unwrap_or(OnError::Report),
        };
        options.check().map(|()| options)
    }

    fn check_applicable(&self, layout: Layout, is_from: bool) -> PgResult<()> {
        for (name, _) in &self.0 {
            let needed = match name.as_str() {
                "delimiter" | "null" if layout == Layout::Binary => "text or CSV",
                "quote" | "escape" | "force_quote" | "force_not_null" | "force_null"
                    if layout != Layout::Csv =>
                {
                    "CSV"
                }
                "force_quote" if is_from => "COPY TO",
                "force_not_null" | "force_null" | "on_error" if !is_from => "COPY FROM",
                _ => continue,
            };
            return Err(PgError::new("0A000", format!("COPY {name} is available only with {needed}"))
                .hint("leave the option out"));
        }
        Ok(())
    }

    fn get(&self, name: &str) -> Option<&Value> {
        self.0.iter().find(|(known, _)| known == name).map(|(_, value)| value)
    }

    fn text(&self, name: &str) -> PgResult<Option<&str>> {
        match self.get(name) {
            None => Ok(None),
            Some(Value::Text(text)) => Ok(Some(text)),
            Some(_) => Err(invalid(name, "a string")),
        }
    }

    fn byte(&self, name: &str) -> PgResult<Option<u8>> {
        match self.text(name)?.map(str::as_bytes) {
            None => Ok(None),
            Some(&[byte]) if !matches!(byte, b'\n' | b'\r') => Ok(Some(byte)),
            Some(_) => Err(invalid(name, "a single one-byte character that does not end a line")
                .hint(r"write a tab as E'\t'")),
        }
    }

    fn choice<T: Copy>(&self, name: &str, choices: &[(&str, T)]) -> PgResult<Option<T>> {
        let Some(text) = self.text(name)? else { return Ok(None) };
        match choices.iter().find(|(word, _)| word.eq_ignore_ascii_case(text)) {
            Some((_, choice)) => Ok(Some(*choice)),
            None => Err(invalid(name, &Vec::from_iter(choices.iter().map(|(word, _)| *word)).join(" or "))),
        }
    }

    fn header(&self, is_from: bool) -> PgResult<Header> {
        if let Some(Value::Absent) = self.get("header") {
            return Ok(Header::Present);
        }
        match self.text("header")?.map(str::to_ascii_lowercase).as_deref() {
            None | Some("false" | "off" | "0") => Ok(Header::Absent),
            Some("true" | "on" | "1") => Ok(Header::Present),
            Some("match") if is_from => Ok(Header::Match),
            Some(_) => Err(invalid("header", "true, false, or match in COPY FROM")),
        }
    }

    fn columns(&self, name: &str) -> PgResult<Selection> {
        match self.get(name) {
            None => Ok(Selection::Named(Vec::new())),
            Some(Value::Columns(columns)) => Ok(columns.clone()),
            Some(_) => Err(invalid(name, "a list of columns in parentheses")),
        }
    }
}

impl Options {
    /// The format of the values.
    pub fn format(&self) -> Format {
        if self.layout == Layout::Binary { Format::Binary } else { Format::Text }
    }

    /// Refuses options under which the data would be ambiguous.
    fn check(&self) -> PgResult<()> {
        let is_csv = self.layout == Layout::Csv;
        let is_special = |byte: u8| {
            matches!(byte, b'\n' | b'\r') || byte == self.delimiter || (is_csv && byte == self.quote)
        };
        if self.layout == Layout::Binary && self.header != Header::Absent {
            Err(invalid("header", "false in the binary format"))
        } else if !is_csv && matches!(self.delimiter, b'\\' | b'.' | b'a'..=b'z' | b'0'..=b'9') {
            Err(invalid("delimiter", "no backslash, dot, digit or lower-case letter"))
        } else if is_csv && self.delimiter == self.quote {
            Err(invalid("delimiter", "different from the quote"))
        } else if self.null.bytes().any(is_special) {
            Err(invalid("null", "free of delimiters, quotes and line ends"))
        } else {
            Ok(())
        }
    }
}

/// The content of a string, or a number or word. Unlike SET, COPY takes neither a sign nor `N'..'`.
fn read_value(tokens: &mut Tokens<'_>) -> PgResult<String> {
    let is_refused = ["-", "+", "N'", "n'"].iter().any(|start| tokens.peek().starts_with(*start));
    let value = if is_refused { None } else { tokens.value().ok() };
    value.ok_or_else(|| tokens.unexpected("a string"))
}

fn invalid(name: &str, expected: &str) -> PgError {
    PgError::new("22023", format!("COPY {name} must be {expected}"))
        .hint("`tidemark manual postgres` lists the options of COPY")
}
