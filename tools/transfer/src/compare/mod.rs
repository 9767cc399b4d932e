//! `tidemark compare`: tells which tables differ between two databases.
//!
//! `reader` streams a database's rows through `checksum`, and `digest` holds and compares the result for each table.

mod args;
mod checksum;
mod digest;
mod reader;

use std::io::{self, BufWriter};
use std::process::ExitCode;

use model::{Code, Error, Result};
use tool_common::{connect, output_failed, print_error};

pub use args::CompareArgs;
use reader::{TimeRange, read};

use crate::replicate::database_of;

/// As with `diff` and `cmp`, the status 1 means only a difference.
const ERROR_STATUS: u8 = 2;

/// Runs the command, and prints its error.
pub(super) async fn run(args: CompareArgs) -> ExitCode {
    let verbose = args.verbose;
    compare(args).await.unwrap_or_else(|error| {
        print_error(&error, verbose);
        ExitCode::from(ERROR_STATUS)
    })
}

async fn compare(args: CompareArgs) -> Result<ExitCode> {
    let CompareArgs {
        from: from_host, to: to_host, database, topic, into, since_ns, until_ns, login, ..
    } = args;
    // This slip and the next would report equal databases without having compared anything.
    if since_ns.zip(until_ns).is_some_and(|(since_ns, until_ns)| since_ns >= until_ns) {
        return Err(Error::text(Code::InvalidParameters, "the time range is empty")
            .hint("give --since an earlier time than --until"));
    }
    let in_source = |error: Error| error.located(format!("--from {from_host}"));
    let in_target = |error: Error| error.located(format!("--to {to_host}"));
    let from = connect::open(login.source(&from_host)).await.map_err(in_source)?;
    let to = connect::open(login.target(&to_host)).await.map_err(in_target)?;
    let database = match (database, topic) {
        (Some(database), _) => database,
        (None, Some(topic)) => database_of(&from, &topic).await.map_err(in_source)?,
        (None, None) => return Err(Error::internal("nothing to compare")),
    };
    let into = into.unwrap_or_else(|| database.clone());
    if into == database && from_host == to_host {
        return Err(Error::text(Code::InvalidParameters, format!("cannot compare {database} with itself"))
            .hint("name another server with --to, or another database with --into"));
    }

    let range = TimeRange { since_ns, until_ns };
    let source = async { read(&from, &database, range).await.map_err(in_source) };
    let target = async { read(&to, &into, range).await.map_err(in_target) };
    let (source, target) = tokio::try_join!(source, target)?;
    let printed = digest::report(&source, &target, &mut BufWriter::new(io::stdout().lock()));
    match printed {
        // After `| head`, the status still tells whether the databases differ.
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(output_failed(error)),
        _ if source == target => Ok(ExitCode::SUCCESS),
        _ => Ok(ExitCode::FAILURE),
    }
}
