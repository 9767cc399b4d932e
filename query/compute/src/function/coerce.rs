//! Implicit conversions of operands and function arguments.

use std::sync::Arc;

use arrow::array::Float64Array;
use arrow::datatypes::Int64Type;
use arrow_schema::DataType as Arrow;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{self, Expr, Operator, lit};
use model::{Code, DataType, Error, Precision, Result, Zone};

use super::kernel::Kernel;
use super::number_text::prefix_double;
use super::registry::Registry;
use super::{cast, decimal, json};
use crate::error::to_datafusion;
use crate::expr::{Ty, Typed, binary};

const TEXT_TO_DOUBLE: Kernel =
    Kernel::new("text_to_double", |(), args| args.map_strings::<Float64Array, _>(prefix_double));

const LOW_BITS: Kernel =
    Kernel::new("low_bits", |(), args| Ok(Arc::new(args.doubles(0)?.unary::<_, Int64Type>(low_bits))));

const CHECKED_BIGINT: Kernel = Kernel::new("checked_bigint", |(), args| {
    let array = args.array(0)?;
    let integers = args.cast_to_result(array)?;
    if integers.null_count() > array.null_count() {
        let error = Error::with(Code::OutOfRange, "an argument does not fit BIGINT");
        return Err(to_datafusion(error.hint("CAST it to the type that you mean, or filter the row out")));
    }
    Ok(integers)
});

pub(super) fn register(registry: &mut Registry) {
    registry.kernel(TEXT_TO_DOUBLE);
    registry.kernel(LOW_BITS);
    registry.kernel(CHECKED_BIGINT);
}

/// As DOUBLE: the type of arithmetic without a DECIMAL. Text gives the number that it begins with, or NULL.
pub fn to_double(value: Typed) -> Result<Typed> {
    let ty = Ty::plain(DataType::Double);
    match value.ty.data {
        None => Ok(Typed::literal(ScalarValue::Float64(None), ty)),
        Some(DataType::Json) if value.ty.json_member => Ok(json::to_double(value)),
        Some(DataType::Varchar(_) | DataType::NChar(_)) => {
            TEXT_TO_DOUBLE.call((), ty, vec![value.expr]).folded()
        }
        Some(DataType::Varbinary(_) | DataType::Geometry(_) | DataType::Blob | DataType::Json) => {
            Err(not_a_number())
        }
        Some(DataType::Timestamp | DataType::Bool) => {
            value.arrow_cast(DataType::BigInt)?.arrow_cast(DataType::Double)
        }
        Some(DataType::Decimal { .. }) => decimal::convert::to_double(value.expr).folded(),
        Some(_) => value.arrow_cast(DataType::Double),
    }
}

fn not_a_number() -> Error {
    Error::of(Code::InvalidOperation)
        .hint("use a numeric operand instead of VARBINARY, BLOB, GEOMETRY or JSON")
}

/// As BIGINT: the type of `&` and `|`.
pub fn to_bigint(value: Typed, zone: Zone) -> Result<Typed> {
    let ty = Ty::plain(DataType::BigInt);
    if value.ty.is_float() || value.ty.json_member {
        return LOW_BITS.call((), ty, vec![to_double(value)?.expr]).folded();
    }
    if value.ty.is_binary() || value.ty.is_json() {
        return Err(not_a_number());
    }
    if value.ty.data == Some(DataType::UBigInt) {
        return Typed::bigint(same_bits(value.expr)).folded();
    }
    cast::cast(value, ty, zone)
}

/// The BIGINT with the bits of a BIGINT UNSIGNED. Flipping the sign bit and subtracting its value evaluates the operand once.
fn same_bits(unsigned: Expr) -> Expr {
    const SIGN: u64 = 1 << 63;
    let flipped =
        logical_expr::cast(binary(unsigned, Operator::BitwiseXor, lit(SIGN)), Arrow::Decimal128(20, 0));
    let sign = lit(ScalarValue::Decimal128(Some(SIGN.into()), 20, 0));
    logical_expr::cast(binary(flipped, Operator::Minus, sign), Arrow::Int64)
}

/// The low 64 bits of the integer part. They are all zero from 2^117 on.
#[expect(clippy::cast_possible_truncation, reason = "the high bits are dropped on purpose")]
fn low_bits(value: f64) -> i64 {
    (value.clamp(-1e38, 1e38) as i128) as i64
}

