//! `tidemark integration` and `tidemark source`: run their SQL statements, and read and print their JSON form.

mod file;

use std::process::ExitCode;

use clap::{Args, Subcommand};
use client::Connection;
use model::integration::Direction;
use model::{Error, Result, quote_text};
use serde_json::Value;
use tool_common::connect::ConnectArgs;
use tool_common::output::Format;
use tool_common::print::{print_line, print_notes, print_rows};
use tool_common::{note, print_error};

/// The members of an entity that the server sets.
const SERVER_MEMBERS: [&str; 7] =
    ["id", "owner", "createdTime", "disconnectedTime", "status", "state", "health"];

/// `tidemark integration`.
#[derive(Debug, Args)]
#[command(
    after_help = "A FILE holds one JSON object or an array of them, in the shape of the REST API. `-` is stdin.\n\
                  See `tidemark manual integrations`.\n\n\
                  Examples:\n\
                  tidemark integration create -f webhook.json --check\n\
                  tidemark integration events webhook --type ERROR --limit 10"
)]
pub struct IntegrationArgs {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// `tidemark source`.
#[derive(Debug, Args)]
#[command(
    after_help = "A FILE holds one JSON object or an array of them, in the shape of the REST API. `-` is stdin.\n\
                  See `tidemark manual sources`.\n\n\
                  Examples:\n\
                  tidemark source create -f plant.json --check\n\
                  tidemark source events plant --type ERROR --limit 10"
)]
pub struct SourceArgs {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    connect: ConnectArgs,
}

impl IntegrationArgs {
    pub(super) async fn run(self) -> Result<ExitCode> {
        run(Direction::Sink, self.command, self.connect).await
    }
}

impl SourceArgs {
    pub(super) async fn run(self) -> Result<ExitCode> {
        run(Direction::Source, self.command, self.connect).await
    }
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List the integrations or sources with their state and lag
    #[command(disable_help_flag = true)]
    List(Output),
    /// Print an integration or source as JSON, with its id and state
    #[command(disable_help_flag = true)]
    Show(Name),
    /// Print a definition as JSON without its id and state, for `create` on another server
    #[command(disable_help_flag = true)]
    Export(Name),
    /// Create integrations or sources from a JSON file; an entry with an id updates the existing one
    #[command(disable_help_flag = true)]
    Create {
        #[command(flatten)]
        file: File,
        /// Save an entry only if its external system can be reached
        #[arg(long)]
        check: bool,
    },
    /// Validate the definitions in a JSON file and test their connections, without saving them
    #[command(disable_help_flag = true)]
    Check(File),
    /// Resume an integration or source where it stopped
    #[command(disable_help_flag = true)]
    Enable(Name),
    /// Stop an integration or source, and keep its read position
    #[command(disable_help_flag = true)]
    Disable(Name),
    /// Stop an integration or source, and start it again
    #[command(disable_help_flag = true)]
    Restart(Name),
    /// Delete an integration or source, and its read position
    #[command(disable_help_flag = true)]
    Drop(Name),
    /// Print the events of an integration or source, newest first
    #[command(disable_help_flag = true)]
    Events {
        #[command(flatten)]
        name: Name,
        /// Only events of this type
        #[arg(long = "type", value_name = "TYPE", value_parser = ["LC_EVENT", "STATS", "ERROR"], ignore_case = true)]
        kind: Option<String>,
        /// Maximum number of events to print
        #[arg(long, value_name = "N", default_value_t = 100)]
        limit: u32,
        #[command(flatten)]
        output: Output,
    },
}

#[derive(Debug, Args)]
struct Name {
    /// Name of the integration or source
    name: String,
}

impl Name {
    fn literal(&self) -> String {
        quote_text(&self.name)
    }
}

#[derive(Debug, Args)]
struct File {
    /// JSON file; `-` is stdin
    #[arg(short = 'f', long = "file", value_name = "FILE")]
    path: String,
}

#[derive(Debug, Args)]
struct Output {
    /// Output format
    #[arg(short = 'o', long = "output", value_name = "FORMAT", value_enum, default_value_t)]
    format: Format,
}

