//! Sends rows in batches without merging any of them.
//!
//! A batch keeps only the last row of each key, but a topic must deliver every line. So the n-th repeat of a key goes
//! into an n-th extra batch, and the batches are sent in that order.

use std::collections::HashMap;

use client::{Batch, Writer};
use model::{Error, Result};

use super::repeats::RowKey;
use super::rows::Row;

const ROWS_MAX: u64 = 10_000;
const BYTES_MAX: usize = 8 << 20;
const BATCHES_MAX: usize = 128;

pub struct Batches<'a> {
    writer: &'a Writer,
    columns: Vec<&'a str>,
    pending: Vec<Batch>,
    pending_rows: u64,
    pending_bytes: usize,
    /// The last pending batch that holds each repeated key.
    repeated: HashMap<RowKey, usize>,
    sent_rows: u64,
}

impl<'a> Batches<'a> {
    pub fn new(writer: &'a Writer, columns: Vec<&'a str>) -> Self {
        Self {
            writer,
            columns,
            pending: Vec::new(),
            pending_rows: 0,
            pending_bytes: 0,
            repeated: HashMap::new(),
            sent_rows: 0,
        }
    }

    pub fn push(&mut self, row: &Row, is_new_key: bool, bytes: usize) -> Result<()> {
        let index = if is_new_key {
            0
        } else {
            *self.repeated.entry(row.key).and_modify(|last| *last += 1).or_insert(1)
        };
        while self.pending.len() <= index {
            self.pending.push(self.writer.batch_of(&self.columns)?);
        }
        let batch = self.pending.get_mut(index).ok_or_else(|| Error::internal("no batch for a row"))?;
        let table = if row.tags.is_empty() {
            batch.table(&row.table)?
        } else {
            batch.child(&row.table, &row.tags)?
        };
        batch.push(table, &row.values)?;
        self.pending_rows += 1;
        self.pending_bytes += bytes;
        Ok(())
    }

    pub fn is_full(&self) -> bool {
        self.pending_rows >= ROWS_MAX || self.pending_bytes >= BYTES_MAX || self.pending.len() >= BATCHES_MAX
    }

    pub async fn send(&mut self) -> Result<()> {
        self.repeated.clear();
        (self.pending_rows, self.pending_bytes) = (0, 0);
        for batch in self.pending.drain(..).filter(|batch| !batch.is_empty()) {
            let rows = batch.len() as u64;
            self.writer.write(batch).await?;
            self.sent_rows += rows;
        }
        Ok(())
    }

    /// Sends the rest and returns the number of rows, once the server has acknowledged all of them.
    pub async fn finish(mut self) -> Result<u64> {
        let sent = self.send().await;
        // If an earlier write failed, only `flush` knows why.
        self.writer.flush().await?;
        sent.map(|()| self.sent_rows)
    }
}
