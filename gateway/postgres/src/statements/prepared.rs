//! A statement of the extended protocol.

use std::sync::Arc;

use engine::TypedStatement;

use super::parse::{Command, Statement};
use crate::catalog::CatalogQuery;
use crate::values::{Column, Type, parameter_oid};

/// The OIDs with which a client leaves a parameter's type to the server.
const UNSPECIFIED_OIDS: [u32; 2] = [0, 705];

/// A statement that can be bound and executed many times.
pub(crate) struct Prepared {
    pub(super) statement: Statement,
    /// Absent unless it is [`Statement::Sql`] or declares a cursor.
    pub(super) target: Option<Target>,
    parameter_types: Vec<u32>,
    columns: Option<Vec<Column>>,
    bytes: usize,
}

/// Who answers a statement.
pub(super) enum Target {
    Engine(Box<EngineTarget>),
    Catalog(Arc<CatalogQuery>),
}

pub(super) struct EngineTarget {
    pub typed: TypedStatement,
    pub rewritten: Option<Rewritten>,
}

/// A statement whose text the catalog has changed. The result may depend on settings, as with `current_schema()`.
pub(super) struct Rewritten {
    pub original: String,
    pub result: String,
}

impl Prepared {
    /// `declared` has the client's types of the first parameters.
    pub(super) fn new(
        sql: &str,
        statement: Statement,
        target: Option<Target>,
        declared: &[u32],
        columns: Option<Vec<Column>>,
    ) -> Self {
        let (inferred, target_bytes) = match &target {
            Some(Target::Engine(target)) => {
                let EngineTarget { typed, rewritten } = &**target;
                let texts = rewritten.as_ref().map_or(0, |texts| texts.original.len() + texts.result.len());
                (typed.parameters().iter().copied().map(parameter_oid).collect(), typed.bytes() + texts)
            }
            Some(Target::Catalog(query)) => (query.parameters().to_vec(), query.bytes()),
            None => (Vec::new(), 0),
        };
        let parameter_types = Vec::from_iter((0..declared.len().max(inferred.len())).map(|index| {
            let declared = declared.get(index).filter(|oid| !UNSPECIFIED_OIDS.contains(oid));
            declared.or(inferred.get(index)).copied().unwrap_or(Type::Text.oid())
        }));
        let column_bytes = columns.iter().flatten().map(|column| size_of::<Column>() + column.name.len());
        let own_bytes = size_of::<Self>() + sql.len() + size_of_val(parameter_types.as_slice());
        let bytes = own_bytes + target_bytes + column_bytes.sum::<usize>();
        Self { statement, target, parameter_types, columns, bytes }
    }

    /// The OID of each parameter's type.
    pub fn parameter_types(&self) -> &[u32] {
        &self.parameter_types
    }

    /// `None` if it returns no rows, or is a FETCH.
    pub fn columns(&self) -> Option<&[Column]> {
        self.columns.as_deref()
    }

    /// An estimate of its size in memory.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The cursor of a FETCH.
    pub fn fetches_from(&self) -> Option<&str> {
        match &self.statement {
            Statement::Command(Command::Fetch { name, is_move: false, .. }) => Some(name),
            _ => None,
        }
    }

    /// The rows that each execution inserts, if several executions can be written as one.
    pub fn batch_rows(&self) -> Option<u64> {
        match &self.target {
            Some(Target::Engine(target)) => target.typed.inserted_rows(),
            _ => None,
        }
    }
}
