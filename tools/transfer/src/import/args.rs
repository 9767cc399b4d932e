//! The flags of `tidemark import`.

use std::fmt;
use std::path::PathBuf;

use clap::{Args, ValueEnum};
use encoding_rs::Encoding;
use model::{Precision, Zone};
use tool_common::connect::ConnectArgs;
use tool_common::{SqlName, parse_zone};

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

const AFTER_HELP: &str = "\
Reads the whole input first to detect its format, encoding, delimiter, header, time column, time format,
decimal mark and NULL words, reports them on stderr, then loads the rows. If a value is ambiguous
(01/02/2026, \"1,200\"), nothing is written and the error names the flag that resolves it.

Creates the database, the table and child tables if they are missing. Whole numbers become BIGINT, other
numbers DOUBLE, true and false BOOL, the rest VARCHAR, as do identifiers such as 0017. Create the table
first to choose other types. Column names keep their case, so SQL may need `Name` in backticks.

If a timestamp repeats within a table, the later line wins and `repeats=N` counts the overwritten lines.
If that would happen to most lines of a new table, the import stops and names the columns for --tags.
A time with more digits than the database's precision makes its line invalid; it is never truncated.

Limits: 4 MiB per line and 5121 columns. See docs/import.md.

Examples:
tidemark import sensor.csv --into plant.sensor --dry-run
tidemark import air.csv.gz --into city.air --tags station --name 'air_{station}' --tz +08:00
tidemark import excel.csv --into plant.m --ts Date,Time --time-format '%d/%m/%Y %H:%M'
cat events.jsonl | tidemark import - --into plant.events";

/// `tidemark import`.
#[derive(Clone, Debug, Args)]
#[command(after_help = AFTER_HELP)]
pub struct ImportArgs {
    /// CSV, xlsx, JSON Lines, a JSON array or Parquet, plain or gzip; `-` is stdin; or an exported directory
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// Destination table, or super table with --tags; for a directory, the database
    #[arg(long, value_name = "DB.TABLE", value_parser = parse_into)]
    pub into: Into,
    /// Column with the time, or DATE,TIME [default: detected]
    #[arg(long, value_name = "COL", value_delimiter = ',')]
    pub ts: Vec<String>,
    /// Columns that identify a device; they become tags
    #[arg(long, value_name = "COL,..", value_delimiter = ',')]
    pub tags: Vec<String>,
    /// Name of a device's child table, such as 'h_{host}' [default: column tbname, else table and tags joined by _]
    #[arg(long, value_name = "TEMPLATE", requires = "tags")]
    pub name: Option<String>,
    /// Sheet of an Excel workbook [default: the first that has cells]
    #[arg(long, value_name = "NAME")]
    pub sheet: Option<String>,
    /// Cell delimiter: one character, or `tab` [default: detected]
    #[arg(long, value_name = "CHAR", value_parser = parse_delimiter)]
    pub delimiter: Option<u8>,
    /// Line with the column names; 0 if there is none [default: detected]
    #[arg(long, value_name = "N")]
    pub header_line: Option<u64>,
    /// Text encoding, such as windows-1252 [default: detected]
    #[arg(long, value_name = "NAME", value_parser = parse_encoding)]
    pub encoding: Option<&'static Encoding>,
    /// Decimal mark: . or , [default: detected]
    #[arg(long, value_name = "CHAR", value_parser = parse_decimal)]
    pub decimal: Option<DecimalMark>,
    /// A pattern such as '%d/%m/%Y %H:%M', or unix, unix_ms, unix_us, unix_ns, excel [default: detected]
    #[arg(long, value_name = "FORMAT")]
    pub time_format: Option<TimeFormat>,
    /// Precision of a new database: ms, us or ns [default: the coarsest that loses no digits]
    #[arg(long, value_name = "PRECISION", value_parser = parse_precision)]
    pub precision: Option<Precision>,
    /// Text that means NULL in every column, besides the empty cell; may be given more than once
    #[arg(long, value_name = "TEXT")]
    pub null: Vec<String>,
    /// Time zone of timestamps without an offset [default: an offset in the column's name, else the server's]
    #[arg(long = "tz", value_name = "ZONE", value_parser = parse_zone)]
    pub zone: Option<String>,
    /// The server's setting `timezone`, unless that is UTC.
    #[arg(skip)]
    pub server_zone: Option<String>,
    /// Which occurrence to use when daylight saving repeats a local time and line order is ambiguous [default: fail]
    #[arg(long, value_enum, value_name = "WHICH")]
    pub repeated_hour: Option<Occurrence>,
    /// Keep the apostrophe in CSV text such as '=1+1, which `-o csv` adds for spreadsheets
    #[arg(long)]
    pub raw_text: bool,
    /// Create the table even if most lines overwrite each other
    #[arg(long)]
    pub allow_repeats: bool,
    /// Check every line and report, but create and write nothing
    #[arg(long)]
    pub dry_run: bool,
    /// How to handle an invalid line
    #[arg(long, value_enum, default_value_t = OnError::Stop)]
    pub on_error: OnError,
    /// Server and user
    #[command(flatten)]
    pub connect: ConnectArgs,
}

impl ImportArgs {
    /// A directory goes into a database, and a file into a table.
    pub fn check(&self) -> Result<(), String> {
        match (self.file.is_dir(), self.into.table.is_empty()) {
            (false, true) => Err(format!("--into: `{}` is not DB.TABLE", self.into.database)),
            (true, false) => {
                Err(format!("{} is a directory: give --into only a database", self.file.display()))
            }
            _ => Ok(()),
        }
    }

    pub(super) fn zone(&self) -> Zone {
        Zone::parse(self.zone_name()).unwrap_or_default()
    }

    pub(super) fn zone_name(&self) -> &str {
        self.zone.as_deref().or(self.server_zone.as_deref()).unwrap_or("UTC")
    }
}

/// A database and a table, as they were given.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Into {
    /// Database.
    pub database: String,
    /// Table or super table; empty for the import of a directory.
    pub table: String,
}

