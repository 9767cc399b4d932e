//! Builds columnar batches from the output of a merge.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use arrow::array::MutableArrayData;
use arrow_array::builder::BinaryBuilder;
use arrow_array::cast::AsArray;
use arrow_array::types::*;
use arrow_array::{
    Array, ArrayRef, ArrowPrimitiveType, BinaryArray, BooleanArray, PrimitiveArray, make_array,
    new_null_array,
};
use arrow_buffer::{BooleanBufferBuilder, NullBufferBuilder, ScalarBuffer};
use arrow_schema::{ArrowError, DataType, TimeUnit};
use arrow_select::filter::filter;
use model::{Error, Result, TableUid};

use super::projection::Projection;
use super::row_set::{ColumnMask, RowSet, Segment};

/// Rows of one table within an output batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Run {
    pub(crate) table: TableUid,
    /// Exclusive end row.
    pub(crate) end: usize,
}

/// A batch of columns in projection order, with the table of each run of rows.
#[derive(Debug)]
pub(crate) struct MergedBatch {
    pub(crate) columns: Vec<ArrayRef>,
    pub(crate) runs: Vec<Run>,
    pub(crate) rows: usize,
}

impl MergedBatch {
    /// Keeps the rows of the tables for which `keep` returns true.
    pub(crate) fn retain(self, keep: impl Fn(TableUid) -> bool) -> Result<Self> {
        if self.runs.iter().all(|run| keep(run.table)) {
            return Ok(self);
        }
        let mut mask = BooleanBufferBuilder::new(self.rows);
        let (mut runs, mut start, mut rows) = (Vec::new(), 0, 0);
        for run in &self.runs {
            let (kept, len) = (keep(run.table), run.end - start);
            mask.append_n(len, kept);
            if kept {
                rows += len;
                runs.push(Run { table: run.table, end: rows });
            }
            start = run.end;
        }
        let mask = BooleanArray::new(mask.finish(), None);
        let columns = self
            .columns
            .iter()
            .map(|column| filter(column, &mask))
            .collect::<Result<_, ArrowError>>()
            .map_err(|e| Error::internal("cannot filter out rows of dropped tables").caused_by(e))?;
        Ok(Self { columns, runs, rows })
    }
}

/// The maximum size of a batch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BatchLimit {
    pub(crate) rows: usize,
    /// A single row may exceed this limit.
    pub(crate) bytes: usize,
}

/// A batch that takes few rows from many decoded sets pins all of them. It may pin this multiple of its byte limit.
const HELD_FACTOR: usize = 8;

impl BatchLimit {
    /// The capacity left after `output`; at least one row.
    pub(crate) fn less(self, output: &BatchBuilder) -> Self {
        Self {
            rows: self.rows.saturating_sub(output.rows).max(1),
            bytes: self.bytes.saturating_sub(output.bytes),
        }
    }
}

/// The source of a value: a set index and a row index.
type Cell = Option<(u32, u32)>;

#[derive(Clone, Debug)]
enum Piece {
    Rows {
        set: u32,
        start: usize,
        len: usize,
    },
    /// A row merged from several writes. Its values start at `first_cell`.
    Row {
        first_cell: usize,
        pattern: Option<ColumnMask>,
    },
}

/// Accumulates row ranges for a batch. Adjacent ranges of one set are coalesced, so a batch that comes from a
/// single block or file is a zero-copy slice.
#[derive(Debug, Default)]
pub(crate) struct BatchBuilder {
    sets: Vec<Arc<RowSet>>,
    numbers: HashMap<usize, u32>,
    pieces: Vec<Piece>,
    cells: Vec<Cell>,
    runs: Vec<Run>,
    rows: usize,
    /// Size of the accumulated rows.
    bytes: usize,
    /// Size of the sets that these rows pin.
    held_bytes: usize,
}

impl BatchBuilder {
    pub(crate) fn rows(&self) -> usize {
        self.rows
    }

    pub(crate) fn is_full(&self, limit: BatchLimit) -> bool {
        self.rows >= limit.rows
            || self.bytes >= limit.bytes
            || self.held_bytes >= limit.bytes.saturating_mul(HELD_FACTOR)
    }

    /// Whether `segment` belongs to the most recently added set.
    pub(crate) fn continues(&self, segment: &Segment) -> bool {
        self.sets.last().is_some_and(|set| Arc::ptr_eq(set, &segment.rows))
    }

    /// Appends whole rows.
    pub(crate) fn push(&mut self, table: TableUid, segment: &Segment) {
        let set = self.number(&segment.rows);
        self.bytes += segment.bytes();
        self.push_from(table, set, segment.start..segment.end);
    }

