//! The command line: what each command takes, and how it ends.
//!
//! Results go to stdout, everything else to stderr. Exit status 0 is success, 1 a failed job, 2 a usage error.

mod generate;
mod logging;
mod manual;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{Arg, ArgAction, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use model::Error;
use tool_admin::{BackupArgs, ChainArgs, IntegrationArgs, SourceArgs};
use tool_bench::BenchArgs;
use tool_common::{CommandFuture, connect, is_broken_pipe, print_error};
use tool_demo::DemoArgs;
use tool_offline::{RecoverArgs, RestoreArgs, VerifyArgs, WalArgs};
use tool_shell::{SqlArgs, SubscribeArgs};
use tool_transfer::{CompareArgs, ExportArgs, ImportArgs, ReplicateArgs};

use self::logging::log_to_stderr;
use crate::server::{ServeArgs, descriptors, serve};

/// A time-series database whose write-ahead log is also its message queue.
#[derive(Debug, Parser)]
#[command(name = "tidemark", version, disable_help_flag = true, disable_help_subcommand = true)]
#[command(subcommand_required = true, arg_required_else_help = true)]
#[command(
    after_help = "To get started, run `tidemark demo` for a short tour, or start a server with `tidemark serve`\n\
                  and connect with `tidemark sql`. See `tidemark manual getting-started`.\n\n\
                  Exit status: 0 success, 1 failure, 2 usage error."
)]
struct Cli {
    #[command(subcommand)]
    command: Command,
    /// Print help
    #[arg(long, global = true, action = ArgAction::Help, display_order = 1000)]
    help: Option<bool>,
    /// Print the causes of errors and log in more detail
    #[arg(short, long, global = true, display_order = 1001)]
    verbose: bool,
}

impl Cli {
    /// Applies the usage rules that clap cannot express.
    fn checked(self) -> Result<Self, clap::Error> {
        if let Command::Import(args) = &self.command {
            args.check()
                .map_err(|text| clap::Error::raw(clap::error::ErrorKind::ValueValidation, text + "\n"))?;
        }
        Ok(self)
    }
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Start a server
    #[command(disable_help_flag = true)]
    Serve(Box<ServeArgs>),
    /// Run SQL, interactively or from a script
    #[command(disable_help_flag = true)]
    Sql(SqlArgs),
    /// Read a topic and print rows as they arrive
    #[command(disable_help_flag = true)]
    Subscribe(SubscribeArgs),
    /// Replicate a database to another server through a topic
    #[command(disable_help_flag = true)]
    Replicate(ReplicateArgs),
    /// Compare two databases by the row count and checksum of each table
    #[command(disable_help_flag = true)]
    Compare(CompareArgs),
    /// Load a CSV, Excel, JSON, Parquet or line protocol file
    #[command(disable_help_flag = true)]
    Import(ImportArgs),
    /// Write a table, a database or a query's result to Parquet, CSV or Excel
    #[command(disable_help_flag = true)]
    Export(ExportArgs),
    /// Back up a running server or cluster to a directory or S3
    #[command(disable_help_flag = true)]
    Backup(BackupArgs),
    /// Create a data directory from a backup
    #[command(disable_help_flag = true)]
    Restore(RestoreArgs),
    /// Create a data directory from the surviving nodes of a cluster that has lost its majority
    #[command(disable_help_flag = true)]
    Recover(RecoverArgs),
    /// Manage integrations, which forward topics to other systems
    #[command(disable_help_flag = true)]
    Integration(IntegrationArgs),
    /// Manage sources, which read from MQTT brokers and Kafka
    #[command(disable_help_flag = true)]
    Source(SourceArgs),
    /// Import, export and test rule chains
    #[command(disable_help_flag = true)]
    Chain(ChainArgs),
    /// Run a tour of the product; with --keep, run a server with live data for the web console
    #[command(disable_help_flag = true)]
    Demo(DemoArgs),
    /// Benchmark a server
    #[command(disable_help_flag = true)]
    Bench(BenchArgs),
    /// Verify, dump or repair write-ahead log (WAL) segments
    #[command(disable_help_flag = true)]
    Wal(WalArgs),
    /// Verify the checksums of the WAL and data files in a data directory
    #[command(disable_help_flag = true)]
    Verify(VerifyArgs),
    /// Print a page of the manual
    #[command(disable_help_flag = true)]
    Manual(manual::ManualArgs),
    /// Print a completion script for a shell
    #[command(disable_help_flag = true)]
    Completions(generate::CompletionsArgs),
    /// Write the man pages to a directory
    #[command(disable_help_flag = true)]
    Man(generate::ManArgs),
}

