//! The merge loop.

use arrow::record_batch::RecordBatch;
use arrow::row::RowConverter;
use datafusion::common::Result as DfResult;

use super::Matching;
use super::input::{Cursor, Input};
use super::output::Output;
use super::window::Window;
use crate::error::Invariant as _;
use crate::memory::Reservation;

/// Why the merge has stopped.
enum Pause {
    NeedsDriving,
    NeedsOther,
    OutputFull,
}

/// One run of a merge join.
pub(super) struct Merge {
    driving: Input,
    other: Input,
    converter: Option<RowConverter>,
    is_semi: bool,
    cursor: Option<Cursor>,
    /// Driving rows before the batch of `cursor`.
    rows_before: usize,
    /// Matches of the current driving row that are already in the output.
    emitted: usize,
    window: Window,
    output: Output,
}

impl Merge {
    pub(super) fn new(
        driving: Input,
        other: Input,
        converter: Option<RowConverter>,
        matching: Matching,
        output: Output,
        memory: Reservation,
    ) -> Self {
        let (window, is_semi) = (Window::new(matching, memory), matching.is_semi);
        Self { driving, other, converter, is_semi, cursor: None, rows_before: 0, emitted: 0, window, output }
    }

    /// The next output batch.
    pub(super) async fn next(&mut self) -> DfResult<Option<RecordBatch>> {
        loop {
            let pause = self.pair_rows()?;
            // Pairs refer to the current batches, so they are written before either input advances.
            if let Some(cursor) = &self.cursor
                && !self.output.is_empty()
            {
                return self.output.flush(&cursor.batch, self.rows_before, &self.window).map(Some);
            }
            match pause {
                Pause::NeedsDriving => {
                    self.rows_before += self.cursor.take().map_or(0, |cursor| cursor.batch.num_rows());
                    self.cursor = self.driving.next(self.converter.as_ref()).await?;
                    if self.cursor.is_none() {
                        return Ok(None);
                    }
                }
                Pause::NeedsOther => {
                    let next = self.other.next(self.converter.as_ref()).await?;
                    self.window.load(next)?;
                }
                Pause::OutputFull => {}
            }
        }
    }

    fn pair_rows(&mut self) -> DfResult<Pause> {
        let Some(cursor) = &mut self.cursor else { return Ok(Pause::NeedsDriving) };
        let mut run_end = cursor.row;
        while let Some(time) = cursor.time() {
            if !cursor.has_null() {
                if cursor.row >= run_end {
                    let (key, end) = cursor.run().invariant("each row is in a run of keys")?;
                    self.window.set_group(key);
                    run_end = end;
                }
                if !self.window.slide_to(time) {
                    return Ok(Pause::NeedsOther);
                }
                while let Some(position) = self.window.position(self.emitted) {
                    if self.output.is_full() {
                        return Ok(Pause::OutputFull);
                    }
                    self.output.push(cursor.row, Some(position));
                    self.emitted += 1;
                }
            }
            if self.emitted == 0 && !self.is_semi {
                if self.output.is_full() {
                    return Ok(Pause::OutputFull);
                }
                self.output.push(cursor.row, None);
            }
            self.emitted = 0;
            cursor.row += 1;
            let mut row = cursor.row;
            let times = cursor.times_before(run_end.min(row + self.output.room()));
            self.window.slide_over(times, |position| {
                self.output.push(row, Some(position));
                row += 1;
            });
            cursor.row = row;
        }
        Ok(Pause::NeedsDriving)
    }
}
