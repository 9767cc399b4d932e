//! The parsed values of a chunk: one 64-bit cell for each field, row after row.
//!
//! A row's vgroup and position are known only when the chunk is complete. Cells are then copied once, into Arrow arrays
//! of the exact size. A field that a point omits has no cell, so sparse rows cost only what they hold.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use arrow::array::{
    Array as _, ArrayData, ArrayRef, BinaryArray, BooleanArray, PrimitiveArray, StringArray, make_array,
    new_null_array,
};
use arrow::buffer::{Buffer, NullBuffer};
use arrow::datatypes::{
    ArrowPrimitiveType, DataType as Arrow, Float64Type, Int64Type, TimeUnit, TimestampMicrosecondType,
    TimestampMillisecondType, TimestampNanosecondType,
};
use hashbrown::HashMap;
use model::limits::ROW_BYTES_MAX;
use model::{ColumnDef, DataType, Error, Precision, Result};

use crate::value::{Data, Scalar};

/// The fixed memory of an Arrow array. It dominates when most rows have their own layout.
const ARRAY_BYTES: usize = 256;

#[derive(Clone, Copy, Debug)]
pub(super) struct Row {
    pub tick: i64,
    /// The index of its series, and of its table once that is known.
    pub owner: usize,
    pub values: RowValues,
    /// The point's number within the chunk.
    pub point: usize,
    /// The point's byte offset in the request.
    pub offset: usize,
}

/// Where a row's values are.
#[derive(Clone, Copy, Debug)]
pub(super) struct RowValues {
    pub layout: usize,
    first_cell: usize,
}

/// A set of supplied columns of one measurement.
#[derive(Debug)]
pub(super) struct Layout {
    pub measurement: usize,
    /// Ascending positions in the schema.
    pub columns: Vec<usize>,
    rows: usize,
}

#[derive(Debug, Default)]
pub(super) struct Cells {
    cells: Vec<u64>,
    /// One bit for each cell, up to the last NULL.
    nulls: Vec<u64>,
    /// The cell of a variable-length value is an index into these ranges of `heap`.
    ranges: Vec<Range<usize>>,
    heap: Vec<u8>,
    layouts: Vec<Layout>,
    /// By measurement and columns.
    layout_indexes: HashMap<Vec<usize>, usize>,
    key: Vec<usize>,
    layout_bytes: usize,
    widest: usize,
}

impl Cells {
    /// The memory of the values and of the arrays that they become in one vgroup.
    pub fn bytes(&self) -> usize {
        2 * (size_of_val(&*self.cells) + self.heap.len()) + size_of_val(&*self.ranges) + self.layout_bytes
    }

    /// The most memory that the arrays of further vgroups add.
    pub fn divided_bytes(&self, vgroups: usize) -> usize {
        let blocks = |layout: &Layout| layout.rows.min(vgroups).saturating_sub(1);
        self.layouts.iter().map(|layout| blocks(layout) * block_bytes(layout.columns.len())).sum()
    }

    /// The most columns that a row has.
    pub const fn widest(&self) -> usize {
        self.widest
    }

    pub fn layout(&self, index: usize) -> &Layout {
        &self.layouts[index]
    }

    /// Finds or adds the layout with these ascending `columns`.
    pub fn layout_of(&mut self, measurement: usize, columns: impl Iterator<Item = usize>) -> usize {
        self.key.clear();
        self.key.push(measurement);
        self.key.extend(columns);
        if let Some(&index) = self.layout_indexes.get(&self.key) {
            return index;
        }
        let columns = self.key[1..].to_vec();
        self.layout_bytes += block_bytes(columns.len());
        self.widest = self.widest.max(columns.len());
        self.layout_indexes.insert(self.key.clone(), self.layouts.len());
        self.layouts.push(Layout { measurement, columns, rows: 0 });
        self.layouts.len() - 1
    }

    /// Starts a row. The caller pushes one value for each column of `layout`.
    #[inline]
    pub fn begin_row(&mut self, layout: usize) -> RowValues {
        self.layouts[layout].rows += 1;
        RowValues { layout, first_cell: self.cells.len() }
    }

