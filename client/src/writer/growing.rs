//! A column that whole arrays are copied into.

use std::fmt::Debug;

use arrow_array::builder::{ArrayBuilder, BinaryBuilder, BooleanBuilder, PrimitiveBuilder, StringBuilder};
use arrow_array::cast::AsArray as _;
use arrow_array::types::{
    Decimal128Type, Float32Type, Float64Type, Int8Type, Int16Type, Int32Type, Int64Type,
    TimestampMicrosecondType, TimestampMillisecondType, TimestampNanosecondType, UInt8Type, UInt16Type,
    UInt32Type, UInt64Type,
};
use arrow_array::{Array, ArrayRef, ArrowPrimitiveType};
use arrow_schema::{DataType, TimeUnit};

/// The values of arrays of one type. Text and bytes must stay below 2 GiB.
#[derive(Debug)]
pub(super) struct GrowingColumn(Box<dyn Builder>);

impl GrowingColumn {
    /// Starts with the values of `first`, and room for `rows` in all. `None` for a type that no column has.
    pub(super) fn new(first: &dyn Array, rows: usize) -> Option<Self> {
        macro_rules! primitive {
            ($type:ty) => {
                Box::new(
                    PrimitiveBuilder::<$type>::with_capacity(rows).with_data_type(first.data_type().clone()),
                )
            };
        }
        let mut builder: Box<dyn Builder> = match first.data_type() {
            DataType::Boolean => Box::new(BooleanBuilder::with_capacity(rows)),
            DataType::Utf8 => Box::new(StringBuilder::with_capacity(rows, 0)),
            DataType::Binary => Box::new(BinaryBuilder::with_capacity(rows, 0)),
            DataType::Int8 => primitive!(Int8Type),
            DataType::Int16 => primitive!(Int16Type),
            DataType::Int32 => primitive!(Int32Type),
            DataType::Int64 => primitive!(Int64Type),
            DataType::UInt8 => primitive!(UInt8Type),
            DataType::UInt16 => primitive!(UInt16Type),
            DataType::UInt32 => primitive!(UInt32Type),
            DataType::UInt64 => primitive!(UInt64Type),
            DataType::Float32 => primitive!(Float32Type),
            DataType::Float64 => primitive!(Float64Type),
            DataType::Decimal128(..) => primitive!(Decimal128Type),
            DataType::Timestamp(TimeUnit::Millisecond, _) => primitive!(TimestampMillisecondType),
            DataType::Timestamp(TimeUnit::Microsecond, _) => primitive!(TimestampMicrosecondType),
            DataType::Timestamp(TimeUnit::Nanosecond, _) => primitive!(TimestampNanosecondType),
            _ => return None,
        };
        builder.copy(first);
        Some(Self(builder))
    }

    /// Adds `values`, which must have the type of the first array.
    pub(super) fn append(&mut self, values: &dyn Array) {
        self.0.copy(values);
    }

    pub(super) fn finish(mut self) -> ArrayRef {
        self.0.finish()
    }
}

trait Builder: ArrayBuilder + Debug {
    fn copy(&mut self, values: &dyn Array);
}

impl<T: ArrowPrimitiveType + Debug> Builder for PrimitiveBuilder<T> {
    fn copy(&mut self, values: &dyn Array) {
        self.append_array(values.as_primitive::<T>());
    }
}

impl Builder for BooleanBuilder {
    fn copy(&mut self, values: &dyn Array) {
        self.append_array(values.as_boolean());
    }
}

impl Builder for StringBuilder {
    fn copy(&mut self, values: &dyn Array) {
        self.extend(values.as_string::<i32>());
    }
}

impl Builder for BinaryBuilder {
    fn copy(&mut self, values: &dyn Array) {
        self.extend(values.as_binary::<i32>());
    }
}
