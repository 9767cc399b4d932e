//! Runs a statement and reads its response: a header, the batches and a summary.

use std::fmt;
use std::time::Duration;

use arrow_array::RecordBatch;
use arrow_schema::SchemaRef;
use futures::future::BoxFuture;
use model::{Code, Error, Result, SqlDialect};
use proto::v1;
use proto::v1::execute_response::Part;
use tokio::time::Instant;
use tonic::Streaming;

use crate::connection::Connection;
use crate::decode::{Column, Layout};
use crate::failure::{Repeat, error_of};
use crate::node::Session;
use crate::retry::{cost, is_transient};
use crate::row::Rows;

impl Connection {
    /// Runs one statement and streams its result. Dropping the result or this future cancels the statement.
    ///
    /// # Errors
    /// The server's error for the statement. [`Code::Unreachable`] if the connection is lost, [`Code::ShuttingDown`] if
    /// the server is stopping, or [`Code::OutcomeUnknown`] if a leader was lost. In those cases a read-only statement has
    /// already been retried, and any other statement may or may not have been executed.
    pub async fn sql(&self, sql: &str) -> Result<QueryResult> {
        self.sql_with_dialect(self.dialect(), sql).await
    }

    /// Like [`Self::sql`], but in the given SQL mode instead of the connection's.
    ///
    /// # Errors
    /// As [`Self::sql`].
    pub async fn sql_with_dialect(&self, dialect: SqlDialect, sql: &str) -> Result<QueryResult> {
        if sql.len() > model::limits::STATEMENT_BYTES_MAX {
            return Err(model::limits::statement_too_long());
        }
        let request = v1::ExecuteRequest {
            sql: sql.to_owned(),
            database: self.database(),
            zone: self.zone(),
            keeps_zone: true,
            dialect: dialect.to_string(),
        };
        let repeat = if only_reads(sql) { Repeat::Always } else { Repeat::IfNotExecuted };
        let answer = self.execute(&request, repeat).await?;
        Ok(QueryResult::new(answer, self.clone(), (repeat == Repeat::Always).then_some(request)))
    }

    #[inline(never)]
    fn execute<'a>(
        &'a self,
        request: &'a v1::ExecuteRequest,
        repeat: Repeat,
    ) -> BoxFuture<'a, Result<Answer>> {
        Box::pin(async move {
            self.call(repeat, |session| {
                let (request, connection) = (session.request(request.clone()), self.clone());
                async move {
                    let stream = session.sql().execute(request).await?.into_inner();
                    Answer::open(stream, session, &connection).await
                }
            })
            .await
        })
    }
}

/// The server's summary of a completed statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Summary {
    /// Rows in the result.
    pub rows: u64,
    /// Rows written or deleted, if the statement reports them.
    pub affected_rows: Option<u64>,
    /// Time spent in the server.
    pub elapsed: Duration,
    /// Human-readable warnings, one per line; usually empty. Examples: CREATE TOPIC IF NOT EXISTS found an existing
    /// topic, or the statement affected topics or consumer groups.
    pub note: String,
}

/// The streaming result of a statement. Dropping it before the end cancels the statement.
///
/// If its node fails before any row has been returned, a read-only statement is run again.
pub struct QueryResult {
    answer: Answer,
    connection: Connection,
    /// The statement, for as long as it may be run again.
    request: Option<v1::ExecuteRequest>,
    /// Attempts used up after the header had arrived.
    failed: u32,
}

/// The response to one execution of a statement.
struct Answer {
    stream: Streaming<v1::ExecuteResponse>,
    /// Held until the stream has ended.
    session: Option<Session>,
    layout: Layout,
    summary: Option<Summary>,
    opened: Instant,
}

impl fmt::Debug for QueryResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Answer { layout, summary, .. } = &self.answer;
        f.debug_struct("QueryResult").field("columns", &layout.columns).field("summary", summary).finish()
    }
}

impl QueryResult {
    fn new(answer: Answer, connection: Connection, request: Option<v1::ExecuteRequest>) -> Self {
        Self { answer, connection, request, failed: 0 }
    }

    /// Returns the column names and types; empty if the statement has no result set.
    #[must_use]
    pub fn columns(&self) -> &[Column] {
        &self.answer.layout.columns
    }

    /// Arrow schema of the batches.
    #[must_use]
    pub fn schema(&self) -> SchemaRef {
        SchemaRef::clone(&self.answer.layout.schema)
    }

    /// Whether the statement has a result set, even an empty one.
    #[must_use]
    pub fn has_rows(&self) -> bool {
        !self.columns().is_empty()
    }

    /// Returns the next batch, or `None` at the end. [`QueryResult::summary`] is available after that.
    ///
    /// # Errors
    /// The statement failed or the connection was lost.
    pub async fn next_batch(&mut self) -> Result<Option<RecordBatch>> {
        loop {
            match self.receive().await {
                Ok(batch) => {
                    self.request = None;
                    return Ok(batch);
                }
                Err(error) => self.restart(error).await?,
            }
        }
    }

