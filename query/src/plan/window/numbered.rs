//! Plans the windows that an operator numbers: SESSION, STATE_WINDOW, EVENT_WINDOW, COUNT_WINDOW and EXTERNAL_WINDOW.

use compute::error::from_datafusion;
use compute::expr::{Typed, all_of, binary};
use compute::function::cast::ticks;
use compute::function::compare::compare;
use compute::function::conditional::any_not_null;
use compute::operator::window::{AssignWindows, Extend, Rule};
use datafusion::functions_aggregate::expr_fn as df;
use datafusion::logical_expr::{Expr as DfExpr, Operator, cast, lit, when};
use model::{Code, Error, Precision, Result};
use sql::ast::{Expr, TrueFor, Window, WindowDuration};

use super::external::ExternalWindows;
use super::ordered::OrderedCalls;
use super::rows::SortedRows;
use super::{PlannedWindow, named, pseudo_columns};
use crate::binder::groups::{Groups, Key, WindowColumns};
use crate::binder::scope::{Role, SourceKind};
use crate::binder::{Binder, Clause};
use crate::plan::build;
use crate::plan::context::Context;
use crate::plan::input::SelectInput;

/// Plans `clause` over `input`, whose timeline is `time`.
pub(super) fn plan(
    cx: &Context<'_>,
    input: &mut SelectInput<'_>,
    groups: &mut Groups,
    clause: &Window,
    time: &Typed,
    calls: &mut OrderedCalls,
) -> Result<PlannedWindow> {
    let mut rows = SortedRows::new(cx, input, groups, time)?;
    let mut bound =
        BoundClause { cx, input, groups, rows: &mut rows, row_filters: Vec::new(), filters: Vec::new() };
    let rule = bound.rule(clause, time)?;
    let BoundClause { row_filters, mut filters, .. } = bound;
    calls.add_columns(cx, &mut rows, false);
    let mut plan = input.plan.clone();
    if let Some(condition) = all_of(row_filters) {
        plan = build::filter(plan, condition)?;
    }
    plan = calls.plan(rows.project(plan)?, &rows)?;

    let (number, window) = if let Some(rule) = rule {
        let operator = AssignWindows { keys: rows.keys.clone(), time: rows.time, rule, id: cx.unique() };
        let number = groups.add_key(Typed::bigint(named(operator.number_name())));
        let mark = groups.add_aggregate(df::max(named(operator.mark_name())));
        if matches!(operator.rule, Rule::Event { .. }) {
            filters.push(mark.clone().is_not_null());
        }
        let window = bounds(groups, &operator.rule, time, mark)?;
        input.plan = rows.run(plan, operator)?;
        (number, window)
    } else {
        ExternalWindows::bind(input, clause, time)?.plan(cx, input, groups, plan, rows)?
    };
    if let Window::State { true_for: Some(true_for), .. } | Window::Event { true_for: Some(true_for), .. } =
        clause
    {
        filters.extend(lasts_for(true_for, &window, groups)?);
    }
    // The windows are produced in the order of their numbers, so that order needs no sort. An outer query needs
    // to know that they are ordered by time.
    let is_outermost = cx.depth.get() == 1;
    let start = if is_outermost { number.expr } else { window.start.expr.clone() };
    groups.window = Some(window);
    Ok(PlannedWindow { grid: None, start, filter: all_of(filters), is_clustered: is_outermost })
}

/// Binds the arguments of a window clause.
struct BoundClause<'a, 'c, 'i> {
    cx: &'a Context<'c>,
    input: &'a SelectInput<'i>,
    groups: &'a mut Groups,
    rows: &'a mut SortedRows,
    /// Conditions on the input rows.
    row_filters: Vec<DfExpr>,
    /// Conditions on the windows.
    filters: Vec<DfExpr>,
}

