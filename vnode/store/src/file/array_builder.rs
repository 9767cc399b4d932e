//! Builds Arrow arrays from decoded buffers.

use arrow::array::ArrayData;
use arrow_array::{ArrayRef, make_array};
use arrow_buffer::{BooleanBufferBuilder, Buffer, NullBuffer};
use arrow_schema::DataType;

pub(crate) fn nulls(validity: Option<BooleanBufferBuilder>) -> Option<NullBuffer> {
    validity.map(|bits| NullBuffer::new(bits.build())).filter(|nulls| nulls.null_count() > 0)
}

pub(crate) fn primitive(
    data_type: &DataType,
    len: usize,
    values: Buffer,
    nulls: Option<NullBuffer>,
) -> Option<ArrayRef> {
    let data = ArrayData::builder(data_type.clone()).len(len).add_buffer(values).nulls(nulls).build();
    data.ok().map(make_array)
}
