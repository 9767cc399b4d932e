//! Arithmetic that fails on overflow and on division by zero. DataFusion's integer operators wrap, and its setting to
//! check them does not reach other nodes.

use arrow::array::{ArrayRef, AsArray as _, Datum};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use arrow::compute::kernels::numeric;
use arrow::compute::{CastOptions, cast_with_options};
use arrow::datatypes::{Decimal128Type, Int64Type, UInt64Type};
use arrow_schema::{ArrowError, DataType as Arrow};
use datafusion::logical_expr::Operator;
use model::{Code, Error, Result};

use super::arguments::Arguments;
use super::definition::Param::Any;
use super::definition::{Definition, Eval, Returns};
use crate::function::conversion::time::relabel;
use crate::function::vector::{bits, floats, integers, zip_map};

pub(super) const NEGATE: &str = "checked_negate";
pub(super) const NARROW: &str = "checked_aggregate";
pub(super) const XOR: &str = "bitwise_xor";

pub(super) const OPERATORS: &[Definition] = &[
    binary("checked_add", |args| apply(args, integers::sums, numeric::add, i128::checked_add)),
    binary("checked_subtract", |args| apply(args, integers::differences, numeric::sub, i128::checked_sub)),
    binary("checked_multiply", |args| apply(args, integers::products, numeric::mul, i128::checked_mul)),
    binary("checked_divide", divide),
    binary("checked_remainder", remainder),
    Definition::new(NEGATE, &[Any], Returns::Operands, |args| {
        numeric::neg(args.array(0)?).map_err(|error| failure(args, &error))
    }),
    Definition::new(NARROW, &[Any, Any], Returns::Argument(1), narrow),
    binary(XOR, xor),
];

const fn binary(name: &'static str, eval: Eval) -> Definition {
    Definition::new(name, &[Any, Any], Returns::Operands, eval)
}

/// The function that implements an arithmetic operator.
pub(super) fn checked(operator: Operator) -> Option<&'static str> {
    match operator {
        Operator::Plus => Some("checked_add"),
        Operator::Minus => Some("checked_subtract"),
        Operator::Multiply => Some("checked_multiply"),
        Operator::Divide => Some("checked_divide"),
        Operator::Modulo => Some("checked_remainder"),
        _ => None,
    }
}

pub(super) fn divide(args: &Arguments<'_>) -> Result<ArrayRef> {
    check_divisor(args)?;
    apply(args, integers::quotients, numeric::div, i128::checked_div)
}

pub(super) fn remainder(args: &Arguments<'_>) -> Result<ArrayRef> {
    check_divisor(args)?;
    if *args.result == Arrow::Float64 {
        let (dividends, divisors) = (args.doubles(0)?, args.doubles(1)?);
        return args.finish(floats::remainders(dividends.array.values(), divisors.array.values()));
    }
    apply(args, integers::remainders, numeric::rem, i128::checked_rem)
}

/// NULL divided by zero is NULL, and NaN stays NaN.
pub(super) fn check_divisor(args: &Arguments<'_>) -> Result<()> {
    let divisors = args.doubles(1)?;
    if !bits::any(divisors.array.values(), |divisor| divisor == 0.0) {
        return Ok(());
    }
    let mut failing = args.nulls().map_or_else(|| BooleanBuffer::new_set(args.rows), NullBuffer::into_inner);
    if let Some(divisors) = divisors.rows() {
        failing = &failing & &bits::pack(divisors.values(), |divisor| divisor == 0.0);
    }
    if args.result.is_floating() {
        let dividends = args.doubles(0)?;
        failing = &failing
            & &BooleanBuffer::collect_bool(args.rows, |row| !dividends.get(row).is_some_and(f64::is_nan));
    }
    if failing.count_set_bits() > 0 { Err(Error::of(Code::DivisionByZero)) } else { Ok(()) }
}

type Vectorized = fn(&[i64], &[i64]) -> Option<Vec<i64>>;
type Kernel = fn(&dyn Datum, &dyn Datum) -> Result<ArrayRef, ArrowError>;

/// BIGINT operands try `vectorized` first. Operands of one type use `kernel`, and BIGINT UNSIGNED beside a signed
/// integer uses `wide`.
fn apply(
    args: &Arguments<'_>,
    vectorized: Vectorized,
    kernel: Kernel,
    wide: fn(i128, i128) -> Option<i128>,
) -> Result<ArrayRef> {
    let (left, right) = (args.operand(0)?, args.operand(1)?);
    let bigints = left.array.as_primitive_opt::<Int64Type>().zip(right.array.as_primitive_opt::<Int64Type>());
    if let Some(results) = bigints.and_then(|(left, right)| vectorized(left.values(), right.values())) {
        return args.finish(results);
    }
    if left.data_type() == right.data_type() {
        return kernel(left, right).map_err(|error| failure(args, &error));
    }
    // The default type of this array has 28 digits before the point and 10 after it.
    let (left, right) = (args.primitive::<Decimal128Type>(0)?, args.primitive::<Decimal128Type>(1)?);
    let one = 10_i128.pow(arrow::datatypes::DECIMAL_DEFAULT_SCALE.unsigned_abs().into());
    args.map::<UInt64Type>(|row| {
        let result = wide(left.get(row)? / one, right.get(row)? / one);
        Some(result.and_then(|result| u64::try_from(result).ok()).ok_or_else(|| overflow(args.result)))
    })
}

fn failure(args: &Arguments<'_>, error: &ArrowError) -> Error {
    match error {
        ArrowError::DivideByZero => Error::of(Code::DivisionByZero),
        ArrowError::ArithmeticOverflow(_) => overflow(args.result),
        other => Error::internal(other),
    }
}

fn overflow(data_type: &Arrow) -> Error {
    let name = match data_type {
        Arrow::Int64 => "BIGINT",
        Arrow::UInt64 => "BIGINT UNSIGNED",
        Arrow::Decimal128(..) => "DECIMAL",
        _ => "integer",
    };
    Error::text(Code::ValueOutOfRange, format!("{name} out of range"))
        .hint("cast an operand to a wider type, such as DOUBLE PRECISION")
}

/// Converts an aggregate that was computed in a wider type to the type of the second argument.
fn narrow(args: &Arguments<'_>) -> Result<ArrayRef> {
    let strict = CastOptions { safe: false, ..CastOptions::default() };
    cast_with_options(args.array(0)?, args.result, &strict).map_err(|_| overflow(args.result))
}

/// The operands are BIGINT or BIGINT UNSIGNED. DataFusion would simplify `a # a` to 0, also for NULL.
fn xor(args: &Arguments<'_>) -> Result<ArrayRef> {
    let words = |index| relabel(args.array(index)?, &Arrow::Int64).map_err(Error::internal);
    let (left, right) = (words(0)?, words(1)?);
    let [left, right] = [&left, &right].map(|operand| operand.as_primitive::<Int64Type>().values());
    args.finish(zip_map(left, right, |left: i64, right: i64| left ^ right))
}

/// A whole number as an integer, if it fits.
#[expect(clippy::cast_possible_truncation, reason = "the range is checked")]
pub(super) fn whole(value: f64) -> Option<i64> {
    (value.abs() < i64::MAX as f64).then_some(value as i64)
}
