//! Plans the functions over a sequence of rows: DIFF and the other time-series functions, UNIQUE and TAIL.
//!
//! The rows are projected to the columns that the query needs, sorted and passed through an operator. Each call
//! becomes a computed expression of the scope, so the rest of the SELECT is planned as a plain projection.

mod calls;
mod layout;

use std::sync::Arc;

use compute::error::from_datafusion;
use compute::expr::{Ty, Typed};
use compute::function::sequence::{Algorithm, Fold};
use compute::operator::node::{Operator, OperatorNode};
use compute::operator::partition::PartitionLimit;
use compute::operator::sequence::{EqualTimes, FoldCall, Folds, LastRows, RowNumber, Shift, Unique};
use datafusion::logical_expr::{Expr as DfExpr, LogicalPlan, LogicalPlanBuilder, SortExpr};
use model::{Code, DataType, Error, Result};
use sql::ast::{Expr, Limit};

use crate::binder::clauses::{SortKey, bind_items, bind_key, bind_order};
use crate::binder::scope::{Role, SourceKind};
use crate::binder::{Binder, Clause};
use crate::plan::build;
use crate::plan::context::Context;
use crate::plan::input::SelectInput;
use calls::{BoundCall, bind_calls, result_order};
use layout::Layout;

/// The order of the rows that sequence functions return.
#[derive(Default)]
pub(super) struct SequenceOrder {
    /// Empty if the query has no such function.
    pub(super) keys: Vec<SortKey>,
    /// The keys keep the rows of each partition together. Otherwise they apply within a partition.
    pub(super) spans_partitions: bool,
}

/// Evaluates the sequence functions of the select list.
pub(super) fn plan_sequences(cx: &Context<'_>, input: &mut SelectInput<'_>) -> Result<SequenceOrder> {
    let calls = bind_calls(cx, input)?;
    let Some(first) = calls.first() else { return Ok(SequenceOrder::default()) };
    let mut layout = Layout::new(cx.unique());
    let order = evaluation_order(cx, input, first)?;
    let keys = add_keys(cx, input, &mut layout)?;
    let mut sort: Vec<SortExpr> = keys.iter().map(|&key| layout.column(key).sort(true, true)).collect();
    for key in &order {
        let column = layout.add_sort_key(key);
        sort.push(layout.column(column).sort(!key.descending, key.nulls_first));
    }
    let operators = add_calls(input, &calls, &keys, &mut layout)?;
    add_used_columns(cx, input, &order, &mut layout)?;

    let mut plan = layout.project(std::mem::take(&mut input.plan))?;
    if let Algorithm::Tail { rows, offset } = first.call.algorithm {
        let role = |key: usize| input.scope.role(layout.column(key).try_as_col()?);
        // Tables arrive one by one in time order, so their earlier rows can be dropped before the sort.
        if input.scope.tables.len() == 1 && keys.iter().any(|&key| role(key) == Some(Role::Tbname)) {
            let ascending = sort.iter().map(|key| key.expr.clone().sort(true, true)).collect();
            let last_rows = Arc::new(LastRows { keys: keys.clone(), rows: offset + rows });
            plan = OperatorNode::plan(plan, ascending, last_rows).map_err(from_datafusion)?;
        }
        input.plan = plan_tail(plan, keys, sort, rows, offset)?;
        return Ok(SequenceOrder { keys: order, spans_partitions: false });
    }
    for operator in operators {
        // Partitions may arrive table by table rather than sorted, so only the first operator asks for their order.
        let sort = if keys.is_empty() { sort.clone() } else { std::mem::take(&mut sort) };
        plan = OperatorNode::plan(plan, sort, operator).map_err(from_datafusion)?;
    }
    let is_result_order = input.order_by.is_empty() && input.limit.is_none() && input.slimit.is_none();
    if keys.is_empty() || !is_result_order {
        input.plan = plan;
        return Ok(SequenceOrder { keys: order, spans_partitions: false });
    }
    // For the same reason, sorting the result by partition and time would hold all of it in memory.
    let (output, position) = layout.output(Ty::plain(DataType::UBigInt));
    input.plan =
        OperatorNode::plan(plan, Vec::new(), Arc::new(RowNumber { output })).map_err(from_datafusion)?;
    Ok(SequenceOrder { keys: vec![SortKey::ascending(position)], spans_partitions: true })
}

/// Registers the result of each call in the scope, and returns the operators that compute them. TAIL has none.
fn add_calls(
    input: &mut SelectInput<'_>,
    calls: &[BoundCall],
    keys: &[usize],
    layout: &mut Layout,
) -> Result<Vec<Arc<dyn Operator>>> {
    let mut operators: Vec<Arc<dyn Operator>> = Vec::new();
    let mut folds = Vec::new();
    for BoundCall { source, call } in calls {
        let (keys, column) = (keys.to_vec(), layout.add(call.input.clone()));
        let result = match &call.algorithm {
            Algorithm::Fold(fold) => {
                let (output, result) = layout.output(call.result);
                folds.push(FoldCall { fold: *fold, input: column, output });
                result
            }
            &Algorithm::Shift { rows, is_lead, ref default } => {
                let (output, result) = layout.output(call.result);
                let default = layout.add((**default).clone());
                operators.push(Arc::new(Shift { keys, rows, is_lead, input: column, default, output }));
                result
            }
            Algorithm::Unique => {
                operators.push(Arc::new(Unique { keys, input: column }));
                layout.column(column)
            }
            Algorithm::Tail { .. } => layout.column(column),
        };
        input.scope.computed.push((source.clone(), Typed::new(result, call.result)));
    }
    if let Some(FoldCall { fold, .. }) = folds.first() {
        let equal_times = equal_times(input, *fold, layout);
        let time = layout.add(timeline(input)?);
        operators.push(Arc::new(Folds { keys: keys.to_vec(), time, equal_times, calls: folds }));
    }
    Ok(operators)
}

