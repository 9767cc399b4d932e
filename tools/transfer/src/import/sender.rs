//! Writes batches to the server.

use client::{ReplacedValue, Table, Writer};
use import::{Batch, Child, Destination};
use model::{Error, Result};
use tokio::runtime::Handle;

pub(super) struct Sender {
    writer: Writer,
    runtime: Handle,
    /// Empty between writes. Keeping it keeps `tables` valid.
    batch: client::Batch,
    tables: Vec<Table>,
}

impl Sender {
    pub fn new(writer: Writer) -> Result<Self> {
        let batch = writer.batch()?;
        Ok(Self { writer, runtime: Handle::current(), batch, tables: Vec::new() })
    }
}

impl import::Writer for Sender {
    fn table(&self) -> import::Table {
        let target = self.writer.target();
        import::Table {
            columns: target.columns().cloned().collect(),
            tags: target.tags().cloned().collect(),
            key: target.key_column().map(|column| column.name.clone()),
            times: target.times_by_table().clone(),
        }
    }

    fn select(&mut self, columns: &[&str]) -> Result<()> {
        self.batch = self.writer.batch_of(columns)?;
        Ok(())
    }

    fn log_replaced(&mut self, file: &str, values: &[ReplacedValue]) -> Result<()> {
        self.runtime.block_on(self.writer.log_replaced(file, values))
    }
}

impl Destination for Sender {
    fn write(&mut self, batch: Batch, children: &[Child]) -> Result<()> {
        // Later tables are named when they get rows, while the server is busy with these.
        let needed = batch.tables.iter().max().map_or(0, |last| last + 1);
        for Child { name, tags } in children.iter().take(needed).skip(self.tables.len()) {
            self.tables.push(if tags.is_empty() {
                self.batch.table(name)?
            } else {
                self.batch.child(name, tags)?
            });
        }
        for part in batch.parts {
            for (column, array) in self.batch.columns().iter_mut().zip(part) {
                column.append_array(array)?;
            }
        }
        for run in batch.tables.chunk_by(|a, b| a == b) {
            let table = run.first().and_then(|number| self.tables.get(*number));
            self.batch.rows_of(*table.ok_or_else(|| Error::internal("a row without a table"))?, run.len());
        }
        self.runtime.block_on(self.writer.write(self.batch.take()))
    }

    fn flush(&mut self) -> Result<()> {
        self.runtime.block_on(self.writer.flush()).map(drop)
    }

    fn acknowledged_rows(&self) -> u64 {
        self.writer.acknowledged_rows()
    }
}
