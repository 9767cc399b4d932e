//! The prepared statements and portals of a connection, within their limits.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::cursor::Suspended;
use crate::errors::{PgError, PgResult};
use crate::statements::Prepared;
use crate::values::{Column, Format, Parameters};

const STATEMENTS_MAX: usize = 10_000;
const PORTALS_MAX: usize = 256;
/// For the named statements and portals of one connection.
const BYTES_MAX: usize = 64 << 20;
/// An unnamed statement or portal of up to this size is never refused for what others hold.
const UNCHARGED_BYTES_MAX: usize = 256 << 10;

pub(super) struct Statement {
    pub sql: String,
    /// The types that Parse has named.
    pub declared: Vec<u32>,
    pub prepared: Prepared,
    _charge: Charge,
}

pub(super) struct Portal {
    pub stage: Stage,
    /// Of the result, as in Bind.
    pub formats: Vec<Format>,
    /// Whether it outlives its transaction.
    pub is_held: bool,
    _charge: Charge,
}

pub(super) enum Stage {
    Bound(Arc<Statement>, Parameters),
    Open(Vec<Column>, Suspended),
    /// It returns no rows and has run, or it has failed.
    Done,
}

/// Memory of the connection and of the port, released on drop.
type Charge = [Option<OwnedSemaphorePermit>; 2];

/// The unnamed statement and the unnamed portal have the empty name.
pub(super) struct Registry {
    statements: BTreeMap<String, Arc<Statement>>,
    portals: BTreeMap<String, Portal>,
    own_bytes: Arc<Semaphore>,
    port_bytes: Arc<Semaphore>,
}

impl Registry {
    pub fn new(port_bytes: Arc<Semaphore>) -> Self {
        let own_bytes = Arc::new(Semaphore::new(BYTES_MAX));
        Self { statements: BTreeMap::new(), portals: BTreeMap::new(), own_bytes, port_bytes }
    }

    pub fn add_statement(
        &mut self,
        name: String,
        sql: String,
        declared: Vec<u32>,
        prepared: Prepared,
    ) -> PgResult<()> {
        if self.statements.contains_key(&name) {
            return Err(PgError::new("42P05", format!("prepared statement \"{name}\" already exists"))
                .hint("close it first, or choose another name"));
        }
        if self.statements.len() >= STATEMENTS_MAX && !name.is_empty() {
            let message = format!("the connection has {STATEMENTS_MAX} prepared statements");
            return Err(PgError::new("54000", message).hint("close unused ones, or run DEALLOCATE ALL"));
        }
        let bytes = size_of::<Statement>() + sql.len() + size_of_val(declared.as_slice()) + prepared.bytes();
        let _charge = self.charge(&name, bytes)?;
        self.statements.insert(name, Arc::new(Statement { sql, declared, prepared, _charge }));
        Ok(())
    }

    pub fn statement(&self, name: &str) -> PgResult<&Arc<Statement>> {
        self.statements.get(name).ok_or_else(|| {
            PgError::new("26000", format!("prepared statement \"{name}\" does not exist"))
                .hint("prepare it on this connection")
        })
    }

    pub fn close_statement(&mut self, name: &str) {
        self.statements.remove(name);
    }

    /// The unnamed statement stays, as in PostgreSQL.
    pub fn close_statements(&mut self) {
        self.statements.retain(|name, _| name.is_empty());
    }

    pub fn add_portal(
        &mut self,
        name: String,
        stage: Stage,
        formats: Vec<Format>,
        is_held: bool,
    ) -> PgResult<()> {
        if name.is_empty() {
            self.close_portal("");
        } else if self.portals.contains_key(&name) {
            return Err(PgError::new("42P03", format!("cursor \"{name}\" already exists"))
                .hint("close it first, or choose another name"));
        } else if self.portals.len() >= PORTALS_MAX {
            let message = format!("the connection has {PORTALS_MAX} portals and cursors");
            return Err(PgError::new("54000", message).hint("close unused ones, or end the transaction"));
        }
        let bound = if let Stage::Bound(_, parameters) = &stage { parameter_bytes(parameters) } else { 0 };
        let _charge = self.charge(&name, size_of::<Portal>() + formats.len() + bound)?;
        self.portals.insert(name, Portal { stage, formats, is_held, _charge });
        Ok(())
    }

    pub fn portal(&mut self, name: &str) -> PgResult<&mut Portal> {
        self.portals.get_mut(name).ok_or_else(|| {
            PgError::new("34000", format!("portal or cursor \"{name}\" does not exist"))
                .hint("it ends with its transaction: send BEGIN first, or declare it WITH HOLD")
        })
    }

    /// The statement of a portal that has not run yet.
    pub fn bound_statement(&self, name: &str) -> Option<&Arc<Statement>> {
        match &self.portals.get(name)?.stage {
            Stage::Bound(statement, _) => Some(statement),
            Stage::Open(..) | Stage::Done => None,
        }
    }

    pub fn close_portal(&mut self, name: &str) {
        self.portals.remove(name);
    }

    pub fn close_portals(&mut self) {
        self.portals.clear();
    }

    pub fn end_transaction(&mut self) {
        self.portals.retain(|_, portal| portal.is_held);
    }

    fn charge(&self, name: &str, bytes: usize) -> PgResult<Charge> {
        if name.is_empty() && bytes <= UNCHARGED_BYTES_MAX {
            return Ok([None, None]);
        }
        let permits = u32::try_from(name.len() + bytes).unwrap_or(u32::MAX);
        let acquire = |budget: &Arc<Semaphore>, whose: &str, hint: &str| {
            Arc::clone(budget).try_acquire_many_owned(permits).map_err(|_| {
                let message = format!("no memory for {bytes} more bytes of statements and portals {whose}");
                PgError::new("53200", message).hint(format!("close unused prepared statements{hint}"))
            })
        };
        let own =
            (!name.is_empty()).then(|| acquire(&self.own_bytes, "on this connection", "")).transpose()?;
        Ok([own, Some(acquire(&self.port_bytes, "on this port", ", or raise query_memory_bytes")?)])
    }
}

/// An estimate of their size in memory.
pub(super) fn parameter_bytes(parameters: &Parameters) -> usize {
    let values = parameters.values.iter().flatten().map(|value| value.len()).sum::<usize>();
    size_of::<Parameters>() + size_of_val(parameters.values.as_slice()) + values
}
