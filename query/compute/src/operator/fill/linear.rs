//! Linear interpolation between two arrays.

use std::sync::Arc;

use arrow::array::{Array as _, ArrayRef, AsArray as _, Decimal128Array, Float64Array};
use arrow::buffer::NullBuffer;
use arrow::compute::cast;
use arrow::datatypes::{Decimal128Type, Float64Type, i256};
use arrow_schema::DataType;
use datafusion::common::Result as DfResult;

use crate::function::decimal::wide::divide_rounded;

/// The position of a point between two samples: `part` of `span` ticks.
#[derive(Clone, Copy)]
pub(super) struct Share {
    pub(super) part: u64,
    pub(super) span: u64,
}

impl Share {
    /// At the first sample.
    pub(super) const START: Self = Self { part: 0, span: 1 };
}

/// The values between `from` and `to`, in the same numeric type. Integers are truncated toward zero, and decimals are
/// rounded to their scale.
pub(super) fn interpolate(from: &ArrayRef, to: &ArrayRef, shares: &[Share]) -> DfResult<ArrayRef> {
    let kind = from.data_type();
    let wide = match kind {
        DataType::Decimal128(..) => kind.clone(),
        _ if kind.is_integer() => DataType::Decimal128(20, 0),
        _ => DataType::Float64,
    };
    let (from, to) = (cast(from, &wide)?, cast(to, &wide)?);
    let values: ArrayRef = if wide == DataType::Float64 {
        let ends = from.as_primitive::<Float64Type>().values().iter();
        let ends = ends.zip(to.as_primitive::<Float64Type>().values().iter());
        let values: Vec<f64> = ends.zip(shares).map(|((a, b), share)| float(*a, *b, *share)).collect();
        Arc::new(Float64Array::try_new(values.into(), NullBuffer::union(from.nulls(), to.nulls()))?)
    } else {
        let ends = from.as_primitive::<Decimal128Type>().iter().zip(to.as_primitive::<Decimal128Type>());
        let values = ends.zip(shares).map(|((a, b), share)| exact(a?, b?, *share, kind.is_integer()));
        Arc::new(values.collect::<Decimal128Array>().with_data_type(wide))
    };
    Ok(cast(&values, kind)?)
}

#[expect(clippy::cast_precision_loss, reason = "a share of a span needs no exact ticks")]
fn float(from: f64, to: f64, Share { part, span }: Share) -> f64 {
    if part == 0 {
        return from;
    }
    let share = part as f64 / span as f64;
    let rise = to - from;
    if rise.is_finite() { from + rise * share } else { from * (1.0 - share) + to * share }
}

fn exact(from: i128, to: i128, Share { part, span }: Share, truncates: bool) -> Option<i128> {
    if part == 0 {
        return Some(from);
    }
    let [from, to, part, span] = [from, to, part.into(), span.into()].map(i256::from_i128);
    let weighted = from * (span - part) + to * part;
    if truncates { weighted.checked_div(span) } else { divide_rounded(weighted, span) }?.to_i128()
}