    /// `value` has the type of its column.
    #[inline]
    pub fn push(&mut self, value: &Scalar<'_>) {
        let bytes: &[u8] = match &value.data {
            Data::Bits(bits, _) => return self.cells.push(*bits),
            Data::Text(text) => text.as_bytes(),
            Data::Bytes(bytes) => bytes,
            Data::Null => {
                self.mark_next_null();
                if !value.data_type.has_length() {
                    return self.cells.push(0);
                }
                &[]
            }
        };
        self.cells.push(self.ranges.len() as u64);
        self.ranges.push(self.heap.len()..self.heap.len() + bytes.len());
        self.heap.extend_from_slice(bytes);
    }

    fn mark_next_null(&mut self) {
        let cell = self.cells.len();
        self.nulls.resize(cell / 64 + 1, 0);
        self.nulls[cell / 64] |= 1 << (cell % 64);
    }

    fn is_null(&self, cell: usize) -> bool {
        self.nulls.get(cell / 64).is_some_and(|bits| (bits >> (cell % 64)) & 1 == 1)
    }

    #[expect(clippy::cast_possible_truncation, reason = "the cell holds an index")]
    fn bytes_at(&self, cell: usize) -> &[u8] {
        &self.heap[self.ranges[self.cells[cell] as usize].clone()]
    }

    /// The position of each column that a row supplies, and its cell.
    pub fn of_row(&self, values: RowValues) -> impl Iterator<Item = (usize, usize)> {
        self.layouts[values.layout].columns.iter().copied().zip(values.first_cell..)
    }

    /// Whether `cell` has a value that `other`, a cell of the same column, lacks.
    pub fn is_lost(&self, cell: usize, other: usize, data_type: DataType) -> bool {
        let differs = match data_type.has_length() {
            true => self.bytes_at(cell) != self.bytes_at(other),
            false => self.cells[cell] != self.cells[other],
        };
        !self.is_null(cell) && (differs || self.is_null(other))
    }

    /// A value that is not NULL, for the rejected log.
    pub fn spelling(&self, cell: usize, data_type: DataType) -> Vec<u8> {
        match data_type.has_length() {
            true => self.bytes_at(cell).to_vec(),
            false => Scalar::bits(data_type, self.cells[cell]).text().into_owned().into_bytes(),
        }
    }

    /// Merges rows with the same table and timestamp. For each column, the last row that supplies it wins. The result is one
    /// row, or several with different columns if one would exceed the limit of a row.
    pub fn merge(&mut self, rows: &[Row], measurement: usize, schema: &[ColumnDef]) -> Vec<RowValues> {
        let mut winners = BTreeMap::new();
        for Row { values, .. } in rows {
            winners.extend(self.of_row(*values));
        }
        let (mut merged, mut part, mut bytes) = (Vec::new(), Vec::new(), size_of::<i64>());
        for (column, cell) in winners {
            let data_type = schema[column].data_type;
            let held = match data_type.has_length() {
                true => self.bytes_at(cell).len(),
                false => data_type.length().into(),
            };
            if bytes + held > ROW_BYTES_MAX {
                merged.push(self.copy_row(measurement, &std::mem::take(&mut part)));
                bytes = size_of::<i64>();
            }
            part.push((column, cell));
            bytes += held;
        }
        merged.push(self.copy_row(measurement, &part));
        merged
    }

    /// Adds a row with these columns and cells.
    fn copy_row(&mut self, measurement: usize, cells: &[(usize, usize)]) -> RowValues {
        let layout = self.layout_of(measurement, cells.iter().map(|(column, _)| *column));
        let values = self.begin_row(layout);
        for &(_, cell) in cells {
            if self.is_null(cell) {
                self.mark_next_null();
            }
            self.cells.push(self.cells[cell]);
        }
        values
    }

