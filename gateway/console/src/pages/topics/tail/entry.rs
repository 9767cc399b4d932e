//! The rows and events of a tail, as text of bounded size.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use arrow::array::{Array as _, ArrayRef};
use arrow::compute::cast;
use engine::{TopicBatch, TopicBlock};
use model::{DataType, Error, Precision, Result, Version, VgroupId, Zone};
use text::json::Encoder;

use super::search::Search;
use crate::pages::topics::definition::clip;

/// One poll returns at most this many rows and events.
pub(super) const ENTRIES_MAX: usize = 200;
/// One poll reads and searches at most this many in a vgroup.
pub(super) const READ_ENTRIES_MAX: usize = 20_000;
/// The column that shows a row's table.
pub(super) const TABLE_COLUMN: &str = "tbname";
pub(super) const NULL: &str = "NULL";
const COLUMNS_MAX: usize = 50;
const VALUE_CHARS_MAX: usize = 200;
const EVENT_CHARS_MAX: usize = 2_000;

/// The newest entries, oldest first.
#[derive(Debug, Default)]
pub(super) struct Entries {
    pub kept: Vec<Entry>,
    /// How many older ones were read and left out, although they might match.
    pub omitted: usize,
}

#[derive(Debug)]
pub(super) struct Entry {
    pub vgroup: VgroupId,
    pub version: Version,
    /// When the server received the write. Events have no time.
    pub received_ns: Option<i64>,
    /// Orders the entries of different vgroups. It never decreases within one.
    order_ns: i64,
    pub content: Content,
}

#[derive(Debug)]
pub(super) enum Content {
    /// `table` is empty in a query topic. A value of `None` is NULL.
    Row { table: String, columns: Arc<Columns>, values: Vec<Option<String>> },
    /// A metadata event, as JSON.
    Event(String),
}

#[derive(Debug)]
pub(super) struct Columns {
    pub names: Vec<String>,
    /// How many more the row has.
    pub omitted: usize,
}

/// Which entries a tail shows, and how it writes their times.
#[derive(Clone, Debug)]
pub(super) struct View {
    pub search: Search,
    pub precision: Precision,
    pub zone: Zone,
}

pub(super) fn entry_count(batch: &TopicBatch) -> usize {
    batch.rows() + usize::from(!batch.json.is_empty())
}

impl Entries {
    /// The last matches in `batches`, which are the last of `read_count` entries. Each batch is one WAL record.
    pub fn of(
        vgroup: VgroupId,
        batches: &VecDeque<TopicBatch>,
        read_count: usize,
        view: &View,
    ) -> Result<Self> {
        let mut scan = Scan { view, examined: 0, matched: 0 };
        let mut kept = Vec::new();
        for batch in batches.iter().rev() {
            let version = batch.records.last().map_or(batch.begin, |record| record.version);
            let received_ns = (batch.written_ns > 0).then_some(batch.written_ns);
            let entry = |content| Entry { vgroup, version, received_ns, order_ns: 0, content };
            for block in batch.blocks.iter().rev() {
                kept.extend(scan.rows(block)?.into_iter().map(entry));
            }
            if !batch.json.is_empty() && scan.accepts(&mut [("", &*batch.json)].into_iter()) {
                kept.push(entry(Content::Event(clip(&batch.json, EVENT_CHARS_MAX))));
            }
        }
        kept.reverse();
        let mut latest_ns = 0;
        for entry in &mut kept {
            latest_ns = latest_ns.max(entry.received_ns.unwrap_or(0));
            entry.order_ns = latest_ns;
        }
        Ok(Self { omitted: read_count.saturating_sub(scan.examined), kept })
    }

    /// Adds the entries of another vgroup, and keeps the newest.
    pub fn merge(&mut self, mut other: Self) {
        self.kept.append(&mut other.kept);
        self.kept.sort_by_key(|entry| entry.order_ns);
        let excess = self.kept.len().saturating_sub(ENTRIES_MAX);
        self.kept.drain(..excess);
        self.omitted += other.omitted + excess;
    }
}

