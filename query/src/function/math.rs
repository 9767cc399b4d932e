//! Mathematical functions. Results that are not finite become NULL.

use std::cmp::Ordering;
use std::sync::Arc;

use arrow::array::{AsArray, Decimal128Array, Float64Array, new_empty_array};
use arrow::compute::{self, cast};
use arrow::datatypes::{Decimal128Type, Float32Type, Float64Type, Int64Type, UInt64Type};
use arrow_schema::DataType as Arrow;
use datafusion::common::{Result as DfResult, ScalarValue};
use datafusion::logical_expr::{Operator, lit};
use model::{DataType, Result, Zone};

use super::call::Call;
use super::coerce::{self, to_double};
use super::decimal::arithmetic;
use super::decimal::unary::Unary::{self, Abs, Ceil, Floor, Round, Sign, Truncate};
use super::kernel::{Args, Kernel, Output};
use super::registry::Registry;
use crate::error::from_datafusion;
use crate::expr::{Ty, Typed};

const DIVIDE: Kernel = Kernel::new("divide", |(), args| binary(args, |a, b| (b != 0.0).then(|| a / b)));
const MODULO: Kernel = Kernel::new("modulo", |(), args| binary(args, |a, b| (b != 0.0).then(|| a % b)));

pub(super) fn register(registry: &mut Registry) {
    registry.scalar("acos", 1..=1, bind_doubles, |(), args| unary(args, f64::acos));
    registry.scalar("asin", 1..=1, bind_doubles, |(), args| unary(args, f64::asin));
    registry.scalar("atan", 1..=1, bind_doubles, |(), args| unary(args, f64::atan));
    registry.scalar("cos", 1..=1, bind_doubles, |(), args| unary(args, f64::cos));
    registry.scalar("sin", 1..=1, bind_doubles, |(), args| unary(args, f64::sin));
    registry.scalar("tan", 1..=1, bind_doubles, |(), args| unary(args, f64::tan));
    registry.scalar("exp", 1..=1, bind_doubles, |(), args| unary(args, f64::exp));
    registry.scalar("sqrt", 1..=1, bind_doubles, |(), args| unary(args, f64::sqrt));
    registry.scalar("degrees", 1..=1, bind_doubles, |(), args| unary(args, f64::to_degrees));
    registry.scalar("radians", 1..=1, bind_doubles, |(), args| unary(args, f64::to_radians));
    registry.scalar("ln", 1..=1, bind_doubles, |(), args| unary(args, f64::ln));
    registry.scalar("log", 1..=2, bind_doubles, |(), args| log(args));
    registry.scalar("pow", 2..=2, bind_doubles, |(), args| binary(args, |a, b| finite(a.powf(b))));
    registry.scalar("abs", 1..=1, |c, k| bind_same_type(c, k, Abs), |(), args| abs(args));
    registry.scalar("sign", 1..=1, |c, k| bind_same_type(c, k, Sign), |(), args| sign(args));
    registry.scalar("ceil", 1..=1, |c, k| bind_whole(c, k, Ceil), |(), args| map_floats(args, f64::ceil));
    registry.scalar("floor", 1..=1, |c, k| bind_whole(c, k, Floor), |(), args| map_floats(args, f64::floor));
    registry.scalar("round", 1..=2, |c, k| bind_rounding(c, k, Round), |(), args| round(args, true));
    registry.scalar("truncate", 2..=2, |c, k| bind_rounding(c, k, Truncate), |(), args| round(args, false));
    registry.scalar("trunc", 2..=2, |c, k| bind_rounding(c, k, Truncate), |(), args| round(args, false));
    registry.scalar("greatest", 2..=usize::MAX, bind_extreme, |(), args| extreme(args, Ordering::Greater));
    registry.scalar("least", 2..=usize::MAX, bind_extreme, |(), args| extreme(args, Ordering::Less));
    registry.rewrite("mod", 2..=2, bind_mod);
    registry.rewrite("pi", 0..=0, |_| Ok(Typed::double(lit(std::f64::consts::PI))));
    registry.kernel(DIVIDE);
    registry.kernel(MODULO);
}

