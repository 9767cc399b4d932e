//! The memory layout of a cached row, and its conversion from and to Arrow columns.

use std::cmp::Ordering;
use std::ops::Range;
use std::sync::Arc;

use arrow::array::ArrayData;
use arrow_array::cast::AsArray;
use arrow_array::types::{BinaryType, Utf8Type};
use arrow_array::{Array, ArrayRef, BooleanArray, GenericByteArray, make_array};
use arrow_buffer::{
    ArrowNativeType, BooleanBuffer, Buffer, MutableBuffer, NullBuffer, NullBufferBuilder, OffsetBuffer,
    ScalarBuffer,
};
use arrow_schema::{ArrowError, DataType};
use model::{ColumnId, Precision, TableSchema};

use crate::block::RowBlock;
use crate::rows::ticks_of;

/// Size of a string's slot: its 32-bit offset in the page's string buffer and its 32-bit length.
pub(super) const TEXT_SLOT_BYTES: usize = 8;

/// A cached row is a validity bitmap followed by a fixed-width slot per column.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Layout {
    /// All columns except the primary timestamp, which is stored separately, and a BLOB, which is not cached.
    pub(super) slots: Vec<Slot>,
    pub(super) row_bytes: usize,
    /// Index of the second column of a composite key.
    pub(super) key: Option<usize>,
    /// Whether each column keeps its last non-NULL value. Disabled for composite keys, where each value would need
    /// its own key to break timestamp ties.
    pub(super) keeps_values: bool,
}

/// The location of a column in a row.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Slot {
    pub(super) id: ColumnId,
    pub(super) data_type: DataType,
    /// Byte offset in the row.
    pub(super) at: usize,
    pub(super) width: usize,
}

impl Slot {
    pub(super) fn is_text(&self) -> bool {
        matches!(self.data_type, DataType::Utf8 | DataType::Binary)
    }
}

impl Layout {
    pub(super) fn new(schema: &TableSchema, precision: Precision, keeps_values: bool) -> Self {
        let columns = schema.columns.iter().filter(|column| column.id != ColumnId::TIMESTAMP);
        let columns = columns.filter(|column| !column.data_type.is_blob());
        let mut at = columns.clone().count().div_ceil(8);
        let slots = columns.clone().map(|column| {
            let data_type = column.data_type.arrow(precision);
            let width = match data_type {
                DataType::Utf8 | DataType::Binary => TEXT_SLOT_BYTES,
                // A boolean takes a byte.
                _ => data_type.primitive_width().unwrap_or(1),
            };
            at += width;
            Slot { id: column.id, data_type, at: at - width, width }
        });
        let slots = slots.collect();
        let key = schema.key().and_then(|key| columns.clone().position(|column| column.id == key.id));
        Self { slots, row_bytes: at, key, keeps_values: keeps_values && key.is_none() }
    }

    /// The slot index of a column.
    pub(super) fn column(&self, id: ColumnId) -> Option<usize> {
        self.slots.iter().position(|slot| slot.id == id)
    }

    /// Minimum bytes per table, including its timestamp and uid.
    pub(super) fn table_bytes(&self) -> usize {
        self.row_bytes + size_of::<i64>() + 1
    }
}

/// A written block, prepared for updating the cache.
#[derive(Debug)]
pub(super) struct IncomingRows {
    pub(super) ticks: ScalarBuffer<i64>,
    /// Indexed by slot; `None` for columns that the block does not supply.
    pub(super) columns: Vec<Option<ColumnValues>>,
    /// Whether missing columns mean NULL instead of keeping the older value.
    pub(super) complete: bool,
    never_null: bool,
}

impl IncomingRows {
    /// `None` for rows that do not fit the layout.
    pub(super) fn new(block: &RowBlock, layout: &Layout) -> Option<Self> {
        let ticks = ticks_of(&block.columns.first()?.1)?;
        let mut columns = Vec::with_capacity(layout.slots.len());
        for slot in &layout.slots {
            let supplied = block.columns.iter().find(|(id, _)| *id == slot.id);
            columns.push(match supplied {
                Some((_, array)) => Some(ColumnValues::new(array, slot, ticks.len())?),
                None => None,
            });
        }
        let never_null =
            columns.iter().all(|cells| cells.as_ref().is_some_and(|cells| cells.nulls.is_none()));
        Some(Self { ticks, columns, complete: block.complete, never_null })
    }

    /// Whether the row is non-NULL in every column.
    pub(super) fn is_whole(&self, row: usize) -> bool {
        let has_value =
            |cells: &Option<ColumnValues>| cells.as_ref().is_some_and(|cells| !cells.is_null(row));
        self.never_null || self.columns.iter().all(has_value)
    }
}

/// The values of one column as bytes.
#[derive(Debug)]
pub(super) struct ColumnValues {
    values: Values,
    nulls: Option<NullBuffer>,
}

