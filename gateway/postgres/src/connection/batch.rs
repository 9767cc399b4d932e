//! Merges consecutive executions of one INSERT into one write.
//!
//! Drivers send a batch as one Bind and Execute for each row, and read the replies after Sync or Flush. The replies stay in
//! the output, without their CommandComplete, until the rows are stored.

use std::sync::Arc;

use pgwire::messages::extendedquery::TARGET_TYPE_BYTE_PORTAL;

use super::client::Client;
use super::failure::{Failure, Handled};
use super::frontend::Request;
use super::registry::{Statement, parameter_bytes};
use crate::errors::PgError;
use crate::values::Parameters;

const BYTES_MAX: usize = 1 << 20;

/// Executions that have not run yet. The output must not be sent while there are any.
pub(super) struct Batch {
    statement: Arc<Statement>,
    tag: String,
    executions: Vec<Parameters>,
    /// For each execution, where in the output its CommandComplete belongs.
    marks: Vec<usize>,
    bytes: usize,
}

impl Batch {
    /// `None` if the executions of this statement cannot be merged.
    pub fn new(statement: &Arc<Statement>) -> Option<Self> {
        let tag = format!("INSERT 0 {}", statement.prepared.batch_rows()?);
        Some(Self {
            statement: Arc::clone(statement),
            tag,
            executions: Vec::new(),
            marks: Vec::new(),
            bytes: 0,
        })
    }

    pub fn push(&mut self, parameters: Parameters, client: &Client<'_>) {
        self.bytes += parameter_bytes(&parameters);
        self.executions.push(parameters);
        self.marks.push(client.socket.output.bytes.len());
    }

    /// Whether `request` can be handled before the batch is stored. It must have no effect that would outlast a failure
    /// of the batch.
    pub fn admits(&self, request: &Request, client: &Client<'_>) -> bool {
        let is_ours = |statement: &Arc<Statement>| Arc::ptr_eq(statement, &self.statement);
        let names_ours =
            |name: Option<&str>| client.registry.statement(name.unwrap_or_default()).is_ok_and(is_ours);
        let continues = match request {
            // Some drivers prepare the unnamed statement again for each row.
            Request::Parse(parse) => {
                parse.name.is_none()
                    && names_ours(None)
                    && (&parse.query, &parse.type_oids) == (&self.statement.sql, &self.statement.declared)
            }
            Request::Bind(bind) => bind.portal_name.is_none() && names_ours(bind.statement_name.as_deref()),
            Request::Describe(describe) => {
                describe.target_type == TARGET_TYPE_BYTE_PORTAL && describe.name.is_none()
            }
            Request::Execute(execute) => {
                execute.name.is_none() && client.registry.bound_statement("").is_some_and(is_ours)
            }
            _ => false,
        };
        continues && self.bytes < BYTES_MAX && !client.socket.output.is_full()
    }

    /// Stores the rows and completes the replies. After a failure, the replies end where the failed execution's would.
    pub async fn store(self, client: &mut Client<'_>) -> Handled {
        let mut stored = 0;
        let outcome = self.execute(client, &mut stored).await;
        let output = &mut client.socket.output;
        let (held, mut sent) = (output.bytes.split(), 0);
        for (index, &mark) in self.marks.iter().enumerate() {
            output.bytes.extend_from_slice(held.get(sent..mark).unwrap_or_default());
            if index == stored {
                return outcome;
            }
            output.complete(self.tag.as_str());
            sent = mark;
        }
        output.bytes.extend_from_slice(held.get(sent..).unwrap_or_default());
        outcome
    }

    /// A write with a bad row stores nothing. It is halved until that row is alone, so that the client gets the same
    /// replies as without merging.
    async fn execute(&self, client: &mut Client<'_>, stored: &mut usize) -> Handled {
        client.begin_statement()?;
        let mut step = self.executions.len();
        while let Some(part) = self.executions.get(*stored..).and_then(|rest| rest.chunks(step.max(1)).next())
        {
            let write = client.state.execute(&self.statement.prepared, part);
            match client.interrupts.guard(client.socket, write).await {
                Ok(_) => *stored += part.len(),
                Err(Failure::Error(error)) if part.len() > 1 && may_concern_one_row(&error) => {
                    step = part.len() / 2
                }
                Err(failure) => return Err(client.locate(failure, &self.statement.sql)),
            }
        }
        Ok(())
    }
}

/// The classes of malformed and bad values, violated constraints, invalid statements and exceeded limits.
fn may_concern_one_row(error: &PgError) -> bool {
    matches!(error.state().get(..2), Some("08" | "22" | "23" | "42" | "54"))
}
