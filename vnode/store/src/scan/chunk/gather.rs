//! Copies one page of a column out of a chunk's blocks.

use std::sync::Arc;

use arrow::array::ArrayData;
use arrow_array::types::{BinaryType, ByteArrayType, Utf8Type};
use arrow_array::{Array as _, ArrayRef, BooleanArray, GenericByteArray, Int32Array, make_array};
use arrow_buffer::bit_util::get_bit;
use arrow_buffer::{
    ArrowNativeType, BooleanBufferBuilder, Buffer, NullBuffer, NullBufferBuilder, OffsetBuffer,
};
use arrow_schema::{ArrowError, DataType};
use model::invariant::Invariant as _;
use model::{ColumnId, Error, Result};

use super::layout::Piece;
use crate::conversion::Conversion;
use crate::memtable::Chunk;
use crate::scan::dictionary::dictionary;

/// Text gets a dictionary if a page has at least this many rows for each distinct value.
const ROWS_PER_ENTRY_MIN: usize = 8;

const IN_BLOCK: &str = "a piece lies within its block";

/// One column of a chunk, in apply order.
#[derive(Debug)]
pub(super) struct BlockColumns {
    data_type: DataType,
    /// For each block; `None` if it lacks the column.
    arrays: Vec<Option<ArrayData>>,
    has_nulls: bool,
}

impl BlockColumns {
    /// Converts the blocks that were written with another type.
    pub(super) fn of(chunk: &Chunk, id: ColumnId, data_type: &DataType, convert: Conversion) -> Result<Self> {
        let arrays = chunk.blocks().map(|block| {
            block.column(id).map(|array| convert(array, data_type).map(|array| array.to_data())).transpose()
        });
        let arrays: Vec<Option<ArrayData>> = arrays.collect::<Result<_>>()?;
        let has_nulls = arrays.iter().any(|array| array.as_ref().is_none_or(|array| array.null_count() > 0));
        Ok(Self { data_type: data_type.clone(), arrays, has_nulls })
    }

    /// The values of `pieces`, which have `rows` rows. Text that repeats is returned as a dictionary.
    pub(super) fn gather(&self, pieces: &[Piece], rows: usize) -> Result<ArrayRef> {
        let nulls = if self.has_nulls { self.nulls(pieces, rows)? } else { None };
        let array = match (&self.data_type, self.data_type.primitive_width()) {
            (DataType::Utf8, _) => Self::bytes::<Utf8Type>(&self.byte_values(pieces, rows)?, nulls),
            (DataType::Binary, _) => Self::bytes::<BinaryType>(&self.byte_values(pieces, rows)?, nulls),
            (DataType::Boolean, _) => Ok(self.booleans(pieces, rows, nulls)?),
            (_, Some(1)) => self.primitive(self.values::<u8>(pieces, rows)?, rows, nulls),
            (_, Some(2)) => self.primitive(self.values::<u16>(pieces, rows)?, rows, nulls),
            (_, Some(4)) => self.primitive(self.values::<u32>(pieces, rows)?, rows, nulls),
            (_, Some(8)) => self.primitive(self.values::<u64>(pieces, rows)?, rows, nulls),
            (_, Some(16)) => self.primitive(self.values::<i128>(pieces, rows)?, rows, nulls),
            (other, _) => Err(ArrowError::InvalidArgumentError(format!("no column has the type {other}"))),
        };
        array.map_err(|e| Error::internal("cannot regroup the rows of a memtable").caused_by(e))
    }

    /// `None` if the piece's block lacks the column.
    #[inline]
    fn array(&self, piece: Piece) -> Result<Option<&ArrayData>> {
        self.arrays.get(piece.block()).map(Option::as_ref).invariant(IN_BLOCK)
    }

    fn nulls(&self, pieces: &[Piece], rows: usize) -> Result<Option<NullBuffer>> {
        let mut nulls = NullBufferBuilder::new(rows);
        for piece in pieces {
            match self.array(*piece)?.map(ArrayData::nulls) {
                None => nulls.append_n_nulls(piece.rows().len()),
                Some(None) => nulls.append_n_non_nulls(piece.rows().len()),
                Some(Some(own)) => piece.rows().for_each(|row| nulls.append(own.is_valid(row))),
            }
        }
        Ok(nulls.finish())
    }