    /// Registers a set and returns its index for [`push_from`](Self::push_from), which avoids a lookup per row.
    pub(crate) fn add(&mut self, rows: Arc<RowSet>) -> u32 {
        self.sets.push(rows);
        u32::try_from(self.sets.len() - 1).unwrap_or(u32::MAX)
    }

    /// Appends rows of a registered set.
    pub(crate) fn push_from(&mut self, table: TableUid, set: u32, rows: Range<usize>) {
        match self.pieces.last_mut() {
            Some(Piece::Rows { set: last, start, len }) if *last == set && *start + *len == rows.start => {
                *len += rows.len();
            }
            _ => self.pieces.push(Piece::Rows { set, start: rows.start, len: rows.len() }),
        }
        self.advance(table, rows.len());
    }

    /// Appends one row merged from several writes to the same key.
    pub(crate) fn push_merged(
        &mut self,
        table: TableUid,
        newest_first: &[(Arc<RowSet>, usize)],
        columns: usize,
    ) {
        let first_cell = self.cells.len();
        self.cells.resize(first_cell + columns, None);
        let mut supplied = vec![false; columns];
        let mut complete = false;
        for (rows, row) in newest_first {
            let set = self.number(rows);
            // An overestimate if other writes supply some columns, which only makes the batch smaller.
            self.bytes += rows.widths.bytes(*row..row + 1);
            let cell = Some((set, u32::try_from(*row).unwrap_or(u32::MAX)));
            let pattern = rows.presence.pattern(*row);
            for (column, done) in supplied.iter_mut().enumerate() {
                let has = pattern.is_none_or(|pattern| pattern.get(column).copied().unwrap_or(false));
                if has && !*done {
                    *done = true;
                    if let Some(place) = self.cells.get_mut(first_cell + column) {
                        *place = cell;
                    }
                }
            }
            complete = pattern.is_none();
            if complete {
                break;
            }
        }
        let pattern = (!complete).then(|| ColumnMask::from(supplied));
        self.pieces.push(Piece::Row { first_cell, pattern });
        self.advance(table, 1);
    }

    fn advance(&mut self, table: TableUid, rows: usize) {
        self.rows += rows;
        match self.runs.last_mut() {
            Some(run) if run.table == table => run.end = self.rows,
            _ => self.runs.push(Run { table, end: self.rows }),
        }
    }

    fn number(&mut self, rows: &Arc<RowSet>) -> u32 {
        let last = u32::try_from(self.sets.len()).unwrap_or(u32::MAX);
        if self.sets.last().is_some_and(|set| Arc::ptr_eq(set, rows)) {
            return last - 1;
        }
        // The address is a unique key while `sets` keeps the set alive.
        *self.numbers.entry(Arc::as_ptr(rows).addr()).or_insert_with(|| {
            self.sets.push(Arc::clone(rows));
            self.held_bytes += rows.owned_bytes();
            last
        })
    }

    /// The `_set` column of the collected rows: NULL where a row is complete, else a bit for each column that it
    /// supplies. `None` if all are complete.
    pub(crate) fn presence(&self) -> Option<BinaryArray> {
        let mut builder = BinaryBuilder::new();
        let mut partial = false;
        let mut append = |pattern: Option<&ColumnMask>| match pattern {
            None => builder.append_null(),
            Some(pattern) => {
                partial = true;
                builder.append_value(pattern_bytes(pattern));
            }
        };
        for piece in &self.pieces {
            match piece {
                Piece::Row { pattern, .. } => append(pattern.as_ref()),
                Piece::Rows { set, start, len } => {
                    let presence = self.sets.get(*set as usize).map(|set| &set.presence);
                    for row in *start..start + len {
                        append(presence.and_then(|presence| presence.pattern(row)));
                    }
                }
            }
        }
        let built = builder.finish();
        partial.then_some(built)
    }

    /// Builds the batch and resets the builder.
    pub(crate) fn finish(&mut self, projection: &Projection) -> Result<MergedBatch> {
        let columns = projection
            .columns
            .iter()
            .enumerate()
            .map(|(at, column)| self.column(at, &column.data_type))
            .collect::<Result<_, ArrowError>>()
            .map_err(|e| Error::internal("cannot build a scan batch").caused_by(e))?;
        let merged = MergedBatch { columns, runs: std::mem::take(&mut self.runs), rows: self.rows };
        *self = Self::default();
        Ok(merged)
    }

