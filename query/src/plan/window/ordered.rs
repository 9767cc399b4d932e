//! Plans TWA, IRATE, LEASTSQUARES, and ELAPSED in windows.

use compute::expr::Typed;
use compute::function;
use compute::function::cast::ticks;
use compute::function::ordered::{OrderedCall, summarize};
use compute::operator::window::neighbors::{EqualTimes, Neighbors, Series};
use datafusion::logical_expr::{Expr as DfExpr, LogicalPlan};
use model::{Code, Error, Result};
use sql::ast::{Expr, Window};

use super::rows::SortedRows;
use super::{named, output_exprs};
use crate::binder::groups::Groups;
use crate::binder::scope::Scope;
use crate::binder::visit::{aggregate_calls, walk};
use crate::binder::{Binder, Clause};
use crate::plan::context::Context;
use crate::plan::input::SelectInput;

/// The calls of a SELECT that depend on time order.
pub(super) struct OrderedCalls {
    calls: Vec<(Expr, OrderedCall)>,
    /// One series for each call.
    neighbors: Option<Neighbors>,
    /// For each call, the arguments of its aggregate after the time.
    arguments: Vec<(DfExpr, [DfExpr; 5])>,
}

impl OrderedCalls {
    pub(super) fn bind(cx: &Context<'_>, input: &SelectInput<'_>) -> Result<Self> {
        let is_windowed = input.select.window.is_some();
        let mut calls: Vec<(Expr, OrderedCall)> = Vec::new();
        for source in aggregate_calls(output_exprs(input)) {
            let Expr::Function { name, args, at } = &source else { continue };
            check_nesting(args, is_windowed)?;
            if OrderedCall::handles(name, is_windowed) && calls.iter().all(|(known, _)| *known != source) {
                let call = bind_call(cx, input, name, args).map_err(|error| error.or_at(at.0))?;
                calls.push((source, call));
            }
        }
        Ok(Self { calls, neighbors: None, arguments: Vec::new() })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.calls.is_empty()
    }

    /// Adds the value of each call to `rows`. `has_edges` is true for INTERVAL.
    pub(super) fn add_columns(&mut self, cx: &Context<'_>, rows: &mut SortedRows, has_edges: bool) {
        let distinct = if rows.tie.is_some() { EqualTimes::KeepFirst } else { EqualTimes::Refuse };
        let series = self.calls.iter().map(|(_, call)| Series {
            value: rows.add(call.value.clone()),
            equal_times: if call.needs_distinct_times() { distinct } else { EqualTimes::Keep },
            looks_ahead: has_edges && call.uses_edges(),
        });
        let series: Vec<Series> = series.collect();
        self.neighbors = (!series.is_empty()).then(|| Neighbors {
            keys: rows.keys.clone(),
            time: rows.time,
            series,
            id: cx.unique(),
        });
    }

    /// Appends the neighbors of each point to `plan`, which is the projection of `rows`.
    pub(super) fn plan(&mut self, plan: LogicalPlan, rows: &SortedRows) -> Result<LogicalPlan> {
        let Some(neighbors) = self.neighbors.take() else { return Ok(plan) };
        for (index, series) in neighbors.series.iter().enumerate() {
            self.arguments.push((rows.column(series.value)?, neighbors.names(index).map(named)));
        }
        rows.run(plan, neighbors)
    }

    /// Adds the aggregates to `groups`, and makes their results known to the binder.
    pub(super) fn register(
        self,
        scope: &mut Scope,
        groups: &mut Groups,
        time: &Typed,
        clause: Option<&Window>,
    ) -> Result<()> {
        let has_edges = matches!(clause, Some(Window::Interval { .. }));
        let closes_right = clause.is_some_and(Window::closes_right);
        let edges = match groups.window.as_ref().filter(|_| has_edges) {
            Some(window) => Some([ticks(window.start.clone())?.expr, ticks(window.end.clone())?.expr]),
            None => None,
        };
        for ((source, call), (value, links)) in self.calls.into_iter().zip(self.arguments) {
            let summary = groups.add_aggregate(summarize(ticks(time.clone())?.expr, value, links));
            scope
                .computed
                .push((source, call.result(summary, edges.clone(), closes_right, time.ty.precision)));
        }
        Ok(())
    }
}

fn bind_call(cx: &Context<'_>, input: &SelectInput<'_>, name: &str, source: &[Expr]) -> Result<OrderedCall> {
    let function = function::lookup(name)?;
    function.check_arity(source.len())?;
    let mut binder = Binder { range: input.range, ..Binder::rows(&cx.bind, &input.scope, Clause::Argument) };
    let args = binder.arguments(function, source)?;
    let time = input.scope.timeline(None).map(|time| input.scope.typed(time).expr);
    let has_other_time = args.first().is_some_and(|arg| arg.timeline && Some(&arg.expr) != time.as_ref());
    let call = OrderedCall::bind(&binder.call(function, source, args))?;
    if time.is_none() {
        return Err(Error::text(
            Code::SelectListOnly,
            format!("{name} function requires valid time series input"),
        )
        .hint("select the primary timestamp or _wstart in the subquery"));
    }
    // Rows are ordered by the time of the driving table only.
    if has_other_time || !input.scope.implicit_keys.is_empty() {
        return Err(Error::not_supported(format_args!("function {name} over the joined table's timeline")));
    }
    Ok(call)
}

/// The binder would take a nested call for the result that is registered for an equal call elsewhere.
fn check_nesting(args: &[Expr], is_windowed: bool) -> Result<()> {
    let mut result = Ok(());
    for arg in args {
        walk(arg, &mut |expr| {
            if let Expr::Function { name, at, .. } = expr
                && OrderedCall::handles(name, is_windowed)
            {
                result = Err(Error::with(Code::NestedAggregates, name).or_at(at.0));
            }
            result.is_ok()
        });
    }
    result
}
