//! A data file as one input of a merge: decodes the selected columns of the selected tables and nothing else.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use arrow_array::cast::AsArray;
use arrow_array::{Array, ArrayRef};
use model::invariant::Invariant as _;
use model::{ColumnId, Result, TableUid, Version};
use proto::keys::RowKeys;
use query::memory::QueryMemory;

use super::admission::{caching, is_sparse, joined};
use super::plan::SourceRange;
use super::row_ranges::FileRows;
use crate::file::{
    Caching, DataFile, Decoded, OpenFile, ReadAhead, ReadOptions, RowRange, RowReader, damaged, trim_to_time,
};
use crate::rows::{
    ColumnMask, Columns, Presence, Projection, Rank, ReadColumn, RowSet, Segment, Widths, ticks_of,
};

/// Walks the selected tables of one file in uid order.
#[derive(Debug)]
pub(crate) struct FileSource {
    file: Arc<OpenFile>,
    version: Version,
    rank: Rank,
    range: SourceRange,
    leaves: Leaves,
    selected: VecDeque<RowRange>,
    /// The selected pages also contain rows outside the time range.
    needs_time_filter: bool,
    is_sparse: bool,
    reader: Option<RowReader>,
    current: Option<(Arc<RowSet>, usize)>,
    ready: VecDeque<Segment>,
    read_options: ReadOptions,
    /// Set if the file is remote.
    ahead: Option<ReadAhead>,
}

/// How much of a file is decoded at once.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DecodeLimit {
    /// Maximum rows.
    pub(crate) rows: usize,
    /// Approximate maximum bytes. At least one row is decoded.
    pub(crate) bytes: usize,
}

/// The leaf columns to decode, in file order.
#[derive(Debug)]
struct Leaves {
    all: Vec<usize>,
    ticks: usize,
    /// The second column of a composite key.
    key: Option<usize>,
    presence: Option<usize>,
}

impl FileSource {
    /// Returns `None` if the file has no selected rows. Opens the file if needed, but decodes no rows.
    pub(crate) fn open(data: &Arc<DataFile>, range: SourceRange, chunk: DecodeLimit) -> Result<Option<Self>> {
        FileRows::select(data, &range)?.map(|rows| Self::new(rows, range, chunk)).transpose()
    }

    pub(super) fn new(rows: FileRows, range: SourceRange, chunk: DecodeLimit) -> Result<Self> {
        let FileRows { data, file, ranges, is_within_time } = rows;
        let leaves = Leaves::of(&file, &range.projection, data.meta.partial)?;
        let row_bytes = leaves.all.iter().map(|leaf| file.row_bytes(*leaf)).fold(0, u64::saturating_add);
        let fitting = usize::try_from(chunk.bytes as u64 / row_bytes.max(1)).unwrap_or(usize::MAX);
        Ok(Self {
            ahead: file.is_remote().then(|| ReadAhead::new(&file, leaves.all.clone(), joined(&ranges))),
            is_sparse: is_sparse(range.time, data.meta.time()),
            file,
            version: data.meta.last_version,
            rank: Rank { generation: data.meta.generation, seq: 0 },
            range,
            leaves,
            selected: ranges.into(),
            needs_time_filter: !is_within_time,
            reader: None,
            current: None,
            ready: VecDeque::new(),
            read_options: ReadOptions {
                batch_rows: chunk.rows.min(fitting).max(1),
                caching: Caching::Bypass,
            },
        })
    }

    /// Bytes of buffered decoded rows.
    pub(crate) fn held_bytes(&self) -> usize {
        self.current.as_ref().map_or(0, |(rows, _)| rows.owned_bytes())
    }

    /// Reads through the cache, on behalf of a query.
    pub(super) fn use_cache(&mut self, memory: &QueryMemory) {
        self.read_options.caching =
            caching(&self.file, &self.leaves.all, &joined(&self.selected), self.is_sparse, memory);
    }