    fn column(&self, at: usize, data_type: &DataType) -> Result<ArrayRef, ArrowError> {
        let sources: Vec<Option<&ArrayRef>> = self.sets.iter().map(|set| set.columns.get(at)).collect();
        if let [Piece::Rows { set, start, len }] = self.pieces.as_slice() {
            return Ok(match sources.get(*set as usize).copied().flatten() {
                Some(array) => array.slice(*start, *len),
                None => new_null_array(data_type, *len),
            });
        }
        if sources.iter().all(Option::is_none) {
            return Ok(new_null_array(data_type, self.rows));
        }
        macro_rules! gather {
            ($($pattern:pat => $native:ty),+ $(,)?) => {
                match data_type {
                    $($pattern => Ok(self.gather_primitive::<$native>(at, &sources, data_type)),)+
                    _ => self.gather_any(at, &sources, data_type),
                }
            };
        }
        gather!(
            DataType::Int8 => Int8Type,
            DataType::Int16 => Int16Type,
            DataType::Int32 => Int32Type,
            DataType::Int64 => Int64Type,
            DataType::UInt8 => UInt8Type,
            DataType::UInt16 => UInt16Type,
            DataType::UInt32 => UInt32Type,
            DataType::UInt64 => UInt64Type,
            DataType::Float32 => Float32Type,
            DataType::Float64 => Float64Type,
            DataType::Decimal128(..) => Decimal128Type,
            DataType::Timestamp(TimeUnit::Millisecond, _) => TimestampMillisecondType,
            DataType::Timestamp(TimeUnit::Microsecond, _) => TimestampMicrosecondType,
            DataType::Timestamp(TimeUnit::Nanosecond, _) => TimestampNanosecondType,
        )
    }

    fn cell(&self, first_cell: usize, column: usize) -> Cell {
        self.cells.get(first_cell + column).copied().flatten()
    }

    fn gather_primitive<T: ArrowPrimitiveType>(
        &self,
        at: usize,
        sources: &[Option<&ArrayRef>],
        data_type: &DataType,
    ) -> ArrayRef {
        let arrays: Vec<Option<&PrimitiveArray<T>>> =
            sources.iter().map(|source| source.and_then(|array| array.as_primitive_opt::<T>())).collect();
        let source = |set: u32| arrays.get(set as usize).copied().flatten();
        let mut values: Vec<T::Native> = Vec::with_capacity(self.rows);
        let mut nulls = NullBufferBuilder::new(self.rows);
        let mut copy = |array: Option<&PrimitiveArray<T>>, start: usize, len: usize| match array
            .and_then(|array| Some((array, array.values().get(start..start + len)?)))
        {
            None => {
                values.resize(values.len() + len, T::Native::default());
                nulls.append_n_nulls(len);
            }
            Some((array, slice)) => {
                values.extend_from_slice(slice);
                match array.nulls() {
                    None => nulls.append_n_non_nulls(len),
                    Some(held) if len == 1 => nulls.append(held.is_valid(start)),
                    Some(held) => nulls.append_buffer(&held.slice(start, len)),
                }
            }
        };
        for piece in &self.pieces {
            match piece {
                Piece::Rows { set, start, len } => copy(source(*set), *start, *len),
                Piece::Row { first_cell, .. } => match self.cell(*first_cell, at) {
                    Some((set, row)) => copy(source(set), row as usize, 1),
                    None => copy(None, 0, 1),
                },
            }
        }
        let array = PrimitiveArray::<T>::new(ScalarBuffer::from(values), nulls.finish());
        Arc::new(array.with_data_type(data_type.clone()))
    }

    /// The generic path, for booleans and variable-length types.
    fn gather_any(
        &self,
        at: usize,
        sources: &[Option<&ArrayRef>],
        data_type: &DataType,
    ) -> Result<ArrayRef, ArrowError> {
        let empty = new_null_array(data_type, 0);
        let data: Vec<_> = sources.iter().map(|source| source.unwrap_or(&empty).to_data()).collect();
        let mut array = MutableArrayData::new(data.iter().collect(), true, self.rows);
        let mut copy = |set: u32, start: usize, len: usize| match sources.get(set as usize).copied().flatten()
        {
            Some(_) => array.try_extend(set as usize, start, start + len),
            None => array.try_extend_nulls(len),
        };
        for piece in &self.pieces {
            match piece {
                Piece::Rows { set, start, len } => copy(*set, *start, *len)?,
                Piece::Row { first_cell, .. } => match self.cell(*first_cell, at) {
                    Some((set, row)) => copy(set, row as usize, 1)?,
                    None => copy(u32::MAX, 0, 1)?,
                },
            }
        }
        Ok(make_array(array.freeze()))
    }
}

/// A bit for each column, the lowest bit of the first byte for the first column.
pub(crate) fn pattern_bytes(pattern: &[bool]) -> Vec<u8> {
    let mut bytes = vec![0; pattern.len().div_ceil(8)];
    for (bit, _) in pattern.iter().enumerate().filter(|(_, has)| **has) {
        if let Some(byte) = bytes.get_mut(bit / 8) {
            *byte |= 1 << (bit % 8);
        }
    }
    bytes
}
