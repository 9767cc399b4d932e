//! The messages that a sink receives. They refer to the consumer's columns, and are encoded only when they are sent.

mod alert;
mod listed;
mod mqtt;
mod row;
mod split;
mod stored;
#[cfg(test)]
pub(crate) mod testing;

use std::ops::Range;
use std::sync::Arc;

use model::Precision;
use serde::{Deserialize, Serialize};

pub(crate) use self::alert::notifications;
pub(crate) use self::mqtt::MqttMessage;
use self::row::Batch;
pub(crate) use self::row::Row;
pub(crate) use self::split::{Splitter, TABLE_COLUMN};
use crate::work::Work;

/// One message for a sink: a row, a block of rows, a metadata event or an MQTT message.
///
/// While it is queued, an item can stand for a run of rows or MQTT messages. [`Work::split_first`] takes them off.
#[derive(Clone)]
pub(crate) struct Item {
    batch: Arc<Batch>,
    kind: Kind,
    /// Counted from the start of `batch`.
    rows: Range<usize>,
    /// The table, or the MQTT topic.
    originator: Option<Arc<str>>,
    version: u64,
    index: usize,
}

/// Dead letters store it, so it grows only at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Kind {
    Row,
    Rows,
    Meta,
    Mqtt,
}

/// What the items of one consumer message share.
struct Source {
    topic: String,
    database: String,
    vgroup: u32,
    precision: Precision,
    /// When the server received the last write in the message.
    written_ns: i64,
    /// The metadata events as JSON, or empty.
    json: String,
    /// The version of each WAL record with rows, and their number, in order.
    records: Vec<(u64, usize)>,
    is_retry: bool,
}

/// What an item holds.
pub(crate) enum Content<'a> {
    Row(Row<'a>),
    /// See [`Item::rows`].
    Rows,
    /// JSON text.
    Meta(&'a str),
    Mqtt(MqttMessage<'a>),
}

/// Where an item is in its topic. It is the same each time the item is read, unless the topic's query then selects other
/// rows of the record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Position<'a> {
    pub topic: &'a str,
    pub vgroup: u32,
    /// The version of its WAL record.
    pub version: u64,
    /// The index of its first row among the topic's rows in that record, whether or not MQTT filters match them. It is 0
    /// for a metadata event, which precedes the rows.
    pub index: usize,
}

impl Item {
    pub(crate) fn content(&self) -> Content<'_> {
        let first = self.batch.row(self.rows.start);
        match self.kind {
            Kind::Row => Content::Row(first),
            Kind::Rows => Content::Rows,
            Kind::Meta => Content::Meta(&self.batch.source.json),
            Kind::Mqtt => Content::Mqtt(MqttMessage::of_row(first, self.originator().unwrap_or_default())),
        }
    }

    /// The message, if the source is MQTT.
    pub(crate) fn mqtt(&self) -> Option<MqttMessage<'_>> {
        if let Content::Mqtt(message) = self.content() { Some(message) } else { None }
    }

    /// Its rows: none for a metadata event, and the stored row for an MQTT message.
    pub(crate) fn rows(&self) -> impl ExactSizeIterator<Item = Row<'_>> {
        self.rows.clone().map(|row| self.batch.row(row))
    }

    /// The unit of ordering: the table, or the MQTT topic. An item without one is ordered against every other item.
    pub(crate) fn originator(&self) -> Option<&str> {
        self.originator.as_deref()
    }

    pub(crate) fn table(&self) -> Option<&str> {
        self.originator().filter(|_| self.kind != Kind::Mqtt)
    }

    pub(crate) fn stable(&self) -> Option<&str> {
        self.batch.layout.stable.as_deref()
    }

    pub(crate) fn database(&self) -> &str {
        &self.batch.source.database
    }

    pub(crate) fn position(&self) -> Position<'_> {
        let Source { topic, vgroup, .. } = &*self.batch.source;
        Position { topic, vgroup: *vgroup, version: self.version, index: self.index }
    }

    /// Whether it comes from a dead letter. Delivery has then passed its position, and goes on meanwhile.
    pub(crate) fn is_retry(&self) -> bool {
        self.batch.source.is_retry
    }

    /// How many rows the topic shows of its WAL record. [`Position::index`] counts among these.
    pub(crate) fn record_rows(&self) -> usize {
        let records = &self.batch.source.records;
        let found = records.binary_search_by_key(&self.version, |(version, _)| *version);
        found.ok().and_then(|index| records.get(index)).map_or(0, |(_, rows)| *rows)
    }

    /// When the server received the last write of the consumer's message.
    pub(crate) fn written_ns(&self) -> i64 {
        self.batch.source.written_ns
    }

    pub(crate) fn precision(&self) -> Precision {
        self.batch.source.precision
    }

    /// The first timestamp of the first row, or else the time of the write, in [`Self::precision`].
    pub(crate) fn timestamp(&self) -> i64 {
        let first = self.rows().next().and_then(|row| row.first_timestamp());
        first.unwrap_or_else(|| self.precision().ticks_from_ns(self.batch.source.written_ns))
    }

    /// [`Self::timestamp`] in milliseconds, rounded down.
    pub(crate) fn timestamp_ms(&self) -> i64 {
        self.timestamp().div_euclid(self.precision().ticks_from_ns(1_000_000).max(1))
    }
}

impl Work for Item {
    fn originator(&self) -> Option<&str> {
        Self::originator(self)
    }

    fn version(&self) -> u64 {
        self.version
    }

    fn bytes(&self) -> usize {
        if self.kind == Kind::Meta {
            self.batch.source.json.len()
        } else {
            self.batch.bytes(self.rows.clone())
        }
    }

    fn count(&self) -> usize {
        if matches!(self.kind, Kind::Row | Kind::Mqtt) { self.rows.len() } else { 1 }
    }

    fn split_first(&mut self) -> Option<Self> {
        (self.count() > 1).then(|| {
            let first = Self { rows: self.rows.start..self.rows.start + 1, ..self.clone() };
            self.rows.start += 1;
            self.index += 1;
            first
        })
    }
}
