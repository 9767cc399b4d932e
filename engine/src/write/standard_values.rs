//! Statements whose values are written as for PostgreSQL: with casts, parameters and expressions.

use futures::future::BoxFuture;
use model::{Code, Error, Result, SqlDialect};
use query::ast::{ObjectName, Statement};
use query::binding::{Argument, ParameterType};
use query::insert::{InsertCatalog, InsertContext, InsertPlan, InsertTemplate, parse_insert};
use query::lexer::{Lexer, TokenKind, unquote_name, with_dialect_quotes};
use query::parser::{Inputs, StatementTemplate};

use super::insert::mentions_clock;
use super::template::run_planning;
use super::written::Written;
use crate::engine::Engine;
use crate::execution::outcome::Outcome;
use crate::request_memory::RequestMemory;
use crate::session::{Session, StatementContext};

const COMPUTED_BYTES_MAX: usize = 16 << 20;

impl Engine {
    /// Runs an `INSERT .. VALUES` without parameters. `None` if it is left to the dialect, and nothing is written yet.
    pub(super) fn insert_standard_values<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        sql: &'a str,
    ) -> BoxFuture<'a, Result<Option<Written>>> {
        Box::pin(async move {
            // The dialect's reader is much faster, but knows no casts and expressions.
            let mut refusal = None;
            if !cx.is_postgres || !(sql.contains('\\') || sql.contains("::")) {
                let quoted = with_dialect_quotes(sql, SqlDialect::Standard);
                match self.bind_insert(session, cx, &quoted, parse_insert).await {
                    Ok(plan) => {
                        return self
                            .write_statement(session, cx, plan, &|| mentions_clock(sql))
                            .await
                            .map(Some);
                    }
                    Err(error) if error.may_retry() => return Err(error),
                    Err(error) => refusal = Some(error),
                }
            }
            // Outside the PostgreSQL port, a statement that neither reader takes has the dialect's error, unless that is
            // about a cast.
            let refusal = refusal.filter(|_| !cx.is_postgres && !sql.contains("::"));
            let reported = |error: Error| refusal.clone().filter(|_| !error.may_retry()).unwrap_or(error);
            let Some(values) = StatementTemplate::of_insert(sql, self.sql_bytes_max()).map_err(reported)?
            else {
                return Ok(None);
            };
            let Ok(target) = InsertTemplate::parse(values.text(), &self.insert_context(cx)) else {
                return Ok(None);
            };
            let planned = self.plan_arguments(session, cx, &values, &target, &[&[]], &[]).await;
            let (plan, _memory) = planned.map_err(reported)?;
            self.write_statement(session, cx, plan, &|| is_server_timed(&values)).await.map(Some)
        })
    }

    /// Validates the rows of all `executions`, then writes them. `target` is the parsed text of `values`.
    pub(crate) fn insert_arguments<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        values: &'a StatementTemplate,
        target: &'a InsertTemplate,
        executions: &'a [&'a [Argument]],
        types: &'a [ParameterType],
    ) -> BoxFuture<'a, Result<Written>> {
        Box::pin(async move {
            let (plan, _memory) = self.plan_arguments(session, cx, values, target, executions, types).await?;
            self.write_statement(session, cx, plan, &|| is_server_timed(values)).await
        })
    }

    /// Also returns the memory that the plan takes.
    fn plan_arguments<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        values: &'a StatementTemplate,
        target: &'a InsertTemplate,
        executions: &'a [&'a [Argument]],
        types: &'a [ParameterType],
    ) -> BoxFuture<'a, Result<(InsertPlan, Option<RequestMemory>)>> {
        Box::pin(async move {
            let (mut rows, mut bytes) = (Vec::new(), 0);
            let mut memory: Option<RequestMemory> = None;
            for &arguments in executions {
                let computed = self.compute_values(session, cx, values, arguments, types).await?;
                let inputs =
                    Inputs { arguments, types, computed: &computed, zone: cx.zone, now_ns: cx.now_ns };
                let bound = values.bind_rows(&inputs)?;
                bytes += target.argument_planning_bytes(&bound);
                match &mut memory {
                    Some(memory) => memory.grow_to(bytes)?,
                    None => memory = Some(self.reserve_request(bytes).await?),
                }
                rows.extend(bound);
            }
            let plan = |context: &InsertContext<'_>, catalog: &mut dyn InsertCatalog| {
                run_planning(bytes, || target.plan_arguments(&rows, context, catalog))
            };
            let plan = self.with_insert_catalog(session, cx, plan, |_| Vec::new()).await?;
            Ok((plan, memory))
        })
    }

    /// The DELETE or query of the dialect that `template` gives with these arguments.
    pub(crate) fn bind_statement<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        template: &'a StatementTemplate,
        arguments: &'a [Argument],
        types: &'a [ParameterType],
    ) -> BoxFuture<'a, Result<Statement>> {
        Box::pin(async move {
            let computed = self.compute_values(session, cx, template, arguments, types).await?;
            template.bind(&Inputs { arguments, types, computed: &computed, zone: cx.zone, now_ns: cx.now_ns })
        })
    }

    /// Runs the queries of `template`, and returns their columns.
    fn compute_values<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        template: &'a StatementTemplate,
        arguments: &'a [Argument],
        types: &'a [ParameterType],
    ) -> BoxFuture<'a, Result<Vec<Argument>>> {
        Box::pin(async move {
            let no_row = || Error::internal("the query for the values of a statement has no row");
            // A position in the generated query would be wrong for the client's statement.
            let unplaced = |error: Error| error.with_place(None);
            let mut values = Vec::new();
            for query in template.queries() {
                let Statement::Query(query) = query.bind(arguments, types).map_err(unplaced)? else {
                    return Err(no_row());
                };
                // Without tables, a query rounds times to the precision of the current database.
                let mut cx = cx.clone();
                if query.tables().is_empty() {
                    cx.database = target_database(template.text(), &cx);
                }
                let Outcome::Rows(result) = self.select(session, &cx, *query).await.map_err(unplaced)? else {
                    return Err(no_row());
                };
                let batches = result.query.collect().await.map_err(unplaced)?;
                let batch = batches.iter().find(|batch| batch.num_rows() > 0).ok_or_else(no_row)?;
                for column in batch.columns() {
                    values.push(Argument::first_of(column)?);
                }
                if values.iter().map(Argument::bytes).sum::<usize>() > COMPUTED_BYTES_MAX {
                    let detail =
                        format_args!("its computed values have more than {COMPUTED_BYTES_MAX} bytes");
                    return Err(Error::with(Code::SqlTooLong, detail).hint("insert fewer rows at a time"));
                }
            }
            Ok(values)
        })
    }
}

fn is_server_timed(values: &StatementTemplate) -> bool {
    values.may_read_clock() || mentions_clock(values.text())
}

/// The database of the table after `INSERT INTO`.
fn target_database(sql: &str, cx: &StatementContext) -> Option<String> {
    let mut lexer = Lexer::in_dialect(sql, SqlDialect::Standard);
    let [_, _, first, next] = std::array::from_fn(|_| lexer.next_token());
    let text = sql.get(first.start..first.end)?;
    let name = if first.kind == TokenKind::Quoted { unquote_name(text) } else { text.to_ascii_lowercase() };
    let table = ObjectName::new((next.kind == TokenKind::Dot).then_some(name.as_str()), "");
    cx.database_of(&table).ok().map(str::to_owned)
}
