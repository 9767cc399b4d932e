//! Runs a script, and cancels it.

use std::sync::Arc;

use axum::Extension;
use axum::http::StatusCode;
use engine::{Outcome, ResultStream, StatementContext};
use gateway_http::Departure;
use model::{Code, Error, Place, Result, SqlDialect};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::editor::database_options;
use super::question::question;
use super::report::{self, Ending, Finished, Output};
use super::results::{Results, Source, Tab};
use super::running::{Control, Registration, RunningScripts};
use super::script::{Effect, Script, Step};
use crate::web::{Form, Operator, Reply};

/// Answers with a `question` if the script is destructive and not `confirmed`. Nothing has run then.
pub(super) async fn run(
    operator: Operator,
    Extension(results): Extension<Arc<Results>>,
    Extension(scripts): Extension<Arc<RunningScripts>>,
    departure: Departure,
    form: Form,
) -> Reply {
    let registration = scripts.register(Tab::of(&operator, &form)?)?;
    let _cancel_if_client_leaves = CancelOnDrop(registration.control.clone());
    let dialect = form.get("dialect").map(SqlDialect::parse).transpose()?.unwrap_or_default();
    let database = form.get("database").map(str::to_owned);
    let script = parse(&form, dialect, database.clone()).await?;
    let answer = if script.consequences.is_empty() || form.flag("confirmed")? {
        let runner = Runner { operator, results, registration, dialect, database };
        // The task outlives the request, so that a statement that writes is never abandoned halfway.
        tokio::spawn(Box::pin(runner.run(script, departure))).await.map_err(Error::internal)?
    } else {
        let text = question(&operator, &script).await;
        json!({ "question": text })
    };
    Ok(gateway_http::json(StatusCode::OK, answer.to_string()))
}

/// Answers with what the script does now, or with `null` if the tab runs none.
pub(super) async fn cancel(
    operator: Operator,
    Extension(scripts): Extension<Arc<RunningScripts>>,
    form: Form,
) -> Reply {
    let status = scripts.find(&Tab::of(&operator, &form)?).map(|control| {
        control.cancel();
        if control.is_writing() {
            "This statement makes changes and cannot be cancelled. The script stops after it."
        } else {
            "Cancelling…"
        }
    });
    Ok(gateway_http::json(StatusCode::OK, json!(status).to_string()))
}

struct CancelOnDrop(Control);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.cancel();
    }
}

async fn parse(form: &Form, dialect: SqlDialect, database: Option<String>) -> Result<Script> {
    let position = |name| form.parse(name, "a number from 1", |text| text.parse().ok().filter(|n| *n > 0));
    let start = Place { line: position("line")?.unwrap_or(1), column: position("column")?.unwrap_or(1) };
    let text = form.get("sql").unwrap_or_default().to_owned();
    let script = tokio::task::spawn_blocking(move || Script::parse(text, start, dialect, database));
    script.await.map_err(Error::internal)?
}

struct Runner {
    operator: Operator,
    results: Arc<Results>,
    registration: Registration,
    dialect: SqlDialect,
    database: Option<String>,
}

impl Runner {
    async fn run(mut self, script: Script, departure: Departure) -> Value {
        self.results.release(&self.registration.tab);
        let (mut finished, mut ending, mut has_written) = (Vec::new(), Ending::Complete, false);
        let last_write = script.steps.iter().rposition(|step| matches!(step.effect, Effect::Writes));
        for (index, step) in script.steps.iter().enumerate() {
            if Some(index) > last_write {
                departure.allow_cancel();
            }
            let (started, is_writing) = (Instant::now(), matches!(step.effect, Effect::Writes));
            if !self.registration.control.begin_statement(is_writing) {
                ending = Ending::Cancelled;
                break;
            }
            has_written |= is_writing;
            match self.step(script.sql(step), step).await {
                Ok(Some(output)) => finished.push(Finished { output, elapsed: started.elapsed() }),
                stopped => {
                    ending = stopped.map_or_else(Ending::Failed, |_| Ending::Cancelled);
                    break;
                }
            }
        }
        json!({
            "markup": report::render(&script, &finished, &ending).into_string(),
            "database": self.database.unwrap_or_default(),
            "databaseOptions": database_options(&self.operator).into_string(),
            "dialect": self.dialect,
            "isSecret": script.is_secret,
            "hasWritten": has_written,
        })
    }

    /// `None` if the statement was cancelled.
    async fn step(&mut self, sql: &str, step: &Step) -> Result<Option<Output>> {
        let (engine, session) = (Arc::clone(&self.operator.engine), self.operator.session.clone());
        let control = self.registration.control.clone();
        match &step.effect {
            Effect::Invalid(error) => Err(error.clone()),
            Effect::Writes => self.execute(sql, false).await.map(Some),
            // Dropping the execution ends the query.
            Effect::Reads => tokio::select! {
                output = self.execute(sql, true) => output.map(Some),
                () = control.cancelled() => Ok(None),
                error = session.terminated() => Err(error),
                () = engine.shutting_down() => Err(Error::of(Code::ShuttingDown)),
            },
        }
    }

    async fn execute(&mut self, sql: &str, only_reads: bool) -> Result<Output> {
        let Operator { engine, session, zone, .. } = &self.operator;
        let cx = engine.context(self.database.clone(), *zone).with_dialect(self.dialect);
        let outcome = engine.execute(session, &cx, sql).await?;
        Ok(match outcome {
            Outcome::Rows(rows) => self.keep(rows, only_reads.then_some((cx, sql))).await?,
            Outcome::Affected(count) => Output::Affected(count, String::new()),
            Outcome::Warned { affected, note } => Output::Affected(affected, note),
            Outcome::Done => Output::Done(String::new()),
            Outcome::Noted(note) => Output::Done(note),
            Outcome::Use(database) => {
                self.database = Some(database);
                Output::Done(String::new())
            }
            Outcome::Dialect(dialect) => {
                self.dialect = dialect;
                Output::Done(String::new())
            }
            Outcome::Zone { zone, note } => {
                self.operator.zone = zone;
                let scope =
                    "the zone applies to the rest of this script; results are shown in the zone of the page";
                Output::Done(format!("{scope}\n{note}").trim_end().to_owned())
            }
        })
    }

    async fn keep(&self, mut rows: ResultStream, source: Option<(StatementContext, &str)>) -> Result<Output> {
        let note = rows.take_note();
        let source = source.map(|(context, sql)| Source { context, sql: sql.to_owned() });
        let kept = self.results.keep(&self.operator.session, &self.registration.tab, rows, source).await?;
        Ok(Output::Rows {
            id: kept.id,
            count: kept.spool.rows(),
            is_cut: kept.spool.cut().is_some(),
            note: note(),
        })
    }
}
