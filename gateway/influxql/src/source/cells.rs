//! Reads the columns of a result as values of InfluxQL.

use std::borrow::Cow;

use arrow::array::{
    Array as _, ArrayRef, AsArray as _, BinaryArray, BooleanArray, Float32Array, Float64Array, Int64Array,
    StringArray, UInt64Array,
};
use arrow::buffer::NullBuffer;
use arrow::compute::cast;
use arrow::datatypes::{DataType, Float32Type, Float64Type, Int64Type, TimeUnit, UInt64Type};
use model::{Error, Result};

use crate::scalar::Value;

/// One column of a batch. Its methods take the index of one of the batch's rows.
pub(super) struct Cells {
    nulls: Option<NullBuffer>,
    values: Values,
}

enum Values {
    Boolean(BooleanArray),
    Single(Float32Array),
    Double(Float64Array),
    Integer(Int64Array),
    Unsigned(UInt64Array),
    Time { ticks: Int64Array, ns_per_tick: i64 },
    Text(StringArray),
    Bytes(BinaryArray),
}

impl Cells {
    pub fn new(array: &ArrayRef) -> Result<Self> {
        let to = |data_type: DataType| cast(array, &data_type).map_err(Error::internal);
        let integers = || to(DataType::Int64).map(|array| array.as_primitive::<Int64Type>().clone());
        let values = match array.data_type() {
            DataType::Boolean => Values::Boolean(array.as_boolean().clone()),
            DataType::Float32 => Values::Single(array.as_primitive::<Float32Type>().clone()),
            DataType::UInt64 => Values::Unsigned(array.as_primitive::<UInt64Type>().clone()),
            DataType::Timestamp(unit, _) => Values::Time { ticks: integers()?, ns_per_tick: ns_per(*unit) },
            DataType::Binary | DataType::LargeBinary | DataType::BinaryView => {
                Values::Bytes(to(DataType::Binary)?.as_binary::<i32>().clone())
            }
            other if other.is_integer() => Values::Integer(integers()?),
            other if other.is_numeric() => {
                Values::Double(to(DataType::Float64)?.as_primitive::<Float64Type>().clone())
            }
            _ => Values::Text(to(DataType::Utf8)?.as_string::<i32>().clone()),
        };
        Ok(Self { nulls: array.logical_nulls(), values })
    }

    pub fn all(arrays: &[ArrayRef]) -> Result<Vec<Self>> {
        arrays.iter().map(Self::new).collect()
    }

    pub fn is_null(&self, row: usize) -> bool {
        self.nulls.as_ref().is_some_and(|nulls| nulls.is_null(row))
    }

    pub fn value(&self, row: usize) -> Value {
        match &self.values {
            _ if self.is_null(row) => Value::Null,
            Values::Boolean(array) => Value::Boolean(array.value(row)),
            Values::Single(array) => Value::Float(as_written(array.value(row))),
            Values::Double(array) => Value::Float(array.value(row)),
            Values::Integer(array) => Value::Integer(array.value(row)),
            Values::Unsigned(array) => Value::Unsigned(array.value(row)),
            Values::Time { .. } => self.time(row).map_or(Value::Null, Value::Integer),
            Values::Text(_) | Values::Bytes(_) => Value::String(self.text(row).into()),
        }
    }

    /// The nanoseconds of a timestamp.
    pub fn time(&self, row: usize) -> Option<i64> {
        match &self.values {
            Values::Time { ticks, ns_per_tick } if !self.is_null(row) => {
                Some(ticks.value(row).saturating_mul(*ns_per_tick))
            }
            _ => None,
        }
    }

    /// A value as that of a tag. NULL is `''`.
    pub fn text(&self, row: usize) -> Cow<'_, str> {
        Cow::Owned(match &self.values {
            _ if self.is_null(row) => return Cow::Borrowed(""),
            Values::Text(array) => return Cow::Borrowed(array.value(row)),
            Values::Boolean(array) => array.value(row).to_string(),
            Values::Single(array) => array.value(row).to_string(),
            Values::Double(array) => array.value(row).to_string(),
            Values::Integer(array) => array.value(row).to_string(),
            Values::Unsigned(array) => array.value(row).to_string(),
            Values::Time { ticks, ns_per_tick } => ticks.value(row).saturating_mul(*ns_per_tick).to_string(),
            Values::Bytes(array) => model::Value::Bytes(array.value(row).to_vec()).to_string(),
        })
    }
}

/// The DOUBLE that has the digits of a FLOAT: 21.3 rather than 21.299999237.
pub(super) fn as_written(float: f32) -> f64 {
    let exact = f64::from(float);
    if float.is_finite() { ryu::Buffer::new().format_finite(float).parse().unwrap_or(exact) } else { exact }
}

fn ns_per(unit: TimeUnit) -> i64 {
    match unit {
        TimeUnit::Second => 1_000_000_000,
        TimeUnit::Millisecond => 1_000_000,
        TimeUnit::Microsecond => 1_000,
        TimeUnit::Nanosecond => 1,
    }
}
