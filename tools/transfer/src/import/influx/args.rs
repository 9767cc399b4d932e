//! The flags of a copy from InfluxDB.

use std::path::{Path, PathBuf};

use clap::Args;
use import::{Options, TableName};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::address::{Address, is_url};

const FILE_NAME: &AsciiSet = &NON_ALPHANUMERIC.remove(b'_').remove(b'-');

/// The flags that apply only to a URL.
#[derive(Clone, Debug, Args)]
pub struct InfluxArgs {
    /// Where a copy from InfluxDB records its progress [default: tidemark-import-DB.state]
    #[arg(long, value_name = "FILE")]
    pub state: Option<PathBuf>,
    /// Trust the CAs in this PEM file for InfluxDB's certificate [default: the system's]
    #[arg(long, value_name = "FILE")]
    pub influx_ca: Option<PathBuf>,
}

impl InfluxArgs {
    pub(super) fn state_path(&self, database: &str) -> PathBuf {
        let default = || format!("tidemark-import-{}.state", utf8_percent_encode(database, FILE_NAME));
        self.state.clone().unwrap_or_else(|| PathBuf::from(default()))
    }
}

/// Refuses an invalid URL, and the flags that do not apply to `file`.
pub fn check(file: &Path, into: &TableName, options: &Options, own: &InfluxArgs) -> Result<(), String> {
    if !is_url(file) {
        let flags = [("--state", own.state.is_some()), ("--influx-ca", own.influx_ca.is_some())];
        return refuse(&flags, "a file");
    }
    let address = Address::of(file)?;
    if !into.table.is_empty() {
        return Err("each measurement of InfluxDB becomes a table: give --into only a database".to_owned());
    }
    refuse(&[("--influx-ca", own.influx_ca.is_some() && !address.is_tls)], "an http URL")?;
    let flags = [
        ("--ts", !options.ts.is_empty()),
        ("--tags", !options.tags.is_empty()),
        ("--sheet", options.sheet.is_some()),
        ("--delimiter", options.delimiter.is_some()),
        ("--header-line", options.header_line.is_some()),
        ("--encoding", options.encoding.is_some()),
        ("--decimal", options.decimal.is_some()),
        ("--time-format", options.time_format.is_some()),
        ("--null", !options.null.is_empty()),
        ("--tz", options.zone.is_some()),
        ("--repeated-hour", options.repeated_hour.is_some()),
        ("--raw-text", options.raw_text),
        ("--allow-repeats", options.allow_repeats),
        ("--dry-run", options.dry_run),
    ];
    refuse(&flags, "a copy from InfluxDB")
}

fn refuse(flags: &[(&str, bool)], source: &str) -> Result<(), String> {
    let given = flags.iter().find(|(_, is_given)| *is_given);
    given.map_or(Ok(()), |(flag, _)| Err(format!("{flag} does not apply to {source}: remove it")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_of_the_other_kind_of_source_are_refused() {
        let into = TableName { database: "d".to_owned(), table: String::new() };
        let own = InfluxArgs { state: Some(PathBuf::from("s")), influx_ca: None };
        let checked = |file: &str, flag: &str| {
            check(Path::new(file), &into, &Options::parse(into.clone(), &[flag.to_owned()]).unwrap(), &own)
        };
        assert_eq!(checked("http://h/d", "--on-error=skip"), Ok(()));
        assert!(checked("http://h/d", "--tz=UTC").unwrap_err().starts_with("--tz does not apply"));
        assert!(checked("a.csv", "--tz=UTC").unwrap_err().starts_with("--state does not apply"));
    }
}
