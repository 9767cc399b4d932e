//! Divides an owner's blocks into chunks, which queries regroup by table and cache.
//!
//! Consecutive blocks are sealed into units, and a chunk is an aligned group of units. Later writes change neither, so
//! what is derived from a chunk stays valid. Large chunks have long runs of each table, and small ones serve the
//! newest rows and short time ranges.

use std::sync::Arc;

use query::source::TimeRange;

use super::block::MemBlock;
use crate::threshold::Threshold;

/// A unit is sealed at this many rows. Lower in tests, so that small data sets have chunks too.
const UNIT_ROWS: Threshold<usize> = Threshold { normal: 16 * 1024, in_tests: 64 };
/// Or at this many blocks, because reading a small block costs more than its rows.
const UNIT_BLOCKS: usize = 256;
/// The numbers of units that a chunk can have, largest first. Each divides the one before.
const CHUNK_UNITS: Threshold<[usize; 2]> = Threshold { normal: [64, 8], in_tests: [4, 2] };
/// Units are not combined beyond this many rows, which bounds the step that regroups them.
const CHUNK_ROWS_MAX: usize = 2 << 20;

/// Consecutive blocks.
#[derive(Debug)]
struct Unit {
    blocks: Vec<Arc<MemBlock>>,
    rows: usize,
    time: TimeRange,
}

impl Unit {
    fn of(blocks: Vec<Arc<MemBlock>>) -> Self {
        let time = TimeRange {
            first: blocks.iter().map(|block| block.time.first).min().unwrap_or(i64::MAX),
            last_inclusive: blocks.iter().map(|block| block.time.last_inclusive).max().unwrap_or(i64::MIN),
        };
        Self { rows: blocks.iter().map(|block| block.ticks.len()).sum(), time, blocks }
    }
}

/// The units of one owner.
#[derive(Debug, Default)]
pub(super) struct Units {
    sealed: Vec<Arc<Unit>>,
    /// The blocks that are in no unit yet.
    open: Vec<Arc<MemBlock>>,
    open_rows: usize,
}

impl Units {
    /// Adds the owner's newest block.
    pub(super) fn push(&mut self, block: Arc<MemBlock>) {
        self.open_rows += block.ticks.len();
        self.open.push(block);
        if self.open_rows >= UNIT_ROWS.get() || self.open.len() >= UNIT_BLOCKS {
            self.sealed.push(Arc::new(Unit::of(std::mem::take(&mut self.open))));
            self.open_rows = 0;
        }
    }

    /// The number of blocks that are in no unit yet.
    pub(super) fn open_blocks(&self) -> usize {
        self.open.len()
    }

    /// Replaces the newest `count` open blocks by one with the same rows.
    pub(super) fn replace_newest(&mut self, count: usize, block: Arc<MemBlock>) {
        self.open.truncate(self.open.len().saturating_sub(count));
        self.open.push(block);
    }

    /// Chunks, in apply order, that have all rows in `time` of the blocks before `seq_end`.
    pub(super) fn chunks(&self, seq_end: u64, time: TimeRange) -> Vec<Chunk> {
        let is_visible = |unit: &Arc<Unit>| unit.blocks.last().is_some_and(|block| block.seq < seq_end);
        let (visible, later) = self.sealed.split_at(self.sealed.partition_point(is_visible));
        let overlaps = |other: TimeRange| !other.intersect(time).is_empty();
        let needed = |units: &[Arc<Unit>]| units.iter().filter(|unit| overlaps(unit.time)).count();
        let (mut chunks, mut at) = (Vec::new(), 0_usize);
        while let Some(one) = visible.get(at..=at) {
            let aligned = CHUNK_UNITS.get().into_iter().filter(|count| at.is_multiple_of(*count));
            let units = aligned.filter_map(|count| visible.get(at..at + count)).find(|units| {
                2 * needed(units) > units.len()
                    && units.iter().map(|unit| unit.rows).sum::<usize>() <= CHUNK_ROWS_MAX
            });
            let units = units.unwrap_or(one);
            if needed(units) > 0 {
                chunks.push(Chunk { units: units.to_vec(), is_sealed: true });
            }
            at += units.len();
        }
        let rest = later.first().map_or(&self.open, |unit| &unit.blocks);
        let rest = rest.iter().filter(|block| block.seq < seq_end && overlaps(block.time));
        let rest = Unit::of(rest.cloned().collect());
        if rest.rows > 0 {
            chunks.push(Chunk { units: vec![Arc::new(rest)], is_sealed: false });
        }
        chunks
    }
}

/// Some blocks of one owner.
#[derive(Debug)]
pub(crate) struct Chunk {
    units: Vec<Arc<Unit>>,
    /// Whether later scans get the same chunk. The blocks after the last unit change with each write.
    pub(crate) is_sealed: bool,
}

impl Chunk {
    /// In apply order.
    pub(crate) fn blocks(&self) -> impl DoubleEndedIterator<Item = &MemBlock> {
        self.units.iter().flat_map(|unit| &unit.blocks).map(Arc::as_ref)
    }

    /// The sequence numbers of the first and last block, which identify a sealed chunk.
    pub(crate) fn seqs(&self) -> (u64, u64) {
        let seq = |block: Option<&MemBlock>| block.map_or(0, |block| block.seq);
        (seq(self.blocks().next()), seq(self.blocks().next_back()))
    }
}
