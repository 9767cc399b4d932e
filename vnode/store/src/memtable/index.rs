//! One owner's blocks in a memtable, indexed by table.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use arrow_array::cast::AsArray as _;
use model::invariant::Invariant as _;
use model::{ColumnId, Result, TableUid, Version};
use query::source::TimeRange;

use super::block::{BlockSlice, MemBlock, RUN_BYTES};
use super::chunk::Units;
use crate::rows::{bucket_of, bucket_range};

/// Log2 of the slots per index page. Small pages suit sparse uids; large pages let a block of consecutive tables
/// share one page lookup.
pub(super) const PAGE_BITS: u32 = 6;

const PAGE_SLOTS: usize = 1 << PAGE_BITS;

/// A table's slot in its page.
fn slot_in_page(table: TableUid) -> usize {
    let [low, ..] = table.0.to_le_bytes();
    usize::from(low) % PAGE_SLOTS
}

/// The index entry of a slice, linked to the previous slice of the same table. A slice ends where the block's next
/// entry starts. There can be one entry per row, so it must stay small.
#[derive(Clone, Copy, Debug)]
struct Entry {
    block: u32,
    start: u32,
    /// One-based index of the previous entry; 0 if there is none.
    previous: u32,
}

const _: () = assert!(size_of::<Entry>() + size_of::<i32>() == RUN_BYTES);

/// A chunked vector of entries. A single vector would be copied at each doubling and briefly need both allocations.
#[derive(Debug, Default)]
struct Entries(Vec<Vec<Entry>>);

impl Entries {
    const PIECE: usize = 1 << 16;

    fn len(&self) -> usize {
        self.0.last().map_or(0, |last| (self.0.len() - 1) * Self::PIECE + last.len())
    }

    fn get(&self, number: usize) -> Option<&Entry> {
        self.0.get(number / Self::PIECE)?.get(number % Self::PIECE)
    }

    fn pop(&mut self) -> Option<Entry> {
        if self.0.last()?.is_empty() {
            self.0.pop();
        }
        self.0.last_mut()?.pop()
    }

    fn push(&mut self, entry: Entry) {
        match self.0.last_mut() {
            Some(last) if last.len() < Self::PIECE => last.push(entry),
            Some(_) => {
                let mut piece = Vec::with_capacity(Self::PIECE);
                piece.push(entry);
                self.0.push(piece);
            }
            None => self.0.push(vec![entry]),
        }
    }
}

/// Rows of one owner.
#[derive(Debug)]
pub(super) struct OwnerRows {
    pub(super) blocks: Vec<Arc<MemBlock>>,
    /// The version of the first write.
    pub(super) first_version: Version,
    /// The blocks from this index on are small and have the same columns, and each table's timestamps ascend in them.
    packable_from: usize,
    pub(super) units: Units,
    entries: Entries,
    pages: Vec<TablePage>,
    /// Index into `pages` by the upper bits of a uid. Uids are sequential, so pages are dense, and iterating over
    /// them yields tables in order without a sort.
    pub(super) page_indexes: BTreeMap<u64, usize>,
    /// The page of the last slice, which the next slice usually shares.
    recent_page: Option<(u64, usize)>,
    pub(super) time: TimeRange,
    pub(super) buckets: BTreeSet<i64>,
    /// The time bucket of the last slice, which the next slice usually shares.
    recent_bucket: TimeRange,
    pub(super) rows: usize,
    pub(super) partial: bool,
    /// Whether every table's rows arrived with strictly increasing timestamps.
    pub(super) is_sorted: bool,
    /// Number of tables with rows.
    pub(super) table_count: usize,
    /// Bytes of the longest value of each text or binary column.
    pub(super) longest: BTreeMap<ColumnId, usize>,
}

/// Maps the table numbers of an owner's blocks to uids.
#[derive(Debug, Default)]
pub(crate) struct TableNumbers {
    /// The upper bits of the uids and the index of each page, ascending.
    pages: Vec<(u64, usize)>,
    /// Whether every table's rows arrived with strictly increasing timestamps.
    pub(crate) is_sorted: bool,
}

