//! Rows that are not in files yet: applied blocks as they came, and an index of which stretch of which block belongs to
//! which table.
//!
//! Nothing is sorted when rows arrive. A block costs its reference and a table's stretch of it 12 bytes; order is found
//! when somebody reads, from stretches that each ascend already.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use arrow_array::{Array, ArrayRef};
use arrow_buffer::ScalarBuffer;
use model::{ColumnId, TableUid, Version};
use parking_lot::RwLock;
use query::source::TimeRange;

use super::rows::ticks_of;
use crate::block::RowBlock;

/// An applied block.
#[derive(Debug)]
pub(super) struct MemBlock {
    /// Place in the order of application over the whole vnode.
    pub(super) seq: u64,
    /// Log version that brought it.
    pub(super) version: Version,
    /// Values of the primary timestamp.
    pub(super) ticks: ScalarBuffer<i64>,
    /// Supplied columns, views of the log record's body.
    pub(super) columns: Vec<(ColumnId, ArrayRef)>,
    /// Whether these were all columns of the table's schema.
    pub(super) complete: bool,
    /// From the earliest to the latest timestamp.
    time: TimeRange,
    /// For each run of rows of one table the number that the memtable has for it.
    tables: Vec<i32>,
    /// Where these runs end. Empty where each row is a run, as it is where rows come in the order of time.
    ends: Vec<u32>,
}

impl MemBlock {
    /// Adds for each of these rows the number of its table.
    pub(super) fn add_tables(&self, rows: Range<usize>, tables: &mut Vec<i32>) {
        if self.ends.is_empty() {
            tables.extend_from_slice(self.tables.get(rows).unwrap_or_default());
            return;
        }
        let mut left = rows.len();
        let first = self.ends.partition_point(|end| *end as usize <= rows.start);
        let mut start = rows.start;
        for (table, end) in self.tables.iter().zip(&self.ends).skip(first) {
            let len = (*end as usize - start).min(left);
            tables.resize(tables.len() + len, *table);
            (start, left) = (start + len, left - len);
            if left == 0 {
                break;
            }
        }
    }

    /// Runs of rows of one table: its number, and where they end.
    fn runs(&self) -> impl Iterator<Item = (i32, usize)> {
        let ends = self.ends.iter().map(|end| *end as usize);
        let each = if self.ends.is_empty() { 1..self.tables.len() + 1 } else { 0..0 };
        self.tables.iter().copied().zip(ends.chain(each))
    }
}

/// Rows that need no merge, in the order in which they came.
#[derive(Debug)]
pub(super) struct PlainRows {
    pub(super) blocks: Vec<Arc<MemBlock>>,
    /// Tables by their number; `None` where there is none.
    pub(super) tables: Vec<Option<TableUid>>,
}

/// Rows of one table within a block.
#[derive(Clone, Debug)]
pub(super) struct Stretch {
    pub(super) block: Arc<MemBlock>,
    /// Place of the block among its owner's.
    pub(super) number: usize,
    pub(super) start: usize,
    pub(super) end: usize,
}

/// All stretches of one table, in the order of application.
#[derive(Clone, Debug)]
pub(super) struct TableStretches {
    pub(super) table: TableUid,
    pub(super) stretches: Vec<Stretch>,
}

/// What one apply added.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Added {
    pub(super) rows: usize,
    pub(super) bytes: usize,
}

/// A memtable. Writers and readers share it: a reader remembers the sequence number of its moment and passes over
/// blocks from it on. The lock is held for one block's index entries by the writer and for a bounded number of them by
/// a reader.
#[derive(Debug)]
pub(super) struct Memtable {
    pub(super) generation: u64,
    owners: RwLock<BTreeMap<TableUid, OwnerRows>>,
}

impl Memtable {
    pub(super) fn new(generation: u64) -> Self {
        Self { generation, owners: RwLock::default() }
    }

