//! The fixed-width Parquet types. The encoders hold each value as an `i64`: its bits, extended by the sign.

use arrow_array::cast::AsArray;
use arrow_array::types::*;
use arrow_array::{Array, ArrowPrimitiveType};
use arrow_buffer::ScalarBuffer;
use arrow_schema::DataType;
use parquet::basic::{Encoding, SortOrder, Type};
use parquet::file::statistics::Statistics;
use parquet::schema::types::ColumnDescriptor;

use super::bit_packing::{low_byte, low_half, pack, width_of};
use crate::rows::ticks_of;

/// A physical type and its sort order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Physical {
    Boolean,
    Integer { bytes: usize, is_signed: bool },
    Float,
    Double,
}

impl Physical {
    /// `None` for byte arrays.
    pub(super) fn of(column: &ColumnDescriptor) -> Option<Self> {
        let is_signed = column.sort_order() == SortOrder::SIGNED;
        match column.physical_type() {
            Type::BOOLEAN => Some(Self::Boolean),
            Type::INT32 => Some(Self::Integer { bytes: 4, is_signed }),
            Type::INT64 => Some(Self::Integer { bytes: 8, is_signed }),
            Type::FLOAT => Some(Self::Float),
            Type::DOUBLE => Some(Self::Double),
            Type::INT96 | Type::BYTE_ARRAY | Type::FIXED_LEN_BYTE_ARRAY => None,
        }
    }

    pub(super) fn bytes(self) -> usize {
        match self {
            Self::Boolean => 1,
            Self::Integer { bytes, .. } => bytes,
            Self::Float => 4,
            Self::Double => 8,
        }
    }

    /// The encodings without a dictionary, the fastest to decode first.
    pub(super) fn encodings(self) -> &'static [Encoding] {
        match self {
            Self::Boolean => &[Encoding::PLAIN],
            Self::Integer { .. } => {
                &[Encoding::PLAIN, Encoding::DELTA_BINARY_PACKED, Encoding::BYTE_STREAM_SPLIT]
            }
            Self::Float | Self::Double => &[Encoding::PLAIN, Encoding::BYTE_STREAM_SPLIT],
        }
    }

    pub(super) fn plain(self, values: &[i64]) -> Vec<u8> {
        let mut out = Vec::with_capacity(values.len() * self.bytes());
        match self.bytes() {
            1 => pack(values.iter().map(|value| value.cast_unsigned()), 1, &mut out),
            4 => out.extend(values.iter().flat_map(|value| low_half(*value).to_le_bytes())),
            _ => out.extend(values.iter().flat_map(|value| value.to_le_bytes())),
        }
        out
    }

    /// BYTE_STREAM_SPLIT, and the offsets of the streams to compress separately. The streams above the range of the
    /// values stay together, because they are constant or repeat each other.
    pub(super) fn byte_streams(self, values: &[i64]) -> (Vec<u8>, Vec<usize>) {
        let mut out = Vec::with_capacity(values.len() * self.bytes());
        for shift in (0..8 * self.bytes()).step_by(8) {
            out.extend(values.iter().map(|value| low_byte(value.cast_unsigned() >> shift)));
        }
        let range = extremes(values.iter().copied()).map_or(0, |(min, max)| max.abs_diff(min));
        let varying = width_of(range).div_ceil(8) as usize;
        (out, (1..self.bytes()).take(varying).map(|stream| stream * values.len()).collect())
    }

    /// The minimum and maximum as Parquet defines them: without NaN, and with the signs of zeros pointing outwards.
    pub(super) fn bounds(self, values: &[i64]) -> Option<(i64, i64)> {
        let values = values.iter().copied();
        match self {
            Self::Integer { bytes: 4, is_signed: true } => narrow_extremes(values),
            Self::Boolean | Self::Integer { is_signed: true, .. } => extremes(values),
            Self::Integer { is_signed: false, .. } => extremes(values.map(|value| value ^ i64::MIN))
                .map(|(min, max)| (min ^ i64::MIN, max ^ i64::MIN)),
            Self::Float => float_bounds(values, i32::MAX.into(), f32::INFINITY.to_bits().into()),
            Self::Double => float_bounds(values, i64::MAX, f64::INFINITY.to_bits().cast_signed()),
        }
    }

    pub(super) fn statistics(self, bounds: Option<(i64, i64)>, nulls: u64) -> Statistics {
        let ((min, max), nulls) = (bounds.unzip(), Some(nulls));
        let float = |bits| f32::from_bits(low_half(bits).cast_unsigned());
        let double = |bits: i64| f64::from_bits(bits.cast_unsigned());
        match self {
            Self::Boolean => {
                Statistics::boolean(min.map(|v| v != 0), max.map(|v| v != 0), None, nulls, false)
            }
            Self::Integer { bytes: 4, .. } => {
                Statistics::int32(min.map(low_half), max.map(low_half), None, nulls, false)
            }
            Self::Integer { .. } => Statistics::int64(min, max, None, nulls, false),
            Self::Float => Statistics::float(min.map(float), max.map(float), None, nulls, false),
            Self::Double => Statistics::double(min.map(double), max.map(double), None, nulls, false),
        }
    }
}

