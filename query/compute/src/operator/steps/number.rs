//! The arithmetic of readings, which are floats or exact numbers.

use arrow::datatypes::i256;

use crate::function::counter::Reading;

/// An exact result that overflows has more digits than any decimal.
pub(super) trait Number: Copy + Default + PartialOrd {
    fn of(reading: Reading) -> Self;

    fn at(self, ticks: i64) -> Reading;

    fn plus(self, other: Self) -> Self;

    fn minus(self, other: Self) -> Self;

    /// An exact number stays unscaled.
    fn to_float(self) -> f64;

    fn tenfold(self) -> Self;

    /// Whether `self` in `ticks` is at most as fast as `other` in `other_ticks`.
    fn is_no_faster(self, ticks: u64, other: Self, other_ticks: u64) -> bool;

    fn distance(self, other: Self) -> Self {
        if self < other { other.minus(self) } else { self.minus(other) }
    }
}

impl Number for f64 {
    fn of(reading: Reading) -> Self {
        reading.float
    }

    fn at(self, ticks: i64) -> Reading {
        Reading { ticks, float: self, exact: 0 }
    }

    fn plus(self, other: Self) -> Self {
        self + other
    }

    fn minus(self, other: Self) -> Self {
        self - other
    }

    fn to_float(self) -> f64 {
        self
    }

    fn tenfold(self) -> Self {
        self * 10.0
    }

    fn is_no_faster(self, ticks: u64, other: Self, other_ticks: u64) -> bool {
        self * other_ticks as f64 <= other * ticks as f64
    }
}

impl Number for i128 {
    fn of(reading: Reading) -> Self {
        reading.exact
    }

    fn at(self, ticks: i64) -> Reading {
        Reading { ticks, float: 0.0, exact: self }
    }

    fn plus(self, other: Self) -> Self {
        self.saturating_add(other)
    }

    fn minus(self, other: Self) -> Self {
        self.saturating_sub(other)
    }

    fn to_float(self) -> f64 {
        self as f64
    }

    fn tenfold(self) -> Self {
        self.saturating_mul(10)
    }

    fn is_no_faster(self, ticks: u64, other: Self, other_ticks: u64) -> bool {
        let product =
            |amount: Self, ticks: u64| i256::from_i128(amount).wrapping_mul(i256::from_i128(ticks.into()));
        product(self, other_ticks) <= product(other, ticks)
    }
}