impl fmt::Display for Into {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.database, self.table)
    }
}

fn parse_into(text: &str) -> Result<Into, String> {
    SqlName::parse(text).map(|name| Into { database: name.database, table: name.table.unwrap_or_default() })
}

fn parse_delimiter(text: &str) -> Result<u8, String> {
    match text.as_bytes() {
        b"tab" | b"\\t" => Ok(b'\t'),
        [byte] if byte.is_ascii() && !matches!(byte, b'"' | b'\r' | b'\n') => Ok(*byte),
        _ => Err(format!("`{text}` is not a delimiter: use one ASCII character, or tab")),
    }
}

fn parse_encoding(text: &str) -> Result<&'static Encoding, String> {
    Encoding::for_label(text.as_bytes()).ok_or_else(|| {
        format!("`{text}` is not a known encoding: use one such as windows-1252, utf-16le or gbk")
    })
}

fn parse_decimal(text: &str) -> Result<DecimalMark, String> {
    match text {
        "." => Ok(DecimalMark::Point),
        "," => Ok(DecimalMark::Comma),
        _ => Err(format!("`{text}` is not a decimal mark: use . or ,")),
    }
}

fn parse_precision(text: &str) -> Result<Precision, String> {
    Precision::parse(text).ok_or_else(|| format!("`{text}` is not a precision: use ms, us or ns"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn into_names_a_database_and_a_table() {
        let into = parse_into("`Power`.Meters").unwrap();
        assert_eq!((into.database.as_str(), into.table.as_str()), ("Power", "meters"));
        assert_eq!(parse_into("a.b.c").unwrap().table, "b.c");
        for bad in [".t", "db.", ""] {
            assert!(parse_into(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn delimiters_are_one_character() {
        assert_eq!(parse_delimiter(";"), Ok(b';'));
        assert_eq!(
            (parse_delimiter("tab"), parse_delimiter("\\t"), parse_delimiter("\t")),
            (Ok(9), Ok(9), Ok(9))
        );
        for bad in ["", ";;", "ä", "\"", "\n"] {
            assert!(parse_delimiter(bad).is_err(), "{bad:?}");
        }
    }
}
