//! Chooses another form of a call for the argument types that its usual form gets wrong.

use arrow_schema::{DECIMAL128_MAX_PRECISION, DataType as Arrow};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::logical_expr::{Expr, ExprSchemable as _, cast, lit};
use model::Zone;

use super::interval_pattern;
use super::math::TRUNCATE;
use super::time::{INTERVAL_TRUNC, ZONE_ARGUMENT};
use super::udf::call;
use crate::calendar::zone_text;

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
        ("to_char", [value, _]) if is_span(&type_of(value)) => {
            return call(interval_pattern::NAME, function.args.clone());
        }
        ("date_trunc", [_, value]) if is_span(&type_of(value)) => {
            return call(INTERVAL_TRUNC, function.args.clone());
        }
        ("date_trunc" | "time_bucket", [first, time, zone, rest @ ..]) if is_text(&type_of(zone)) => {
            let args = [first.clone(), time.clone(), without_abbreviation(zone)];
            return function.func.call([args.as_slice(), rest].concat());
        }
        _ => {}
    }
    expr
}

fn is_span(data_type: &Arrow) -> bool {
    matches!(data_type, Arrow::Interval(_) | Arrow::Duration(_) | Arrow::Time32(_) | Arrow::Time64(_))
}

fn is_text(data_type: &Arrow) -> bool {
    if let Arrow::Dictionary(_, values) = data_type { values.is_string() } else { data_type.is_string() }
}

/// The functions read `CET` as a zone with daylight saving time, on the nodes of every release.
fn without_abbreviation(zone: &Expr) -> Expr {
    let Expr::Literal(name, _) = zone else { return call(ZONE_ARGUMENT, vec![zone.clone()]) };
    let offset = name.try_as_str().flatten().and_then(Zone::abbreviated);
    offset.map_or_else(|| zone.clone(), |offset| lit(zone_text(offset)))
}
