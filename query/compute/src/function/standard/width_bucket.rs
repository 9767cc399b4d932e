//! `width_bucket`: the bar of a histogram that a value belongs to.

use arrow::array::{Array as _, ArrayRef};
use arrow::datatypes::Int64Type;
use model::Result;

use super::arguments::Arguments;
use super::arithmetic::whole;
use super::definition::Param::{Double, Exact, Integer};
use super::definition::{Definition, Returns, greatest_scale};

pub(super) const FUNCTIONS: &[Definition] = &[
    Definition::new("width_bucket", &[Exact, Exact, Exact, Integer], Returns::Integer, of_decimals),
    Definition::new("width_bucket", &[Double, Double, Double, Integer], Returns::Integer, of_doubles),
];

/// Exact, so that 0.3 is at the start of the fourth of ten buckets from 0 to 1.
fn of_decimals(args: &Arguments<'_>) -> Result<ArrayRef> {
    let scale = greatest_scale(args.values.iter().map(|operand| operand.array.data_type()));
    let (values, firsts, lasts) =
        (args.decimals(0, scale)?, args.decimals(1, scale)?, args.decimals(2, scale)?);
    let counts = args.integers(3)?;
    args.map::<Int64Type>(|row| {
        let (value, first, last, count) =
            (values.get(row)?, firsts.get(row)?, lasts.get(row)?, counts.get(row)?);
        let index = || {
            let scaled = value.checked_sub(first)?.checked_mul(count.into())?;
            i64::try_from(scaled.checked_div(last.checked_sub(first)?)?).ok()
        };
        Some(bucket(args, [value, first, last], count, index))
    })
}

fn of_doubles(args: &Arguments<'_>) -> Result<ArrayRef> {
    let (values, firsts, lasts, counts) =
        (args.doubles(0)?, args.doubles(1)?, args.doubles(2)?, args.integers(3)?);
    args.map::<Int64Type>(|row| {
        let (value, first, last, count) =
            (values.get(row)?, firsts.get(row)?, lasts.get(row)?, counts.get(row)?);
        if value.is_nan() || !first.is_finite() || !last.is_finite() {
            let error = args.invalid("the value must not be NaN, and the bounds must be finite");
            return Some(Err(error.hint("exclude such values with WHERE, CASE or NULLIF")));
        }
        Some(bucket(args, [value, first, last], count, || {
            whole(count as f64 * (value - first) / (last - first))
        }))
    })
}

/// `index` is called for a value between the bounds, and counts from 0.
fn bucket<T: PartialOrd>(
    args: &Arguments<'_>,
    [value, first, last]: [T; 3],
    count: i64,
    index: impl FnOnce() -> Option<i64>,
) -> Result<i64> {
    if count < 1 || first == last {
        return Err(args.invalid("the bounds must differ, and the count must be at least 1"));
    }
    let (is_before, is_after) =
        if first < last { (value < first, value >= last) } else { (value > first, value <= last) };
    let number = match (is_before, is_after) {
        (true, _) => Some(0),
        (_, true) => count.checked_add(1),
        // Rounding can reach the last bound.
        _ => index().map(|index| index.min(count - 1) + 1),
    };
    number.ok_or_else(|| args.out_of_range("bucket"))
}
