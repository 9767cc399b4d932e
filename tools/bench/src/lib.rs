//! `tidemark bench`: end-to-end figures of a server, each beside a reference measured in the same run.
//!
//! It reaches the server only through the SDK. Each layer imports only those below it:
//!
//! 1. `latency`, `consume`, `query`, `tables`, `write`: one benchmark each.
//! 2. `target`, `values`, `report`, `args`: the server, the generated rows, the output, and the flags.

mod args;
mod consume;
mod latency;
mod query;
mod report;
mod tables;
mod target;
mod values;
mod write;

use std::process::ExitCode;

use model::Result;
use tool_common::{CommandFuture, UNOPTIMIZED, note};

pub use args::BenchArgs;
use args::BenchCommand;
use target::Target;

/// Runs `tidemark bench`.
#[inline(never)]
pub fn bench(args: BenchArgs) -> CommandFuture {
    Box::pin(async { run(args).await.map(|()| ExitCode::SUCCESS) })
}

async fn run(args: BenchArgs) -> Result<()> {
    if let Some(warning) = UNOPTIMIZED {
        note(&format!("warning: {warning}"));
    }
    let mut target = Target::reach(&args).await?;
    let report = match args.command {
        BenchCommand::Write { tables, rows, batch, clients, mode, order } => {
            let load = write::Load { tables, rows, batch, clients, mode, order };
            write::run(&mut target, load).await?
        }
        BenchCommand::Consume { consumers, rows, commit_async, existing: true, .. } => {
            consume::run_on_existing(&target, consumers, rows, commit_async).await?
        }
        BenchCommand::Consume { kind, consumers, rows, batch, commit_async, existing: false } => {
            consume::run(&target, kind, consumers, rows, batch, commit_async).await?
        }
        BenchCommand::Latency { rate, seconds, kind } => latency::run(&target, rate, seconds, kind).await?,
        BenchCommand::Tables { tables, batch, clients, mode } => {
            tables::run(&mut target, tables::Load { tables, batch, clients, mode }).await?
        }
        BenchCommand::Query { tables, rows } => query::run(&target, tables, rows).await?,
    };
    report.print(args.output == "json")
}

#[cfg(test)]
mod tests {
    #[test]
    fn no_module_imports_a_higher_layer() {
        assert_eq!(layers::violations(env!("CARGO_MANIFEST_DIR")).unwrap(), [""; 0]);
    }
}