    pub(super) const fn is_remote(&self) -> bool {
        self.ahead.is_some()
    }

    /// Requests the next rows of a remote file. See [`ReadAhead::advance`].
    pub(super) fn read_ahead(&mut self, window: u64) -> Result<u64> {
        let next_row = self.selected.front().map_or(u64::MAX, |next| next.rows.start);
        self.ahead.as_mut().map_or(Ok(0), |ahead| ahead.advance(next_row, window))
    }

    /// Makes sure that the first rows of a remote file are requested.
    pub(super) fn request_first_rows(&mut self) -> Result<()> {
        let next_row = self.selected.front().map_or(u64::MAX, |next| next.rows.start);
        self.ahead.as_mut().map_or(Ok(()), |ahead| ahead.repeat(next_row))
    }

    /// Decodes the first rows, unless there are none.
    pub(super) fn load_first_rows(&mut self) -> Result<()> {
        if self.current.is_none() && self.peek()?.is_some() {
            self.current = Some((Arc::new(self.next_set()?), 0));
        }
        Ok(())
    }

    /// The next table that may have rows.
    pub(crate) fn peek(&mut self) -> Result<Option<TableUid>> {
        // Without the cache, trimming would decode the timestamps twice. Beyond the read-ahead, it would wait for each request.
        if std::mem::take(&mut self.needs_time_filter)
            && self.read_options.caching == Caching::Fill
            && self.ahead.as_ref().is_none_or(ReadAhead::has_requested_all)
        {
            let selected = std::mem::take(&mut self.selected);
            self.selected =
                trim_to_time(&self.file, self.leaves.ticks, selected, self.range.time, Caching::Fill)?;
        }
        Ok(self.selected.front().map(|range| range.table))
    }

    /// The next rows of `table`; `None` once there are no more.
    pub(crate) fn next_segment(&mut self, table: TableUid) -> Result<Option<Segment>> {
        loop {
            if let Some(segment) = self.ready.pop_front() {
                return Ok(Some(segment));
            }
            if self.peek()? != Some(table) {
                return Ok(None);
            }
            let (rows, offset) = match self.current.take() {
                Some((rows, offset)) if offset < rows.len => (rows, offset),
                _ => (Arc::new(self.next_set()?), 0),
            };
            let range = self.selected.front_mut().invariant("a peeked table has a range")?;
            let left = usize::try_from(range.rows.end - range.rows.start).unwrap_or(usize::MAX);
            let end = rows.len.min(offset.saturating_add(left));
            range.rows.start += (end - offset) as u64;
            if range.rows.is_empty() {
                self.selected.pop_front();
            }
            self.current = Some((Arc::clone(&rows), end));
            let segment = Segment { rows, start: offset, end, rank: self.rank };
            let time = self.range.time;
            if let Some(segment) = segment.clip(time.first, time.last_inclusive)? {
                let mut kept = Vec::new();
                self.range.deletions.cut(table, self.version, segment, &mut kept)?;
                self.ready.extend(kept);
            }
        }
    }

    fn next_set(&mut self) -> Result<RowSet> {
        if let Some((ahead, next)) = self.ahead.as_mut().zip(self.selected.front()) {
            ahead.begin_read(next.rows.start)?;
        }
        let mut reader = match self.reader.take() {
            Some(reader) => reader,
            None => RowReader::new(
                &self.file,
                &self.leaves.all,
                self.selected.make_contiguous(),
                self.read_options,
            )?,
        };
        let batch =
            reader.next().ok_or_else(|| damaged(&self.file.path, "fewer rows than the table index lists"))?;
        self.reader = Some(reader);
        let Decoded { columns, rows } = batch?;
        self.row_set(&columns, rows)
    }