    /// The column at `position` in the layout that `rows` share.
    #[expect(clippy::cast_possible_truncation, reason = "a cell holds a value of its column's width")]
    pub fn array(
        &self,
        rows: &[RowValues],
        position: usize,
        data_type: DataType,
        precision: Precision,
    ) -> Result<ArrayRef> {
        let indexes = rows.iter().map(|row| row.first_cell + position);
        let has_nulls = !self.nulls.is_empty() && indexes.clone().any(|cell| self.is_null(cell));
        let nulls: Option<NullBuffer> =
            has_nulls.then(|| indexes.clone().map(|cell| !self.is_null(cell)).collect());
        // No point has a value for some types, such as DECIMAL, but it can have a NULL.
        if nulls.as_ref().is_some_and(|nulls| nulls.null_count() == rows.len()) {
            return Ok(new_null_array(&data_type.arrow(precision), rows.len()));
        }
        if data_type.has_length() {
            return variable_array(data_type, indexes.map(|cell| self.bytes_at(cell)), nulls);
        }
        let cells = indexes.map(|cell| self.cells[cell]);
        let values = match (data_type, data_type.length()) {
            (DataType::Bool, _) => {
                return Ok(Arc::new(BooleanArray::new(cells.map(|cell| cell != 0).collect(), nulls)));
            }
            (_, 1) => Buffer::from_vec(cells.map(|cell| cell as u8).collect()),
            (_, 2) => Buffer::from_vec(cells.map(|cell| cell as u16).collect()),
            (_, 4) => Buffer::from_vec(cells.map(|cell| cell as u32).collect()),
            _ => Buffer::from_vec(cells.collect()),
        };
        fixed_array(data_type, precision, values, nulls)
    }
}

/// With the array of the timestamps.
const fn block_bytes(columns: usize) -> usize {
    (1 + columns) * ARRAY_BYTES
}

pub(super) fn fixed_array(
    data_type: DataType,
    precision: Precision,
    values: Buffer,
    nulls: Option<NullBuffer>,
) -> Result<ArrayRef> {
    // `ArrayData` costs more than a few rows do, so the usual types of metrics bypass it.
    match data_type.arrow(precision) {
        Arrow::Timestamp(TimeUnit::Millisecond, None) => primitive::<TimestampMillisecondType>(values, nulls),
        Arrow::Timestamp(TimeUnit::Microsecond, None) => primitive::<TimestampMicrosecondType>(values, nulls),
        Arrow::Timestamp(TimeUnit::Nanosecond, None) => primitive::<TimestampNanosecondType>(values, nulls),
        Arrow::Float64 => primitive::<Float64Type>(values, nulls),
        Arrow::Int64 => primitive::<Int64Type>(values, nulls),
        other => {
            let rows = values.len() / usize::from(data_type.length());
            let data = ArrayData::builder(other).len(rows).nulls(nulls).add_buffer(values);
            data.build().map(make_array).map_err(Error::internal)
        }
    }
}

/// `values` must come from a vector whose elements have the width of `T`.
fn primitive<T: ArrowPrimitiveType>(values: Buffer, nulls: Option<NullBuffer>) -> Result<ArrayRef> {
    Ok(Arc::new(PrimitiveArray::<T>::try_new(values.into(), nulls).map_err(Error::internal)?))
}

fn variable_array<'a>(
    data_type: DataType,
    values: impl Iterator<Item = &'a [u8]>,
    nulls: Option<NullBuffer>,
) -> Result<ArrayRef> {
    let binary = match data_type {
        // Only NULL and `G"null"` have no bytes.
        DataType::Geometry(_) => {
            values.map(|bytes| (!bytes.is_empty()).then_some(bytes)).collect::<BinaryArray>()
        }
        _ => {
            let (offsets, bytes, _) = BinaryArray::from_iter_values(values).into_parts();
            BinaryArray::try_new(offsets, bytes, nulls).map_err(Error::internal)?
        }
    };
    let mut array: ArrayRef = match data_type.is_string() {
        true => Arc::new(StringArray::try_from_binary(binary).map_err(Error::internal)?),
        false => Arc::new(binary),
    };
    array.shrink_to_fit();
    Ok(array)
}
