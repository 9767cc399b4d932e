//! The interface between the stages of a SELECT.

use std::sync::Arc;

use futures::future::{BoxFuture, ready};
use model::Result;

use super::budget::WORK_PER_TURN;
use crate::scalar::Value;
use crate::source::Batch;

/// A batch is handed on once it has this many values.
pub(super) const BATCH_VALUES: usize = 4_096;

/// Identifies a series. Series are in this order, or in the reverse under `ORDER BY time DESC`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Head {
    pub name: Arc<str>,
    /// The values of the plan's dimensions.
    pub tags: Vec<Arc<str>>,
}

/// Series in order, each with its rows.
pub(super) trait Cursor: Send {
    /// Skips what is left of the current series. The next one may have no rows. It is not called again after `None`.
    fn next_series(&mut self) -> BoxFuture<'_, Result<Option<Head>>>;

    /// `None` at the end of the series, after which only `next_series` is called.
    fn next_batch(&mut self) -> BoxFuture<'_, Result<Option<Batch>>>;
}

pub(super) type BoxCursor<'a> = Box<dyn Cursor + 'a>;

pub(super) struct NoSeries;

impl Cursor for NoSeries {
    fn next_series(&mut self) -> BoxFuture<'_, Result<Option<Head>>> {
        Box::pin(ready(Ok(None)))
    }

    fn next_batch(&mut self) -> BoxFuture<'_, Result<Option<Batch>>> {
        Box::pin(ready(Ok(None)))
    }
}

/// Reads a cursor in portions that fit in a turn.
pub(super) struct Reader<'a> {
    cursor: BoxCursor<'a>,
    batch: Batch,
    next_row: usize,
}

impl<'a> Reader<'a> {
    pub fn new(cursor: BoxCursor<'a>) -> Self {
        Self { cursor, batch: Batch::default(), next_row: 0 }
    }

    pub async fn next_series(&mut self) -> Result<Option<Head>> {
        (self.batch, self.next_row) = (Batch::default(), 0);
        self.cursor.next_series().await
    }

    /// Whether the series has more rows.
    pub async fn has_rows(&mut self) -> Result<bool> {
        while self.next_row >= self.batch.times.len() {
            let Some(batch) = self.cursor.next_batch().await? else { return Ok(false) };
            (self.batch, self.next_row) = (batch, 0);
        }
        Ok(true)
    }

    /// Takes some rows, each of which needs `row_work`. There is at least one after [`Self::has_rows`].
    pub fn portion(&mut self, row_work: usize) -> impl Iterator<Item = (i64, &[Value])> {
        let first = self.next_row;
        let count = (WORK_PER_TURN / row_work.max(32)).max(1);
        self.next_row = (first + count).min(self.batch.times.len());
        self.batch.rows().skip(first).take(count)
    }
}

pub(super) fn empty_batch(width: usize) -> Batch {
    Batch { times: Vec::new(), values: Vec::new(), width }
}
