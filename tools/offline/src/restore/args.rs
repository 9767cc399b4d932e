//! The flags of `tidemark restore`.

use std::path::PathBuf;

use clap::Args;
use model::{Precision, Zone, parse_timestamp};
use tool_admin::backup::DestinationArgs;

/// `tidemark restore`.
#[derive(Debug, Args)]
#[command(
    after_help = "Needs no server. Start one afterwards with `tidemark serve --data-dir DIR`. See `tidemark manual backup`."
)]
pub struct RestoreArgs {
    /// Data directory to create; it must be missing or empty
    #[arg(long, value_name = "DIR")]
    pub(super) data_dir: PathBuf,
    /// Leave out changes that the server received after this time; a time without an offset is UTC
    #[arg(long, value_name = "TIME", value_parser = parse_time_ns)]
    pub(super) until: Option<i64>,
    /// Id or number of the backup to restore [default: the newest]
    #[arg(long, value_name = "ID")]
    pub(super) backup: Option<String>,
    /// Restore a backup even if it lacks some vgroups; the missing vgroups are offline afterwards
    #[arg(long)]
    pub(super) allow_partial: bool,
    /// Put files that are past SS_KEEPLOCAL into the cold store, so that DIR needs no room for them
    #[arg(long)]
    pub to_cold_store: bool,
    /// The server's configuration file, which names the cold store; TIDEMARK_TIERING_* overrides it
    #[arg(long, value_name = "FILE", requires = "to_cold_store")]
    pub config: Option<PathBuf>,
    #[command(flatten)]
    pub(super) destination: DestinationArgs,
}

/// Reads a date and time, or an epoch number whose length gives its unit.
fn parse_time_ns(text: &str) -> Result<i64, String> {
    let text = text.trim();
    let unit_ns = match text.len() {
        10 => Some(1_000_000_000),
        13 => Some(1_000_000),
        16 => Some(1_000),
        19 => Some(1),
        _ => None,
    };
    let epoch = text.parse::<i64>().ok().zip(unit_ns).and_then(|(count, unit_ns)| count.checked_mul(unit_ns));
    epoch.or_else(|| parse_timestamp(text, Precision::Ns, Zone::UTC)).ok_or_else(|| {
        format!("`{text}` is not a time: use a value such as 2026-03-01T08:00:00Z or '2026-03-01 09:00:00.5+01:00'")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_of_one_time_reads_the_same() {
        for text in [
            "2026-03-01T08:00:00Z",
            "2026-03-01 08:00",
            " 2026-03-01 09:00:00.000+01:00 ",
            "1772352000",
            "1772352000000",
            "1772352000000000000",
        ] {
            assert_eq!(parse_time_ns(text), Ok(1_772_352_000_000_000_000), "{text}");
        }
        for text in ["", "yesterday", "20260301", "01/03/2026", "2026-02-30", "9999-01-01", "9999999999"] {
            assert!(parse_time_ns(text).is_err(), "{text}");
        }
    }
}