/// `/` or `%` on DOUBLE. The result is NULL if the divisor is 0.
pub(crate) fn divide(left: Typed, right: Typed, remainder: bool) -> Result<Typed> {
    let kernel = if remainder { MODULO } else { DIVIDE };
    Ok(kernel.call((), Ty::plain(DataType::Double), vec![to_double(left)?.expr, to_double(right)?.expr]))
}

fn bind_mod(call: &Call<'_>) -> Result<Typed> {
    let (left, right) = (call.number(0)?, call.number(1)?);
    arithmetic::bind(left, Operator::Modulo, right)?
        .map_or_else(|| divide(left.clone(), right.clone(), true), Ok)
}

/// Binds a function from numbers to DOUBLE.
fn bind_doubles(call: &Call<'_>, kernel: &Kernel) -> Result<Typed> {
    let args = (0..call.args.len()).map(|index| Ok(to_double(call.number(index)?.clone())?.expr));
    Ok(kernel.call((), Ty::plain(DataType::Double), args.collect::<Result<_>>()?))
}

/// Binds a function that returns the type of its argument.
fn bind_same_type(call: &Call<'_>, kernel: &Kernel, decimal: Unary) -> Result<Typed> {
    let value = call.number(0)?.clone();
    if value.ty.is_decimal() {
        return decimal.bind(value, None);
    }
    if value.ty.is_null() { null_like(&value) } else { Ok(kernel.call((), value.ty, vec![value.expr])) }
}

/// Binds CEIL or FLOOR, which leave integers unchanged.
fn bind_whole(call: &Call<'_>, kernel: &Kernel, decimal: Unary) -> Result<Typed> {
    let value = call.arg(0)?;
    if value.ty.is_integer() {
        Ok(Typed::new(value.expr.clone(), value.ty))
    } else {
        bind_same_type(call, kernel, decimal)
    }
}

fn bind_rounding(call: &Call<'_>, kernel: &Kernel, decimal: Unary) -> Result<Typed> {
    let value = call.number(0)?.clone();
    let digits = if call.args.len() == 2 { call.number(1)?.clone() } else { Typed::bigint(lit(0_i64)) };
    if digits.ty.is_null() || value.ty.is_null() {
        return null_like(&value);
    }
    let digits = coerce::checked_bigint(digits)?.expr;
    if value.ty.is_decimal() {
        return decimal.bind(value, Some(digits));
    }
    Ok(kernel.call((), value.ty, vec![value.expr, digits]))
}

/// Binds GREATEST or LEAST. A mix of text and numbers is compared as text.
fn bind_extreme(call: &Call<'_>, kernel: &Kernel) -> Result<Typed> {
    let (ty, args) = coerce::all_to_common(&call.args, Zone::UTC)?;
    Ok(kernel.call((), ty, args))
}

/// NULL with the type of `value`, or BIGINT if it has no type.
fn null_like(value: &Typed) -> Result<Typed> {
    let ty = if value.ty.is_null() { Ty::plain(DataType::BigInt) } else { value.ty };
    Ok(Typed::literal(ScalarValue::try_from(&ty.arrow()).map_err(from_datafusion)?, ty))
}

fn finite(value: f64) -> Option<f64> {
    value.is_finite().then_some(value)
}

fn unary(args: &Args<'_>, f: fn(f64) -> f64) -> Output {
    Ok(Arc::new(args.doubles(0)?.unary_opt::<_, Float64Type>(|value| finite(f(value)))))
}

fn binary(args: &Args<'_>, f: impl Fn(f64, f64) -> Option<f64>) -> Output {
    let pairs = args.doubles(0)?.iter().zip(args.doubles(1)?);
    Ok(Arc::new(pairs.map(|(a, b)| f(a?, b?)).collect::<Float64Array>()))
}

fn log(args: &Args<'_>) -> Output {
    if args.arrays.len() == 1 {
        return unary(args, f64::ln);
    }
    binary(args, |value, base| finite(value.ln() / base.ln()).filter(|_| base > 0.0))
}

