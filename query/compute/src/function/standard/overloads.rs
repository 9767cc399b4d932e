//! Chooses another form of a call for the argument types that its usual form gets wrong.

use arrow_schema::{DECIMAL128_MAX_PRECISION, DataType as Arrow};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::logical_expr::{Expr, ExprSchemable as _, cast};

use super::math::TRUNCATE;
use super::udf::call;

/// Rewrites `expr` itself, not its parts. Runs before type coercion.
pub fn for_argument_types(expr: Expr, schema: &DFSchema) -> Expr {
    let Expr::ScalarFunction(function) = &expr else { return expr };
    let type_of = |value: &Expr| value.get_type(schema).unwrap_or(Arrow::Null);
    match (function.name(), function.args.as_slice()) {
        // DataFusion keeps the type, which has no room for the ceiling of 9.5.
        ("ceil" | "floor", [value]) => {
            if let Arrow::Decimal128(digits, scale @ 1..) = type_of(value) {
                let wide = (digits + 1).min(DECIMAL128_MAX_PRECISION);
                let rounded = function.func.call(vec![cast(value.clone(), Arrow::Decimal128(wide, scale))]);
                return cast(rounded, Arrow::Decimal128(digits.saturating_sub(scale.unsigned_abs()) + 1, 0));
            }
        }
        ("trunc", [value, rest @ ..]) => match (type_of(value), rest) {
            // DataFusion drops the sign of zero.
            (float @ (Arrow::Float32 | Arrow::Float64), []) => {
                return cast(call(TRUNCATE, vec![value.clone()]), float);
            }
            // It keeps the digits that have become zeros.
            (Arrow::Decimal128(digits, scale), _) => {
                let kept = match rest {
                    [] => 0,
                    [Expr::Literal(ScalarValue::Int64(Some(kept)), _)] => {
                        i8::try_from(*kept).unwrap_or(scale)
                    }
                    _ => scale,
                };
                if kept.max(0) < scale {
                    return cast(expr.clone(), Arrow::Decimal128(digits, kept.max(0)));
                }
            }
            _ => {}
        },
        _ => {}
    }
    expr
}