    /// Takes a block in. `duration_ticks` is the length of a time bucket.
    pub(super) fn insert(&self, seq: u64, version: Version, block: RowBlock, duration_ticks: i64) -> Added {
        let Some(ticks) = block.columns.first().and_then(|(_, column)| ticks_of(column)) else {
            // Blocks are checked before they are proposed, and apply cannot refuse.
            tracing::error!(owner = %block.owner, %version, "block without a timestamp column");
            return Added::default();
        };
        let rows = ticks.len();
        let data_bytes: usize = block
            .columns
            .iter()
            .map(|(_, column)| column.to_data().get_slice_memory_size().unwrap_or_default())
            .sum();
        let (columns, complete) = (block.columns, block.complete);
        let mut owners = self.owners.write();
        let owner = owners.entry(block.owner).or_default();
        let (mut tables, mut ends) = (Vec::with_capacity(block.runs.len()), Vec::new());
        let mut start = 0;
        for run in block.runs.iter().filter(|run| run.end as usize <= rows) {
            if run.end > start {
                tables.push(owner.number(run.table));
                ends.push(run.end);
            }
            start = run.end.max(start);
        }
        if ends.len() == rows {
            ends = Vec::new();
        }
        let time = TimeRange {
            first: ticks.iter().copied().min().unwrap_or(i64::MAX),
            last_inclusive: ticks.iter().copied().max().unwrap_or(i64::MIN),
        };
        let runs_bytes =
            tables.len() * (size_of::<Entry>() + size_of::<i32>()) + ends.len() * size_of::<u32>();
        owner.insert(
            Arc::new(MemBlock { seq, version, ticks, columns, complete, time, tables, ends }),
            duration_ticks,
        );
        Added { rows, bytes: data_bytes + runs_bytes + size_of::<MemBlock>() }
    }

    /// Owners with rows, ascending.
    pub(super) fn owners(&self) -> Vec<TableUid> {
        self.owners.read().keys().copied().collect()
    }

    /// What a scan or flush has to know of an owner's rows before it reads them; `None` if it has none.
    pub(super) fn summary(&self, owner: TableUid) -> Option<OwnerSummary> {
        let owners = self.owners.read();
        let rows = owners.get(&owner)?;
        Some(OwnerSummary {
            time: rows.time,
            rows: rows.rows,
            buckets: rows.buckets.iter().copied().collect(),
            partial: rows.partial,
            first_version: rows.blocks.first().map(|b| b.version).unwrap_or_default(),
        })
    }

    /// An owner's blocks with rows in `time` that were applied before `seq_end`, where these rows need not be merged: no key
    /// is there twice, every block supplies all columns, and `time` cuts none.
    pub(super) fn plain_blocks(&self, owner: TableUid, seq_end: u64, time: TimeRange) -> Option<PlainRows> {
        let owners = self.owners.read();
        let rows = owners.get(&owner).filter(|rows| !rows.partial && rows.ascends)?;
        let mut blocks = Vec::with_capacity(rows.blocks.len());
        for block in rows.blocks.iter().filter(|block| block.seq < seq_end) {
            let within = block.time.intersect(time);
            if within == block.time {
                blocks.push(Arc::clone(block));
            } else if !within.is_empty() {
                return None;
            }
        }
        Some(PlainRows { blocks, tables: rows.tables() })
    }

    /// Whether an owner's table has rows.
    pub(super) fn has_table(&self, owner: TableUid, table: TableUid) -> bool {
        self.owners.read().get(&owner).is_some_and(|rows| rows.head(table).is_some())
    }

    /// Tables from `from` upwards with their stretches applied before `seq_end`, until `stretches_max` are reached.
    /// Also says where to go on; `None` at the end.
    pub(super) fn tables_from(
        &self,
        owner: TableUid,
        from: TableUid,
        seq_end: u64,
        stretches_max: usize,
    ) -> (Vec<TableStretches>, Option<TableUid>) {
        let owners = self.owners.read();
        let Some(rows) = owners.get(&owner) else { return (Vec::new(), None) };
        let mut found = Vec::new();
        let mut count = 0;
        for (page, at) in rows.page_places.range(from.0 >> PAGE_BITS..) {
            for (slot, head) in rows.pages.get(*at).into_iter().flat_map(|page| &page.heads).enumerate() {
                let table = TableUid(page << PAGE_BITS | slot as u64);
                if *head == 0 || table < from {
                    continue;
                }
                if count >= stretches_max {
                    return (found, Some(table));
                }
                let stretches = rows.stretches(*head, seq_end);
                count += stretches.len().max(1);
                if !stretches.is_empty() {
                    found.push(TableStretches { table, stretches });
                }
            }
        }
        (found, None)
    }

