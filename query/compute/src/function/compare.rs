//! Comparisons between values of different types, and the dialect's two-valued logic.

use arrow_schema::DataType as Arrow;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, Operator, lit};
use model::{Code, DataType, Error, Precision, Result, Zone};

use super::cast::{self, rescaled, ticks};
use super::coerce::{finer, to_double};
use super::{decimal, json, long_integers};
use crate::expr::{Ty, Typed, binary};

/// A comparison that is NULL if an operand is. Wrap it in [`null_as_false`] unless NULL is treated as false.
pub fn compare(left: Typed, op: Operator, right: Typed, zone: Zone) -> Result<Expr> {
    if matches!(op, Operator::Eq | Operator::NotEq) {
        long_integers::check_equality(&left, &right)?;
    }
    // Equal members have the same type, and a join needs a plain equality.
    let guard = json::same_type(&left, &right).filter(|_| op != Operator::Eq);
    Ok(match unify(left, right, zone)? {
        None => lit(false),
        Some((left, right)) => {
            let known = left.constant().is_some() && right.constant().is_some();
            let expr = guard.into_iter().fold(binary(left.expr, op, right.expr), Expr::and);
            if known { fold_bool(expr)? } else { expr }
        }
    })
}

/// Makes NULL false.
pub fn null_as_false(expr: Expr) -> Expr {
    match expr {
        Expr::Literal(ScalarValue::Boolean(Some(_)), _)
        | Expr::IsNull(_)
        | Expr::IsNotNull(_)
        | Expr::IsTrue(_) => expr,
        Expr::Literal(ScalarValue::Boolean(None), _) => lit(false),
        expr => Expr::IsTrue(Box::new(expr)),
    }
}

fn fold_bool(expr: Expr) -> Result<Expr> {
    Ok(match Typed::bool(expr).folded()?.expr {
        Expr::Literal(ScalarValue::Boolean(None), _) => lit(false),
        expr => expr,
    })
}

/// A value in boolean position: a number other than 0 is true.
pub fn to_condition(value: Typed) -> Result<Expr> {
    Ok(match value.ty.data {
        None => lit(false),
        Some(DataType::Bool) => value.expr,
        Some(_) => {
            let number = to_double(value)?;
            let known = number.constant().is_some();
            let expr = binary(number.expr, Operator::NotEq, lit(0.0_f64));
            if known { fold_bool(expr)? } else { expr }
        }
    })
}

/// Brings two operands of a comparison to one type. `None` where one of them is the literal NULL: every comparison is
/// false then.
pub fn unify(left: Typed, right: Typed, zone: Zone) -> Result<Option<(Typed, Typed)>> {
    if left.ty.is_null() || right.ty.is_null() {
        return Ok(None);
    }
    if let Some((left, right)) = json::unify(&left, &right)? {
        return match left.ty.is_numeric() {
            true => Ok(Some((to_double(left)?, to_double(right)?))),
            false => Ok(Some((left, right))),
        };
    }
    if left.ty.is_binary() || right.ty.is_binary() {
        return unify_binary(left, right).map(Some);
    }
    if left.ty.is_timestamp() || right.ty.is_timestamp() {
        return unify_time(left, right, zone).map(Some);
    }
    if left.ty.is_string() && right.ty.is_string() {
        return Ok(Some((left, right)));
    }
    // `'true'` and `'false'` have no number.
    if [&left, &right].iter().all(|value| value.ty.is_bool() || value.ty.is_string()) {
        let to_bool = |value| cast::cast(value, Ty::plain(DataType::Bool), zone);
        return Ok(Some((to_bool(left)?, to_bool(right)?)));
    }
    if let Some(exact) = decimal::compare::unify(&left, &right)? {
        return Ok(Some(exact));
    }
    if let Some(constant) = as_float(&right, &left) {
        return Ok(Some((left, constant)));
    }
    if let Some(constant) = as_float(&left, &right) {
        return Ok(Some((constant, right)));
    }
    if let Some(exact) = long_integers::unify(&left, &right) {
        return Ok(Some(exact));
    }
    if let Some((right, left)) = long_integers::unify(&right, &left) {
        return Ok(Some((left, right)));
    }
    if left.ty.is_string() || right.ty.is_string() || left.ty.is_float() || right.ty.is_float() {
        return Ok(Some((to_double(left)?, to_double(right)?)));
    }
    unify_integers(left, right).map(Some)
}

