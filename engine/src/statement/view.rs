//! CREATE VIEW, DROP VIEW, SHOW CREATE VIEW and DESCRIBE of a view.

use futures::future::BoxFuture;
use mnode::{ViewDefinition, ViewSource, ViewSpec};
use model::{Code, Error, Result, SqlDialect};
use query::ast::{ObjectName, Query};
use query::parser::parse_query_in;
use query::plan::{OutputColumn, check_view_columns, relations_named};
use routing::MetadataChange;

use crate::engine::Engine;
use crate::execution::outcome::Outcome;
use crate::select::{Expansion, Listing, Purpose, hidden_source};
use crate::session::{Session, StatementContext};

impl Engine {
    /// Plans `query` as a check, and stores its text `sql`.
    pub(super) fn create_view<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        or_replace: bool,
        name: ObjectName,
        query: Query,
        sql: String,
    ) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(async move {
            let database = cx.database_of(&name)?.to_owned();
            self.require_write(session, &database)?;
            if self.find(&database, &name.name).await?.is_some() {
                return Err(Error::with(Code::ViewNameConflict, &name.name).or_at(name.at.0));
            }
            if !or_replace && self.is_view(&database, &name.name) {
                return Err(Error::with(Code::ViewExists, &name.name).or_at(name.at.0));
            }
            let dialect =
                if query.standard().is_some() { SqlDialect::Standard } else { SqlDialect::Tdengine };
            // The text has no values for the parameters of a prepared statement.
            parse_query_in(&sql, dialect).map_err(|error| {
                Error::with(Code::InvalidView, error.message()).hint("a view cannot have parameters")
            })?;
            let source = |table: ObjectName| ViewSource {
                database: table.database_or(Some(&database), cx.is_postgres).unwrap_or(&database).to_owned(),
                name: table.name,
            };
            let sources = relations_named(&query).into_iter().map(source).collect();
            let inner = StatementContext { database: Some(database.clone()), ..cx.clone() };
            // The new view is part of the expansion, so that it cannot close a cycle or be too large to read.
            let mut expansion = Expansion::default();
            expansion.enter(&format!("{database}.{}", name.name), &sql, 1)?;
            let relations =
                self.expand_relations(session, &inner, &query, Purpose::Read, &mut expansion).await?;
            let columns = self.planned_columns(session, &inner, query, relations).await?;
            check_view_columns(columns.iter().map(|column| column.name.as_str()))?;
            let definition = ViewDefinition { sql, dialect, sources };
            let spec = ViewSpec { database, name: name.name, or_replace, definition };
            self.change_metadata(session, MetadataChange::CreateView(spec)).await?;
            Ok(Outcome::Done)
        })
    }

    pub(super) fn drop_view<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        name: ObjectName,
        if_exists: bool,
    ) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(async move {
            let database = cx.database_of(&name)?.to_owned();
            match self.require_write(session, &database) {
                Err(error) if if_exists && error.code() == Code::DatabaseNotExist => {
                    return Ok(Outcome::Done);
                }
                authorized => authorized?,
            }
            let change = MetadataChange::DropView { database, name: name.name, if_exists };
            self.change_metadata(session, change).await.map_err(|error| error.or_at(name.at.0))?;
            Ok(Outcome::Done)
        })
    }

    pub(super) fn show_create_view(
        &self,
        session: &Session,
        cx: &StatementContext,
        name: &ObjectName,
    ) -> Result<Outcome> {
        let scope = self.read_scope(session, cx.database_of(name)?)?;
        let database = scope.database();
        let view = database.view(&name.name).map_err(|error| error.or_at(name.at.0))?;
        if !self.sees_sources(session, view) {
            return Err(hidden_source());
        }
        // The dialect refuses a name in double quotes, so it cannot give a standard query another meaning.
        let quote = |name: &str| view.definition.dialect.quote_name(name);
        let sql = format!(
            "CREATE VIEW {}.{} AS {}",
            quote(&database.info.name),
            quote(&name.name),
            view.definition.sql
        );
        Outcome::text([("View", vec![name.name.clone()]), ("Create View", vec![sql])])
    }

    /// The columns of `SELECT * FROM name`.
    ///
    /// # Errors
    /// As that query, for example if a table that the view reads has been dropped.
    #[inline(never)]
    pub fn view_columns<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        name: &'a ObjectName,
    ) -> BoxFuture<'a, Result<Vec<OutputColumn>>> {
        Box::pin(
            async move { self.query_columns(session, cx, Listing::new(name.clone()).into_query()).await },
        )
    }
}
