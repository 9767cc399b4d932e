//! The columnar frame: Arrow buffers under a small descriptor of our own.
//!
//! It carries rows in gRPC writes, in the log's Data records and in messages to consumers. It holds no names: whoever
//! reads it knows the columns in order. A one-row frame of four fixed-width columns takes 44 bytes, where an Arrow IPC
//! message takes several hundred. Layout in `docs/internals/frame.md`; all integers little-endian:
//!
//! ```text
//! u32 rows | u16 columns | u16 zero
//! per column: u8 physical type | u8 flags (bit 0: has a validity bitmap) | Utf8, Binary: u16 zero, u32 data length
//!             | Decimal128: u8 precision, u8 scale
//! then per column: [validity bitmap] [values, or 32-bit offsets and data]
//! ```
//!
//! A buffer starts on 8 bytes, on 16 for decimals, on 64 where it has 4 KiB or more, counted from the start of the
//! byte string that the frame lies in. Bits of a bitmap past the last row are zero.

use std::sync::Arc;

use arrow_array::cast::AsArray;
use arrow_array::types::{
    ArrowPrimitiveType, Decimal128Type, Float32Type, Float64Type, Int8Type, Int16Type, Int32Type, Int64Type,
    TimestampMicrosecondType, TimestampMillisecondType, TimestampNanosecondType, UInt8Type, UInt16Type,
    UInt32Type, UInt64Type,
};
use arrow_array::{
    Array, ArrayRef, BinaryArray, BooleanArray, Decimal128Array, PrimitiveArray, StringArray, make_array,
};
use arrow_buffer::{BooleanBuffer, BooleanBufferBuilder, Buffer, NullBuffer, OffsetBuffer, ScalarBuffer};
use arrow_data::ArrayData;
use arrow_schema::{DataType, TimeUnit};
use bytes::Bytes;

use crate::size::rows_bytes;

