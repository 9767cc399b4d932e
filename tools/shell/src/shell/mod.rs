//! `tidemark sql`: scripts, and the interactive shell.

mod complete;
mod insert_file;
mod quoted_names;
mod quoting;
mod repl;
mod run;
mod script;
mod set_zone;
mod split;

use std::io::{self, IsTerminal as _};
use std::process::ExitCode;

use clap::Args;
use encoding_rs::Encoding;
use model::{Error, Place, Result, SqlDialect, Zone, quote_name};
use tool_common::connect::ConnectArgs;
use tool_common::output::{Format, Printer, terminal_width};
use tool_common::{Signals, parse_dialect, parse_zone, print_error};

use super::subscribe::statement::Ended;
use run::Runner;
use script::Script;

/// `tidemark sql`.
#[derive(Debug, Args)]
#[command(
    after_help = "Without -s or -f, reads statements from the terminal or stdin and runs each as soon as it is\n\
                  complete. End a statement with `;`, or with `\\G` to print one value per line.\n\n\
                  Rows go to stdout; errors and notes go to stderr. A script stops at its first error with exit\n\
                  status 1. The shell also accepts `subscribe TOPIC -g GROUP;` (see `subscribe -h;`).\n\
                  See `tidemark manual sql` for the TDengine dialect, and `tidemark manual sql/standard` for standard SQL.\n\n\
                  Examples:\n\
                  tidemark sql -d power -s 'SELECT count(*) FROM meters'\n\
                  tidemark sql -f schema.sql && tidemark sql -s 'SHOW DATABASES' -o json"
)]
pub struct SqlArgs {
    /// Database to use; it must exist
    #[arg(short = 'd', long = "database", value_name = "DB", default_value = "", hide_default_value = true)]
    pub database: String,
    /// Run these statements, separated by `;`
    #[arg(short = 's', long = "statements", value_name = "STATEMENTS", conflicts_with = "file")]
    pub statements: Option<String>,
    /// Run the statements in this file; `-` is stdin
    #[arg(short = 'f', long = "file", value_name = "FILE")]
    pub file: Option<String>,
    /// Encoding of the file or stdin, such as windows-1252; a byte order mark overrides it [default: UTF-8]
    #[arg(long, value_name = "NAME", value_parser = parse_encoding, conflicts_with = "statements")]
    pub encoding: Option<&'static Encoding>,
    /// SQL mode: tdengine or standard; `SET sql_dialect` changes it
    #[arg(long, value_name = "MODE", value_parser = parse_dialect, default_value_t)]
    pub dialect: SqlDialect,
    /// Output format
    #[arg(short = 'o', long = "output", value_name = "FORMAT", value_enum, default_value_t)]
    pub output: Format,
    /// With -o csv, do not put an apostrophe before text that a spreadsheet would run as a formula
    #[arg(long)]
    pub raw_text: bool,
    /// Continue after an error; the exit status is still 1
    #[arg(long = "continue")]
    pub go_on: bool,
    /// Time zone for output and for timestamps without an offset [default: the server's zone]
    #[arg(long = "tz", value_name = "ZONE", value_parser = parse_zone, allow_hyphen_values = true)]
    pub zone: Option<String>,
    /// Server and user
    #[command(flatten)]
    pub connect: ConnectArgs,
}

fn parse_encoding(name: &str) -> Result<&'static Encoding, String> {
    Encoding::for_label_no_replacement(name.as_bytes())
        .ok_or_else(|| "write an encoding such as windows-1252, gbk or shift_jis".to_owned())
}

