//! Builds an Arrow array from the values of one wire type.

use std::sync::Arc;

use arrow::array::{
    ArrayData, ArrayRef, BinaryArray, BooleanArray, NullBufferBuilder, StringArray, make_array,
};
use arrow::buffer::{Buffer, OffsetBuffer};
use arrow::datatypes::DataType;
use model::{Code, Error, Result};

use super::cursor::malformed;

/// The memory of an array apart from its values.
pub(in crate::ws::stmt) const ARRAY_BYTES: usize = 256;

pub(super) const NCHAR: usize = 10;
pub(super) const JSON: usize = 15;
pub(super) const DECIMAL: usize = 17;
pub(super) const BLOB: usize = 18;
pub(super) const DECIMAL64: usize = 21;

/// Bounds the decoded size of a message. NULL flags and repeated offsets make it larger than the message.
pub(in crate::ws::stmt) struct Budget {
    pub(super) used: usize,
    pub(super) bytes_max: usize,
}

impl Budget {
    pub(super) fn spend(&mut self, bytes: usize) -> Result<()> {
        self.used = self.used.saturating_add(bytes);
        if self.used > self.bytes_max { Err(too_large(self.bytes_max)) } else { Ok(()) }
    }
}

pub(in crate::ws::stmt) fn too_large(bytes_max: usize) -> Error {
    Error::with(
        Code::RequestTooLarge,
        format!("the statements and bound data of a socket may take {bytes_max} bytes"),
    )
    .hint("execute smaller batches, and close unused statements")
}

/// The Arrow type for a type number. A timestamp is a count of ticks, and a decimal is text.
pub(super) fn arrow_type(number: usize) -> Result<DataType> {
    Ok(match number {
        // Type 0 is an untyped NULL.
        0 | 1 => DataType::Boolean,
        2 => DataType::Int8,
        3 => DataType::Int16,
        4 => DataType::Int32,
        5 | 9 => DataType::Int64,
        6 => DataType::Float32,
        7 => DataType::Float64,
        11 => DataType::UInt8,
        12 => DataType::UInt16,
        13 => DataType::UInt32,
        14 => DataType::UInt64,
        8 | NCHAR | JSON | DECIMAL | DECIMAL64 => DataType::Utf8,
        16 | BLOB | 20 => DataType::Binary,
        _ => return Err(malformed(format_args!("unknown type {number}"))),
    })
}

pub(super) struct Column {
    data_type: DataType,
    /// `None` for strings and bytes.
    pub width: Option<usize>,
    values: Vec<u8>,
    offsets: Vec<i32>,
    nulls: NullBufferBuilder,
}

impl Column {
    pub fn new(data_type: DataType, budget: &mut Budget) -> Result<Self> {
        budget.spend(ARRAY_BYTES)?;
        let width = if data_type == DataType::Boolean { Some(1) } else { data_type.primitive_width() };
        Ok(Self { data_type, width, values: Vec::new(), offsets: vec![0], nulls: NullBufferBuilder::new(0) })
    }

    pub fn push(&mut self, value: Option<&[u8]>, budget: &mut Budget) -> Result<()> {
        let bytes = value.unwrap_or_default();
        budget.spend(self.width.unwrap_or(size_of::<i32>() + bytes.len()))?;
        self.values.extend_from_slice(bytes);
        self.nulls.append(value.is_some());
        match self.width {
            Some(width) => self.values.resize(self.nulls.len() * width, 0),
            None => self.offsets.push(self.values.len().try_into().map_err(malformed)?),
        }
        Ok(())
    }

    pub fn finish(mut self) -> Result<ArrayRef> {
        let (rows, nulls) = (self.nulls.len(), self.nulls.finish());
        if self.data_type == DataType::Boolean {
            return Ok(Arc::new(BooleanArray::new(
                self.values.iter().map(|&byte| byte != 0).collect(),
                nulls,
            )));
        }
        self.values.shrink_to_fit();
        let values = Buffer::from_vec(self.values);
        if self.width.is_some() {
            let data = ArrayData::builder(self.data_type).len(rows).add_buffer(values).nulls(nulls);
            return data.align_buffers(true).build().map(make_array).map_err(malformed);
        }
        let bytes =
            BinaryArray::try_new(OffsetBuffer::new(self.offsets.into()), values, nulls).map_err(malformed)?;
        // Connectors also send arbitrary bytes as VARCHAR. The target column decides whether they are valid.
        if self.data_type == DataType::Utf8
            && let Ok(text) = StringArray::try_from_binary(bytes.clone())
        {
            return Ok(Arc::new(text));
        }
        Ok(Arc::new(bytes))
    }
}
