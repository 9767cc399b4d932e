//! Merges sorted runs.

use arrow::record_batch::RecordBatch;
use arrow::row::Rows;
use datafusion::common::Result as DfResult;

use super::buffer::prefix;
use super::layout::Layout;
use crate::error::Invariant as _;
use crate::memory::SpilledBatches;
use crate::operator::spill::parts::{BatchLimit, RowWidths};

/// Returns equal rows in the order of their runs.
pub(super) struct Merge {
    cursors: Vec<Cursor>,
    /// A binary min-heap of the cursors that have rows.
    heap: Vec<Head>,
}

#[derive(Clone, Copy)]
struct Head {
    /// The start of the cursor's current key, which decides most comparisons.
    prefix: u128,
    cursor: usize,
}

struct Cursor {
    run: SpilledBatches,
    next_batch: usize,
    batch: RecordBatch,
    keys: Rows,
    widths: RowWidths,
    row: usize,
    /// The index of `batch` among the sources of the batch that is being built.
    source: Option<usize>,
}

impl Cursor {
    fn open(layout: &Layout, run: SpilledBatches) -> DfResult<Option<Self>> {
        let Some(batch) = run.get(0)? else { return Ok(None) };
        let (keys, widths) = (layout.keys(&batch)?, RowWidths::of(&batch));
        Ok(Some(Self { run, next_batch: 1, batch, keys, widths, row: 0, source: None }))
    }

    fn key(&self) -> &[u8] {
        self.keys.row(self.row).data()
    }

    /// Returns false at the end of the run.
    fn advance(&mut self, layout: &Layout) -> DfResult<bool> {
        self.row += 1;
        if self.row < self.batch.num_rows() {
            return Ok(true);
        }
        let Some(batch) = self.run.get(self.next_batch)? else { return Ok(false) };
        (self.keys, self.widths) = (layout.keys(&batch)?, RowWidths::of(&batch));
        (self.batch, self.next_batch, self.row, self.source) = (batch, self.next_batch + 1, 0, None);
        Ok(true)
    }
}

impl Merge {
    pub(super) fn new(layout: &Layout, runs: impl Iterator<Item = SpilledBatches>) -> DfResult<Self> {
        let cursors =
            runs.filter_map(|run| Cursor::open(layout, run).transpose()).collect::<DfResult<Vec<_>>>()?;
        let heads =
            cursors.iter().enumerate().map(|(cursor, own)| Head { prefix: prefix(own.key()), cursor });
        let mut merge = Self { heap: heads.collect(), cursors };
        (0..merge.heap.len()).rev().for_each(|at| merge.sift_down(at));
        Ok(merge)
    }

    pub(super) fn next(&mut self, layout: &Layout, limit: BatchLimit) -> DfResult<Option<RecordBatch>> {
        let (mut sources, mut rows, mut bytes) = (Vec::new(), Vec::with_capacity(limit.rows), 0);
        self.cursors.iter_mut().for_each(|cursor| cursor.source = None);
        while rows.len() < limit.rows
            && bytes < limit.bytes
            && let Some(head) = self.heap.first_mut()
        {
            let cursor = self.cursors.get_mut(head.cursor).invariant("each head has a cursor")?;
            let source = *cursor.source.get_or_insert_with(|| {
                sources.push(cursor.batch.clone());
                sources.len() - 1
            });
            rows.push((source, cursor.row));
            bytes += cursor.widths.get(cursor.row);
            if cursor.advance(layout)? {
                head.prefix = prefix(cursor.key());
            } else {
                self.heap.swap_remove(0);
            }
            self.sift_down(0);
        }
        layout.gather(&sources, &rows)
    }

    fn precedes(&self, one: &Head, other: &Head) -> bool {
        if one.prefix != other.prefix {
            return one.prefix < other.prefix;
        }
        let key = |head: &Head| (self.cursors[head.cursor].key(), head.cursor);
        key(one) < key(other)
    }

    fn sift_down(&mut self, mut at: usize) {
        while let (Some(parent), Some(left)) = (self.heap.get(at), self.heap.get(2 * at + 1)) {
            let is_right = self.heap.get(2 * at + 2).is_some_and(|right| self.precedes(right, left));
            let child = 2 * at + 1 + usize::from(is_right);
            if !self.heap.get(child).is_some_and(|child| self.precedes(child, parent)) {
                return;
            }
            self.heap.swap(at, child);
            at = child;
        }
    }
}