/// Why bytes are not a frame, or arrays cannot become one.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FrameError {
    /// The bytes end inside the frame.
    #[error("frame is truncated: needed={needed} have={have}")]
    Truncated {
        /// First byte past what the frame needs.
        needed: usize,
        /// Length of the byte string.
        have: usize,
    },
    /// A type number that this version does not know.
    #[error("unknown physical type in frame: type={0}")]
    UnknownType(u8),
    /// A type that frames do not carry.
    #[error("unsupported type in frame: type={0}")]
    UnsupportedType(DataType),
    /// Columns of different length, or more rows or columns than the descriptor can say.
    #[error("columns do not fit one frame: {0}")]
    Shape(&'static str),
    /// Offsets that do not rise, text that is not UTF-8, and the like.
    #[error("frame holds invalid values: {0}")]
    Invalid(#[from] arrow_schema::ArrowError),
}

/// Arrays of one frame.
#[derive(Clone, Debug)]
pub struct Frame {
    /// In order; all of one length.
    pub columns: Vec<ArrayRef>,
    /// First byte behind the frame.
    pub end: usize,
}

/// Some arrays of one frame.
#[derive(Clone, Debug)]
pub struct SomeColumns {
    /// How long each column is, read or not.
    pub rows: usize,
    /// In order; `None` for those that were passed over.
    pub columns: Vec<Option<ArrayRef>>,
    /// First byte behind the frame.
    pub end: usize,
}

const HEADER_BYTES: usize = 8;
const HAS_VALIDITY: u8 = 1;
const DECIMAL: u8 = 17;
/// Width and alignment of a decimal value.
const DECIMAL_BYTES: usize = size_of::<i128>();
const WIDE_BUFFER_BYTES: usize = 4_096;

fn align(position: usize, buffer_bytes: usize) -> usize {
    position.next_multiple_of(if buffer_bytes >= WIDE_BUFFER_BYTES { 64 } else { 8 })
}

/// The number that stands for a type. Never reused.
fn type_number(data_type: &DataType) -> Option<u8> {
    Some(match data_type {
        DataType::Boolean => 1,
        DataType::Int8 => 2,
        DataType::Int16 => 3,
        DataType::Int32 => 4,
        DataType::Int64 => 5,
        DataType::Float32 => 6,
        DataType::Float64 => 7,
        DataType::Utf8 => 8,
        DataType::UInt8 => 9,
        DataType::UInt16 => 10,
        DataType::UInt32 => 11,
        DataType::UInt64 => 12,
        DataType::Timestamp(TimeUnit::Millisecond, None) => 13,
        DataType::Timestamp(TimeUnit::Microsecond, None) => 14,
        DataType::Timestamp(TimeUnit::Nanosecond, None) => 15,
        DataType::Binary => 16,
        DataType::Decimal128(precision, scale) => {
            model::DataType::decimal(*precision, *scale).map(|_| DECIMAL)?
        }
        _ => return None,
    })
}

/// Calls a macro with the Arrow type of every fixed-width column type, keyed by data type.
macro_rules! with_primitive {
    ($data_type:expr, $otherwise:expr, |$t:ident| $body:expr) => {
        match $data_type {
            DataType::Int8 => {
                type $t = Int8Type;
                $body
            }
            DataType::Int16 => {
                type $t = Int16Type;
                $body
            }
            DataType::Int32 => {
                type $t = Int32Type;
                $body
            }
            DataType::Int64 => {
                type $t = Int64Type;
                $body
            }
            DataType::Float32 => {
                type $t = Float32Type;
                $body
            }
            DataType::Float64 => {
                type $t = Float64Type;
                $body
            }
            DataType::UInt8 => {
                type $t = UInt8Type;
                $body
            }
            DataType::UInt16 => {
                type $t = UInt16Type;
                $body
            }
            DataType::UInt32 => {
                type $t = UInt32Type;
                $body
            }
            DataType::UInt64 => {
                type $t = UInt64Type;
                $body
            }
            DataType::Timestamp(TimeUnit::Millisecond, None) => {
                type $t = TimestampMillisecondType;
                $body
            }
            DataType::Timestamp(TimeUnit::Microsecond, None) => {
                type $t = TimestampMicrosecondType;
                $body
            }
            DataType::Timestamp(TimeUnit::Nanosecond, None) => {
                type $t = TimestampNanosecondType;
                $body
            }
            _ => $otherwise,
        }
    };
}

/// The type behind a number.
fn data_type_of(number: u8) -> Option<DataType> {
    const TYPES: [DataType; 16] = [
        DataType::Boolean,
        DataType::Int8,
        DataType::Int16,
        DataType::Int32,
        DataType::Int64,
        DataType::Float32,
        DataType::Float64,
        DataType::Utf8,
        DataType::UInt8,
        DataType::UInt16,
        DataType::UInt32,
        DataType::UInt64,
        DataType::Timestamp(TimeUnit::Millisecond, None),
        DataType::Timestamp(TimeUnit::Microsecond, None),
        DataType::Timestamp(TimeUnit::Nanosecond, None),
        DataType::Binary,
    ];
    TYPES.get(usize::from(number).checked_sub(1)?).cloned()
}

/// Appends a frame of `columns` to `out`.
///
/// # Errors
/// When the columns differ in length, there are none or too many, or one has a type that frames do not carry. `out` is
/// then as it was.
pub fn encode(columns: &[ArrayRef], out: &mut Vec<u8>) -> Result<(), FrameError> {
    encode_parts(&[columns], out)
}

/// Appends one frame with the rows of all `parts` in order. It equals the frame of their concatenation, and saves that copy.
///
/// # Errors
/// As [`encode`], and when the parts differ in their column types.
pub fn encode_parts(parts: &[&[ArrayRef]], out: &mut Vec<u8>) -> Result<(), FrameError> {
    let start = out.len();
    let result = encode_descriptor(parts, out)
        .and_then(|columns| (0..columns).try_for_each(|at| encode_column(ColumnParts { parts, at }, out)));
    if result.is_err() {
        out.truncate(start);
    }
    result
}

/// Bytes that a column takes in a frame, or a few more. Who makes room for a frame by what its arrays keep alive makes too
/// much: they may be slices, or views of one message that each count all of it.
#[must_use]
pub fn bytes_of(column: &ArrayRef) -> usize {
    let values = rows_bytes(column, 0..column.len());
    let validity = if column.null_count() > 0 { column.len() / 8 + 8 } else { 0 };
    let buffers = 1 + usize::from(variable(column).is_some());
    let padding = if matches!(column.data_type(), DataType::Decimal128(..)) { DECIMAL_BYTES } else { 0 };
    values + validity + buffers * align(1, values) + padding
}

/// The arrays that make up one column of a frame.
#[derive(Clone, Copy)]
struct ColumnParts<'a> {
    parts: &'a [&'a [ArrayRef]],
    at: usize,
}