/// Goes through entries from the newest, until it has enough matches or has examined too many.
struct Scan<'a> {
    view: &'a View,
    examined: usize,
    matched: usize,
}

impl Scan<'_> {
    const fn is_done(&self) -> bool {
        self.matched >= ENTRIES_MAX || self.examined >= READ_ENTRIES_MAX
    }

    fn accepts(&mut self, cells: &mut dyn Iterator<Item = (&str, &str)>) -> bool {
        if self.is_done() {
            return false;
        }
        let is_match = self.view.search.matches(cells);
        self.examined += 1;
        self.matched += usize::from(is_match);
        is_match
    }

    /// The matches of `block`, newest first. Only [`ENTRIES_MAX`] rows are text at a time.
    fn rows(&mut self, block: &TopicBlock) -> Result<Vec<Content>> {
        let mut found = Vec::new();
        if self.is_done() {
            return Ok(found);
        }
        let (arrays, schema) = (block.columns()?, &block.schema.columns);
        let names =
            Vec::from_iter(schema.iter().take(COLUMNS_MAX).map(|(name, _)| clip(name, VALUE_CHARS_MAX)));
        let columns = Arc::new(Columns { omitted: schema.len() - names.len(), names });
        let first = block.rows().saturating_sub(READ_ENTRIES_MAX);
        let tables = block.tables.iter().flat_map(|(name, rows)| (0..rows).map(move |_| name));
        let mut tables = Vec::from_iter(tables.skip(first));
        let mut end = block.rows();
        while end > first && !self.is_done() {
            let range = end.saturating_sub(ENTRIES_MAX).max(first)..end;
            let mut cells = Vec::new();
            for ((_, data_type), array) in schema.iter().zip(&*arrays).take(COLUMNS_MAX) {
                cells.push(texts(array, range.clone(), *data_type, self.view)?);
            }
            end = range.start;
            for _ in range {
                let table = tables.pop().unwrap_or_default();
                let values = Vec::from_iter(cells.iter_mut().map(|column| column.pop().flatten()));
                let named = columns.names.iter().zip(&values);
                let named = named.map(|(name, value)| (name.as_str(), value.as_deref().unwrap_or(NULL)));
                if self.accepts(&mut [(TABLE_COLUMN, table)].into_iter().chain(named)) {
                    let clipped = |value: &Option<String>| Some(clip(value.as_ref()?, VALUE_CHARS_MAX));
                    let values = values.iter().map(clipped).collect();
                    found.push(Content::Row {
                        table: table.to_owned(),
                        columns: Arc::clone(&columns),
                        values,
                    });
                }
            }
        }
        Ok(found)
    }
}

/// The values as the REST API writes them, without the quotes of strings.
fn texts(
    array: &ArrayRef,
    rows: Range<usize>,
    data_type: DataType,
    view: &View,
) -> Result<Vec<Option<String>>> {
    let array = array.slice(rows.start, rows.len());
    let array = cast(&array, &data_type.arrow(view.precision)).map_err(Error::internal)?;
    let write = Encoder::rest(view.zone).column(&array, data_type, view.precision)?;
    let text = |row| -> String {
        let mut json = Vec::new();
        write(row, &mut json);
        serde_json::from_slice(&json).unwrap_or_else(|_| String::from_utf8_lossy(&json).into_owned())
    };
    Ok((0..array.len()).map(|row| array.is_valid(row).then(|| text(row))).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entries(vgroup: u32, times: impl Iterator<Item = i64>) -> Entries {
        let entry = |order_ns| Entry {
            vgroup: VgroupId(vgroup),
            version: Version(0),
            received_ns: None,
            order_ns,
            content: Content::Event(String::new()),
        };
        Entries { kept: times.map(entry).collect(), omitted: 1 }
    }

    #[test]
    fn merging_keeps_the_newest_and_counts_the_rest() {
        let mut merged = entries(2, (0..300).step_by(2));
        merged.merge(entries(3, (1..300).step_by(2)));
        assert!(merged.kept.iter().map(|entry| entry.order_ns).eq(100..300));
        assert_eq!(merged.omitted, 102);
    }
}
