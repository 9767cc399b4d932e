//! Pushes partial aggregations below hash joins.
//!
//! Rows of the probe side that agree in the join keys and the grouping keys have the same matches and groups. So they
//! can become one state first, next to their scan. The join then drops or repeats states in place of rows, and the
//! final stage merges them as it does those of any partial stage.

use std::sync::Arc;

use arrow_schema::{FieldRef, Schema};
use datafusion::common::tree_node::{Transformed, TransformedResult as _, TreeNodeRecursion};
use datafusion::common::{JoinSide, JoinType, Result as DfResult};
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::ScalarFunctionExpr;
use datafusion::physical_expr::aggregate::{AggregateExprBuilder, AggregateFunctionExpr};
use datafusion::physical_expr::expressions::{
    BinaryExpr, CaseExpr, CastExpr, Column, InListExpr, IsNotNullExpr, IsNullExpr, NotExpr,
};
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode, PhysicalGroupBy};
use datafusion::physical_plan::joins::utils::JoinFilter;
use datafusion::physical_plan::joins::{HashJoinExec, PartitionMode};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::{ExecutionPlan, PhysicalExpr};
use model::ColumnId;

use super::lineage::scan_columns;
use super::rewrite::{AggregateRule, Replacement};
use super::run_length::can_fail;
use crate::error::Invariant as _;
use crate::float_order::key_operand;
use crate::function::comoments::statistic;
use crate::source::ScanColumn;
use crate::tree::Tree as _;

type Expr = Arc<dyn PhysicalExpr>;

/// Must run after `JoinSelection`, which makes the larger input the probe side, and before `EnsureRequirements`.
pub const PUSH_BELOW_JOIN: AggregateRule = AggregateRule { name: "PushAggregateBelowJoin", rewrite };

/// Functions of a time that fail only for their other arguments.
const TIME_FUNCTIONS: [&str; 5] = ["date_bin", "date_part", "date_trunc", "local_time_bucket", "time_bucket"];

fn rewrite(partial: &AggregateExec) -> Replacement {
    let keys = partial.group_expr();
    let applies = *partial.mode() == AggregateMode::Partial
        && !keys.has_grouping_set()
        && partial.limit_options().is_none()
        && is_join(partial.input())
        && partial.aggr_expr().iter().all(|call| is_mergeable(call, !keys.is_true_no_grouping()));
    if !applies {
        return Ok(None);
    }
    let calls = partial.aggr_expr().iter().zip(partial.filter_expr()).map(|(call, filter)| Call {
        function: Arc::clone(call),
        args: call.expressions(),
        filter: filter.clone(),
    });
    let Some(states) = states_of(partial.input(), keys.input_exprs(), calls.collect())? else {
        return Ok(None);
    };
    // The final stage expects the schema of the partial one.
    let (found, expected) = (states.schema(), partial.schema());
    let fits = |(found, expected): (&FieldRef, &FieldRef)| {
        found.data_type() == expected.data_type() && (expected.is_nullable() || !found.is_nullable())
    };
    if found.fields().len() != expected.fields().len()
        || !found.fields().iter().zip(expected.fields()).all(fits)
    {
        return Ok(None);
    }
    let names = expected.fields().iter().map(|field| field.name().clone());
    Ok(Some(Arc::new(ProjectionExec::try_new(columns_from(&found, 0).zip(names), states)?)))
}

fn is_join(plan: &Arc<dyn ExecutionPlan>) -> bool {
    plan.downcast_ref::<ProjectionExec>()
        .map_or_else(|| plan.is::<HashJoinExec>(), |top| is_join(top.input()))
}

/// Whether the state of `call` is small, and independent of the order of rows. Without keys DataFusion merges the
/// moments, and its rounding would give a constant a variance.
fn is_mergeable(call: &AggregateFunctionExpr, has_keys: bool) -> bool {
    let name = call.fun().name();
    let is_known = matches!(name, "avg" | "bool_and" | "bool_or" | "count" | "max" | "min" | "sum")
        || (has_keys && statistic(name).is_some());
    is_known && !call.is_distinct() && call.order_bys().is_empty()
}

/// A call on its way down the plan.
struct Call {
    function: Arc<AggregateFunctionExpr>,
    args: Vec<Expr>,
    filter: Option<Expr>,
}

impl Call {
    fn exprs(&mut self) -> impl Iterator<Item = &mut Expr> {
        self.args.iter_mut().chain(&mut self.filter)
    }
}

