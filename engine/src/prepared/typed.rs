//! Prepared statements for PostgreSQL's clients, whose parameters and result columns have types that stay.

use std::sync::OnceLock;

use futures::future::BoxFuture;
use model::{Code, Error, Result, SqlDialect};
use query::ast::Statement;
use query::binding::{Argument, ParameterType, check_count};
use query::insert::InsertTemplate;
use query::parser::{self, QueryTemplate, StatementTemplate};
use query::plan::OutputColumn;

use super::result_types::{cast_result, changed_result, have_same_types};
use crate::engine::Engine;
use crate::execution::outcome::Outcome;
use crate::session::{Session, StatementContext};
use crate::statement::WrittenDelete;
use crate::write::{InsertSelect, Written};

/// What a syntax tree takes for each byte of its text, and at least.
const TREE_BYTES_PER_BYTE: usize = 64;
const TREE_BYTES_MIN: usize = 4 << 10;

/// A statement that can be executed many times. It keeps the SQL mode of its preparation, and takes the current database
/// and the time zone from each execution.
pub struct TypedStatement {
    pub(super) sql: String,
    pub(super) dialect: SqlDialect,
    pub(super) parameters: Vec<ParameterType>,
    pub(super) body: Body,
    /// The columns of the first description or result.
    pub(super) columns: OnceLock<Vec<OutputColumn>>,
}

pub(super) enum Body {
    /// A query or EXPLAIN.
    Read(Template),
    /// A DELETE. In standard mode, the query for its rows.
    Delete(Template),
    InsertValues(Box<InsertValues>),
    /// The query of an `INSERT .. SELECT`.
    InsertSelect(Template),
    /// Text without parameters, which each execution parses.
    Text {
        returns_rows: bool,
    },
}

/// A query with parameters.
pub(super) enum Template {
    Standard(QueryTemplate),
    Dialect(StatementTemplate),
}

pub(super) struct InsertValues {
    pub(super) values: StatementTemplate,
    /// The parsed text of `values`, for the current database of the preparation.
    pub(super) target: InsertTemplate,
    pub(super) database: Option<String>,
    /// See [`TypedStatement::inserted_rows`].
    pub(super) rows: Option<u64>,
}

impl TypedStatement {
    /// Its text.
    pub fn sql(&self) -> &str {
        &self.sql
    }

    /// The type of each parameter: as declared, or else as its use implies, or else text.
    pub fn parameters(&self) -> &[ParameterType] {
        &self.parameters
    }

    /// Whether it is a query, SHOW, DESCRIBE or EXPLAIN.
    pub fn returns_rows(&self) -> bool {
        matches!(self.body, Body::Read(_) | Body::Text { returns_rows: true })
    }

    /// The rows that one execution inserts, if [`Engine::insert_typed`] can run many at once.
    pub fn inserted_rows(&self) -> Option<u64> {
        if let Body::InsertValues(insert) = &self.body { insert.rows } else { None }
    }

    /// An estimate of its size in memory.
    pub fn bytes(&self) -> usize {
        let tree = match self.body {
            Body::Text { .. } => 0,
            _ => TREE_BYTES_MIN + TREE_BYTES_PER_BYTE * self.sql.len(),
        };
        size_of::<Self>() + self.sql.len() + tree + size_of_val(self.parameters.as_slice())
    }
}

