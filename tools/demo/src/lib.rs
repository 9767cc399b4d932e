//! `tidemark demo`: a tour of the product, or with `--keep` a server with live data for the web console.
//!
//! It drives child processes of this executable through the SDK. Every file that it needs is embedded.
//!
//! Each layer imports only those below it:
//!
//! 1. `tour`, `cluster`, `live`: the three demos.
//! 2. `meters`, `process`, `webhook`: writers, consumers, and the receiver of an integration.
//! 3. `tally`, `screen`, `check`, `scenario`, `args`: counts, output, waits, constants, and flags.

mod args;
mod check;
mod cluster;
mod live;
mod meters;
mod process;
mod scenario;
mod screen;
mod tally;
mod tour;
mod webhook;

use std::path::Path;
use std::process::ExitCode;

use model::{Code, Error, Result};
use tool_common::{CommandFuture, Signals};

pub use args::DemoArgs;
use screen::Screen;

/// Runs `tidemark demo`.
#[inline(never)]
pub fn demo(args: DemoArgs) -> CommandFuture {
    Box::pin(async { run(args).await.map(|()| ExitCode::SUCCESS) })
}

async fn run(args: DemoArgs) -> Result<()> {
    let dir = tempfile::Builder::new().prefix("tidemark-demo-").tempdir();
    let dir = dir.map_err(|e| {
        Error::text(Code::Io, format!("cannot create a temporary directory: {e}"))
            .hint("set TMPDIR to a directory that you may write to")
            .caused_by(e)
    })?;
    let mut signals = Signals::new()?;
    if args.keep {
        let path = dir.keep();
        let outcome = live::run(&args, &path, &mut signals).await;
        print_kept(&path);
        return outcome;
    }
    let story = async {
        match args.cluster {
            true => cluster::run(dir.path()).await,
            false => tour::run(dir.path()).await,
        }
    };
    let told = tokio::select! {
        told = story => told,
        // Dropping the story kills its processes.
        () = signals.next() => return Err(Error::text(Code::Terminated, "the demo was interrupted").hint("")),
    };
    if args.keep_data || told.is_err() {
        print_kept(&dir.keep());
    } else {
        Screen::new().print("\nTo explore live data in the web console, run `tidemark demo --keep`.");
    }
    told
}

fn print_kept(dir: &Path) {
    Screen::new().print(format_args!("\nThe data is kept in {}", dir.display()));
}

#[cfg(test)]
mod tests {
    #[test]
    fn no_module_imports_a_higher_layer() {
        assert_eq!(layers::violations(env!("CARGO_MANIFEST_DIR")).unwrap(), [""; 0]);
    }
}