/// VARBINARY, BLOB and GEOMETRY compare with each other, byte by byte, and with text constants, read as INSERT reads them.
fn unify_binary(left: Typed, right: Typed) -> Result<(Typed, Typed)> {
    let as_bytes = |value: Typed, beside: Ty| -> Result<Typed> {
        match (value.ty.is_binary(), value.text()) {
            (true, _) => Ok(value),
            (false, Some(_)) => cast::to_binary(value, beside),
            (false, None) => Err(Error::not_supported("comparing VARBINARY or GEOMETRY with other types")),
        }
    };
    let (left_ty, right_ty) = (left.ty, right.ty);
    Ok((as_bytes(left, right_ty)?, as_bytes(right, left_ty)?))
}

/// Converts a constant that is compared with a FLOAT column to FLOAT, so that a stored 0.1 equals `0.1`.
fn as_float(constant: &Typed, beside: &Typed) -> Option<Typed> {
    let float = beside.ty.data == Some(DataType::Float) && beside.constant().is_none();
    if !float || !constant.ty.is_numeric() {
        return None;
    }
    let value = constant.constant()?.cast_to(&Arrow::Float32).ok()?;
    Some(Typed::literal(value, Ty::plain(DataType::Float)))
}

fn unify_integers(left: Typed, right: Typed) -> Result<(Typed, Typed)> {
    if left.ty.data == right.ty.data {
        return Ok((left, right));
    }
    // A constant that fits takes the column's type, so that the comparison can be pushed to the source as it stands.
    if let Some(value) = narrowed(&right, left.ty) {
        return Ok((left, value));
    }
    if let Some(value) = narrowed(&left, right.ty) {
        return Ok((value, right));
    }
    let wide = left.ty.data == Some(DataType::UBigInt) || right.ty.data == Some(DataType::UBigInt);
    if wide {
        // No integer type holds both BIGINT and BIGINT UNSIGNED.
        let decimal = |t: Typed| -> Result<Typed> {
            let t = if t.ty.is_bool() { t.arrow_cast(DataType::BigInt)? } else { t };
            Ok(Typed {
                expr: datafusion::logical_expr::cast(t.expr, Arrow::Decimal128(20, 0)),
                ..Typed::null()
            })
        };
        return Ok((decimal(left)?, decimal(right)?));
    }
    Ok((left.arrow_cast(DataType::BigInt)?, right.arrow_cast(DataType::BigInt)?))
}

fn narrowed(value: &Typed, to: Ty) -> Option<Typed> {
    if !to.is_integer() || !value.ty.is_integer() {
        return None;
    }
    let constant = value.constant().filter(|v| !v.is_null())?;
    let narrow = constant.cast_to(&to.arrow()).ok().filter(|v| !v.is_null())?;
    Some(Typed::literal(narrow, to))
}

fn unify_time(left: Typed, right: Typed, zone: Zone) -> Result<(Typed, Typed)> {
    if left.ty.is_timestamp() && right.ty.is_timestamp() {
        let precision = finer(left.ty.precision, right.ty.precision);
        return Ok((rescaled(left, precision)?, rescaled(right, precision)?));
    }
    if right.ty.is_timestamp() {
        let (right, left) = unify_time(right, left, zone)?;
        return Ok((left, right));
    }
    let precision = left.ty.precision;
    if right.ty.is_string() {
        let time = match right.constant() {
            Some(_) => time_constant(&right, precision, zone)?,
            None => cast::cast(right, Ty::of(DataType::Timestamp, precision), zone)?,
        };
        return Ok((left, time));
    }
    if let Some(ticks) = right.integer() {
        return Ok((left, Typed::timestamp(Some(ticks), precision)));
    }
    if right.ty.is_decimal()
        && let Some(exact) = decimal::compare::unify(&ticks(left.clone())?, &right)?
    {
        return Ok(exact);
    }
    if right.ty.is_integer() || right.ty.is_bool() {
        return unify_integers(ticks(left)?, right);
    }
    Ok((to_double(left)?, to_double(right)?))
}

/// Parses a text constant that is compared with a TIMESTAMP. Unlike in CAST, invalid text is an error.
fn time_constant(value: &Typed, precision: Precision, zone: Zone) -> Result<Typed> {
    let Some(text) = value.text() else { return Ok(Typed::timestamp(None, precision)) };
    let ticks = model::parse_timestamp(text, precision, zone).ok_or_else(|| {
        let how = Code::InvalidTimestamp.help();
        Error::of(Code::InvalidTimestamp).hint(format!("'{text}' is compared with a time: {how}"))
    })?;
    Ok(Typed::timestamp(Some(ticks), precision))
}
