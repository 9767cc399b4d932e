//! The flags of `tidemark compare`.

use clap::{ArgGroup, Args};
use client::ConnectionSettings;
use model::{Precision, Zone, parse_timestamp};
use tool_common::connect::TlsArgs;
use tool_common::{parse_duration, unix_time_ns};

const AFTER_HELP: &str = "\
Reads every row from both servers, and compares each table's columns, tags, number of rows and checksum of values.
Prints the tables that differ, and then a summary. The exit status is 0 only if nothing differs. After an error,
it is 1 too, but there is no summary.

TIME is a time such as '2026-01-31 12:00:00', in UTC unless it has an offset, or a duration ago such as 15m.
It selects rows by their timestamps. Tables and tags are always compared as they are now. See docs/cli.md.

Examples:
tidemark compare --from a:6030 --to b:6030 --topic t --until 5m
tidemark compare --from a:6030 --to a:6030 --database power --into power_copy";

/// `tidemark compare`.
#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP, group(ArgGroup::new("what").required(true)))]
pub struct CompareArgs {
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
    /// Source and target
    #[command(flatten)]
    pub(super) servers: ServerArgs,
}

/// The addresses and credentials of a source and a target, as `tidemark replicate` takes them.
#[derive(Debug, Args)]
pub(super) struct ServerArgs {
    /// Source server, or several separated by commas
    #[arg(long, value_name = "HOST:PORT")]
    pub from: String,
    /// Target server, or several separated by commas
    #[arg(long, value_name = "HOST:PORT")]
    pub to: String,
    /// User name for both servers
    #[arg(short = 'u', long, env = "TIDEMARK_USER", value_name = "USER", default_value = "root")]
    #[arg(hide_env_values = true)]
    user: String,
    /// Password for both servers [default: root's initial password]
    #[arg(short = 'p', long, env = "TIDEMARK_PASSWORD", value_name = "PASS", default_value = "taosdata")]
    #[arg(hide_env_values = true, hide_default_value = true)]
    password: String,
    /// User name for the target [default: --user]
    #[arg(long, value_name = "USER")]
    to_user: Option<String>,
    /// Password for the target [default: --password]
    #[arg(long, value_name = "PASS", hide_env_values = true)]
    to_password: Option<String>,
    /// API token for the source
    #[arg(long, env = "TIDEMARK_TOKEN", value_name = "TOKEN", hide_env_values = true)]
    token: Option<String>,
    /// API token for the target
    #[arg(long, env = "TIDEMARK_TO_TOKEN", value_name = "TOKEN", hide_env_values = true)]
    #[arg(conflicts_with = "to_user")]
    to_token: Option<String>,
    /// TLS settings for both servers
    #[command(flatten)]
    tls: TlsArgs,
    /// Use TLS for the target, with these CAs [default: --tls-ca]
    #[arg(long, value_name = "FILE")]
    to_tls_ca: Option<String>,
}

impl ServerArgs {
    pub fn source(&self) -> ConnectionSettings {
        let mut settings = self.tls.settings(&self.from);
        settings.user.clone_from(&self.user);
        settings.password.clone_from(&self.password);
        settings.token = self.token.as_deref().map(|token| token.trim().to_owned());
        settings
    }

    pub fn target(&self) -> ConnectionSettings {
        let mut settings = self.tls.settings(&self.to);
        if let Some(file) = &self.to_tls_ca {
            settings.tls_ca_file = Some(file.into());
        }
        settings.user.clone_from(self.to_user.as_ref().unwrap_or(&self.user));
        settings.password.clone_from(self.to_password.as_ref().unwrap_or(&self.password));
        settings.token = self.to_token.as_deref().map(|token| token.trim().to_owned());
        settings
    }
}

/// A duration becomes a time here, so that both servers get the same bound whatever their clocks say.
fn parse_time_ns(text: &str) -> Result<i64, String> {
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
        for bad in ["", "1700000000000", "yesterday", "9999-01-01"] {
            assert!(parse_time_ns(bad).is_err(), "{bad:?}");
        }
    }
}
