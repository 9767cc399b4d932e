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
use model::invariant::{self, Invariant as _};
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
    ) -> Result<()> {
        let first_cell = self.cells.len();
        self.cells.resize(first_cell + columns, None);
        let mut supplied = vec![false; columns];
        let mut complete = false;
        for (rows, row) in newest_first {
            let set = self.number(rows);
            // An overestimate if other writes supply some columns, which only makes the batch smaller.
            self.bytes += rows.widths.bytes(*row..row + 1);
            let cell = Some((set, u32::try_from(*row).unwrap_or(u32::MAX)));
            let pattern = rows.presence.pattern(*row)?;
            invariant::ensure(
                pattern.is_none_or(|pattern| pattern.len() == columns),
                "a pattern covers the projection",
            )?;
            let places = self.cells.iter_mut().skip(first_cell);
            for (column, (done, place)) in supplied.iter_mut().zip(places).enumerate() {
                if !*done && pattern.is_none_or(|pattern| pattern[column]) {
                    (*done, *place) = (true, cell);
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
        Ok(())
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
    pub(crate) fn presence(&self) -> Result<Option<BinaryArray>> {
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
                    let presence = &of_set(&self.sets, *set)?.presence;
                    for row in *start..start + len {
                        append(presence.pattern(row)?);
                    }
                }
            }
        }
        let built = builder.finish();
        Ok(partial.then_some(built))
    }

    /// Builds the batch and resets the builder.
    pub(crate) fn finish(&mut self, projection: &Projection) -> Result<MergedBatch> {
        let fit = self.sets.iter().all(|set| set.columns.fit(projection.columns.len()));
        invariant::ensure(fit, "the sets of a batch have its projection")?;
        let columns = projection.columns.iter().enumerate();
        let columns =
            columns.map(|(at, column)| self.column(at, &column.data_type)).collect::<Result<_>>()?;
        let merged = MergedBatch { columns, runs: std::mem::take(&mut self.runs), rows: self.rows };
        *self = Self::default();
        Ok(merged)
    }

    fn column(&self, at: usize, data_type: &DataType) -> Result<ArrayRef> {
        let sources: Vec<Option<&ArrayRef>> = self.sets.iter().map(|set| set.columns.get(at)).collect();
        if let [Piece::Rows { set, start, len }] = self.pieces.as_slice() {
            return Ok(match of_set(&sources, *set)? {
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
                    $($pattern => self.gather_primitive::<$native>(at, &sources, data_type),)+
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

    #[inline]
    fn cell(&self, first_cell: usize, column: usize) -> Result<Cell> {
        self.cells.get(first_cell + column).copied().invariant("a merged row has a cell for each column")
    }

    fn gather_primitive<T: ArrowPrimitiveType>(
        &self,
        at: usize,
        sources: &[Option<&ArrayRef>],
        data_type: &DataType,
    ) -> Result<ArrayRef> {
        let mut arrays: Vec<Option<&PrimitiveArray<T>>> = Vec::with_capacity(sources.len());
        for source in sources {
            arrays.push(match source {
                Some(array) => {
                    Some(array.as_primitive_opt::<T>().invariant("a set has the projected types")?)
                }
                None => None,
            });
        }
        let mut values: Vec<T::Native> = Vec::with_capacity(self.rows);
        let mut nulls = NullBufferBuilder::new(self.rows);
        let mut copy = |array: Option<&PrimitiveArray<T>>, start: usize, len: usize| -> Option<()> {
            match array {
                None => {
                    values.resize(values.len() + len, T::Native::default());
                    nulls.append_n_nulls(len);
                }
                Some(array) => {
                    values.extend_from_slice(array.values().get(start..start + len)?);
                    match array.nulls() {
                        None => nulls.append_n_non_nulls(len),
                        Some(held) if len == 1 => nulls.append(held.is_valid(start)),
                        Some(held) => nulls.append_buffer(&held.slice(start, len)),
                    }
                }
            }
            Some(())
        };
        for piece in &self.pieces {
            let copied = match piece {
                Piece::Rows { set, start, len } => copy(*of_set(&arrays, *set)?, *start, *len),
                Piece::Row { first_cell, .. } => match self.cell(*first_cell, at)? {
                    Some((set, row)) => copy(*of_set(&arrays, set)?, row as usize, 1),
                    None => copy(None, 0, 1),
                },
            };
            copied.invariant("a piece lies within its set")?;
        }
        let array = PrimitiveArray::<T>::new(ScalarBuffer::from(values), nulls.finish());
        Ok(Arc::new(array.with_data_type(data_type.clone())))
    }

    /// The generic path, for booleans and variable-length types.
    fn gather_any(&self, at: usize, sources: &[Option<&ArrayRef>], data_type: &DataType) -> Result<ArrayRef> {
        let empty = new_null_array(data_type, 0);
        let data: Vec<_> = sources.iter().map(|source| source.unwrap_or(&empty).to_data()).collect();
        let mut array = MutableArrayData::new(data.iter().collect(), true, self.rows);
        for piece in &self.pieces {
            let (from, len) = match piece {
                Piece::Rows { set, start, len } => (Some((*set, *start)), *len),
                Piece::Row { first_cell, .. } => {
                    (self.cell(*first_cell, at)?.map(|(set, row)| (set, row as usize)), 1)
                }
            };
            let copied = match from {
                Some((set, start)) if of_set(sources, set)?.is_some() => {
                    array.try_extend(set as usize, start, start + len)
                }
                _ => array.try_extend_nulls(len),
            };
            copied.map_err(|e| Error::internal("cannot build a scan batch").caused_by(e))?;
        }
        Ok(make_array(array.freeze()))
    }
}

/// The entry of a set, in a list that has one for each.
#[inline]
fn of_set<T>(entries: &[T], set: u32) -> Result<&T> {
    entries.get(set as usize).invariant("a piece belongs to a registered set")
}

/// A bit for each column, the lowest bit of the first byte for the first column.
pub(crate) fn pattern_bytes(pattern: &[bool]) -> Vec<u8> {
    let byte = |bits: &[bool]| bits.iter().rev().fold(0_u8, |byte, has| (byte << 1) | u8::from(*has));
    pattern.chunks(8).map(byte).collect()
}
