//! The raw messages that a source has read, on their way from an executor to the server.

use std::ops::Range;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::integration::IntegrationId;

/// Messages that are stored by one call.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Pack {
    /// The source that has read them.
    pub source: IntegrationId,
    /// The source's revision on the executor. A server that has only an older one fails the call.
    pub revision: u64,
    /// Random for each start of the source.
    pub reader: u64,
    /// Counts the reader's calls from 0, including retries. Rows are queued in this order. A gap delays a pack briefly.
    pub sequence: u64,
    /// In the order in which they were read.
    pub messages: Arc<Messages>,
}

/// What has become of one message.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Outcome {
    /// Its rows are as durable as `WAL_LEVEL` requires, or it is empty. Single values may have gone to the rejected log.
    Stored,
    /// It gives no row, and would give none again. The caller makes it a dead letter.
    Refused(Error),
    /// The server could not store it now. The caller sends it again.
    Failed(Error),
}

/// Changes when a node may have lost rows that it had acknowledged, and when a vgroup with one replica moves to another
/// node. Only equality has a meaning.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WalEpoch(pub u64);

/// One message of a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Message<'a> {
    /// The MQTT or Kafka topic.
    pub topic: &'a str,
    /// Any bytes.
    pub payload: &'a [u8],
    /// `None` for MQTT.
    pub record: Option<KafkaRecord<'a>>,
}

/// What a Kafka record has besides its topic, its value and its headers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KafkaRecord<'a> {
    /// Any bytes.
    pub key: Option<&'a [u8]>,
    /// The partition of its topic.
    pub partition: i32,
    /// Its position in the partition.
    pub offset: i64,
    /// Milliseconds since the epoch.
    pub timestamp_ms: Option<i64>,
}

/// A list of messages in a few shared buffers, so that adding one allocates nothing of its own.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Messages {
    /// Topics and the names of headers.
    text: String,
    /// Payloads, keys and the values of headers.
    data: Vec<u8>,
    entries: Vec<Entry>,
    headers: Vec<Header>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Entry {
    topic: Range<usize>,
    payload: Range<usize>,
    record: Option<RecordEntry>,
    headers: Range<usize>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct RecordEntry {
    key: Option<Range<usize>>,
    partition: i32,
    offset: i64,
    timestamp_ms: Option<i64>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Header {
    name: Range<usize>,
    value: Range<usize>,
}

impl Messages {
    /// The largest message that a pack may hold, with its key and headers.
    pub const MESSAGE_BYTES_MAX: usize = 32 << 20;
    const FULL_BYTES: usize = 1 << 20;
    const FULL_COUNT: usize = 10_000;

    /// Adds a message without headers.
    pub fn push(&mut self, message: Message<'_>) {
        let topic = match self.entries.last() {
            Some(last) if self.text_at(&last.topic) == message.topic => last.topic.clone(),
            _ => self.add_text(message.topic),
        };
        let payload = self.add_data(message.payload);
        let record = message.record.map(|KafkaRecord { key, partition, offset, timestamp_ms }| RecordEntry {
            key: key.map(|key| self.add_data(key)),
            partition,
            offset,
            timestamp_ms,
        });
        self.entries.push(Entry { topic, payload, record, headers: self.headers.len()..self.headers.len() });
    }

    /// Adds a header to the last message.
    pub fn push_header(&mut self, name: &str, value: &[u8]) {
        let Some(last) = self.entries.last_mut() else { return };
        last.headers.end += 1;
        let header = Header { name: self.add_text(name), value: self.add_data(value) };
        self.headers.push(header);
    }

    /// The number of messages.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether it has no message.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The size of the topics, payloads, keys and headers.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.text.len() + self.data.len() + self.headers.len() * size_of::<Header>()
    }

    /// Whether a pack should take no further message.
    #[must_use]
    pub const fn is_full(&self) -> bool {
        self.bytes() >= Self::FULL_BYTES || self.len() >= Self::FULL_COUNT
    }

    /// The message at `index`.
    #[inline]
    #[must_use]
    pub fn get(&self, index: usize) -> Option<Message<'_>> {
        self.entries.get(index).map(|entry| self.message(entry))
    }

    /// All messages, in order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = Message<'_>> + DoubleEndedIterator {
        self.entries.iter().map(|entry| self.message(entry))
    }

    /// The names and values of the headers of the message at `index`. A name may repeat.
    pub fn headers(&self, index: usize) -> impl DoubleEndedIterator<Item = (&str, &[u8])> {
        let headers = self.entries.get(index).and_then(|entry| self.headers.get(entry.headers.clone()));
        headers.unwrap_or_default().iter().map(|it| (self.text_at(&it.name), self.data_at(&it.value)))
    }

    /// Copies the messages at `indexes`, with their headers.
    #[must_use]
    pub fn select(&self, indexes: impl IntoIterator<Item = usize>) -> Self {
        let mut selected = Self::default();
        for index in indexes {
            let Some(message) = self.get(index) else { continue };
            selected.push(message);
            self.headers(index).for_each(|(name, value)| selected.push_header(name, value));
        }
        selected
    }

    #[inline]
    fn message(&self, entry: &Entry) -> Message<'_> {
        let record = entry.record.as_ref().map(|record| KafkaRecord {
            key: record.key.as_ref().map(|key| self.data_at(key)),
            partition: record.partition,
            offset: record.offset,
            timestamp_ms: record.timestamp_ms,
        });
        Message { topic: self.text_at(&entry.topic), payload: self.data_at(&entry.payload), record }
    }

    fn add_text(&mut self, text: &str) -> Range<usize> {
        self.text.push_str(text);
        self.text.len() - text.len()..self.text.len()
    }

    fn add_data(&mut self, data: &[u8]) -> Range<usize> {
        self.data.extend_from_slice(data);
        self.data.len() - data.len()..self.data.len()
    }

    #[inline]
    fn text_at(&self, range: &Range<usize>) -> &str {
        self.text.get(range.clone()).unwrap_or_default()
    }

    #[inline]
    fn data_at(&self, range: &Range<usize>) -> &[u8] {
        self.data.get(range.clone()).unwrap_or_default()
    }
}

/// An executor's call about a session of an MQTT source. The reply tells whether the session was known before.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SessionCall {
    /// Whose session it is.
    pub source: IntegrationId,
    /// The broker's address and the client id.
    pub name: String,
    /// Whether to store the name. Otherwise the call only asks.
    pub has_subscribed: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selected_messages_keep_their_keys_and_headers() {
        let record = KafkaRecord { key: Some(b""), partition: 3, offset: 9, timestamp_ms: None };
        let first = Message { topic: "a", payload: b"1", record: None };
        let second = Message { topic: "a", payload: b"\xff", record: Some(record) };
        let mut all = Messages::default();
        all.push(first);
        all.push_header("other", b"x");
        all.push(second);
        all.push_header("unit", b"V");

        let selected = all.select([1, 0, 7]);
        assert_eq!(Vec::from_iter(selected.iter()), [second, first]);
        assert_eq!(Vec::from_iter(selected.headers(0)), [("unit", b"V".as_slice())]);
    }
}
