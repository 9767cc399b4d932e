//! Small writes that go up in one request: rows with the same columns lie in one block, as if one batch had brought them.

use std::borrow::Cow;
use std::collections::HashSet;
use std::sync::Arc;

use arrow_array::{Array, ArrayRef};
use model::{Error, Result};
use proto::write::{TableRun, WriteBlock};

use super::split::ticks;

/// The blocks of `writes`, which are for one vgroup, in their order: later rows win over earlier ones.
pub(super) fn join(writes: &[WriteBlock]) -> Result<Cow<'_, [WriteBlock]>> {
    if let [_only] = writes {
        return Ok(Cow::Borrowed(writes));
    }
    let mut joined = Vec::new();
    let mut rest = writes;
    while let Some(first) = rest.first() {
        let mut block = Joined::new(first);
        let alike = 1 + rest.iter().skip(1).take_while(|write| block.takes(write)).count();
        let (together, others) = rest.split_at(alike);
        joined.push(block.finish(together)?);
        rest = others;
    }
    Ok(Cow::Owned(joined))
}

/// A block in the making. A table has one run in it.
struct Joined<'a> {
    last: &'a WriteBlock,
    runs: Vec<TableRun>,
    /// Whose rows are here; only known once a second write came.
    tables: HashSet<&'a str>,
}

impl<'a> Joined<'a> {
    fn new(first: &'a WriteBlock) -> Self {
        Self { last: first, runs: first.runs.clone(), tables: HashSet::new() }
    }

    /// Takes a write's runs in where it has a place here.
    fn takes(&mut self, next: &'a WriteBlock) -> bool {
        let columns = |block: &'a WriteBlock| block.columns.iter().map(|(id, _)| id);
        if self.last.stable != next.stable || !columns(self.last).eq(columns(next)) {
            return false;
        }
        if self.tables.is_empty() {
            self.tables.extend(self.last.runs.iter().map(|run| run.table.name.as_str()));
        }
        let before = self.runs.last().map_or(0, |run| run.end);
        if self.goes_on_with(next) {
            self.runs.pop();
        } else if next.runs.iter().any(|run| self.tables.contains(run.table.name.as_str())) {
            return false;
        }
        self.tables.extend(next.runs.iter().map(|run| run.table.name.as_str()));
        let run =
            |run: &TableRun| TableRun { table: Arc::clone(&run.table), end: before.saturating_add(run.end) };
        self.runs.extend(next.runs.iter().map(run));
        self.last = next;
        true
    }

    /// Whether a write holds later rows of the table that the last one ends with, and nothing else: a device that writes
    /// row by row.
    fn goes_on_with(&self, next: &WriteBlock) -> bool {
        let ([only], Some(last)) = (&next.runs[..], self.runs.last()) else { return false };
        let ends = times(self.last).and_then(|times| times.last());
        let begins = times(next).and_then(|times| times.first());
        only.table == last.table && ends.is_some() && ends < begins
    }

    fn finish(self, writes: &[WriteBlock]) -> Result<WriteBlock> {
        let [first, others @ ..] = writes else { return Err(Error::internal("a request without writes")) };
        if others.is_empty() {
            return Ok(first.clone());
        }
        let column = |(at, (id, _)): (usize, &(_, ArrayRef))| {
            let pieces = writes.iter().filter_map(|write| Some(write.columns.get(at)?.1.as_ref()));
            let pieces: Vec<&dyn Array> = pieces.collect();
            let joined = arrow_select::concat::concat(&pieces);
            Ok((*id, joined.map_err(|e| Error::internal("cannot concatenate writes").caused_by(e))?))
        };
        let columns = first.columns.iter().enumerate().map(column).collect::<Result<_>>()?;
        Ok(WriteBlock { stable: first.stable, columns, runs: self.runs })
    }
}

fn times(block: &WriteBlock) -> Option<&[i64]> {
    ticks(&block.columns.first()?.1).ok()
}

#[cfg(test)]
mod tests {
    use arrow_array::{Int32Array, TimestampMillisecondArray};
    use model::{ColumnId, TableUid};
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
        assert_eq!(shown(&join(&writes).unwrap()), [("a:1 b:3 c:4 d:6".to_owned(), vec![5, 1, 2, 1, 1, 9])]);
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
        let blocks = join(&writes).unwrap();
        let expected = [("a:1", vec![5]), ("a:1 b:2", vec![5, 1]), ("a:1", vec![6]), ("c:1", vec![1])];
        assert_eq!(shown(&blocks), expected.map(|(runs, times)| (runs.to_owned(), times)));
        assert_eq!(blocks[3].columns[1].0, ColumnId(3));
    }
}