impl<'a> ColumnParts<'a> {
    fn arrays(self) -> impl Iterator<Item = &'a ArrayRef> {
        self.parts.iter().filter_map(move |part| part.get(self.at))
    }

    fn rows(self) -> usize {
        self.arrays().map(|array| array.len()).sum()
    }

    fn has_nulls(self) -> bool {
        self.arrays().any(|array| array.null_count() > 0)
    }

    /// The bytes of the values in each array, for text and binary columns.
    fn variable_values(self) -> impl Iterator<Item = &'a [u8]> {
        self.arrays().filter_map(variable).map(|(offsets, data)| {
            let at =
                |offset: Option<&i32>| offset.and_then(|&offset| usize::try_from(offset).ok()).unwrap_or(0);
            data.get(at(offsets.first())..at(offsets.last())).unwrap_or_default()
        })
    }
}

/// Returns the number of columns.
fn encode_descriptor(parts: &[&[ArrayRef]], out: &mut Vec<u8>) -> Result<usize, FrameError> {
    let columns = parts.first().filter(|part| !part.is_empty()).ok_or(FrameError::Shape("no columns"))?;
    if parts.iter().any(|part| part.windows(2).any(|pair| pair[0].len() != pair[1].len())) {
        return Err(FrameError::Shape("columns of different length"));
    }
    let differs = |part: &&[ArrayRef]| {
        !part.iter().map(|column| column.data_type()).eq(columns.iter().map(|column| column.data_type()))
    };
    if parts.iter().skip(1).any(differs) {
        return Err(FrameError::Shape("parts with different columns"));
    }
    let rows = ColumnParts { parts, at: 0 }.rows();
    let rows = u32::try_from(rows).map_err(|_| FrameError::Shape("too many rows"))?;
    let count = u16::try_from(columns.len()).map_err(|_| FrameError::Shape("too many columns"))?;
    out.resize(out.len().next_multiple_of(8), 0);
    out.extend_from_slice(&rows.to_le_bytes());
    out.extend_from_slice(&count.to_le_bytes());
    out.extend_from_slice(&[0; 2]);
    for (at, first) in columns.iter().enumerate() {
        let column = ColumnParts { parts, at };
        let number = type_number(first.data_type())
            .ok_or_else(|| FrameError::UnsupportedType(first.data_type().clone()))?;
        let flags = if column.has_nulls() { HAS_VALIDITY } else { 0 };
        out.extend_from_slice(&[number, flags]);
        if let DataType::Decimal128(precision, scale) = first.data_type() {
            out.extend_from_slice(&[*precision, scale.cast_unsigned()]);
        }
        if variable(first).is_some() {
            let bytes: usize = column.variable_values().map(<[u8]>::len).sum();
            let bytes = i32::try_from(bytes).map_err(|_| FrameError::Shape("too much text"))?;
            out.extend_from_slice(&[0; 2]);
            out.extend_from_slice(&bytes.to_le_bytes());
        }
    }
    Ok(columns.len())
}

/// Offsets and data of a column whose values differ in length.
fn variable(column: &ArrayRef) -> Option<(&[i32], &[u8])> {
    let text = column.as_string_opt::<i32>().map(|text| (text.value_offsets(), text.value_data()));
    text.or_else(|| column.as_binary_opt::<i32>().map(|bytes| (bytes.value_offsets(), bytes.value_data())))
}

/// Pads `out` for a buffer of `bytes`.
fn begin_buffer(bytes: usize, out: &mut Vec<u8>) {
    out.resize(align(out.len(), bytes), 0);
}

/// Appends one bitmap for all arrays of a column. `bits_of` gives `None` if all bits of an array are set.
fn put_bits(column: ColumnParts<'_>, bits_of: fn(&ArrayRef) -> Option<&BooleanBuffer>, out: &mut Vec<u8>) {
    let mut all = BooleanBufferBuilder::new(column.rows());
    for array in column.arrays() {
        match bits_of(array) {
            Some(bits) => all.append_buffer(bits),
            None => all.append_n(array.len(), true),
        }
    }
    let bytes = all.len().div_ceil(8);
    begin_buffer(bytes, out);
    out.extend_from_slice(all.as_slice().get(..bytes).unwrap_or_default());
    let used = all.len() % 8;
    if used > 0
        && let Some(last) = out.last_mut()
    {
        *last &= (1 << used) - 1;
    }
}

