//! Functions of DOUBLE with the bit-exact results of the C library, but without a call for each row.

use std::hint::black_box;

use arrow::array::Float64Array;
use arrow::buffer::{BooleanBuffer, NullBuffer};

use super::bits::{any, pack};
use super::zip_map;

/// 2^52. All larger values are whole, so adding it rounds a smaller one to an integer.
const WHOLE_FROM: f64 = 4_503_599_627_370_496.0;

/// `f64::round_ties_even`. Baseline x86-64 has no rounding instruction.
#[inline]
pub(crate) fn round_ties_even(value: f64) -> f64 {
    let size = value.abs();
    let magic = if size < WHOLE_FROM { WHOLE_FROM } else { 0.0 };
    (size + magic - magic).copysign(value)
}

#[inline]
pub(crate) fn floor(value: f64) -> f64 {
    let nearest = round_ties_even(value);
    nearest - if nearest > value { 1.0 } else { 0.0 }
}

#[inline]
pub(crate) fn ceil(value: f64) -> f64 {
    -floor(-value)
}

#[inline]
pub(crate) fn trunc(value: f64) -> f64 {
    floor(value.abs()).copysign(value)
}

/// Rounds half away from zero.
#[inline]
pub(crate) fn round(value: f64) -> f64 {
    floor(value.abs() + 0.5_f64.next_down()).copysign(value)
}

/// `%` of each pair. A slice of one value is a constant.
pub(crate) fn remainders(dividends: &[f64], divisors: &[f64]) -> Vec<f64> {
    let is_small = |value: f64| value.abs() < WHOLE_FROM;
    if any(dividends, |value| !is_small(value))
        || any(divisors, |value| !is_small(value) | (round_ties_even(value) != value))
    {
        return zip_map(dividends, divisors, |dividend, divisor| dividend % divisor);
    }
    // The product is a whole number below 2^53, so it and the differences are exact.
    zip_map(dividends, divisors, |dividend, divisor| {
        let (size, divisor) = (dividend.abs(), divisor.abs());
        let rest = size - floor(size / divisor) * divisor;
        (rest + if rest < 0.0 { divisor } else { 0.0 }).copysign(dividend)
    })
}

/// `powf` of each pair. A slice of one value is a constant.
///
/// `powf` errs by less than 0.52 ULP for moderate values. So it returns the correctly rounded square, cube or root
/// unless the exact one is almost halfway between two floats, and only those rows need the call.
pub(crate) fn powers(bases: &[f64], exponents: &[f64]) -> Vec<f64> {
    let (exponent, mut results) = match *exponents {
        [2.0] => (2.0, certain(bases, |base| exact_product(base, base))),
        [3.0] => (3.0, certain(bases, cube)),
        [0.5] => (0.5, certain(bases, root)),
        _ => return zip_map(bases, exponents, f64::powf),
    };
    // The compiler would replace a call with a known exponent by a product.
    let exponent = black_box(exponent);
    for row in pack(&results, f64::is_nan).set_indices() {
        results[row] = bases[row].powf(exponent);
    }
    results
}

/// `estimate` returns a result and its error. NaN marks the results that `powf` might round differently.
#[inline]
fn certain(bases: &[f64], estimate: impl Fn(f64) -> (f64, f64)) -> Vec<f64> {
    /// Accepts errors up to 0.475 ULP.
    const MARGIN: f64 = 0.5 / 0.475;
    let result = |base: f64| {
        let (result, error) = estimate(base);
        let is_moderate = (base.abs() > 1e-20) & (base.abs() < 1e20);
        let uncertain = if base.to_bits() == 0 { 0.0 } else { f64::NAN };
        if is_moderate & (result + error * MARGIN == result) { result } else { uncertain }
    };
    bases.iter().map(|base| result(*base)).collect()
}

/// The rounded product and its rounding error (Dekker, 1971).
#[inline]
fn exact_product(a: f64, b: f64) -> (f64, f64) {
    let halves = |value: f64| {
        let scaled = value * 134_217_729.0;
        let high = scaled - (scaled - value);
        (high, value - high)
    };
    let ((a_high, a_low), (b_high, b_low), product) = (halves(a), halves(b), a * b);
    (product, a_high * b_high - product + a_high * b_low + a_low * b_high + a_low * b_low)
}

#[inline]
fn cube(base: f64) -> (f64, f64) {
    let (square, square_error) = exact_product(base, base);
    let (product, error) = exact_product(square, base);
    let error = error + square_error * base;
    let result = product + error;
    (result, product - result + error)
}

#[inline]
fn root(base: f64) -> (f64, f64) {
    let root = base.sqrt();
    let (square, error) = exact_product(root, root);
    (root, (base - square - error) / (2.0 * root))
}

/// The rows that hold NaN or an infinity. `None` if there are none.
pub(crate) fn not_finite(values: &[f64]) -> Option<BooleanBuffer> {
    let test = |value: f64| (value * 0.0).is_nan();
    any(values, test).then(|| pack(values, test))
}

/// An array in which the `rejected` rows are NULL too. Their values become 0, because NaN slows later comparisons.
pub(crate) fn rejecting(
    mut values: Vec<f64>,
    nulls: Option<NullBuffer>,
    rejected: Option<BooleanBuffer>,
) -> Float64Array {
    let Some(rejected) = rejected else { return Float64Array::new(values.into(), nulls) };
    for row in rejected.set_indices() {
        values[row] = 0.0;
    }
    Float64Array::new(values.into(), NullBuffer::union(nulls.as_ref(), Some(&NullBuffer::new(!&rejected))))
}
