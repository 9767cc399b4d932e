//! Aggregates an input that is sorted by some of the keys, such as a time window, and keeps that order.
//!
//! A segment is a run of rows that are equal in those keys. Spilling reorders groups, so a segment that may continue in
//! the next batch is aggregated alone.

use std::collections::VecDeque;
use std::sync::Arc;

use arrow::compute::partition;
use arrow::record_batch::RecordBatch;
use datafusion::common::utils::{get_row_at_idx, normalize_float_zero};
use datafusion::common::{Result as DfResult, ScalarValue};
use datafusion::physical_expr::PhysicalExpr;

use super::aggregation::Aggregation;
use crate::operator::spill::task::{Step, Task};

pub(super) struct Segments {
    sorted_keys: Vec<Arc<dyn PhysicalExpr>>,
    /// Their values in the latest row.
    latest: Vec<ScalarValue>,
    aggregation: Aggregation,
    /// What is left of the latest batch.
    pieces: VecDeque<Piece>,
    has_more_input: bool,
}

enum Piece {
    /// Rows of the current segment.
    Rows(RecordBatch),
    /// The end of that segment.
    End,
    /// Whole segments. They are smaller than a batch, and never spill.
    Whole(RecordBatch),
}

impl Segments {
    pub(super) const fn new(sorted_keys: Vec<Arc<dyn PhysicalExpr>>, aggregation: Aggregation) -> Self {
        Self { sorted_keys, latest: Vec::new(), aggregation, pieces: VecDeque::new(), has_more_input: true }
    }
}

impl Task for Segments {
    fn step(&mut self) -> DfResult<Step> {
        loop {
            match self.aggregation.step()? {
                Step::NeedsInput => match self.pieces.pop_front() {
                    None => return Ok(Step::NeedsInput),
                    Some(Piece::Rows(rows)) => self.aggregation.push(Some(rows))?,
                    Some(Piece::End) => self.aggregation.push(None)?,
                    Some(Piece::Whole(rows)) => {
                        self.aggregation.add(&rows)?;
                        self.aggregation.emit()?;
                    }
                },
                Step::Done if self.has_more_input => self.aggregation.restart(),
                step => return Ok(step),
            }
        }
    }

    fn push(&mut self, batch: Option<RecordBatch>) -> DfResult<()> {
        let Some(batch) = batch else {
            self.has_more_input = false;
            return self.aggregation.push(None);
        };
        let (rows, mut keys) = (batch.num_rows(), Vec::new());
        for key in &self.sorted_keys {
            keys.push(normalize_float_zero(&key.evaluate(&batch)?.into_array(rows)?));
        }
        let segments = partition(&keys)?.ranges();
        let (Some(first), Some(last)) = (segments.first(), segments.last()) else { return Ok(()) };
        let before = std::mem::replace(&mut self.latest, get_row_at_idx(&keys, last.start)?);
        let continued = if before == get_row_at_idx(&keys, 0)? { first.end } else { 0 };
        let slice = |start: usize, end: usize| (start < end).then(|| batch.slice(start, end - start));
        self.pieces.extend(slice(0, continued).map(Piece::Rows));
        if continued < rows {
            self.pieces.push_back(Piece::End);
            self.pieces.extend(slice(continued, last.start).map(Piece::Whole));
            self.pieces.extend(slice(last.start, rows).map(Piece::Rows));
        }
        Ok(())
    }
}