fn encode_column(column: ColumnParts<'_>, out: &mut Vec<u8>) -> Result<(), FrameError> {
    let Some(first) = column.arrays().next() else { return Ok(()) };
    if column.has_nulls() {
        put_bits(column, |array| array.nulls().map(NullBuffer::inner), out);
    }
    match first.data_type() {
        DataType::Boolean => put_bits(column, |array| array.as_boolean_opt().map(BooleanArray::values), out),
        DataType::Utf8 | DataType::Binary => put_variable(column, out),
        data_type => {
            if matches!(data_type, DataType::Decimal128(..)) {
                out.resize(out.len().next_multiple_of(DECIMAL_BYTES), 0);
            }
            begin_buffer(column.rows() * data_type.primitive_width().unwrap_or(0), out);
            for array in column.arrays() {
                out.extend_from_slice(fixed_values(array)?);
            }
        }
    }
    Ok(())
}

fn put_variable(column: ColumnParts<'_>, out: &mut Vec<u8>) {
    begin_buffer((column.rows() + 1) * size_of::<i32>(), out);
    // The descriptor has checked that the last offset fits.
    let mut end = 0_i32;
    out.extend_from_slice(&end.to_le_bytes());
    for (offsets, _) in column.arrays().filter_map(variable) {
        let Some((first, rest)) = offsets.split_first() else { continue };
        let shift = end - first;
        out.extend(rest.iter().flat_map(|offset| (offset + shift).to_le_bytes()));
        end = rest.last().map_or(end, |last| last + shift);
    }
    begin_buffer(usize::try_from(end).unwrap_or(0), out);
    column.variable_values().for_each(|values| out.extend_from_slice(values));
}

/// The bytes of a column whose values have one width.
fn fixed_values(column: &ArrayRef) -> Result<&[u8], FrameError> {
    if let Some(decimals) = column.as_primitive_opt::<Decimal128Type>() {
        return Ok(decimals.values().inner().as_slice());
    }
    with_primitive!(column.data_type(), Err(FrameError::UnsupportedType(column.data_type().clone())), |T| {
        Ok(column.as_primitive::<T>().values().inner().as_slice())
    })
}

/// Reads the frame that starts at or, for alignment, just behind `position` of `bytes`.
///
/// Buffers are shared with `bytes`, copied only where they lie unaligned in memory. Everything is checked: lengths
/// before use, offsets, UTF-8.
///
/// # Errors
/// When the bytes are not a whole, valid frame.
pub fn decode(bytes: &Bytes, position: usize) -> Result<Frame, FrameError> {
    let SomeColumns { columns, end, .. } = decode_some(bytes, position, |_| true)?;
    Ok(Frame { columns: columns.into_iter().flatten().collect(), end })
}

/// Reads those columns of a frame that are `wanted` by their place in it. Of the others nothing is read but where they end,
/// so that what is in them goes unchecked.
///
/// # Errors
/// As [`decode`], as far as it is read.
pub fn decode_some(
    bytes: &Bytes,
    position: usize,
    wanted: impl Fn(usize) -> bool,
) -> Result<SomeColumns, FrameError> {
    let mut reader = Reader { bytes, position: position.next_multiple_of(8) };
    let rows = usize::try_from(reader.u32()?).map_err(|_| FrameError::Shape("too many rows"))?;
    let count = reader.u16()?;
    reader.u16()?;
    let mut descriptors = Vec::with_capacity(usize::from(count).min(HEADER_BYTES * 512));
    for _ in 0..count {
        let [number, flags] = reader.u16()?.to_le_bytes();
        let data_type = reader.data_type(number)?;
        let data_len = if matches!(data_type, DataType::Utf8 | DataType::Binary) {
            reader.u16()?;
            usize::try_from(reader.u32()?).map_err(|_| FrameError::Shape("too much text"))?
        } else {
            0
        };
        descriptors.push((data_type, flags & HAS_VALIDITY != 0, data_len));
    }
    let columns = descriptors
        .into_iter()
        .enumerate()
        .map(|(at, (data_type, has_validity, data_len))| match wanted(at) {
            true => reader.column(data_type, has_validity, rows, data_len).map(Some),
            false => reader.pass(&data_type, has_validity, rows, data_len).map(|()| None),
        })
        .collect::<Result<_, _>>()?;
    Ok(SomeColumns { rows, columns, end: reader.position })
}

struct Reader<'a> {
    bytes: &'a Bytes,
    position: usize,
}