impl TableNumbers {
    /// All numbers are less than this.
    pub(crate) fn end(&self) -> usize {
        self.pages.len() * PAGE_SLOTS
    }

    /// Each number with its uid, by ascending uid. That includes unused numbers.
    pub(crate) fn ascending(&self) -> impl Iterator<Item = (TableUid, usize)> {
        self.pages.iter().flat_map(|&(upper, at)| {
            (0..PAGE_SLOTS)
                .map(move |slot| (TableUid(upper << PAGE_BITS | slot as u64), at * PAGE_SLOTS + slot))
        })
    }
}

/// Index slots for tables whose uids share their upper bits. A table's number is its slot index across all pages.
#[derive(Debug)]
pub(super) struct TablePage {
    /// The upper bits of the uids.
    number: u64,
    /// One-based index of each table's newest entry; 0 if there is none.
    pub(super) heads: [u32; PAGE_SLOTS],
    /// The largest timestamp of each table.
    latest: [i64; PAGE_SLOTS],
    /// The smallest timestamp of each table.
    earliest: [i64; PAGE_SLOTS],
    /// A bit for each table that got a row out of order, or twice.
    unsorted: u64,
}

const _: () = assert!(PAGE_SLOTS <= u64::BITS as usize);

impl Default for OwnerRows {
    fn default() -> Self {
        let nothing = TimeRange { first: i64::MAX, last_inclusive: i64::MIN };
        Self {
            blocks: Vec::new(),
            first_version: Version::default(),
            packable_from: 0,
            units: Units::default(),
            entries: Entries::default(),
            pages: Vec::new(),
            page_indexes: BTreeMap::new(),
            recent_page: None,
            time: nothing,
            buckets: BTreeSet::new(),
            recent_bucket: nothing,
            rows: 0,
            partial: false,
            is_sorted: true,
            table_count: 0,
            longest: BTreeMap::new(),
        }
    }
}

impl OwnerRows {
    pub(super) fn insert(&mut self, block: Arc<MemBlock>, duration_ticks: i64) -> Result<()> {
        let number = u32::try_from(self.blocks.len()).unwrap_or(u32::MAX);
        match self.blocks.last() {
            None => self.first_version = block.version,
            Some(last) if !last.has_columns_of(&block) => self.packable_from = self.blocks.len(),
            Some(_) => {}
        }
        self.rows += block.ticks.len();
        self.partial |= !block.complete;
        let mut start = 0;
        for (table, end) in block.runs() {
            let ticks = block.ticks.get(start..end).invariant("a run lies within its block")?;
            let (first, last) = ticks.first().zip(ticks.last()).invariant("a run has rows")?;
            self.note_time(ticks, duration_ticks);
            let table = table.cast_unsigned() as usize;
            let page = self.pages.get_mut(table / PAGE_SLOTS).invariant("a numbered table has a page")?;
            let (slot, narrow) = (table % PAGE_SLOTS, |n: usize| u32::try_from(n).unwrap_or(u32::MAX));
            self.entries.push(Entry { block: number, start: narrow(start), previous: page.heads[slot] });
            self.table_count += usize::from(page.heads[slot] == 0);
            page.heads[slot] = narrow(self.entries.len());
            if *first <= page.latest[slot] {
                self.is_sorted = false;
                self.packable_from = self.blocks.len();
                page.unsorted |= 1 << slot;
            }
            page.latest[slot] = page.latest[slot].max(*last);
            page.earliest[slot] = page.earliest[slot].min(*first);
            start = end;
        }
        self.note_lengths(&block);
        self.units.push(Arc::clone(&block));
        self.push_block(block);
        Ok(())
    }

    fn push_block(&mut self, block: Arc<MemBlock>) {
        if !block.is_small() {
            self.packable_from = self.blocks.len() + 1;
        }
        self.blocks.push(block);
    }