    /// One table's stretches applied before `seq_end`, for as many of `tables` as come to `stretches_max`; says how
    /// many tables were looked at.
    pub(super) fn tables_of(
        &self,
        owner: TableUid,
        tables: impl Iterator<Item = TableUid>,
        seq_end: u64,
        stretches_max: usize,
    ) -> (Vec<TableStretches>, usize) {
        let owners = self.owners.read();
        let rows = owners.get(&owner);
        let (mut found, mut count, mut seen) = (Vec::new(), 0, 0);
        for table in tables {
            if count >= stretches_max {
                break;
            }
            seen += 1;
            count += 1;
            let Some((rows, head)) = rows.and_then(|rows| Some((rows, rows.head(table)?))) else { continue };
            let stretches = rows.stretches(head, seq_end);
            count += stretches.len();
            if !stretches.is_empty() {
                found.push(TableStretches { table, stretches });
            }
        }
        (found, seen)
    }
}

/// Facts about one owner's rows in a memtable.
#[derive(Clone, Debug)]
pub(super) struct OwnerSummary {
    /// From the earliest to the latest timestamp.
    pub(super) time: TimeRange,
    /// Rows as they came, repeated keys counted each time.
    pub(super) rows: usize,
    /// Time buckets with rows, ascending.
    pub(super) buckets: Vec<i64>,
    /// Whether some block does not supply all columns.
    pub(super) partial: bool,
    /// Version of the first block.
    pub(super) first_version: Version,
}

/// Slots on a page of the table index: small enough for owners whose tables lie scattered, large enough that a block of
/// many tables in uid order finds its page once for many of them.
const PAGE_BITS: u32 = 6;
const PAGE_SLOTS: usize = 1 << PAGE_BITS;

/// A table's slot in its page.
fn place_in_page(table: TableUid) -> usize {
    usize::try_from(table.0 % PAGE_SLOTS as u64).unwrap_or(0)
}

/// A stretch as the index keeps it, chained to the table's stretch before it. It ends where the next entry of its block
/// begins. Where each row is another table's there is one a row: three numbers and no more.
#[derive(Clone, Copy, Debug)]
struct Entry {
    block: u32,
    start: u32,
    /// Number of the previous entry counted from one; 0 for the first.
    previous: u32,
}

/// Entries by number, in pieces: as one vector they would be copied, and their memory taken twice, each time they double.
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
struct OwnerRows {
    blocks: Vec<Arc<MemBlock>>,
    entries: Entries,
    pages: Vec<TablePage>,
    /// Where the page for a uid's upper bits is. Uids are counters, so pages fill, and walking them gives tables in order
    /// without sorting.
    page_places: BTreeMap<u64, usize>,
    /// Of the last stretch, whose page the next one most often shares.
    recent_page: Option<(u64, usize)>,
    time: TimeRange,
    buckets: BTreeSet<i64>,
    /// Ticks of the bucket that the last stretch fell into, which the next one most often shares.
    recent_bucket: TimeRange,
    rows: usize,
    partial: bool,
    /// Whether each table's rows came in the order of time, none of them twice.
    ascends: bool,
}

/// What is known of tables whose uids share their upper bits. A table's number is its place on all pages.
#[derive(Debug)]
struct TablePage {
    /// The upper bits.
    number: u64,
    /// For each table its newest entry, counted from one, 0 for none.
    heads: [u32; PAGE_SLOTS],
    /// And its latest timestamp.
    latest: [i64; PAGE_SLOTS],
}

impl Default for OwnerRows {
    fn default() -> Self {
        let nothing = TimeRange { first: i64::MAX, last_inclusive: i64::MIN };
        Self {
            blocks: Vec::new(),
            entries: Entries::default(),
            pages: Vec::new(),
            page_places: BTreeMap::new(),
            recent_page: None,
            time: nothing,
            buckets: BTreeSet::new(),
            recent_bucket: nothing,
            rows: 0,
            partial: false,
            ascends: true,
        }
    }
}