impl Reader<'_> {
    fn take<const N: usize>(&mut self) -> Result<[u8; N], FrameError> {
        let needed = self.position.saturating_add(N);
        let found = self.bytes.get(self.position..needed).and_then(|slice| slice.try_into().ok());
        let found = found.ok_or(FrameError::Truncated { needed, have: self.bytes.len() })?;
        self.position = needed;
        Ok(found)
    }

    fn u16(&mut self) -> Result<u16, FrameError> {
        self.take().map(u16::from_le_bytes)
    }

    fn u32(&mut self) -> Result<u32, FrameError> {
        self.take().map(u32::from_le_bytes)
    }

    /// The type with this number, and its parameters if it has any.
    fn data_type(&mut self, number: u8) -> Result<DataType, FrameError> {
        if number != DECIMAL {
            return data_type_of(number).ok_or(FrameError::UnknownType(number));
        }
        let [precision, scale] = self.take()?;
        let data_type = DataType::Decimal128(precision, scale.cast_signed());
        if type_number(&data_type).is_some() {
            Ok(data_type)
        } else {
            Err(FrameError::UnsupportedType(data_type))
        }
    }

    fn decimals(&mut self, rows: usize, alignment: usize) -> Result<Buffer, FrameError> {
        self.position = self.position.next_multiple_of(DECIMAL_BYTES);
        self.buffer(rows.saturating_mul(DECIMAL_BYTES), alignment)
    }

    /// The next buffer of `len` bytes, aligned in memory for values of `alignment` bytes.
    fn buffer(&mut self, len: usize, alignment: usize) -> Result<Buffer, FrameError> {
        let start = align(self.position, len);
        let end = start.saturating_add(len);
        if end > self.bytes.len() {
            return Err(FrameError::Truncated { needed: end, have: self.bytes.len() });
        }
        self.position = end;
        let buffer = Buffer::from(self.bytes.slice(start..end));
        // Arrow asserts alignment; bytes from the network start anywhere.
        if buffer.as_ptr().align_offset(alignment) == 0 {
            Ok(buffer)
        } else {
            Ok(Buffer::from(buffer.as_slice()))
        }
    }

    fn bits(&mut self, rows: usize) -> Result<BooleanBuffer, FrameError> {
        Ok(BooleanBuffer::new(self.buffer(rows.div_ceil(8), 1)?, 0, rows))
    }

    fn column(
        &mut self,
        data_type: DataType,
        has_validity: bool,
        rows: usize,
        data_len: usize,
    ) -> Result<ArrayRef, FrameError> {
        let nulls = if has_validity { Some(NullBuffer::new(self.bits(rows)?)) } else { None };
        match data_type {
            DataType::Boolean => Ok(Arc::new(BooleanArray::new(self.bits(rows)?, nulls))),
            DataType::Utf8 | DataType::Binary => {
                let offset_bytes = rows.saturating_add(1).saturating_mul(size_of::<i32>());
                let offsets = self.buffer(offset_bytes, align_of::<i32>())?;
                let data = self.buffer(data_len, 1)?;
                if let Some(array) = byte_array(&data_type, &offsets, &data, nulls.as_ref()) {
                    return Ok(array);
                }
                // This slower check names the fault. It also accepts any bytes outside of the values.
                let builder = ArrayData::builder(data_type).len(rows).add_buffer(offsets).add_buffer(data);
                Ok(make_array(builder.nulls(nulls).build()?))
            }
            DataType::Decimal128(..) => {
                let values = ScalarBuffer::new(self.decimals(rows, DECIMAL_BYTES)?, 0, rows);
                Ok(Arc::new(Decimal128Array::try_new(values, nulls)?.with_data_type(data_type)))
            }
            other => with_primitive!(&other, Err(FrameError::UnsupportedType(other.clone())), |T| {
                self.primitive::<T>(rows, nulls)
            }),
        }
    }

    /// Goes behind a column without looking at its values.
    fn pass(
        &mut self,
        data_type: &DataType,
        has_validity: bool,
        rows: usize,
        data_len: usize,
    ) -> Result<(), FrameError> {
        let bits = rows.div_ceil(8);
        if has_validity {
            self.buffer(bits, 1)?;
        }
        let len = match data_type {
            DataType::Boolean => bits,
            DataType::Decimal128(..) => return self.decimals(rows, 1).map(drop),
            DataType::Utf8 | DataType::Binary => {
                self.buffer(rows.saturating_add(1).saturating_mul(size_of::<i32>()), 1)?;
                data_len
            }
            other => with_primitive!(other, return Err(FrameError::UnsupportedType(other.clone())), |T| {
                rows.saturating_mul(size_of::<<T as ArrowPrimitiveType>::Native>())
            }),
        };
        self.buffer(len, 1).map(drop)
    }

    fn primitive<T: ArrowPrimitiveType>(
        &mut self,
        rows: usize,
        nulls: Option<NullBuffer>,
    ) -> Result<ArrayRef, FrameError> {
        let width = size_of::<T::Native>();
        let buffer = self.buffer(rows.saturating_mul(width), width)?;
        let values = ScalarBuffer::<T::Native>::new(buffer, 0, rows);
        Ok(Arc::new(PrimitiveArray::<T>::try_new(values, nulls)?))
    }
}

