//! The session of a catalog query, and the snapshot that it gets from the engine.

use std::collections::{BTreeSet, VecDeque};

use engine::{Engine, SchemaRequest, Session, StatementContext};
use model::limits::NAME_BYTES_MAX;
use parking_lot::Mutex;

use super::datum::Datum;
use super::names::{quoted, table_names_in};
use super::snapshot::{COLUMNS, PUBLIC, RELATIONS, Reads, RoleOptions, SIZES, Snapshot};
use super::types::Oid;
use crate::errors::PgResult;

/// The child tables that one query can name.
const NAMES_MAX: usize = 4_096;
/// The child tables that a connection remembers.
const REMEMBERED_MAX: usize = 256;

/// The connection that sends a statement.
pub(crate) struct Context<'a> {
    pub engine: &'a Engine,
    pub session: &'a Session,
    pub cx: &'a StatementContext,
    /// The database that the client has connected to. `cx` has the one that `search_path` chooses.
    pub login_database: Option<&'a str>,
    pub backend_pid: i32,
    /// The name and value of every setting.
    pub settings: &'a (dyn Fn() -> Vec<(String, String)> + Sync),
    pub named_tables: &'a NamedTables,
}

/// The tables that a connection has named last.
#[derive(Debug, Default)]
pub(crate) struct NamedTables {
    /// Clients look up a name, and then go on with its OID.
    children: Mutex<VecDeque<(Oid, String)>>,
    /// The quoted name of the super table whose columns the previous statement has read.
    described: Mutex<Option<String>>,
}

impl NamedTables {
    /// Call this for each statement. Returns the query to run in place of Django's probe of a super table.
    ///
    /// Django reads a table's columns from the catalog, but its model gets only those that the probe then returns. `*` lacks
    /// `tbname`, and a model without a field of its key is invalid.
    pub(super) fn completed_probe(&self, sql: &str) -> Option<String> {
        let table = self.described.lock().take()?;
        if sql != format!("SELECT * FROM {table} LIMIT 1") {
            return None;
        }
        let completed = format!("SELECT *, tbname FROM {table} LIMIT 1");
        // A prepared statement is routed again when it runs.
        *self.described.lock() = Some(table);
        Some(completed)
    }

    /// Notes that a query reads the columns of the tables with these `names`.
    pub(super) fn describe(&self, snapshot: &Snapshot, names: &[String]) {
        let is_stable = |name: &String| snapshot.relation_named(name).is_some_and(|table| table.is_stable);
        *self.described.lock() = names.iter().map(|name| quoted(name)).find(is_stable);
    }

    fn remember(&self, snapshot: &Snapshot) {
        let mut tables = self.children.lock();
        for child in snapshot.relations.iter().filter(|relation| relation.is_child) {
            tables.retain(|(oid, _)| *oid != child.oid);
            tables.truncate(REMEMBERED_MAX - 1);
            tables.push_front((child.oid, child.name.clone()));
        }
    }

    /// The names that the values may stand for. Each value comes with whether it is used as a name.
    fn candidates(&self, values: &[(&Datum, bool)]) -> Vec<String> {
        let (mut names, mut oids) = (BTreeSet::new(), BTreeSet::new());
        for &(value, is_name) in values {
            for value in value.elements().iter().chain([value]) {
                let text = value.as_text().filter(|text| text.len() <= 2 * NAME_BYTES_MAX);
                oids.extend(value.as_int().or_else(|| text?.parse().ok()));
                names.extend(text.filter(|_| is_name).into_iter().flat_map(table_names_in));
            }
        }
        // The OID after a table's is that of its index.
        let is_used = |oid: Oid| oids.contains(&i64::from(oid)) || oids.contains(&(i64::from(oid) + 1));
        names.extend(
            self.children.lock().iter().filter(|(oid, _)| is_used(*oid)).map(|(_, name)| name.clone()),
        );
        names.into_iter().filter(|name| !name.is_empty()).take(NAMES_MAX).collect()
    }
}

impl Context<'_> {
    /// The database that `public` stands for, unless the user can see one of that name. A connection that was opened
    /// without a database has only the current one.
    pub(super) fn public_schema(&self) -> Option<&str> {
        let exists = self.engine.require_read_or_write(self.session, PUBLIC).is_ok()
            || self.engine.read_scope(self.session, PUBLIC).is_ok();
        if exists { Some(PUBLIC) } else { self.login_database.or(self.cx.database.as_deref()) }
    }

    /// What a query with these constants may know, including the child tables that it names.
    pub(super) async fn snapshot(&self, reads: Reads, constants: &[(&Datum, bool)]) -> PgResult<Snapshot> {
        let tables = reads & RELATIONS != 0;
        let children = if tables { self.named_tables.candidates(constants) } else { Vec::new() };
        let (view_columns, sizes) = (reads & COLUMNS == COLUMNS, reads & SIZES == SIZES);
        let request = SchemaRequest { tables, view_columns, sizes, children: &children };
        let schemas = self.engine.describe_schemas(self.session, request).await?;

        let mut snapshot = Snapshot::default();
        snapshot.user = String::from(&*self.session.user);
        snapshot.database.clone_from(&self.cx.database);
        snapshot.login_database = self.login_database.map(str::to_owned);
        snapshot.backend_pid = self.backend_pid;
        snapshot.settings = (self.settings)();
        for user in self.engine.visible_users(self.session) {
            let (is_super, can_log_in) = (user.super_user, user.enable);
            let options =
                RoleOptions { is_super, can_create_databases: is_super || user.createdb, can_log_in };
            snapshot.add_role(&user.name, Some(options));
        }
        if tables {
            snapshot.add_system_relations();
        }
        snapshot.add_schemas(&schemas);
        snapshot.place_public(reads, constants);
        self.named_tables.remember(&snapshot);
        if view_columns {
            self.named_tables.describe(&snapshot, &children);
        }
        Ok(snapshot)
    }
}
