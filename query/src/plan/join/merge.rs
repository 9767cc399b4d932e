//! Plans ASOF, WINDOW and SEMI JOIN as merge joins.

use arrow_schema::DataType as Arrow;
use compute::error::from_datafusion;
use compute::expr::{Ty, Typed, all_of, conjuncts};
use compute::function::compare::unify;
use compute::operator::join::{JoinSide, Keep, Matching, MergeJoin};
use datafusion::common::Column;
use datafusion::logical_expr::{BinaryExpr, Expr as DfExpr, ExprSchemable as _, LogicalPlan, Operator, cast};
use model::{Code, DataType, DurationLiteral, Error, Precision, Result};
use sql::ast::{BinaryOp, Expr, JSON_MEMBER};

use super::condition::time_of;
use super::{JoinClause, is_asof};
use crate::binder::scope::{Role, Scope, ScopeColumn, ScopeTable};
use crate::binder::visit::walk;
use crate::plan::context::Context;
use crate::plan::from::From;

/// Bounds the number of sort keys, whose planning time is not linear.
const KEYS_MAX: usize = 64;

/// Plans the join of the two tables of `scope`. `on` is the bound condition of `clause`.
pub(super) fn plan(
    cx: &Context<'_>,
    driving: LogicalPlan,
    other: LogicalPlan,
    mut scope: Scope,
    clause: &JoinClause<'_>,
    on: Option<&DfExpr>,
) -> Result<From> {
    let (driving_table, other_table) = tables(&scope)?;
    let times = unify(timestamp(driving_table)?, timestamp(other_table)?, cx.bind.session.zone)?;
    let (driving_time, other_time) = times.ok_or_else(|| Error::of(Code::JoinInput))?;
    let precision = driving_time.ty.precision;
    let mut join = MergeJoin {
        driving: side(driving, driving_table, driving_time),
        other: side(other, other_table, other_time),
        matching: Matching {
            first: Some(0),
            last_inclusive: Some(0),
            keep: Keep::Earliest(1),
            is_semi: true,
        },
        residual: None,
        number: cx.unique(),
    };
    let is_semi = !is_asof(clause.kind) && clause.window_offset.is_none();
    let Unused { comparison, conditions } = take_condition(&mut join, on, &scope, is_semi);
    if is_semi {
        add_semi_conditions(cx, &mut join, conditions)?;
    } else {
        let compares_in_window = clause.window_offset.is_some() && comparison.is_some();
        if compares_in_window || !conditions.is_empty() || clause.on.is_some_and(has_computation) {
            return Err(unsupported_condition());
        }
        let limit = clause.matches_max()?;
        join.matching = match clause.window_offset {
            Some(offsets) => window_matching(offsets, limit, precision)?,
            None => asof_matching(comparison.unwrap_or(Operator::GtEq), limit.unwrap_or(1)),
        };
        if clause.window_offset.is_some() {
            scope.implicit_keys = driving_row_keys(&scope, join.driving_row())?;
        }
        scope.matched_table = scope.driving.map(|driving| usize::from(driving == 0));
        let has_one_match = matches!(join.matching.keep, Keep::Earliest(0 | 1) | Keep::Latest(0 | 1));
        scope.match_order = (!has_one_match).then(|| join.output_row());
    }
    let plan = join.into_plan().map_err(from_datafusion)?;
    Ok(From { plan, scope, needs_time_equality: false, external: None })
}

/// The driving table and the other table of a binary join.
pub(super) fn tables(scope: &Scope) -> Result<(&ScopeTable, &ScopeTable)> {
    match (scope.tables.as_slice(), scope.driving) {
        ([driving, other], Some(0)) | ([other, driving], Some(1)) => Ok((driving, other)),
        _ => Err(Error::of(Code::JoinInput)),
    }
}

/// The primary timestamp.
pub(super) fn timestamp(table: &ScopeTable) -> Result<Typed> {
    let column = table.timeline.and_then(|index| table.columns.get(index));
    column.map(|time| Typed::column(time.column.clone(), time.ty)).ok_or_else(|| Error::of(Code::JoinInput))
}

fn side(plan: LogicalPlan, table: &ScopeTable, time: Typed) -> JoinSide {
    let primary_key =
        table.timeline.into_iter().chain(table.key).filter_map(|index| table.columns.get(index));
    let order = primary_key.map(|key| DfExpr::Column(key.column.clone())).collect();
    JoinSide { plan, keys: Vec::new(), time: time.expr, order }
}

/// What remains of ON after its times and keys have become part of the join.
struct Unused {
    /// The operator between the driving time, on the left, and the other time.
    comparison: Option<Operator>,
    conditions: Vec<DfExpr>,
}

fn take_condition(join: &mut MergeJoin, on: Option<&DfExpr>, scope: &Scope, is_semi: bool) -> Unused {
    let mut parts = Vec::new();
    if let Some(on) = on {
        conjuncts(on, &mut parts);
    }
    let mut unused = Unused { comparison: None, conditions: Vec::new() };
    for part in parts {
        let Some((driving, op, other)) = between_sides(part, join) else {
            unused.conditions.push(part.clone());
            continue;
        };
        let is_time = time_of(driving, scope).is_some() && time_of(other, scope).is_some();
        let is_ordering = matches!(op, Operator::Gt | Operator::GtEq | Operator::Lt | Operator::LtEq);
        if is_time && unused.comparison.is_none() && (op == Operator::Eq || (is_ordering && !is_semi)) {
            (join.driving.time, join.other.time) = (driving.clone(), other.clone());
            unused.comparison = Some(op);
        } else if !is_time && op == Operator::Eq && can_be_key(driving, other, join) {
            join.driving.keys.push(driving.clone());
            join.other.keys.push(other.clone());
        } else {
            unused.conditions.push(part.clone());
        }
    }
    unused
}

