//! Gives the scan a time range for a comparison of `EXTRACT(epoch FROM ts)` with a constant.

use arrow_schema::DataType as Arrow;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::logical_expr::{Between, BinaryExpr, Expr, ExprSchemable as _, Operator, cast, lit};

use super::comparisons::literal_text;
use super::gap_fill_range::is_constant;
use super::series::constant;
use super::types::{TimeTypes, precision_of};

/// Seconds that every precision can hold.
const SECONDS_MAX: f64 = 9e9;

/// `expr` and the conditions on its timestamp that follow from it. They are a second wider, so that rounding does not matter.
pub(super) fn with_range(expr: Expr, schema: &DFSchema, times: TimeTypes) -> Expr {
    let implied =
        |epoch: &Expr, op: Option<Operator>, limit: &Expr| condition(epoch, op?, limit, schema, times);
    let conditions = match &expr {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => {
            [implied(left, Some(*op), right), implied(right, op.swap(), left)]
        }
        Expr::Between(Between { expr: epoch, negated: false, low, high }) => {
            [implied(epoch, Some(Operator::GtEq), low), implied(epoch, Some(Operator::LtEq), high)]
        }
        _ => return expr,
    };
    conditions.into_iter().flatten().fold(expr, Expr::and)
}

fn condition(epoch: &Expr, op: Operator, limit: &Expr, schema: &DFSchema, times: TimeTypes) -> Option<Expr> {
    let Expr::ScalarFunction(call) = epoch else { return None };
    let ("date_part", [field, time @ Expr::Column(_)]) = (call.name(), call.args.as_slice()) else {
        return None;
    };
    let is_start = match op {
        Operator::Gt | Operator::GtEq => true,
        Operator::Lt | Operator::LtEq => false,
        _ => return None,
    };
    let own = time.get_type(schema).ok()?;
    let Arrow::Timestamp(unit, Some(_)) = own else { return None };
    if !literal_text(field)?.eq_ignore_ascii_case("epoch") || !is_constant(limit) {
        return None;
    }
    let ScalarValue::Float64(seconds) = constant(cast(limit.clone(), Arrow::Float64), times).ok()? else {
        return None;
    };
    #[expect(clippy::cast_possible_truncation, reason = "the range is checked")]
    let seconds = seconds.filter(|seconds| seconds.abs() < SECONDS_MAX)?.floor() as i64;
    let ticks = (if is_start { seconds - 1 } else { seconds + 2 }) * precision_of(unit).ticks_per_second();
    let limit = lit(ScalarValue::Int64(Some(ticks)).cast_to(&own).ok()?);
    Some(if is_start { time.clone().gt_eq(limit) } else { time.clone().lt(limit) })
}
