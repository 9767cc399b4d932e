//! Prepared statements. They hold no plan and no privilege: each execution resolves and authorizes its names again.

mod preparation;
mod result_types;
mod typed;

use futures::future::BoxFuture;
use model::{Code, Error, Result, SqlDialect, Zone};
use query::ast::{ObjectName, Statement};
use query::binding::{Binding, ParameterInfo, Role, check_count};
use query::insert::{InsertCatalog, InsertContext, InsertTemplate};
use query::lexer::with_dialect_quotes;
use query::parser::{self, QueryTemplate};
use query::plan::OutputColumn;

pub use self::typed::TypedStatement;
use crate::engine::Engine;
use crate::execution::outcome::Outcome;
use crate::load::{Load, LoadKeys};
use crate::session::{Session, StatementContext};
use crate::statement::WrittenDelete;
use crate::write::{InsertSelect, LoadProgress, Written};

/// A statement that can be executed many times. It keeps the current database, the time zone and the SQL mode of
/// its preparation.
pub struct PreparedStatement {
    body: Body,
    parameters: Vec<ParameterInfo>,
    database: Option<String>,
    zone: Zone,
    dialect: SqlDialect,
    /// Whether each execution is a [`Load`].
    is_load: bool,
}

enum Body {
    /// An INSERT with parameters.
    Template(Box<InsertTemplate>),
    /// A statement that returns rows and changes nothing.
    Read(String),
    Other(String),
}

impl PreparedStatement {
    /// One for each `?`, in order.
    pub fn parameters(&self) -> &[ParameterInfo] {
        &self.parameters
    }

    /// Whether it is an INSERT.
    pub fn is_insert(&self) -> bool {
        match &self.body {
            Body::Template(_) => true,
            Body::Read(sql) | Body::Other(sql) => parser::is_insert(sql),
        }
    }

    /// Whether it is a query, SHOW, DESCRIBE or EXPLAIN.
    pub fn returns_rows(&self) -> bool {
        matches!(self.body, Body::Read(_))
    }

    /// An estimate of its size in memory.
    pub fn bytes(&self) -> usize {
        let text = match &self.body {
            // A literal of two bytes becomes a slot of about 64.
            Body::Template(template) => template.sql().len() * 32,
            Body::Read(sql) | Body::Other(sql) => sql.len(),
        };
        size_of::<Self>() + text + 2 * size_of_val(self.parameters.as_slice())
    }

    fn context(&self, engine: &Engine) -> StatementContext {
        let cx = engine.context(self.database.clone(), self.zone).with_dialect(self.dialect);
        StatementContext { load: self.is_load.then(Load::default), ..cx }
    }
}