async fn run(direction: Direction, command: Command, connect: ConnectArgs) -> Result<ExitCode> {
    let keyword = direction.keyword();
    let open = async || connect.connect("", "UTC").await;
    let change = async |verb: &str, name: Name| {
        let result = open().await?.sql(&format!("{verb} {keyword} {}", name.literal())).await?;
        print_notes(&result, "");
        Ok::<_, Error>(())
    };
    match command {
        Command::List(output) => {
            print_rows(&open().await?, &format!("SHOW {keyword}S"), output.format).await?
        }
        Command::Show(name) => print_line(&format!("{:#}", entity(&open().await?, direction, &name).await?))?,
        Command::Export(name) => export(entity(&open().await?, direction, &name).await?)?,
        Command::Create { file, check } => {
            return send_file(&connect, direction, &file.path, Action::Save { check }).await;
        }
        Command::Check(file) => return send_file(&connect, direction, &file.path, Action::Check).await,
        Command::Enable(name) => change("ENABLE", name).await?,
        Command::Disable(name) => change("DISABLE", name).await?,
        Command::Restart(name) => change("RESTART", name).await?,
        Command::Drop(name) => change("DROP", name).await?,
        Command::Events { name, kind, limit, output } => {
            let kind = kind.map(|kind| format!(" TYPE {kind}")).unwrap_or_default();
            let statement = format!("SHOW {keyword} {} EVENTS{kind} LIMIT {limit}", name.literal());
            print_rows(&open().await?, &statement, output.format).await?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// What to do with each entry of a file.
#[derive(Clone, Copy)]
enum Action {
    Save { check: bool },
    Check,
}

/// An entry that the server refuses does not stop the later ones. An unavailable server does.
async fn send_file(
    connect: &ConnectArgs,
    direction: Direction,
    path: &str,
    action: Action,
) -> Result<ExitCode> {
    let entities = file::read(path, direction)?;
    let connection = connect.connect("", "UTC").await?;
    let mut status = ExitCode::SUCCESS;
    for (number, entity) in (1_usize..).zip(&entities) {
        let name =
            entity.get("name").and_then(Value::as_str).unwrap_or_default().replace(char::is_control, " ");
        let done = if entity.get("id").is_some_and(|id| !id.is_null()) { "updated" } else { "created" };
        let (verb, option, done) = match action {
            Action::Save { check } => ("CREATE", if check { " CHECK" } else { "" }, done),
            Action::Check => ("CHECK", "", "checked"),
        };
        let statement =
            format!("{verb} {} FROM JSON {}{option}", direction.keyword(), quote_text(&entity.to_string()));
        let locate = |error: Error| error.located(format!("at {path}, entry {number}, name={name}"));
        match connection.sql(&statement).await.map_err(locate) {
            Ok(result) => {
                print_notes(&result, &format!("{name}: "));
                // A closed stdout must not leave the later entries unsent.
                let _ = print_line(&format!("{done} {name}"));
            }
            Err(error) if error.may_retry() => return Err(error),
            Err(error) => {
                print_error(&error, false);
                status = ExitCode::FAILURE;
            }
        }
    }
    Ok(status)
}

async fn entity(connection: &Connection, direction: Direction, name: &Name) -> Result<Value> {
    let statement = format!("SHOW CREATE {} {} AS JSON", direction.keyword(), name.literal());
    let rows = connection.sql(&statement).await?.rows().await?;
    let row = (&rows).into_iter().next().ok_or_else(|| Error::internal("the server returned no row"))?;
    serde_json::from_str(&row.get::<String>(0)?).map_err(Error::internal)
}

fn export(mut entity: Value) -> Result<()> {
    if let Some(members) = entity.as_object_mut() {
        members.retain(|name, _| !SERVER_MEMBERS.contains(&name.as_str()));
    }
    let text = format!("{entity:#}");
    if text.contains("***") {
        note("note: secrets are exported as ***; replace them before you use this file with create");
    }
    print_line(&text)
}
