//! The numbers that tables have in a write stream: each is named once, with the tags that it may be made with, and called
//! by its number from then on. Rows that each belong to another table would carry a name and tags each otherwise.
//!
//! A number stands for a name and never for a table, so there is nothing in it that a DROP TABLE or another vgroup could
//! make wrong. It counts within its stream: a new one, after a break, names its tables again.

use std::collections::HashMap;
use std::sync::Arc;

use model::{Code, Error, Result, VgroupId};

use crate::convert::{block_from_wire, value_from_wire, value_to_wire};
use crate::v1;
use crate::write::{NameKey, TableName, WriteBlock};

/// Numbers of a stream: what its ends remember is bounded by this. Also the runs that a write may have, since it refers to
/// all its tables at once.
pub const NUMBERS_MAX: usize = 1 << 16;

/// How many numbers are tried before a name is hashed.
const GUESSES: usize = 16;

/// The sender's end.
#[derive(Debug, Default)]
pub struct TableNumbers {
    /// By number. More than there are names where one has got other tags.
    tables: Vec<Arc<TableName>>,
    by_name: HashMap<NameKey, u32>,
}

impl TableNumbers {
    /// Fills in the numbers of `blocks`, which are those of `request`, and names in it what the stream has not named. To be
    /// called for the requests of a stream in the order in which they are sent.
    pub fn fill(&mut self, request: &mut v1::WriteRequest, blocks: &[WriteBlock]) {
        let runs = blocks.iter().map(|block| block.runs.len()).sum::<usize>();
        // Enough for the worst case: numbers that this write has in use already must not be forgotten half way.
        if self.tables.len() + runs > NUMBERS_MAX && !self.knows_all(blocks) {
            *self = Self::default();
            request.renumber = true;
        }
        let mut next = 0;
        for (message, block) in request.blocks.iter_mut().zip(blocks) {
            message.tables.reserve(block.runs.len());
            for run in &block.runs {
                let number = self.number(&run.table, next, &mut request.names);
                message.tables.push(number);
                next = number.wrapping_add(1);
            }
        }
    }

    fn knows_all(&self, blocks: &[WriteBlock]) -> bool {
        let mut next = 0;
        blocks.iter().flat_map(|block| &block.runs).all(|run| {
            let known = self.known(&run.table, next);
            next = known.unwrap_or(0).wrapping_add(1);
            known.is_some()
        })
    }

    /// The number of a table. That is `guess` or soon after it as a rule: writes have their tables in the same order, though
    /// some may be missing.
    fn known(&self, table: &Arc<TableName>, guess: u32) -> Option<u32> {
        let near = self.tables.get(guess as usize..).unwrap_or_default().iter().take(GUESSES);
        if let Some((_, number)) = near.zip(guess..).find(|(known, _)| Arc::ptr_eq(known, table)) {
            return Some(number);
        }
        let number = *self.by_name.get(table.name.as_str())?;
        let known = self.tables.get(number as usize)?;
        (Arc::ptr_eq(known, table) || known == table).then_some(number)
    }

    fn number(&mut self, table: &Arc<TableName>, guess: u32, names: &mut Vec<v1::TableName>) -> u32 {
        if let Some(number) = self.known(table, guess) {
            return number;
        }
        let number = u32::try_from(self.tables.len()).unwrap_or(u32::MAX);
        let create_tags = table.create_tags.iter().flatten().map(value_to_wire).collect();
        names.push(v1::TableName { name: table.name.clone(), create_tags });
        self.tables.push(Arc::clone(table));
        self.by_name.insert(NameKey(Arc::clone(table)), number);
        number
    }
}

/// The receiver's end.
#[derive(Debug, Default)]
pub struct NumberedTables {
    tables: Vec<Arc<TableName>>,
    /// More names came than a stream may have: what a number stands for is not known until they begin anew.
    overrun: bool,
}

impl NumberedTables {
    /// The blocks of a request, which has to be told also where it will be refused: later ones rest on its names.
    ///
    /// # Errors
    /// [`Code::BadRequest`] naming what does not fit.
    pub fn blocks(&mut self, request: v1::WriteRequest) -> Result<Vec<(VgroupId, WriteBlock)>> {
        if request.renumber {
            *self = Self::default();
        }
        if self.overrun || self.tables.len() + request.names.len() > NUMBERS_MAX {
            *self = Self { tables: Vec::new(), overrun: true };
            let text =
                format!("a write stream can register at most {NUMBERS_MAX} tables before it must renumber");
            return Err(Error::with(Code::BadRequest, text));
        }
        self.tables.extend(request.names.into_iter().map(|table| {
            let tags: Vec<_> = table.create_tags.into_iter().map(value_from_wire).collect();
            let create_tags = (!tags.is_empty()).then_some(tags);
            Arc::new(TableName::new(table.name, create_tags))
        }));
        let table = |number: u32| self.tables.get(usize::try_from(number).ok()?).map(Arc::clone);
        request.blocks.into_iter().map(|block| block_from_wire(block, table)).collect()
    }
}

#[cfg(test)]
mod tests {
    use arrow_array::{ArrayRef, Int32Array, TimestampMillisecondArray};
    use model::{ColumnId, TableUid, Value};

