//! Plans functions with OVER on DataFusion's window operators.
//!
//! Calls are bound before the rest of the select list and registered as computed expressions. Calls with the same
//! PARTITION BY and ORDER BY share one [`Stage`], and so one sort.

mod buffer;
mod frame;
mod stage;

use std::collections::HashSet;

use compute::expr::Typed;
use compute::function::coerce::to_double;
use compute::function::over::{OverWindow, bind, needs_order};
use compute::function::{self, Call, Category, json};
use datafusion::common::Column;
use datafusion::logical_expr::{Expr as DfExpr, LogicalPlan, SortExpr, lit};
use model::{Code, Error, Result};
use sql::ast::{Expr, Fill, WindowSpec};

use crate::binder::clauses::SortKey;
use crate::binder::groups::Groups;
use crate::binder::items::{Item, ItemSource};
use crate::binder::visit::{any, walk};
use crate::binder::{Binder, Clause};
use crate::plan::build;
use crate::plan::context::Context;
use crate::plan::input::SelectInput;
pub(super) use buffer::WindowBuffer;
use frame::bind_frame;
use stage::Stage;

/// Each window nests the plan by three nodes, and DataFusion walks plans recursively.
const STAGES_MAX: usize = 16;

/// Evaluates the OVER calls of a SELECT without aggregation.
pub(super) fn plan_over(cx: &Context<'_>, input: &mut SelectInput<'_>) -> Result<()> {
    let calls = over_calls(input);
    if calls.is_empty() {
        return Ok(());
    }
    let time = input.scope.timeline(None).map(|time| DfExpr::Column(time.column.clone()));
    let key = time.as_ref().and_then(|time| input.scope.key_beside(time));
    let columns = used_columns(input);
    let mut windows = Windows { stages: Vec::new(), row_order: time.into_iter().chain(key).collect() };
    let mut binder = Binder { range: input.range, ..Binder::rows(&cx.bind, &input.scope, Clause::Select) };
    let computed = windows.bind_calls(cx, &mut binder, calls)?;
    input.scope.computed.extend(computed);
    input.plan = windows.apply(build::project(std::mem::take(&mut input.plan), columns)?)?;
    Ok(())
}

/// Binds the OVER calls of a SELECT with an aggregation. Apply the result to the groups that pass HAVING.
pub(super) fn bind_over_groups(
    cx: &Context<'_>,
    input: &mut SelectInput<'_>,
    groups: &mut Groups,
) -> Result<Windows> {
    let calls = over_calls(input);
    if !calls.is_empty() {
        check_groups(input)?;
    }
    let row_order = groups.window.iter().map(|window| window.start.expr.clone()).collect();
    let mut windows = Windows { stages: Vec::new(), row_order };
    let mut binder = Binder {
        range: input.range,
        groups: Some(groups),
        ..Binder::rows(&cx.bind, &input.scope, Clause::Select)
    };
    let computed = windows.bind_calls(cx, &mut binder, calls)?;
    input.scope.computed.extend(computed);
    Ok(windows)
}

/// Refuses OVER where groups are not the rows of the result, and in HAVING.
fn check_groups(input: &SelectInput<'_>) -> Result<()> {
    if input.select.fill.as_ref().is_some_and(|fill| *fill != Fill::None) {
        return Err(Error::not_supported("OVER with FILL").hint("put the query with FILL into a subquery"));
    }
    let is_multi_row = |part: &Expr| match part {
        Expr::Function { name, .. } => function::category(name) == Some(Category::MultiRow),
        _ => false,
    };
    if output_expressions(input).any(|expr| any(expr, is_multi_row)) {
        return Err(Error::not_supported("OVER with a function that returns several rows")
            .hint("put that function into a subquery"));
    }
    if input.select.having.iter().any(|having| any(having, |part| matches!(part, Expr::Over { .. }))) {
        return Err(Error::with(Code::SelectListOnly, "OVER").hint("filter on its result in an outer query"));
    }
    Ok(())
}

/// The distinct OVER calls of the select list and ORDER BY.
fn over_calls(input: &SelectInput<'_>) -> Vec<Expr> {
    let mut calls = Vec::new();
    for expr in output_expressions(input) {
        collect_calls(expr, &mut calls);
    }
    calls
}

fn output_expressions<'i>(input: &'i SelectInput<'_>) -> impl Iterator<Item = &'i Expr> {
    input.items.iter().filter_map(Item::expr).chain(input.order_by.iter().map(|by| &by.expr))
}

/// Leaves out calls inside an aggregate or another call, which then fail to bind.
fn collect_calls(expr: &Expr, calls: &mut Vec<Expr>) {
    walk(expr, &mut |part| match part {
        Expr::Over { .. } => {
            if !calls.contains(part) {
                calls.push(part.clone());
            }
            false
        }
        Expr::Function { name, .. } => !function::is_aggregate(name),
        _ => true,
    });
}

