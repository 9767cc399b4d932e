//! Scans a memtable in apply order. If no key repeats and the query needs no order, the merge is skipped, and
//! batches are slices of the written blocks with their tables interleaved.

use std::collections::VecDeque;
use std::sync::Arc;

use arrow_array::Int32Array;
use model::{Result, TableUid};
use query::source::ScanOrder;

use super::memtable_source::project;
use super::output::{Output, Tables};
use super::plan::{ScanPlan, SourceRange};
use crate::memtable::{DisjointBlocks, MemBlock, Memtable};
use crate::rows::{BatchBuilder, BatchLimit, KeyKind, MergedBatch, Projection, Rank, Segment, Selection};

/// A running scan of one memtable.
#[derive(Debug)]
pub(super) struct UnorderedScan {
    /// The remaining rows of each block.
    blocks: VecDeque<(Segment, Arc<MemBlock>)>,
    /// Indexed by the memtable's table number.
    pub(super) tables: Arc<Tables>,
}

impl UnorderedScan {
    /// One scan for each memtable, if they need no merge: their time ranges are disjoint, nothing is deleted, and
    /// no order is required.
    pub(super) fn of(
        memtables: &[(Arc<Memtable>, u64)],
        plan: &ScanPlan,
        range: &SourceRange,
        output: &Output,
    ) -> Result<Option<Vec<Self>>> {
        let is_unordered = plan.order == ScanOrder::Any
            && matches!(plan.tables, Selection::All(_))
            && range.projection.key == KeyKind::None;
        if !is_unordered || !range.deletions.is_empty() {
            return Ok(None);
        }
        let times = memtables.iter().map(|(memtable, _)| Some(memtable.summary(plan.owner)?.time));
        let Some(mut times) = times.collect::<Option<Vec<_>>>() else { return Ok(None) };
        times.sort_by_key(|time| time.first);
        if !times.is_sorted_by(|one, next| one.last_inclusive < next.first) {
            return Ok(None);
        }
        let mut scans = Vec::with_capacity(memtables.len());
        for (memtable, seq_end) in memtables {
            let disjoint = memtable.disjoint_blocks(plan.owner, *seq_end, range.time);
            let Some(DisjointBlocks { blocks, tables }) = disjoint else { return Ok(None) };
            let Some(tables) = output.numbered_tables(&tables, &plan.tables)? else { return Ok(None) };
            let blocks = blocks.into_iter().map(|block| {
                let rank = Rank { generation: memtable.generation, seq: block.seq };
                // After a failure the scan falls back to the merge, which reports the error.
                let set = project(&block, &range.projection).ok()?;
                Some((Segment { start: 0, end: set.len, rows: Arc::new(set), rank }, block))
            });
            let Some(blocks) = blocks.collect::<Option<VecDeque<_>>>() else { return Ok(None) };
            scans.push(Self { blocks, tables });
        }
        Ok(Some(scans))
    }

    pub(super) fn is_finished(&self) -> bool {
        self.blocks.is_empty()
    }

    /// Returns the next rows and, if `with_tables` is set, the table number of each. Small blocks are combined;
    /// large blocks are sliced without a copy.
    pub(super) fn next(
        &mut self,
        projection: &Projection,
        limit: BatchLimit,
        with_tables: bool,
    ) -> Result<(MergedBatch, Option<Int32Array>)> {
        let (mut output, mut tables) = (BatchBuilder::default(), Vec::new());
        while let Some((rows, block)) = self.blocks.front_mut() {
            let is_begun = output.rows() > 0;
            if output.is_full(limit) || (is_begun && output.rows().max(rows.len()) >= limit.rows / 2) {
                break;
            }
            let room = limit.less(&output);
            let mut piece = rows.clone();
            piece.end = piece.end.min(piece.start.saturating_add(room.rows));
            piece.end = piece.rows.widths.within(piece.start..piece.end, room.bytes).end;
            if with_tables {
                block.add_tables(piece.start..piece.end, &mut tables)?;
            }
            rows.start = piece.end;
            if rows.len() == 0 {
                self.blocks.pop_front();
            }
            output.push(TableUid(0), &piece);
        }
        Ok((output.finish(projection)?, with_tables.then(|| tables.into())))
    }
}
