//! SUM and AVG.
//!
//! DataFusion's integer sum wraps on overflow, so 64-bit integers are summed as decimals and converted back with a
//! range check. Narrower integers need 2^32 rows to overflow and are summed directly.

use std::sync::Arc;

use arrow::array::{ArrowPrimitiveType, PrimitiveArray};
use arrow::datatypes::{Decimal128Type, Int64Type, UInt64Type};
use arrow_schema::DataType as Arrow;
use datafusion::functions_aggregate::{average, expr_fn as df, sum};
use datafusion::logical_expr::{Expr, Operator, cast};
use model::{Code, DataType, Error, Result};

use super::call::{Aggregation, Call};
use super::coerce::to_double;
use super::decimal::{arithmetic, types::Digits};
use super::kernel::{Args, Kernel, Output};
use super::registry::Registry;
use crate::error::to_datafusion;
use crate::expr::{Ty, Typed, binary};

/// Holds every 64-bit integer. DataFusion gives its sum ten more digits.
pub(super) const WIDE: Arrow = Arrow::Decimal128(20, 0);

pub(super) const NARROW_SUM: Kernel = Kernel::new("narrow_sum", |(), args| match args.result {
    Arrow::UInt64 => narrow::<UInt64Type>(args, "BIGINT UNSIGNED"),
    _ => narrow::<Int64Type>(args, "BIGINT"),
});

pub(super) fn register(registry: &mut Registry) {
    registry.aggregate("sum", 1..=1, bind_sum);
    registry.aggregate("avg", 1..=1, bind_avg);
    registry.builtin_udaf(sum::sum_udaf);
    registry.builtin_udaf(average::avg_udaf);
    registry.kernel(NARROW_SUM);
}

fn bind_sum(call: &Call<'_>, aggregation: &mut Aggregation<'_>) -> Result<Typed> {
    let value = call.number(0)?;
    if let Some(digits) = Digits::of_decimal(value.ty) {
        return Ok(arithmetic::sum(&value.expr, digits, aggregation));
    }
    let (sum, ty) = (aggregation.add(sum_call(value)?), Ty::plain(sum_type(value.ty)));
    Ok(if is_wide(value.ty) { NARROW_SUM.call((), ty, vec![sum]) } else { Typed::new(sum, ty) })
}

fn bind_avg(call: &Call<'_>, aggregation: &mut Aggregation<'_>) -> Result<Typed> {
    let value = call.number(0)?;
    if let Some(digits) = Digits::of_decimal(value.ty) {
        return Ok(arithmetic::average(&value.expr, digits, aggregation));
    }
    if !value.ty.is_integer() {
        return Ok(Typed::double(aggregation.add(df::avg(to_double(value.clone())?.expr))));
    }
    let sum = cast(aggregation.add(sum_call(value)?), Arrow::Float64);
    let count = cast(aggregation.add(df::count(value.expr.clone())), Arrow::Float64);
    Ok(Typed::double(binary(sum, Operator::Divide, count)))
}

/// Whether `ty` is a 64-bit integer.
pub(super) fn is_wide(ty: Ty) -> bool {
    matches!(ty.data, Some(DataType::BigInt | DataType::UBigInt))
}

fn sum_type(ty: Ty) -> DataType {
    if ty.is_float() {
        DataType::Double
    } else if ty.is_unsigned() {
        DataType::UBigInt
    } else {
        DataType::BigInt
    }
}

fn sum_call(value: &Typed) -> Result<Expr> {
    let summand = value.clone().arrow_cast(sum_type(value.ty))?.expr;
    Ok(df::sum(if is_wide(value.ty) { cast(summand, WIDE) } else { summand }))
}

fn narrow<T>(args: &Args<'_>, name: &str) -> Output
where
    T: ArrowPrimitiveType,
    T::Native: TryFrom<i128>,
{
    let fits = |sum: i128| T::Native::try_from(sum).map_err(|_| to_datafusion(overflow(sum, name)));
    let narrowed: PrimitiveArray<T> = args.primitive::<Decimal128Type>(0)?.try_unary(fits)?;
    Ok(Arc::new(narrowed))
}

fn overflow(sum: i128, name: &str) -> Error {
    Error::text(Code::FunctionFailed, format!("sum does not fit {name}: sum={sum}"))
        .hint("use SUM(CAST(column AS DOUBLE)) for a wider range")
}