    /// The newest blocks that could be one. Those of a sealed unit never change, because queries cache their rows.
    pub(super) fn packable(&self) -> &[Arc<MemBlock>] {
        let open_from = self.blocks.len().saturating_sub(self.units.open_blocks());
        self.blocks.get(open_from.max(self.packable_from)..).unwrap_or_default()
    }

    /// Keeps the blocks up to `version` as they are.
    pub(super) fn pack_only_after(&mut self, version: Version) {
        let newer_from = self.blocks.partition_point(|block| block.version <= version);
        self.packable_from = self.packable_from.max(newer_from);
    }

    /// Replaces the newest `count` blocks, which must be packable, by one with the same rows.
    pub(super) fn replace_newest(&mut self, count: usize, block: Arc<MemBlock>) -> Result<()> {
        let number = self.blocks.len().checked_sub(count).invariant("the packed blocks exist")?;
        let parts = self.blocks.split_off(number);
        for table in parts.iter().flat_map(|part| &part.tables).rev() {
            let entry = self.entries.pop().invariant("a run has an entry")?;
            *self.head_mut(*table)? = entry.previous;
        }
        let narrow = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
        let mut start = 0;
        for (table, end) in block.runs() {
            let head = narrow(self.entries.len() + 1);
            let previous = std::mem::replace(self.head_mut(table)?, head);
            self.entries.push(Entry { block: narrow(number), start: narrow(start), previous });
            start = end;
        }
        self.units.replace_newest(count, Arc::clone(&block));
        self.push_block(block);
        Ok(())
    }

    fn head_mut(&mut self, number: i32) -> Result<&mut u32> {
        let number = number.cast_unsigned() as usize;
        let page = self.pages.get_mut(number / PAGE_SLOTS).invariant("a numbered table has a page")?;
        Ok(&mut page.heads[number % PAGE_SLOTS])
    }

    fn note_lengths(&mut self, block: &MemBlock) {
        for (id, array) in &block.columns {
            let offsets = array.as_string_opt::<i32>().map(|text| text.value_offsets());
            let Some(offsets) = offsets.or_else(|| Some(array.as_binary_opt::<i32>()?.value_offsets()))
            else {
                continue;
            };
            let ends = offsets.get(1..).unwrap_or_default();
            let length =
                offsets.iter().zip(ends).fold(0, |longest: i32, (start, end)| longest.max(end - start));
            let longest = self.longest.entry(*id).or_default();
            *longest = (*longest).max(length.cast_unsigned() as usize);
        }
    }

    fn note_time(&mut self, ticks: &[i64], duration_ticks: i64) {
        let (Some(first), Some(last)) = (ticks.first(), ticks.last()) else { return };
        self.time.first = self.time.first.min(*first);
        self.time.last_inclusive = self.time.last_inclusive.max(*last);
        if self.recent_bucket.contains(*first) && self.recent_bucket.contains(*last) {
            return;
        }
        for tick in ticks {
            if !self.recent_bucket.contains(*tick) {
                let bucket = bucket_of(*tick, duration_ticks);
                self.buckets.insert(bucket);
                self.recent_bucket = bucket_range(bucket, duration_ticks);
            }
        }
    }

    /// Returns the table's number, assigning one if needed.
    pub(super) fn number(&mut self, table: TableUid) -> i32 {
        i32::try_from(self.page_for(table) * PAGE_SLOTS + slot_in_page(table)).unwrap_or(i32::MAX)
    }

    /// The uids of tables with rows, by table number.
    pub(super) fn tables(&self) -> Vec<Option<TableUid>> {
        let of_page = |page: &TablePage| {
            let number = page.number;
            let table = move |(place, head): (usize, u32)| {
                (head != 0).then_some(TableUid(number << PAGE_BITS | place as u64))
            };
            page.heads.into_iter().enumerate().map(table)
        };
        self.pages.iter().flat_map(of_page).collect()
    }