/// A Utf8 or Binary array, validated a buffer at a time. `None` if a buffer is invalid. `offsets` must be aligned.
fn byte_array(
    data_type: &DataType,
    offsets: &Buffer,
    data: &Buffer,
    nulls: Option<&NullBuffer>,
) -> Option<ArrayRef> {
    let offsets = ScalarBuffer::<i32>::from(offsets.clone());
    // `OffsetBuffer::new` panics on these faults. Without an early exit, the loop is vectorized.
    let descends =
        offsets.iter().zip(offsets.get(1..)?).fold(false, |found, (start, end)| found | (start > end));
    if descends || *offsets.first()? < 0 {
        return None;
    }
    let (offsets, nulls) =
        (OffsetBuffer::new(offsets), nulls.filter(|nulls| nulls.null_count() > 0).cloned());
    if *data_type == DataType::Utf8 {
        Some(Arc::new(StringArray::try_new(offsets, data.clone(), nulls).ok()?))
    } else {
        Some(Arc::new(BinaryArray::try_new(offsets, data.clone(), nulls).ok()?))
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use arrow_array::{Float32Array, Int32Array, Int64Array, TimestampMillisecondArray};
    use proptest::prelude::*;

    use super::*;

    fn round_trip(columns: &[ArrayRef]) -> Frame {
        let mut bytes = Vec::new();
        encode(columns, &mut bytes).unwrap();
        let length = bytes.len();
        let frame = decode(&Bytes::from(bytes), 0).unwrap();
        assert_eq!(frame.end, length);
        assert_eq!(frame.columns.len(), columns.len());
        for (read, written) in frame.columns.iter().zip(columns) {
            assert_eq!(read.as_ref(), written.as_ref());
        }
        frame
    }

    fn one_row() -> Vec<ArrayRef> {
        vec![
            Arc::new(TimestampMillisecondArray::from(vec![1_700_000_000_000])),
            Arc::new(Float32Array::from(vec![10.5])),
            Arc::new(Int32Array::from(vec![221])),
            Arc::new(Float32Array::from(vec![0.25])),
        ]
    }

    #[test]
    fn whole_buffer_checks_are_as_strict_as_those_of_each_value() {
        let all = || -1..6_i32;
        let triples = || all().flat_map(move |a| all().flat_map(move |b| all().map(move |c| vec![a, b, c])));
        for data_type in [DataType::Utf8, DataType::Binary] {
            for (bytes, is_text) in [("aöb".as_bytes(), true), (b"a\xffbc".as_slice(), false)] {
                for triple in triples() {
                    let (offsets, data) = (Buffer::from_vec(triple), Buffer::from(bytes));
                    let found = byte_array(&data_type, &offsets, &data, None).map(|array| array.to_data());
                    let builder = ArrayData::builder(data_type.clone()).len(2);
                    let expected = builder.add_buffer(offsets).add_buffer(data).build().ok();
                    assert_eq!(found, expected.filter(|_| is_text || data_type == DataType::Binary));
                }
            }
        }
    }

    #[test]
    fn parts_make_the_frame_of_their_concatenation() {
        // NULLs are rare, so that some parts have none. Buffers pass the size from which they are aligned to 64 bytes.
        let values = || (0..1_500).map(|n: i32| (n % 701 != 9).then_some(n));
        let decimals: Decimal128Array = values().map(|n| n.map(i128::from)).collect();
        let columns: Vec<ArrayRef> = vec![
            Arc::new(Int64Array::from_iter_values(0..1_500)),
            Arc::new(values().collect::<Int32Array>()),
            Arc::new(values().map(|n| n.map(|n| n % 3 == 0)).collect::<BooleanArray>()),
            Arc::new(values().map(|n| n.map(|n| format!("ö{n}"))).collect::<StringArray>()),
            Arc::new(decimals.with_precision_and_scale(12, 2).unwrap()),
            Arc::new(values().map(|n| n.map(i32::to_le_bytes)).collect::<BinaryArray>()),
        ];
        let slice =
            |from: usize, to: usize| columns.iter().map(|c| c.slice(from, to - from)).collect::<Vec<_>>();
        for cuts in [&[0, 3, 3, 11, 700, 1_500][..], &[5, 6, 9], &[7, 7, 7], &[13, 800, 801, 1_403]] {
            let whole = slice(cuts[0], cuts[cuts.len() - 1]);
            let parts: Vec<_> = cuts.windows(2).map(|cut| slice(cut[0], cut[1])).collect();
            let (mut of_whole, mut of_parts) = (vec![1], vec![1]);
            encode(&whole, &mut of_whole).unwrap();
            encode_parts(&parts.iter().map(Vec::as_slice).collect::<Vec<_>>(), &mut of_parts).unwrap();
            assert!(of_parts == of_whole, "{cuts:?}");
            round_trip(&whole);
        }
        let mut out = Vec::new();
        assert!(encode_parts(&[&columns[..2], &columns[..1]], &mut out).is_err());
        assert!(encode_parts(&[&columns[..1], &columns[1..2]], &mut out).is_err());
        assert!(encode_parts(&[], &mut out).is_err() && out.is_empty());
    }

    #[test]
    fn a_lone_row_is_small() {
        let mut bytes = Vec::new();
        encode(&one_row(), &mut bytes).unwrap();
        assert_eq!(bytes.len(), 44);
        round_trip(&one_row());
    }

    /// Every choice of columns of every type gives those columns, and ends where the frame does.
    #[test]
    fn some_columns_are_read_and_the_others_passed_over() {
        let columns: Vec<ArrayRef> = vec![
            Arc::new(TimestampMillisecondArray::from(vec![1, 2, 3])),
            Arc::new(StringArray::from(vec![Some("a"), None, Some("größe")])),
            Arc::new(BooleanArray::from(vec![None, Some(true), Some(false)])),
            Arc::new(BinaryArray::from(vec![&b"\xff"[..], b"", b"xyz"])),
            Arc::new(Float32Array::from(vec![Some(0.5), None, None])),
            Arc::new(Int64Array::from(vec![4, 5, 6])),
        ];
        let mut bytes = Vec::new();
        encode(&columns, &mut bytes).unwrap();
        let (end, bytes) = (bytes.len(), Bytes::from(bytes));
        for choice in 0_u32..1 << columns.len() {
            let is_wanted = |at: usize| choice & (1 << at) != 0;
            let some = decode_some(&bytes, 0, is_wanted).unwrap();
            let wanted: Vec<_> =
                columns.iter().enumerate().map(|(at, column)| is_wanted(at).then_some(column)).collect();
            assert_eq!(some.columns.iter().map(Option::as_ref).collect::<Vec<_>>(), wanted, "{choice:b}");
            assert_eq!((some.rows, some.end), (3, end), "{choice:b}");
        }
    }

    /// What is passed over is not decoded: text that is none does no harm there. Where it would end is checked all the same.
    #[test]
    fn what_is_passed_over_is_not_decoded() {
        let columns: Vec<ArrayRef> =
            vec![Arc::new(Int64Array::from(vec![1])), Arc::new(StringArray::from(vec!["damaged"]))];
        let mut bytes = Vec::new();
        encode(&columns, &mut bytes).unwrap();
        let at = bytes.windows(7).position(|window| window == b"damaged").unwrap();
        bytes[at] = 0xFF;
        let bytes = Bytes::from(bytes);
        assert!(decode(&bytes, 0).is_err());
        let some = decode_some(&bytes, 0, |at| at == 0).unwrap();
        assert_eq!((some.columns[0].as_ref(), some.columns[1].as_ref()), (Some(&columns[0]), None));
        let cut = bytes.slice(..at + 3);
        assert_matches!(decode_some(&cut, 0, |_| false), Err(FrameError::Truncated { .. }));
    }

    #[test]
    fn slices_with_nulls_start_anew() {
        let columns: Vec<ArrayRef> = vec![
            Arc::new(StringArray::from(vec![Some("a"), None, Some("größe"), Some(""), Some("end")])),
            Arc::new(BooleanArray::from(vec![None, Some(true), Some(false), None, Some(true)])),
            Arc::new(BinaryArray::from(vec![Some(&b"\xff"[..]), None, Some(b""), Some(b"\0\0"), Some(b"x")])),
            Arc::new(Int64Array::from(vec![Some(1), Some(2), None, Some(4), Some(i64::MIN)])),
        ];
        round_trip(&columns);
        let sliced: Vec<_> = columns.iter().map(|c| c.slice(1, 3)).collect();
        round_trip(&sliced);
        let empty: Vec<_> = columns.iter().map(|c| c.slice(2, 0)).collect();
        round_trip(&empty);
    }

    #[test]
    fn wide_buffers_lie_on_cache_lines_and_are_not_copied() {
        let mut bytes = vec![0; 64];
        let values: ArrayRef = Arc::new(Int64Array::from_iter_values(0..4_096));
        encode(&[values], &mut bytes).unwrap();
        let bytes = Bytes::from(bytes);
        let frame = decode(&bytes, 64).unwrap();
        let array = frame.columns[0].as_primitive::<Int64Type>();
        let offset = array.values().as_ptr() as usize - bytes.as_ptr() as usize;
        assert!(offset < bytes.len() && offset.is_multiple_of(64), "copied or unaligned: {offset}");
    }

    #[test]
    fn unaligned_memory_is_copied() {
        let mut bytes = vec![0; 1];
        let mut frame = Vec::new();
        encode(&one_row(), &mut frame).unwrap();
        bytes.extend_from_slice(&frame);
        for shift in 0..8 {
            let mut shifted = vec![0; shift];
            shifted.extend_from_slice(&frame);
            let read = decode(&Bytes::from(shifted).slice(shift..), 0).unwrap();
            assert_eq!(read.columns[0].as_ref(), one_row()[0].as_ref());
        }
    }

    #[test]
    fn says_what_it_cannot_carry() {
        let odd: ArrayRef = Arc::new(arrow_array::Date32Array::from(vec![1]));
        let mut out = vec![7];
        assert_matches!(encode(&[odd], &mut out), Err(FrameError::UnsupportedType(DataType::Date32)));
        assert_eq!(out, [7], "a refused frame leaves nothing behind");
        assert_matches!(encode(&[], &mut out), Err(FrameError::Shape(_)));
    }

    proptest! {
        #[test]
        fn damaged_frames_never_panic(
            texts in prop::collection::vec(prop::option::of("\\PC{0,12}"), 1..20),
            flips in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..4),
            cut in any::<prop::sample::Index>(),
        ) {
            let numbers = Int64Array::from_iter(texts.iter().map(|t| t.as_ref().map(|t| t.len() as i64)));
            let columns: Vec<ArrayRef> = vec![Arc::new(StringArray::from(texts)), Arc::new(numbers)];
            round_trip(&columns);
            let mut bytes = Vec::new();
            encode(&columns, &mut bytes).unwrap();
            for (index, byte) in flips {
                let at = index.index(bytes.len());
                bytes[at] = byte;
            }
            bytes.truncate(cut.index(bytes.len() + 1));
            let _ = decode(&Bytes::from(bytes), 0);
        }
    }

    fn decimal_frame() -> (Vec<ArrayRef>, Vec<u8>) {
        let decimals = Decimal128Array::from(vec![Some(-2), None]).with_precision_and_scale(20, 3).unwrap();
        let columns: Vec<ArrayRef> = vec![Arc::new(decimals), Arc::new(BooleanArray::from(vec![true, true]))];
        let mut bytes = Vec::new();
        encode(&columns, &mut bytes).unwrap();
        (columns, bytes)
    }

    #[test]
    fn golden_decimal_frame_decodes_at_any_address() {
        let (columns, bytes) = decimal_frame();
        let descriptor = [2, 0, 0, 0, 2, 0, 0, 0, 17, 1, 20, 3, 1, 0, 0, 0];
        assert_eq!(bytes, [&descriptor[..], &[1], &[0; 15], &[0xFE], &[0xFF; 15], &[0; 16], &[3]].concat());
        for shift in 0..16 {
            let shifted = Bytes::from([vec![0; shift], bytes.clone()].concat()).slice(shift..);
            assert_eq!(decode(&shifted, 0).unwrap().columns, columns);
            assert_eq!(
                decode_some(&shifted, 0, |at| at == 1).unwrap().columns,
                [None, Some(columns[1].clone())]
            );
        }
    }

    #[test]
    fn fuzz_every_byte_of_a_decimal_frame() {
        let (_, bytes) = decimal_frame();
        for at in 0..bytes.len() {
            assert!(decode(&Bytes::copy_from_slice(&bytes[..at]), 0).is_err());
            for byte in 0..=u8::MAX {
                let mut changed = bytes.clone();
                changed[at] = byte;
                let is_valid = decode(&changed.into(), 0).is_ok();
                match at {
                    10 => assert_eq!(is_valid, (3..=38).contains(&byte), "precision={byte}"),
                    11 => assert_eq!(is_valid, byte <= 20, "scale={byte}"),
                    _ => {}
                }
            }
        }
    }
}
