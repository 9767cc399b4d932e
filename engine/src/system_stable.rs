//! The super tables that the server creates for itself.
//!
//! Their names are not reserved. A user who creates one first could read or forge its rows, so the server checks the
//! owner and the schema before it uses one.

use std::sync::Arc;

use futures::future::BoxFuture;
use mnode::{Database, Metadata};
use model::mqtt::OVERFLOW_COLUMN;
use model::{Code, ColumnDef, DataType, DatabaseInfo, Error, Precision, Result, StableInfo, Value};

use crate::engine::Engine;

/// The definition of a super table in a nanosecond database.
pub struct SystemStable<Name = &'static str> {
    /// Its database.
    pub database: Name,
    /// Its name.
    pub name: &'static str,
    /// The names and types of its columns, starting with the timestamp.
    pub columns: &'static [(&'static str, DataType)],
    /// The name and type of its only tag.
    pub tag: (&'static str, DataType),
}

/// A super table that has passed the checks.
#[derive(Clone)]
pub struct CheckedStable {
    /// Its database.
    pub database: Arc<DatabaseInfo>,
    /// Its definition.
    pub stable: Arc<StableInfo>,
}

/// Rows for one child table of a super table of the server. The writer assigns their timestamps.
pub struct SystemRows {
    /// The super table.
    pub stable: CheckedStable,
    /// The child table, which need not exist.
    pub table: String,
    /// The value of its tag.
    pub tag: Value,
    /// Each has the values of all columns but the timestamp.
    pub rows: Vec<Vec<Value>>,
}

impl SystemStable<&str> {
    /// The statement that creates it if it is missing.
    pub fn create_statement(&self) -> String {
        let declare = |(name, data_type): &(&str, DataType)| format!("`{name}` {data_type}");
        let columns = Vec::from_iter(self.columns.iter().map(declare)).join(", ");
        let (database, name, tag) = (self.database, self.name, declare(&self.tag));
        format!("CREATE STABLE IF NOT EXISTS {database}.{name} ({columns}) TAGS ({tag})")
    }

    /// `None` if it does not exist yet. Fails if it or its database is not the server's. Its columns may have been
    /// given more room since it was created.
    pub fn find(&self, metadata: &Metadata) -> Result<Option<CheckedStable>> {
        let Ok(database) = metadata.catalog().database(self.database) else { return Ok(None) };
        check_database(metadata, database)?;
        let Some(stable) = database.stables.get(self.name) else { return Ok(None) };
        let schema = &stable.schema;
        if !are_declared(&schema.columns, self.columns) || !are_declared(&schema.tags, &[self.tag]) {
            let name = format!("{}.{}", self.database, self.name);
            let text = format!("the server needs the super table {name}, but it has another schema");
            return Err(Error::text(Code::StableExists, text)
                .hint(format!("save its rows and run DROP STABLE {name}; the server creates it again")));
        }
        Ok(Some(CheckedStable { database: Arc::clone(&database.info), stable: Arc::clone(stable) }))
    }
}

impl Engine {
    /// Creates a super table of messages, and its database, which keeps them for a week. The caller holds the lock of
    /// [`Self::lock_ddl`].
    #[inline(never)]
    pub fn ensure_log_stable<'a>(
        &'a self,
        stable: &'a SystemStable<&str>,
        vgroups: u32,
    ) -> BoxFuture<'a, Result<CheckedStable>> {
        Box::pin(async move {
            let database = stable.database;
            if self.cache.catalog().database(database).is_err() {
                self.run_as_system(&format!(
                    "CREATE DATABASE IF NOT EXISTS {database} VGROUPS {vgroups} PRECISION 'ns' DURATION 1d KEEP 7d BUFFER 32 \
                     WAL_RETENTION_PERIOD 604800 WAL_RETENTION_SIZE 1024000 REPLICA {}",
                    self.system_replicas()
                ))
                .await?;
            }
            if stable.find(&self.metadata())?.is_none() {
                self.run_as_system(&stable.create_statement()).await?;
            }
            stable.find(&self.metadata())?.ok_or_else(|| changed_meanwhile(database))
        })
    }
}

/// The error for a database that another client has changed while the server was creating it.
pub fn changed_meanwhile(database: &str) -> Error {
    Error::with(Code::Conflict, format_args!("{database} was changed while the server set it up"))
}

pub(crate) fn check_database(metadata: &Metadata, database: &Database) -> Result<()> {
    let (name, owner) = (&database.info.name, &database.creator);
    let problem = if !metadata.privileges(owner).is_super() {
        format!("its owner {owner} is not a super user")
    } else if database.info.options.precision != Precision::Ns {
        "its precision is not 'ns'".to_owned()
    } else {
        return Ok(());
    };
    Err(Error::text(Code::DatabaseExists, format!("the server needs the database {name}, but {problem}"))
        .hint(format!(
            "save its data, drop its topics and run DROP DATABASE {name}; the server creates it again"
        )))
}

fn are_declared(columns: &[ColumnDef], declared: &[(&str, DataType)]) -> bool {
    let columns = match columns {
        [first @ .., last] if last.named() == (OVERFLOW_COLUMN, DataType::Blob) => first,
        all => all,
    };
    let holds = |(column, (name, data_type)): (&ColumnDef, &(&str, DataType))| {
        let found = column.data_type;
        let has_more_room = data_type.widens_to(found) || (found.is_blob() && data_type.converts_to(found));
        column.name == *name && !column.is_key && (found == *data_type || has_more_room)
    };
    columns.len() == declared.len() && columns.iter().zip(declared).all(holds)
}