/// The input columns that the rest of the SELECT may read. DataFusion does not prune columns below our operators.
fn used_columns(input: &SelectInput<'_>) -> Vec<DfExpr> {
    let scope = &input.scope;
    let mut names = HashSet::new();
    for expr in output_expressions(input).chain(input.keys()) {
        walk(expr, &mut |part| {
            if let Expr::Column { name, .. } = part {
                names.insert(name.clone());
            }
            true
        });
    }
    let unnamed = scope.columns().filter(|column| !names.contains(&*column.name));
    let mut unused: HashSet<&Column> = unnamed.map(|column| &column.column).collect();
    let keys = scope.tables.iter().flat_map(|table| {
        [table.timeline, table.key].into_iter().flatten().filter_map(|index| table.columns.get(index))
    });
    let wildcards = input.items.iter().filter_map(|item| match &item.source {
        ItemSource::Column(column) => Some(column),
        ItemSource::Expr(_) => None,
    });
    let computed = scope.computed.iter().flat_map(|(_, value)| value.expr.column_refs());
    for column in
        keys.chain(wildcards).chain(scope.event_columns()).map(|column| &column.column).chain(computed)
    {
        unused.remove(column);
    }
    let columns = input.plan.schema().columns().into_iter();
    columns.filter(|column| !unused.contains(column)).map(DfExpr::Column).collect()
}

/// The windows of a SELECT.
pub(super) struct Windows {
    stages: Vec<Stage>,
    /// The time of a row and its composite key, if it has them. They break ties in ORDER BY.
    row_order: Vec<DfExpr>,
}

impl Windows {
    /// Appends the columns of the window functions to `plan`.
    pub(super) fn apply(self, plan: LogicalPlan) -> Result<LogicalPlan> {
        self.stages.into_iter().try_fold(plan, |plan, stage| stage.apply(plan, &self.row_order))
    }

    fn bind_calls(
        &mut self,
        cx: &Context<'_>,
        binder: &mut Binder<'_, '_>,
        calls: Vec<Expr>,
    ) -> Result<Vec<(Expr, Typed)>> {
        let mut computed = Vec::with_capacity(calls.len());
        for call in calls {
            let Expr::Over { name, args, window, at } = &call else { continue };
            let value = self.bind_call(cx, binder, name, args, window).map_err(|error| error.or_at(at.0))?;
            computed.push((call, value));
        }
        Ok(computed)
    }

    fn bind_call(
        &mut self,
        cx: &Context<'_>,
        binder: &mut Binder<'_, '_>,
        name: &str,
        source: &[Expr],
        spec: &WindowSpec,
    ) -> Result<Typed> {
        let function = function::lookup(name)?;
        if needs_order(name)? && spec.order_by.is_empty() {
            return Err(Error::text(Code::InvalidUsage, format!("window function {name} requires ORDER BY"))
                .hint("write OVER (ORDER BY ts)"));
        }
        function.check_arity(source.len())?;
        let args = match source {
            [Expr::Star] if name == "count" => vec![Typed::bigint(lit(1_i64))],
            [Expr::Distinct(_)] => return Err(Error::not_supported("DISTINCT with OVER")),
            _ if matches!(name, "count" | "first" | "last") => binder.arguments(function, source)?,
            _ => source.iter().map(|arg| binder.value(arg)).collect::<Result<_>>()?,
        };
        let partition =
            spec.partition_by.iter().map(|key| Ok(bind_key(binder, key)?.expr)).collect::<Result<_>>()?;
        let mut keys =
            spec.order_by.iter().map(|by| bind_key(binder, &by.expr)).collect::<Result<Vec<_>>>()?;
        let frame = bind_frame(&cx.bind, spec.frame.as_ref(), &mut keys)?;
        let order = keys.into_iter().zip(&spec.order_by).map(|(key, by)| sort_expr(SortKey::new(key, by)));

        let time = self.row_order.first().cloned();
        let stage = self.stage(cx, partition, order.collect())?;
        let mut sink = |function, args, reads| stage.add(function, args, &frame, reads);
        let call = Call { name: function.name, source, args, precision: binder.precision(), cx: &cx.bind };
        bind(&call, &mut OverWindow { is_sliding: frame.is_sliding(), time, sink: &mut sink })
    }

    fn stage(
        &mut self,
        cx: &Context<'_>,
        partition: Vec<DfExpr>,
        order: Vec<SortExpr>,
    ) -> Result<&mut Stage> {
        if !self.stages.iter().any(|stage| stage.has_keys(&partition, &order))
            && self.stages.len() < STAGES_MAX
        {
            self.stages.push(Stage::new(cx.unique(), partition.clone(), order.clone()));
        }
        self.stages.iter_mut().find(|stage| stage.has_keys(&partition, &order)).ok_or_else(|| {
            Error::not_supported(format_args!("more than {STAGES_MAX} different windows in one SELECT"))
        })
    }
}

/// Binds a key of a window. A float becomes a DOUBLE, like the offsets of a RANGE frame.
fn bind_key(binder: &mut Binder<'_, '_>, expr: &Expr) -> Result<Typed> {
    let key = binder.value(expr)?;
    Ok(if key.ty.is_float() { Typed::double(to_double(key)?.as_key()) } else { key })
}

fn sort_expr(key: SortKey) -> SortExpr {
    let value = if key.json_member { json::sort_key(key.value) } else { key.value };
    SortExpr::new(value, !key.descending, key.nulls_first)
}
