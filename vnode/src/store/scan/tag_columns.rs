//! Builds the columns that are constant per table: tags and `tbname`.

use std::sync::Arc;

use arrow_array::types::Int32Type;
use arrow_array::{ArrayRef, DictionaryArray, Int32Array, StringArray};
use arrow_schema::{ArrowError, DataType};
use arrow_select::take::take;
use model::{TableUid, Value};

use crate::arrays::value_array;
use crate::store::rows::{MergedBatch, Run, SelectedTable};

/// A batch with the table of each run. `tables` may be empty if neither tags nor `tbname` are read.
#[derive(Debug)]
pub(crate) struct TableBatch {
    pub(crate) merged: MergedBatch,
    pub(crate) tables: Vec<SelectedTable>,
}

impl TableBatch {
    /// Splits the batch so that the tags at the indexes `tags` expand to at most `bytes` per part. A row that
    /// exceeds the limit gets its own part.
    pub(crate) fn split(self, tags: &[usize], bytes: usize) -> Vec<Self> {
        let width = |table: &SelectedTable| tags_bytes(table, tags).max(1);
        let (mut parts, mut part) = (Vec::new(), Part::default());
        let mut start = 0;
        for (number, run) in self.merged.runs.iter().enumerate() {
            let width = self.tables.get(number).map_or(0, width);
            while start < run.end {
                let room = (bytes - part.bytes).checked_div(width).unwrap_or(usize::MAX);
                let room = if part.rows == 0 { room.max(1) } else { room };
                if room == 0 {
                    parts.push(std::mem::take(&mut part));
                    continue;
                }
                let rows = room.min(run.end - start);
                part.add(number, run.table, rows);
                part.bytes = bytes.min(part.bytes.saturating_add(rows.saturating_mul(width)));
                start += rows;
            }
        }
        if parts.is_empty() {
            return vec![self];
        }
        parts.push(part);
        let mut start = 0;
        let cut = parts.into_iter().filter(|part| part.rows > 0).map(|part| {
            let columns = self.merged.columns.iter().map(|column| column.slice(start, part.rows)).collect();
            start += part.rows;
            let tables = part.numbers.iter().filter_map(|number| self.tables.get(*number).cloned()).collect();
            Self { merged: MergedBatch { columns, runs: part.runs, rows: part.rows }, tables }
        });
        cut.collect()
    }
}

/// One part of a batch that is being split.
#[derive(Debug, Default)]
struct Part {
    rows: usize,
    bytes: usize,
    runs: Vec<Run>,
    /// Indexes of the original runs in this part.
    numbers: Vec<usize>,
}

impl Part {
    fn add(&mut self, number: usize, table: TableUid, rows: usize) {
        self.rows += rows;
        match self.runs.last_mut() {
            Some(run) if self.numbers.last() == Some(&number) => run.end = self.rows,
            _ => {
                self.runs.push(Run { table, end: self.rows });
                self.numbers.push(number);
            }
        }
    }
}

/// Bytes per row of the tags at the indexes `tags`.
pub(crate) fn tags_bytes(table: &SelectedTable, tags: &[usize]) -> usize {
    tags.iter().map(|at| table.tags.get(*at).map_or(0, value_bytes)).sum()
}

/// Bytes that a value takes in an array.
fn value_bytes(value: &Value) -> usize {
    match value {
        Value::Text(text) => text.len() + size_of::<i32>(),
        Value::Bytes(bytes) => bytes.len() + size_of::<i32>(),
        _ => size_of::<i64>(),
    }
}

/// Expands the names and tags of a batch's tables to one value per row.
pub(crate) struct TagColumns<'a> {
    tables: &'a [SelectedTable],
    /// The run index of each row.
    keys: Int32Array,
}

impl<'a> TagColumns<'a> {
    pub(crate) fn new(tables: &'a [SelectedTable], runs: &[Run]) -> Self {
        let mut keys = Vec::with_capacity(runs.last().map_or(0, |run| run.end));
        for (number, run) in (0i32..).zip(runs) {
            keys.resize(run.end, number);
        }
        Self { tables, keys: keys.into() }
    }

    /// The `tbname` column, as a dictionary with one entry per table.
    pub(crate) fn tbname(&self) -> Result<ArrayRef, ArrowError> {
        let names = StringArray::from_iter_values(self.tables.iter().map(|table| &*table.name));
        Ok(Arc::new(DictionaryArray::<Int32Type>::try_new(self.keys.clone(), Arc::new(names))?))
    }

    /// The column for the tag at index `at`.
    pub(crate) fn tag(&self, at: usize, data_type: &DataType) -> Result<ArrayRef, ArrowError> {
        let values = value_array(data_type, self.tables.iter().map(|table| table.tags.get(at)));
        take(&values, &self.keys, None)
    }
}

#[cfg(test)]
mod tests {
    use arrow_array::{Array as _, Int64Array};

    use super::*;

    fn table(uid: u64, width: usize) -> SelectedTable {
        let tags = Arc::from([Value::Int(1), Value::Text("t".repeat(width))]);
        SelectedTable { uid: TableUid(uid), name: "d".into(), tags }
    }

    #[test]
    fn wide_tags_split_a_batch() {
        let runs = [(1, 10), (2, 11), (3, 100)].map(|(table, end)| Run { table: TableUid(table), end });
        let ticks: ArrayRef = Arc::new(Int64Array::from_iter_values(0..100));
        let merged = || MergedBatch { columns: vec![Arc::clone(&ticks)], runs: runs.to_vec(), rows: 100 };
        let tables = || vec![table(1, 96), table(2, 5_000), table(3, 1)];
        let whole = TableBatch { merged: merged(), tables: tables() }.split(&[0], 1_000);
        assert_eq!(whole.len(), 1, "numbers are narrow");
        let parts = TableBatch { merged: merged(), tables: tables() }.split(&[1], 500);
        let mut row = 0;
        for TableBatch { merged, tables } in &parts {
            assert_eq!((merged.columns[0].len(), merged.runs.len()), (merged.rows, tables.len()));
            assert_eq!(merged.runs.last().map(|run| run.end), Some(merged.rows));
            let mut start = 0;
            let mut bytes = 0;
            for (run, table) in merged.runs.iter().zip(tables) {
                assert_eq!(run.table, table.uid);
                bytes += (run.end - start) * value_bytes(&table.tags[1]);
                for _ in start..run.end {
                    let whose = runs.iter().find(|run| row < run.end).map(|run| run.table);
                    assert_eq!(whose, Some(table.uid), "row {row}");
                    row += 1;
                }
                start = run.end;
            }
            assert!(bytes <= 500 || merged.rows == 1, "{bytes} of {} rows", merged.rows);
        }
        assert_eq!(row, 100, "every row once, in order");
        assert_eq!(parts[0].merged.rows, 5);
    }
}
