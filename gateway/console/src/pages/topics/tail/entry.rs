//! The rows and events of a tail, as text of bounded size.

use std::collections::VecDeque;
use std::sync::Arc;

use arrow::array::{Array as _, ArrayRef};
use arrow::compute::cast;
use engine::{TopicBatch, TopicBlock};
use model::{DataType, Error, Precision, Result, Version, VgroupId, Zone};
use text::json::Encoder;

use crate::pages::topics::definition::clip;

/// One poll returns at most this many rows and events.
pub(super) const ENTRIES_MAX: usize = 200;
const COLUMNS_MAX: usize = 50;
const VALUE_CHARS_MAX: usize = 200;
const EVENT_CHARS_MAX: usize = 2_000;

/// The newest entries, oldest first.
#[derive(Debug, Default)]
pub(super) struct Entries {
    pub kept: Vec<Entry>,
    /// How many older ones were read and left out.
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

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Columns {
    pub names: Vec<String>,
    /// How many more the row has.
    pub omitted: usize,
}

pub(super) fn entry_count(batch: &TopicBatch) -> usize {
    batch.rows() + usize::from(!batch.json.is_empty())
}

impl Entries {
    /// The last entries of `batches`, which are the last of `read_count` entries. Each batch is one WAL record.
    pub fn of(
        vgroup: VgroupId,
        batches: &VecDeque<TopicBatch>,
        read_count: usize,
        precision: Precision,
        zone: Zone,
    ) -> Result<Self> {
        let mut kept = Vec::new();
        for batch in batches.iter().rev() {
            let version = batch.records.last().map_or(batch.begin, |record| record.version);
            let received_ns = (batch.written_ns > 0).then_some(batch.written_ns);
            let entry = |content| Entry { vgroup, version, received_ns, order_ns: 0, content };
            for block in batch.blocks.iter().rev() {
                let rows = last_rows(block, ENTRIES_MAX - kept.len(), precision, zone)?;
                kept.extend(rows.into_iter().rev().map(entry));
            }
            if !batch.json.is_empty() && kept.len() < ENTRIES_MAX {
                kept.push(entry(Content::Event(clip(&batch.json, EVENT_CHARS_MAX))));
            }
        }
        kept.reverse();
        let mut latest_ns = 0;
        for entry in &mut kept {
            latest_ns = latest_ns.max(entry.received_ns.unwrap_or(0));
            entry.order_ns = latest_ns;
        }
        Ok(Self { omitted: read_count.saturating_sub(kept.len()), kept })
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

fn last_rows(block: &TopicBlock, count_max: usize, precision: Precision, zone: Zone) -> Result<Vec<Content>> {
    let count = block.rows().min(count_max);
    if count == 0 {
        return Ok(Vec::new());
    }
    let first = block.rows() - count;
    let (mut names, mut cells) = (Vec::new(), Vec::new());
    for ((name, data_type), array) in block.schema.columns.iter().zip(&*block.columns()?).take(COLUMNS_MAX) {
        names.push(clip(name, VALUE_CHARS_MAX));
        cells.push(texts(&array.slice(first, count), *data_type, precision, zone)?.into_iter());
    }
    let columns = Arc::new(Columns { omitted: block.schema.columns.len() - names.len(), names });
    let mut tables = block.tables.iter().flat_map(|(name, rows)| (0..rows).map(move |_| name)).skip(first);
    let row = |_| Content::Row {
        table: tables.next().unwrap_or_default().to_owned(),
        columns: Arc::clone(&columns),
        values: cells.iter_mut().map(|column| column.next().flatten()).collect(),
    };
    Ok((0..count).map(row).collect())
}

/// The values as the REST API writes them, without the quotes of strings.
fn texts(
    array: &ArrayRef,
    data_type: DataType,
    precision: Precision,
    zone: Zone,
) -> Result<Vec<Option<String>>> {
    let array = cast(array, &data_type.arrow(precision)).map_err(Error::internal)?;
    let write = Encoder::rest(zone).column(&array, data_type, precision)?;
    let text = |row| {
        let mut json = Vec::new();
        write(row, &mut json);
        let text: String =
            serde_json::from_slice(&json).unwrap_or_else(|_| String::from_utf8_lossy(&json).into_owned());
        clip(&text, VALUE_CHARS_MAX)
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
