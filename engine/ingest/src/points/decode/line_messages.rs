//! The messages of a source or a Kafka producer as one request of line protocol.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use model::source_pack::{Messages, Outcome};
use model::{Error, Result};

use super::line::LineParser;
use super::reader::read_lines;
use super::time::{LinePrecision, LineTimes};
use super::{BYTE_ORDER_MARK, Cursor, Decoder, Protocol, Sender, TextDecoder};
use crate::points::chunk::Chunk;
use crate::points::point::PointError;

/// Reads each message by itself, so that an unclosed string ends with it, and counts what becomes of its points. A point
/// without a timestamp gets one of its own, because the messages were not sent at the same time.
pub struct LineMessages {
    client: String,
    is_producer: bool,
    messages: Arc<Messages>,
    precision: LinePrecision,
    /// The payloads, each followed by a line break.
    text: TextDecoder,
    /// The offset of that line break for each message.
    ends: Vec<usize>,
    received_ns: Option<Arc<[i64]>>,
    tally: Mutex<Tally>,
}

struct Tally {
    /// The points before this offset are counted. They are read again after a schema change.
    counted_to: usize,
    messages: Vec<Points>,
}

/// The points of one message.
#[derive(Clone, Default)]
struct Points {
    count: usize,
    rejected: usize,
    first_error: Option<PointError>,
}

impl LineMessages {
    /// `client` and `is_producer` are those of the [`Sender`].
    #[must_use]
    pub fn new(client: String, is_producer: bool, messages: Arc<Messages>, precision: LinePrecision) -> Self {
        let mut body = Vec::with_capacity(messages.bytes() + messages.len());
        let mut ends = Vec::with_capacity(messages.len());
        for message in messages.iter() {
            body.extend_from_slice(message.payload.strip_prefix(BYTE_ORDER_MARK).unwrap_or(message.payload));
            ends.push(body.len());
            body.push(b'\n');
        }
        let text = TextDecoder { protocol: Protocol::Influx(precision), body: body.into() };
        let tally = Mutex::new(Tally { counted_to: 0, messages: vec![Points::default(); ends.len()] });
        Self { client, is_producer, messages, precision, text, ends, received_ns: None, tally }
    }

    /// With one time for each message, a point without a timestamp proposes that time. Such proposals can repeat.
    #[must_use]
    pub fn received_at(self, received_ns: Option<Arc<[i64]>>) -> Self {
        Self { received_ns, ..self }
    }

    /// The outcome of each message, once a partial write has succeeded. One is refused if all its points are rejected.
    #[must_use]
    pub fn outcomes(&self) -> Vec<Outcome> {
        let outcome = |points: &Points| match &points.first_error {
            Some(error) if points.rejected >= points.count => {
                Outcome::Refused(self.locate(error.value().reason.clone(), error.offset()))
            }
            _ => Outcome::Stored,
        };
        self.tally().messages.iter().map(outcome).collect()
    }

    fn index_at(&self, offset: usize) -> usize {
        self.ends.partition_point(|end| *end < offset)
    }

    fn start_of(&self, index: usize) -> usize {
        index.checked_sub(1).and_then(|before| self.ends.get(before)).map_or(0, |end| end + 1)
    }

    fn tally(&self) -> MutexGuard<'_, Tally> {
        self.tally.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Decoder for LineMessages {
    fn protocol(&self) -> &'static str {
        self.text.protocol()
    }

    fn bytes(&self) -> usize {
        self.text.bytes()
    }

    fn read(&self, from: Cursor, chunk: &mut Chunk) -> Result<Option<Cursor>> {
        (chunk.generates_times, chunk.reads_number_tags) = (true, true);
        let times = LineTimes { zero_is_epoch: chunk.accepts_time(0), ..LineTimes::new(self.precision)? };
        let (mut parser, mut tally, mut start) = (LineParser::new(times), self.tally(), from.offset);
        let Tally { counted_to, messages } = &mut *tally;
        for (index, (&end, points)) in self.ends.iter().zip(messages).enumerate().skip(self.index_at(start)) {
            chunk.received_ns = self.received_ns.as_ref().and_then(|times| times.get(index)).copied();
            let text = self.text.body.get(..end).unwrap_or_default();
            let next = read_lines(text, start, chunk, |reader, chunk| {
                if reader.line_start >= *counted_to {
                    *counted_to = reader.line_start + 1;
                    points.count += 1;
                }
                parser.line(reader, chunk)
            });
            if let Some(offset) = next {
                return Ok(Some(Cursor { offset, item: 0 }));
            }
            start = end + 1;
        }
        Ok(None)
    }

    /// Lines count from the start of their message.
    fn locate(&self, error: Error, offset: usize) -> Error {
        let start = self.start_of(self.index_at(offset)).min(self.text.body.len());
        let rest = TextDecoder { protocol: self.text.protocol, body: self.text.body.slice(start..) };
        rest.locate(error, offset.saturating_sub(start))
    }

    fn excerpt(&self, offset: usize) -> String {
        self.text.excerpt(offset)
    }

    fn sender(&self, offset: usize) -> Option<Sender<'_>> {
        let topic = self.messages.get(self.index_at(offset)).map_or("", |message| message.topic);
        Some(Sender { client: &self.client, is_producer: self.is_producer, topic })
    }

    fn note_rejected(&self, errors: &[PointError]) {
        let mut tally = self.tally();
        for error in errors {
            if let Some(points) = tally.messages.get_mut(self.index_at(error.offset())) {
                points.rejected += 1;
                points.first_error.get_or_insert_with(|| error.clone());
            }
        }
    }
}
