//! InfluxQL's continuous queries and their statuses. The mnode stores a query's statement and does not parse it.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use model::{Code, DatabaseId, Error, Result};

use super::{Event, MnodeState};
use crate::spec::Access;

/// Continuous queries in a cluster.
const QUERIES_MAX: usize = 4_096;
/// Of all their statements together.
const BYTES_MAX: usize = 16 << 20;

/// The statuses of continuous queries, by their ids.
pub type ContinuousStatuses = BTreeMap<u64, ContinuousStatus>;

/// A `SELECT .. INTO` on a timer. It never changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContinuousQuery {
    /// The version of the log record that created it.
    pub id: u64,
    /// The database after `ON`.
    pub database: DatabaseId,
    /// Unique in its database.
    pub name: String,
    /// The user with whose privileges it runs.
    pub owner: String,
    /// The whole `CREATE CONTINUOUS QUERY`, with fully qualified names.
    pub text: String,
    /// When it was created.
    pub created_ns: i64,
}

/// What the runs of a continuous query have done.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ContinuousStatus {
    /// When the last run began.
    pub last_run_ns: Option<i64>,
    /// When the last run began for which the clock was not in doubt.
    pub trusted_run_ns: Option<i64>,
    /// By the last run.
    pub points_written: u64,
    /// Whether the last run has failed, or the query cannot run.
    pub is_failing: bool,
    /// When the last error occurred.
    pub last_error_ns: Option<i64>,
    /// Its text.
    pub last_error: String,
    /// Each earlier interval was computed after its end, or is in `missed`, or had ended before the query was created.
    pub settled_ns: Option<i64>,
    /// Oldest first. They do not touch each other.
    pub missed: Vec<MissedRange>,
}

/// The intervals in `start_ns..end_ns`, which no run has computed after their end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MissedRange {
    /// The start of the first.
    pub start_ns: i64,
    /// The end of the last.
    pub end_ns: i64,
}

/// A statement that changes a continuous query.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields are those of ContinuousQuery")]
pub enum ContinuousChange {
    /// Does nothing if the query exists with this text, in any case. The caller checks what the query reads and writes.
    Create { database: String, name: String, text: String },
    /// Does nothing if there is no such query.
    Drop { database: String, name: String },
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ContinuousQueries {
    /// In order of creation.
    pub(super) queries: Arc<[Arc<ContinuousQuery>]>,
    /// They are not part of the metadata, because a new version of that makes every node's requests wait for it.
    pub(super) statuses: ContinuousStatuses,
}

impl ContinuousQueries {
    fn contains(&self, id: u64) -> bool {
        self.queries.binary_search_by_key(&id, |query| query.id).is_ok()
    }

    pub(super) fn remove(&mut self, matches: &dyn Fn(&ContinuousQuery) -> bool) {
        for query in self.queries.iter().filter(|query| matches(query)) {
            self.statuses.remove(&query.id);
        }
        self.queries = self.queries.iter().filter(|query| !matches(query)).cloned().collect();
    }

    fn check_room(&self, text: &str) -> Result<()> {
        let bytes = self.queries.iter().map(|query| query.text.len()).sum::<usize>() + text.len();
        if self.queries.len() >= QUERIES_MAX || bytes > BYTES_MAX {
            let detail = format!("queries_max={QUERIES_MAX} total_bytes_max={BYTES_MAX}");
            return Err(Error::with(Code::ContinuousQueryLimit, detail));
        }
        Ok(())
    }
}

impl MnodeState {
    /// A query has no status until its first one is stored.
    #[must_use]
    pub const fn continuous_statuses(&self) -> &ContinuousStatuses {
        &self.continuous.statuses
    }

    fn continuous_query(&self, database: &str, name: &str) -> Option<&Arc<ContinuousQuery>> {
        let database = self.catalog.database(database).ok()?.info.id;
        self.continuous.queries.iter().find(|query| query.database == database && query.name == name)
    }

    pub(super) fn check_continuous(&self, by: &str, change: &ContinuousChange) -> Result<()> {
        match change {
            ContinuousChange::Create { database, name, text } => {
                let found = self.privileges(by).database(database)?;
                self.require_access(by, found, Access { read: true, write: false })?;
                match self.continuous_query(database, name) {
                    Some(stored) if stored.text.to_lowercase() == text.to_lowercase() => Ok(()),
                    Some(_) => Err(Error::with(Code::ContinuousQueryExists, name)),
                    None => self.continuous.check_room(text),
                }
            }
            ContinuousChange::Drop { database, name } => {
                if self.continuous_query(database, name).is_some_and(|query| query.owner == by) {
                    return Ok(());
                }
                match self.writable_database(by, database) {
                    Err(error) if error.code() != Code::DatabaseNotExist => Err(error),
                    _ => Ok(()),
                }
            }
        }
    }

    pub(super) fn apply_continuous(
        &mut self,
        by: &str,
        change: &ContinuousChange,
        time_ns: i64,
    ) -> Vec<Event> {
        let (ContinuousChange::Create { database, name, .. } | ContinuousChange::Drop { database, name }) =
            change;
        let stored = self.continuous_query(database, name).map(|query| query.id);
        match (change, stored, self.catalog.database(database)) {
            (ContinuousChange::Create { text, .. }, None, Ok(database)) => {
                let query = Arc::new(ContinuousQuery {
                    id: self.applied.0,
                    database: database.info.id,
                    name: name.clone(),
                    owner: by.to_owned(),
                    text: text.clone(),
                    created_ns: time_ns,
                });
                self.continuous.queries = self.continuous.queries.iter().cloned().chain([query]).collect();
            }
            (ContinuousChange::Drop { .. }, Some(id), _) => self.continuous.remove(&|query| query.id == id),
            _ => return vec![Event::Unchanged],
        }
        vec![Event::Catalog]
    }

    pub(super) fn apply_continuous_statuses(&mut self, statuses: &ContinuousStatuses) -> Vec<Event> {
        for (id, status) in statuses {
            if self.continuous.contains(*id) {
                self.continuous.statuses.insert(*id, status.clone());
            }
        }
        Vec::new()
    }

    /// Root cannot inherit them, because they would then run with its privileges.
    pub(super) fn check_user_has_no_continuous_query(&self, user: &str) -> Result<()> {
        let owned = self.continuous.queries.iter().filter(|query| query.owner == user);
        let names = Vec::from_iter(owned.filter_map(|query| {
            Some(format!("{} ON {}", query.name, self.catalog.database_by_id(query.database)?.info.name))
        }));
        if names.is_empty() {
            return Ok(());
        }
        Err(Error::with(Code::InvalidOperation, format_args!("user {user} owns the continuous queries"))
            .naming(names.iter().map(String::as_str))
            .hint("run DROP CONTINUOUS QUERY in InfluxQL first"))
    }
}
