//! The flags of `tidemark import`, which are also the fields of the console's upload.

use std::fmt;

use clap::{Args, Command, FromArgMatches as _, ValueEnum};
use encoding_rs::Encoding;
use model::{Code, DataType, Error, Precision, Zone};

use super::parse::calendar::DateOrder;
use super::parse::number::DecimalMark;
use super::parse::time_format::TimeFormat;

/// How to handle an invalid line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum OnError {
    /// Stop at that line; earlier lines stay written
    Stop,
    /// Report the line and continue
    Skip,
}

/// Which occurrence of a local time is meant when the clocks go back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Occurrence {
    /// Before the clock change
    First,
    /// After the clock change
    Second,
}

/// What separates the cells of a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delimiter {
    /// One ASCII character.
    Byte(u8),
    /// Any number of spaces.
    Spaces,
}

impl fmt::Display for Delimiter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Byte(b'\t') => f.write_str("tab"),
            Self::Byte(byte) => write!(f, "{}", char::from(*byte)),
            Self::Spaces => f.write_str("spaces"),
        }
    }
}

/// How a file is read, and where its rows go.
#[derive(Clone, Debug, Args)]
pub struct Options {
    /// The table that gets the rows.
    #[arg(skip)]
    pub into: TableName,
    /// What a plan adds to the flags.
    #[arg(skip)]
    pub plan: PlanExtras,
    /// Column with the time, or two columns separated by a comma, such as DATE,TIME [default: detected]
    #[arg(long, value_name = "COL", value_delimiter = ',')]
    pub ts: Vec<String>,
    /// Columns that identify a device; they become tags
    #[arg(long, value_name = "COL,..", value_delimiter = ',')]
    pub tags: Vec<String>,
    /// Template for the name of a device's child table, such as 'h_{host}'
    /// [default: the value of the column tbname, or else the table name and the tag values joined by _]
    #[arg(long, value_name = "TEMPLATE", requires = "tags", verbatim_doc_comment)]
    pub name: Option<String>,
    /// Sheet of an Excel workbook [default: the first that has cells]
    #[arg(long, value_name = "NAME")]
    pub sheet: Option<String>,
    /// Cell delimiter: one character, `tab`, or `spaces` for any number of them [default: detected]
    #[arg(long, value_name = "CHAR", value_parser = parse_delimiter)]
    pub delimiter: Option<Delimiter>,
    /// Line with the column names; 0 if there is none [default: detected]
    #[arg(long, value_name = "N")]
    pub header_line: Option<u64>,
    /// Text encoding, such as windows-1252; a byte order mark overrides it [default: UTF-8]
    #[arg(long, value_name = "NAME", value_parser = parse_encoding)]
    pub encoding: Option<&'static Encoding>,
    /// Decimal mark: . or , [default: detected]
    #[arg(long, value_name = "CHAR", value_parser = parse_decimal)]
    pub decimal: Option<DecimalMark>,
    /// Format of the time column: a pattern such as '%d/%m/%Y %H:%M', or one of unix, unix_ms, unix_us,
    /// unix_ns, excel and month
    /// [default: detected]
    #[arg(long, value_name = "FORMAT", verbatim_doc_comment)]
    pub time_format: Option<TimeFormat>,
    /// Precision of a new database: ms, us or ns [default: the coarsest that loses no digits]
    #[arg(long, value_name = "PRECISION", value_parser = parse_precision)]
    pub precision: Option<Precision>,
    /// Text that means NULL in every column, besides the empty cell; may be given more than once
    #[arg(long, value_name = "TEXT")]
    pub null: Vec<String>,
    /// Time zone of timestamps without an offset [default: a zone in the column's name, else the server's]
    #[arg(long = "tz", value_name = "ZONE", value_parser = parse_zone, allow_hyphen_values = true)]
    pub zone: Option<String>,
    /// The zone of the session, unless that is UTC.
    #[arg(skip)]
    pub server_zone: Option<String>,
    /// Whose zone that is for the user, if it is not the server's.
    #[arg(skip)]
    pub zone_owner: Option<&'static str>,
    /// Which occurrence is meant if a local time occurs twice at the end of daylight saving and the order of
    /// the lines does not decide it
    /// [default: fail]
    #[arg(long, value_enum, value_name = "WHICH", verbatim_doc_comment)]
    pub repeated_hour: Option<Occurrence>,
    /// Keep the leading apostrophe in CSV text such as '=1+1.
    /// By default it is removed, because `-o csv` adds it for spreadsheets
    #[arg(long, verbatim_doc_comment)]
    pub raw_text: bool,
    /// Import even if different lines would overwrite each other because they have the same time, or would
    /// replace the stored rows of another device
    #[arg(long, verbatim_doc_comment)]
    pub allow_repeats: bool,
    /// Check every line and print the report, without creating tables or writing rows
    #[arg(long)]
    pub dry_run: bool,
    /// How to handle an invalid line
    #[arg(long, value_enum, default_value_t = OnError::Stop)]
    pub on_error: OnError,
}

