//! A DELETE that a client has written in SQL. Unlike one that the server builds, it is checked for slips.

use arrow::array::AsArray as _;
use arrow::datatypes::Int64Type;
use futures::future::BoxFuture;
use model::{Code, Error, Precision, Result, invariant, quote_name};
use query::ast::{EARLY_TICKS_END, Expr, SetExpr, Slip, SlipKind, Statement, TableRef};
use query::binding::check_count;
use query::engine::QueryRequest;
use query::parser::{self, QueryTemplate, misread_duration};
use query::plan::{DeletePlan, plan_delete, use_standard_comparisons};
use query::source::{Relation, TimeRange};
use tokio::time::{Instant, timeout_at};

use super::block::save_rows;
use super::row_copies::first_kept;
use crate::engine::Engine;
use crate::execution::outcome::Outcome;
use crate::saved_rows::{RowSelection, SavedRows};
use crate::select::{Purpose, find_slips};
use crate::session::{Session, StatementContext};

const DIALECT_NOTE: &str = "the condition is not standard SQL, and was read as in the dialect: write times as '2026-05-04 08:00' or now() - INTERVAL '1 day'";

const UNSAVED: &str =
    "the others have just arrived, are about to pass KEEP, or cannot be read without the privilege READ";

const DAY_NS: i64 = 86_400_000_000_000;

/// The text of a DELETE and its readings, with the values of its parameters.
pub(crate) struct WrittenDelete<'a> {
    pub(crate) sql: &'a str,
    /// In standard mode, the bound [`QueryTemplate::of_delete`], so that the condition means what it does in a query.
    pub(crate) selection: Option<Result<Statement>>,
    /// Outside the PostgreSQL port, standard mode falls back on this, for times such as ticks and `now - 1d`.
    pub(crate) in_dialect: Result<Statement>,
}

/// What a DELETE would remove now.
#[derive(Clone, Copy, Debug)]
pub struct DeletePreview {
    /// The times that its condition selects.
    pub range: TimeRange,
    /// The unit of `range`.
    pub precision: Precision,
    /// `None` if the user may not read the rows, or they could not be counted in time.
    pub rows: Option<u64>,
}

/// A planned DELETE.
struct Deletion {
    relation: Relation,
    plan: DeletePlan,
    /// FROM and WHERE of a query for its rows.
    from: TableRef,
    filter: Option<Expr>,
    /// Those of `filter` that the stored rows may justify.
    slips: Vec<Slip>,
    /// Whether standard mode has fallen back on the dialect.
    is_fallback: bool,
}

/// The rows that a DELETE selects.
struct Selected {
    rows: u64,
    /// From the oldest to the newest. `None` without rows.
    times: Option<TimeRange>,
}

