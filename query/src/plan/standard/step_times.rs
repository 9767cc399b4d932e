//! Makes an aggregation with `consumption` or `increase`, and its WHERE, read each row one tick earlier. The rule is that of
//! [the dialect](crate::plan::step_times).

use std::sync::Arc;

use arrow_schema::DataType as Arrow;
use compute::expr::Typed;
use compute::function::conversion::time::unit_ns;
use compute::function::conversion::{self, Target};
use compute::function::counter::{COUNTER_EVENT, CounterFunction};
use compute::function::window::shifted;
use compute::tree::{PlanTree as _, Tree as _};
use datafusion::common::tree_node::{Transformed, TransformedResult as _, TreeNodeRecursion};
use datafusion::common::{Column, Result as DfResult, ScalarValue};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{
    Aggregate, Expr, ExprSchemable as _, LogicalPlan, Operator, TableScan, cast, lit,
};
use model::DECIMAL_DIGITS_MAX;

use crate::plan::steps::time_of;

/// `aggregate` in terms of the stored time. `value` is the argument of one of its counters.
pub(super) fn with_stored_times(mut aggregate: Aggregate, value: &Expr) -> DfResult<LogicalPlan> {
    let input = Arc::clone(&aggregate.input);
    let scan = value.column_refs().into_iter().min().and_then(|column| origin(&input, column));
    let shift = Shift { input: &input, scan: scan.map(|origin| origin.scan) };
    if matches!(*input, LogicalPlan::Filter(_)) {
        aggregate.input = Arc::new(shift.node(input.as_ref().clone())?);
    }
    shift.node(LogicalPlan::Aggregate(aggregate))
}

struct Shift<'p> {
    /// It has the columns of all expressions.
    input: &'p LogicalPlan,
    /// That of the counters. `None` if their value reads no column.
    scan: Option<&'p TableScan>,
}

impl Shift<'_> {
    fn node(&self, node: LogicalPlan) -> DfResult<LogicalPlan> {
        let names = NamePreserver::new(&node);
        let mut named = |expr: Expr| -> DfResult<Transformed<Expr>> {
            let name = names.save(&expr);
            Ok(Transformed::yes(name.restore(self.apply(expr)?)))
        };
        let node = node.rewrite_expressions(&mut |expr| match expr {
            // Each key of a grouping set is a column.
            Expr::GroupingSet(_) => expr.rewrite_children(&mut named),
            _ => named(expr),
        })?;
        node.data.recompute_schema()
    }

    fn apply(&self, mut expr: Expr) -> DfResult<Expr> {
        use Operator::{Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq};
        let op = if let Expr::BinaryExpr(binary) = &expr { Some(binary.op) } else { None };
        let is_range = matches!(op, Some(Lt | LtEq | Gt | GtEq)) || matches!(expr, Expr::Between(_));
        let is_equality = matches!(op, Some(Eq | NotEq | IsDistinctFrom | IsNotDistinctFrom));
        if (is_range || is_equality) && self.reads_other_table(&expr) {
            return Ok(expr);
        }
        let keeps_time = match &mut expr {
            Expr::AggregateFunction(call) if CounterFunction::named(call.func.name()).is_some() => {
                if let Some(filter) = &mut call.params.filter {
                    **filter = self.apply(std::mem::take(&mut **filter))?;
                }
                return Ok(expr);
            }
            Expr::ScalarFunction(call) if call.name() == COUNTER_EVENT => return Ok(expr),
            Expr::Alias(_)
            | Expr::AggregateFunction(_)
            | Expr::Case(_)
            | Expr::InList(_)
            | Expr::InSubquery(_)
            | Expr::IsNull(_)
            | Expr::IsNotNull(_) => true,
            _ => is_equality,
        };
        // The bounds of a range move instead of the time, so that the scan gets them.
        let mut bounded = None;
        if is_range {
            expr.walk_children(&mut |operand| {
                bounded = bounded.or(self.stored_time(operand));
                Ok(TreeNodeRecursion::Continue)
            })?;
        }
        let rewritten = expr.rewrite_children(&mut |operand| {
            Ok(Transformed::yes(match (self.stored_time(&operand), bounded) {
                (Some(_), _) if keeps_time || is_range => operand,
                (Some(tick_ns), _) => self.moved(operand, -1, tick_ns)?,
                (None, Some(tick_ns)) => self.moved(self.apply(operand)?, 1, tick_ns)?,
                (None, None) => self.apply(operand)?,
            }))
        });
        rewritten.data()
    }

    /// The length of a tick, if `expr` is the time of the counters, or that time in nanoseconds for a comparison.
    fn stored_time(&self, expr: &Expr) -> Option<i128> {
        let time = match expr {
            Expr::ScalarFunction(call) if conversion::of_udf(&call.func)?.target == Target::Nanos => {
                call.args.first()?
            }
            _ => expr,
        };
        origin(self.input, time.try_as_col()?).filter(|origin| origin.is_time && self.is_own(origin))?;
        let Ok(Arrow::Timestamp(unit, _)) = time.get_type(self.input.schema()) else { return None };
        Some(unit_ns(unit))
    }

    /// `time` plus `ticks`. It is a timestamp or a number of nanoseconds.
    fn moved(&self, time: Expr, ticks: i64, tick_ns: i128) -> DfResult<Expr> {
        let data_type = time.get_type(self.input.schema())?;
        let sum = if data_type.is_decimal() {
            time + lit(ScalarValue::Decimal128(Some(i128::from(ticks) * tick_ns), DECIMAL_DIGITS_MAX, 0))
        } else {
            shifted(Typed::bigint(cast(time, Arrow::Int64)), ticks).expr
        };
        Ok(cast(sum, data_type))
    }

    fn reads_other_table(&self, expr: &Expr) -> bool {
        let is_own = |column: &Column| origin(self.input, column).is_some_and(|origin| self.is_own(&origin));
        !expr.column_refs().into_iter().all(is_own)
    }

    fn is_own(&self, origin: &Origin<'_>) -> bool {
        self.scan.is_none_or(|scan| std::ptr::eq(scan, origin.scan))
    }
}

