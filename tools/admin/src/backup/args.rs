//! The flags of `tidemark backup`.

use std::num::NonZeroUsize;
use std::path::PathBuf;

use backup::{Repository, S3Options};
use clap::Args;
use model::Result;
use tool_common::connect::ConnectArgs;
use tool_common::output::Format;

/// `tidemark backup`.
#[derive(Debug, Args)]
#[command(
    after_help = "Run it again with the same DEST to add an incremental backup. See `tidemark manual backup`."
)]
pub struct BackupArgs {
    /// After the backup, remove all but the newest N backups
    #[arg(long, value_name = "N", conflicts_with_all = ["list", "verify"])]
    pub(super) keep: Option<NonZeroUsize>,
    /// Read every file from the server again, and rewrite the copies in DEST that differ
    #[arg(long, conflicts_with_all = ["list", "verify"])]
    pub(super) full: bool,
    /// List the backups in DEST instead of taking one
    #[arg(long, conflicts_with = "verify")]
    pub(super) list: bool,
    /// Output format of --list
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

/// Where the backups are stored.
#[derive(Debug, Args)]
pub struct DestinationArgs {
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
    /// Opens the repository that the flags name.
    pub fn repository(&self) -> Result<Repository> {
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