impl Engine {
    /// Reads a statement without parameters. `None` unless it begins with DELETE.
    pub(super) fn parse_delete<'a>(&self, cx: &StatementContext, sql: &'a str) -> Option<WrittenDelete<'a>> {
        let select = QueryTemplate::delete_as_select(sql)?;
        let selection = cx.is_standard().then(|| {
            let template = QueryTemplate::parse(&select, self.sql_bytes_max())?;
            let template = template.ok_or_else(|| Error::of(Code::DeleteWhere))?;
            check_count(template.parameter_count(), 0)?;
            template.bind(&[], &[])
        });
        Some(WrittenDelete { sql, selection, in_dialect: parser::parse_with(sql, &self.parse_options(cx)) })
    }

    pub(crate) fn delete_written<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        written: WrittenDelete<'a>,
    ) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(self.cache.guard(async move {
            // A cancellation point: the client may have left while a long statement was parsed.
            tokio::task::yield_now().await;
            let minutes = misread_duration(written.sql, cx.dialect);
            let mut deletion = self.plan_written(session, cx, written).await?;
            let mut notes = Vec::from_iter(deletion.is_fallback.then(|| DIALECT_NOTE.to_owned()));
            for slip in deletion.slips.iter().chain(&minutes) {
                if !self.may_be_meant(session, cx, &deletion, slip.kind).await? {
                    return Err(slip_error(slip));
                }
                notes.push(slip.note());
            }
            let (saved, outcome) = match &session.saved_rows {
                Some(slot) => {
                    let mut fenced = session.clone();
                    let saved = self.save_for_rollback(&mut fenced, cx, &mut deletion, slot).await?;
                    let outcome = self.apply_delete(&fenced, deletion.relation, deletion.plan).await;
                    let explain = |error: Error| match error.code() {
                        Code::StreamFenced => Error::of(Code::BlockRolledBack),
                        _ => error,
                    };
                    (Some(saved), outcome.map_err(explain)?)
                }
                None => (None, self.apply_delete(session, deletion.relation, deletion.plan).await?),
            };
            if let (Some(saved), Outcome::Affected(affected) | Outcome::Warned { affected, .. }) =
                (saved, &outcome)
                && *affected > saved
            {
                notes.push(format!(
                    "a rollback would restore only {saved} of the {affected} deleted rows: {UNSAVED}"
                ));
            }
            Ok(notes.iter().fold(outcome, |outcome, line| outcome.with_note(line)))
        }))
    }

    /// Copies the rows that the user can read, and returns their number. The DELETE then ends at the newest of them, so
    /// that it takes no live rows that arrive meanwhile, and `session` has its fence.
    async fn save_for_rollback(
        &self,
        session: &mut Session,
        cx: &StatementContext,
        deletion: &mut Deletion,
        slot: &SavedRows,
    ) -> Result<u64> {
        let (relation, plan) = (deletion.relation.clone(), &deletion.plan);
        // With `if_selected`, it is refused or deletes nothing.
        if plan.if_selected.is_some() || self.require_read(session, &relation.database.name).is_err() {
            return Ok(0);
        }
        let copying = async {
            let Selected { rows, times: Some(times) } = self.selected_rows(session, cx, deletion).await?
            else {
                return Ok(None);
            };
            let range = TimeRange { first: times.first.max(first_kept(&relation, cx.now_ns)), ..times };
            let children = self.selected_children(&relation, plan.children.as_ref()).await?;
            let (copied, fence) =
                save_rows(self, session, slot, RowSelection { relation, range, children }).await?;
            Ok(Some((copied.unwrap_or(rows), times.last_inclusive, fence)))
        };
        let copied = copying.await.map_err(|error: Error| {
            error.about("(nothing was deleted, because the rows were not saved for a rollback; autocommit saves none)")
        })?;
        let Some((rows, newest, fence)) = copied else { return Ok(0) };
        session.fence = Some(fence);
        deletion.plan.range.last_inclusive = newest;
        Ok(rows)
    }

    /// Plans a DELETE without running it, and counts its rows until `deadline`.
    ///
    /// # Errors
    /// If `sql` is no DELETE, is invalid or is not authorized.
    #[inline(never)]
    pub fn preview_delete<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        sql: &'a str,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<DeletePreview>> {
        Box::pin(self.cache.guard(async move {
            let written = self.parse_delete(cx, sql).ok_or_else(|| Error::of(Code::DeleteWhere))?;
            let deletion = self.plan_written(session, cx, written).await?;
            let selected = timeout_at(deadline, self.selected_rows(session, cx, &deletion)).await;
            Ok(DeletePreview {
                range: deletion.plan.range,
                precision: deletion.relation.database.options.precision,
                rows: selected.ok().and_then(Result::ok).map(|selected| selected.rows),
            })
        }))
    }

    pub(super) async fn check_delete(
        &self,
        session: &Session,
        cx: &StatementContext,
        written: WrittenDelete<'_>,
    ) -> Result<()> {
        self.plan_written(session, cx, written).await.map(drop)
    }

    fn plan_written<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        written: WrittenDelete<'a>,
    ) -> BoxFuture<'a, Result<Deletion>> {
        Box::pin(async move {
            let standard_error = match written.selection {
                None => None,
                Some(Err(error)) => Some(error),
                Some(Ok(selection)) => match self.plan_selected(session, cx, selection).await {
                    Err(error) if !error.may_retry() => Some(error),
                    planned => return planned,
                },
            };
            let (table, mut filter) = match written.in_dialect {
                Ok(Statement::Delete { table, filter }) => (table, filter),
                Ok(_) => return Err(invariant::broken("a statement that begins with DELETE is a DELETE")),
                Err(error) => return Err(standard_error.unwrap_or(error)),
            };
            self.require_write(session, cx.database_of(&table)?)?;
            let relation = self.relation(session, cx, &table, Purpose::Delete).await?;
            // Replication repeats the ticks of a DELETE that has already run on its source.
            let checked = filter.as_ref().filter(|_| !session.is_automatic());
            let slips = find_slips(cx, checked.as_slice(), &[&relation]);
            let is_fallback = standard_error.is_some();
            if let Some(error) = standard_error.filter(|_| cx.is_postgres) {
                return Err(match slips.first() {
                    Some(slip) => error.hint(slip.remedy.as_str()),
                    None => error,
                });
            }
            if let Some(slip) = slips.iter().find(|slip| slip.kind == SlipKind::Arithmetic) {
                return Err(slip_error(slip));
            }
            if is_fallback && let Some(filter) = &mut filter {
                use_standard_comparisons(filter, &relation);
            }
            let plan = plan_delete(filter.as_ref(), &relation, &self.plan_session(session, cx))?;
            let from = TableRef::Table { name: table, alias: None };
            Ok(Deletion { relation, plan, from, filter, slips, is_fallback })
        })
    }

    fn plan_selected<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        selection: Statement,
    ) -> BoxFuture<'a, Result<Deletion>> {
        Box::pin(self.cache.guard(async move {
            let Statement::Query(query) = selection else { return Err(Error::of(Code::DeleteWhere)) };
            let [table] = query.tables()[..] else {
                return Err(Error::of(Code::DeleteWhere).hint("name one table, and use no subquery"));
            };
            self.require_write(session, cx.database_of(table)?)?;
            let relations = self.relations(session, cx, &query, Purpose::Delete).await?;
            let relation = relations.get(table)?.clone();
            let from = TableRef::Subquery { query: query.clone(), alias: None };
            let request = QueryRequest {
                query: *query,
                relations,
                session: self.plan_session(session, cx),
                bounds: None,
            };
            let plan = self.queries.plan_delete(request, relation.clone()).await?;
            Ok(Deletion { relation, plan, from, filter: None, slips: Vec::new(), is_fallback: false })
        }))
    }

    /// Whether the selected rows show that a program can have meant the time as it is read. Without the privilege READ,
    /// they show nothing.
    async fn may_be_meant(
        &self,
        session: &Session,
        cx: &StatementContext,
        deletion: &Deletion,
        kind: SlipKind,
    ) -> Result<bool> {
        let precision = deletion.relation.database.options.precision;
        let day_ago = precision.ticks_from_ns(cx.now_ns.saturating_sub(DAY_NS));
        if kind == SlipKind::Duration && deletion.plan.range.first >= day_ago {
            return Ok(true);
        }
        let times = match self.selected_rows(session, cx, deletion).await {
            Ok(selected) => selected.times,
            Err(error) if error.may_retry() => return Err(error),
            Err(_) => return Ok(false),
        };
        Ok(match kind {
            // A job that keeps only some minutes never finds older rows.
            SlipKind::Duration => times.is_none_or(|times| times.first >= day_ago),
            // Rows that were written with such ticks can be deleted with them.
            SlipKind::EarlyTicks => times.is_some_and(|times| times.last_inclusive < EARLY_TICKS_END),
            SlipKind::Arithmetic => false,
        })
    }

    fn selected_rows<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        deletion: &'a Deletion,
    ) -> BoxFuture<'a, Result<Selected>> {
        Box::pin(async move {
            let time = deletion.relation.schema().and_then(|schema| schema.columns.first());
            let time = quote_name(&time.ok_or_else(|| Error::of(Code::SystemTable))?.name);
            let mut query = parser::parse_query(&format!(
                "SELECT COUNT(*), CAST(MIN({time}) AS BIGINT), CAST(MAX({time}) AS BIGINT)"
            ))?;
            if let SetExpr::Select(select) = &mut query.body {
                select.from = Some(deletion.from.clone());
                select.filter.clone_from(&deletion.filter);
            }
            let cx = cx.clone().with_all_policies();
            let Outcome::Rows(result) = self.select(session, &cx, query).await? else {
                return Err(invariant::broken("a query returns rows"));
            };
            let batches = result.query.collect().await?;
            let row = batches.iter().find(|batch| batch.num_rows() > 0);
            let cell = |index: usize| -> Option<i64> {
                row?.columns().get(index)?.as_primitive_opt::<Int64Type>()?.iter().next()?
            };
            let times =
                cell(1).zip(cell(2)).map(|(first, last_inclusive)| TimeRange { first, last_inclusive });
            Ok(Selected { rows: cell(0).map_or(0, i64::unsigned_abs), times })
        })
    }
}

fn slip_error(slip: &Slip) -> Error {
    Error::text(Code::DeleteWhere, format!("nothing was deleted, because {}", slip.meaning))
        .at(slip.place)
        .hint(slip.remedy.as_str())
}
