//! A memtable as one input of a merge.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::sync::Arc;

use arrow_schema::DataType;
use model::invariant::Invariant as _;
use model::{Result, TableUid};
use proto::keys::RowKeys;
use query::source::TimeRange;

use super::plan::SourceRange;
use crate::deletions::OwnerDeletions;
use crate::memtable::{BlockSlice, MemBlock, Memtable, TableSlices};
use crate::rows::{
    BatchBuilder, ColumnMask, Columns, KeyKind, MergedBatch, Presence, Projection, Rank, RowKey, RowSet, Run,
    Segment, Selection, TextKey, Widths,
};

/// Index entries read per acquisition of the memtable's lock.
const SLICES_PER_LOCK: usize = 16 * 1024;

/// Non-overlapping segments of one table, in key order. Different chains may overlap.
pub(crate) type Chain = VecDeque<Segment>;

/// Walks the selected tables of one owner in uid order.
#[derive(Debug)]
pub(crate) struct MemtableSource {
    memtable: Arc<Memtable>,
    owner: TableUid,
    seq_end: u64,
    time: TimeRange,
    selection: Selection,
    projection: Arc<Projection>,
    deletions: Arc<OwnerDeletions>,
    /// The table at which the next index read starts; `None` at the end.
    from: Option<TableUid>,
    ready: VecDeque<(TableUid, Vec<Chain>)>,
    sets: HashMap<u64, Arc<RowSet>>,
    /// The masks of sparse blocks, which would otherwise take more memory than the blocks.
    masks: HashSet<ColumnMask>,
}

impl MemtableSource {
    /// Reads the rows applied before `seq_end`.
    pub(crate) fn new(memtable: Arc<Memtable>, seq_end: u64, range: SourceRange) -> Self {
        Self {
            memtable,
            owner: range.owner,
            seq_end,
            time: range.time,
            selection: range.selection,
            projection: range.projection,
            deletions: range.deletions,
            from: Some(TableUid(0)),
            ready: VecDeque::new(),
            sets: HashMap::new(),
            masks: HashSet::new(),
        }
    }

    /// The next table with rows.
    pub(crate) fn peek(&mut self) -> Result<Option<TableUid>> {
        while self.ready.is_empty() {
            let Some(from) = self.from else { return Ok(None) };
            let (found, next) = self.read_index(from)?;
            self.from = next;
            let mut coalesced = self.coalesce(&found)?.into_iter().peekable();
            for table in found {
                if let Some((_, rows)) = coalesced.next_if(|(coalesced, _)| *coalesced == table.table) {
                    self.ready.push_back((table.table, vec![Chain::from([rows])]));
                    continue;
                }
                let chains = match self.projection.key {
                    KeyKind::None => self.chains::<()>(&table),
                    KeyKind::Number(_) => self.chains::<i64>(&table),
                    KeyKind::Text(_) => self.chains::<TextKey>(&table),
                }?;
                if !chains.is_empty() {
                    self.ready.push_back((table.table, chains));
                }
            }
        }
        Ok(self.ready.front().map(|(table, _)| *table))
    }

    /// Takes the rows of the table that [`peek`](Self::peek) returned.
    pub(crate) fn take(&mut self) -> Result<Vec<Chain>> {
        self.ready.pop_front().map(|(_, chains)| chains).invariant("a table is taken after a peek")
    }

    fn read_index(&self, from: TableUid) -> Result<(Vec<TableSlices>, Option<TableUid>)> {
        let Some(listed) = self.selection.listed_from(from) else {
            return self.memtable.tables_from(self.owner, from, self.seq_end, self.time, SLICES_PER_LOCK);
        };
        let uids = listed.iter().copied();
        let (found, seen) =
            self.memtable.tables_of(self.owner, uids, self.seq_end, self.time, SLICES_PER_LOCK)?;
        Ok((found, listed.get(seen).copied()))
    }

