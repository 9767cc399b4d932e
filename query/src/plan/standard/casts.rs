//! Replaces Arrow's casts and timestamp arithmetic where they differ from PostgreSQL's.

use arrow_schema::{DataType as Arrow, TimeUnit};
use compute::function::conversion::{INTERVAL, Target, instant_type, of_udf};
use datafusion::common::{DFSchema, Result as DfResult, ScalarValue};
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable as _, Operator, cast};
use model::{DECIMAL_DIGITS_MAX, arrow_unit};

use super::types::{TimeTypes, is_interval, is_text, is_time, precision_of, scale_of};

/// Corrects what the user wrote, before type coercion adds casts of its own.
pub(super) fn before_coercion(expr: Expr, schema: &DFSchema, times: TimeTypes) -> Expr {
    let type_of = |expr: &Expr| expr.get_type(schema).unwrap_or(Arrow::Null);
    match expr {
        // The type of the result depends on this constant, which a cast would hide until the plan is optimized.
        Expr::ScalarFunction(mut call) if call.name() == "round" => {
            if let [_, Expr::Literal(digits @ ScalarValue::Int64(_), _)] = call.args.as_mut_slice()
                && let Ok(narrow) = digits.cast_to(&Arrow::Int32)
            {
                *digits = narrow;
            }
            Expr::ScalarFunction(call)
        }
        // The mark of EXTRACT has served its purpose.
        Expr::ScalarFunction(mut call)
            if of_udf(&call.func) == Some(times.conversion(Target::Scaled(0)))
                && call.args.iter().all(|value| type_of(value) == Arrow::Float64) =>
        {
            call.args.pop().unwrap_or_default()
        }
        // An integer counts ticks of the database, as in the dialect.
        Expr::Cast(to)
            if matches!(to.field.data_type(), Arrow::Timestamp(..)) && type_of(&to.expr).is_integer() =>
        {
            let instant = cast(cast(*to.expr, Arrow::Int64), instant_type(times.precision, times.zone));
            match to.field.data_type() {
                // DataFusion adds this step to a cast to nanoseconds.
                Arrow::Timestamp(TimeUnit::Second, _) => instant,
                data_type => cast(instant, data_type.clone()),
            }
        }
        other => other,
    }
}

/// Replaces a cast, or the sum of a timestamp and an interval, with a conversion of the same type.
pub(super) fn after_coercion(expr: Expr, schema: &DFSchema, times: TimeTypes) -> DfResult<Expr> {
    match expr {
        Expr::Cast(to) => {
            let from = to.expr.get_type(schema)?;
            convert(*to.expr, &from, to.field.data_type(), times)
        }
        // Arrow's TRY_CAST is right for text, and between times there is nothing to try.
        Expr::TryCast(to) if is_time(&to.expr.get_type(schema)?) && is_time(to.field.data_type()) => {
            let from = to.expr.get_type(schema)?;
            convert(*to.expr, &from, to.field.data_type(), times)
        }
        Expr::TryCast(mut to) if is_time(&to.expr.get_type(schema)?) && to.field.data_type().is_numeric() => {
            let from = to.expr.get_type(schema)?;
            *to.expr = in_ticks(std::mem::take(&mut *to.expr), &from, times);
            Ok(Expr::TryCast(to))
        }
        // DataFusion would compare the operand instead of the result, which may be rounded or NULL.
        Expr::TryCast(to) if to.expr.get_type(schema)?.is_numeric() && to.field.data_type().is_numeric() => {
            Ok(times.conversion(Target::Opaque).call(vec![Expr::TryCast(to)]))
        }
        Expr::BinaryExpr(BinaryExpr { left, op: op @ (Operator::Plus | Operator::Minus), right }) => {
            let shift = times.conversion(if op == Operator::Plus { Target::Later } else { Target::Earlier });
            Ok(match (left.get_type(schema)?, right.get_type(schema)?) {
                (Arrow::Timestamp(..), Arrow::Interval(_)) => shift.call(vec![*left, *right]),
                (Arrow::Interval(_), Arrow::Timestamp(..)) if op == Operator::Plus => {
                    shift.call(vec![*right, *left])
                }
                _ => Expr::BinaryExpr(BinaryExpr { left, op, right }),
            })
        }
        other => Ok(other),
    }
}

