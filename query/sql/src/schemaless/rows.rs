//! The parsed values of a chunk: one 64-bit cell for each field, row after row.
//!
//! A row's vgroup and position are known only when the chunk is complete. Cells are then copied once, into Arrow arrays
//! of the exact size.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use arrow::array::{Array as _, ArrayData, ArrayRef, BinaryArray, BooleanArray, StringArray, make_array};
use arrow::buffer::{Buffer, NullBuffer};
use hashbrown::HashMap;
use model::{DataType, Error, Precision, Result};

use super::point::{Data, NULL_DOUBLE, Scalar};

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

#[derive(Debug, Default)]
pub(super) struct Cells {
    cells: Vec<u64>,
    /// The cell of a variable-length value is an index into these ranges of `heap`.
    ranges: Vec<Range<usize>>,
    heap: Vec<u8>,
    /// Each distinct set of supplied columns, as ascending indexes into a measurement's columns.
    layouts: Vec<Vec<usize>>,
    layout_indexes: HashMap<Vec<usize>, usize>,
    last_layout: usize,
    layout_bytes: usize,
}

impl Cells {
    /// The memory of the values and of the arrays that they will become.
    pub fn bytes(&self) -> usize {
        2 * (size_of_val(&*self.cells) + self.heap.len()) + size_of_val(&*self.ranges) + self.layout_bytes
    }

    pub fn layout(&self, index: usize) -> &[usize] {
        &self.layouts[index]
    }

    /// Starts a row. The caller pushes one value for each of `columns`.
    pub fn begin_row(&mut self, columns: &[usize]) -> RowValues {
        if self.layouts.get(self.last_layout).is_none_or(|last| last != columns) {
            self.last_layout = self.layout_indexes.get(columns).copied().unwrap_or(self.layouts.len());
            if self.last_layout == self.layouts.len() {
                self.layouts.push(columns.to_vec());
                self.layout_indexes.insert(columns.to_vec(), self.last_layout);
                self.layout_bytes += (1 + columns.len()) * ARRAY_BYTES;
            }
        }
        RowValues { layout: self.last_layout, first_cell: self.cells.len() }
    }

    #[inline]
    pub fn push(&mut self, value: &Scalar<'_>) {
        let bytes = match &value.data {
            Data::Bits(bits) => return self.cells.push(*bits),
            Data::Text(text) => text.as_bytes(),
            Data::Bytes(bytes) => bytes,
        };
        self.cells.push(self.ranges.len() as u64);
        self.ranges.push(self.heap.len()..self.heap.len() + bytes.len());
        self.heap.extend_from_slice(bytes);
    }

    /// Merges rows with the same table and timestamp. For each column, the last row that supplies it wins.
    pub fn merge(&mut self, earlier: &[Row], last: &Row) -> RowValues {
        if earlier.iter().all(|row| row.values.layout == last.values.layout) {
            return last.values;
        }
        let mut merged = BTreeMap::<usize, u64>::new();
        for Row { values, .. } in earlier.iter().chain([last]) {
            merged.extend(self.layout(values.layout).iter().zip(&self.cells[values.first_cell..]));
        }
        let (columns, cells): (Vec<usize>, Vec<u64>) = merged.into_iter().unzip();
        let values = self.begin_row(&columns);
        self.cells.extend(cells);
        values
    }

    /// The column at `position` in the layout that `rows` share.
    #[expect(
        clippy::cast_possible_truncation,
        reason = "a cell holds a value of its column's width, or an index"
    )]
    pub fn array(
        &self,
        rows: &[RowValues],
        position: usize,
        data_type: DataType,
        precision: Precision,
    ) -> Result<ArrayRef> {
        let cells = rows.iter().map(|row| self.cells[row.first_cell + position]);
        if data_type.has_length() {
            return variable_array(
                data_type,
                cells.map(|cell| &self.heap[self.ranges[cell as usize].clone()]),
            );
        }
        let values = match (data_type, data_type.length()) {
            (DataType::Bool, _) => {
                return Ok(Arc::new(BooleanArray::new(cells.map(|cell| cell != 0).collect(), None)));
            }
            (_, 1) => Buffer::from_vec(cells.map(|cell| cell as u8).collect()),
            (_, 2) => Buffer::from_vec(cells.map(|cell| cell as u16).collect()),
            (_, 4) => Buffer::from_vec(cells.map(|cell| cell as u32).collect()),
            _ => Buffer::from_vec(cells.collect()),
        };
        fixed_array(data_type, precision, values)
    }
}

pub(super) fn fixed_array(data_type: DataType, precision: Precision, values: Buffer) -> Result<ArrayRef> {
    let doubles: &[u64] = if data_type == DataType::Double { values.typed_data() } else { &[] };
    let nulls: Option<NullBuffer> =
        doubles.contains(&NULL_DOUBLE).then(|| doubles.iter().map(|cell| *cell != NULL_DOUBLE).collect());
    let rows = values.len() / usize::from(data_type.length());
    let data = ArrayData::builder(data_type.arrow(precision)).len(rows).nulls(nulls).add_buffer(values);
    data.build().map(make_array).map_err(Error::internal)
}

fn variable_array<'a>(data_type: DataType, values: impl Iterator<Item = &'a [u8]>) -> Result<ArrayRef> {
    let mut array: ArrayRef = match data_type {
        // Only `G"null"` has no bytes.
        DataType::Geometry(_) => {
            Arc::new(values.map(|bytes| (!bytes.is_empty()).then_some(bytes)).collect::<BinaryArray>())
        }
        DataType::Varbinary(_) => Arc::new(BinaryArray::from_iter_values(values)),
        _ => Arc::new(
            StringArray::try_from_binary(BinaryArray::from_iter_values(values)).map_err(Error::internal)?,
        ),
    };
    array.shrink_to_fit();
    Ok(array)
}