impl BoundClause<'_, '_, '_> {
    fn binder(&self) -> Binder<'_, 'static> {
        Binder { range: self.input.range, ..Binder::rows(&self.cx.bind, &self.input.scope, Clause::GroupBy) }
    }

    /// `None` for EXTERNAL_WINDOW, whose rule depends on a second input.
    fn rule(&mut self, clause: &Window, time: &Typed) -> Result<Option<Rule>> {
        // The timeline of a table is never NULL, but that of an outer join or a subquery can be.
        if !matches!(self.input.scope.tables.as_slice(), [table] if table.kind != SourceKind::Subquery) {
            self.row_filters.push(time.expr.clone().is_not_null());
        }
        Ok(Some(match clause {
            Window::Session { column, gap } => self.session(column, *gap, time.ty.precision)?,
            Window::State { expr, extend, zeroth, .. } => self.state(expr, *extend, zeroth.as_ref())?,
            Window::Event { start, end, .. } => {
                let (opens, closes) =
                    (self.binder().condition(start, true)?, self.binder().condition(end, true)?);
                Rule::Event { opens: self.rows.add(opens), closes: self.rows.add(closes) }
            }
            Window::Count { size, slide, columns } => self.count(*size, slide.unwrap_or(*size), columns)?,
            Window::Interval { .. } | Window::External { .. } => return Ok(None),
        }))
    }

    fn session(&self, column: &Expr, gap: WindowDuration, precision: Precision) -> Result<Rule> {
        let column = self.binder().value(column)?;
        let gap_ticks = fixed_ticks(gap, precision).filter(|ticks| *ticks > 0);
        let gap_ticks = gap_ticks.ok_or_else(|| Error::of(Code::SessionGap))?;
        if !column.timeline {
            return Err(Error::of(Code::SessionColumn));
        }
        Ok(Rule::Session { gap_ticks })
    }

    fn state(&mut self, expr: &Expr, extend: Option<i64>, zeroth: Option<&Expr>) -> Result<Rule> {
        let row = self.binder().value(expr)?;
        if !(row.ty.is_integer() || row.ty.is_bool() || row.ty.is_string() || row.ty.is_binary()) {
            return Err(Error::of(Code::StateWindowType));
        }
        let mut columns = row.expr.column_refs().into_iter();
        if matches!(expr, Expr::Column { .. }) && columns.any(|c| self.input.scope.role(c) == Some(Role::Tag))
        {
            return Err(Error::of(Code::StateWindowTag).hint("use PARTITION BY for a tag"));
        }
        let extend = match extend {
            None | Some(0) => Extend::Neither,
            Some(1) => Extend::End,
            Some(2) => Extend::Start,
            Some(other) => {
                return Err(Error::text(
                    Code::ParameterValue,
                    format!("invalid STATE_WINDOW option: extend={other}"),
                )
                .hint("use 0, 1 or 2"));
            }
        };
        let state = self.rows.add(row.expr.clone());
        // A window has one state apart from NULL. The optimizer removes this aggregate if nothing uses it.
        let column = Typed::new(self.groups.add_aggregate(df::max(self.rows.column(state)?)), row.ty);
        if let Some(zeroth) = zeroth {
            let zeroth = self.binder().value(zeroth)?;
            if zeroth.constant().is_none_or(|value| value.is_null()) {
                return Err(Error::text(
                    Code::ParameterValue,
                    "the zeroth state must be a constant other than NULL",
                ));
            }
            self.filters.push(compare(column.clone(), Operator::NotEq, zeroth, self.cx.bind.session.zone)?);
        }
        self.groups.derived.push(Key { row, column });
        Ok(Rule::State { state, extend })
    }

    fn count(&mut self, size: i64, slide: i64, columns: &[Expr]) -> Result<Rule> {
        let problem = match (size, slide) {
            (..=1, _) => Some("Size of Count window must exceed 1."),
            (_, ..=0) => Some("Size of Count window must exceed 0."),
            _ if slide > size => Some("sliding value no larger than the count value."),
            _ if size > i64::from(i32::MAX) => {
                Some("Size of Count window must less than 2147483647(INT32_MAX).")
            }
            _ => None,
        };
        if let Some(problem) = problem {
            return Err(Error::text(Code::CountWindow, problem));
        }
        if !columns.is_empty() {
            let values = columns.iter().map(|column| Ok(self.binder().value(column)?.expr));
            let condition = any_not_null(values.collect::<Result<_>>()?);
            self.row_filters.push(condition);
        }
        let rows = |count: i64| usize::try_from(count).map_err(Error::internal);
        Ok(Rule::Count { size: rows(size)?, slide: rows(slide)? })
    }
}

/// The times of the first and last row of each window, or the mark where it extends them.
fn bounds(groups: &mut Groups, rule: &Rule, time: &Typed, mark: DfExpr) -> Result<WindowColumns> {
    let row = ticks(time.clone())?.expr;
    let (mut start, mut end) =
        (groups.add_aggregate(df::min(row.clone())), groups.add_aggregate(df::max(row)));
    // If rows of two windows have the same time, the mark lies inside the window.
    let extended = |bound: DfExpr, beyond: Operator| {
        when(binary(mark.clone(), beyond, bound.clone()), mark.clone())
            .otherwise(bound)
            .map_err(from_datafusion)
    };
    match rule {
        Rule::State { extend: Extend::Start, .. } => start = extended(start, Operator::Lt)?,
        Rule::State { extend: Extend::End, .. } => end = extended(end, Operator::Gt)?,
        _ => {}
    }
    let [start, end] = [start, end].map(|bound| Typed::new(cast(bound, time.ty.arrow()), time.ty));
    pseudo_columns(start, end)
}

/// The condition of TRUE_FOR.
fn lasts_for(true_for: &TrueFor, window: &WindowColumns, groups: &mut Groups) -> Result<Option<DfExpr>> {
    let ticks = true_for.duration.map(|duration| {
        fixed_ticks(duration, window.start.ty.precision).ok_or_else(|| Error::of(Code::TrueForUnit))
    });
    let ticks = ticks.transpose()?;
    if ticks.iter().chain(&true_for.rows).any(|minimum| *minimum < 0) {
        return Err(Error::of(Code::TrueForNegative));
    }
    let long = ticks.map(|ticks| window.duration.expr.clone().gt_eq(lit(ticks)));
    let many = true_for.rows.map(|rows| groups.row_count().gt_eq(lit(rows)));
    Ok(long.into_iter().chain(many).reduce(if true_for.needs_both { DfExpr::and } else { DfExpr::or }))
}

/// `None` for months and years. A duration beyond the range of timestamps saturates.
fn fixed_ticks(duration: WindowDuration, precision: Precision) -> Option<i64> {
    match duration {
        WindowDuration::Ticks(ticks) => Some(ticks),
        WindowDuration::Literal(literal) if literal.unit.fixed_ns().is_some() => {
            Some(literal.ticks(precision).unwrap_or(if literal.count < 0 { i64::MIN } else { i64::MAX }))
        }
        WindowDuration::Literal(_) | WindowDuration::Auto => None,
    }
}