/// A plan with the columns `keys` and then the states of `calls`, all of which are over the output of `plan`.
fn states_of(plan: &Arc<dyn ExecutionPlan>, mut keys: Vec<Expr>, mut calls: Vec<Call>) -> Replacement {
    if keys.iter().any(is_volatile) {
        return Ok(None);
    }
    if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
        for expr in keys.iter_mut().chain(calls.iter_mut().flat_map(Call::exprs)) {
            *expr = projection.projection_expr().unproject_expr(expr)?;
        }
        return states_of(projection.input(), keys, calls);
    }
    match plan.downcast_ref::<HashJoinExec>() {
        Some(join) => below_join(join, keys, calls),
        None => over_scan(plan, keys, calls),
    }
}

fn below_join(join: &HashJoinExec, mut keys: Vec<Expr>, mut calls: Vec<Call>) -> Replacement {
    // The columns of the build side in the output of the join.
    let build_columns = match join.join_type() {
        JoinType::Inner | JoinType::Right => join.left().schema().fields().len(),
        JoinType::RightSemi | JoinType::RightAnti => 0,
        _ => return Ok(None),
    };
    if *join.partition_mode() != PartitionMode::CollectLeft
        || join.null_aware
        || join.fetch().is_some()
        || join.filter().is_some_and(|filter| is_volatile(filter.expression()))
    {
        return Ok(None);
    }
    if let Some(kept) = &join.projection {
        for expr in keys.iter_mut().chain(calls.iter_mut().flat_map(Call::exprs)) {
            *expr = renumbered(expr, &|index| kept.get(index).copied())?;
        }
    }
    let mut probe = Probe { schema: join.right().schema(), build_columns, keys: Vec::new() };
    for expr in calls.iter_mut().flat_map(Call::exprs) {
        let Some(below) = probe.below(expr)? else { return Ok(None) };
        *expr = below;
    }
    let keys = keys.into_iter().map(|key| probe.above(key)).collect::<DfResult<Vec<_>>>()?;
    let on = join.on().iter().map(|(build, key)| (Arc::clone(build), key_column(probe.add(key), 0)));
    let on: Vec<_> = on.collect();
    let filter = join.filter().map(|filter| probe.filter(filter)).transpose()?;
    let first_state = build_columns + probe.keys.len();
    let Some(states) = states_of(join.right(), probe.keys, calls)? else { return Ok(None) };
    let joined = HashJoinExec::try_new(
        Arc::clone(join.left()),
        states,
        on,
        filter,
        join.join_type(),
        None,
        PartitionMode::CollectLeft,
        join.null_equality(),
        false,
    )?;
    let mut columns = named(keys);
    let schema = joined.schema();
    let names = schema.fields().iter().skip(first_state).map(|field| field.name().clone());
    columns.extend(columns_from(&schema, first_state).zip(names));
    Ok(Some(Arc::new(ProjectionExec::try_new(columns, Arc::new(joined))?)))
}

/// The probe side of a join, and the keys by which it is aggregated.
struct Probe {
    schema: Arc<Schema>,
    build_columns: usize,
    keys: Vec<Expr>,
}

impl Probe {
    /// Adds a key over the probe side, and returns its index.
    fn add(&mut self, key: &Expr) -> usize {
        let known = self.keys.iter().position(|known| known == key);
        if known.is_none() {
            self.keys.push(Arc::clone(key));
        }
        known.unwrap_or(self.keys.len() - 1)
    }

    /// `expr`, which is over the output of the join, over the probe side. `None` if it reads the build side, or could
    /// fail for a row that has no match.
    fn below(&self, expr: &Expr) -> DfResult<Option<Expr>> {
        if collect_columns(expr).iter().any(|column| column.index() < self.build_columns) {
            return Ok(None);
        }
        let below = renumbered(expr, &|index| index.checked_sub(self.build_columns))?;
        Ok(is_infallible(&below, &self.schema).then_some(below))
    }

    /// `expr` over the output of the new join. Its largest parts that the probe side can compute become keys.
    fn above(&mut self, expr: Expr) -> DfResult<Expr> {
        let rewritten = expr.rewrite_down(&mut |part| {
            let Some(key) = self.below(&part)?.filter(|key| !collect_columns(key).is_empty()) else {
                return Ok(Transformed::no(part));
            };
            let index = self.add(&key);
            Ok(Transformed::new(key_column(index, self.build_columns), true, TreeNodeRecursion::Jump))
        });
        rewritten.data()
    }

