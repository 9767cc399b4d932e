//! Inserts encoded rows with COPY, and finds those that PostgreSQL refuses.

use std::ops::Range;
use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use futures::SinkExt as _;
use futures::future::try_join;
use model::{Error, Result};
use tokio::time::Instant;
use tokio_postgres::Statement;
use tokio_postgres::error::{DbError, Severity, SqlState};

use super::connection::{Connection, describe, lacks_partition};
use super::copy_binary::{HEADER, TRAILER};

/// After this long, the transaction commits what it has and leaves the rest to the next one. That keeps a search among
/// many refused rows from being lost to a timeout, or taken for a frozen executor.
const TRANSACTION_TIME: Duration = Duration::from_secs(1);

/// Consecutive rows with the same columns.
pub(super) struct Run {
    /// The COPY statement.
    pub(super) sql: String,
    pub(super) is_binary: bool,
    pub(super) data: Bytes,
    /// The index of each row's item, and its line in `data`.
    pub(super) rows: Vec<(usize, Range<usize>)>,
}

/// How PostgreSQL has answered a COPY.
enum Answer {
    Inserted,
    /// Because of one of its rows.
    Refused(Error),
    /// Fewer rows may succeed.
    TimedOut,
}

/// Inserts the rows in order, within the open transaction. Reports each row that it gets to, which is at least one unless
/// it has lowered the connection's pace.
///
/// # Errors
/// The transaction has failed for a reason that is no row's fault.
pub(super) async fn insert(
    connection: &mut Connection,
    runs: &[Run],
    mut report: impl FnMut(usize, &Result<()>) + Send,
) -> Result<()> {
    let deadline = Instant::now() + TRANSACTION_TIME;
    let mut savepoint = "SAVEPOINT copy";
    for run in runs {
        let statement = connection.statement(&run.sql).await?;
        // A refused part is halved until the row is alone.
        let mut parts = vec![run.rows.as_slice()];
        while let Some(rows) = parts.pop() {
            let (rows, later) = rows.split_at(rows.len().min(connection.pace.rows_max()));
            let (Some((_, first)), Some((_, last))) = (rows.first(), rows.last()) else { continue };
            parts.push(later);
            let (header, trailer) = if run.is_binary { (HEADER, TRAILER) } else { Default::default() };
            let data = [header.into(), run.data.slice(first.start..last.end), trailer.into()];
            let started = Instant::now();
            let finished = copy(connection, savepoint, &statement, data).await?;
            let answer = answer(connection, finished, rows.len(), started)?;
            savepoint = "RELEASE copy; SAVEPOINT copy";
            if !matches!(answer, Answer::Inserted) {
                connection.client.batch_execute("ROLLBACK TO copy").await.map_err(describe)?;
            }
            let result = match answer {
                Answer::Inserted => Ok(()),
                Answer::TimedOut => return Ok(()),
                Answer::Refused(_) if rows.len() > 1 => {
                    let (left, right) = rows.split_at(rows.len() / 2);
                    parts.extend([right, left]);
                    continue;
                }
                Answer::Refused(error) => Err(error),
            };
            rows.iter().for_each(|(index, _)| report(*index, &result));
            if Instant::now() >= deadline {
                return Ok(());
            }
        }
    }
    Ok(())
}

/// Sends runs with one statement in one COPY. Each is taken from `rest` while PostgreSQL reads those before it.
///
/// Returns false if a run is `None` or needs another statement, if a row is refused, or if the statement times out. The
/// transaction must then be rolled back.
pub(super) async fn stream(
    connection: &mut Connection,
    first: Run,
    rest: impl Iterator<Item = Option<Run>> + Send,
) -> Result<bool> {
    let statement = connection.statement(&first.sql).await?;
    let started = Instant::now();
    let mut sink = pin!(connection.client.copy_in(&statement).await.map_err(describe)?);
    let (header, trailer) = if first.is_binary { (HEADER, TRAILER) } else { Default::default() };
    sink.feed(Bytes::from(header)).await.map_err(describe)?;
    let (mut is_whole, mut rows, sql) = (true, 0, first.sql.clone());
    for run in std::iter::once(Some(first)).chain(rest) {
        let Some(run) = run.filter(|run| run.sql == sql) else {
            is_whole = false;
            break;
        };
        rows += run.rows.len();
        sink.send(run.data).await.map_err(describe)?;
        // The connection's task may share this thread.
        tokio::task::yield_now().await;
    }
    sink.feed(trailer.into()).await.map_err(describe)?;
    let finished = sink.finish().await;
    Ok(matches!(answer(connection, finished, rows, started)?, Answer::Inserted) && is_whole)
}

/// The outer error means that the COPY has not begun.
async fn copy(
    connection: &Connection,
    savepoint: &str,
    statement: &Statement,
    data: [Bytes; 3],
) -> Result<Result<u64, tokio_postgres::Error>> {
    let client = &connection.client;
    let ((), sink) =
        try_join(client.batch_execute(savepoint), client.copy_in(statement)).await.map_err(describe)?;
    let mut sink = pin!(sink);
    for part in data {
        sink.feed(part).await.map_err(describe)?;
    }
    Ok(sink.finish().await)
}

/// Classifies the end of a COPY of `rows` rows, and adapts the connection's pace.
fn answer(
    connection: &mut Connection,
    finished: Result<u64, tokio_postgres::Error>,
    rows: usize,
    started: Instant,
) -> Result<Answer> {
    match finished {
        Ok(_) => {
            connection.pace.succeeded(rows, started.elapsed());
            Ok(Answer::Inserted)
        }
        Err(error) if error.as_db_error().is_some_and(is_about_row) => {
            Ok(Answer::Refused(describe(error).hint("adapt the table, or the integration's columns")))
        }
        Err(error) if rows > 1 && error.code() == Some(&SqlState::QUERY_CANCELED) => {
            connection.pace.timed_out(rows, started.elapsed());
            Ok(Answer::TimedOut)
        }
        Err(error) => Err(describe(error)),
    }
}

/// Triggers and input functions may raise any code, so this lists the classes that concern the session, the schema or the
/// server instead.
fn is_about_row(error: &DbError) -> bool {
    let code = error.code();
    let is_general = matches!(
        code.code().get(..2),
        Some("08" | "25" | "28" | "3D" | "3F" | "40" | "42" | "53" | "55" | "57" | "58")
    ) || matches!(*code, SqlState::DATA_CORRUPTED | SqlState::INDEX_CORRUPTED)
        || lacks_partition(error);
    // A RAISE in PL/pgSQL is a trigger's verdict, whatever code its author chose.
    let is_raised = error.routine() == Some("exec_stmt_raise");
    // Some input functions, such as that of tsvector, report a bad value as a syntax error.
    error.parsed_severity() == Some(Severity::Error)
        && (!is_general || is_raised || *code == SqlState::SYNTAX_ERROR)
}
