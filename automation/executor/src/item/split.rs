//! Splits a consumer's message into items.

use std::sync::Arc;

use arrow_array::RecordBatch;
use client::{Block, Message};
use model::mqtt::Filter;
use parking_lot::Mutex;

use super::row::{Batch, Layout};
use super::{Item, Kind, Source, mqtt};
use crate::work::Items;

/// The column that names the table in a query topic.
pub(crate) const TABLE_COLUMN: &str = "tbname";

/// Splits the messages of one integration.
pub(crate) struct Splitter {
    kind: Kind,
    filters: Vec<Filter>,
    /// That of the previous batch.
    layout: Mutex<Arc<Layout>>,
}

impl Splitter {
    /// With `filters`, the rows are MQTT messages.
    pub(crate) fn new(filters: Vec<Filter>, is_per_block: bool) -> Self {
        let kind = match (filters.is_empty(), is_per_block) {
            (false, _) => Kind::Mqtt,
            (true, true) => Kind::Rows,
            (true, false) => Kind::Row,
        };
        Self { kind, filters, layout: Mutex::new(Arc::new(Layout::new(Vec::new()))) }
    }

    /// The runs of `message` in delivery order. Each has one version, so that an offset never falls inside an item.
    pub(crate) fn split(&self, message: &Message) -> Items<Item> {
        let source = Arc::new(Source {
            topic: message.topic().to_owned(),
            database: message.database().to_owned(),
            vgroup: message.vgroup(),
            precision: message.precision(),
            written_ns: message.written_ns(),
            json: message.json().unwrap_or_default().to_owned(),
            records: records(message.row_versions()),
            is_retry: false,
        });
        let (mut runs, mut bytes) = (Vec::new(), source.json.len());
        // Events that come with rows create the tables of those rows, so they go first.
        if message.json().is_some() {
            let version = unsigned(message.row_versions().next().unwrap_or_else(|| message.last_version()));
            let layout = Arc::new(Layout::new(Vec::new()));
            let batch = Arc::new(Batch { source: Arc::clone(&source), layout, arrays: Vec::new() });
            runs.push(Item { batch, kind: Kind::Meta, rows: 0..0, originator: None, version, index: 0 });
        }
        let mut positions = positions(message.row_versions(), message.begin());
        let mut previous: Option<(&RecordBatch, Arc<Batch>)> = None;
        for block in message.blocks() {
            let (arrays, rows) = block.shared_batch();
            let shared = previous.take().filter(|(other, _)| std::ptr::eq(*other, arrays));
            let batch = shared.map_or_else(|| self.batch(&source, block), |(_, batch)| batch);
            bytes += batch.bytes(rows.clone());
            self.push_runs(&batch, block.table(), rows.zip(&mut positions), &mut runs);
            previous = Some((arrays, batch));
        }
        Items { runs, bytes }
    }

    fn batch(&self, source: &Arc<Source>, block: &Block) -> Arc<Batch> {
        let mut layout = self.layout.lock();
        if layout.columns != block.columns() || layout.stable.as_deref() != block.stable() {
            let mut new = Layout::new(block.columns().to_vec());
            new.stable = block.stable().map(str::to_owned);
            *layout = Arc::new(new);
        }
        let arrays = block.shared_batch().0.columns().to_vec();
        Arc::new(Batch { source: Arc::clone(source), layout: Arc::clone(&layout), arrays })
    }

    /// Appends the runs of one block. `rows` yields each row with its version and its index in the record.
    pub(super) fn push_runs(
        &self,
        batch: &Arc<Batch>,
        table: Option<&str>,
        rows: impl Iterator<Item = (usize, (u64, usize))>,
        runs: &mut Vec<Item>,
    ) {
        let column = match table {
            Some(_) => None,
            None => batch.layout.columns.iter().position(|column| column.name == TABLE_COLUMN),
        };
        let mut run: Option<Item> = None;
        for (row, (version, index)) in rows {
            let topic = if self.kind == Kind::Mqtt { mqtt::topic(batch.row(row)) } else { None };
            let originator = match self.kind {
                Kind::Mqtt => topic.as_deref(),
                _ => column.map_or(table, |column| batch.row(row).text(column)),
            };
            if let Some(run) = &mut run
                && (run.version, run.rows.end, run.originator()) == (version, row, originator)
            {
                run.rows.end += 1;
            } else if self.matches(originator) {
                let (batch, originator) = (Arc::clone(batch), originator.map(Arc::from));
                let next = Item { batch, kind: self.kind, rows: row..row + 1, originator, version, index };
                runs.extend(run.replace(next));
            }
        }
        runs.extend(run);
    }

    fn matches(&self, topic: Option<&str>) -> bool {
        self.kind != Kind::Mqtt
            || topic.is_some_and(|topic| self.filters.iter().any(|filter| filter.matches(topic)))
    }
}

/// The version of each row, and its index in that record. A row without a version gets `begin`, which at worst repeats it
/// after a restart.
fn positions(versions: impl Iterator<Item = i64>, begin: i64) -> impl Iterator<Item = (u64, usize)> {
    versions.chain(std::iter::repeat(begin)).map(unsigned).scan(None, |previous, version| {
        let index = previous.filter(|(other, _)| *other == version).map_or(0, |(_, index)| index + 1);
        Some(*previous.insert((version, index)))
    })
}

/// Counts the rows of each version.
fn records(versions: impl Iterator<Item = i64>) -> Vec<(u64, usize)> {
    let mut records: Vec<(u64, usize)> = Vec::new();
    for version in versions.map(unsigned) {
        match records.last_mut() {
            Some((last, rows)) if *last == version => *rows += 1,
            _ => records.push((version, 1)),
        }
    }
    records
}

fn unsigned(version: i64) -> u64 {
    u64::try_from(version).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::item::testing::readings;
    use crate::work::Work as _;

    /// Each run as its table, version, index and number of rows.
    fn runs(splitter: &Splitter, tables: &[&str], versions: &[i64]) -> Vec<Item> {
        let mut runs = Vec::new();
        let rows = (0..tables.len()).zip(positions(versions.iter().copied(), 5));
        splitter.push_runs(&readings(TABLE_COLUMN, tables), None, rows, &mut runs);
        runs
    }

    fn described(item: &Item) -> (&str, u64, usize, usize) {
        (item.table().unwrap(), item.version, item.position().index, item.rows().len())
    }

    #[test]
    fn runs_end_where_the_table_or_the_version_changes() {
        let blocks =
            runs(&Splitter::new(Vec::new(), true), &["a", "a", "b", "b", "b", "b"], &[7, 7, 7, 9, 9]);
        let expected = [("a", 7, 0, 2), ("b", 7, 2, 1), ("b", 9, 0, 2), ("b", 5, 0, 1)];
        assert_eq!(blocks.iter().map(described).collect::<Vec<_>>(), expected);
        assert!(blocks.into_iter().all(|mut block| block.count() == 1 && block.split_first().is_none()));
    }

    #[test]
    fn rows_taken_off_a_run_keep_their_index_in_the_record() {
        let mut run = runs(&Splitter::new(Vec::new(), false), &["a", "b", "b"], &[7, 7, 7]).remove(1);
        let (bytes, first) = (run.bytes(), run.split_first().unwrap());
        assert_eq!([described(&first), described(&run)], [("b", 7, 1, 1), ("b", 7, 2, 1)]);
        assert_eq!((first.bytes() + run.bytes(), run.split_first().is_none()), (bytes, true));
    }
}
