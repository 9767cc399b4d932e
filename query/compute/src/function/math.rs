//! Mathematical functions. Results that are not finite become NULL.

use std::sync::Arc;

use arrow::array::{ArrowPrimitiveType, AsArray, BooleanArray, Decimal128Array, Float64Array};
use arrow::compute;
use arrow::datatypes::{
    ArrowNativeTypeOp, Decimal128Type, Float32Type, Float64Type, Int8Type, Int16Type, Int32Type, Int64Type,
    UInt64Type,
};
use arrow_schema::DataType as Arrow;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Operator, lit};
use model::{DataType, Result, Zone};

use super::call::Call;
use super::coerce::{self, to_double};
use super::decimal::arithmetic;
use super::decimal::unary::Unary::{self, Abs, Ceil, Floor, Round, Sign, Truncate};
use super::kernel::{Args, Kernel, Output};
use super::registry::Registry;
use super::vector::widen::cast;
use super::vector::{bits, floats, select, zip_map};
use crate::error::from_datafusion;
use crate::expr::{Ty, Typed};

const DIVIDE: Kernel = Kernel::new("divide", |(), args| division(args, |a, b| zip_map(a, b, |a, b| a / b)));
const MODULO: Kernel = Kernel::new("modulo", |(), args| division(args, floats::remainders));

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
    registry.scalar("pow", 2..=2, bind_doubles, |(), args| {
        finite(args, floats::powers(args.values::<Float64Type>(0)?, args.values::<Float64Type>(1)?))
    });
    registry.scalar("abs", 1..=1, |c, k| bind_same_type(c, k, Abs), |(), args| abs(args));
    registry.scalar("sign", 1..=1, |c, k| bind_same_type(c, k, Sign), |(), args| sign(args));
    registry.scalar("ceil", 1..=1, |c, k| bind_whole(c, k, Ceil), |(), args| map_floats(args, floats::ceil));
    registry.scalar(
        "floor",
        1..=1,
        |c, k| bind_whole(c, k, Floor),
        |(), args| map_floats(args, floats::floor),
    );
    registry.scalar("round", 1..=2, |c, k| bind_rounding(c, k, Round), |(), args| round(args, true));
    registry.scalar("truncate", 2..=2, |c, k| bind_rounding(c, k, Truncate), |(), args| round(args, false));
    registry.scalar("trunc", 2..=2, |c, k| bind_rounding(c, k, Truncate), |(), args| round(args, false));
    registry.scalar("greatest", 2..=usize::MAX, bind_extreme, |(), args| extreme(args, true));
    registry.scalar("least", 2..=usize::MAX, bind_extreme, |(), args| extreme(args, false));
    registry.rewrite("mod", 2..=2, bind_mod);
    registry.rewrite("pi", 0..=0, |_| Ok(Typed::double(lit(std::f64::consts::PI))));
    registry.kernel(DIVIDE);
    registry.kernel(MODULO);
}

