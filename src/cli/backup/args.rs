//! The flags of `tidemark backup` and `tidemark restore`.

use std::num::NonZeroUsize;
use std::path::PathBuf;

use backup::{Repository, S3Options};
use clap::Args;
use model::{Precision, Result, Zone, parse_timestamp};

use crate::cli::connect::ConnectArgs;
use crate::cli::output::Format;

/// `tidemark backup`.
#[derive(Debug, Args)]
#[command(after_help = "Run it again with the same DEST to add an incremental backup. See docs/backup.md.")]
pub struct BackupArgs {
    /// After the backup, remove all but the newest N
    #[arg(long, value_name = "N", conflicts_with_all = ["list", "verify"])]
    pub(super) keep: Option<NonZeroUsize>,
    /// Read every file again, and do not rely on stored copies that are damaged
    #[arg(long, conflicts_with_all = ["list", "verify"])]
    pub(super) full: bool,
    /// List the backups in DEST instead of taking one
    #[arg(long, conflicts_with = "verify")]
    pub(super) list: bool,
    /// Format of the list
    #[arg(short, long, value_enum, default_value_t, value_name = "FORMAT", requires = "list")]
    pub(super) output: Format,
    /// Check every file in DEST instead of taking a backup
    #[arg(long)]
    pub(super) verify: bool,
    #[command(flatten)]
    pub(super) destination: DestinationArgs,
    #[command(flatten)]
    pub(super) connect: ConnectArgs,
}

/// `tidemark restore`.
#[derive(Debug, Args)]
#[command(
    after_help = "Needs no server. Start one afterwards with `tidemark serve --data-dir DIR`. See docs/backup.md."
)]
pub struct RestoreArgs {
    /// Data directory to create; it must be missing or empty
    #[arg(long, value_name = "DIR")]
    pub(super) data_dir: PathBuf,
    /// Leave out what the server received after this time, which is UTC unless it has an offset
    #[arg(long, value_name = "TIME", value_parser = parse_time_ns)]
    pub(super) until: Option<i64>,
    /// Id or number of the backup to restore [default: the newest]
    #[arg(long, value_name = "ID")]
    pub(super) backup: Option<String>,
    #[command(flatten)]
    pub(super) destination: DestinationArgs,
}

#[derive(Debug, Args)]
pub(super) struct DestinationArgs {
    /// Directory or s3://BUCKET/PREFIX that holds the backups
    #[arg(value_name = "DEST")]
    destination: PathBuf,
    /// URL of an S3-compatible server [default: AWS_ENDPOINT_URL, or else AWS]
    #[arg(long, value_name = "URL", help_heading = "S3")]
    s3_endpoint: Option<String>,
    /// Without AWS_ACCESS_KEY_ID, use the role of the EC2 instance, ECS task or EKS pod
    #[arg(long, help_heading = "S3")]
    s3_instance_credentials: bool,
}

impl DestinationArgs {
    pub(super) fn repository(&self) -> Result<Repository> {
        let variables = std::env::vars_os().filter_map(|(name, value)| {
            Some((name.into_string().ok()?, value.to_string_lossy().into_owned()))
        });
        let options = S3Options {
            variables: variables.collect(),
            endpoint: self.s3_endpoint.clone(),
            instance_credentials: self.s3_instance_credentials,
        };
        Repository::new(&self.destination, &options)
    }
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