fn timeline(input: &SelectInput<'_>) -> Result<DfExpr> {
    let column = input.scope.timeline(None).ok_or_else(|| {
        Error::of(Code::PrimaryTimestampRequired)
            .hint("select the primary timestamp or _wstart in the subquery")
    })?;
    Ok(DfExpr::Column(column.column.clone()))
}

/// The order in which the functions see the rows of a partition.
fn evaluation_order(cx: &Context<'_>, input: &SelectInput<'_>, first: &BoundCall) -> Result<Vec<SortKey>> {
    let mut order = result_order(cx, input);
    if !order.is_empty() && input.scope.timeline(None).is_none() {
        return Ok(order);
    }
    let time = timeline(input)?;
    let descending = matches!(first.call.algorithm, Algorithm::Tail { .. })
        || order.iter().any(|key| key.value == time && key.descending);
    let key = input.scope.key_beside(&time);
    for value in [time].into_iter().chain(key) {
        if order.iter().all(|key| key.value != value) {
            order.push(SortKey { descending, nulls_first: !descending, ..SortKey::ascending(value) });
        }
    }
    Ok(order)
}

/// Adds the keys of PARTITION BY and returns their columns.
fn add_keys(cx: &Context<'_>, input: &mut SelectInput<'_>, layout: &mut Layout) -> Result<Vec<usize>> {
    let mut columns = Vec::new();
    let mut computed = Vec::new();
    for part in &input.select.partition_by {
        let key = bind_key(&cx.bind, &input.scope, &part.expr, &input.items, &[])?;
        let name = input.stored_table_name(&key.expr);
        let column = layout.add(name.cloned().unwrap_or_else(|| key.as_key()));
        // The result is sorted by the same columns, which DataFusion then finds in order.
        if name.is_none() && !matches!(part.expr, Expr::Literal(_)) {
            computed.push((part.expr.clone(), Typed { expr: layout.column(column), ..key }));
        }
        if !columns.contains(&column) {
            columns.push(column);
        }
    }
    input.scope.computed.extend(computed);
    Ok(columns)
}

/// Of rows that differ only in their composite key, DIFF and DERIVATIVE use the first.
fn equal_times(input: &SelectInput<'_>, fold: Fold, layout: &mut Layout) -> EqualTimes {
    let scope = &input.scope;
    let table = scope.driving.and_then(|index| scope.tables.get(index)).filter(|table| table.key.is_some());
    match (fold, table) {
        (Fold::FillForward, _) => EqualTimes::Keep,
        (Fold::Diff { .. } | Fold::Derivative { .. }, Some(table)) => {
            let name = scope.tbname(table.alias.as_deref()).ok().filter(|_| table.kind == SourceKind::Stable);
            EqualTimes::KeepFirst { table: name.map(|name| layout.add(DfExpr::Column(name.column.clone()))) }
        }
        _ => EqualTimes::Reject,
    }
}

/// Adds the input columns that the select list, PARTITION BY and ORDER BY use outside the calls.
fn add_used_columns(
    cx: &Context<'_>,
    input: &SelectInput<'_>,
    order: &[SortKey],
    layout: &mut Layout,
) -> Result<()> {
    let mut binder = Binder { range: input.range, ..Binder::rows(&cx.bind, &input.scope, Clause::Select) };
    let items = bind_items(&mut binder, &input.items)?;
    let order_by = bind_order(&mut binder, input.order_by, &items)?;
    let mut used: Vec<DfExpr> = order.iter().cloned().chain(order_by).map(|key| key.value).collect();
    for part in &input.select.partition_by {
        used.push(bind_key(&cx.bind, &input.scope, &part.expr, &input.items, &items)?.expr);
    }
    used.extend(items.into_iter().map(|item| item.value.expr));
    // ORDER BY of a timestamp also sorts by the composite key of its table.
    let keys: Vec<DfExpr> = used.iter().filter_map(|expr| input.scope.key_beside(expr)).collect();
    layout.keep(input.plan.schema(), used.iter().chain(&keys));
    Ok(())
}

/// `sort` is by the keys and then by time, latest first.
fn plan_tail(
    plan: LogicalPlan,
    keys: Vec<usize>,
    sort: Vec<SortExpr>,
    rows: usize,
    offset: usize,
) -> Result<LogicalPlan> {
    if keys.is_empty() {
        let latest = LogicalPlanBuilder::from(build::sort(plan, sort, Some(offset + rows)));
        return latest.limit(offset, Some(rows)).and_then(LogicalPlanBuilder::build).map_err(from_datafusion);
    }
    let limit = Some(Limit { count: Some(rows as u64), offset: offset as u64 });
    OperatorNode::plan(plan, sort, Arc::new(PartitionLimit { keys, limit, partitions: None }))
        .map_err(from_datafusion)
}