impl Options {
    /// Reads `flags` such as `--tz=UTC`.
    ///
    /// # Errors
    /// [`Code::InvalidParameters`] for an unknown flag or an invalid value.
    pub fn parse(into: TableName, flags: &[String]) -> model::Result<Self> {
        let command = Self::augment_args(Command::new("import").no_binary_name(true).disable_help_flag(true));
        let parsed = command.try_get_matches_from(flags).and_then(|matches| Self::from_arg_matches(&matches));
        parsed.map(|options| Self { into, ..options }).map_err(|error| {
            let text = error.to_string();
            let cause = text.lines().next().unwrap_or_default().trim_start_matches("error: ");
            Error::with(Code::InvalidParameters, cause).hint("correct the value, or leave it out")
        })
    }

    /// Whether an invalid line is left out. Otherwise it ends the import.
    #[must_use]
    pub fn skips_errors(&self) -> bool {
        self.on_error == OnError::Skip
    }

    /// Whether the tags are settled. Only a plan can say that there are none.
    pub(super) fn states_tags(&self) -> bool {
        !self.tags.is_empty() || self.plan.line("tags").is_some()
    }

    /// For messages: the flag `key`, or the line of the plan that has set it.
    pub(super) fn origin(&self, key: &str) -> String {
        match self.plan.line(key) {
            Some(line) => format!("plan={} line={line} {key}", self.plan.file),
            None => format!("--{key}"),
        }
    }

    pub(super) fn zone(&self) -> Zone {
        Zone::parse(self.zone_name()).unwrap_or_default()
    }

    pub(super) fn zone_name(&self) -> &str {
        self.zone.as_deref().or(self.server_zone.as_deref()).unwrap_or("UTC")
    }
}

/// The parts of a plan that no flag has. Its other keys are in [`Options`].
#[derive(Clone, Debug, Default)]
pub struct PlanExtras {
    pub(super) file: String,
    /// The line of each key that no flag overrides.
    pub(super) lines: Vec<(String, u32)>,
    /// How the time column writes dates such as `01/02/2026`.
    pub(super) date_order: Option<DateOrder>,
    pub(super) columns: Vec<ColumnChoice>,
}

impl PlanExtras {
    fn line(&self, key: &str) -> Option<u32> {
        self.lines.iter().find(|(own, _)| own == key).map(|(_, line)| *line)
    }
}

/// What a plan says about one column.
#[derive(Clone, Debug, Default)]
pub(super) struct ColumnChoice {
    /// Its name in the file.
    pub column: String,
    /// The line of the plan.
    pub line: u32,
    pub is_skipped: bool,
    /// Its name in the table.
    pub name: Option<String>,
    /// Its type if it is created. The length 0 is detected.
    pub data_type: Option<DataType>,
    /// The text that is removed beside each number.
    pub unit: Option<String>,
}

/// A database and a table, as they were given.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TableName {
    /// Database.
    pub database: String,
    /// Table or super table; empty for a directory or line protocol.
    pub table: String,
}

impl fmt::Display for TableName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.database, self.table)
    }
}

pub(super) fn parse_zone(text: &str) -> Result<String, String> {
    match Zone::parse(text) {
        Some(_) => Ok(text.to_owned()),
        None => Err(format!("`{text}` is not a time zone: use a value such as UTC, +08:00 or Europe/Berlin")),
    }
}

pub(super) fn parse_delimiter(text: &str) -> Result<Delimiter, String> {
    match text.as_bytes() {
        b"tab" | b"\\t" => Ok(Delimiter::Byte(b'\t')),
        b"spaces" => Ok(Delimiter::Spaces),
        [byte] if byte.is_ascii() && !matches!(byte, b'"' | b'\r' | b'\n') => Ok(Delimiter::Byte(*byte)),
        _ => Err(format!("`{text}` is not a delimiter: use one ASCII character, tab or spaces")),
    }
}

pub(super) fn parse_encoding(text: &str) -> Result<&'static Encoding, String> {
    Encoding::for_label_no_replacement(text.as_bytes()).ok_or_else(|| {
        format!("`{text}` is not a known encoding: use one such as windows-1252, utf-16le or gbk")
    })
}

pub(super) fn parse_decimal(text: &str) -> Result<DecimalMark, String> {
    match text {
        "." => Ok(DecimalMark::Point),
        "," => Ok(DecimalMark::Comma),
        _ => Err(format!("`{text}` is not a decimal mark: use . or ,")),
    }
}

pub(super) fn parse_precision(text: &str) -> Result<Precision, String> {
    Precision::parse(text).ok_or_else(|| format!("`{text}` is not a precision: use ms, us or ns"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_flag_is_named() {
        let parse = |flag: &str| Options::parse(TableName::default(), &[flag.to_owned()]);
        assert_eq!(parse("--tz=-03:00").unwrap().zone_name(), "-03:00");
        let error = parse("--tz=Mars").unwrap_err();
        assert!(error.message().contains("`Mars` is not a time zone"), "{error}");
    }

    #[test]
    fn delimiters_are_one_character() {
        assert_eq!(parse_delimiter(";"), Ok(Delimiter::Byte(b';')));
        for tab in ["tab", "\\t", "\t"] {
            assert_eq!(parse_delimiter(tab), Ok(Delimiter::Byte(9)));
        }
        for bad in ["", ";;", "ä", "\"", "\n"] {
            assert!(parse_delimiter(bad).is_err(), "{bad:?}");
        }
    }
}
