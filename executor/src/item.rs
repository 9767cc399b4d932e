//! Splits a consumer's message into the messages that a sink receives.

use std::ops::Range;
use std::sync::Arc;

use client::{Block, Message};
use model::Value;

use crate::envelope::{Decoded, Payload, Row};

/// The column that names the table in a query topic.
const TABLE_COLUMN: &str = "tbname";

/// One message for a sink: a row, a block of rows or a metadata event. It refers to the consumer's message and is
/// encoded only when it is sent.
#[derive(Clone)]
pub(crate) struct Item {
    message: Arc<Message>,
    part: Part,
    table: Option<Arc<str>>,
    version: u64,
    bytes: usize,
}

/// Rows are counted from the start of their block.
#[derive(Clone)]
enum Part {
    Meta,
    Row { block: usize, row: usize },
    Rows { block: usize, rows: Range<usize> },
}

impl Item {
    /// The items of `message` in delivery order. A block that spans several versions becomes one item per version, so
    /// that an offset never falls inside an item.
    pub(crate) fn of_message(
        message: Arc<Message>,
        is_per_block: bool,
    ) -> impl Iterator<Item = Self> + Send + 'static {
        let spans =
            spans(message.blocks().iter().map(Block::rows_len), message.row_versions(), message.begin());
        // Events that come with rows create the tables of those rows, so they go first.
        let meta = message.json().map(|json| Self {
            message: Arc::clone(&message),
            part: Part::Meta,
            table: None,
            version: unsigned(spans.first().map_or_else(|| message.last_version(), |span| span.version)),
            bytes: json.len(),
        });
        let rows = spans.into_iter().flat_map(move |Span { block, rows, version }| {
            let (message, step) = (Arc::clone(&message), if is_per_block { rows.len().max(1) } else { 1 });
            rows.clone().step_by(step).map(move |row| {
                let part = if is_per_block {
                    Part::Rows { block, rows: rows.clone() }
                } else {
                    Part::Row { block, row }
                };
                Self::of_rows(Arc::clone(&message), part, unsigned(version))
            })
        });
        meta.into_iter().chain(rows)
    }

    fn of_rows(message: Arc<Message>, part: Part, version: u64) -> Self {
        let mut item = Self { message, part, table: None, version, bytes: 0 };
        let Some((block, rows)) = item.rows() else { return item };
        let table = block.table().map(Arc::from).or_else(|| selected_table(block, rows.clone()));
        let bytes = rows.flat_map(|row| values(block, row)).map(|value| value_bytes(&value)).sum();
        (item.table, item.bytes) = (table, bytes);
        item
    }

    /// The table. An item without one is ordered against every other item.
    pub(crate) fn originator(&self) -> Option<&str> {
        self.table.as_deref()
    }

    /// The version of its WAL record.
    pub(crate) fn version(&self) -> u64 {
        self.version
    }

    /// The approximate size of its values.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The payload as JSON, for a dead letter.
    pub(crate) fn payload_text(&self) -> String {
        serde_json::to_string(&self.decode().payload).unwrap_or_default()
    }

    /// Copies the values out of the message's columns.
    pub(crate) fn decode(&self) -> Decoded<'_> {
        let message = &*self.message;
        let mut rows = self.rows().into_iter().flat_map(|(block, rows)| {
            rows.map(move |row| Row { columns: block.columns(), values: values(block, row).collect() })
        });
        let payload = match self.part {
            // The server's events are valid JSON.
            Part::Meta => {
                Payload::Meta(serde_json::from_str(message.json().unwrap_or_default()).unwrap_or_default())
            }
            Part::Row { .. } => Payload::Row(rows.next().unwrap_or_default()),
            Part::Rows { .. } => Payload::Rows(rows.collect()),
        };
        Decoded {
            topic: message.topic(),
            database: message.database(),
            table: self.originator(),
            vgroup: message.vgroup(),
            version: self.version,
            precision: message.precision(),
            written_ns: message.written_ns(),
            payload,
        }
    }

    fn rows(&self) -> Option<(&Block, Range<usize>)> {
        let (block, rows) = match &self.part {
            Part::Meta => return None,
            Part::Row { block, row } => (block, *row..row + 1),
            Part::Rows { block, rows } => (block, rows.clone()),
        };
        Some((self.message.blocks().get(*block)?, rows))
    }
}

/// Consecutive rows of one block that have the same version.
#[derive(Debug, PartialEq, Eq)]
struct Span {
    block: usize,
    rows: Range<usize>,
    version: i64,
}

/// Cuts blocks of the given lengths where the version changes. A row without a version gets `begin`, which at worst
/// repeats it after a restart.
fn spans(
    blocks: impl Iterator<Item = usize>,
    mut versions: impl Iterator<Item = i64>,
    begin: i64,
) -> Vec<Span> {
    let mut spans: Vec<Span> = Vec::new();
    for (block, rows) in blocks.enumerate() {
        for row in 0..rows {
            let version = versions.next().unwrap_or(begin);
            match spans.last_mut() {
                Some(last) if last.block == block && last.version == version => last.rows.end = row + 1,
                _ => spans.push(Span { block, rows: row..row + 1, version }),
            }
        }
    }
    spans
}

fn values(block: &Block, row: usize) -> impl Iterator<Item = Value> {
    let (batch, rows) = block.shared_batch();
    batch.columns().iter().map(move |column| client::value_at(column.as_ref(), rows.start + row))
}

/// The table of a query topic's rows, if the query selects it and all rows have the same.
fn selected_table(block: &Block, rows: Range<usize>) -> Option<Arc<str>> {
    let index = block.columns().iter().position(|column| column.name == TABLE_COLUMN)?;
    let (batch, shared) = block.shared_batch();
    let column = batch.columns().get(index)?;
    let mut names = rows.map(|row| client::value_at(column.as_ref(), shared.start + row));
    let first = names.next()?;
    match &first {
        Value::Text(name) if names.all(|other| other == first) => Some(name.as_str().into()),
        _ => None,
    }
}

fn value_bytes(value: &Value) -> usize {
    match value {
        Value::Text(text) => text.len(),
        Value::Bytes(bytes) => bytes.len(),
        _ => size_of::<u64>(),
    }
}

fn unsigned(version: i64) -> u64 {
    u64::try_from(version).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_are_cut_where_the_version_changes() {
        let span = |block, rows, version| Span { block, rows, version };
        assert_eq!(
            spans([3, 0, 2].into_iter(), [7, 7, 9, 9, 10].into_iter(), 5),
            [span(0, 0..2, 7), span(0, 2..3, 9), span(2, 0..1, 9), span(2, 1..2, 10)]
        );
        assert_eq!(spans([2].into_iter(), std::iter::empty(), 5), [span(0, 0..2, 5)]);
    }
}
