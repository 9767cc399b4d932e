//! Tells a scan that only its first N rows in some order are needed, so that it can skip the others.
//!
//! The sort or aggregation above the scan stays as it is. The scan derives the bound from its own output, so the plan
//! has no state and runs unchanged on another node.

use std::sync::Arc;

use arrow_schema::DataType;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult as _};
use datafusion::common::{Result as DfResult, ScalarValue};
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_expr::expressions::{CastExpr, Column, Literal};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::union::UnionExec;
use datafusion::physical_plan::{ExecutionPlan, PhysicalExpr};

use super::aggregate::{non_null_operand, reads_unordered_rows};
use super::scan::VnodeScan;
use crate::float_order::key_operand;
use crate::function::multi_row::best_rows;
use crate::source::TopN;
use crate::tree::Tree as _;

/// The largest N. With more, the bound costs about as much as it saves.
const ROWS_MAX: usize = 100_000;

/// The argument of a COUNT that only tells whether there is any row. The dialect cannot write a constant of this type.
pub const ANY_ROW: ScalarValue = ScalarValue::Time32Second(Some(0));

type Plan = Arc<dyn ExecutionPlan>;

/// Must run after limits are pushed into sorts, and before aggregations are replaced by other operators.
#[derive(Debug)]
pub struct PushTopNIntoScan;

impl PhysicalOptimizerRule for PushTopNIntoScan {
    fn optimize(&self, plan: Plan, _config: &ConfigOptions) -> DfResult<Plan> {
        plan.rewrite_up(&mut |node| {
            let top = match node.downcast_ref::<SortExec>() {
                Some(sort) => of_sort(sort),
                None => node.downcast_ref::<AggregateExec>().and_then(of_aggregate),
            };
            match top.filter(|top| (1..=ROWS_MAX).contains(&top.rows)) {
                Some(top) => node.rewrite_children(&mut |input| push_down(input, &top)),
                None => Ok(Transformed::no(node)),
            }
        })
        .data()
    }

    fn name(&self) -> &str {
        "PushTopNIntoScan"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

fn of_sort(sort: &SortExec) -> Option<TopN> {
    let first = sort.expr().first();
    Some(TopN {
        column: ordered_column(&first.expr, sort.input())?,
        descending: first.options.descending,
        nulls_first: first.options.nulls_first,
        rows: sort.fetch()?,
        with_ties: sort.expr().len() > 1,
        not_null: Vec::new(),
    })
}

/// The rows that an aggregation without groups needs, if all its calls choose rows by one key.
fn of_aggregate(aggregate: &AggregateExec) -> Option<TopN> {
    if !aggregate.group_expr().is_empty() || !reads_unordered_rows(aggregate) {
        return None;
    }
    let is_any_row = |arg: &Arc<dyn PhysicalExpr>| {
        arg.downcast_ref::<Literal>().is_some_and(|arg| *arg.value() == ANY_ROW)
    };
    let calls =
        aggregate.aggr_expr().iter().filter(|call| !call.expressions().first().is_some_and(is_any_row));
    let mut calls = calls.map(|call| of_call(call, aggregate.input()));
    let first = calls.next()??;
    calls.try_fold(first, |mut all, call| {
        let call = call.filter(|call| (call.column, call.descending) == (all.column, all.descending))?;
        all.rows = all.rows.max(call.rows);
        all.not_null.extend(call.not_null);
        Some(all)
    })
}

/// TOP, BOTTOM, FIRST, LAST, LAST_ROW, and MIN and MAX with other columns of their row.
fn of_call(call: &AggregateFunctionExpr, input: &Plan) -> Option<TopN> {
    let (descending, rows) =
        best_rows(call.fun()).filter(|_| !call.is_distinct() && call.order_bys().is_empty())?;
    let arguments = call.expressions();
    let [key, time, ..] = arguments.as_slice() else { return None };
    let (key, not_null) = match non_null_operand(key, time) {
        Some(value) => (time, vec![value.downcast_ref::<Column>()?.index()]),
        None => (key, Vec::new()),
    };
    let column = ordered_column(key, input).filter(|_| !arguments.iter().any(is_volatile))?;
    Some(TopN { column, descending, nulls_first: false, rows, with_ties: true, not_null })
}

/// The column of `input` that has the same order, ties and NULLs as `expr`.
fn ordered_column(expr: &Arc<dyn PhysicalExpr>, input: &Plan) -> Option<usize> {
    if let Some(operand) = key_operand(expr.as_ref()) {
        return ordered_column(operand, input);
    }
    let Some(cast) = expr.downcast_ref::<CastExpr>() else {
        return expr.downcast_ref::<Column>().map(Column::index);
    };
    let is_lossless = match (&cast.expr().data_type(&input.schema()).ok()?, cast.cast_type()) {
        (DataType::Dictionary(_, values), to) => **values == *to,
        (DataType::Timestamp(..), DataType::Int64) | (DataType::Float32, DataType::Float64) => true,
        (from, DataType::Int64) => from.is_integer() && *from != DataType::UInt64,
        _ => false,
    };
    ordered_column(cast.expr(), input).filter(|_| is_lossless)
}

/// Passes `top`, which refers to the output of `plan`, to the scans whose rows all reach that output.
fn push_down(plan: Plan, top: &TopN) -> DfResult<Transformed<Plan>> {
    if let Some(scan) = plan.downcast_ref::<VnodeScan>() {
        return Ok(match scan.with_top(top.clone()) {
            Some(scan) => Transformed::yes(Arc::new(scan)),
            None => Transformed::no(plan),
        });
    }
    let below = match plan.downcast_ref::<ProjectionExec>() {
        Some(projection) => below_projection(projection, top),
        None => {
            let keeps_rows = plan.is::<UnionExec>() || plan.is::<CoalescePartitionsExec>();
            (keeps_rows && plan.fetch().is_none()).then(|| top.clone())
        }
    };
    match below {
        Some(top) => plan.rewrite_children(&mut |input| push_down(input, &top)),
        None => Ok(Transformed::no(plan)),
    }
}

fn below_projection(projection: &ProjectionExec, top: &TopN) -> Option<TopN> {
    // The values of `RAND(seed)` depend on the rows that came before.
    if projection.expr().iter().any(|projected| is_volatile(&projected.expr)) {
        return None;
    }
    let source = |column: &usize| ordered_column(&projection.expr().get(*column)?.expr, projection.input());
    let not_null = top.not_null.iter().map(source).collect::<Option<_>>()?;
    Some(TopN { column: source(&top.column)?, not_null, ..top.clone() })
}