/// Runs it.
pub(super) async fn run(args: SqlArgs) -> Result<ExitCode> {
    let script = match (&args.statements, args.file.as_deref()) {
        (Some(statements), _) => Some(Script::of(statements, args.dialect)?),
        (None, Some("-")) => Some(Script::of_stdin(args.encoding, args.dialect)?),
        (None, Some(path)) => Some(Script::of_file(path, args.encoding, args.dialect)?),
        (None, None) if !io::stdin().is_terminal() => Some(Script::of_stdin(args.encoding, args.dialect)?),
        (None, None) => None,
    };
    let zone_name = args.zone.clone().unwrap_or_default();
    let connection = args.connect.connect(&args.database, &zone_name).await?;
    if zone_name.is_empty() {
        // The answer names the server's zone.
        connection.sql("SET TIMEZONE DEFAULT").await?;
    }
    let zone = Zone::parse(&connection.zone()).unwrap_or_default();
    if !args.database.is_empty() {
        // Else nothing would say that it is not there before a statement needs it, and then in other words.
        connection.sql(&format!("USE {}", quote_name(&args.database))).await?;
    }
    connection.set_dialect(args.dialect);
    let runner = Runner {
        connection,
        format: args.output,
        raw_text: args.raw_text,
        zone,
        signals: Signals::new()?,
        connect: args.connect,
        interactive: script.is_none(),
    };
    match script {
        Some(script) => {
            let origin = match (&args.statements, args.file.as_deref()) {
                (Some(_), _) => Origin::Argument,
                (None, Some("-") | None) => Origin::File("stdin"),
                (None, Some(path)) => Origin::File(path),
            };
            run_script(runner, script, origin, args.go_on).await
        }
        None => repl::run(runner).await.map(|()| ExitCode::SUCCESS),
    }
}

/// Where a script came from, as errors name it.
#[derive(Clone, Copy)]
enum Origin<'a> {
    /// `-s`
    Argument,
    File(&'a str),
}

/// The error of statement `number` of a script, with the place where its reader finds it.
fn located(error: Error, origin: Origin<'_>, number: usize, start: Place) -> Error {
    let place = error.place();
    let location = match origin {
        Origin::Argument => match place {
            Some(place) => format!("at statement {number}, {place}"),
            None => format!("in statement {number}"),
        },
        Origin::File(name) => match place {
            Some(place) => format!("at {name}, {}", place.in_whole(start)),
            None => format!("in the statement at {name}, {start}"),
        },
    };
    error.located(location)
}

/// Runs statement after statement; stops at the first error, which decides the exit status, or goes on.
async fn run_script(
    mut runner: Runner,
    mut script: Script,
    origin: Origin<'_>,
    go_on: bool,
) -> Result<ExitCode> {
    let mut printer = Printer::new(io::BufWriter::new(io::stdout()), runner.format, runner.zone)
        .raw_text(runner.raw_text)
        .fit_to(terminal_width());
    let mut code = ExitCode::SUCCESS;
    let mut number = 0;
    while let Some(statement) = runner.next(&mut script).await? {
        number += 1;
        let done = runner.execute(&statement, &mut printer).await;
        match done.map_err(|error| located(error, origin, number, statement.place)) {
            Ok(Ended::Done) => {}
            Ok(Ended::Faulty) if go_on => code = ExitCode::FAILURE,
            Ok(Ended::Faulty) => return Ok(ExitCode::FAILURE),
            Err(error) if go_on && !tool_common::is_broken_pipe(&error) => {
                print_error(&error, false);
                code = ExitCode::FAILURE;
            }
            Err(error) => return Err(error),
        }
    }
    Ok(code)
}

#[cfg(test)]
mod tests {
    use model::Code;

    use super::*;

    #[test]
    fn errors_are_where_the_script_has_them() {
        let script = "-- tables\nselect 1;\n  select\n from;";
        let start = split::statements(script, SqlDialect::Tdengine)[1].place;
        let text = |error: Error, origin| located(error, origin, 2, start).to_string();
        let wrong = || Error::of(Code::IncompleteSql).at(Place { line: 2, column: 6 });
        let first = || Error::of(Code::IncompleteSql).at(Place { line: 1, column: 7 });
        let file = Origin::File("a.sql");
        assert!(text(wrong(), file).ends_with("; at a.sql, line 4, column 6"), "{}", text(wrong(), file));
        assert!(text(first(), file).ends_with("; at a.sql, line 3, column 9"));
        assert!(text(wrong(), Origin::Argument).ends_with("; at statement 2, line 2, column 6"));
        let placeless = || Error::of(Code::IncompleteSql);
        assert!(text(placeless(), file).ends_with("; in the statement at a.sql, line 3, column 3"));
        assert!(text(placeless(), Origin::Argument).ends_with("; in statement 2"));
    }
}
