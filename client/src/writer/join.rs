//! Small writes that go up in one request: rows with the same columns lie in one block, as if one batch had brought them.
//!
//! A write's values are copied as it arrives. They are still in the cache then, and the thread that allocated them frees them.

use std::collections::HashSet;
use std::sync::Arc;

use model::ColumnId;
use proto::write::{NameKey, TableRun, WriteBlock};

use super::growing::GrowingColumn;
use super::split::ticks;

/// A write of more bytes, or of more tables, keeps its own block. Joining would cost more than the block does.
const JOINED_BYTES_MAX: usize = 16 << 10;
const JOINED_RUNS_MAX: usize = 64;

/// Writes for one vgroup, in their order: later rows win over earlier ones.
#[derive(Debug, Default)]
pub(super) struct Joined {
    /// A table has one run in each.
    blocks: Vec<WriteBlock>,
    /// For each write, its block and the row behind its last.
    places: Vec<(usize, u32)>,
    /// Whether the last block may take more writes.
    is_open: bool,
    /// The time of the last row.
    last_tick: Option<i64>,
    /// Those of the last block, once a second write has tried to join it.
    tables: HashSet<NameKey>,
    /// Unless empty, the values of the last block, whose own arrays are outdated.
    growing: Vec<GrowingColumn>,
    /// How much room the first block that grows starts with. Reallocating would copy its values twice more.
    expected_bytes: usize,
}

impl Joined {
    /// For writes that will probably have `expected_bytes` in all.
    pub(super) fn expecting(expected_bytes: usize) -> Self {
        Self { expected_bytes, ..Self::default() }
    }

    /// The number of writes.
    pub(super) fn len(&self) -> usize {
        self.places.len()
    }

    /// Adds a write whose rows have `bytes`.
    pub(super) fn push(&mut self, write: WriteBlock, bytes: usize) {
        let is_small = bytes <= JOINED_BYTES_MAX && write.runs.len() <= JOINED_RUNS_MAX;
        let last_tick = times(&write).and_then(|times| times.last().copied());
        if !(is_small && self.is_open && self.append(&write, bytes)) {
            self.finish();
            self.places.push((self.blocks.len(), rows(&write)));
            self.blocks.push(write);
            self.is_open = is_small;
        }
        self.last_tick = last_tick;
    }

    /// Copies a write into the last block, if it has a place there.
    fn append(&mut self, write: &WriteBlock, bytes: usize) -> bool {
        let (Some(block), Some(&(at, before))) = (self.blocks.last_mut(), self.places.last()) else {
            return false;
        };
        if block.stable != write.stable || !types(block).eq(types(write)) {
            return false;
        }
        let key = |run: &TableRun| NameKey(Arc::clone(&run.table));
        // A device that writes row by row goes on with its run.
        let goes_on = matches!((&write.runs[..], block.runs.last()), ([only], Some(last)) if only.table == last.table)
            && self.last_tick.is_some()
            && self.last_tick < times(write).and_then(|times| times.first().copied());
        if !goes_on {
            if self.tables.is_empty() {
                self.tables.extend(block.runs.iter().map(key));
            }
            // After a repeat the block is finished, and the set is cleared.
            if !write.runs.iter().all(|run| self.tables.insert(key(run))) {
                return false;
            }
        }
        if self.growing.is_empty() {
            let writes = (std::mem::take(&mut self.expected_bytes) / bytes.max(1)).max(8);
            let rows = block.rows() + write.rows() * writes;
            let growing: Option<Vec<_>> =
                block.columns.iter().map(|(_, values)| GrowingColumn::new(values.as_ref(), rows)).collect();
            let Some(growing) = growing else { return false };
            self.growing = growing;
        }
        for (column, (_, values)) in self.growing.iter_mut().zip(&write.columns) {
            column.append(values.as_ref());
        }
        if goes_on {
            block.runs.pop();
        }
        let moved = |run: &TableRun| TableRun { table: Arc::clone(&run.table), end: before + run.end };
        block.runs.extend(write.runs.iter().map(moved));
        self.places.push((at, before + rows(write)));
        true
    }