/// As [`extremes`] for 32-bit values, whose comparisons vectorize better.
fn narrow_extremes(values: impl Iterator<Item = i64>) -> Option<(i64, i64)> {
    let values = values.map(low_half);
    let (min, max) = values.fold((i32::MAX, i32::MIN), |(min, max), value| (min.min(value), max.max(value)));
    (min <= max).then_some((i64::from(min), i64::from(max)))
}

fn extremes(values: impl Iterator<Item = i64>) -> Option<(i64, i64)> {
    let (min, max) = values.fold((i64::MAX, i64::MIN), |(min, max), value| (min.min(value), max.max(value)));
    (min <= max).then_some((min, max))
}

/// The bounds of floats, given as bits. `magnitude` masks all bits but the sign.
fn float_bounds(values: impl Iterator<Item = i64>, magnitude: i64, infinity: i64) -> Option<(i64, i64)> {
    // Maps bits to integers of the same order, and back. -0.0 becomes -1.
    let ordered = |bits: i64| bits ^ (bits >> 63 & magnitude);
    let (min, max) = extremes(values.filter(|bits| bits & magnitude <= infinity).map(ordered))?;
    Some((ordered(if min == 0 { -1 } else { min }), ordered(if max == -1 { 0 } else { max })))
}

/// The values of an array, with arbitrary ones for NULL. `None` if its type has no [`Physical`].
pub(super) fn widen(array: &dyn Array) -> Option<ScalarBuffer<i64>> {
    fn each<T: ArrowPrimitiveType>(
        array: &dyn Array,
        bits: impl Fn(T::Native) -> i64,
    ) -> Option<ScalarBuffer<i64>> {
        Some(
            array
                .as_primitive_opt::<T>()?
                .values()
                .iter()
                .map(|value| bits(*value))
                .collect::<Vec<_>>()
                .into(),
        )
    }
    match array.data_type() {
        DataType::Boolean => Some(array.as_boolean_opt()?.values().iter().map(i64::from).collect()),
        DataType::Int8 => each::<Int8Type>(array, i64::from),
        DataType::Int16 => each::<Int16Type>(array, i64::from),
        DataType::Int32 => each::<Int32Type>(array, i64::from),
        DataType::Int64 => Some(array.as_primitive_opt::<Int64Type>()?.values().clone()),
        DataType::UInt8 => each::<UInt8Type>(array, i64::from),
        DataType::UInt16 => each::<UInt16Type>(array, i64::from),
        DataType::UInt32 => each::<UInt32Type>(array, |value| value.cast_signed().into()),
        DataType::UInt64 => each::<UInt64Type>(array, u64::cast_signed),
        DataType::Float32 => each::<Float32Type>(array, |value| value.to_bits().cast_signed().into()),
        DataType::Float64 => each::<Float64Type>(array, |value| value.to_bits().cast_signed()),
        DataType::Decimal128(..=18, _) => {
            each::<Decimal128Type>(array, |value| value.try_into().unwrap_or(0))
        }
        _ => ticks_of(array),
    }
}