/// The command line, in which `-h` prints help wherever it is not the host.
fn definition() -> clap::Command {
    fn with_short_help(command: clap::Command, has_host_above: bool) -> clap::Command {
        let has_host = has_host_above || command.get_arguments().any(|arg| arg.get_short() == Some('h'));
        let command = command.mut_subcommands(|child| with_short_help(child, has_host));
        let short_help = Arg::new("short-help").short('h').action(ArgAction::Help).hide(true);
        if has_host { command } else { command.arg(short_help) }
    }
    with_short_help(Cli::command(), false)
}

fn parse(args: impl IntoIterator<Item = OsString>) -> Result<Cli, clap::Error> {
    let mut command = definition();
    let matches = command.try_get_matches_from_mut(args)?;
    Cli::from_arg_matches(&matches).map_err(|error| error.format(&mut command))?.checked()
}

/// Runs the command that the process was started with.
pub fn main() -> ExitCode {
    executor::serve_if_script_process(None);
    let cli = match parse(std::env::args_os()) {
        Ok(cli) => cli,
        Err(error) => {
            // A usage error exits with 2, and help with 0. A failure to print cannot be reported.
            let _ = error.print();
            return ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(2));
        }
    };
    match cli.command {
        // Its log filter is a setting.
        Command::Serve(_) => {}
        // It kills servers on purpose, so warnings from their clients are expected.
        Command::Demo(_) => log_to_stderr(if cli.verbose { "info" } else { "error" }),
        // These report lost connections and offline vgroups themselves.
        Command::Subscribe(_) | Command::Sql(_) if !cli.verbose => {
            log_to_stderr("warn,client::offline=off,client::connection=off");
        }
        _ => log_to_stderr(if cli.verbose { "info" } else { "warn" }),
    }
    if matches!(cli.command, Command::Backup(_)) {
        lower_priority();
    }
    descriptors::raise_limit();
    match run(cli.command) {
        Ok(code) => code,
        Err(error) if is_broken_pipe(&error) => ExitCode::SUCCESS,
        Err(error) => {
            print_error(&error, cli.verbose);
            ExitCode::FAILURE
        }
    }
}

/// Lets a server on the same machine have the CPU first. Threads inherit this, so it must precede the runtime.
fn lower_priority() {
    const NICENESS: i32 = 15;
    // Without it, the command only competes as usual.
    let _ = rustix::process::nice(NICENESS);
}

fn run(command: Command) -> model::Result<ExitCode> {
    match command {
        Command::Serve(args) => {
            let config = serve::prepare(&args)?;
            block_on(Box::pin(async { serve::run(*args, config).await.map(|()| ExitCode::SUCCESS) }))
        }
        Command::Sql(args) => block_on(tool_shell::sql(args)),
        Command::Subscribe(args) => block_on(tool_shell::subscribe(args)),
        Command::Replicate(args) => block_on(tool_transfer::replicate(args)),
        Command::Compare(args) => block_on(tool_transfer::compare(args)),
        Command::Import(args) => block_on(tool_transfer::import(args)),
        Command::Export(args) => block_on(tool_transfer::export(args)),
        Command::Backup(args) => block_on(tool_admin::backup(args)),
        Command::Restore(args) => {
            let tiering =
                args.to_cold_store.then(|| serve::cold_store(args.config.as_deref())).transpose()?;
            block_on(tool_offline::restore(args, tiering))
        }
        Command::Recover(args) => tool_offline::recover(&args),
        Command::Integration(args) => block_on(tool_admin::integration(args)),
        Command::Source(args) => block_on(tool_admin::source(args)),
        Command::Chain(args) => block_on(tool_admin::chain(args)),
        Command::Demo(args) => block_on(tool_demo::demo(args)),
        Command::Bench(args) => block_on(tool_bench::bench(args)),
        Command::Wal(args) => tool_offline::wal(&args),
        Command::Verify(args) => tool_offline::verify(&args),
        Command::Manual(args) => manual::print(&args).map(|()| ExitCode::SUCCESS),
        Command::Completions(args) => {
            generate::print_completions(&args, Cli::command()).map(|()| ExitCode::SUCCESS)
        }
        Command::Man(args) => generate::write_man_pages(&args, Cli::command()).map(|()| ExitCode::SUCCESS),
    }
}

