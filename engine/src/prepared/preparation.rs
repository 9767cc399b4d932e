//! Parses a [`TypedStatement`] and finds the types of its parameters.

use std::sync::OnceLock;

use futures::future::BoxFuture;
use model::{Result, SqlDialect};
use query::ast::Statement;
use query::binding::{ParameterType, SqlType};
use query::insert::{InsertCatalog, InsertContext, InsertTemplate};
use query::parser::{self, QueryTemplate, StatementTemplate};
use query::plan::infer_parameters;

use super::returns_rows;
use super::typed::{Body, InsertValues, Template, TypedStatement};
use crate::engine::Engine;
use crate::select::{Expansion, Purpose};
use crate::session::{Session, StatementContext};
use crate::write::InsertSelect;

/// The type of each parameter, as far as it is known.
type Types = Vec<Option<ParameterType>>;

impl Engine {
    /// Prepares any statement. Queries, INSERT and DELETE may have parameters, for which `declared` has the client's types.
    ///
    /// # Errors
    /// If the syntax is invalid, or a table that a type depends on is missing or not authorized.
    #[inline(never)]
    pub fn prepare_typed<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        sql: &'a str,
        declared: &'a [Option<ParameterType>],
    ) -> BoxFuture<'a, Result<TypedStatement>> {
        Box::pin(async move {
            session.check_open()?;
            let mut body = self.parse_body(cx, sql)?;
            let mut types = declared.to_vec();
            types.resize(body.parameter_count().max(declared.len()), None);
            // The queries that use parameters.
            let mut queries: Vec<(QueryTemplate, Purpose)> = Vec::new();
            let to_read = |query: &QueryTemplate| (query.clone(), Purpose::Read);
            match &mut body {
                Body::Read(Template::Standard(query)) | Body::InsertSelect(Template::Standard(query)) => {
                    queries.push(to_read(query));
                }
                Body::Delete(Template::Standard(query)) => queries.push((query.clone(), Purpose::Delete)),
                Body::Read(Template::Dialect(query))
                | Body::InsertSelect(Template::Dialect(query))
                | Body::Delete(Template::Dialect(query)) => {
                    query.infer_parameters(&[], &mut types);
                }
                Body::InsertValues(insert) => {
                    let resolve = |_: &InsertContext<'_>, catalog: &mut dyn InsertCatalog| {
                        let target = insert.target.clone().with_current_columns(catalog)?;
                        Ok((target.describe(None, catalog)?, target))
                    };
                    let (columns, target) =
                        self.with_insert_catalog(session, cx, resolve, |_| Vec::new()).await?;
                    let columns =
                        Vec::from_iter(columns.iter().map(|column| column.data_type.map(SqlType::of)));
                    insert.target = target;
                    insert.values.infer_parameters(&columns, &mut types);
                    queries.extend(insert.values.queries().iter().map(to_read));
                }
                Body::Text { .. } => {}
            }
            let is_query = matches!(body, Body::Read(_) | Body::InsertSelect(_) | Body::Delete(_));
            for (query, purpose) in queries {
                if types.iter().take(query.parameter_count()).any(Option::is_none) {
                    let inferred = self.infer_types(session, cx, query, purpose, types).await;
                    // The other queries are made from parts of the statement.
                    types =
                        inferred.map_err(|error| if is_query { error } else { error.with_place(None) })?;
                }
            }
            let parameters = types.into_iter().map(|known| known.unwrap_or(SqlType::Text.into())).collect();
            Ok(TypedStatement {
                sql: sql.to_owned(),
                dialect: cx.dialect,
                parameters,
                body,
                columns: OnceLock::new(),
            })
        })
    }

    fn parse_body(&self, cx: &StatementContext, sql: &str) -> Result<Body> {
        let (bytes_max, is_standard) = (self.sql_bytes_max(), cx.dialect == SqlDialect::Standard);
        if parser::is_insert(sql) {
            return Ok(self.parse_insert_body(cx, sql)?.unwrap_or(Body::Text { returns_rows: false }));
        }
        if is_standard && let Some(query) = QueryTemplate::parse(sql, bytes_max)? {
            return Ok(Body::Read(Template::Standard(query)));
        }
        if is_standard && let Some(selection) = QueryTemplate::of_delete(sql, bytes_max)? {
            return Ok(Body::Delete(Template::Standard(selection)));
        }
        let template = StatementTemplate::of_parameters(sql, bytes_max, cx.dialect)?;
        if template.parameter_count() == 0 {
            let statement = parser::parse_with(sql, &self.parse_options(cx))?;
            return Ok(Body::Text { returns_rows: returns_rows(&statement) });
        }
        Ok(match template.unbound()? {
            Statement::Delete { .. } => Body::Delete(Template::Dialect(template)),
            _ => Body::Read(Template::Dialect(template)),
        })
    }

    /// `None` if the INSERT has no parameters.
    fn parse_insert_body(&self, cx: &StatementContext, sql: &str) -> Result<Option<Body>> {
        let (bytes_max, is_standard) = (self.sql_bytes_max(), cx.dialect == SqlDialect::Standard);
        if !sql.contains(['$', '?']) {
            return Ok(None);
        }
        let body = if let Some(insert) = InsertSelect::of(sql, cx.dialect) {
            let text = insert.query_text();
            Body::InsertSelect(
                match is_standard.then(|| QueryTemplate::parse(&text, bytes_max)).transpose()?.flatten() {
                    Some(query) => Template::Standard(query),
                    None => {
                        Template::Dialect(StatementTemplate::of_parameters(&text, bytes_max, cx.dialect)?)
                    }
                },
            )
        } else {
            let (rows, values) = match is_standard
                .then(|| StatementTemplate::of_insert(sql, bytes_max))
                .transpose()?
                .flatten()
            {
                // In one write, all executions would have the same time and overwrite each other.
                Some(values) => ((!values.may_read_clock()).then_some(values.rows() as u64), values),
                None => (None, StatementTemplate::of_parameters(sql, bytes_max, cx.dialect)?),
            };
            if values.parameter_count() == 0 {
                return Ok(None);
            }
            let target = InsertTemplate::parse(values.text(), &self.insert_context(cx))?;
            Body::InsertValues(Box::new(InsertValues { values, target, database: cx.database.clone(), rows }))
        };
        Ok((body.parameter_count() > 0).then_some(body))
    }

    fn infer_types<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        query: QueryTemplate,
        purpose: Purpose,
        mut types: Types,
    ) -> BoxFuture<'a, Result<Types>> {
        Box::pin(self.cache.guard(async move {
            let relations = self
                .expand_relations(session, cx, query.unbound(), purpose, &mut Expansion::default())
                .await?;
            let session = self.plan_session(session, cx);
            let infer = async move {
                infer_parameters(query.unbound(), &relations, &session, &mut types).map(|()| types)
            };
            self.queries.complete(infer).await
        }))
    }
}

impl Body {
    fn parameter_count(&self) -> usize {
        match self {
            Self::Read(template) | Self::InsertSelect(template) | Self::Delete(template) => match template {
                Template::Standard(query) => query.parameter_count(),
                Template::Dialect(statement) => statement.parameter_count(),
            },
            Self::InsertValues(insert) => insert.values.parameter_count(),
            Self::Text { .. } => 0,
        }
    }
}