impl OwnerRows {
    fn insert(&mut self, block: Arc<MemBlock>, duration_ticks: i64) {
        let number = u32::try_from(self.blocks.len()).unwrap_or(u32::MAX);
        self.rows += block.ticks.len();
        self.partial |= !block.complete;
        let mut start = 0;
        for (table, end) in block.runs() {
            let Some(ticks) = block.ticks.get(start..end).filter(|ticks| !ticks.is_empty()) else { continue };
            self.note_time(ticks, duration_ticks);
            let table = usize::try_from(table).unwrap_or(usize::MAX);
            let (page, place) = (self.pages.get_mut(table / PAGE_SLOTS), table % PAGE_SLOTS);
            if let Some(TablePage { heads, latest, .. }) = page
                && let (Some(head), Some(latest)) = (heads.get_mut(place), latest.get_mut(place))
                && let (Some(first), Some(last)) = (ticks.first(), ticks.last())
            {
                let narrow = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
                self.entries.push(Entry { block: number, start: narrow(start), previous: *head });
                *head = narrow(self.entries.len());
                self.ascends &= *first > *latest;
                *latest = *last;
            }
            start = end;
        }
        self.blocks.push(block);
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

    /// The number of a table, which has one from now on.
    fn number(&mut self, table: TableUid) -> i32 {
        i32::try_from(self.page_for(table) * PAGE_SLOTS + place_in_page(table)).unwrap_or(i32::MAX)
    }

    /// Tables with rows by their number.
    fn tables(&self) -> Vec<Option<TableUid>> {
        let of_page = |page: &TablePage| {
            let number = page.number;
            let table = move |(place, head): (usize, u32)| {
                (head != 0).then_some(TableUid(number << PAGE_BITS | place as u64))
            };
            page.heads.into_iter().enumerate().map(table)
        };
        self.pages.iter().flat_map(of_page).collect()
    }

    /// Where the page for a table is, which is made if there is none.
    fn page_for(&mut self, table: TableUid) -> usize {
        let number = table.0 >> PAGE_BITS;
        if let Some((recent, at)) = self.recent_page
            && recent == number
        {
            return at;
        }
        let at = *self.page_places.entry(number).or_insert_with(|| {
            self.pages.push(TablePage { number, heads: [0; PAGE_SLOTS], latest: [i64::MIN; PAGE_SLOTS] });
            self.pages.len() - 1
        });
        self.recent_page = Some((number, at));
        at
    }

    fn head(&self, table: TableUid) -> Option<u32> {
        let page = self.pages.get(*self.page_places.get(&(table.0 >> PAGE_BITS))?)?;
        page.heads.get(place_in_page(table)).copied().filter(|head| *head != 0)
    }

    fn stretches(&self, head: u32, seq_end: u64) -> Vec<Stretch> {
        let mut found = Vec::new();
        let mut at = head;
        while let Some(entry) = at.checked_sub(1).and_then(|at| self.entries.get(at as usize)) {
            if let Some(block) = self.blocks.get(entry.block as usize).filter(|block| block.seq < seq_end) {
                let (number, start) = (entry.block as usize, entry.start as usize);
                let next = self.entries.get(at as usize).filter(|next| next.block == entry.block);
                let end = next.map_or(block.ticks.len(), |next| next.start as usize);
                found.push(Stretch { block: Arc::clone(block), number, start, end });
            }
            at = entry.previous;
        }
        found.reverse();
        found
    }
}

/// Which time bucket an instant lies in.
pub(super) fn bucket_of(ticks: i64, duration_ticks: i64) -> i64 {
    ticks.div_euclid(duration_ticks.max(1))
}

/// The instants of a bucket.
pub(super) fn bucket_range(bucket: i64, duration_ticks: i64) -> TimeRange {
    let duration = i128::from(duration_ticks.max(1));
    let first = i128::from(bucket) * duration;
    let narrow = |ticks: i128| i64::try_from(ticks).unwrap_or(if ticks < 0 { i64::MIN } else { i64::MAX });
    TimeRange { first: narrow(first), last_inclusive: narrow(first + duration - 1) }
}
