//! The rows of the other input that match the current driving row.

use std::cmp::Ordering;
use std::collections::VecDeque;

use arrow::record_batch::RecordBatch;
use arrow::row::{OwnedRow, Row};
use datafusion::common::Result as DfResult;

use super::input::Cursor;
use super::{Keep, Matching};
use crate::error::to_datafusion;
use crate::memory::Reservation;

#[derive(Clone, Copy)]
struct Match {
    time: i64,
    /// Counted from the start of the input.
    batch: usize,
    row: usize,
}

/// A window that slides over the other input. It holds only the batches that it overlaps.
pub(super) struct Window {
    matching: Matching,
    /// The keys of all rows in `matches`.
    group: Option<OwnedRow>,
    matches: VecDeque<Match>,
    /// Each with its size in bytes. The last one is the batch of `cursor`.
    batches: VecDeque<(RecordBatch, usize)>,
    /// Batches that were dropped from the front of `batches`.
    released: usize,
    held_bytes: usize,
    /// The first row that has not entered the window.
    cursor: Option<Cursor>,
    /// The rows from `cursor` up to this one have the keys of `group`.
    group_end: usize,
    /// The keys at `cursor` are greater than `group`.
    is_past_group: bool,
    is_exhausted: bool,
    memory: Reservation,
}

impl Window {
    pub(super) fn new(matching: Matching, memory: Reservation) -> Self {
        Self {
            matching,
            group: None,
            matches: VecDeque::new(),
            batches: VecDeque::new(),
            released: 0,
            held_bytes: 0,
            cursor: None,
            group_end: 0,
            is_past_group: false,
            is_exhausted: false,
            memory,
        }
    }

    /// Sets the keys of the following driving rows.
    pub(super) fn set_group(&mut self, key: Option<Row<'_>>) {
        if self.group.as_ref().map(OwnedRow::row) != key {
            self.group = key.map(|key| key.owned());
            self.matches.clear();
            (self.group_end, self.is_past_group) = (0, false);
        }
    }

    /// Moves the window to a driving row. Returns false if that needs another batch; call it again after [`Self::load`].
    #[inline]
    pub(super) fn slide_to(&mut self, time: i64) -> bool {
        let shifted = |offset: i64| i128::from(time) + i128::from(offset);
        let first = self.matching.first.map_or(i128::MIN, shifted);
        let last = self.matching.last_inclusive.map_or(i128::MAX, shifted);
        while self.matches.front().is_some_and(|oldest| i128::from(oldest.time) < first) {
            self.matches.pop_front();
        }
        let batch = (self.released + self.batches.len()).saturating_sub(1);
        let Some(cursor) = &mut self.cursor else { return self.is_exhausted };
        loop {
            if matches!(self.matching.keep, Keep::Earliest(count) if self.matches.len() >= count) {
                return true;
            }
            while cursor.row >= self.group_end {
                if self.is_past_group {
                    return true;
                }
                let Some((key, end)) = cursor.run() else { return false };
                match key.cmp(&self.group.as_ref().map(OwnedRow::row)) {
                    Ordering::Less => cursor.row = end,
                    Ordering::Equal => self.group_end = end,
                    Ordering::Greater => self.is_past_group = true,
                }
            }
            match cursor.time().filter(|_| !cursor.has_null()) {
                Some(time) if i128::from(time) > last => return true,
                Some(time) if i128::from(time) >= first => {
                    self.matches.push_back(Match { time, batch, row: cursor.row });
                    if matches!(self.matching.keep, Keep::Latest(count) if self.matches.len() > count) {
                        self.matches.pop_front();
                    }
                }
                _ => {}
            }
            cursor.row += 1;
        }
    }

    /// A faster way through further driving rows of the same group, if each matches only the latest earlier row. Calls
    /// `pair` with the position of the match of each of the first `times`, as long as the current batch decides it.
    pub(super) fn slide_over(&mut self, times: &[i64], mut pair: impl FnMut((usize, usize))) {
        let Matching { first: None, last_inclusive: Some(offset), keep: Keep::Latest(1), .. } = self.matching
        else {
            return;
        };
        let (Some(cursor), Some(latest)) = (&mut self.cursor, self.matches.back_mut()) else { return };
        let batch = (self.released + self.batches.len()).saturating_sub(1);
        let ahead = cursor.times_before(self.group_end);
        let Some(&last_ahead) = ahead.last() else { return };
        let mut passed = 0;
        for last in times.iter().map_while(|time| time.checked_add(offset).filter(|last| *last < last_ahead))
        {
            while let Some(&time) = ahead.get(passed).filter(|time| **time <= last) {
                *latest = Match { time, batch, row: cursor.row + passed };
                passed += 1;
            }
            pair((latest.batch - self.released, latest.row));
        }
        cursor.row += passed;
    }

    /// Takes the next batch, or `None` at the end of the input. Invalidates the positions from [`Self::position`].
    pub(super) fn load(&mut self, next: Option<Cursor>) -> DfResult<()> {
        let unused = self.matches.front().map_or(self.batches.len(), |oldest| oldest.batch - self.released);
        self.held_bytes -= self.batches.drain(..unused).map(|(_, bytes)| bytes).sum::<usize>();
        self.released += unused;
        if let Some(Cursor { batch, .. }) = &next {
            // A batch may be a slice of a larger one, and any of its rows may become a match.
            let mut bytes = batch.num_rows() * size_of::<Match>();
            for column in batch.columns() {
                bytes += column.to_data().get_slice_memory_size()?;
            }
            self.held_bytes += bytes;
            self.batches.push_back((batch.clone(), bytes));
        }
        self.is_exhausted = next.is_none();
        (self.cursor, self.group_end) = (next, 0);
        self.memory.resize(self.held_bytes).map_err(to_datafusion)
    }

    /// Where a match is: an index into [`Self::batches`], and a row.
    #[inline]
    pub(super) fn position(&self, index: usize) -> Option<(usize, usize)> {
        self.matches.get(index).map(|found| (found.batch - self.released, found.row))
    }

    pub(super) fn batches(&self) -> impl ExactSizeIterator<Item = &RecordBatch> {
        self.batches.iter().map(|(batch, _)| batch)
    }
}
