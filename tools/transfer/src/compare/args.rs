//! The flags of `tidemark compare`.

use clap::{ArgGroup, Args};
use model::{Precision, Zone, parse_timestamp};
use tool_common::{parse_duration, unix_time_ns};

use crate::login::LoginArgs;

const AFTER_HELP: &str = "\
Reads every row from both servers, and compares each table's columns, tags, number of rows and checksum of values.
Prints the tables that differ, and then a summary. The exit status is 0 if the databases are equal, 1 if they
differ, and 2 after an error.

TIME is a time such as '2026-01-31 12:00:00', in UTC unless it has an offset, or a duration ago such as 15m.
It selects rows by their timestamps. Tables and tags are always compared as they are now. See `tidemark manual cli`.

Examples:
tidemark compare --from a:6030 --to b:6030 --topic t --until 5m
tidemark compare --from a:6030 --to a:6030 --database power --into power_copy";

/// `tidemark compare`.
#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP, group(ArgGroup::new("what").required(true)))]
pub struct CompareArgs {
    /// Source server, or several separated by commas
    #[arg(long, value_name = "HOST:PORT")]
    pub(super) from: String,
    /// Target server, or several separated by commas
    #[arg(long, value_name = "HOST:PORT")]
    pub(super) to: String,
    /// Source database
    #[arg(short, long, value_name = "DB", group = "what")]
    pub(super) database: Option<String>,
    /// The topic of `tidemark replicate`, instead of its database
    #[arg(long, value_name = "TOPIC", group = "what")]
    pub(super) topic: Option<String>,
    /// Target database [default: the source database's name]
    #[arg(long, value_name = "DB")]
    pub(super) into: Option<String>,
    /// Compare only the rows from this time on
    #[arg(long = "since", value_name = "TIME", value_parser = parse_time_ns)]
    pub(super) since_ns: Option<i64>,
    /// Compare only the rows before this time
    #[arg(long = "until", value_name = "TIME", value_parser = parse_time_ns)]
    pub(super) until_ns: Option<i64>,
    /// Credentials and TLS settings
    #[command(flatten)]
    pub(super) login: LoginArgs,
    #[arg(from_global)]
    pub(super) verbose: bool,
}

/// A duration becomes a time here, so that both servers get the same bound whatever their clocks say.
fn parse_time_ns(text: &str) -> Result<i64, String> {
    if text.ends_with('M') && parse_duration(text).is_ok() {
        return Err("write m for minutes, or days for months, such as 180d".to_owned());
    }
    // A bare number could be meant as a timestamp.
    let has_unit = text.ends_with(|last: char| last.is_ascii_alphabetic());
    let ago = parse_duration(text).ok().filter(|_| has_unit);
    let time_ns = match ago {
        Some(ago) => i64::try_from(ago.as_nanos()).ok().and_then(|ago_ns| unix_time_ns().checked_sub(ago_ns)),
        None => parse_timestamp(text, Precision::Ns, Zone::UTC),
    };
    time_ns.ok_or_else(|| {
        "use a time such as '2026-01-31 12:00:00' in the years 1678 to 2261, or a duration such as 15m"
            .to_owned()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bound_is_a_time_or_a_duration_ago() {
        assert_eq!(parse_time_ns("1970-01-01 00:00:01"), Ok(1_000_000_000));
        assert_eq!(parse_time_ns("1970-01-01T01:00:01+01:00"), Ok(1_000_000_000));
        assert!(parse_time_ns("1h").unwrap() <= unix_time_ns() - 3_600_000_000_000);
        for bad in ["", "1700000000000", "yesterday", "6M", "9999-01-01"] {
            assert!(parse_time_ns(bad).is_err(), "{bad:?}");
        }
    }
}