    #[inline(never)]
    fn receive(&mut self) -> BoxFuture<'_, Result<Option<RecordBatch>>> {
        Box::pin(async move {
            let Some(node) = self.answer.session.as_ref().map(Session::node) else { return Ok(None) };
            let next = self.answer.next(&self.connection);
            let next = self.connection.nodes().guard(&node, Repeat::Always, next).await;
            next.map_err(|status| error_of(&status))
        })
    }

    /// Runs the statement again if that is safe and may help. Otherwise returns `error`.
    async fn restart(&mut self, error: Error) -> Result<()> {
        let Some(request) = self.request.as_ref().filter(|_| is_transient(&error)) else { return Err(error) };
        self.failed = self.failed.saturating_add(cost(&error, self.answer.opened.elapsed()));
        let Some(pause) = self.connection.retry_pause(self.failed) else { return Err(error) };
        tokio::time::sleep(pause).await;
        let answer = self.connection.execute(request, Repeat::Always).await?;
        // The caller may already have read the columns.
        if answer.layout.columns != self.answer.layout.columns {
            return Err(error);
        }
        self.answer = answer;
        Ok(())
    }

    /// Collects the remaining rows in memory.
    ///
    /// # Errors
    /// The statement failed or the connection was lost.
    pub async fn rows(mut self) -> Result<Rows> {
        let mut batches = Vec::new();
        loop {
            match self.receive().await {
                Ok(Some(batch)) => batches.push(batch),
                Ok(None) => return Ok(Rows { columns: self.answer.layout.columns, batches }),
                Err(error) => {
                    self.restart(error).await?;
                    batches.clear();
                }
            }
        }
    }

    /// Returns the summary, or `None` until the result has been read to the end.
    #[must_use]
    pub fn summary(&self) -> Option<&Summary> {
        self.answer.summary.as_ref()
    }

    /// Returns the number of rows written or deleted, or 0 if the statement does not report one.
    #[must_use]
    pub fn affected_rows(&self) -> u64 {
        self.answer.summary.as_ref().and_then(|s| s.affected_rows).unwrap_or(0)
    }
}

impl Answer {
    /// Reads the header; of a statement without columns also the end, so that its error is the call's.
    async fn open(
        mut stream: Streaming<v1::ExecuteResponse>,
        session: Session,
        connection: &Connection,
    ) -> Result<Self, tonic::Status> {
        let header = match stream.message().await?.and_then(|m| m.part) {
            Some(Part::Header(header)) => header,
            _ => return Err(refused(&Error::with(Code::InvalidMessage, "response has no header"))),
        };
        let layout = Layout::from_wire(header.columns).map_err(|e| refused(&e))?;
        let mut answer =
            Self { stream, session: Some(session), layout, summary: None, opened: Instant::now() };
        if answer.layout.columns.is_empty() {
            while answer.next(connection).await?.is_some() {}
        }
        Ok(answer)
    }

    async fn next(&mut self, connection: &Connection) -> Result<Option<RecordBatch>, tonic::Status> {
        if self.summary.is_some() {
            return Ok(None);
        }
        match self.stream.message().await?.and_then(|m| m.part) {
            Some(Part::Batch(batch)) => self.layout.batch(&batch.frame).map(Some).map_err(|e| refused(&e)),
            Some(Part::End(end)) => {
                if !end.database.is_empty() {
                    connection.set_database(end.database);
                }
                if !end.dialect.is_empty() {
                    connection.set_dialect(SqlDialect::parse(&end.dialect).map_err(|e| refused(&e))?);
                }
                if !end.zone.is_empty() {
                    connection.set_zone(end.zone);
                }
                self.summary = Some(Summary {
                    rows: end.rows,
                    affected_rows: end.affected_rows,
                    elapsed: Duration::from_micros(end.elapsed_us),
                    note: end.note,
                });
                // On to the end of the stream: one that is dropped before is reset, and a connection ends when that has
                // happened a thousand times. What is said has been said, whatever comes of it.
                let _ = self.stream.message().await;
                self.session = None;
                Ok(None)
            }
            Some(Part::Header(_)) => Err(refused(&Error::with(Code::InvalidMessage, "duplicate header"))),
            // A stream that just stops has lost its server; rows may be missing.
            None => Err(refused(&Error::with(Code::Unreachable, "the response ended early"))),
        }
    }
}

fn refused(error: &Error) -> tonic::Status {
    proto::status::to_status(error)
}

/// Whether the statement changes nothing, by its first word.
fn only_reads(sql: &str) -> bool {
    let start = sql.trim_start_matches(|c: char| c.is_whitespace() || c == '(');
    let word: String = start.chars().take_while(char::is_ascii_alphabetic).collect();
    ["select", "with", "values", "show", "describe", "desc", "explain"]
        .iter()
        .any(|w| w.eq_ignore_ascii_case(&word))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_reading_statements_are_repeated() {
        assert!(only_reads("  select 1") && only_reads("SHOW DATABASES") && only_reads("desc t"));
        assert!(only_reads("WITH a AS (SELECT 1) SELECT * FROM a") && only_reads("( (VALUES (1)))"));
        assert!(
            !only_reads("insert into t values (now, 1)") && !only_reads("create table t") && !only_reads("")
        );
    }
}
