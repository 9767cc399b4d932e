//! `tidemark backup` and `tidemark restore`.

mod args;
mod create;
mod inspect;
mod progress;
mod restore;

use std::io::{self, Write as _};
use std::process::ExitCode;

use model::{Precision, Result, Zone, format_timestamp};

pub use self::args::{BackupArgs, RestoreArgs};
pub(super) use self::restore::restore;
use super::common::output_failed;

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

fn print_line(line: &str) -> Result<()> {
    writeln!(io::stdout().lock(), "{line}").map_err(output_failed)
}

/// A time in a form that `--until` reads back exactly.
fn time_text(ns: i64) -> String {
    format_timestamp(ns, Precision::Ns, Zone::UTC)
}

/// "1 file" or "2 files".
fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
