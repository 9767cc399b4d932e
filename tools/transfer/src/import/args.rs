//! The arguments of `tidemark import`.

use std::path::PathBuf;

use clap::Args;
use import::{Options, TableName};
use tool_common::SqlName;
use tool_common::connect::ConnectArgs;

use super::influx::{self, InfluxArgs};

const AFTER_HELP: &str = "\
Reads the whole input first to detect its format, delimiter, header, time column, time format,
decimal mark and NULL words, reports them on stderr, then loads the rows. If a value is ambiguous
(01/02/2026, \"1,200\"), nothing is written and the error names the flag that resolves it.
Text is UTF-8, unless its byte order mark or --encoding says otherwise. A file with other bytes is refused.

Creates the database, the table and child tables if they are missing. Whole numbers become BIGINT, other
numbers DOUBLE, true and false BOOL, the rest VARCHAR, as do identifiers such as 0017. Column names keep
their case, so SQL may need `Name` in backticks. To choose other types or names, or to leave columns out,
save the output of --print-plan, edit it, and pass it to --plan.

Lines with the same table and time are merged if they fill different columns. Otherwise the later line
wins, and SHOW REJECTED VALUES lists the replaced values. `repeats=N` counts such lines. If most lines of
a new table collide and exactly one choice of columns tells them apart, those become tags. If a text or id
column still tells colliding lines apart, the import stops and suggests --tags.
A time with more digits than the database's precision makes its line invalid; it is never truncated.

InfluxDB line protocol goes into a database, and gets the same tables as live writes. The unit of its
timestamps is detected, or given by --time-format.

A URL copies a database from a running InfluxDB 1, with all retention policies, and compares the counts
of each field. The same command resumes an interrupted copy. InfluxDB's login is in the URL, or in
INFLUX_USERNAME and INFLUX_PASSWORD.

Limits: 4 MiB per line and 5121 columns. See `tidemark manual import`.

Examples:
tidemark import sensor.csv --into plant.sensor --print-plan > sensor.toml
tidemark import sensor.csv --into plant.sensor --plan sensor.toml
tidemark import air.csv.gz --into city.air --tags station --name 'air_{station}' --tz +08:00
tidemark import excel.csv --into plant.m --ts Date,Time --time-format '%d/%m/%Y %H:%M'
tidemark import export.lp.gz --into sensors
tidemark import http://localhost:8086/sensors --into sensors
cat events.jsonl | tidemark import - --into plant.events";

/// `tidemark import`.
#[derive(Clone, Debug, Args)]
#[command(after_help = AFTER_HELP)]
pub struct ImportArgs {
    /// A CSV, xlsx, JSON, Parquet or line protocol file (gzip is accepted), `-` for stdin, a directory that
    /// `tidemark export` wrote, or an InfluxDB URL
    #[arg(value_name = "FILE", verbatim_doc_comment)]
    pub file: PathBuf,
    /// Destination table, which is a super table if --tags is given.
    /// For line protocol, a directory or a URL, give only the database
    #[arg(long, value_name = "DB[.TABLE]", value_parser = parse_into, verbatim_doc_comment)]
    pub into: Destination,
    /// Print how the file would be read, as a plan that can be edited. Implies --dry-run
    #[arg(long)]
    pub print_plan: bool,
    /// Read the file as this plan says. Flags override it, and what it leaves out is detected
    #[arg(long = "plan", id = "plan_file", value_name = "FILE")]
    pub plan: Option<String>,
    /// How the file is read
    #[command(flatten)]
    pub options: Box<Options>,
    /// How InfluxDB is read
    #[command(flatten)]
    pub influx: Box<InfluxArgs>,
    /// Server and user
    #[command(flatten)]
    pub connect: ConnectArgs,
}

impl ImportArgs {
    /// A directory or a URL goes into a database, and only some flags apply to a URL.
    pub fn check(&self) -> Result<(), String> {
        if self.file.is_dir() && !self.into.name.table.is_empty() {
            return Err(format!("{} is a directory: give --into only a database", self.file.display()));
        }
        if (self.print_plan || self.plan.is_some())
            && (self.into.name.table.is_empty() || influx::is_url(&self.file))
        {
            return Err(
                "a plan describes one file that goes --into DB.TABLE, and does not apply to line protocol, \
                a directory or a URL"
                    .to_owned(),
            );
        }
        influx::check(&self.file, &self.into.name, &self.options, &self.influx)
    }
}

/// The value of `--into`.
#[derive(Clone, Debug)]
pub struct Destination {
    /// As SQL reads it.
    pub name: TableName,
    text: String,
}

impl Destination {
    /// The database for a copy of InfluxDB's database `source`. That name keeps its case, because programs send it.
    pub(super) fn database_for(&self, source: &str) -> &str {
        if self.text == source { &self.text } else { &self.name.database }
    }
}

fn parse_into(text: &str) -> Result<Destination, String> {
    let SqlName { database, table } = SqlName::parse(text)?;
    Ok(Destination { name: TableName { database, table: table.unwrap_or_default() }, text: text.to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn into_names_a_database_and_a_table() {
        let into = parse_into("`Power`.Meters").unwrap().name;
        assert_eq!((into.database.as_str(), into.table.as_str()), ("Power", "meters"));
        assert_eq!(parse_into("a.b.c").unwrap().name.table, "b.c");
        for bad in [".t", "db.", ""] {
            assert!(parse_into(bad).is_err(), "{bad}");
        }
    }
}