/// A comparison of a driving value with a value of the other side, in this order.
fn between_sides<'e>(part: &'e DfExpr, join: &MergeJoin) -> Option<(&'e DfExpr, Operator, &'e DfExpr)> {
    let DfExpr::BinaryExpr(BinaryExpr { left, op, right }) = part else { return None };
    let (left, right): (&DfExpr, &DfExpr) = (left, right);
    if reads_only(left, &join.driving) && reads_only(right, &join.other) {
        return Some((left, *op, right));
    }
    (reads_only(right, &join.driving) && reads_only(left, &join.other)).then_some((right, op.swap()?, left))
}

fn can_be_key(driving: &DfExpr, other: &DfExpr, join: &MergeJoin) -> bool {
    let types = (driving.get_type(join.driving.plan.schema()), other.get_type(join.other.plan.schema()));
    join.driving.keys.len() < KEYS_MAX && matches!(types, (Ok(driving), Ok(other)) if driving == other)
}

/// Whether `expr` is a function of the columns of `side`.
pub(super) fn reads_only(expr: &DfExpr, side: &JoinSide) -> bool {
    let columns = expr.column_refs();
    let schema = side.plan.schema();
    !columns.is_empty() && !expr.is_volatile() && columns.into_iter().all(|column| schema.has_column(column))
}

/// A semi join emits only matches, so a condition on one side can filter that side.
fn add_semi_conditions(cx: &Context<'_>, join: &mut MergeJoin, mut conditions: Vec<DfExpr>) -> Result<()> {
    for side in [&mut join.driving, &mut join.other] {
        let own = conditions.extract_if(.., |condition| reads_only(condition, side)).collect();
        if let Some(own) = all_of(own) {
            side.plan = cx.filter(side.plan.clone(), &own)?;
        }
    }
    if let Some(residual) = all_of(conditions) {
        join.residual = Some(cx.bounded(&residual));
        join.matching.keep = Keep::All;
    }
    Ok(())
}

/// Whether `on` has arithmetic or a function other than TIMETRUNCATE and `->`.
fn has_computation(on: &Expr) -> bool {
    let mut found = false;
    walk(on, &mut |part| {
        found |= match part {
            Expr::Function { name, .. } => name != "timetruncate" && name != JSON_MEMBER,
            Expr::Binary { op, .. } => {
                use BinaryOp::{BitAnd, BitOr, Divide, Minus, Modulo, Multiply, Plus};
                matches!(op, Plus | Minus | Multiply | Divide | Modulo | BitAnd | BitOr)
            }
            _ => false,
        };
        !found
    });
    found
}

fn unsupported_condition() -> Error {
    Error::of(Code::JoinConditionUnsupported).hint(
        "ON takes equalities between columns of the two tables, and in an ASOF JOIN one comparison of their \
         timestamps; put other conditions into WHERE",
    )
}

/// The `count` nearest rows for which `driving time <op> other time` holds.
fn asof_matching(op: Operator, count: usize) -> Matching {
    let (first, last_inclusive, keep) = match op {
        Operator::Gt => (None, Some(-1), Keep::Latest(count)),
        Operator::GtEq => (None, Some(0), Keep::Latest(count)),
        Operator::Lt => (Some(1), None, Keep::Earliest(count)),
        Operator::LtEq => (Some(0), None, Keep::Earliest(count)),
        _ => (Some(0), Some(0), Keep::Earliest(count)),
    };
    Matching { first, last_inclusive, keep, is_semi: false }
}

fn window_matching(
    (start, end): (DurationLiteral, DurationLiteral),
    limit: Option<usize>,
    precision: Precision,
) -> Result<Matching> {
    let ticks = |offset: DurationLiteral| {
        if offset.is_calendar() {
            return Err(Error::with(Code::WindowOffsetUnit, offset));
        }
        Ok(offset.ticks(precision).unwrap_or(if offset.count < 0 { i64::MIN } else { i64::MAX }))
    };
    let (start, end) = (ticks(start)?, ticks(end)?);
    let keep = limit.map_or(Keep::All, Keep::Earliest);
    Ok(Matching { first: Some(start.min(end)), last_inclusive: Some(start.max(end)), keep, is_semi: false })
}

/// The number of the driving row, and the values that it determines, as the binder binds them.
fn driving_row_keys(scope: &Scope, number: Column) -> Result<Vec<Typed>> {
    let bound = |column: &ScopeColumn| {
        let value = scope.typed(column);
        if column.role == Role::Tbname {
            Typed { expr: cast(value.expr, Arrow::Utf8), ..value }
        } else {
            value
        }
    };
    let number = Typed::column(number, Ty::plain(DataType::BigInt));
    Ok([number].into_iter().chain(tables(scope)?.0.columns.iter().map(bound)).collect())
}