/// `/` or `%` on DOUBLE. The result is NULL if the divisor is 0.
pub fn divide(left: Typed, right: Typed, remainder: bool) -> Result<Typed> {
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

/// The result of a function that is NULL if an argument is, or if its value is not finite.
fn finite(args: &Args<'_>, values: Vec<f64>) -> Output {
    let rejected = floats::not_finite(&values);
    Ok(Arc::new(floats::rejecting(values, args.nulls(), rejected)))
}

fn unary(args: &Args<'_>, f: impl Fn(f64) -> f64) -> Output {
    finite(args, args.doubles(0)?.values().iter().map(|value| f(*value)).collect())
}

fn division(args: &Args<'_>, f: fn(&[f64], &[f64]) -> Vec<f64>) -> Output {
    let (dividends, divisors) = (args.values::<Float64Type>(0)?, args.values::<Float64Type>(1)?);
    let is_zero = |divisor: f64| divisor == 0.0;
    let rejected = match bits::any(divisors, is_zero) {
        true => Some(bits::pack(args.doubles(1)?.values(), is_zero)),
        false => None,
    };
    Ok(Arc::new(floats::rejecting(f(dividends, divisors), args.nulls(), rejected)))
}

fn log(args: &Args<'_>) -> Output {
    if args.operands.len() == 1 {
        return unary(args, f64::ln);
    }
    let logarithm = |base: &f64| if *base > 0.0 { base.ln() } else { f64::NAN };
    let bases: Vec<f64> = args.values::<Float64Type>(1)?.iter().map(logarithm).collect();
    finite(args, zip_map(args.values::<Float64Type>(0)?, &bases, |value, base| value.ln() / base))
}

/// The minimum of a signed type has no absolute value and gives NULL.
fn abs(args: &Args<'_>) -> Output {
    match args.result {
        ty if ty.is_floating() => map_floats(args, f64::abs),
        ty if ty.is_unsigned_integer() => args.array(0).cloned(),
        Arrow::Int8 => abs_integers::<Int8Type>(args, i8::wrapping_abs),
        Arrow::Int16 => abs_integers::<Int16Type>(args, i16::wrapping_abs),
        Arrow::Int32 => abs_integers::<Int32Type>(args, i32::wrapping_abs),
        _ => abs_integers::<Int64Type>(args, i64::wrapping_abs),
    }
}

fn abs_integers<T: ArrowPrimitiveType>(args: &Args<'_>, abs: impl Fn(T::Native) -> T::Native) -> Output {
    let sizes = args.primitive::<T>(0)?.unary::<_, T>(abs);
    let is_wrapped = |size: T::Native| size.is_lt(T::Native::ZERO);
    if !bits::any(sizes.values(), is_wrapped) {
        return Ok(Arc::new(sizes));
    }
    Ok(compute::nullif(&sizes, &BooleanArray::from_unary(&sizes, is_wrapped))?)
}

fn sign(args: &Args<'_>) -> Output {
    match args.result {
        ty if ty.is_floating() => map_floats(args, |v| if v == 0.0 || v.is_nan() { 0.0 } else { v.signum() }),
        Arrow::UInt64 => Ok(Arc::new(args.primitive::<UInt64Type>(0)?.unary::<_, UInt64Type>(|v| v.min(1)))),
        _ => {
            let wide = cast(args.array(0)?, &Arrow::Int64)?;
            args.cast_to_result(&wide.as_primitive::<Int64Type>().unary::<_, Int64Type>(i64::signum))
        }
    }
}

#[expect(clippy::cast_possible_truncation, reason = "a FLOAT stays a FLOAT")]
fn map_floats(args: &Args<'_>, f: impl Fn(f64) -> f64) -> Output {
    Ok(match args.array(0)?.as_primitive_opt::<Float32Type>() {
        Some(floats) => Arc::new(floats.unary::<_, Float32Type>(|v| f(f64::from(v)) as f32)),
        None => Arc::new(args.doubles(0)?.unary::<_, Float64Type>(f)),
    })
}

/// Rounds half away from zero, or truncates. A negative number of digits applies left of the point.
fn round(args: &Args<'_>, is_round: bool) -> Output {
    // Holds every 64-bit integer, which a DOUBLE does not.
    const INTEGER: Arrow = Arrow::Decimal128(38, 0);
    let (values, constant) = (args.array(0)?, args.constant_integer(1));
    if values.data_type().is_integer() {
        if constant.is_some_and(|digits| digits >= 0) {
            return Ok(Arc::clone(values));
        }
        let (values, digits) = (cast(values, &INTEGER)?, args.integers(1)?);
        let values = values.as_primitive::<Decimal128Type>();
        let rounded: Decimal128Array = compute::binary(values, digits, |v, d| round_integer(v, d, is_round))?;
        return args.cast_to_result(&rounded.with_data_type(INTEGER));
    }
    let apply = |value: f64| if is_round { floats::round(value) } else { floats::trunc(value) };
    match constant.and_then(|digits| i32::try_from(digits).ok()) {
        Some(0) if is_round => map_floats(args, floats::round),
        Some(0) => map_floats(args, floats::trunc),
        Some(power @ 1..=300) => {
            let scale = 10_f64.powi(power);
            map_floats(args, |value| round_scaled(value, scale, apply))
        }
        _ => {
            let (values, digits) = (cast(values, &Arrow::Float64)?, args.integers(1)?);
            let rounded: Float64Array =
                compute::binary(values.as_primitive::<Float64Type>(), digits, |v, d| round_to(v, d, apply))?;
            args.cast_to_result(&rounded)
        }
    }
}

fn round_integer(value: i128, digits: i64, is_round: bool) -> i128 {
    let scale = 10_i128.pow(u32::try_from(-digits.clamp(-30, 0)).unwrap_or(0));
    let half = if is_round { scale / 2 * value.signum() } else { 0 };
    (value + half) / scale * scale
}

fn round_to(value: f64, digits: i64, apply: impl Fn(f64) -> f64) -> f64 {
    let power = i32::try_from(digits.clamp(-320, 320)).unwrap_or(0);
    let scale = 10_f64.powi(power.abs());
    match power {
        0.. => round_scaled(value, scale, apply),
        _ if scale.is_finite() => apply(value / scale) * scale,
        _ => 0.0,
    }
}

#[inline]
fn round_scaled(value: f64, scale: f64, apply: impl Fn(f64) -> f64) -> f64 {
    let scaled = value * scale;
    let rounded = apply(scaled) / scale;
    if scaled.abs() < f64::INFINITY { rounded } else { value }
}

/// The greatest or least argument of each row, or NULL if any argument is NULL.
fn extreme(args: &Args<'_>, is_greatest: bool) -> Output {
    let best = select::extreme(args.operands, is_greatest, args.rows)?;
    let Some(nulls) = args.nulls() else { return Ok(best) };
    Ok(compute::nullif(&best, &BooleanArray::from(!nulls.inner()))?)
}
