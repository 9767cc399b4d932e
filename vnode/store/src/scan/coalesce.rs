//! Combines the few rows that remain of many blocks into full batches.

use std::collections::VecDeque;

use arrow_array::ArrayRef;
use model::invariant::Invariant as _;
use model::{Error, Result};
use proto::size::rows_bytes;

use super::dictionary::{concatenate, have_same_encoding, keys_or_values};
use super::plan::{BATCH_BYTES, BATCH_ROWS};
use crate::rows::{MergedBatch, Run};

/// A part of at least 1/n of a batch is not worth a copy.
const LARGE_DIVISOR: usize = 4;
/// A part may be a slice that keeps a whole block alive. This bounds the size of those blocks.
const PINNED_BYTES_MAX: usize = 4 * BATCH_BYTES;

/// Keeps the order of rows.
#[derive(Debug, Default)]
pub(super) struct Coalescer {
    parts: Vec<MergedBatch>,
    rows: usize,
    bytes: usize,
    pinned_bytes: usize,
    finished: VecDeque<MergedBatch>,
}

impl Coalescer {
    /// Adds rows. A batch is finished early once it has `rows_wanted` rows.
    pub(super) fn push(&mut self, part: MergedBatch, rows_wanted: usize) -> Result<()> {
        let columns = || part.columns.iter().map(|column| keys_or_values(column));
        let bytes: usize = columns().map(|column| rows_bytes(column, 0..part.rows)).sum();
        let is_large = part.rows >= BATCH_ROWS / LARGE_DIVISOR || bytes >= BATCH_BYTES / LARGE_DIVISOR;
        let fits = self.rows + part.rows <= BATCH_ROWS && self.bytes + bytes <= BATCH_BYTES;
        let is_compatible = self.parts.last().is_none_or(|last| {
            last.columns.iter().zip(&part.columns).all(|(one, other)| have_same_encoding(one, other))
        });
        if !fits || !is_compatible {
            self.flush()?;
        }
        self.rows += part.rows;
        self.bytes += bytes;
        self.pinned_bytes += columns().map(|column| column.get_buffer_memory_size()).sum::<usize>();
        self.parts.push(part);
        if is_large || self.rows >= rows_wanted || self.pinned_bytes >= PINNED_BYTES_MAX {
            self.flush()?;
        }
        Ok(())
    }

    /// Finishes the current batch, however small.
    pub(super) fn flush(&mut self) -> Result<()> {
        let parts = std::mem::take(&mut self.parts);
        (self.rows, self.bytes, self.pinned_bytes) = (0, 0, 0);
        if parts.len() <= 1 {
            self.finished.extend(parts);
            return Ok(());
        }
        let column = |at: usize| -> Result<ArrayRef> {
            let pieces: Vec<_> = parts
                .iter()
                .map(|part| part.columns.get(at).cloned())
                .collect::<Option<_>>()
                .invariant("the parts of a batch have the same columns")?;
            concatenate(&pieces)
                .map_err(|e| Error::internal("cannot combine the rows of a scan").caused_by(e))
        };
        let width = parts.first().map_or(0, |part| part.columns.len());
        let columns = (0..width).map(column).collect::<Result<_>>()?;
        let (mut runs, mut rows) = (Vec::<Run>::new(), 0);
        for part in &parts {
            for run in &part.runs {
                runs.pop_if(|last| last.table == run.table);
                runs.push(Run { table: run.table, end: rows + run.end });
            }
            rows += part.rows;
        }
        self.finished.push_back(MergedBatch { columns, runs, rows });
        Ok(())
    }

    /// The next finished batch.
    pub(super) fn pop(&mut self) -> Option<MergedBatch> {
        self.finished.pop_front()
    }

    /// Size of the rows that wait for more.
    pub(super) fn held_bytes(&self) -> usize {
        self.bytes
    }
}
