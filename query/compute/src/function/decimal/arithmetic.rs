//! `+ - * / %`, SUM and AVG of DECIMAL values.

use arrow::datatypes::i256;
use datafusion::functions_aggregate::expr_fn as df;
use datafusion::logical_expr::{Expr, Operator, cast};
use model::{Code, DECIMAL_DIGITS_MAX, Error, Result};
use serde::{Deserialize, Serialize};

use super::convert::{checked_cast, to_decimal};
use super::types::Digits;
use super::wide::{ResultType, divide_rounded, rescaler, wide_type, widen};
use crate::error::to_datafusion;
use crate::expr::Typed;
use crate::function::call::Aggregation;
use crate::function::kernel::{Args, Kernel, Output};

/// The least scale of a result that has to be rounded.
const ROUNDED_SCALE_MIN: u8 = 6;
/// Up to this precision, a 128-bit sum of 2^64 values cannot wrap.
const NARROW_SUM_DIGITS_MAX: u8 = 18;

pub(super) const ARITHMETIC: Kernel<Operation> =
    Kernel::new("decimal_arithmetic", |op, args| evaluate(*op, args));

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum Operation {
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
}

/// `left op right` as a DECIMAL. `None` unless one operand is a DECIMAL and the other is exact too.
pub fn bind(left: &Typed, op: Operator, right: &Typed) -> Result<Option<Typed>> {
    let operation = match op {
        _ if !left.ty.is_decimal() && !right.ty.is_decimal() => return Ok(None),
        Operator::Plus => Operation::Add,
        Operator::Minus => Operation::Subtract,
        Operator::Multiply => Operation::Multiply,
        Operator::Divide => Operation::Divide,
        Operator::Modulo => Operation::Remainder,
        _ => return Ok(None),
    };
    let Some((l, r)) = operand_digits(left).zip(operand_digits(right)) else { return Ok(None) };
    let args = vec![to_decimal(left.clone(), l.ty())?.expr, to_decimal(right.clone(), r.ty())?.expr];
    ARITHMETIC.call(operation, result_digits(l, operation, r).ty(), args).folded().map(Some)
}

fn operand_digits(value: &Typed) -> Option<Digits> {
    match &value.digits {
        Some(integer) if !integer.contains(['.', 'e', 'E']) => {
            Some(Digits { whole: DECIMAL_DIGITS_MAX, scale: 0 })
        }
        _ => Digits::of(value.ty),
    }
}

fn result_digits(l: Digits, operation: Operation, r: Digits) -> Digits {
    let both = l.union(r);
    // Past 38 digits the scale gives way, but not below `kept`.
    let capped = |whole: u8, scale: u8, kept: u8| {
        let room = DECIMAL_DIGITS_MAX.saturating_sub(whole);
        Digits { whole, scale: scale.min(room.max(kept).max(ROUNDED_SCALE_MIN)) }
    };
    match operation {
        Operation::Add | Operation::Subtract => Digits { whole: both.whole + 1, ..both },
        Operation::Multiply => capped(l.whole + r.whole + 1, l.scale + r.scale, both.scale),
        Operation::Divide => {
            capped(l.whole + r.scale, ROUNDED_SCALE_MIN.max(l.scale + r.whole + r.scale + 1), l.scale)
        }
        Operation::Remainder => Digits { whole: l.whole.min(r.whole), ..both },
    }
}

pub(crate) fn sum(value: &Expr, digits: Digits, aggregation: &mut Aggregation<'_>) -> Typed {
    checked_cast(
        aggregation.add(sum_call(value, digits)),
        Digits { whole: DECIMAL_DIGITS_MAX, ..digits }.ty(),
    )
}

/// The scale leaves room for the argument's whole digits, so AVG cannot overflow.
pub(crate) fn average(value: &Expr, digits: Digits, aggregation: &mut Aggregation<'_>) -> Typed {
    let scale = digits.scale.max(ROUNDED_SCALE_MIN).min(DECIMAL_DIGITS_MAX.saturating_sub(digits.whole));
    let args = vec![aggregation.add(sum_call(value, digits)), aggregation.add(df::count(value.clone()))];
    ARITHMETIC.call(Operation::Divide, Digits { whole: DECIMAL_DIGITS_MAX, scale }.ty(), args)
}

fn sum_call(value: &Expr, digits: Digits) -> Expr {
    let is_narrow = digits.whole + digits.scale <= NARROW_SUM_DIGITS_MAX;
    df::sum(if is_narrow { value.clone() } else { cast(value.clone(), wide_type(digits.scale)) })
}

fn evaluate(operation: Operation, args: &Args<'_>) -> Output {
    let ((left, left_scale), (right, right_scale)) = (widen(args.array(0)?)?, widen(args.array(1)?)?);
    let result = ResultType::of(args)?;
    let pairs = || left.iter().zip(&right).map(|(a, b)| a.zip(b));
    if matches!(operation, Operation::Divide | Operation::Remainder)
        && pairs().flatten().any(|(_, b)| b == i256::ZERO)
    {
        return Err(to_datafusion(Error::of(Code::DivisionByZero)));
    }
    let aligned = |apply: fn(i256, i256) -> Option<i256>| {
        let (align_left, align_right) =
            (rescaler(left_scale, result.scale), rescaler(right_scale, result.scale));
        result.collect(pairs(), |(a, b)| apply(align_left(a)?, align_right(b)?))
    };
    match operation {
        Operation::Add => aligned(i256::checked_add),
        Operation::Subtract => aligned(i256::checked_sub),
        Operation::Remainder => aligned(i256::checked_rem),
        Operation::Multiply => {
            let rescale = rescaler(left_scale.saturating_add(right_scale), result.scale);
            result.collect(pairs(), |(a, b)| rescale(a.checked_mul(b)?))
        }
        Operation::Divide => {
            // If the dividend overflows 256 bits, the quotient has more than 38 digits.
            let rescale = rescaler(left_scale, result.scale.saturating_add(right_scale));
            result.collect(pairs(), |(a, b)| divide_rounded(rescale(a)?, b))
        }
    }
}
