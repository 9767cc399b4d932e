//! Collects rows in batches without merging any of them.
//!
//! A write keeps only the last row of each key, but a topic must deliver every line. So the n-th repeat of a key goes
//! into an n-th extra batch, and the batches are sent in that order.

use arrow::array::{ArrayRef, UInt32Array};
use arrow::compute::take_arrays;
use hashbrown::HashMap;
use model::{Error, Result};

use super::children::Child;
use super::repeats::RowKey;

/// The server's cost is partly per table of a write, so a batch grows until each table has this many rows on average.
/// Larger batches lose more to page faults than they save.
const ROWS_PER_TABLE: usize = 24;
const ROWS_MIN: usize = 16_384;
const BYTES_MAX: usize = 8 << 20;
const BATCHES_MAX: usize = 128;

/// Rows with distinct keys, in file order.
#[derive(Default)]
pub struct Batch {
    /// The rows in consecutive parts, each with an array for each column.
    pub parts: Vec<Vec<ArrayRef>>,
    /// The number of each row's table.
    pub tables: Vec<usize>,
    /// The rows of the current block that are not in `parts` yet.
    selected: Vec<u32>,
}

impl Batch {
    pub(super) fn new(arrays: Vec<ArrayRef>, tables: Vec<usize>) -> Self {
        Self { parts: vec![arrays], tables, selected: Vec::new() }
    }
}

#[derive(Default)]
pub struct Batches {
    pending: Vec<Batch>,
    rows: usize,
    bytes: usize,
    tables: usize,
    /// Runs of consecutive rows of one table.
    runs: usize,
    /// No row has a table with a lower number.
    first_table: usize,
    /// Whether each table from `first_table` on has pending rows.
    has_rows: Vec<bool>,
    /// The last pending batch that holds each repeated key.
    repeated: HashMap<RowKey, usize>,
}

impl Batches {
    pub fn new(first_table: usize) -> Self {
        Self { first_table, ..Self::default() }
    }

    /// Adds a row of the current block. `children` are the tables that the numbers in keys stand for.
    #[inline]
    pub fn push(&mut self, row: u32, key: RowKey, is_new_key: bool, children: &[Child]) {
        let index =
            if is_new_key { 0 } else { *self.repeated.entry(key).and_modify(|last| *last += 1).or_insert(1) };
        if self.pending.len() <= index {
            self.pending.resize_with(index + 1, Batch::default);
        }
        let place = key.table - self.first_table;
        if self.has_rows.len() <= place {
            self.has_rows.resize(place + 1, false);
        }
        if let Some((batch, has_rows)) = self.pending.get_mut(index).zip(self.has_rows.get_mut(place)) {
            self.runs += usize::from(batch.tables.last() != Some(&key.table));
            batch.selected.push(row);
            batch.tables.push(key.table);
            if !std::mem::replace(has_rows, true) {
                self.tables += 1;
                self.bytes += children.get(key.table).map_or(0, Child::bytes);
            }
        }
    }

    /// Copies the rows that were added from the `arrays` of the current block.
    pub fn take_rows(&mut self, arrays: &[ArrayRef]) -> Result<()> {
        let block_rows = arrays.first().map_or(0, |array| array.len());
        for batch in self.pending.iter_mut().filter(|batch| !batch.selected.is_empty()) {
            self.rows += batch.selected.len();
            let part = match batch.selected.len() == block_rows {
                true => arrays.to_vec(),
                false => take_arrays(arrays, &UInt32Array::from(batch.selected.clone()), None)
                    .map_err(|e| Error::internal(&e).caused_by(e))?,
            };
            self.bytes += part.iter().map(|array| array.get_array_memory_size()).sum::<usize>();
            batch.parts.push(part);
            batch.selected.clear();
        }
        Ok(())
    }

    /// Whether the batches must be sent before the next row is added.
    #[inline]
    pub fn are_too_many(&self) -> bool {
        self.pending.len() >= BATCHES_MAX
    }

    /// About the memory of the rows that [`Self::take_rows`] has taken.
    pub fn memory_bytes(&self) -> usize {
        self.bytes + self.rows * size_of::<usize>() + self.repeated.len() * size_of::<(RowKey, usize)>()
    }

    pub fn is_full(&self) -> bool {
        self.bytes >= BYTES_MAX || self.rows >= ROWS_MIN.max(self.tables * ROWS_PER_TABLE)
    }

    /// Like [`Self::is_full`], but tables that take turns fill all the bytes of a batch.
    pub fn is_full_of_runs(&self) -> bool {
        self.bytes >= BYTES_MAX || self.rows >= ROWS_MIN.max(self.runs * ROWS_PER_TABLE)
    }

    /// The batches in the order in which they must be written.
    pub fn drain(&mut self) -> impl Iterator<Item = Batch> {
        self.repeated = HashMap::new();
        self.has_rows.fill(false);
        (self.rows, self.bytes, self.tables, self.runs) = (0, 0, 0, 0);
        self.pending.drain(..).filter(|batch| !batch.tables.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use model::Value;

    use super::*;

    #[test]
    fn tags_count_toward_the_size_once_per_table() {
        let child = |number| Child {
            name: format!("t{number}"),
            tags: vec![Value::Text("x".repeat(BYTES_MAX / 1_000))],
        };
        let children: Vec<_> = (0..1_000).map(child).collect();
        for (tables, is_full) in [(10, false), (1_000, true)] {
            let mut batches = Batches::default();
            for row in 0..1_000_u32 {
                let key = RowKey { table: row as usize % tables, ticks: row.into(), composite: 0 };
                batches.push(row, key, true, &children);
            }
            assert_eq!(batches.is_full(), is_full, "tables={tables}");
        }
    }
}
