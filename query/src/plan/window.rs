//! Plans the window clause, and the aggregates that depend on time order.
//!
//! For INTERVAL, the start of a row's window becomes a grouping key. The bounds of the other windows depend on the data,
//! so an operator numbers them and the number becomes the key.

mod external;
mod numbered;
mod ordered;
mod rows;

use compute::calendar::grid::Grid;
use compute::error::from_datafusion;
use compute::expr::{Typed, binary};
use compute::function::cast::ticks;
use compute::function::window;
use datafusion::common::Column;
use datafusion::logical_expr::{Expr as DfExpr, LogicalPlan, LogicalPlanBuilder, Operator, cast};
use model::{Code, Error, Result};
use sql::ast::{Expr, Window};

use crate::binder::groups::{Groups, WindowColumns};
use crate::binder::items::Item;
use crate::binder::visit::{has_aggregate, has_window_column};
use crate::binder::{Binder, Clause};
use crate::plan::context::Context;
use crate::plan::input::SelectInput;
use ordered::OrderedCalls;
use rows::SortedRows;

/// A planned window clause. Its expressions refer to the output of the aggregation.
pub(super) struct PlannedWindow {
    /// Set for INTERVAL.
    pub(super) grid: Option<Grid>,
    /// Orders the windows of a partition. For INTERVAL it is the start of the window.
    pub(super) start: DfExpr,
    /// Windows that fail this condition are dropped.
    pub(super) filter: Option<DfExpr>,
    /// Sorting by `start` alone keeps the windows of each partition together.
    pub(super) is_clustered: bool,
}

/// Adds the window of `input`, if it has one, to `groups`, whose keys are those of the partitions so far.
pub(super) fn plan_window(
    cx: &Context<'_>,
    input: &mut SelectInput<'_>,
    groups: &mut Groups,
) -> Result<Option<PlannedWindow>> {
    let select = input.select;
    let time = input.scope.timeline(None).map(|column| input.scope.typed(column));
    if select.window.is_some() && time.is_none() {
        return Err(Error::text(
            Code::WindowSubquery,
            "Window query not supported, since not valid primary timestamp column as input",
        ));
    }
    let mut calls = OrderedCalls::bind(cx, input)?;
    let Some(time) = time else { return Ok(None) };
    let time = match &select.window {
        // In a join, the clause chooses among several timelines.
        Some(Window::Session { column, .. }) => {
            let column = Binder::rows(&cx.bind, &input.scope, Clause::GroupBy).value(column)?;
            if column.timeline { column } else { time }
        }
        _ => time,
    };
    let planned = match &select.window {
        None | Some(Window::Interval { .. }) => {
            if !calls.is_empty() {
                let mut rows = SortedRows::new(cx, input, groups, &time)?;
                calls.add_columns(cx, &mut rows, select.window.is_some());
                input.plan = calls.plan(rows.project(input.plan.clone())?, &rows)?;
            }
            let clause = select.window.as_ref();
            clause.map(|clause| plan_interval(cx, input, groups, clause, time.clone())).transpose()?
        }
        Some(clause) => Some(numbered::plan(cx, input, groups, clause, &time, &mut calls)?),
    };
    calls.register(&mut input.scope, groups, &time, select.window.as_ref())?;
    Ok(planned)
}

fn plan_interval(
    cx: &Context<'_>,
    input: &mut SelectInput<'_>,
    groups: &mut Groups,
    clause: &Window,
    time: Typed,
) -> Result<PlannedWindow> {
    let grid = Grid::new(clause, time.ty.precision, cx.bind.session.zone, input.range.first)?;
    let time = window::shifted(time, -clause.row_shift_ticks());
    let row_start = if grid.slides() {
        let (ty, column) = (time.ty, Column::new_unqualified(format!("w{}", cx.unique())));
        input.plan = unnest(input.plan.clone(), window::sliding_starts(&grid, time)?, &column)?;
        Typed::new(cast(DfExpr::Column(column), ty.arrow()), ty)
    } else {
        window::start(&grid, time)
    };
    let start = groups.add_key(row_start);
    groups.window = Some(pseudo_columns(start.clone(), window::end(&grid, start.clone())?)?);
    Ok(PlannedWindow { grid: Some(grid), start: start.expr, filter: None, is_clustered: false })
}

/// Repeats each row for every element of `list`, which becomes `column`.
fn unnest(plan: LogicalPlan, list: DfExpr, column: &Column) -> Result<LogicalPlan> {
    let mut columns: Vec<DfExpr> = plan.schema().columns().into_iter().map(DfExpr::Column).collect();
    columns.push(list.alias(&column.name));
    LogicalPlanBuilder::from(plan)
        .project(columns)
        .and_then(|builder| builder.unnest_column(column.clone()))
        .and_then(LogicalPlanBuilder::build)
        .map_err(from_datafusion)
}

/// Either bound can be the timeline of an outer query.
fn pseudo_columns(start: Typed, end: Typed) -> Result<WindowColumns> {
    let (start, end) = (Typed { timeline: true, ..start }, Typed { timeline: true, ..end });
    let duration = binary(ticks(end.clone())?.expr, Operator::Minus, ticks(start.clone())?.expr);
    Ok(WindowColumns { start, end, duration: Typed::bigint(duration) })
}

/// A window's select list needs an aggregate, and has no plain columns without one.
pub(super) fn check_window_items(items: &[Item]) -> Result<()> {
    if items.iter().filter_map(Item::expr).any(has_aggregate) {
        return Ok(());
    }
    let column = items.iter().filter_map(Item::expr).find_map(|expr| match expr {
        Expr::Column { name, at, .. } if !has_window_column(expr) => Some((name, at)),
        _ => None,
    });
    Err(match column {
        Some((name, at)) => Error::with(Code::InvalidUsage, name)
            .hint(format!(
                "a window query needs an aggregate, as the projection of its rows is not supported: add one such as \
                 COUNT(*), or select LAST({name})"
            ))
            .or_at(at.0),
        None => Error::text(Code::WindowFunction, "No valid function in window query")
            .hint("add an aggregate such as COUNT(*) to the select list"),
    })
}

/// The expressions that are evaluated for each group.
fn output_exprs<'i>(input: &'i SelectInput<'_>) -> impl Iterator<Item = &'i Expr> {
    let items = input.items.iter().filter_map(Item::expr);
    items.chain(&input.select.having).chain(input.order_by.iter().map(|by| &by.expr))
}

fn named(name: String) -> DfExpr {
    DfExpr::Column(Column::new_unqualified(name))
}
