//! Statements, prepared or not.
//!
//! GetFlightInfo executes a statement, and DoGet only collects its rows. So an update that is sent as a query takes
//! effect once, however often the client fetches.

use std::sync::Arc;

use arrow::datatypes::{Schema, SchemaRef};
use arrow_flight::sql::{ActionCreatePreparedStatementResult, TicketStatementQuery};
use bytes::Bytes;
use engine::{LoadProgress, Outcome, PreparedStatement, Session};
use model::{Code, Error, Result};
use query::binding::{Binding, check_count};

use super::call::Call;
use super::registry::{Quota, Registry, new_key};
use super::result::{self, Messages};
use super::schema;
use super::upload::{Upload, conclude};

const PREPARED: Quota = Quota { count: 1_024, bytes: 64 << 20 };
/// The engine accounts for the memory of results.
const UNCLAIMED_RESULTS: Quota = Quota { count: 256, bytes: 0 };
/// The parameters that one handle holds between DoPut and GetFlightInfo.
const BOUND_BYTES_MAX: usize = 16 << 20;
/// The memory of an array apart from its values.
const ARRAY_BYTES: usize = 256;

pub(super) struct Statements {
    prepared: Registry<Prepared>,
    results: Registry<(Session, Messages)>,
}

#[derive(Clone)]
struct Prepared {
    statement: Arc<PreparedStatement>,
    bindings: Arc<[Binding]>,
}

/// What GetFlightInfo reports of an executed statement.
pub(super) struct Executed {
    pub schema: SchemaRef,
    /// Its handle is empty if there are no rows to fetch.
    pub ticket: TicketStatementQuery,
    pub affected: Option<u64>,
    pub note: String,
}

impl Statements {
    pub fn new() -> Self {
        Self { prepared: Registry::new(PREPARED), results: Registry::new(UNCLAIMED_RESULTS) }
    }

    /// Keeps the rows of a statement for DoGet.
    pub fn publish(&self, call: &Call, outcome: Outcome) -> Result<Executed> {
        let Outcome::Rows(mut rows) = outcome else {
            let note = if let Outcome::Noted(note)
            | Outcome::Warned { note, .. }
            | Outcome::Zone { note, .. } = &outcome
            {
                note.clone()
            } else {
                String::new()
            };
            let affected = Some(affected(call, outcome)?);
            return Ok(Executed {
                schema: Arc::new(Schema::empty()),
                ticket: TicketStatementQuery::default(),
                affected,
                note,
            });
        };
        let schema = Arc::new(schema::of_result(&rows.query.columns));
        let (note, statement_handle) = (rows.take_note()(), new_key());
        let messages = result::of_query(call, Arc::clone(&schema), rows);
        self.results.insert(&call.session.user, &statement_handle, (call.session.clone(), messages), 0);
        Ok(Executed { schema, ticket: TicketStatementQuery { statement_handle }, affected: None, note })
    }

    pub fn claim(&self, call: &Call, handle: &[u8]) -> Result<Messages> {
        if handle.is_empty() {
            return Ok(result::of_batches(&Schema::empty(), futures::stream::empty()));
        }
        // The session check keeps the rows from a new user with the name of a dropped one.
        let found =
            self.results.remove(&call.session.user, handle).filter(|(owner, _)| owner.check_open().is_ok());
        found.map(|(_, messages)| messages).ok_or_else(|| {
            Error::with(Code::InvalidParameters, "unknown ticket")
                .hint("a ticket works once, for its user: execute the query again")
        })
    }

    pub async fn prepare(&self, call: &Call, sql: &str) -> Result<ActionCreatePreparedStatementResult> {
        let statement = call.engine.prepare_statement(&call.session, &call.cx, sql).await?;
        let result = ActionCreatePreparedStatementResult {
            prepared_statement_handle: new_key(),
            dataset_schema: result_schema(call, &statement).await?,
            parameter_schema: schema::encode(&schema::of_parameters(statement.parameters()))?,
        };
        self.store(call, &result.prepared_statement_handle, Arc::new(statement), Vec::new(), 0);
        Ok(result)
    }

