//! Hides expressions from those conclusions of DataFusion that would change their result.

use arrow_schema::DataType as Arrow;
use compute::function::conversion::{Conversion, Target};
use compute::tree::{PlanTree as _, Tree as _};
use datafusion::common::tree_node::{Transformed, TransformedResult as _};
use datafusion::common::{DFSchema, Result as DfResult};
use datafusion::functions::math::{pi, random};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{
    BinaryExpr, Case, Expr, ExprSchemable as _, JoinType, LogicalPlan, Operator, Projection, cast, lit,
};
use model::Zone;

use super::types::TimeTypes;

/// Runs after type coercion.
pub(super) fn guard(mut expr: Expr, schema: &DFSchema, times: TimeTypes) -> DfResult<Expr> {
    let nullable = |value: Expr| times.conversion(Target::Opaque).call(vec![value]);
    match &mut expr {
        // It is NULL without a row, whatever its column is.
        Expr::ScalarSubquery(rows)
            if rows.subquery.schema().fields().iter().any(|own| !own.is_nullable()) =>
        {
            return Ok(nullable(expr));
        }
        // `x % 1` would become 0 and `x * 0` would lose its scale, unless `x` is nullable.
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Modulo | Operator::Multiply, right }) => {
            for operand in [left, right] {
                if operand.as_literal().is_none()
                    && operand.get_type(schema)?.is_decimal()
                    && !operand.nullable(schema)?
                {
                    **operand = nullable(std::mem::take(&mut **operand));
                }
            }
        }
        // A boolean CASE would become AND and OR, which evaluate every branch for every row.
        Expr::Case(case)
            if case.expr.is_none() && is_boolean(case, schema)? && may_fail_later(parts_of(case))? =>
        {
            case.expr = Some(Box::new(lit(true)));
        }
        // COALESCE becomes such a CASE.
        Expr::ScalarFunction(call)
            if call.name() == "coalesce"
                && call.args.iter().all(|arg| matches!(arg.get_type(schema), Ok(Arrow::Boolean)))
                && may_fail_later(call.args.iter().collect())? =>
        {
            call.args.iter_mut().for_each(|arg| *arg = cast(std::mem::take(arg), Arrow::Int8));
            return Ok(cast(expr, Arrow::Boolean));
        }
        _ => {}
    }
    Ok(expr)
}

/// `value`, which counts as neither sorted nor constant in an optimized plan. `pi()` is no literal there any more.
pub(super) fn opaque(value: Expr, more: Vec<Expr>) -> Expr {
    Conversion { target: Target::Opaque, zone: Zone::UTC }
        .call([value, pi().call(Vec::new())].into_iter().chain(more).collect())
}

/// Guards `plan` against the physical planner. It must be optimized already.
pub(super) fn guard_operators(plan: LogicalPlan) -> DfResult<LogicalPlan> {
    plan.rewrite_up_with_subqueries(&mut |node| guard_lists(node)?.transform_data(guard_outer_join)).data()
}

/// DataFusion takes an IN list as constant if each item gives a single value for an empty batch, as a CASE may.
fn guard_lists(node: LogicalPlan) -> DfResult<Transformed<LogicalPlan>> {
    let has_case = |item: &Expr| item.any_node(&mut |part| Ok(matches!(part, Expr::Case(_)))).unwrap_or(true);
    let needs_guard = |part: &Expr| matches!(part, Expr::InList(test) if test.list.iter().any(has_case));
    let names = NamePreserver::new(&node);
    node.rewrite_expressions(&mut |expr| {
        if !expr.any_node(&mut |part| Ok(needs_guard(part)))? {
            return Ok(Transformed::no(expr));
        }
        let name = names.save(&expr);
        let guarded = expr.rewrite_up(&mut |mut part| {
            if let Expr::InList(test) = &mut part
                && let Some(item) = test.list.iter_mut().find(|item| has_case(item))
            {
                *item = opaque(std::mem::take(item), vec![random().call(Vec::new())]);
            }
            Ok(Transformed::yes(part))
        });
        Ok(guarded?.update_data(|expr| name.restore(expr)))
    })
}

/// DataFusion assumes that a constant column stays so, although an outer join adds NULL to it. It would skip sorts.
fn guard_outer_join(node: LogicalPlan) -> DfResult<Transformed<LogicalPlan>> {
    let LogicalPlan::Join(join) = &node else { return Ok(Transformed::no(node)) };
    let left = join.left.schema().fields().len();
    let padded = match join.join_type {
        JoinType::Left => left..usize::MAX,
        JoinType::Right => 0..left,
        JoinType::Full => 0..usize::MAX,
        _ => return Ok(Transformed::no(node)),
    };
    let columns = node.schema().columns().into_iter().enumerate().map(|(index, column)| {
        match padded.contains(&index) {
            true => {
                opaque(Expr::Column(column.clone()), Vec::new()).alias_qualified(column.relation, column.name)
            }
            false => Expr::Column(column),
        }
    });
    let columns = columns.collect();
    Ok(Transformed::yes(LogicalPlan::Projection(Projection::try_new(columns, node.into())?)))
}

fn is_boolean(case: &Case, schema: &DFSchema) -> DfResult<bool> {
    let first = case.when_then_expr.first().map(|(_, then)| then.get_type(schema)).transpose()?;
    Ok(first == Some(Arrow::Boolean))
}

fn parts_of(case: &Case) -> Vec<&Expr> {
    let branches = case.when_then_expr.iter().flat_map(|(when, then)| [when, then]);
    branches.chain(&case.else_expr).map(AsRef::as_ref).collect()
}

/// Whether any of `parts` but the first may fail.
fn may_fail_later(parts: Vec<&Expr>) -> DfResult<bool> {
    let mut may_fail = |part: &Expr| {
        Ok(match part {
            Expr::BinaryExpr(binary) => binary.op.is_numerical_operators(),
            other => matches!(other, Expr::Cast(_) | Expr::ScalarFunction(_)),
        })
    };
    for part in parts.into_iter().skip(1) {
        if part.any_node(&mut may_fail)? {
            return Ok(true);
        }
    }
    Ok(false)
}
