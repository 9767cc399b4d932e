//! Linear interpolation for the gaps of one column.
//!
//! A neighbour from outside the range may lie after the start of the first bucket, so the line also extrapolates.

use std::sync::Arc;

use arrow::array::{
    Array as _, ArrayRef, ArrowPrimitiveType, AsArray as _, Decimal128Array, Float64Array, Int64Array,
    PrimitiveArray,
};
use arrow::compute::{CastOptions, cast_with_options};
use arrow::datatypes::{Decimal128Type, Float64Type, Int64Type, i256};
use arrow_schema::DataType;
use datafusion::common::{Result as DfResult, internal_err};

use super::slots::Slot;
use crate::function::decimal::wide::divide_rounded;

/// A time and a value.
type Sample<T> = (i64, T);

/// The values for `slots`. `columns` begin with those of [`super::GapValue::Linear`], and `times` are the buckets of
/// their rows. Integers and decimals are rounded half away from zero.
pub(super) fn interpolate(columns: &[ArrayRef], times: &Int64Array, slots: &[Slot]) -> DfResult<ArrayRef> {
    let Some(kind) = columns.first().map(|own| own.data_type()) else {
        return internal_err!("a value expected");
    };
    let values: ArrayRef = if kind.is_floating() {
        let values = along::<Float64Type>(columns, &DataType::Float64, times, slots, float)?;
        Arc::new(Float64Array::from(values))
    } else {
        let wide = if let DataType::Decimal128(_, scale) = kind { *scale } else { 0 };
        let wide = DataType::Decimal128(38, wide);
        let values = along::<Decimal128Type>(columns, &wide, times, slots, exact)?;
        Arc::new(Decimal128Array::from(values).with_data_type(wide))
    };
    strict_cast(&values, kind)
}

fn strict_cast(values: &ArrayRef, to: &DataType) -> DfResult<ArrayRef> {
    Ok(cast_with_options(values, to, &CastOptions { safe: false, ..CastOptions::default() })?)
}

/// The value at a time on the line through two samples, whose times differ.
type Line<T> = fn(Sample<T>, Sample<T>, i64) -> Option<T>;

fn along<T: ArrowPrimitiveType>(
    columns: &[ArrayRef],
    wide: &DataType,
    times: &Int64Array,
    slots: &[Slot],
    line: Line<T::Native>,
) -> DfResult<Vec<Option<T::Native>>> {
    let [own, first_time, first, last_time, last, ..] = columns else {
        return internal_err!("a value and its neighbours expected");
    };
    let values = |column| strict_cast(column, wide).map(|values| values.as_primitive::<T>().clone());
    let ticks =
        |column| strict_cast(column, &DataType::Int64).map(|ticks| ticks.as_primitive::<Int64Type>().clone());
    let own = (times.clone(), values(own)?);
    let (first, last) = ((ticks(first_time)?, values(first)?), (ticks(last_time)?, values(last)?));
    let sample = |(times, values): &(Int64Array, PrimitiveArray<T>), row: usize| {
        (times.is_valid(row) && values.is_valid(row)).then(|| (times.value(row), values.value(row)))
    };
    let value = |slot: &Slot| {
        let Some(gap) = slot.gap else { return sample(&own, slot.row).map(|(_, value)| value) };
        let from = gap.before.map_or_else(|| sample(&first, slot.row), |row| sample(&own, row))?;
        let to = gap.after.map_or_else(|| sample(&last, slot.row), |row| sample(&own, row))?;
        if from.0 == to.0 { None } else { line(from, to, slot.time) }
    };
    Ok(slots.iter().map(value).collect())
}

/// The weights of both samples at `time`, and their sum.
fn weights(from: i64, to: i64, time: i64) -> [i128; 3] {
    let [from, to, time] = [from, to, time].map(i128::from);
    [to - time, time - from, to - from]
}

fn float(from: Sample<f64>, to: Sample<f64>, time: i64) -> Option<f64> {
    let [of_from, of_to, span] = weights(from.0, to.0, time).map(|weight| weight as f64);
    let value = (from.1 * of_from + to.1 * of_to) / span;
    Some(match value {
        // Rounding would make a flat line uneven.
        _ if from.1 == to.1 => from.1,
        _ if value.is_finite() => value,
        _ => from.1 * (of_from / span) + to.1 * (of_to / span),
    })
}

fn exact(from: Sample<i128>, to: Sample<i128>, time: i64) -> Option<i128> {
    let [of_from, of_to, span] = weights(from.0, to.0, time).map(i256::from_i128);
    let weighted = i256::from_i128(from.1) * of_from + i256::from_i128(to.1) * of_to;
    divide_rounded(weighted, span)?.to_i128()
}
