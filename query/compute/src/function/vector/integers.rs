//! Arithmetic on BIGINT. Each function declines if any slot overflows, even that of a NULL.
//!
//! A slice of one value is a constant.

use super::zip_map;

pub(crate) fn sums(left: &[i64], right: &[i64]) -> Option<Vec<i64>> {
    checked(left, right, |a, b| {
        let sum = a.wrapping_add(b);
        (sum, (a ^ sum) & (b ^ sum))
    })
}

pub(crate) fn differences(left: &[i64], right: &[i64]) -> Option<Vec<i64>> {
    checked(left, right, |a, b| {
        let difference = a.wrapping_sub(b);
        (difference, (a ^ b) & (a ^ difference))
    })
}

pub(crate) fn products(left: &[i64], right: &[i64]) -> Option<Vec<i64>> {
    checked(left, right, |a, b| {
        let (product, overflows) = a.overflowing_mul(b);
        (product, -i64::from(overflows))
    })
}

/// `f` returns the result, and a number that is negative on overflow.
#[inline]
fn checked(left: &[i64], right: &[i64], f: impl Fn(i64, i64) -> (i64, i64)) -> Option<Vec<i64>> {
    let mut flags = 0;
    let results = zip_map(left, right, |a, b| {
        let (result, flag) = f(a, b);
        flags |= flag;
        result
    });
    (flags >= 0).then_some(results)
}

/// Rounds toward zero. Declines unless the divisor is a positive constant.
pub(crate) fn quotients(left: &[i64], right: &[i64]) -> Option<Vec<i64>> {
    divided(left, right, |(quotient, _)| quotient)
}

/// Has the sign of the dividend. Declines unless the divisor is a positive constant.
pub(crate) fn remainders(left: &[i64], right: &[i64]) -> Option<Vec<i64>> {
    divided(left, right, |(_, remainder)| remainder)
}

#[inline]
fn divided(left: &[i64], right: &[i64], part: impl Fn((u64, u64)) -> u64) -> Option<Vec<i64>> {
    let &[divisor] = right else { return None };
    let divisor = Divisor::new(divisor)?;
    let signed = |value: i64| {
        let size = part(divisor.div_rem(value.unsigned_abs())).cast_signed();
        if value < 0 { size.wrapping_neg() } else { size }
    };
    Some(left.iter().map(|value| signed(*value)).collect())
}

/// Divides by multiplying with a reciprocal.
#[derive(Clone, Copy)]
pub(crate) struct Divisor {
    value: u64,
    reciprocal: u64,
}

impl Divisor {
    /// `None` unless `value` is positive.
    pub(crate) fn new(value: i64) -> Option<Self> {
        let value = u64::try_from(value).ok()?;
        Some(Self { value, reciprocal: u64::MAX.checked_div(value)? })
    }

    /// The quotient and the remainder.
    #[inline]
    pub(crate) fn div_rem(self, dividend: u64) -> (u64, u64) {
        // Too small by at most one.
        let quotient = ((u128::from(dividend) * u128::from(self.reciprocal)) >> 64) as u64;
        let rest = dividend - quotient * self.value;
        (quotient + u64::from(rest >= self.value), rest.min(rest.wrapping_sub(self.value)))
    }
}
