//! The interactive shell.

use std::collections::HashMap;
use std::io::{self, BufWriter, Write as _};
use std::path::PathBuf;

use client::Connection;
use model::{Error, Result, SqlDialect};
use parking_lot::Mutex;
use rustyline::error::ReadlineError;
use rustyline::history::FileHistory;
use rustyline::{CompletionType, Config, Editor};
use tool_common::output::{Printer, terminal_width};
use tool_common::{note, print_error};

use super::complete::{Lookup, SqlHelper, is_command};
use super::run::Runner;
use super::split::{first_word, is_complete, statements};
use crate::subscribe::statement::Ended;

const HISTORY_ENTRIES_MAX: usize = 10_000;
/// Names of one kind that completion knows.
const NAMES_MAX: usize = 10_000;

const HELP: &str = "\
Statements end with `;`, or with `\\G` to print one value per line. They can span several lines.
  SHOW DATABASES;   USE db;   SHOW STABLES;   DESCRIBE t;   SELECT ... ;
  subscribe TOPIC -g GROUP;    print a topic's rows as they arrive (options: subscribe -h;)
  SET sql_dialect = 'standard';    write queries in standard SQL ('tdengine' switches back)
Tab completes keywords, functions and names. Ctrl-R searches the history. Ctrl-C cancels a running statement
or discards the current input. A table that is wider than the terminal is printed with one value per line.
  help   show this help (also `?`)
  exit   quit (also Ctrl-D)";

/// Reads statements from the terminal until its user has had enough.
pub(super) async fn run(mut runner: Runner) -> Result<()> {
    let terminal = |e: ReadlineError| Error::internal("cannot use the terminal").caused_by(e);
    let config = Config::builder()
        .completion_type(CompletionType::List)
        .history_ignore_space(true)
        .max_history_size(HISTORY_ENTRIES_MAX)
        .map_err(terminal)?
        .build();
    let mut editor: Editor<SqlHelper, FileHistory> = Editor::with_config(config).map_err(terminal)?;
    let history = history_file();
    if let Some(path) = &history {
        // The first time there is none.
        let _ = editor.load_history(path);
    }
    let (version, settings) = (runner.connection.server_version(), runner.connection.settings());
    let is_tls = settings.tls || settings.tls_ca_file.is_some();
    let scheme = if is_tls && !settings.host.starts_with("https://") { "https://" } else { "" };
    note(&format!(
        "Tidemark {} on {scheme}{}, server {version}. Type `help` for help, `exit` to quit.",
        env!("CARGO_PKG_VERSION"),
        settings.host
    ));
    let mut stale = true;
    let mut pending = Pending::default();
    loop {
        if std::mem::take(&mut stale) {
            // Completion is a comfort: without names it still knows the keywords.
            let topics = first_column(&runner.connection, "SHOW TOPICS").await.unwrap_or_default();
            let mut known = runner.connection.complete().await.unwrap_or_default();
            known.extend(topics);
            let (lookup, dialect) = (cached_lookup(&runner.connection), runner.connection.dialect());
            editor.set_helper(Some(SqlHelper { names: known, pending: String::new(), dialect, lookup }));
        }
        if let Some(helper) = editor.helper_mut() {
            helper.pending.clone_from(&pending.0);
        }
        let line = match editor.readline(&pending.prompt(&runner.connection.database())) {
            Ok(line) => line,
            Err(ReadlineError::Interrupted) => {
                pending = Pending::default();
                continue;
            }
            Err(ReadlineError::Eof) => break,
            Err(error) => return Err(terminal(error)),
        };
        let Some(line) = pending.add(&line, runner.connection.dialect()) else { continue };
        if !holds_secret(&line) {
            let _ = editor.add_history_entry(line.trim());
        }
        if is_command(&line) {
            if line.contains('h') || line.contains('?') {
                note(HELP);
                continue;
            }
            break;
        }
        runner.signals.forget_interrupts();
        let mut printer = Printer::new(BufWriter::new(io::stdout()), runner.format, runner.zone)
            .raw_text(runner.raw_text)
            .fit_to(terminal_width());
        for statement in statements(&line, runner.connection.dialect()) {
            stale |= !only_reads(&statement.text);
            match runner.execute(&statement, &mut printer).await {
                Ok(Ended::Done) => {}
                Ok(Ended::Faulty) => break,
                Err(error) => {
                    let _ = printer.out().flush();
                    print_error(&error, false);
                    break;
                }
            }
        }
    }
    if let Some(path) = &history
        && let Err(error) = editor.save_history(path)
    {
        note(&format!("history was not saved: path={} cause={error}", path.display()));
    }
    Ok(())
}

/// Lines of statements whose end has not been typed yet.
#[derive(Debug, Default)]
struct Pending(String);

impl Pending {
    /// The current database, or where it is going on, as wide as that.
    fn prompt(&self, database: &str) -> String {
        let database = if database.is_empty() { "tidemark" } else { database };
        if self.0.is_empty() {
            return format!("{database}> ");
        }
        let width = database.chars().count();
        format!("{:>width$}> ", "-")
    }