/// Runs a command on a new runtime, and then ends its sessions.
fn block_on(command: CommandFuture) -> model::Result<ExitCode> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .max_blocking_threads(descriptors::blocking_threads())
        .enable_all()
        .thread_stack_size(engine::STACK_BYTES)
        .build()
        .map_err(|error| Error::internal("cannot start the runtime").caused_by(error))?;
    let done = runtime.block_on(command);
    runtime.block_on(connect::log_out_all());
    done
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Cli, clap::Error> {
        super::parse(line.split_whitespace().map(OsString::from))
    }

    #[test]
    fn the_definition_holds_together() {
        definition().debug_assert();
    }

    #[test]
    fn h_is_help_where_there_is_no_host() {
        for command in ["", "serve", "wal", "wal dump", "restore"] {
            assert_eq!(parse(&format!("tidemark {command} -h")).unwrap_err().exit_code(), 0, "{command}");
        }
    }

    #[test]
    fn h_is_the_host_and_help_is_help_everywhere() {
        let cli = parse("tidemark sql -h db:7000 -u ann -p secret -d power").unwrap();
        let Command::Sql(args) = cli.command else { panic!("not sql") };
        assert_eq!((args.connect.host.as_str(), args.connect.user.as_str()), ("db:7000", "ann"));
        for command in [
            "",
            "serve",
            "sql",
            "subscribe",
            "import",
            "export",
            "replicate",
            "compare",
            "backup",
            "restore",
            "recover",
            "integration",
            "integration create",
            "integration events",
            "source",
            "chain",
            "chain import",
            "chain test",
            "chain test-script",
            "demo",
            "bench",
            "bench write",
            "bench consume",
            "bench latency",
            "bench query",
            "wal",
            "wal verify",
            "wal dump",
            "wal repair",
            "verify",
            "manual",
            "completions",
            "man",
        ] {
            let error = parse(&format!("tidemark {command} --help")).unwrap_err();
            assert_eq!(error.exit_code(), 0, "{command}: {error}");
            let text = error.to_string();
            assert!(text.contains("Usage: tidemark"), "{command}: {text}");
            assert!(!text.contains("docs/"), "{command}: cite `tidemark manual PAGE`");
            let long = text.lines().find(|line| line.chars().count() > 120);
            assert_eq!(long, None, "{command}: too wide for a terminal");
        }
    }

    #[test]
    fn every_documented_option_is_taken() {
        for line in [
            "serve --data-dir d --grpc 127.0.0.1:0 --http 127.0.0.1:0 --config f --insecure --print-config",
            "serve --roles all",
            "serve --roles mnode,vnode,gateway",
            "integration create -f f --check -h x:1",
            "integration events n --type error --limit 3 -o json",
            "sql -s select -o csv --continue --tz +08:00",
            "sql -f file -o vertical -v",
            "subscribe t -g g --from none --replay --limit 3 --timeout 5s -o json --commit end --with-meta",
            "subscribe t -g g --set session.timeout.ms=6000 --set client.id=x --no-reconnect",
            "import f --into db.t --ts ts --tags a,b --name h_{a} --null NA --tz UTC --on-error skip",
            "replicate --from a:1 --to b:1 --topic t --group g --into d --start latest --until-end -u x -p y",
            "replicate --from a --to b --topic t --to-user x --to-password y --accept-loss",
            "compare --from a --to b --topic t --into d --since 2026-03-01 --until 5m --to-user x",
            "export db.t --to f --format csv --overwrite --raw-text",
            "export -q select -d db --dialect standard --to -",
            "demo",
            "demo --keep --cluster --grpc 127.0.0.1:0 --http 127.0.0.1:0 --insecure",
            "bench write --tables 10 --rows 10 --batch 5 --clients 2 --mode sql --order time -o json",
            "bench consume --kind stable --consumers 3 --embedded",
            "bench latency --rate 1000 --seconds 5 --kind query -h x:1",
            "bench query",
            "backup d -h x:1 --keep 3 --full",
            "backup s3://b/p --list -o json --s3-endpoint http://x --s3-instance-credentials",
            "backup d --verify",
            "restore d --data-dir x --until 2026-03-01T08:00:00Z --backup 2",
            "restore d --data-dir x --to-cold-store --config f",
            "wal verify p",
            "wal dump p",
            "wal repair p",
            "verify p",
            "manual",
        ] {
            parse(&format!("tidemark {line}")).unwrap_or_else(|e| panic!("{line}: {e}"));
        }
    }

    #[test]
    fn wrong_use_is_told() {
        for line in [
            "serve --roles foo",
            "serve --roles all,foo",
            "sql -s a -f b",
            "sql -o xml",
            "subscribe t",
            "subscribe t -g g --from first",
            "subscribe t -g g --timeout soon",
            "subscribe t -g g --set nonsense",
            "replicate --from a --to b",
            "replicate --from a --to b --topic t --start none",
            "compare --from a --to b",
            "compare --from a --to b -d d --topic t",
            "compare --from a --to b -d d --until soon",
            "export db.t",
            "export --to f",
            "export db -q select --to f",
            "import f --into db.",
            "import f --into db.t --name x",
            "import f --into db.t --tz Mars/Olympus",
            "backup d --keep 0",
            "backup d --list --keep 1",
            "restore d",
            "restore d --data-dir x --config f",
            "restore d --data-dir x --until yesterday",
            "demo --http 127.0.0.1:0",
            "demo --keep --http off",
            "completions",
            "completions cmd",
            "manual nonsense",
            "man",
            "wal",
            "nonsense",
        ] {
            let error =
                parse(&format!("tidemark {line}")).err().unwrap_or_else(|| panic!("{line} was taken"));
            assert_eq!(error.exit_code(), 2, "{line}");
        }
    }
}
