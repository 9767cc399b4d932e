//! Decoders of the text protocols.

mod json;
mod line;
mod names;
mod reader;
mod telnet;
mod value;

use bytes::Bytes;
use model::{Code, Error, Place, Result, TimeUnit};

use super::chunk::Chunk;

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
}

/// A position between two points. The default is the start of the request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cursor {
    /// The byte offset of a record.
    pub offset: usize,
    /// The items to skip in it, if a record can have several points.
    pub item: usize,
}

/// A schemaless text protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// InfluxDB line protocol with timestamps in this unit.
    Line(TimeUnit),
    /// Line protocol as gRPC accepts it: timestamps may exceed 64 bits, as nanoseconds after the year 2262 do.
    WideLine(TimeUnit),
    /// OpenTSDB's telnet format.
    Telnet,
    /// OpenTSDB's JSON format.
    Json,
}

impl Protocol {
    /// The decoder of a request.
    pub fn decoder(self, body: Bytes) -> impl Decoder + 'static {
        const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();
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
            Protocol::Line(_) | Protocol::WideLine(_) => "line",
            Protocol::Telnet => "telnet",
            Protocol::Json => "json",
        }
    }

    fn bytes(&self) -> usize {
        self.body.len()
    }

    fn read(&self, from: Cursor, chunk: &mut Chunk) -> Result<Option<Cursor>> {
        let next = match self.protocol {
            Protocol::Line(unit) => {
                line::read(&self.body, from.offset, unit_ns(unit)?, i64::MAX.into(), chunk)
            }
            Protocol::WideLine(unit) => line::read(&self.body, from.offset, unit_ns(unit)?, i128::MAX, chunk),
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
}

fn unit_ns(unit: TimeUnit) -> Result<i64> {
    let unit_ns = unit.fixed_ns().filter(|_| !matches!(unit, TimeUnit::Day | TimeUnit::Week));
    unit_ns.ok_or_else(|| Error::with(Code::LinePrecision, unit.letter()))
}