fn convert(value: Expr, from: &Arrow, to: &Arrow, times: TimeTypes) -> DfResult<Expr> {
    let reads_time = is_time(from) || is_text(from);
    let (target, result) = match to {
        _ if from == to => return Ok(cast(value, to.clone())),
        Arrow::Timestamp(unit, Some(_)) if reads_time => {
            (Target::Instant(precision_of(*unit)), instant_type(precision_of(*unit), times.zone))
        }
        Arrow::Timestamp(unit, None) if reads_time => {
            let precision = precision_of(*unit);
            (Target::WallClock(precision), model::DataType::Timestamp.arrow(precision))
        }
        Arrow::Date32 | Arrow::Date64 if reads_time => (Target::Date, Arrow::Date32),
        Arrow::Time32(_) | Arrow::Time64(_) if matches!(from, Arrow::Timestamp(..)) => {
            (Target::Time, Arrow::Time64(TimeUnit::Nanosecond))
        }
        Arrow::Interval(_) if is_text(from) || matches!(from, Arrow::Duration(_) | Arrow::Time64(_)) => {
            (Target::Interval, INTERVAL)
        }
        Arrow::Duration(unit) if is_text(from) || matches!(from, Arrow::Interval(_)) => {
            (Target::Duration(precision_of(*unit)), Arrow::Duration(arrow_unit(precision_of(*unit))))
        }
        // DataFusion would drop a cast that rounds from a comparison with a constant.
        Arrow::Decimal128(precision, scale @ 0..)
            if from.is_floating() || is_text(from) || scale_of(from) > *scale =>
        {
            (Target::Decimal(*precision, scale.cast_unsigned()), to.clone())
        }
        // Arrow would round twice.
        Arrow::Float64 if matches!(from, Arrow::Decimal128(16.., 1..)) => (Target::Scaled(0), Arrow::Float64),
        _ if is_text(to) && is_printed(from) => (Target::Text, Arrow::Utf8),
        _ if to.is_numeric() && matches!(from, Arrow::Timestamp(..)) => {
            return Ok(cast(in_ticks(value, from, times), to.clone()));
        }
        _ if to.is_integer() => return Ok(cast(whole(value, from, times), to.clone())),
        _ => return Ok(cast(value, to.clone())),
    };
    let converted = times.conversion(target).of(value)?;
    Ok(if result == *to { converted } else { cast(converted, to.clone()) })
}

/// Cuts a timestamp that is cast to a number to the precision of the database. Literals and `now()` can be finer.
fn in_ticks(value: Expr, from: &Arrow, times: TimeTypes) -> Expr {
    match from {
        Arrow::Timestamp(unit, zone) if precision_of(*unit).ns_per_tick() < times.precision.ns_per_tick() => {
            let ticks = times.precision;
            let target = if zone.is_some() { Target::Instant(ticks) } else { Target::WallClock(ticks) };
            times.conversion(target).call(vec![value])
        }
        _ => value,
    }
}

/// Whether Arrow's text for the type differs from PostgreSQL's.
fn is_printed(data_type: &Arrow) -> bool {
    matches!(data_type, Arrow::Timestamp(..) | Arrow::Time64(_) | Arrow::List(_))
        || data_type.is_floating()
        || is_interval(data_type)
}

/// Rounds a number that is cast to an integer: floats to even, decimals away from zero.
fn whole(value: Expr, from: &Arrow, times: TimeTypes) -> Expr {
    match (value, from) {
        (value, Arrow::Float32 | Arrow::Float64) => times.conversion(Target::Rounded).call(vec![value]),
        (value, Arrow::Decimal128(_, 1..)) => {
            times.conversion(Target::Decimal(DECIMAL_DIGITS_MAX, 0)).call(vec![value])
        }
        (value, _) => value,
    }
}