    /// Partitions a table's slices into sorted chains. Each slice extends the chain with the latest end before it.
    /// Rows written in order thus form a single chain, and the merge has nothing to compare.
    fn chains<K: RowKey>(&mut self, table: &TableSlices) -> Result<Vec<Chain>> {
        if self.deletions.is_dropped(table.table) {
            return Ok(Vec::new());
        }
        let mut chains: Vec<Chain> = Vec::new();
        let mut ends: BTreeMap<(i64, K), usize> = BTreeMap::new();
        let mut kept = Vec::new();
        for slice in &table.slices {
            let Some(segment) = self.segment(slice)? else { continue };
            self.deletions.cut(table.table, slice.block.version, segment, &mut kept)?;
            for segment in kept.drain(..) {
                let first = (segment.first_tick()?, K::of(&segment.rows, segment.start));
                let last = (segment.last_tick()?, K::of(&segment.rows, segment.end - 1));
                let at = match ends.range(..first).next_back() {
                    Some((end, at)) => {
                        let (end, at) = (end.clone(), *at);
                        ends.remove(&end);
                        at
                    }
                    None => {
                        chains.push(Chain::new());
                        chains.len() - 1
                    }
                };
                // If two chains end with the same key, the replaced one is simply not extended.
                ends.insert(last, at);
                chains.get_mut(at).invariant("an end has a chain")?.push_back(segment);
            }
        }
        Ok(chains)
    }

    fn segment(&mut self, slice: &BlockSlice) -> Result<Option<Segment>> {
        let (block, time) = (&slice.block, slice.time()?);
        if time.first > self.time.last_inclusive || time.last_inclusive < self.time.first {
            return Ok(None);
        }
        let rows = self.rows_of(block)?;
        let rank = Rank { generation: self.memtable.generation, seq: block.seq };
        Segment { rows, start: slice.start, end: slice.end, rank }
            .clip(self.time.first, self.time.last_inclusive)
    }

    fn rows_of(&mut self, block: &MemBlock) -> Result<Arc<RowSet>> {
        let rows = match self.sets.entry(block.seq) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(slot) => {
                let mut rows = project(block, &self.projection)?;
                if let (Columns::Sparse(_), Presence::Uniform(mask)) = (&rows.columns, &mut rows.presence) {
                    match self.masks.get(&**mask) {
                        Some(known) => *mask = Arc::clone(known),
                        None => self.masks.extend([Arc::clone(mask)]),
                    }
                }
                slot.insert(Arc::new(rows))
            }
        };
        Ok(Arc::clone(rows))
    }
}

/// Slices with more rows than this on average are merged in place.
const SHORT_ROWS: usize = 8;
/// For wider rows, coalescing costs more than it saves.
const COPIED_ROW_BYTES_MAX: usize = 256;

impl MemtableSource {
    /// Copies each table's short slices into one contiguous segment, in the order of `found`. Writes in time order
    /// produce such slices, and merging them costs more than copying. Skips tables with out-of-order or deleted
    /// rows.
    fn coalesce(&mut self, found: &[TableSlices]) -> Result<Vec<(TableUid, Segment)>> {
        let mut output = BatchBuilder::default();
        let mut ticks: Vec<i64> = Vec::new();
        let mut numbers: Vec<Option<u32>> = Vec::new();
        for table in found {
            if !self.should_coalesce(table)? {
                continue;
            }
            for slice in &table.slices {
                if numbers.len() <= slice.number {
                    numbers.resize(slice.number + 1, None);
                }
                let known = &mut numbers[slice.number];
                let set = match *known {
                    Some(set) => set,
                    None => *known.insert(output.add(self.rows_of(&slice.block)?)),
                };
                output.push_from(table.table, set, slice.start..slice.end);
                ticks.extend_from_slice(slice.ticks()?);
            }
        }
        if ticks.is_empty() {
            return Ok(Vec::new());
        }
        // Fall back to the merge if copying fails.
        let Ok(MergedBatch { columns, runs, rows: len }) = output.finish(&self.projection) else {
            return Ok(Vec::new());
        };
        let widths = Widths::of(columns.iter(), true);
        let (columns, presence) =
            (Columns::Dense(columns.into_iter().map(Some).collect()), Presence::Complete);
        let rows =
            Arc::new(RowSet { len, ticks: ticks.into(), keys: RowKeys::None, columns, presence, widths });
        let rank = Rank { generation: self.memtable.generation, seq: 0 };
        let mut start = 0;
        let segment = |run: &Run| {
            let segment = Segment { rows: Arc::clone(&rows), start, end: run.end, rank };
            start = run.end;
            (run.table, segment)
        };
        Ok(runs.iter().map(segment).collect())
    }

