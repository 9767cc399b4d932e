//! Finds the comparisons of primary timestamps in join conditions.

use arrow_schema::DataType as Arrow;
use datafusion::common::Column;
use datafusion::logical_expr::{BinaryExpr, Expr as DfExpr, LogicalPlan, Operator};
use model::{Code, Error, Result};

use crate::ast::{Select, TableRef};
use crate::binder::scope::{Scope, ScopeTable};
use crate::expr::conjuncts;
use crate::function::kernel::base_name;

/// The index of the table whose primary timestamp `expr` is, possibly truncated or in another precision. All of these
/// keep the order of the timestamps.
pub(super) fn time_of(expr: &DfExpr, scope: &Scope) -> Option<usize> {
    match expr {
        DfExpr::Column(column) => scope.tables.iter().position(|table| is_timestamp_of(table, column)),
        DfExpr::Cast(cast) if matches!(cast.field.data_type(), Arrow::Int64 | Arrow::Timestamp(..)) => {
            time_of(&cast.expr, scope)
        }
        DfExpr::ScalarFunction(call) if matches!(base_name(call.func.name()), "timetruncate" | "rescale") => {
            time_of(call.args.first()?, scope)
        }
        _ => None,
    }
}

fn is_timestamp_of(table: &ScopeTable, column: &Column) -> bool {
    table.timeline.and_then(|index| table.columns.get(index)).is_some_and(|time| time.column == *column)
}

/// The pairs of tables whose timestamps `condition` equates.
fn equated_tables(condition: &DfExpr, scope: &Scope) -> Vec<(usize, usize)> {
    let mut parts = Vec::new();
    conjuncts(condition, &mut parts);
    let pair = |part: &DfExpr| {
        let DfExpr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) = part else { return None };
        time_of(left, scope).zip(time_of(right, scope)).filter(|(left, right)| left != right)
    };
    parts.into_iter().filter_map(pair).collect()
}

pub(super) fn has_time_equality(condition: &DfExpr, scope: &Scope) -> bool {
    !equated_tables(condition, scope).is_empty()
}

/// The error for a join whose condition does not equate the timestamps.
pub(super) fn missing_time_equality(condition: Option<&DfExpr>) -> Error {
    Error::of(match condition {
        None => Code::CrossJoin,
        Some(DfExpr::BinaryExpr(BinaryExpr { op: Operator::Or, .. })) => Code::JoinConditionUnsupported,
        Some(_) => Code::JoinCondition,
    })
}

/// Checks that ON and WHERE together connect all tables of an inner join by equal timestamps.
pub(in crate::plan) fn check_where(
    select: &Select,
    plan: &LogicalPlan,
    filter: Option<&DfExpr>,
    scope: &Scope,
) -> Result<()> {
    let mut conditions = Vec::from_iter(filter);
    join_conditions(plan, scope, &mut conditions);
    let mut components: Vec<usize> = (0..scope.tables.len()).collect();
    for (left, right) in conditions.iter().flat_map(|condition| equated_tables(condition, scope)) {
        if let (Some(&kept), Some(&merged)) = (components.get(left), components.get(right)) {
            components
                .iter_mut()
                .filter(|component| **component == merged)
                .for_each(|component| *component = kept);
        }
    }
    if components.iter().all(|component| Some(component) == components.first()) {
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
