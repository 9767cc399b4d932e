//! Finds the comparisons of primary timestamps in join conditions.

use arrow_schema::DataType as Arrow;
use compute::expr::conjuncts;
use compute::function::kernel::base_name;
use compute::function::time::is_shift;
use datafusion::common::Column;
use datafusion::logical_expr::{BinaryExpr, Expr as DfExpr, LogicalPlan, Operator};
use model::{Code, Error, Result};
use sql::ast::{Select, TableRef};

use crate::binder::scope::{Scope, ScopeTable};

/// The index of the table whose primary timestamp `expr` is, possibly truncated or in another precision. All of these
/// keep the order of the timestamps.
pub(super) fn time_of(expr: &DfExpr, scope: &Scope) -> Option<usize> {
    match expr {
        DfExpr::Column(column) => scope.tables.iter().position(|table| is_timestamp_of(table, column)),
        DfExpr::Cast(cast) if matches!(cast.field.data_type(), Arrow::Int64 | Arrow::Timestamp(..)) => {
            time_of(&cast.expr, scope)
        }
        DfExpr::ScalarFunction(call)
            if matches!(base_name(call.func.name()), "timetruncate" | "truncate_months" | "rescale") =>
        {
            time_of(call.args.first()?, scope)
        }
        _ => None,
    }
}

fn is_timestamp_of(table: &ScopeTable, column: &Column) -> bool {
    table.timeline.and_then(|index| table.columns.get(index)).is_some_and(|time| time.column == *column)
}

/// Like [`time_of`], for any function of the timestamp except a shift.
fn function_of_time(expr: &DfExpr, scope: &Scope) -> Option<usize> {
    let outer = if let DfExpr::Cast(cast) = expr { &cast.expr } else { expr };
    let is_function = match outer {
        DfExpr::ScalarFunction(call) => !is_shift(&call.func),
        _ => matches!(outer, DfExpr::Column(_)),
    };
    match *Vec::from_iter(expr.column_refs()) {
        [column] if is_function => scope.tables.iter().position(|table| is_timestamp_of(table, column)),
        _ => time_of(expr, scope),
    }
}

/// Whether `condition` equates two tables, as `table_of` identifies them.
fn equates(condition: &DfExpr, table_of: impl Fn(&DfExpr) -> Option<usize>) -> bool {
    let mut parts = Vec::new();
    conjuncts(condition, &mut parts);
    parts.into_iter().any(|part| {
        let DfExpr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) = part else { return false };
        table_of(left).zip(table_of(right)).is_some_and(|(left, right)| left != right)
    })
}

pub(super) fn has_time_equality(condition: &DfExpr, scope: &Scope) -> bool {
    equates(condition, |side| function_of_time(side, scope))
}

/// Whether it has a time equality that a merge join can use.
pub(super) fn has_ordered_equality(condition: &DfExpr, scope: &Scope) -> bool {
    equates(condition, |side| time_of(side, scope))
}

/// The error for a join whose condition does not equate the timestamps.
pub(super) fn missing_time_equality(condition: Option<&DfExpr>) -> Error {
    Error::of(match condition {
        None => Code::CrossJoin,
        Some(DfExpr::BinaryExpr(BinaryExpr { op: Operator::Or, .. })) => Code::JoinConditionUnsupported,
        Some(_) => Code::JoinCondition,
    })
}

/// Checks that ON or WHERE equates timestamps of an inner join.
pub(in crate::plan) fn check_where(
    select: &Select,
    plan: &LogicalPlan,
    filter: Option<&DfExpr>,
    scope: &Scope,
) -> Result<()> {
    let mut conditions = Vec::from_iter(filter);
    join_conditions(plan, scope, &mut conditions);
    if conditions.iter().any(|condition| has_time_equality(condition, scope)) {
        return Ok(());
    }
    let has_on = matches!(select.from, Some(TableRef::Join { on: Some(_), .. }));
    Err(missing_time_equality(if has_on {
        conditions.get(usize::from(filter.is_some())).copied()
    } else {
        filter
    }))
}

/// Collects the ON conditions between the tables of `scope`, outermost first.
fn join_conditions<'p>(plan: &'p LogicalPlan, scope: &Scope, into: &mut Vec<&'p DfExpr>) {
    if let LogicalPlan::Join(join) = plan
        && let Some(on) = &join.filter
        && on.column_refs().into_iter().all(|column| scope.role(column).is_some())
    {
        into.push(on);
    }
    for input in plan.inputs() {
        join_conditions(input, scope, into);
    }
}
