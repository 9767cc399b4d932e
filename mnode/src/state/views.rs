//! CREATE VIEW and DROP VIEW. The mnode stores a view's query as text and does not parse it.

use std::sync::Arc;

use model::{Code, Error, Feature, Result, SqlDialect};
use serde::{Deserialize, Serialize};

use super::{Event, MnodeState};

/// Views in one database.
const VIEWS_MAX: usize = 1_000;
const SQL_BYTES_MAX: usize = 48 << 10;

/// A stored query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct View {
    /// Its query.
    pub definition: ViewDefinition,
    /// Who created or last replaced it. The view does not run with this user's privileges.
    pub creator: String,
    /// When it was created or last replaced.
    pub create_time_ns: i64,
    /// Whether it reads the retention policies that its query would. A view from before level 13 reads all.
    pub reads_default_policy: bool,
    /// Whether the days of `time_bucket` follow the reader's zone. In a view from before level 13, they are those of UTC.
    pub has_local_days: bool,
}

/// The query of a view.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ViewDefinition {
    /// The text after `AS`. Unqualified names in it refer to the view's database.
    pub sql: String,
    /// The SQL mode of the text.
    pub dialect: SqlDialect,
    /// The tables and views that the text names.
    pub sources: Vec<ViewSource>,
}

/// A table or view that a view reads.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ViewSource {
    /// Its database.
    pub database: String,
    /// Its name.
    pub name: String,
}

/// CREATE VIEW.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ViewSpec {
    /// The database that the view belongs to.
    pub database: String,
    /// The view's name.
    pub name: String,
    /// OR REPLACE
    pub or_replace: bool,
    /// Its query.
    pub definition: ViewDefinition,
}

impl MnodeState {
    pub(super) fn check_create_view(&self, by: &str, spec: &ViewSpec) -> Result<()> {
        model::limits::check_table_name(&spec.name)?;
        let database = self.writable_database(by, &spec.database)?;
        if database.stables.contains_key(&spec.name) {
            return Err(Error::with(Code::ViewNameConflict, &spec.name));
        }
        let exists = database.views.contains_key(&spec.name);
        if exists && !spec.or_replace {
            return Err(Error::with(Code::ViewExists, &spec.name));
        }
        let bytes = spec.definition.sql.len();
        if bytes > SQL_BYTES_MAX {
            let detail = format!("the query has {bytes} bytes, at most {SQL_BYTES_MAX} are allowed");
            return Err(
                Error::with(Code::ViewLimit, detail).hint("shorten it, or split it into several views")
            );
        }
        if !exists && database.views.len() >= VIEWS_MAX {
            let detail = format!("a database has at most {VIEWS_MAX} views");
            return Err(Error::with(Code::ViewLimit, detail).hint("drop a view first"));
        }
        Ok(())
    }

    pub(super) fn apply_create_view(&mut self, by: &str, spec: &ViewSpec, time_ns: i64) -> Vec<Event> {
        let Ok(database) = self.catalog.database(&spec.database) else { return Vec::new() };
        let id = database.info.id;
        let view = View {
            definition: spec.definition.clone(),
            creator: by.to_owned(),
            create_time_ns: time_ns,
            reads_default_policy: self.has_default_policy_readers(),
            has_local_days: self.level().has(Feature::LocalDays),
        };
        self.catalog_mut().edit_database(id, |database| {
            database.views.insert(spec.name.clone(), Arc::new(view));
        });
        vec![Event::Catalog]
    }

    pub(super) fn check_drop_view(
        &self,
        by: &str,
        database: &str,
        name: &str,
        if_exists: bool,
    ) -> Result<()> {
        let database = self.writable_database(by, database)?;
        if if_exists { Ok(()) } else { database.view(name).map(drop) }
    }

    pub(super) fn apply_drop_view(&mut self, database: &str, name: &str) -> Vec<Event> {
        let id = match self.catalog.database(database) {
            Ok(database) if database.views.contains_key(name) => database.info.id,
            _ => return vec![Event::Unchanged],
        };
        self.catalog_mut().edit_database(id, |database| {
            database.views.remove(name);
        });
        self.table_grants.remove(&|grant| grant.database == id && grant.covers_view(name));
        vec![Event::Catalog]
    }
}