    /// Copies fixed-width values as integers of their size.
    fn values<T: ArrowNativeType>(&self, pieces: &[Piece], rows: usize) -> Result<Buffer> {
        let blocks = self.arrays.iter().map(|array| array.as_ref().map(|array| array.buffer::<T>(0)));
        let blocks: Vec<Option<&[T]>> = blocks.collect();
        let mut values: Vec<T> = Vec::with_capacity(rows);
        for piece in pieces {
            match *blocks.get(piece.block()).invariant(IN_BLOCK)? {
                Some(block) => match block.get(piece.rows()).invariant(IN_BLOCK)? {
                    [value] => values.push(*value),
                    several => values.extend_from_slice(several),
                },
                None => values.resize(values.len() + piece.rows().len(), T::default()),
            }
        }
        Ok(Buffer::from_vec(values))
    }

    fn primitive(
        &self,
        values: Buffer,
        rows: usize,
        nulls: Option<NullBuffer>,
    ) -> Result<ArrayRef, ArrowError> {
        let data = ArrayData::builder(self.data_type.clone()).len(rows).add_buffer(values).nulls(nulls);
        data.build().map(make_array)
    }

    fn booleans(&self, pieces: &[Piece], rows: usize, nulls: Option<NullBuffer>) -> Result<ArrayRef> {
        let mut values = BooleanBufferBuilder::new(rows);
        for piece in pieces {
            match self.array(*piece)? {
                Some(array) => {
                    let bits = array.buffers().first().filter(|_| piece.rows().end <= array.len());
                    let (bits, offset) = (bits.invariant(IN_BLOCK)?, array.offset());
                    piece.rows().for_each(|row| values.append(get_bit(bits.as_slice(), offset + row)));
                }
                None => values.append_n(piece.rows().len(), false),
            }
        }
        Ok(Arc::new(BooleanArray::new(values.finish(), nulls)))
    }

    fn bytes<T: ByteArrayType<Offset = i32>>(
        values: &[&[u8]],
        nulls: Option<NullBuffer>,
    ) -> Result<ArrayRef, ArrowError> {
        match encode(values) {
            Some((keys, entries)) => {
                dictionary(Int32Array::try_new(keys.into(), nulls)?, &byte_array::<T>(&entries, None)?)
            }
            None => byte_array::<T>(values, nulls),
        }
    }

    /// The bytes of each row; empty for a NULL.
    fn byte_values(&self, pieces: &[Piece], rows: usize) -> Result<Vec<&[u8]>> {
        let mut values: Vec<&[u8]> = Vec::with_capacity(rows);
        for piece in pieces {
            let Some(array) = self.array(*piece)? else {
                values.resize(values.len() + piece.rows().len(), &[]);
                continue;
            };
            let rows = piece.rows();
            let offsets = array.buffer::<i32>(0).get(rows.start..=rows.end).invariant(IN_BLOCK)?;
            let bytes =
                array.buffers().get(1).map(Buffer::as_slice).invariant("text has a buffer of bytes")?;
            for (row, [start, end]) in rows.zip(offsets.array_windows::<2>()) {
                values.push(match array.is_valid(row) {
                    true => bytes.get(start.as_usize()..end.as_usize()).invariant(IN_BLOCK)?,
                    false => &[],
                });
            }
        }
        Ok(values)
    }
}

/// A key for each value, and the distinct values; `None` if those are many.
fn encode<'a>(values: &[&'a [u8]]) -> Option<(Vec<i32>, Vec<&'a [u8]>)> {
    let (mut keys, mut entries) = (Vec::with_capacity(values.len()), Vec::new());
    let mut known: hashbrown::HashMap<&[u8], i32> = hashbrown::HashMap::new();
    for value in values {
        let next = i32::try_from(entries.len()).ok()?;
        let key = *known.entry(*value).or_insert(next);
        if key == next {
            entries.push(*value);
            if entries.len() * ROWS_PER_ENTRY_MIN > values.len() {
                return None;
            }
        }
        keys.push(key);
    }
    Some((keys, entries))
}

fn byte_array<T: ByteArrayType<Offset = i32>>(
    values: &[&[u8]],
    nulls: Option<NullBuffer>,
) -> Result<ArrayRef, ArrowError> {
    // A page is at most a few megabytes, so the offsets cannot overflow.
    let offsets = OffsetBuffer::from_lengths(values.iter().map(|value| value.len()));
    Ok(Arc::new(GenericByteArray::<T>::try_new(offsets, Buffer::from_vec(values.concat()), nulls)?))
}