impl Engine {
    /// Prepares any statement. SELECT, INSERT and DELETE may have parameters.
    ///
    /// # Errors
    /// If the syntax is invalid, or an INSERT with parameters does not match a table that the user may write.
    #[inline(never)]
    pub fn prepare_statement<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        sql: &'a str,
    ) -> BoxFuture<'a, Result<PreparedStatement>> {
        Box::pin(async move {
            // INSERT .. VALUES has the dialect's grammar in both modes.
            let has_values = parser::is_insert(sql) && InsertSelect::of(sql, cx.dialect).is_none();
            let (text, grammar) = match has_values {
                true => (with_dialect_quotes(sql, cx.dialect), SqlDialect::Tdengine),
                false => (sql.into(), cx.dialect),
            };
            let count = parser::count_parameters_in(&text, self.sql_bytes_max(), grammar)?;
            let mut parameters = vec![ParameterInfo::untyped(Role::Constant); count];
            let selection = cx.is_standard().then(|| QueryTemplate::delete_as_select(sql)).flatten();
            let body = if selection.is_some_and(|select| self.parse_unbound(cx, &select, count).is_ok()) {
                Body::Other(sql.to_owned())
            } else if !parser::is_insert(sql) {
                match returns_rows(&self.parse_unbound(cx, sql, count)?) {
                    true => Body::Read(sql.to_owned()),
                    false => Body::Other(sql.to_owned()),
                }
            } else if count == 0 {
                Body::Other(sql.to_owned())
            } else if !has_values {
                return Err(Error::not_supported("parameters in INSERT .. SELECT")
                    .hint("write the values as literals"));
            } else {
                let prepare = |context: &InsertContext<'_>, catalog: &mut dyn InsertCatalog| {
                    let template = InsertTemplate::parse(&text, context)?.with_current_columns(catalog)?;
                    Ok((template.describe(None, catalog)?, template))
                };
                let (described, template) =
                    self.with_insert_catalog(session, cx, prepare, |_| Vec::new()).await?;
                parameters = described;
                Body::Template(Box::new(template))
            };
            Ok(PreparedStatement {
                body,
                parameters,
                database: cx.database.clone(),
                zone: cx.zone,
                dialect: cx.dialect,
                is_load: cx.load.is_some(),
            })
        })
    }

    fn parse_unbound(&self, cx: &StatementContext, sql: &str, parameters: usize) -> Result<Statement> {
        match parameters {
            0 => parser::parse_with(sql, &self.parse_options(cx)),
            _ => parser::parse_prepared_in(sql, None, cx.dialect),
        }
    }

    /// The current types of the parameters, given the `table` that is bound to `INSERT INTO ?`.
    ///
    /// # Errors
    /// If the statement does not match a table that the user may write.
    #[inline(never)]
    pub fn describe_parameters<'a>(
        &'a self,
        session: &'a Session,
        statement: &'a PreparedStatement,
        table: Option<&'a str>,
    ) -> BoxFuture<'a, Result<Vec<ParameterInfo>>> {
        Box::pin(async move {
            let Body::Template(template) = &statement.body else { return Ok(statement.parameters.clone()) };
            let cx = statement.context(self);
            self.with_insert_catalog(
                session,
                &cx,
                |_, catalog| template.describe(table, catalog),
                |_| Vec::new(),
            )
            .await
        })
    }

    /// The columns of the result, assuming NULL for each parameter. Empty if the statement changes something, or cannot
    /// be planned without its values.
    ///
    /// # Errors
    /// If a query is invalid or not authorized.
    #[inline(never)]
    pub fn describe_result<'a>(
        &'a self,
        session: &'a Session,
        statement: &'a PreparedStatement,
    ) -> BoxFuture<'a, Result<Vec<OutputColumn>>> {
        Box::pin(async move {
            let Body::Read(sql) = &statement.body else { return Ok(Vec::new()) };
            let cx = statement.context(self);
            let unbound = self.parse_unbound(&cx, sql, statement.parameters.len())?;
            let columns = self.statement_columns(session, &cx, unbound).await;
            // An error that does not come from the assumed values recurs at execution.
            if statement.parameters.is_empty() { columns } else { Ok(columns.unwrap_or_default()) }
        })
    }

    /// The columns of a statement that returns rows. A query is only planned.
    fn statement_columns<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        mut statement: Statement,
    ) -> BoxFuture<'a, Result<Vec<OutputColumn>>> {
        if let Statement::Explain { analyze, .. } = &mut statement {
            *analyze = false;
        }
        match statement {
            Statement::Query(query) => self.query_columns(session, cx, *query),
            other => Box::pin(async move {
                self.execute_parsed(session, cx, other).await.map(|outcome| match outcome {
                    Outcome::Rows(result) => result.query.columns,
                    _ => Vec::new(),
                })
            }),
        }
    }

    /// Executes a statement. An INSERT validates all rows before it writes any, a DELETE runs once for each row, and a
    /// query takes exactly one row.
    ///
    /// # Errors
    /// As [`Self::execute`], and if the values do not match the parameters.
    #[inline(never)]
    pub fn execute_prepared<'a>(
        &'a self,
        session: &'a Session,
        statement: &'a PreparedStatement,
        bindings: &'a [Binding],
    ) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(async move {
            let expected = statement.parameters.len();
            if bindings.is_empty() {
                check_count(expected, 0)?;
            }
            bindings.iter().try_for_each(|binding| check_count(expected, binding.arrays().len()))?;
            let cx = statement.context(self);
            match &statement.body {
                Body::Template(template) => {
                    self.insert_bound(session, &cx, template, bindings, 0, None).await.map(Outcome::from)
                }
                Body::Read(sql) | Body::Other(sql) if expected == 0 => self.execute(session, &cx, sql).await,
                Body::Read(sql) => self.execute_row(session, &cx, sql, single_row(bindings)?).await,
                Body::Other(_) => {
                    let mut progress = LoadProgress::default();
                    for binding in bindings {
                        self.execute_many(session, statement, binding, &mut progress).await?;
                    }
                    Ok(progress.into())
                }
            }
        })
    }

    /// Executes an INSERT or DELETE for any number of rows, in bounded memory.
    ///
    /// # Errors
    /// As [`Self::execute_prepared`]. `progress` then counts the rows that took effect before the error.
    #[inline(never)]
    pub fn execute_many<'a>(
        &'a self,
        session: &'a Session,
        statement: &'a PreparedStatement,
        binding: &'a Binding,
        progress: &'a mut LoadProgress,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            check_count(statement.parameters.len(), binding.arrays().len())?;
            let cx = statement.context(self);
            match &statement.body {
                Body::Template(template) => {
                    self.insert_chunks(session, &cx, template, binding, progress).await
                }
                Body::Read(_) => Err(Error::with(Code::InvalidOperation, "the statement returns rows")
                    .hint("execute it as a query")),
                Body::Other(sql) => {
                    for row in 0..binding.rows() {
                        match self.execute_row(session, &cx, sql, &binding.slice(row..row + 1)).await? {
                            Outcome::Affected(affected) => progress.affected += affected,
                            Outcome::Warned { affected, note } => {
                                progress.affected += affected;
                                progress.note = Some(note);
                            }
                            _ => {}
                        }
                        progress.rows += 1;
                    }
                    Ok(())
                }
            }
        })
    }

    async fn execute_row(
        &self,
        session: &Session,
        cx: &StatementContext,
        sql: &str,
        row: &Binding,
    ) -> Result<Outcome> {
        self.check_parameter_bytes(row.arrays().iter().flat_map(query::binding::value_lengths).sum())?;
        let parse = |sql: &str| parser::parse_prepared_in(sql, Some(row.constants(0)?), cx.dialect);
        if let Some(select) = QueryTemplate::delete_as_select(sql) {
            let selection = cx.is_standard().then(|| parse(&select));
            let written = WrittenDelete { sql, selection, in_dialect: parse(sql) };
            return self.delete_written(session, cx, written).await;
        }
        let statement = parse(sql)?;
        self.execute_listed(session, cx, sql, statement).await
    }

    /// The values of a query or DELETE become part of its tree, and have the same limit as its text.
    fn check_parameter_bytes(&self, bytes: usize) -> Result<()> {
        let bytes_max = self.sql_bytes_max();
        if bytes > bytes_max {
            return Err(Error::with(
                Code::SqlTooLong,
                format!("the parameters have {bytes} bytes, at most {bytes_max} are allowed"),
            ));
        }
        Ok(())
    }

    /// Inserts arrays into the named `columns` of an existing table, or else into all of them.
    ///
    /// # Errors
    /// As [`Self::execute_prepared`].
    #[inline(never)]
    pub fn insert_arrays<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        table: ObjectName,
        columns: Option<Vec<String>>,
        rows: Binding,
    ) -> BoxFuture<'a, Result<u64>> {
        Box::pin(async move { Ok(self.load_arrays(session, cx, table, columns, rows, None).await?.rows) })
    }

    /// As [`Self::insert_arrays`]. With the `keys` of a load, it also warns of rows that replace those of earlier calls.
    ///
    /// # Errors
    /// As [`Self::execute_prepared`].
    #[inline(never)]
    pub fn load_arrays<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        table: ObjectName,
        columns: Option<Vec<String>>,
        rows: Binding,
        keys: Option<&'a mut LoadKeys>,
    ) -> BoxFuture<'a, Result<Written>> {
        Box::pin(async move {
            // The arrays are not SQL, and convert alike in both modes.
            let cx = &cx.clone().with_dialect(SqlDialect::Tdengine);
            let template =
                InsertTemplate::for_table(table, columns, rows.arrays().len(), &self.insert_context(cx))?;
            self.insert_bound(session, cx, &template, &[rows], 0, keys).await
        })
    }
}

const fn returns_rows(statement: &Statement) -> bool {
    matches!(
        statement,
        Statement::Query(_) | Statement::Explain { .. } | Statement::Show(_) | Statement::Describe(_)
    )
}

fn single_row(bindings: &[Binding]) -> Result<&Binding> {
    let rows: usize = bindings.iter().map(Binding::rows).sum();
    bindings.iter().find(|binding| rows == 1 && binding.rows() == 1).ok_or_else(|| {
        Error::with(Code::InvalidParameters, format!("{rows} rows are bound to a query"))
            .hint("bind one row for each execution")
    })
}