    /// Completes the last block. To be called between [`Self::push`] and reading.
    pub(super) fn finish(&mut self) {
        self.tables.clear();
        let columns = self.blocks.last_mut().into_iter().flat_map(|block| &mut block.columns);
        for ((_, values), grown) in columns.zip(self.growing.drain(..)) {
            *values = grown.finish();
        }
    }

    /// The rows of all writes.
    pub(super) fn blocks(&self) -> &[WriteBlock] {
        &self.blocks
    }

    /// The write at `index` alone.
    pub(super) fn only(&self, index: usize) -> Self {
        let mut only = Self::default();
        if let Some(write) = self.write(index) {
            only.push(write, usize::MAX);
        }
        only
    }

    fn write(&self, index: usize) -> Option<WriteBlock> {
        let &(at, end) = self.places.get(index)?;
        let before = index.checked_sub(1).and_then(|index| self.places.get(index));
        let start = before.filter(|(block, _)| *block == at).map_or(0, |(_, end)| *end);
        let block = self.blocks.get(at)?;
        let mut runs = Vec::new();
        for run in block.runs.iter().skip_while(|run| run.end <= start) {
            runs.push(TableRun { table: Arc::clone(&run.table), end: run.end.min(end) - start });
            if run.end >= end {
                break;
            }
        }
        let columns = block.columns.iter();
        let columns = columns.map(|(id, values)| (*id, values.slice(start as usize, (end - start) as usize)));
        Some(WriteBlock { stable: block.stable, columns: columns.collect(), runs })
    }
}

fn rows(block: &WriteBlock) -> u32 {
    u32::try_from(block.rows()).unwrap_or(u32::MAX)
}

fn types(block: &WriteBlock) -> impl Iterator<Item = (ColumnId, &arrow_schema::DataType)> {
    block.columns.iter().map(|(id, values)| (*id, values.data_type()))
}

fn times(block: &WriteBlock) -> Option<&[i64]> {
    ticks(&block.columns.first()?.1).ok()
}

#[cfg(test)]
mod tests {
    use arrow_array::{
        ArrayRef, BinaryArray, BooleanArray, Decimal128Array, Int32Array, Int64Array, StringArray,
        TimestampMillisecondArray,
    };
    use model::TableUid;
    use proptest::prelude::*;
    use proto::write::TableName;

    use super::*;

    /// Rows of the tables called so, at these times.
    fn write(column: u16, rows: &[(&str, i64)]) -> WriteBlock {
        let value = |(_, time): &(&str, i64)| i32::try_from(*time).unwrap();
        let columns: Vec<(ColumnId, ArrayRef)> = vec![
            (
                ColumnId(1),
                Arc::new(rows.iter().map(|(_, time)| Some(*time)).collect::<TimestampMillisecondArray>()),
            ),
            (ColumnId(column), Arc::new(Int32Array::from_iter_values(rows.iter().map(value)))),
        ];
        let run = |(at, (name, _)): (usize, &(&str, i64))| TableRun {
            table: Arc::new(TableName::new(*name, None)),
            end: u32::try_from(at + 1).unwrap(),
        };
        WriteBlock { stable: Some(TableUid(9)), columns, runs: rows.iter().enumerate().map(run).collect() }
    }

    fn join(writes: &[WriteBlock]) -> Joined {
        let mut joined = Joined::default();
        writes.iter().for_each(|write| joined.push(write.clone(), 1));
        joined.finish();
        joined
    }

    /// Of each block the runs and the times.
    fn shown(blocks: &[WriteBlock]) -> Vec<(String, Vec<i64>)> {
        let runs = |block: &WriteBlock| {
            block
                .runs
                .iter()
                .map(|run| format!("{}:{}", run.table.name, run.end))
                .collect::<Vec<_>>()
                .join(" ")
        };
        blocks.iter().map(|block| (runs(block), times(block).unwrap().to_vec())).collect()
    }