impl Engine {
    /// The columns of the result, or `None` if the statement changes something. Only the first call plans it.
    ///
    /// # Errors
    /// If the statement is invalid or not authorized.
    #[inline(never)]
    pub fn describe_typed<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        statement: &'a TypedStatement,
    ) -> BoxFuture<'a, Result<Option<Vec<OutputColumn>>>> {
        Box::pin(async move {
            if statement.returns_rows() && statement.columns.get().is_none() {
                let cx = cx.clone().with_dialect(statement.dialect);
                let columns = self.current_columns(session, &cx, statement).await?;
                statement.columns.get_or_init(|| columns);
            }
            Ok(statement.columns.get().cloned())
        })
    }

    /// Plans the statement with a stand-in for each parameter.
    async fn current_columns(
        &self,
        session: &Session,
        cx: &StatementContext,
        statement: &TypedStatement,
    ) -> Result<Vec<OutputColumn>> {
        let Body::Read(template) = &statement.body else {
            let parsed = parser::parse_with(&statement.sql, &self.parse_options(cx))?;
            return self.statement_columns(session, cx, parsed).await;
        };
        let types = &statement.parameters;
        let samples = Vec::from_iter(types.iter().copied().map(Argument::sample));
        // Some places refuse NULL, and others the sample. The NULL of the dialect has no type.
        let (first, second) = match template {
            Template::Standard(query) if types.is_empty() => {
                return self.statement_columns(session, cx, query.bind(&[], &[])?).await;
            }
            Template::Standard(query) => {
                (query.bind(&vec![Argument::Null; types.len()], types), query.bind(&samples, types))
            }
            Template::Dialect(query) => {
                (self.bind_statement(session, cx, query, &samples, types).await, query.unbound())
            }
        };
        let describe =
            |bound: Result<Statement>| async move { self.statement_columns(session, cx, bound?).await };
        match describe(first).await {
            Err(error) => describe(second).await.map_err(|_| error),
            columns => columns,
        }
    }

    /// Executes a statement. A result has the names and [`OutputColumn::sql_type`] of the first description or result.
    ///
    /// # Errors
    /// As [`Self::execute`], if a value does not fit its parameter, and [`Code::NotSupported`] if the columns have changed.
    #[inline(never)]
    pub fn execute_typed<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        statement: &'a TypedStatement,
        arguments: &'a [Argument],
    ) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(async move {
            session.check_open()?;
            check_count(statement.parameters.len(), arguments.len())?;
            let cx = &cx.clone().with_dialect(statement.dialect);
            let (sql, types) = (statement.sql.as_str(), statement.parameters.as_slice());
            let outcome = match &statement.body {
                Body::Read(template) => {
                    let bound = self.bind_query(session, cx, template, arguments, types).await?;
                    self.execute_listed(session, cx, sql, bound).await?
                }
                Body::Delete(template) => {
                    let bound = self.bind_query(session, cx, template, arguments, types).await?;
                    let (selection, in_dialect) = match template {
                        Template::Standard(_) => {
                            (Some(Ok(bound)), parser::parse_with(sql, &self.parse_options(cx)))
                        }
                        Template::Dialect(_) => (None, Ok(bound)),
                    };
                    self.delete_written(session, cx, WrittenDelete { sql, selection, in_dialect }).await?
                }
                Body::InsertValues(insert) => {
                    self.insert_executions(session, cx, insert, &[arguments], types).await?.into()
                }
                Body::InsertSelect(template) => {
                    let bound = self.bind_query(session, cx, template, arguments, types).await?;
                    let (Some(insert), Statement::Query(query)) = (InsertSelect::of(sql, cx.dialect), bound)
                    else {
                        return Err(Error::internal("the source of an INSERT is not a query"));
                    };
                    self.insert_select(session, cx, sql, &insert, *query).await?.into()
                }
                Body::Text { .. } => self.execute(session, cx, sql).await?,
            };
            let result = match outcome {
                Outcome::Rows(result) if statement.returns_rows() => result,
                other => return Ok(other),
            };
            let described = statement.columns.get_or_init(|| result.query.columns.clone());
            if have_same_types(described, &result.query.columns) {
                return Ok(Outcome::Rows(result));
            }
            // Either a table has changed, or these values give other types than the stand-ins.
            if types.is_empty()
                || !have_same_types(described, &self.current_columns(session, cx, statement).await?)
            {
                return Err(changed_result());
            }
            cast_result(result, described).map(Outcome::Rows)
        })
    }

    /// Executes an INSERT once for each list of arguments. It validates all rows before it writes any.
    ///
    /// # Errors
    /// As [`Self::execute_typed`], and if the statement has no [`TypedStatement::inserted_rows`].
    #[inline(never)]
    pub fn insert_typed<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        statement: &'a TypedStatement,
        executions: &'a [Vec<Argument>],
    ) -> BoxFuture<'a, Result<Written>> {
        Box::pin(async move {
            session.check_open()?;
            let Body::InsertValues(insert) = &statement.body else {
                return Err(Error::with(
                    Code::InvalidOperation,
                    "the statement is not an INSERT with parameters",
                )
                .hint("execute it once for each list of values"));
            };
            let types = statement.parameters.as_slice();
            executions.iter().try_for_each(|arguments| check_count(types.len(), arguments.len()))?;
            let executions = Vec::from_iter(executions.iter().map(Vec::as_slice));
            let cx = cx.clone().with_dialect(statement.dialect);
            self.insert_executions(session, &cx, insert, &executions, types).await
        })
    }

    async fn insert_executions(
        &self,
        session: &Session,
        cx: &StatementContext,
        insert: &InsertValues,
        executions: &[&[Argument]],
        types: &[ParameterType],
    ) -> Result<Written> {
        let parsed_again;
        let target = if insert.database == cx.database {
            &insert.target
        } else {
            parsed_again = InsertTemplate::parse(insert.values.text(), &self.insert_context(cx))?;
            &parsed_again
        };
        self.insert_arguments(session, cx, &insert.values, target, executions, types).await
    }

    async fn bind_query(
        &self,
        session: &Session,
        cx: &StatementContext,
        template: &Template,
        arguments: &[Argument],
        types: &[ParameterType],
    ) -> Result<Statement> {
        self.check_parameter_bytes(arguments.iter().map(Argument::bytes).sum())?;
        match template {
            Template::Standard(query) => query.bind(arguments, types),
            Template::Dialect(query) => self.bind_statement(session, cx, query, arguments, types).await,
        }
    }
}
