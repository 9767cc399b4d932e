//! The super tables that the server creates for itself.
//!
//! Their names are not reserved. A user who creates one first could read or forge its rows, so the server checks the
//! owner and the schema before it uses one.

use std::sync::Arc;

use mnode::{Database, Metadata};
use model::{Code, ColumnDef, DataType, DatabaseInfo, Error, Precision, Result, StableInfo};

/// The definition of a super table in a nanosecond database.
pub(crate) struct SystemStable {
    pub database: &'static str,
    pub name: &'static str,
    pub columns: &'static [(&'static str, DataType)],
    pub tag: (&'static str, DataType),
}

/// A super table that has passed the checks.
#[derive(Clone)]
pub(crate) struct CheckedStable {
    pub database: Arc<DatabaseInfo>,
    pub stable: Arc<StableInfo>,
}

impl SystemStable {
    pub fn create_statement(&self) -> String {
        let declare = |(name, data_type): &(&str, DataType)| format!("`{name}` {data_type}");
        let columns = Vec::from_iter(self.columns.iter().map(declare)).join(", ");
        let (database, name, tag) = (self.database, self.name, declare(&self.tag));
        format!("CREATE STABLE IF NOT EXISTS {database}.{name} ({columns}) TAGS ({tag})")
    }

    /// `None` if it does not exist yet. Fails if it or its database is not the server's.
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
    let found = columns.iter().map(|column| (column.name.as_str(), column.data_type));
    found.eq(declared.iter().copied()) && !columns.iter().any(|column| column.is_key)
}
