//! Splits a file into points, and follows the comments of `influx_inspect export`.

use encoding_rs::Encoding;
use ingest::points::{ScannedPoint, scan_line};
use model::{Code, Error, Result};

use crate::read::decoder::Decoder;
use crate::read::record::{LINE_BYTES_MAX, line_too_long};
use crate::read::source::Source;

/// The buffer is filled again when less than the longest line is left.
const BUFFER_BYTES: usize = 3 * LINE_BYTES_MAX;

/// Where an export's points come from. Both parts are empty if the file does not say.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Origin {
    pub database: String,
    pub policy: String,
}

/// A point, or a malformed line.
pub(super) struct Entry<'a> {
    /// The line on which it starts, from 1.
    pub line: u64,
    pub origin: &'a Origin,
    /// Its text without the line end, and its parts.
    pub point: Result<(&'a str, ScannedPoint<'a>)>,
}

pub(super) struct PointReader<'a> {
    source: &'a Source,
    decoder: Decoder,
    buffer: String,
    at: usize,
    is_at_end: bool,
    line: u64,
    origin: Origin,
    /// The length of the previous point's timestamp.
    time_digits: u32,
    /// Between `# DDL` and `# DML`, lines are InfluxQL.
    is_in_ddl: bool,
    /// Whether the first comment of `influx_inspect export` was read. Files for `influx -import` have only the others.
    pub is_export: bool,
}

impl<'a> PointReader<'a> {
    pub fn open(source: &'a Source, encoding: &'static Encoding) -> Self {
        Self {
            source,
            decoder: Decoder::open(source, encoding),
            buffer: String::new(),
            at: 0,
            is_at_end: false,
            line: 1,
            origin: Origin::default(),
            time_digits: 0,
            is_in_ddl: false,
            is_export: false,
        }
    }

    /// `None` at the end of the file.
    pub fn next_entry(&mut self) -> Result<Option<Entry<'_>>> {
        if !self.skip_to_point()? {
            return Ok(None);
        }
        let (rest, line) = (self.buffer.get(self.at..).unwrap_or_default(), self.line);
        let scanned = scan_line(rest.as_bytes());
        if scanned.bytes > LINE_BYTES_MAX {
            return Err(line_too_long(self.source.name(), line));
        }
        let text =
            rest.get(..scanned.bytes).ok_or_else(|| Error::internal("a line ends inside a character"))?;
        self.at += text.len();
        self.line += line_ends(text.as_bytes());
        let lacks_line_end = self.is_at_end && text.len() == rest.len();
        let digits_before = self.time_digits;
        if let Ok(point) = &scanned.point {
            self.time_digits = point.timestamp.map_or(0, digits);
        }
        let is_cut = lacks_line_end && self.time_digits < digits_before;
        let point = match scanned.point {
            // No other timestamp starts with 0.
            Ok(point) if is_cut && point.timestamp != Some(0) => {
                Err(Error::with(Code::LineFormat, "the file ends in the middle of a point")
                    .hint("copy the file again, or add a line end if it is complete"))
            }
            point => point.map(|point| (text, point)),
        };
        Ok(Some(Entry { line, origin: &self.origin, point }))
    }

    /// Returns whether a point follows.
    fn skip_to_point(&mut self) -> Result<bool> {
        loop {
            self.fill()?;
            let rest = self.buffer.get(self.at..).unwrap_or_default();
            match rest.as_bytes() {
                [] => return Ok(false),
                [b' ' | b'\t', ..] | [b'\r', b'\n', ..] => self.at += 1,
                [b'\n' | b'\r', ..] => (self.at, self.line) = (self.at + 1, self.line + 1),
                _ if rest.starts_with('#') || (self.is_in_ddl && rest.starts_with("CREATE ")) => {
                    let bytes = memchr::memchr2(b'\n', b'\r', rest.as_bytes()).unwrap_or(rest.len());
                    if bytes > LINE_BYTES_MAX {
                        return Err(line_too_long(self.source.name(), self.line));
                    }
                    let text = rest.get(..bytes).unwrap_or(rest).to_owned();
                    self.at += bytes;
                    self.follow(text.trim_end());
                }
                _ => return Ok(true),
            }
        }
    }

    fn follow(&mut self, comment: &str) {
        match comment.split_once(':').unwrap_or((comment, "")) {
            ("# DDL", "") => self.is_in_ddl = true,
            ("# DML", "") => self.is_in_ddl = false,
            ("# INFLUXDB EXPORT", _) => self.is_export = true,
            ("# CONTEXT-DATABASE", name) => name.trim().clone_into(&mut self.origin.database),
            ("# CONTEXT-RETENTION-POLICY", name) => name.trim().clone_into(&mut self.origin.policy),
            _ => {}
        }
    }

    fn fill(&mut self) -> Result<()> {
        if self.is_at_end || self.buffer.len() - self.at > LINE_BYTES_MAX {
            return Ok(());
        }
        self.buffer.drain(..self.at);
        self.at = 0;
        // The decoder touches all spare capacity of the text that it appends to, so it does not get the buffer.
        let mut chunk = String::new();
        while self.buffer.len() < BUFFER_BYTES && !self.is_at_end {
            self.is_at_end = !self.decoder.read(&mut chunk)?;
            self.buffer.push_str(&chunk);
            chunk.clear();
        }
        Ok(())
    }
}

fn digits(timestamp: i128) -> u32 {
    timestamp.unsigned_abs().checked_ilog10().map_or(1, |log| log + 1)
}

/// Counts LF, CRLF and CR, as the server does.
pub(super) fn line_ends(text: &[u8]) -> u64 {
    let is_end = |at: &usize| !matches!(text.get(*at..), Some([b'\r', b'\n', ..]));
    memchr::memchr2_iter(b'\n', b'\r', text).filter(is_end).count() as u64
}
