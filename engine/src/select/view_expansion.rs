//! Resolves the views that a query reads, within limits that hold for the whole statement.

use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use model::{Code, Error, Result};
use query::ast::ObjectName;
use query::parser::parse_query_in;
use query::source::{Relation, RelationKind, ResolvedView, error_in_view};

use super::Purpose;
use super::granted_sources::GrantedTables;
use super::policies::Policies;
use crate::engine::Engine;
use crate::session::{Session, StatementContext};
use crate::system::is_system;

/// Views within views.
const DEPTH_MAX: usize = 16;
/// Uses of views in one statement. A view that is named twice uses the views below it twice.
const USES_MAX: usize = 256;
/// The text of all those uses.
const BYTES_MAX: usize = 1 << 20;

/// What a statement has expanded so far.
#[derive(Default)]
pub(crate) struct Expansion {
    /// The views being resolved, outermost first, each with how often the statement uses it.
    path: Vec<(String, usize)>,
    uses: usize,
    bytes: usize,
    omits_rows: bool,
    refuses_restricted: bool,
    pub(super) granted: GrantedTables,
}

impl Expansion {
    /// For a query that is only planned. Its system tables stay empty, so a view of `information_schema.columns` can
    /// be listed in that table.
    pub(super) fn without_rows() -> Self {
        Self { omits_rows: true, ..Self::default() }
    }

    /// For a query that needs READ on its databases, because its result must not depend on grants on tables.
    pub(super) fn unrestricted() -> Self {
        Self { refuses_restricted: true, ..Self::default() }
    }

    /// Whether grants on tables suffice.
    pub(super) const fn admits_restricted(&self) -> bool {
        !self.refuses_restricted
    }

    /// Whether system tables need their rows.
    pub(super) const fn needs_rows(&self) -> bool {
        !self.omits_rows
    }

    /// Starts on the view `name`, which the query around it names `references` times.
    pub(crate) fn enter(&mut self, name: &str, sql: &str, references: usize) -> Result<()> {
        if self.path.iter().any(|(outer, _)| outer == name) {
            return Err(Error::with(Code::InvalidView, format_args!("view {name} reads itself"))
                .hint("replace one of these views with a query that does not read the others"));
        }
        let uses = self.path.last().map_or(1, |(_, uses)| *uses).saturating_mul(references);
        self.uses = self.uses.saturating_add(uses);
        self.bytes = self.bytes.saturating_add(sql.len().saturating_mul(uses));
        let exceeded = if self.path.len() >= DEPTH_MAX {
            format!("views are nested more than {DEPTH_MAX} levels deep")
        } else if self.uses > USES_MAX {
            format!("the statement uses views more than {USES_MAX} times")
        } else if self.bytes > BYTES_MAX {
            format!("the views of the statement expand to more than {BYTES_MAX} bytes")
        } else {
            self.path.push((name.to_owned(), uses));
            return Ok(());
        };
        Err(Error::with(Code::ViewLimit, exceeded))
    }
}

/// The error that does not say which hidden or missing database a view reads.
pub(crate) fn hidden_source() -> Error {
    Error::of(Code::PermissionDenied)
        .hint("a view needs READ on every table that it reads: ask its creator or root")
}

/// The error that does not say which hidden or missing table a view reads.
fn hidden_table() -> Error {
    Error::with(Code::TableNotExist, "one of its sources")
        .hint("a view needs a grant on every table and view that it reads: ask its creator or root")
}

impl Engine {
    /// Resolves the view `name` with the user's privileges. `None` if her scope has no such view.
    pub(super) fn view_relation<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        name: &'a ObjectName,
        references: usize,
        expansion: &'a mut Expansion,
    ) -> BoxFuture<'a, Result<Option<Relation>>> {
        async move {
            let metadata = self.cache.metadata();
            let privileges = metadata.privileges(&session.user);
            let scope = self.read_scope(session, cx.database_of(name)?)?;
            let Some(view) = scope.view(&name.name) else { return Ok(None) };
            let database = scope.info();
            let full_name = format!("{}.{}", database.name, name.name);
            let in_view = |error: Error| {
                let names_hidden = error.code() == Code::TableNotExist && !self.sees_sources(session, view);
                error_in_view(if names_hidden { hidden_table() } else { error }, &full_name, name)
            };
            let is_known = |database: &str| {
                privileges.is_super() || is_system(database) || self.visible_scope(session, database).is_ok()
            };
            if !view.definition.sources.iter().all(|source| is_known(&source.database)) {
                return Err(in_view(hidden_source()));
            }
            let definition = &view.definition;
            expansion
                .enter(&full_name, &definition.sql, references)
                .map_err(|error| error.or_at(name.at.0))?;
            let query = parse_query_in(&definition.sql, definition.dialect).map_err(in_view)?;
            let query = query.with_stored_days(view.has_local_days);
            // `public` means what it meant to the view's creator.
            let is_postgres = definition.sources.iter().all(|source| source.database != ObjectName::PUBLIC);
            let inner = StatementContext { database: Some(database.name.clone()), is_postgres, ..cx.clone() };
            let mut relations = self
                .expand_relations(session, &inner, &query, Purpose::Read, expansion)
                .await
                .map_err(in_view)?;
            expansion.path.pop();
            if view.reads_default_policy {
                Policies::ByQuery.limit(&query, &mut relations);
            }
            let kind = RelationKind::View(Arc::new(ResolvedView { name: full_name, query, relations }));
            Ok(Some(Relation { database: Arc::clone(database), kind, vnodes: Vec::new() }))
        }
        .boxed()
    }
}
