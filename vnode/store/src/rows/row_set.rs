//! The inputs of a merge: immutable sets of columns, and segments of them that belong to one table.

use std::ops::Range;
use std::sync::Arc;

use arrow_array::cast::AsArray;
use arrow_array::types::{TimestampMicrosecondType, TimestampMillisecondType, TimestampNanosecondType};
use arrow_array::{Array, ArrayRef};
use arrow_buffer::{OffsetBuffer, ScalarBuffer};
use arrow_schema::{DataType, TimeUnit};
use model::Result;
use model::invariant::Invariant as _;
use proto::keys::RowKeys;

/// Write order of rows. Of two rows with the same key, the higher rank wins, column by column.
///
/// A memtable and the files flushed from it share a generation, and generations follow WAL order. Blocks within a
/// memtable are numbered as they are applied. Files therefore need no per-row version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Rank {
    /// Generation of the memtable or file.
    pub(crate) generation: u64,
    /// Sequence number of the block in a memtable; 0 for a file.
    pub(crate) seq: u64,
}

/// Which projected columns a row supplies, by position. The other columns keep their older values.
pub(crate) type ColumnMask = Arc<[bool]>;

/// Presence of columns over a [`RowSet`].
#[derive(Clone, Debug)]
pub(crate) enum Presence {
    /// Every row supplies every column and fully replaces older rows.
    Complete,
    /// All rows supply the same columns.
    Uniform(ColumnMask),
    /// A per-row index into `patterns`, in which `None` means a complete row.
    Rows { index: Vec<u16>, patterns: Vec<Option<ColumnMask>> },
}

impl Presence {
    /// The columns that the row supplies; `None` if it supplies all.
    #[inline]
    pub(crate) fn pattern(&self, row: usize) -> Result<Option<&ColumnMask>> {
        Ok(match self {
            Self::Complete => None,
            Self::Uniform(pattern) => Some(pattern),
            Self::Rows { index, patterns } => {
                let pattern = index.get(row).and_then(|at| patterns.get(usize::from(*at)));
                pattern.invariant("each row of a set has a pattern")?.as_ref()
            }
        })
    }
}

/// The projected columns of one memtable block or one decoded batch.
#[derive(Debug)]
pub(crate) struct RowSet {
    /// Number of rows.
    pub(crate) len: usize,
    /// Primary timestamps.
    pub(crate) ticks: ScalarBuffer<i64>,
    /// The second part of a composite key, if the scan needs to compare it.
    pub(crate) keys: RowKeys,
    pub(crate) columns: Columns,
    pub(crate) presence: Presence,
    pub(crate) widths: Widths,
}

/// The arrays of a [`RowSet`], by their position in the projection. A column without one is all NULL.
#[derive(Debug)]
pub(crate) enum Columns {
    Dense(Vec<Option<ArrayRef>>),
    /// By ascending position, for a block that has few of many columns.
    Sparse(Vec<(usize, ArrayRef)>),
}

impl Columns {
    /// Whether these can be the arrays of a projection of `columns` columns.
    pub(super) fn fit(&self, columns: usize) -> bool {
        match self {
            Self::Dense(arrays) => arrays.len() == columns,
            Self::Sparse(arrays) => arrays.last().is_none_or(|(at, _)| *at < columns),
        }
    }

    pub(crate) fn get(&self, at: usize) -> Option<&ArrayRef> {
        match self {
            Self::Dense(arrays) => arrays.get(at)?.as_ref(),
            Self::Sparse(arrays) => {
                arrays.get(arrays.binary_search_by_key(&at, |(own, _)| *own).ok()?).map(|(_, array)| array)
            }
        }
    }
}

/// Computes the size in bytes of row ranges in a [`RowSet`].
#[derive(Clone, Debug, Default)]
pub(crate) struct Widths {
    /// Bytes per row of the fixed-width columns.
    fixed: usize,
    /// Offsets of the variable-length columns.
    texts: Vec<OffsetBuffer<i32>>,
    /// The set owns its buffers instead of sharing them with a memtable.
    is_owned: bool,
}