#[derive(Debug)]
enum Values {
    Bits(BooleanBuffer),
    Numbers { bytes: Buffer, width: usize },
    Texts { offsets: OffsetBuffer<i32>, bytes: Buffer },
}

impl ColumnValues {
    /// Returns `None` unless `array` has `rows` values of the slot's type.
    fn new(array: &ArrayRef, slot: &Slot, rows: usize) -> Option<Self> {
        if *array.data_type() != slot.data_type || array.len() != rows {
            return None;
        }
        let values = match array.data_type() {
            DataType::Boolean => Values::Bits(array.as_boolean().values().clone()),
            DataType::Utf8 => {
                let texts = array.as_string::<i32>();
                Values::Texts { offsets: texts.offsets().clone(), bytes: texts.values().clone() }
            }
            DataType::Binary => {
                let texts = array.as_binary::<i32>();
                Values::Texts { offsets: texts.offsets().clone(), bytes: texts.values().clone() }
            }
            _ => {
                let data = array.to_data();
                let (start, len) = (data.offset() * slot.width, data.len() * slot.width);
                let bytes = data.buffers().first().filter(|bytes| start + len <= bytes.len())?;
                Values::Numbers { bytes: bytes.slice_with_length(start, len), width: slot.width }
            }
        };
        Some(Self { values, nulls: array.nulls().cloned() })
    }

    fn is_null(&self, row: usize) -> bool {
        self.nulls.as_ref().is_some_and(|nulls| nulls.is_null(row))
    }

    /// `None` for NULL.
    pub(super) fn value(&self, row: usize) -> Option<&[u8]> {
        if self.is_null(row) {
            return None;
        }
        match &self.values {
            Values::Bits(bits) => Some(if bits.value(row) { &[1] } else { &[0] }),
            Values::Numbers { bytes, width } => bytes.get(row * width..(row + 1) * width),
            Values::Texts { offsets, bytes } => {
                let (start, end) = (offsets.get(row)?, offsets.get(row + 1)?);
                bytes.get(start.as_usize()..end.as_usize())
            }
        }
    }

    /// The last non-NULL row in `rows`.
    pub(super) fn last_value(&self, rows: &Range<usize>) -> Option<usize> {
        let last = rows.end.checked_sub(1).filter(|last| *last >= rows.start)?;
        let Some(nulls) = self.nulls.as_ref().filter(|nulls| nulls.is_null(last)) else { return Some(last) };
        let values = nulls.inner().slice(rows.start, rows.len());
        values.set_slices().last().map(|(_, end)| rows.start + end - 1)
    }
}

/// Compares two values of a composite key's second column. `None` if a number has the wrong width.
pub(super) fn key_order(data_type: &DataType, a: &[u8], b: &[u8]) -> Option<Ordering> {
    macro_rules! numbers {
        ($native:ty) => {{
            let number = |bytes: &[u8]| bytes.try_into().map(<$native>::from_ne_bytes).ok();
            Some(number(a)?.cmp(&number(b)?))
        }};
    }
    match data_type {
        DataType::Int32 => numbers!(i32),
        DataType::Int64 => numbers!(i64),
        DataType::UInt32 => numbers!(u32),
        DataType::UInt64 => numbers!(u64),
        _ => Some(a.cmp(b)),
    }
}

/// Builds an array of `data_type` from `rows` cached values.
pub(super) fn array<'a>(
    data_type: &DataType,
    rows: usize,
    values: impl Iterator<Item = Option<&'a [u8]>>,
) -> Result<ArrayRef, ArrowError> {
    if *data_type == DataType::Boolean {
        return Ok(Arc::new(values.map(|value| value.map(|byte| byte == [1])).collect::<BooleanArray>()));
    }
    let mut nulls = NullBufferBuilder::new(rows);
    let mut bytes = MutableBuffer::new(0);
    if let Some(width) = data_type.primitive_width() {
        for value in values {
            nulls.append(value.is_some());
            match value {
                Some(value) => bytes.extend_from_slice(value),
                None => bytes.extend_zeros(width),
            }
        }
        let data = ArrayData::builder(data_type.clone()).len(rows).nulls(nulls.finish());
        return Ok(make_array(data.add_buffer(bytes.into()).build()?));
    }
    let mut lengths = Vec::with_capacity(rows);
    for value in values {
        nulls.append(value.is_some());
        bytes.extend_from_slice(value.unwrap_or_default());
        lengths.push(value.map_or(0, <[u8]>::len));
    }
    let (offsets, bytes, nulls) = (OffsetBuffer::from_lengths(lengths), bytes.into(), nulls.finish());
    Ok(match data_type {
        DataType::Utf8 => Arc::new(GenericByteArray::<Utf8Type>::try_new(offsets, bytes, nulls)?),
        _ => Arc::new(GenericByteArray::<BinaryType>::try_new(offsets, bytes, nulls)?),
    })
}
