//! Hides expressions from those simplifications of DataFusion that would change their result.

use arrow_schema::DataType as Arrow;
use compute::function::conversion::Target;
use compute::tree::Tree as _;
use datafusion::common::{DFSchema, Result as DfResult};
use datafusion::logical_expr::{BinaryExpr, Case, Expr, ExprSchemable as _, Operator, cast, lit};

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
