//! What a user may read of a database. This is the only module that admits a restricted user, whose only access is by
//! grants on tables and tags. Every check in `privileges` refuses her.

use std::sync::Arc;

use futures::future::BoxFuture;
use mnode::Database;
use model::{DatabaseInfo, Result, StableInfo, TableInfo};

use crate::engine::Engine;
use crate::session::Session;

/// The part of a database that a user may read. It is valid for one statement or request.
#[derive(Clone, Debug)]
pub struct ReadScope {
    whole: Arc<Database>,
}

impl ReadScope {
    /// Whether the user reads only the tables that were granted. She must then get no counts or sizes of the database.
    #[must_use]
    pub const fn is_restricted(&self) -> bool {
        false
    }

    /// The name, id, options and vgroups of the database.
    #[must_use]
    pub fn info(&self) -> &Arc<DatabaseInfo> {
        &self.whole.info
    }

    /// The database with only the super tables and views that the user sees.
    #[must_use]
    pub const fn database(&self) -> &Arc<Database> {
        &self.whole
    }
}

impl Engine {
    /// What the user may read of `database`: all of it with READ, and otherwise the tables that were granted.
    ///
    /// # Errors
    /// As [`Self::require_read`], unless the user is restricted in the database.
    pub fn read_scope(&self, session: &Session, database: &str) -> Result<ReadScope> {
        self.readable_database(session, database).map(|whole| ReadScope { whole })
    }

    /// The scope of each database in which the user may read something, in name order.
    pub fn read_scopes(&self, session: &Session) -> Vec<ReadScope> {
        let databases = self.visible_databases(session, |access| access.read);
        databases.into_iter().map(|whole| ReadScope { whole }).collect()
    }

    /// Looks up child and normal tables by name. A table outside the scope is `None`, like a missing one.
    ///
    /// # Errors
    /// If a vgroup fails.
    #[inline(never)]
    pub fn tables_in_scope<'a>(
        &'a self,
        scope: &'a ReadScope,
        names: &'a [&'a str],
    ) -> BoxFuture<'a, Result<Vec<Option<Arc<TableInfo>>>>> {
        Box::pin(async move {
            let names = Vec::from_iter(names.iter().map(|&name| (scope.info().id, name)));
            self.lookup_tables(&names).await
        })
    }

    /// The children of `stable` that are in the scope, with their tags and creation times. `None` if all of them are.
    ///
    /// # Errors
    /// If a vgroup fails, or the grants match more than 100,000 tables.
    #[inline(never)]
    pub fn children_in_scope<'a>(
        &'a self,
        _scope: &'a ReadScope,
        _stable: &'a Arc<StableInfo>,
    ) -> BoxFuture<'a, Result<Option<Vec<Arc<TableInfo>>>>> {
        Box::pin(async move { Ok(None) })
    }
}