    /// Returns the index of the table's page, creating the page if needed.
    fn page_for(&mut self, table: TableUid) -> usize {
        let number = table.0 >> PAGE_BITS;
        if let Some((recent, at)) = self.recent_page
            && recent == number
        {
            return at;
        }
        let at = *self.page_indexes.entry(number).or_insert_with(|| {
            self.pages.push(TablePage {
                number,
                heads: [0; PAGE_SLOTS],
                latest: [i64::MIN; PAGE_SLOTS],
                earliest: [i64::MAX; PAGE_SLOTS],
                unsorted: 0,
            });
            self.pages.len() - 1
        });
        self.recent_page = Some((number, at));
        at
    }

    /// The page at an index from `page_indexes`.
    #[inline]
    pub(super) fn page(&self, at: usize) -> Result<&TablePage> {
        self.pages.get(at).invariant("an indexed page exists")
    }

    /// The page and the slot of a table; `None` if it has no rows.
    #[inline]
    fn place(&self, table: TableUid) -> Result<Option<(&TablePage, usize)>> {
        let Some(at) = self.page_indexes.get(&(table.0 >> PAGE_BITS)) else { return Ok(None) };
        let (page, slot) = (self.page(*at)?, slot_in_page(table));
        Ok((page.heads[slot] != 0).then_some((page, slot)))
    }

    /// A range that contains the timestamps of a table; `None` if it has no rows.
    pub(super) fn table_time(&self, table: TableUid) -> Result<Option<TimeRange>> {
        Ok(self
            .place(table)?
            .map(|(page, slot)| TimeRange { first: page.earliest[slot], last_inclusive: page.latest[slot] }))
    }

    pub(super) fn slice_count(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn table_numbers(&self) -> TableNumbers {
        let pages = self.page_indexes.iter().map(|(upper, at)| (*upper, *at)).collect();
        TableNumbers { pages, is_sorted: self.is_sorted }
    }

    /// The tables that got a row out of order, or twice.
    pub(super) fn unsorted_tables(&self) -> Vec<TableUid> {
        let mut tables = Vec::new();
        for TablePage { number, unsorted, .. } in self.pages.iter().filter(|page| page.unsorted != 0) {
            let slots = (0..PAGE_SLOTS as u64).filter(|slot| (unsorted >> slot) & 1 == 1);
            tables.extend(slots.map(|slot| TableUid(number << PAGE_BITS | slot)));
        }
        tables
    }

    pub(super) fn head(&self, table: TableUid) -> Result<Option<u32>> {
        Ok(self.place(table)?.map(|(page, slot)| page.heads[slot]))
    }

    /// A table's slices in the blocks before `seq_end` that overlap `time`, and the number of entries visited.
    pub(super) fn slices(
        &self,
        head: u32,
        seq_end: u64,
        time: TimeRange,
    ) -> Result<(Vec<BlockSlice>, usize)> {
        let (mut found, mut visited) = (Vec::new(), 0);
        let mut at = head;
        while let Some(index) = at.checked_sub(1) {
            let entry = self.entries.get(index as usize).invariant("a link leads to an entry")?;
            visited += 1;
            let block = self.blocks.get(entry.block as usize).invariant("an entry has a block")?;
            let block = (block.seq < seq_end).then_some(block);
            if self.is_sorted && block.is_some_and(|block| block.time.last_inclusive < time.first) {
                // The table's earlier slices are older still.
                break;
            }
            if let Some(block) = block.filter(|block| !block.time.intersect(time).is_empty()) {
                let (number, start) = (entry.block as usize, entry.start as usize);
                let next = self.entries.get(at as usize).filter(|next| next.block == entry.block);
                let end = next.map_or(block.ticks.len(), |next| next.start as usize);
                found.push(BlockSlice { block: Arc::clone(block), number, start, end });
            }
            at = entry.previous;
        }
        found.reverse();
        Ok((found, visited))
    }
}
