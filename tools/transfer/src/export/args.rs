//! The flags of `tidemark export`.

use std::path::PathBuf;

use clap::{ArgGroup, Args, ValueEnum};
use model::{Code, Error, Result, SqlDialect};
use tool_common::connect::ConnectArgs;
use tool_common::{SqlName, parse_dialect, parse_zone};

const AFTER_HELP: &str = "\
Writes rows as a query sees them: updates merged, deletes applied, and with the child table's name and tags.
A database becomes a directory with one file for each super table and normal table. `tidemark import` reads
Parquet and CSV back with the same types, keys and tags. See `tidemark manual export`.

Examples:
tidemark export power.meters --to meters.parquet
tidemark export power --to power-export --format csv
tidemark export --query 'SELECT _wstart, avg(current) FROM power.meters INTERVAL(1h)' --to hourly.xlsx";

/// `tidemark export`.
#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP, group(ArgGroup::new("what").required(true)))]
pub struct ExportArgs {
    /// Database, or one of its tables or views
    #[arg(value_name = "DB[.TABLE]", value_parser = SqlName::parse, group = "what")]
    pub(super) source: Option<SqlName>,
    /// Export the result of this query
    #[arg(short, long, value_name = "SQL", group = "what")]
    pub(super) query: Option<String>,
    /// Output file, or output directory if a whole database is exported; `-` is stdout
    #[arg(long, value_name = "PATH")]
    pub(super) to: PathBuf,
    /// File format [default: by the extension]
    #[arg(long, value_enum)]
    pub(super) format: Option<FileFormat>,
    /// Replace existing files
    #[arg(long)]
    pub(super) overwrite: bool,
    /// Current database of the query
    #[arg(short, long, value_name = "DB", conflicts_with = "source")]
    pub(super) database: Option<String>,
    /// SQL mode of the query: tdengine or standard
    #[arg(long, value_name = "MODE", value_parser = parse_dialect, default_value_t)]
    pub(super) dialect: SqlDialect,
    /// Time zone for the query and for times in CSV and xlsx files
    /// [default: the server's zone, but times in CSV are written in UTC]
    #[arg(long = "tz", value_name = "ZONE", value_parser = parse_zone, allow_hyphen_values = true)]
    #[arg(verbatim_doc_comment)]
    pub(super) zone: Option<String>,
    /// In CSV, do not put an apostrophe before text that a spreadsheet would run as a formula
    #[arg(long)]
    pub(super) raw_text: bool,
    /// Server and user
    #[command(flatten)]
    pub(super) connect: ConnectArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum FileFormat {
    Parquet,
    Csv,
    Xlsx,
}

impl FileFormat {
    pub const fn extension(self) -> &'static str {
        match self {
            Self::Parquet => "parquet",
            Self::Csv => "csv",
            Self::Xlsx => "xlsx",
        }
    }
}

impl ExportArgs {
    /// `--format`, or else the format that `--to` implies.
    pub(super) fn file_format(&self) -> Result<FileFormat> {
        let extension = self.to.extension().unwrap_or_default();
        let mut formats = [FileFormat::Parquet, FileFormat::Csv, FileFormat::Xlsx].into_iter();
        let by_extension = formats.find(|format| extension.eq_ignore_ascii_case(format.extension()));
        let of_stdout = (self.to.as_os_str() == "-").then_some(FileFormat::Csv);
        self.format.or(by_extension).or(of_stdout).ok_or_else(|| {
            Error::with(
                Code::InvalidParameters,
                format!("--to {} does not tell the format", self.to.display()),
            )
            .hint("end the name with .parquet, .csv or .xlsx, or give --format")
        })
    }
}
