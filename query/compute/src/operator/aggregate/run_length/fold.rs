//! Folds each local group into one partial state. This is faster than a groups accumulator, which loads and stores
//! the state of a group for every row.

use std::ops::{BitOr, Neg};
use std::sync::Arc;

use arrow::array::{Array, ArrayData, ArrayRef, Float64Array, Int64Array, UInt64Array, make_array};
use arrow::buffer::Buffer;
use arrow::datatypes::ArrowNativeType;
use arrow_schema::DataType as Arrow;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;

use super::local_groups::Layout;
use super::moments::Dispersion;
use super::runs::{bit_width, natives};
use super::selection::{Selection, reduce_run};

/// An aggregate function that can be folded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Fold {
    Count,
    /// With the type of the sum.
    Sum(Arrow),
    Avg(Arrow),
    Min,
    Max,
    Variance,
}

impl Fold {
    /// `None` for a call that has to see rows.
    pub(super) fn of(call: &AggregateFunctionExpr) -> Option<Self> {
        if call.is_distinct() || !call.order_bys().is_empty() || call.expressions().len() != 1 {
            return None;
        }
        let fields = call.state_fields().ok()?;
        let types: Vec<&Arrow> = fields.iter().map(|field| field.data_type()).collect();
        let is_sum =
            |of: &Arrow| matches!(of, Arrow::Int64 | Arrow::UInt64 | Arrow::Float64 | Arrow::Decimal128(..));
        match (call.fun().name(), types.as_slice()) {
            ("count", [Arrow::Int64]) => Some(Self::Count),
            ("sum", [sum]) if is_sum(sum) => Some(Self::Sum((*sum).clone())),
            ("avg", [Arrow::UInt64, sum]) if is_sum(sum) => Some(Self::Avg((*sum).clone())),
            ("min", [value]) if bit_width(value).is_some() => Some(Self::Min),
            ("max", [value]) if bit_width(value).is_some() => Some(Self::Max),
            _ => Dispersion::of(call).map(|_| Self::Variance),
        }
    }

    /// The state of each local group, as DataFusion's accumulator has it. Only COUNT needs no `values`. `None` if the
    /// accumulator has to see the rows, because the result depends on their order.
    pub(super) fn states(&self, values: Option<&dyn Array>, rows: &Selection<'_>) -> Option<Vec<ArrayRef>> {
        Some(match self {
            Self::Count => {
                vec![Arc::new(Int64Array::from_iter_values(rows.counts().iter().map(|n| n.cast_signed())))]
            }
            Self::Sum(sum) => vec![sums(values?, sum, rows)?],
            Self::Avg(sum) => {
                vec![
                    Arc::new(UInt64Array::new(rows.counts().to_vec().into(), rows.nulls())),
                    sums(values?, sum, rows)?,
                ]
            }
            Self::Min => vec![extremes::<false>(values?, rows)?],
            Self::Max => vec![extremes::<true>(values?, rows)?],
            Self::Variance => moments(values?, rows)?,
        })
    }
}

/// Integers wrap as in DataFusion. The planner has chosen a type in which they do not.
fn sums(values: &dyn Array, sum: &Arrow, rows: &Selection<'_>) -> Option<ArrayRef> {
    fn wide<V: ArrowNativeType + Into<i128>>(values: &dyn Array, rows: &Selection<'_>) -> Buffer {
        let add = |sum: i128, value: V| sum.wrapping_add(value.into());
        Buffer::from_vec(rows.reduce(&natives(values), 0, add, i128::wrapping_add))
    }
    let sums = match (values.data_type(), sum) {
        (Arrow::Float64, Arrow::Float64) => Buffer::from_vec(rows.reduce(&natives(values), 0.0, add, add)),
        (Arrow::Int64, Arrow::Int64) | (Arrow::UInt64, Arrow::UInt64) => {
            Buffer::from_vec(rows.reduce(&natives(values), 0, u64::wrapping_add, u64::wrapping_add))
        }
        (Arrow::Int64, Arrow::Decimal128(_, 0)) => wide::<i64>(values, rows),
        (Arrow::UInt64, Arrow::Decimal128(_, 0)) => wide::<u64>(values, rows),
        (Arrow::Decimal128(_, from), Arrow::Decimal128(_, to)) if from == to => wide::<i128>(values, rows),
        _ => return None,
    };
    array(sum, sums, rows)
}

fn add(a: f64, b: f64) -> f64 {
    a + b
}

fn array(data_type: &Arrow, values: Buffer, rows: &Selection<'_>) -> Option<ArrayRef> {
    let builder = ArrayData::builder(data_type.clone()).len(values.len() / data_type.primitive_width()?);
    builder.add_buffer(values).nulls(rows.nulls()).build().ok().map(make_array)
}

