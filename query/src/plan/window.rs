//! Plans INTERVAL: the start of a row's window becomes a grouping key.

use datafusion::common::Column;
use datafusion::logical_expr::{Expr as DfExpr, LogicalPlan, LogicalPlanBuilder, Operator, cast};
use model::{Code, Error, Result};

use crate::ast::Expr;
use crate::binder::groups::{Groups, WindowColumns, ungrouped_in_window};
use crate::binder::items::Item;
use crate::binder::visit::{has_aggregate, has_window_column};
use crate::calendar::grid::Grid;
use crate::error::from_datafusion;
use crate::expr::{Typed, binary};
use crate::function::cast::ticks;
use crate::function::window;
use crate::plan::context::Context;
use crate::plan::input::SelectInput;

/// A planned INTERVAL clause.
pub(super) struct PlannedWindow {
    pub(super) grid: Grid,
    /// The output column with the start of the window.
    pub(super) start: DfExpr,
}

/// Adds the window of `input`, if it has one, to the keys of `groups`.
pub(super) fn plan_window(
    cx: &Context<'_>,
    input: &mut SelectInput<'_>,
    groups: &mut Groups,
) -> Result<Option<PlannedWindow>> {
    let Some(clause) = &input.select.window else { return Ok(None) };
    let time = input.scope.timeline(None).ok_or_else(|| {
        Error::text(
            Code::WindowSubquery,
            "Window query not supported, since not valid primary timestamp column as input",
        )
    })?;
    let time = input.scope.typed(time);
    let grid = Grid::new(clause, time.ty.precision, cx.bind.session.zone, input.range.first)?;
    let row_start = if grid.slides() {
        let (ty, column) = (time.ty, Column::new_unqualified(format!("w{}", cx.unique())));
        input.plan = unnest(input.plan.clone(), window::sliding_starts(&grid, time)?, &column)?;
        Typed::new(cast(DfExpr::Column(column), ty.arrow()), ty)
    } else {
        window::start(&grid, time)
    };
    let start = groups.add_key(row_start);
    groups.window = Some(pseudo_columns(&grid, start.clone())?);
    Ok(Some(PlannedWindow { grid, start: start.expr }))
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

fn pseudo_columns(grid: &Grid, start: Typed) -> Result<WindowColumns> {
    let start = Typed { timeline: true, ..start };
    let end = window::end(grid, start.clone())?;
    let duration = binary(ticks(end.clone())?.expr, Operator::Minus, ticks(start.clone())?.expr);
    Ok(WindowColumns { start, end, duration: Typed::bigint(duration) })
}

/// A window's select list needs an aggregate, and has no plain columns without one.
pub(super) fn check_window_items(items: &[Item]) -> Result<()> {
    if items.iter().filter_map(Item::expr).any(has_aggregate) {
        return Ok(());
    }
    for expr in items.iter().filter_map(Item::expr) {
        if has_window_column(expr) {
            continue;
        }
        if let Expr::Column { name, .. } = expr {
            return Err(ungrouped_in_window(name));
        }
    }
    Err(Error::text(Code::WindowFunction, "No valid function in window query"))
}
