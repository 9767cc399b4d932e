//! `tidemark chain`: runs the SQL statements for rule chains, and checks and tests their files in this process.

mod file;
mod report;
mod script;
mod storage;
mod test;

use std::process::ExitCode;

use clap::{Args, Subcommand};
use client::Connection;
use model::{Error, Result, quote_text};
use tool_common::connect::ConnectArgs;
use tool_common::note;
use tool_common::output::Format;
use tool_common::print::{print_line, print_notes, print_rows};

use self::file::FileArgs;

/// `tidemark chain`.
#[derive(Debug, Args)]
#[command(
    after_help = "A FILE is a rule chain export of ThingsBoard. `-` is stdin. See `tidemark manual rule-chains`.\n\n\
                        Examples:\n\
                        tidemark chain test alarms.json --topic readings\n\
                        tidemark chain import alarms.json --root\n\
                        tidemark chain import exported/*.json"
)]
pub struct ChainArgs {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    connect: ConnectArgs,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Create rule chains from files, and resolve the links between the chains
    #[command(disable_help_flag = true)]
    Import(ImportArgs),
    /// Check rule chain files and list their problems; needs no server
    #[command(disable_help_flag = true)]
    Validate(FileArgs),
    /// List the chains with their state
    #[command(disable_help_flag = true)]
    List {
        /// Output format
        #[arg(short = 'o', long = "output", value_name = "FORMAT", value_enum, default_value_t)]
        format: Format,
    },
    /// Print a chain as JSON that `tidemark chain import` reads
    #[command(disable_help_flag = true)]
    Export(Name),
    /// Delete a chain
    #[command(disable_help_flag = true)]
    Drop(Name),
    /// Make a chain the root chain of a queue
    #[command(disable_help_flag = true)]
    SetRoot {
        #[command(flatten)]
        name: Name,
        /// Queue whose root chain is set
        #[arg(long, value_name = "QUEUE", default_value = model::rules::MAIN)]
        queue: String,
    },
    /// Run a script on a sample message, without a server
    #[command(disable_help_flag = true)]
    TestScript(script::ScriptArgs),
    /// Run the chain in a file on the retained history of a topic, without side effects
    #[command(disable_help_flag = true)]
    Test(test::TestArgs),
}

#[derive(Debug, Args)]
struct Name {
    /// The chain's name
    name: String,
}

#[derive(Debug, Args)]
struct ImportArgs {
    #[command(flatten)]
    file: FileArgs,
    /// Use this name instead of the one in the file
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Make the imported chain the root chain of the queue Main, or of the one in --queue
    #[arg(long)]
    root: bool,
    /// Queue whose root chain --root sets
    #[arg(long, value_name = "QUEUE", requires = "root")]
    queue: Option<String>,
    /// Replace a chain of the same name
    #[arg(long)]
    overwrite: bool,
}

pub(super) async fn run(ChainArgs { command, connect }: ChainArgs) -> Result<ExitCode> {
    let open = async || connect.connect("", "UTC").await;
    let change = async |statement: String| {
        print_notes(&open().await?.sql(&statement).await?, "");
        Ok::<_, Error>(())
    };
    match command {
        Command::Import(args) => return import(&args, &connect).await,
        Command::Validate(file) => return file::validate(&file),
        Command::List { format } => print_rows(&open().await?, "SHOW RULE CHAINS", format).await?,
        Command::Export(Name { name }) => {
            let file = export(&open().await?, &name).await?;
            if file.contains("***") {
                note("note: secrets are exported as ***; an import with --overwrite keeps the stored ones");
            }
            print_line(&file)?;
        }
        Command::Drop(Name { name }) => change(format!("DROP RULE CHAIN {}", quote_text(&name))).await?,
        Command::SetRoot { name: Name { name }, queue } => {
            let (name, queue) = (quote_text(&name), quote_text(&queue));
            change(format!("ALTER RULE CHAIN {name} SET ROOT OF QUEUE {queue}")).await?;
        }
        Command::TestScript(args) => return script::run(&args),
        Command::Test(args) => return test::run(&args, &connect).await,
    }
    Ok(ExitCode::SUCCESS)
}

async fn import(args: &ImportArgs, connect: &ConnectArgs) -> Result<ExitCode> {
    let file = quote_text(&args.file.read()?);
    let verb = if args.overwrite { "CREATE OR REPLACE" } else { "CREATE" };
    let name = args.name.as_deref().map(quote_text).unwrap_or_default();
    let mut options = format!("'root' = {}, 'unsupported' = '{}'", args.root, args.file.unsupported);
    options.extend(args.queue.as_deref().map(|queue| format!(", 'queue' = {}", quote_text(queue))));
    let links = args.file.links();
    if !links.is_empty() {
        let json = serde_json::to_string(&links).map_err(Error::internal)?;
        options = format!("{options}, 'links' = {}", quote_text(&json));
    }
    let statement = format!("{verb} RULE CHAIN {name} FROM JSON {file} WITH ({options})");
    let rows = match connect.connect("", "UTC").await?.sql(&statement).await {
        // It has a line for each problem of the file.
        Err(error) if error.message().contains('\n') => {
            note(error.message());
            note(error.help());
            return Ok(ExitCode::FAILURE);
        }
        result => result?.rows().await?,
    };
    for row in rows.iter() {
        let warnings: Option<String> = row.by_name("warnings")?;
        warnings.unwrap_or_default().lines().for_each(|warning| note(&format!("warning: {warning}")));
        print_line(&format!("imported {}", row.by_name::<String>("name")?))?;
    }
    Ok(ExitCode::SUCCESS)
}

async fn export(connection: &Connection, name: &str) -> Result<String> {
    let rows = connection.sql(&format!("SHOW CREATE RULE CHAIN {}", quote_text(name))).await?.rows().await?;
    rows.iter().next().ok_or_else(|| Error::internal("the server returned no row"))?.get(0)
}