/// Where a column comes from.
struct Origin<'p> {
    scan: &'p TableScan,
    /// Whether it is the scan's primary timestamp.
    is_time: bool,
}

/// `None` behind a node over which counters are refused.
fn origin<'p>(plan: &'p LogicalPlan, column: &Column) -> Option<Origin<'p>> {
    let index = plan.schema().maybe_index_of_column(column)?;
    match plan {
        LogicalPlan::TableScan(scan) => {
            let time = time_of(scan).and_then(|time| plan.schema().maybe_index_of_column(&time));
            Some(Origin { scan, is_time: time == Some(index) })
        }
        LogicalPlan::SubqueryAlias(alias) => {
            origin(&alias.input, &Column::from(alias.input.schema().iter().nth(index)?))
        }
        LogicalPlan::Projection(projection) => {
            let expr = projection.expr.get(index)?;
            let source = origin(&projection.input, expr.column_refs().into_iter().min()?)?;
            Some(Origin { is_time: source.is_time && is_instant_of_column(expr), ..source })
        }
        LogicalPlan::Filter(_) | LogicalPlan::Sort(_) | LogicalPlan::Join(_) => {
            plan.inputs().into_iter().find_map(|input| origin(input, column))
        }
        _ => None,
    }
}

/// Whether `expr` is a column, or its timestamp in the type of the other SQL mode, as a view gives it.
fn is_instant_of_column(expr: &Expr) -> bool {
    match expr {
        Expr::Column(_) => true,
        Expr::Alias(alias) => is_instant_of_column(&alias.expr),
        Expr::Cast(cast) => {
            matches!(cast.field.data_type(), Arrow::Timestamp(..)) && is_instant_of_column(&cast.expr)
        }
        Expr::ScalarFunction(call) => {
            let target = conversion::of_udf(&call.func).map(|conversion| conversion.target);
            matches!(target, Some(Target::Loaded(_) | Target::Stored(_)))
                && call.args.iter().all(is_instant_of_column)
        }
        _ => false,
    }
}