/// A number as BIGINT, without its fraction. One that does not fit ends the query with `Code::OutOfRange`.
pub(crate) fn checked_bigint(value: Typed) -> Result<Typed> {
    if !value.ty.is_float() && !value.ty.is_decimal() && value.ty.data != Some(DataType::UBigInt) {
        return value.arrow_cast(DataType::BigInt);
    }
    CHECKED_BIGINT.call((), Ty::plain(DataType::BigInt), vec![value.expr]).folded()
}

/// The precision in which ticks of both are exact.
pub(crate) fn finer(a: Precision, b: Precision) -> Precision {
    if b.ns_per_tick() < a.ns_per_tick() { b } else { a }
}

/// The type that several values of one result column share: CASE, COALESCE, GREATEST.
pub(crate) fn common<'v>(values: impl Iterator<Item = &'v Typed> + Clone) -> Ty {
    let values = values.filter(|value| !value.ty.is_null());
    if let Some(ty) = decimal::types::common(values.clone()) {
        return ty;
    }
    // Integer constants are BIGINT, but the 0 in `IFNULL(u, 0)` must not make the result signed.
    if values.clone().any(|value| value.ty.data == Some(DataType::UBigInt))
        && values.clone().all(|value| value.ty.is_unsigned() || value.integer().is_some_and(|n| n >= 0))
    {
        return Ty::plain(DataType::UBigInt);
    }
    values.map(|value| value.ty).reduce(wider).unwrap_or(Ty::NULL)
}

/// `value` as the type that [`common`] chose. Unlike in CAST, an integer that does not fit is an error.
pub(crate) fn to_common(value: Typed, ty: Ty, zone: Zone) -> Result<Typed> {
    match (value.ty.data, ty.data) {
        (Some(DataType::UBigInt), Some(DataType::BigInt)) => checked_bigint(value),
        _ => cast::cast(value, ty, zone),
    }
}

/// The common type of `values`, and each of them converted to it.
pub(super) fn all_to_common(values: &[Typed], zone: Zone) -> Result<(Ty, Vec<Expr>)> {
    let ty = common(values.iter());
    let converted = values.iter().map(|value| Ok(to_common(value.clone(), ty, zone)?.expr));
    Ok((ty, converted.collect::<Result<_>>()?))
}

fn wider(a: Ty, b: Ty) -> Ty {
    use DataType::{BigInt, Double, NChar, UBigInt, Varbinary, Varchar};
    if a.data == b.data {
        return Ty { precision: finer(a.precision, b.precision), ..a };
    }
    match (a.data, b.data) {
        (Some(Varbinary(x)), Some(Varbinary(y) | Varchar(y))) | (Some(Varchar(x)), Some(Varbinary(y))) => {
            Ty::plain(Varbinary(x.max(y)))
        }
        _ if b.is_blob() => b,
        _ if a.is_binary() => a,
        _ if b.is_binary() => b,
        (Some(Varchar(x)), Some(Varchar(y))) => Ty::plain(Varchar(x.max(y))),
        (Some(NChar(x)), Some(NChar(y) | Varchar(y))) | (Some(Varchar(x)), Some(NChar(y))) => {
            Ty::plain(NChar(x.max(y)))
        }
        (Some(t), Some(Varchar(_) | NChar(_))) if !t.is_string() => Ty::plain(Varchar(64)).max_of(b),
        (Some(Varchar(_) | NChar(_)), Some(_)) => Ty::plain(Varchar(64)).max_of(a),
        _ if a.is_float() || b.is_float() => Ty::plain(Double),
        _ if a.is_timestamp() => a,
        _ if b.is_timestamp() => b,
        _ if a.is_unsigned() && b.is_unsigned() => Ty::plain(UBigInt),
        _ => Ty::plain(BigInt),
    }
}

impl Ty {
    fn max_of(self, other: Self) -> Self {
        match (self.data, other.data) {
            (Some(DataType::Varchar(a)), Some(DataType::Varchar(b))) => {
                Self::plain(DataType::Varchar(a.max(b)))
            }
            (_, Some(DataType::NChar(b))) => Self::plain(DataType::NChar(b.max(64))),
            _ => self,
        }
    }
}