    pub fn close(&self, call: &Call, handle: &[u8]) {
        self.prepared.remove(&call.session.user, handle);
    }

    pub async fn schema(&self, call: &Call, handle: &[u8]) -> Result<Bytes> {
        result_schema(call, &self.get(call, handle)?.statement).await
    }

    /// Replaces the parameters of a statement. After an error it has none.
    pub async fn bind(&self, call: &Call, handle: &[u8], upload: &mut Upload<'_>) -> Result<()> {
        let statement = self.get(call, handle)?.statement;
        self.store(call, handle, Arc::clone(&statement), Vec::new(), 0);
        let (mut bindings, mut bytes) = (Vec::new(), 0);
        while let Some(batch) = upload.next().await? {
            check_count(statement.parameters().len(), batch.num_columns())?;
            bindings.push(Binding::new(batch.columns().to_vec())?);
            bytes += upload.batch_bytes + batch.num_columns() * ARRAY_BYTES;
            if bytes > BOUND_BYTES_MAX {
                return Err(Error::with(
                    Code::RequestTooLarge,
                    format!("the parameters exceed {BOUND_BYTES_MAX} bytes"),
                )
                .hint("execute the statement as an update (executemany), which has no such limit"));
            }
        }
        self.store(call, handle, statement, bindings, bytes);
        Ok(())
    }

    pub async fn execute(&self, call: &Call, handle: &[u8]) -> Result<Outcome> {
        let Prepared { statement, bindings } = self.get(call, handle)?;
        call.engine.execute_prepared(&call.session, &statement, &bindings).await
    }

    /// Executes a statement for each uploaded row, or once if it has no parameters.
    pub async fn update(&self, call: &Call, handle: &[u8], upload: &mut Upload<'_>) -> Result<Outcome> {
        let statement = self.get(call, handle)?.statement;
        let mut progress = LoadProgress::default();
        let load = async {
            while let Some(batch) = upload.next().await? {
                let binding = Binding::new(batch.columns().to_vec())?;
                call.engine.execute_many(&call.session, &statement, &binding, &mut progress).await?;
            }
            Ok(())
        };
        let outcome = conclude(load.await, progress)?;
        if upload.schema().is_some_and(|schema| !schema.fields().is_empty()) {
            return Ok(outcome);
        }
        // Some clients bind the parameters of an update in a call of their own, as for a query.
        self.execute(call, handle).await
    }

    fn get(&self, call: &Call, handle: &[u8]) -> Result<Prepared> {
        self.prepared.get(&call.session.user, handle).ok_or_else(|| {
            Error::with(Code::InvalidParameters, "unknown prepared statement").hint(format!(
                "prepare it again, and close unused ones: a user keeps at most {}",
                PREPARED.count
            ))
        })
    }

    fn store(
        &self,
        call: &Call,
        handle: &[u8],
        statement: Arc<PreparedStatement>,
        bindings: Vec<Binding>,
        bound_bytes: usize,
    ) {
        let bytes = statement.bytes() + bound_bytes;
        self.prepared.insert(
            &call.session.user,
            handle,
            Prepared { statement, bindings: bindings.into() },
            bytes,
        );
    }
}

pub(super) async fn result_schema(call: &Call, statement: &PreparedStatement) -> Result<Bytes> {
    schema::encode(&schema::of_result(&call.engine.describe_result(&call.session, statement).await?))
}

/// Completes a statement that the client sent as an update.
pub(super) fn affected(call: &Call, outcome: Outcome) -> Result<u64> {
    match outcome {
        Outcome::Affected(count) | Outcome::Warned { affected: count, .. } => Ok(count),
        Outcome::Use(name) => call.use_database(name).map(|()| 0),
        Outcome::Dialect(dialect) => call.set_dialect(dialect).map(|()| 0),
        Outcome::Zone { zone, .. } => call.set_zone(zone).map(|()| 0),
        Outcome::Rows(_) | Outcome::Done | Outcome::Noted(_) => Ok(0),
    }
}