/// The minimum of a signed type has no absolute value and gives NULL.
fn abs(args: &Args<'_>) -> Output {
    match args.result {
        ty if ty.is_floating() => map_floats(args, f64::abs),
        ty if ty.is_unsigned_integer() => args.array(0).cloned(),
        _ => map_integers(args, i64::checked_abs),
    }
}

fn sign(args: &Args<'_>) -> Output {
    match args.result {
        ty if ty.is_floating() => map_floats(args, |v| if v == 0.0 || v.is_nan() { 0.0 } else { v.signum() }),
        Arrow::UInt64 => Ok(Arc::new(args.primitive::<UInt64Type>(0)?.unary::<_, UInt64Type>(|v| v.min(1)))),
        _ => map_integers(args, |v| Some(v.signum())),
    }
}

#[expect(clippy::cast_possible_truncation, reason = "a FLOAT stays a FLOAT")]
fn map_floats(args: &Args<'_>, f: fn(f64) -> f64) -> Output {
    Ok(match args.array(0)?.as_primitive_opt::<Float32Type>() {
        Some(floats) => Arc::new(floats.unary::<_, Float32Type>(|v| f(f64::from(v)) as f32)),
        None => Arc::new(args.doubles(0)?.unary::<_, Float64Type>(f)),
    })
}

fn map_integers(args: &Args<'_>, f: fn(i64) -> Option<i64>) -> Output {
    let wide = cast(args.array(0)?, &Arrow::Int64)?;
    args.cast_to_result(&wide.as_primitive::<Int64Type>().unary_opt::<_, Int64Type>(f))
}

/// Rounds half away from zero, or truncates. A negative number of digits applies left of the point.
fn round(args: &Args<'_>, is_round: bool) -> Output {
    // Holds every 64-bit integer, which a DOUBLE does not.
    const INTEGER: Arrow = Arrow::Decimal128(38, 0);
    let (values, digits) = (args.array(0)?, args.integers(1)?);
    if values.data_type().is_integer() {
        let values = cast(values, &INTEGER)?;
        let values = values.as_primitive::<Decimal128Type>();
        let rounded: Decimal128Array = compute::binary(values, digits, |v, d| round_integer(v, d, is_round))?;
        return args.cast_to_result(&rounded.with_data_type(INTEGER));
    }
    let values = cast(values, &Arrow::Float64)?;
    let rounded: Float64Array =
        compute::binary(values.as_primitive::<Float64Type>(), digits, |v, d| round_to(v, d, is_round))?;
    args.cast_to_result(&rounded)
}

fn round_integer(value: i128, digits: i64, is_round: bool) -> i128 {
    let scale = 10_i128.pow(u32::try_from(-digits.clamp(-30, 0)).unwrap_or(0));
    let half = if is_round { scale / 2 * value.signum() } else { 0 };
    (value + half) / scale * scale
}

fn round_to(value: f64, digits: i64, is_round: bool) -> f64 {
    let power = i32::try_from(digits.clamp(-320, 320)).unwrap_or(0);
    let apply = |v: f64| if is_round { v.round() } else { v.trunc() };
    if power >= 0 {
        let scale = 10_f64.powi(power);
        if !scale.is_finite() || !(value * scale).is_finite() { value } else { apply(value * scale) / scale }
    } else {
        let scale = 10_f64.powi(-power);
        if scale.is_finite() { apply(value / scale) * scale } else { 0.0 }
    }
}

/// The greatest or least argument of each row, or NULL if any argument is NULL.
fn extreme(args: &Args<'_>, wanted: Ordering) -> Output {
    if args.rows == 0 {
        return Ok(new_empty_array(args.result));
    }
    let of_row = |row| {
        let mut best = ScalarValue::try_from_array(args.array(0)?, row)?;
        for array in args.arrays.iter().skip(1) {
            let value = ScalarValue::try_from_array(array, row)?;
            if !best.is_null() && (value.is_null() || value.partial_cmp(&best) == Some(wanted)) {
                best = value;
            }
        }
        Ok(best)
    };
    ScalarValue::iter_to_array((0..args.rows).map(of_row).collect::<DfResult<Vec<_>>>()?)
}