    /// Whether the table's slices are short, complete and already sorted.
    fn should_coalesce(&mut self, table: &TableSlices) -> Result<bool> {
        let slices = &table.slices;
        let rows: usize = slices.iter().map(|slice| slice.end - slice.start).sum();
        let Some(oldest) = slices.first().filter(|_| slices.len() > 1) else { return Ok(false) };
        if rows > slices.len() * SHORT_ROWS
            || self.projection.key != KeyKind::None
            || self.deletions.is_dropped(table.table)
            || !self.deletions.none_after(oldest.block.version)
        {
            return Ok(false);
        }
        let mut last = None;
        for slice in slices {
            let time = slice.time()?;
            let follows = last.replace(time.last_inclusive).is_none_or(|last| last < time.first);
            if !(follows
                && slice.block.complete
                && self.time.contains(time.first)
                && self.time.contains(time.last_inclusive))
            {
                return Ok(false);
            }
        }
        // Binary values can differ in size by megabytes, so the oldest slice does not represent the others.
        let has_bytes = self.projection.columns.iter().any(|column| column.data_type == DataType::Binary);
        for BlockSlice { block, start, end, .. } in
            slices.iter().take(if has_bytes { slices.len() } else { 1 })
        {
            if self.rows_of(block)?.widths.bytes(*start..*end) > COPIED_ROW_BYTES_MAX * (end - start) {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// A block that lacks so many projected columns lists only those that it has.
const SPARSE_ABSENT_MIN: usize = 32;

/// Applies a projection to a block, and converts the columns whose type has changed.
pub(crate) fn project(block: &MemBlock, projection: &Projection) -> Result<RowSet> {
    let (count, mut arrays) = (projection.columns.len(), Vec::new());
    for (id, array) in block.columns.iter() {
        if let Some(at) = projection.position(*id) {
            let column = projection.columns.get(at).invariant("a position lies within its projection")?;
            arrays.push((at, projection.conversion()(array, &column.data_type)?));
        }
    }
    arrays.sort_unstable_by_key(|(at, _)| *at);
    let presence = if block.complete {
        Presence::Complete
    } else {
        let mut given = arrays.iter().map(|(at, _)| *at).peekable();
        Presence::Uniform((0..count).map(|at| given.next_if_eq(&at).is_some()).collect())
    };
    let (widths, absent) =
        (Widths::of(arrays.iter().map(|(_, array)| array), false), count.saturating_sub(arrays.len()));
    let (columns, widths) = if absent >= SPARSE_ABSENT_MIN {
        (Columns::Sparse(arrays), widths.with_nulls(absent))
    } else {
        let mut given = arrays.into_iter().peekable();
        let dense = (0..count).map(|at| given.next_if(|(own, _)| *own == at).map(|(_, array)| array));
        (Columns::Dense(dense.collect()), widths)
    };
    let keys = match projection.key.column() {
        Some(key) => block
            .column(key)
            .and_then(|array| RowKeys::of(array))
            .invariant("a block has the column of its composite key")?,
        None => RowKeys::None,
    };
    Ok(RowSet { len: block.ticks.len(), ticks: block.ticks.clone(), keys, columns, presence, widths })
}