    /// The condition of the new join. The columns that it reads become keys.
    fn filter(&mut self, filter: &JoinFilter) -> DfResult<JoinFilter> {
        let mut columns = filter.column_indices().to_vec();
        for column in columns.iter_mut().filter(|column| column.side == JoinSide::Right) {
            let key = columns_from(&self.schema, column.index).next();
            column.index = self.add(&key.invariant("a join condition reads columns of its inputs")?);
        }
        Ok(JoinFilter::new(Arc::clone(filter.expression()), columns, Arc::clone(filter.schema())))
    }
}

fn over_scan(plan: &Arc<dyn ExecutionPlan>, keys: Vec<Expr>, calls: Vec<Call>) -> Replacement {
    let (Some(columns), schema) = (scan_columns(plan), plan.schema()) else { return Ok(None) };
    for key in &keys {
        let plain = key.downcast_ref::<CastExpr>().map_or(key, CastExpr::expr).downcast_ref::<Column>();
        // Nearly every row would be a group.
        let is_time = plain.and_then(|column| *columns.get(column.index())?)
            == Some(ScanColumn::Column(ColumnId::TIMESTAMP));
        // Grouping makes -0.0 and 0.0 one value, which an expression above the join may tell apart.
        let is_float = key.data_type(&schema)?.is_floating() && key_operand(key.as_ref()).is_none();
        if is_time || is_float {
            return Ok(None);
        }
    }
    let (mut functions, mut filters) = (Vec::new(), Vec::new());
    for Call { function, args, filter } in calls {
        let call = AggregateExprBuilder::new(Arc::new(function.fun().clone()), args);
        functions.push(Arc::new(call.schema(Arc::clone(&schema)).alias(function.name()).build()?));
        filters.push(filter);
    }
    let (keys, rows) = (PhysicalGroupBy::new_single(named(keys)), Arc::clone(plan));
    Ok(Some(Arc::new(AggregateExec::try_new(
        AggregateMode::Partial,
        keys,
        functions,
        filters,
        rows,
        schema,
    )?)))
}

/// Whether `expr` is deterministic, and has a result for every row.
fn is_infallible(expr: &Expr, schema: &Schema) -> bool {
    use Operator::{And, Eq, Gt, GtEq, Lt, LtEq, Minus, Multiply, NotEq, Or, Plus};
    let is_total = if let Some(binary) = expr.downcast_ref::<BinaryExpr>() {
        match binary.op() {
            And | Or | Eq | NotEq | Lt | LtEq | Gt | GtEq => true,
            Plus | Minus | Multiply => expr.data_type(schema).is_ok_and(|result| result.is_floating()),
            _ => false,
        }
    } else if let Some(call) = expr.downcast_ref::<ScalarFunctionExpr>() {
        let inputs = call.args().iter().filter(|arg| !collect_columns(arg).is_empty());
        let is_time = |arg: &Expr| arg.data_type(schema).is_ok_and(|from| from.is_temporal());
        key_operand(expr.as_ref()).is_some()
            || (TIME_FUNCTIONS.contains(&call.name()) && inputs.map(is_time).eq([true]))
    } else {
        expr.is::<CaseExpr>()
            || expr.is::<InListExpr>()
            || expr.is::<IsNotNullExpr>()
            || expr.is::<IsNullExpr>()
            || expr.is::<NotExpr>()
    };
    if is_total {
        expr.children().into_iter().all(|part| is_infallible(part, schema))
    } else {
        !can_fail(expr, schema)
    }
}

fn renumbered(expr: &Expr, new_index: &dyn Fn(usize) -> Option<usize>) -> DfResult<Expr> {
    let renumbered = Arc::clone(expr).rewrite_up(&mut |part| {
        let Some(column) = part.downcast_ref::<Column>() else { return Ok(Transformed::no(part)) };
        let index = new_index(column.index()).invariant("an expression reads columns of its input")?;
        Ok(Transformed::yes(Arc::new(Column::new(column.name(), index)) as Expr))
    });
    renumbered.data()
}

fn columns_from(schema: &Schema, first: usize) -> impl Iterator<Item = Expr> {
    let fields = schema.fields().iter().enumerate().skip(first);
    fields.map(|(index, field)| Arc::new(Column::new(field.name(), index)) as Expr)
}

fn key_name(index: usize) -> String {
    format!("__key_{index}")
}

/// The key with this `index`, in a schema whose keys follow `offset` other columns.
fn key_column(index: usize, offset: usize) -> Expr {
    Arc::new(Column::new(&key_name(index), offset + index))
}

fn named(keys: Vec<Expr>) -> Vec<(Expr, String)> {
    keys.into_iter().zip((0..).map(key_name)).collect()
}