    /// Builds a row set from the decoded leaves.
    fn row_set(&self, read: &[ArrayRef], len: usize) -> Result<RowSet> {
        let column = |leaf: usize| {
            let at = self.leaves.all.binary_search(&leaf).ok();
            at.and_then(|at| read.get(at).cloned()).invariant("each needed leaf is decoded")
        };
        let (mut columns, mut converted) =
            (Vec::with_capacity(self.range.projection.columns.len()), Vec::new());
        for ReadColumn { id, data_type } in &self.range.projection.columns {
            let leaf = self.file.leaf(*id);
            let mut array = leaf.map(column).transpose()?;
            if let Some((leaf, array)) = leaf.zip(array.as_mut())
                && self.file.needs_conversion(leaf, *id, data_type)?
            {
                *array = self.range.projection.conversion()(array, data_type)?;
                converted.push(Arc::clone(array));
            }
            columns.push(array);
        }
        let ticks = ticks_of(&column(self.leaves.ticks)?)
            .ok_or_else(|| damaged(&self.file.path, "timestamp column is missing or invalid"))?;
        let keys = match self.leaves.key {
            None => RowKeys::None,
            Some(leaf) => RowKeys::of(&column(leaf)?)
                .ok_or_else(|| damaged(&self.file.path, "composite key column has the wrong type"))?,
        };
        let presence = match self.leaves.presence {
            None => Presence::Complete,
            Some(leaf) => self.presence(&column(leaf)?)?,
        };
        let widths = Widths::of(read.iter().chain(&converted), true);
        Ok(RowSet { len, ticks, keys, columns: Columns::Dense(columns), presence, widths })
    }

    fn presence(&self, array: &dyn Array) -> Result<Presence> {
        let sets = array.as_binary_opt::<i32>();
        let sets = sets.ok_or_else(|| damaged(&self.file.path, "_set column has the wrong type"))?;
        let mut patterns: Vec<Option<ColumnMask>> = vec![None];
        let mut numbers: HashMap<&[u8], u16> = HashMap::new();
        let mut index = Vec::with_capacity(sets.len());
        for bytes in sets {
            index.push(match bytes.map(|bytes| numbers.entry(bytes)) {
                None => 0,
                Some(Entry::Occupied(known)) => *known.get(),
                Some(Entry::Vacant(new)) => {
                    let number =
                        u16::try_from(patterns.len()).ok().invariant("a batch has fewer than 2^16 rows")?;
                    patterns.push(Some(self.pattern(new.key())?));
                    *new.insert(number)
                }
            });
        }
        Ok(Presence::Rows { index, patterns })
    }

    /// Converts a `_set` value to a mask over the projected columns.
    fn pattern(&self, bytes: &[u8]) -> Result<ColumnMask> {
        let projection = &self.range.projection;
        let mut mask = vec![false; projection.columns.len()];
        for (ids, byte) in self.file.column_ids.chunks(8).zip(bytes).filter(|(_, byte)| **byte != 0) {
            let supplied = ids.iter().enumerate().filter(|(bit, _)| (*byte >> *bit) & 1 == 1);
            for at in supplied.filter_map(|(_, id)| projection.position(*id)) {
                *mask.get_mut(at).invariant("a position lies within its projection")? = true;
            }
        }
        Ok(mask.into())
    }
}

impl Leaves {
    fn of(file: &OpenFile, projection: &Projection, is_partial: bool) -> Result<Self> {
        let required = |id, what: &str| file.leaf(id).ok_or_else(|| damaged(&file.path, what));
        let ticks = required(ColumnId::TIMESTAMP, "timestamp column is missing or invalid")?;
        let key =
            projection.key.column().map(|id| required(id, "composite key column is missing")).transpose()?;
        let presence = file.presence_leaf.filter(|_| is_partial);
        let columns = projection.columns.iter().filter_map(|projected| file.leaf(projected.id));
        let mut all: Vec<usize> = columns.chain([ticks]).chain(key).chain(presence).collect();
        all.sort_unstable();
        all.dedup();
        Ok(Self { all, ticks, key, presence })
    }
}
