//! Merges series that have the same head into one. It buffers all of their rows.

use std::cmp::Reverse;
use std::collections::binary_heap::PeekMut;
use std::collections::{BTreeMap, BinaryHeap};
use std::mem::take;

use futures::future::{BoxFuture, ready};
use model::Result;
use model::invariant::Invariant as _;

use super::budget::{Budget, Charge};
use super::cursor::{BATCH_VALUES, BoxCursor, Cursor, Head, empty_batch};
use crate::eval::heap_bytes;
use crate::scalar::Value;
use crate::source::Batch;

/// The entries of a run in the map and in the heap.
const RUN_BYTES: usize = 384;

/// A run is the rows of one added series. Runs are merged by time, and rows of the same time are in ascending order of their runs.
pub(super) struct Regroup<'a> {
    budget: &'a Budget,
    descending: bool,
    is_by_time: bool,
    series: BTreeMap<Head, Vec<Batch>>,
    /// The runs of the current series.
    runs: Vec<Batch>,
    /// For each of them that has rows left: the rank of the next row, the index of the run, and that of the row.
    heap: BinaryHeap<Reverse<(i64, usize, usize)>>,
    charge: Charge<'a>,
}

impl<'a> Regroup<'a> {
    pub fn new(budget: &'a Budget, descending: bool) -> Self {
        Self {
            budget,
            descending,
            is_by_time: true,
            series: BTreeMap::new(),
            runs: Vec::new(),
            heap: BinaryHeap::new(),
            charge: budget.charge(),
        }
    }

    /// Returns the runs one after the other instead, as InfluxDB does with the totals of series.
    pub fn order_by_tags(&mut self) {
        self.is_by_time = false;
    }

    /// Reads all of a cursor.
    pub async fn add(&mut self, mut cursor: BoxCursor<'_>) -> Result<()> {
        while let Some(head) = cursor.next_series().await? {
            let mut run = Batch::default();
            while let Some(batch) = cursor.next_batch().await? {
                let work = batch.values.len();
                self.append(&mut run, batch)?;
                self.budget.worked(work).await;
            }
            if !run.times.is_empty() {
                self.charge.grow(RUN_BYTES + tag_bytes(&head))?;
                self.series.entry(head).or_default().push(run);
            }
        }
        Ok(())
    }

    fn append(&mut self, run: &mut Batch, mut batch: Batch) -> Result<()> {
        let allocated = |run: &Batch| {
            run.times.capacity() * size_of::<i64>() + run.values.capacity() * size_of::<Value>()
        };
        let before = allocated(run);
        let strings: usize = batch.values.iter().map(heap_bytes).sum();
        run.width = batch.width;
        run.times.append(&mut batch.times);
        run.values.append(&mut batch.values);
        self.charge.grow(allocated(run) - before + strings)
    }

    fn begin_series(&mut self) -> Option<Head> {
        let (head, mut runs) =
            if self.descending { self.series.pop_last() } else { self.series.pop_first() }?;
        if self.descending {
            runs.reverse();
        }
        let rank = self.ranking();
        let firsts =
            runs.iter().enumerate().filter_map(|(index, run)| Some((rank(*run.times.first()?), index, 0)));
        self.heap = firsts.map(Reverse).collect();
        self.runs = runs;
        Some(head)
    }

    /// Maps a time to a number that ascends in the order of the result.
    fn ranking(&self) -> fn(i64) -> i64 {
        match (self.is_by_time, self.descending) {
            (false, _) => |_| 0,
            (true, false) => |time| time,
            (true, true) => |time| !time,
        }
    }

    fn merge(&mut self) -> Result<Batch> {
        let rank = self.ranking();
        let mut batch = empty_batch(self.runs.first().map_or(0, |run| run.width));
        while batch.values.len() < BATCH_VALUES {
            let Some(mut least) = self.heap.peek_mut() else { break };
            let Reverse((_, index, row)) = *least;
            let run = self.runs.get_mut(index).invariant("the heap has only runs")?;
            let values = run.values.get_mut(row * batch.width..(row + 1) * batch.width);
            let (time, values) = run.times.get(row).zip(values).invariant("the heap has only rows")?;
            batch.times.push(*time);
            batch.values.extend(values.iter_mut().map(take));
            match run.times.get(row + 1) {
                Some(&time) => *least = Reverse((rank(time), index, row + 1)),
                None => {
                    PeekMut::pop(least);
                }
            }
        }
        Ok(batch)
    }
}

fn tag_bytes(head: &Head) -> usize {
    head.tags.iter().map(|tag| 2 * size_of_val(tag) + tag.len()).sum()
}

impl Cursor for Regroup<'_> {
    fn next_series(&mut self) -> BoxFuture<'_, Result<Option<Head>>> {
        Box::pin(ready(Ok(self.begin_series())))
    }

    fn next_batch(&mut self) -> BoxFuture<'_, Result<Option<Batch>>> {
        Box::pin(ready(self.merge().map(|batch| (!batch.times.is_empty()).then_some(batch))))
    }
}
