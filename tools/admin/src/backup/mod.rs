//! `tidemark backup`, and the parts that `tidemark restore` shares with it.

mod args;
mod create;
mod inspect;
mod progress;

use std::process::ExitCode;

use model::{Precision, Result, Zone, format_timestamp};

pub use self::args::{BackupArgs, DestinationArgs};
pub use self::progress::Progress;

/// Runs `tidemark backup`.
pub(super) async fn run(args: BackupArgs) -> Result<ExitCode> {
    let repository = args.destination.repository()?;
    if args.list {
        inspect::list(&repository, args.output).await
    } else if args.verify {
        inspect::verify(&repository).await
    } else {
        create::create(&repository, &args).await.map(|()| ExitCode::SUCCESS)
    }
}

/// A time in a form that `--until` reads back exactly.
pub fn time_text(ns: i64) -> String {
    format_timestamp(ns, Precision::Ns, Zone::UTC)
}

/// "1 file" or "2 files".
pub fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
