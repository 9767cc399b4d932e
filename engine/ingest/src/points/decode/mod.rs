//! Decoders of the text protocols.

mod json;
mod line;
mod line_messages;
mod names;
mod reader;
mod scan;
mod telnet;
mod time;
mod value;

use bytes::Bytes;
use model::{Error, Place, Result, TimeUnit};

pub use self::line_messages::LineMessages;
pub use self::scan::{ScannedLine, ScannedPoint, scan_line};
pub use self::time::LinePrecision;
use self::time::LineTimes;
use super::chunk::Chunk;
use super::point::PointError;

/// The most that an excerpt shows of a point.
const EXCERPT_BYTES_MAX: usize = 1_024;
const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// Reads the points of one request. Reading again from a cursor must give the same points.
pub trait Decoder: Send + Sync {
    /// A short name that no other protocol has.
    fn protocol(&self) -> &'static str;

    /// The size of the request.
    fn bytes(&self) -> usize;

    /// Adds points to `chunk` until it is full. Returns where to go on, or `None` at the end.
    ///
    /// # Errors
    /// If the request cannot be split into points. An invalid point is reported to the chunk instead.
    fn read(&self, from: Cursor, chunk: &mut Chunk) -> Result<Option<Cursor>>;

    /// Adds the position of a byte offset to an error.
    fn locate(&self, error: Error, offset: usize) -> Error;

    /// The start of the point that an error's byte offset is in, as text.
    fn excerpt(&self, offset: usize) -> String;

    /// Where the point at a byte offset came from, if it is part of a message.
    fn sender(&self, _offset: usize) -> Option<Sender<'_>> {
        None
    }

    /// Learns of the points that are rejected for good, of each once.
    fn note_rejected(&self, _errors: &[PointError]) {}
}

/// The origin of a point, for the rejected log.
#[derive(Clone, Copy, Debug, Default)]
pub struct Sender<'a> {
    /// The name of the source, or the client id of the Kafka producer.
    pub client: &'a str,
    /// Whether it is a Kafka producer.
    pub is_producer: bool,
    /// The topic of the message.
    pub topic: &'a str,
}

/// A position between two points. The default is the start of the request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cursor {
    /// The byte offset of a record.
    pub offset: usize,
    /// The items to skip in it, if a record can have several points.
    pub item: usize,
}

/// A schemaless text protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// Line protocol as InfluxDB reads it: the timestamp 0 is 1970, if the database keeps rows that long.
    Influx(LinePrecision),
    /// Line protocol as TDengine reads it: the timestamp 0 is the server's time.
    Line(LinePrecision),
    /// As `Line`, for gRPC: timestamps may exceed 64 bits, as nanoseconds after the year 2262 do.
    WideLine(TimeUnit),
    /// OpenTSDB's telnet format.
    Telnet,
    /// OpenTSDB's JSON format.
    Json,
}

impl Protocol {
    /// The decoder of a request.
    pub fn decoder(self, body: Bytes) -> impl Decoder + 'static {
        let body = if body.starts_with(BYTE_ORDER_MARK) { body.slice(BYTE_ORDER_MARK.len()..) } else { body };
        TextDecoder { protocol: self, body }
    }
}

struct TextDecoder {
    protocol: Protocol,
    body: Bytes,
}

impl Decoder for TextDecoder {
    fn protocol(&self) -> &'static str {
        match self.protocol {
            Protocol::Influx(_) | Protocol::Line(_) | Protocol::WideLine(_) => "line",
            Protocol::Telnet => "telnet",
            Protocol::Json => "json",
        }
    }

    fn bytes(&self) -> usize {
        self.body.len()
    }

    fn read(&self, from: Cursor, chunk: &mut Chunk) -> Result<Option<Cursor>> {
        let next = match self.protocol {
            Protocol::Influx(precision) => {
                chunk.reads_number_tags = true;
                let times = LineTimes { zero_is_epoch: chunk.accepts_time(0), ..LineTimes::new(precision)? };
                line::read(&self.body, from.offset, times, chunk)
            }
            Protocol::Line(precision) => {
                line::read(&self.body, from.offset, LineTimes::new(precision)?, chunk)
            }
            Protocol::WideLine(unit) => {
                let times = LineTimes { max: i128::MAX, ..LineTimes::new(LinePrecision::Given(unit))? };
                line::read(&self.body, from.offset, times, chunk)
            }
            Protocol::Telnet => telnet::read(&self.body, from.offset, chunk),
            Protocol::Json => json::read(&self.body, from.offset, chunk)?,
        };
        Ok(next.map(|offset| Cursor { offset, item: 0 }))
    }

    /// As [`Place::of`], for text that may not be UTF-8.
    fn locate(&self, error: Error, offset: usize) -> Error {
        let before = self.body.get(..offset).unwrap_or(&self.body);
        let line_ends =
            memchr::memchr2_iter(b'\n', b'\r', before).filter(|&at| !before[at..].starts_with(b"\r\n"));
        let line = before.iter().rev().take_while(|byte| !matches!(byte, b'\n' | b'\r'));
        let characters = line.filter(|byte| !matches!(byte, 0x80..0xc0));
        let number = |before: usize| u32::try_from(before + 1).unwrap_or(u32::MAX);
        error.at(Place { line: number(line_ends.count()), column: number(characters.count()) })
    }

    fn excerpt(&self, offset: usize) -> String {
        let (before, after) = self.body.split_at_checked(offset).unwrap_or_default();
        // Three more bytes complete the last character.
        let point = if self.protocol == Protocol::Json {
            json::element(after).unwrap_or(after)
        } else {
            let start = memchr::memrchr2(b'\n', b'\r', before).map_or(0, |line_end| line_end + 1);
            let line = &self.body[start..self.body.len().min(start + EXCERPT_BYTES_MAX + 3)];
            memchr::memchr2(b'\n', b'\r', line).map_or(line, |end| &line[..end])
        };
        let text = String::from_utf8_lossy(point.get(..EXCERPT_BYTES_MAX + 3).unwrap_or(point));
        text[..text.floor_char_boundary(EXCERPT_BYTES_MAX)].to_owned()
    }
}