fn extremes<const LARGEST: bool>(values: &dyn Array, rows: &Selection<'_>) -> Option<ArrayRef> {
    macro_rules! integers {
        ($native:ty) => {{
            let pick = |a: $native, b: $native| if LARGEST { a.max(b) } else { a.min(b) };
            let empty = if LARGEST { <$native>::MIN } else { <$native>::MAX };
            Buffer::from_vec(rows.reduce(&natives(values), empty, pick, pick))
        }};
    }
    let extremes = match values.data_type() {
        Arrow::Int8 => integers!(i8),
        Arrow::Int16 => integers!(i16),
        Arrow::Int32 | Arrow::Date32 => integers!(i32),
        Arrow::Int64 | Arrow::Timestamp(..) => integers!(i64),
        Arrow::UInt8 => integers!(u8),
        Arrow::UInt16 => integers!(u16),
        Arrow::UInt32 => integers!(u32),
        Arrow::UInt64 => integers!(u64),
        Arrow::Float32 => floats::<LARGEST, _, _>(values, rows, f32::INFINITY, f32::to_bits, f32::from_bits)?,
        Arrow::Float64 => floats::<LARGEST, _, _>(values, rows, f64::INFINITY, f64::to_bits, f64::from_bits)?,
        _ => return None,
    };
    array(values.data_type(), extremes, rows)
}

/// `None` if a group has a NaN, which is unordered.
fn floats<const LARGEST: bool, F: ArrowNativeType + Neg<Output = F>, B: BitOr<Output = B>>(
    values: &dyn Array,
    rows: &Selection<'_>,
    infinity: F,
    to_bits: impl Fn(F) -> B + Copy,
    from_bits: impl Fn(B) -> F + Copy,
) -> Option<Buffer> {
    // The two selections differ only for zeros and NaNs, so their union prefers -0.0 to 0.0 and keeps a NaN.
    let least =
        move |a: F, b: F| from_bits(to_bits(if a < b { a } else { b }) | to_bits(if b < a { b } else { a }));
    let turned = |value: F| if LARGEST { -value } else { value };
    let mut extremes = rows.reduce(&natives(values), infinity, move |a, b| least(a, turned(b)), least);
    extremes.iter_mut().for_each(|value| *value = turned(*value));
    extremes.iter().all(|value| value.partial_cmp(value).is_some()).then(|| Buffer::from_vec(extremes))
}

/// A first estimate of the mean, and the sums of the deviations from it and of their squares.
#[derive(Clone, Copy)]
struct Deviations {
    center: f64,
    sum: f64,
    squares: f64,
}

/// The corrected two-pass algorithm of Chan, Golub and LeVeque (1983). `None` if anything is not finite.
fn moments(values: &dyn Array, rows: &Selection<'_>) -> Option<Vec<ArrayRef>> {
    let values = (*values.data_type() == Arrow::Float64).then(|| natives::<f64>(values))?;
    let counts = rows.counts();
    let deviations = match rows.layout() {
        Layout::Scattered(groups) => {
            let sums = rows.reduce(&values, 0.0, add, add);
            let empty = |group: usize| Deviations {
                center: sums[group] / counts[group].max(1) as f64,
                sum: 0.0,
                squares: 0.0,
            };
            let merge = |a: Deviations, b: Deviations| Deviations {
                sum: a.sum + b.sum,
                squares: a.squares + b.squares,
                ..a
            };
            let add = |all: Deviations, value: f64| {
                let deviation = value - all.center;
                merge(all, Deviations { sum: deviation, squares: deviation * deviation, ..all })
            };
            rows.scatter(groups, &values, empty, add, merge)
        }
        Layout::Runs(ends) => rows.map_runs(ends, &values, |run| {
            let center = reduce_run(run, 0.0, add, add) / run.len().max(1) as f64;
            let sum = reduce_run(run, 0.0, move |sum, value| sum + (value - center), add);
            let squares =
                reduce_run(run, 0.0, move |sum, value| sum + (value - center) * (value - center), add);
            Deviations { center, sum, squares }
        }),
    };
    let corrected = deviations.iter().zip(counts).map(|(all, count)| {
        let error = all.sum / (*count).max(1) as f64;
        (all.center + error, all.squares - all.sum * error)
    });
    let (means, squares): (Vec<f64>, Vec<f64>) = corrected.unzip();
    if !means.iter().chain(&squares).all(|value| value.is_finite()) {
        return None;
    }
    let squares = Float64Array::from_iter_values(squares.iter().map(|squares| squares.max(0.0)));
    Some(vec![
        Arc::new(UInt64Array::from(counts.to_vec())),
        Arc::new(Float64Array::from(means)),
        Arc::new(squares),
    ])
}