    #[test]
    fn writes_of_other_tables_and_later_rows_of_the_last_one_lie_in_one_block() {
        let writes = [
            write(2, &[("a", 5), ("b", 1)]),
            write(2, &[("b", 2)]),
            write(2, &[("c", 1), ("d", 1)]),
            write(2, &[("d", 9)]),
        ];
        assert_eq!(shown(join(&writes).blocks()), [("a:1 b:3 c:4 d:6".to_owned(), vec![5, 1, 2, 1, 1, 9])]);
    }

    #[test]
    fn what_comes_back_to_a_table_or_has_other_columns_lies_further_back() {
        let writes = [
            write(2, &[("a", 5)]),
            write(2, &[("a", 5)]),
            write(2, &[("b", 1)]),
            write(2, &[("a", 6)]),
            write(3, &[("c", 1)]),
        ];
        let joined = join(&writes);
        let blocks = joined.blocks();
        let expected = [("a:1", vec![5]), ("a:1 b:2", vec![5, 1]), ("a:1", vec![6]), ("c:1", vec![1])];
        assert_eq!(shown(blocks), expected.map(|(runs, times)| (runs.to_owned(), times)));
        assert_eq!(blocks[3].columns[1].0, ColumnId(3));
    }

    #[test]
    fn a_column_of_another_type_starts_a_block() {
        let mut wider = write(2, &[("b", 1)]);
        wider.columns[1].1 = Arc::new(Int64Array::from(vec![1]));
        assert_eq!(join(&[write(2, &[("a", 1)]), wider]).blocks().len(), 2);
    }

    /// One row for each table, with columns of every layout. Some values are NULL.
    fn varied(tables: &[u8], time: i64) -> WriteBlock {
        let names = Vec::from_iter(tables.iter().map(u8::to_string));
        let mut block = write(2, &Vec::from_iter(names.iter().map(|name| (name.as_str(), time))));
        let values =
            || tables.iter().map(|table| Some(i64::from(*table) + time).filter(|value| value % 3 != 0));
        let texts = || values().map(|value| value.map(|value| value.to_string()));
        let decimals = Decimal128Array::from_iter(values().map(|value| value.map(i128::from)));
        let columns: [ArrayRef; 4] = [
            Arc::new(BooleanArray::from_iter(values().map(|value| value.map(|value| value % 2 == 0)))),
            Arc::new(StringArray::from_iter(texts())),
            Arc::new(BinaryArray::from_iter(texts())),
            Arc::new(decimals.with_precision_and_scale(9, 2).unwrap()),
        ];
        block.columns.extend((3..).map(ColumnId).zip(columns));
        block
    }

    proptest! {
        #[test]
        fn every_write_is_found_again_and_blocks_are_valid(
            writes in prop::collection::vec(
                (prop::collection::btree_set(0_u8..8, 1..3), 0_i64..9, 0_u8..8),
                1..30,
            ),
        ) {
            let mut joined = Joined::expecting(20);
            let mut given = Vec::new();
            for (tables, time, event) in writes {
                let write = varied(&Vec::from_iter(tables), time);
                joined.push(write.clone(), if event == 0 { JOINED_BYTES_MAX + 1 } else { 1 });
                given.push(write);
                // Sent, and then open again because the stream broke.
                if event == 1 {
                    joined.finish();
                }
            }
            joined.finish();
            prop_assert_eq!(joined.len(), given.len());
            for (index, write) in given.iter().enumerate() {
                let only = joined.only(index);
                prop_assert_eq!(&only.blocks()[0].runs, &write.runs);
                prop_assert_eq!(&only.blocks()[0].columns, &write.columns);
            }
            for block in joined.blocks() {
                let (mut start, mut tables) = (0, HashSet::new());
                for run in &block.runs {
                    prop_assert!(tables.insert(run.table.name.as_str()), "a table has one run");
                    prop_assert!(times(block).unwrap()[start..run.end as usize].is_sorted_by(|a, b| a < b));
                    start = run.end as usize;
                }
                prop_assert_eq!(start, block.rows());
            }
        }
    }
}