    /// Takes a line; gives all of them once they are whole statements, or a command of the shell.
    fn add(&mut self, line: &str, dialect: SqlDialect) -> Option<String> {
        if line.trim().is_empty() && self.0.trim().is_empty() {
            return None;
        }
        if !self.0.is_empty() {
            self.0.push('\n');
        }
        self.0.push_str(line);
        (is_command(&self.0) || is_complete(&self.0, dialect)).then(|| std::mem::take(&mut self.0))
    }
}

/// Asks the server once for each statement. The line editor is synchronous: this thread waits for the answer, and the
/// connection's tasks go on.
fn cached_lookup(connection: &Connection) -> Lookup {
    let (known, connection) = (Mutex::new(HashMap::<String, Option<Vec<String>>>::new()), connection.clone());
    let runtime = tokio::runtime::Handle::current();
    Box::new(move |sql| {
        let ask = || tokio::task::block_in_place(|| runtime.block_on(first_column(&connection, sql))).ok();
        known.lock().entry(sql.to_owned()).or_insert_with(ask).clone()
    })
}

/// The texts of a result's first column, as many as completion has use for.
async fn first_column(connection: &Connection, sql: &str) -> Result<Vec<String>> {
    let mut result = connection.sql(sql).await?;
    let mut names = Vec::new();
    while names.len() < NAMES_MAX
        && let Some(batch) = result.next_batch().await?
    {
        let Some(column) = batch.columns().first() else { break };
        let text = |row| match client::value_at(column, row) {
            model::Value::Text(name) => Some(name),
            _ => None,
        };
        names.extend((0..batch.num_rows()).filter_map(text));
    }
    Ok(names)
}

/// `TIDEMARK_HISTORY`, or a file in the home directory.
fn history_file() -> Option<PathBuf> {
    let named = std::env::var_os("TIDEMARK_HISTORY").map(PathBuf::from);
    named.or_else(|| std::env::var_os("HOME").map(|home| PathBuf::from(home).join(".tidemark_history")))
}

/// Whether the line may contain a password, a device's token, an integration's settings or a rule chain, also if it is
/// mistyped.
fn holds_secret(line: &str) -> bool {
    let dialects = [SqlDialect::Tdengine, SqlDialect::Standard].into_iter();
    let texts = dialects.flat_map(|dialect| statements(line, dialect)).map(|statement| statement.text);
    model::secret_text::holds_credentials(line, texts.filter(|text| !only_reads(text)))
}

/// Names may be others after anything else.
fn only_reads(statement: &str) -> bool {
    let first = first_word(statement);
    ["select", "with", "values", "show", "describe", "desc", "explain", "insert", "delete"]
        .iter()
        .any(|w| w.eq_ignore_ascii_case(first))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unfinished_statement_shows_in_the_prompt() {
        let mut pending = Pending::default();
        assert_eq!((pending.prompt(""), pending.prompt("power")), ("tidemark> ".into(), "power> ".into()));
        assert_eq!(pending.add("  ", SqlDialect::Tdengine), None);
        assert_eq!(pending.prompt("power"), "power> ", "a blank line begins nothing");
        assert_eq!(pending.add("select ';", SqlDialect::Tdengine), None);
        assert_eq!(pending.prompt("power"), "    -> ");
        assert_eq!(pending.add("help", SqlDialect::Tdengine), None, "part of the text, no command");
        assert_eq!(
            pending.add("' from t; select 2;", SqlDialect::Tdengine).as_deref(),
            Some("select ';\nhelp\n' from t; select 2;")
        );
        assert_eq!(pending.prompt("p"), "p> ", "a new one begins");
        assert_eq!(pending.add("exit", SqlDialect::Tdengine).as_deref(), Some("exit"));
    }

    #[test]
    fn secrets_stay_out_of_the_history() {
        for line in [
            "create user ann PASS 'x';",
            "alter user ann pass'x';",
            "CREATE MQTT DEVICE 'd' TOKEN 'x' INTO db.s;",
            "select 1; alter mqtt device d\ntoken'x';",
            "create device d token x;",
            "create integration i type http from topic t with ('headers.Authorization' = 'x');",
            "create integratoin i type http from topic t with ('headers.Authorization' = 'x');",
            "alter integration i set ('otherProperties.sasl.oauthbearer.config' = 'x');",
            "alter integratoin i set ('credentials.password' = 'x');",
            "create or replace rule chian from json '{}';",
            "create rule chain c from '{}';",
            "/* new */ check integration from json '{}';",
            "alter source s set ('otherProperties.sasl.oauthbearer.config' = 'x');",
        ] {
            assert!(holds_secret(line), "{line}");
        }
        for line in [
            "select passed, token from device;",
            "show create integration i as json;",
            "disable integration i;",
            "alter table t set tag source = 'x';",
            "alter rule chain c set root;",
            "create mqtt device 'd' into db.s;",
            "create token t from user ann;",
            "insert into t values (now, 'http://a');",
        ] {
            assert!(!holds_secret(line), "{line}");
        }
    }
}