    use super::*;
    use crate::convert::block_to_wire;
    use crate::write::TableRun;

    fn named(name: impl ToString, tags: Option<Vec<Value>>) -> Arc<TableName> {
        Arc::new(TableName::new(name.to_string(), tags))
    }

    /// A write of one row for each of `tables`.
    fn block(tables: &[Arc<TableName>]) -> WriteBlock {
        let rows = i32::try_from(tables.len()).unwrap();
        let columns: Vec<(ColumnId, ArrayRef)> = vec![
            (ColumnId(1), Arc::new(TimestampMillisecondArray::from_iter_values(0..i64::from(rows)))),
            (ColumnId(3), Arc::new(Int32Array::from_iter((0..rows).map(|n| (n != 1).then_some(n))))),
        ];
        let runs = tables.iter().zip(1..).map(|(table, end)| TableRun { table: Arc::clone(table), end });
        WriteBlock { stable: Some(TableUid(9)), columns, runs: runs.collect() }
    }

    fn request(block: &WriteBlock) -> v1::WriteRequest {
        v1::WriteRequest { blocks: vec![block_to_wire(VgroupId(4), block).unwrap()], ..Default::default() }
    }

    /// Sends the block over a stream with these ends; how many names went along.
    fn send(sender: &mut TableNumbers, receiver: &mut NumberedTables, block: &WriteBlock) -> usize {
        let mut request = request(block);
        sender.fill(&mut request, std::slice::from_ref(block));
        let names = request.names.len();
        let received = receiver.blocks(request).unwrap();
        let [(vgroup, back)] = &received[..] else { panic!("one block") };
        assert_eq!((*vgroup, back.stable, &back.runs), (VgroupId(4), block.stable, &block.runs));
        assert_eq!(back.columns, block.columns);
        names
    }

    #[test]
    fn a_table_is_named_once_and_again_with_other_tags() {
        let (mut sender, mut receiver) = Default::default();
        let mut send = |tables: &[Arc<TableName>]| send(&mut sender, &mut receiver, &block(tables));
        let tags = |zone| {
            let others = [Value::Text("north".into()), Value::Null, Value::UInt(u64::MAX), Value::Float(0.5)];
            Some([&others[..], &[Value::Int(zone)]].concat())
        };
        assert_eq!(send(&[named("a", None), named("b", tags(1))]), 2);
        assert_eq!(send(&[named("b", tags(1)), named("a", None), named("c", None)]), 1);
        assert_eq!(send(&[named("b", tags(2)), named("a", tags(1))]), 2);
        assert_eq!(send(&[named("b", tags(2)), named("a", None)]), 1, "it must exist again");
    }

    #[test]
    fn numbers_begin_anew_before_they_run_out() {
        let (mut sender, mut receiver) = Default::default();
        let tables: Vec<_> = (0..NUMBERS_MAX + 10).map(|n| named(n, None)).collect();
        let (first, last) = tables.split_at(NUMBERS_MAX);
        assert_eq!(send(&mut sender, &mut receiver, &block(first)), NUMBERS_MAX);
        assert_eq!(send(&mut sender, &mut receiver, &block(first)), 0, "no more than it has");
        let mixed = [last, &first[..10]].concat();
        assert_eq!(send(&mut sender, &mut receiver, &block(&mixed)), 20);
        assert_eq!(send(&mut sender, &mut receiver, &block(&mixed)), 0);
        assert_eq!(send(&mut sender, &mut receiver, &block(&first[5..15])), 5);
        // A sender that does not count is refused until it begins anew: what its numbers mean nobody knows.
        let mut endless = request(&block(&[]));
        endless.names = vec![v1::TableName::default(); NUMBERS_MAX];
        assert_eq!(receiver.blocks(endless).unwrap_err().code(), Code::BadRequest);
        let mut small = request(&block(&first[..1]));
        TableNumbers::default().fill(&mut small, &[block(&first[..1])]);
        assert_eq!(receiver.blocks(small.clone()).unwrap_err().code(), Code::BadRequest);
        small.renumber = true;
        assert_eq!(receiver.blocks(small).unwrap()[0].1.runs, block(&first[..1]).runs);
    }

    #[test]
    fn shapes_that_do_not_fit_are_refused_and_the_stream_goes_on() {
        let (mut sender, mut receiver) = (TableNumbers::default(), NumberedTables::default());
        let one = block(&[named("a", None)]);
        let mut good = request(&one);
        sender.fill(&mut good, std::slice::from_ref(&one));
        let spoils: [fn(&mut v1::WriteBlock); 4] = [
            |block| block.column_ids.push(2),
            |block| block.ends.clear(),
            |block| block.tables = vec![7],
            |block| block.frame.clear(),
        ];
        for spoil in spoils {
            let mut bad = v1::WriteRequest { renumber: true, ..good.clone() };
            spoil(&mut bad.blocks[0]);
            assert_eq!(receiver.blocks(bad).unwrap_err().code(), Code::BadRequest);
            assert_eq!(send(&mut sender, &mut receiver, &one), 0, "its names were taken in");
        }
    }
}
