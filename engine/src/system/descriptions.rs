//! Databases and tables as values, for protocols with catalog calls. Visibility is that of the system tables.

use std::sync::Arc;

use futures::future::BoxFuture;
use mnode::{Access, Database};
use model::{DatabaseInfo, Result, StableInfo, TableInfo, TableKind, TableSchema};

use super::scope::Scope;
use crate::engine::Engine;
use crate::read_scope::ReadScope;
use crate::resolve::Found;
use crate::session::Session;

/// The kind of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TableType {
    /// A super table.
    Stable,
    /// A child of a super table.
    Child,
    /// A table without tags.
    Normal,
    /// A view. Its schema is empty: [`Engine::view_columns`] plans it.
    View,
}

/// A table and its schema.
#[derive(Clone, Debug)]
pub struct TableDescription {
    /// Its database.
    pub database: Arc<DatabaseInfo>,
    /// Its name.
    pub name: String,
    /// Its kind.
    pub table_type: TableType,
    /// A child table has the schema of its super table.
    pub schema: Arc<TableSchema>,
}

impl TableDescription {
    fn of_stable(database: &Database, stable: &StableInfo) -> Self {
        Self::new(database, &stable.name, TableType::Stable, &stable.schema)
    }

    /// `None` if its super table has just been dropped.
    fn of_table(database: &Database, table: &TableInfo) -> Option<Self> {
        let (table_type, schema) = match &table.kind {
            TableKind::Normal { schema } => (TableType::Normal, schema),
            TableKind::Child { stable, .. } => (TableType::Child, &database.stable_by_uid(*stable)?.schema),
        };
        Some(Self::new(database, &table.name, table_type, schema))
    }

    fn new(database: &Database, name: &str, table_type: TableType, schema: &Arc<TableSchema>) -> Self {
        Self {
            database: Arc::clone(&database.info),
            name: name.to_owned(),
            table_type,
            schema: Arc::clone(schema),
        }
    }
}

impl Engine {
    /// The databases in which the user may read or write something, in name order.
    pub fn database_names(&self, session: &Session) -> Vec<String> {
        self.listed_scopes(session, Access::any).iter().map(|scope| scope.info().name.clone()).collect()
    }

    /// The tables and views of a database whose names pass `filter`, in name order. Empty if the user has no access to it.
    ///
    /// # Errors
    /// If a vgroup fails. Those known to be offline are left out.
    #[inline(never)]
    pub fn describe_tables<'a>(
        &'a self,
        session: &'a Session,
        database: &'a str,
        filter: &'a (dyn Fn(&str) -> bool + Sync),
    ) -> BoxFuture<'a, Result<Vec<TableDescription>>> {
        Box::pin(async move {
            let databases = Vec::from_iter(self.schema_scope(session, database).ok());
            let mut tables = Vec::new();
            for database in databases.iter().map(ReadScope::database) {
                let stables = database.stables.values().filter(|stable| filter(&stable.name));
                tables.extend(stables.map(|stable| TableDescription::of_stable(database, stable)));
            }
            self.each_table(&databases, Scope::default(), |database, _, table| {
                if filter(&table.name) {
                    tables.extend(TableDescription::of_table(database, table));
                }
                Ok(())
            })
            .await?;
            let no_columns = Arc::new(TableSchema::new(Vec::new(), Vec::new()));
            for database in databases.iter().map(ReadScope::database) {
                let views = database.views.keys().filter(|name| filter(name));
                tables.extend(
                    views.map(|name| TableDescription::new(database, name, TableType::View, &no_columns)),
                );
            }
            // The sort is stable, so a table hides a view of the same name.
            tables.sort_by(|a, b| a.name.cmp(&b.name));
            tables.dedup_by(|later, first| later.table_type == TableType::View && later.name == first.name);
            Ok(tables)
        })
    }

    /// The table with exactly this name.
    ///
    /// # Errors
    /// If the user may neither read nor write anything in the database.
    #[inline(never)]
    pub fn describe_table<'a>(
        &'a self,
        session: &'a Session,
        database: &'a str,
        name: &'a str,
    ) -> BoxFuture<'a, Result<Option<TableDescription>>> {
        Box::pin(self.cache.guard(async move {
            let found = self.find_in(&self.schema_scope(session, database)?, name).await?;
            let catalog = self.cache.catalog();
            let database = catalog.database(database)?;
            Ok(found.and_then(|found| match found {
                Found::Stable { stable, .. } => Some(TableDescription::of_stable(database, &stable)),
                Found::Table(found) => TableDescription::of_table(database, &found.table),
            }))
        }))
    }
}
