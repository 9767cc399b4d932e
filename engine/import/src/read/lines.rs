//! Numbered lines of bounded length, ended by LF, CRLF or CR.

use encoding_rs::Encoding;
use model::Result;

use super::decoder::{CHUNK_BYTES, Decoder};
use super::record::{LINE_BYTES_MAX, line_too_long};
use super::source::Source;

/// A cursor over the lines of a source.
pub struct Lines {
    source: Source,
    decoder: Decoder,
    buffer: String,
    current: Position,
    /// The first line of the current record. The buffer holds everything from there on.
    first: Position,
}

/// A line's number and its offsets in the buffer.
#[derive(Clone, Copy, Default)]
struct Position {
    number: u64,
    start: usize,
    text_end: usize,
    end: usize,
}

impl Lines {
    pub fn open(source: &Source, encoding: &'static Encoding) -> Self {
        let (current, first) = Default::default();
        Self {
            source: source.clone(),
            decoder: Decoder::open(source, encoding),
            buffer: String::new(),
            current,
            first,
        }
    }

    /// Moves to the next line, which starts a record. Returns `false` at the end.
    pub fn advance(&mut self) -> Result<bool> {
        // Blank lines fill no block, so the check between blocks may never come.
        self.source.limits().check_stop(self.file())?;
        if self.current.end > self.buffer.len() / 2 && self.current.end > CHUNK_BYTES / 2 {
            self.buffer.drain(..self.current.end);
            self.current.end = 0;
        }
        let found = self.continue_record()?;
        self.first = self.current;
        Ok(found)
    }

    /// Moves to the next line of the same record. The caller bounds [`Self::record_bytes`].
    pub fn continue_record(&mut self) -> Result<bool> {
        let (start, number) = (self.current.end, self.current.number + 1);
        let mut text_end = start;
        loop {
            let rest = self.slice(text_end, self.buffer.len()).as_bytes();
            text_end += memchr::memchr2(b'\n', b'\r', rest).unwrap_or(rest.len());
            if text_end - start > LINE_BYTES_MAX {
                return Err(line_too_long(self.file(), number));
            }
            // Telling CR from CRLF needs one more byte.
            if text_end + 1 < self.buffer.len() || !self.decoder.read(&mut self.buffer)? {
                break;
            }
        }
        let end = match self.slice(text_end, self.buffer.len()).as_bytes() {
            [] => text_end,
            [b'\r', b'\n', ..] => text_end + 2,
            _ => text_end + 1,
        };
        self.current = Position { number, start, text_end, end };
        Ok(end > start)
    }

    /// What has been read past the current line, up to `bytes_max`. No line that ends in it is too long.
    pub fn ahead(&self, bytes_max: usize) -> &str {
        let end = self.buffer.floor_char_boundary(self.current.end + bytes_max.min(LINE_BYTES_MAX));
        self.slice(self.current.end, end)
    }

    /// Moves past `lines` whole lines of [`Self::ahead`].
    pub fn skip(&mut self, lines: u64, bytes: usize) {
        let end = self.current.end + bytes;
        self.current = Position { number: self.current.number + lines, start: end, text_end: end, end };
    }

    /// Returns to the first line of the record.
    pub fn rewind(&mut self) {
        self.current = self.first;
    }

    pub fn record_bytes(&self) -> usize {
        self.current.text_end - self.first.start
    }

    pub fn number(&self) -> u64 {
        self.current.number
    }

    pub fn file(&self) -> &str {
        self.source.name()
    }

    /// The line without its line end, and without a byte order mark: concatenated files have one at the start of each.
    pub fn text(&self) -> &str {
        let text = self.slice(self.current.start, self.current.text_end);
        text.strip_prefix('\u{feff}').unwrap_or(text)
    }

    pub fn line_end(&self) -> &str {
        self.slice(self.current.text_end, self.current.end)
    }

    fn slice(&self, start: usize, end: usize) -> &str {
        self.buffer.get(start..end).unwrap_or_default()
    }
}