impl Widths {
    pub(crate) fn of<'a>(columns: impl Iterator<Item = &'a ArrayRef>, is_owned: bool) -> Self {
        let mut widths = Self { is_owned, ..Self::default() };
        for column in columns {
            match column.data_type() {
                DataType::Utf8 => widths.texts.push(column.as_string::<i32>().offsets().clone()),
                DataType::Binary => widths.texts.push(column.as_binary::<i32>().offsets().clone()),
                // A boolean counts as one byte.
                other => widths.fixed += other.primitive_width().unwrap_or(1),
            }
        }
        widths
    }

    /// Also counts `columns` that have no array, because a batch gives each of them one.
    pub(crate) const fn with_nulls(mut self, columns: usize) -> Self {
        self.fixed += columns * size_of::<u64>();
        self
    }

    pub(crate) fn bytes(&self, rows: Range<usize>) -> usize {
        let texts = self.texts.iter().map(|offsets| {
            let at = |row: usize| offsets.get(row).copied().unwrap_or_default();
            usize::try_from(at(rows.end).saturating_sub(at(rows.start))).unwrap_or_default()
        });
        let fixed = (self.fixed + self.texts.len() * size_of::<i32>()).saturating_mul(rows.len());
        texts.fold(fixed, usize::saturating_add)
    }

    /// The longest prefix of `rows` that fits in `bytes`, but at least one row.
    pub(crate) fn within(&self, rows: Range<usize>, bytes: usize) -> Range<usize> {
        if self.bytes(rows.clone()) <= bytes {
            return rows;
        }
        let (mut fits, mut too_many) = (1, rows.len());
        while fits + 1 < too_many {
            let middle = fits.midpoint(too_many);
            if self.bytes(rows.start..rows.start + middle) <= bytes {
                fits = middle;
            } else {
                too_many = middle;
            }
        }
        rows.start..rows.start + fits
    }
}

impl RowSet {
    /// Bytes freed when the set is dropped.
    pub(crate) fn owned_bytes(&self) -> usize {
        if self.widths.is_owned { self.widths.bytes(0..self.len) } else { 0 }
    }
}

/// Rows `start..end` of a set. They belong to one table, have one rank and are strictly ascending by primary key.
#[derive(Clone, Debug)]
pub(crate) struct Segment {
    pub(crate) rows: Arc<RowSet>,
    pub(crate) start: usize,
    pub(crate) end: usize,
    pub(crate) rank: Rank,
}

impl Segment {
    pub(crate) fn len(&self) -> usize {
        self.end - self.start
    }

    pub(crate) fn bytes(&self) -> usize {
        self.rows.widths.bytes(self.start..self.end)
    }

    #[inline]
    pub(crate) fn ticks(&self) -> Result<&[i64]> {
        self.rows.ticks.get(self.start..self.end).invariant("a segment lies within its set")
    }

    #[inline]
    pub(crate) fn first_tick(&self) -> Result<i64> {
        self.ticks()?.first().copied().invariant("a segment has rows")
    }

    #[inline]
    pub(crate) fn last_tick(&self) -> Result<i64> {
        self.ticks()?.last().copied().invariant("a segment has rows")
    }

    /// The rows with `first <= time <= last_inclusive`, if any.
    #[inline]
    pub(crate) fn clip(mut self, first: i64, last_inclusive: i64) -> Result<Option<Self>> {
        let ticks = self.ticks()?;
        // For most segments, checking the ends avoids the binary search.
        let skip = match ticks.first() {
            Some(tick) if *tick < first => ticks.partition_point(|t| *t < first),
            _ => 0,
        };
        let keep = match ticks.last() {
            Some(tick) if *tick > last_inclusive => ticks.partition_point(|t| *t <= last_inclusive),
            _ => ticks.len(),
        };
        self.end = self.start + keep;
        self.start += skip;
        Ok((self.start < self.end).then_some(self))
    }
}

/// The values of a timestamp column without a copy; `None` if it is not one.
pub(crate) fn ticks_of(array: &dyn Array) -> Option<ScalarBuffer<i64>> {
    borrow_ticks(array).cloned()
}

/// As [`ticks_of`], without touching the buffer's reference count.
pub(crate) fn borrow_ticks(array: &dyn Array) -> Option<&ScalarBuffer<i64>> {
    match array.data_type() {
        DataType::Timestamp(TimeUnit::Millisecond, _) => {
            array.as_primitive_opt::<TimestampMillisecondType>().map(|a| a.values())
        }
        DataType::Timestamp(TimeUnit::Microsecond, _) => {
            array.as_primitive_opt::<TimestampMicrosecondType>().map(|a| a.values())
        }
        DataType::Timestamp(TimeUnit::Nanosecond, _) => {
            array.as_primitive_opt::<TimestampNanosecondType>().map(|a| a.values())
        }
        _ => None,
    }
}
