//! Numbered lines of bounded length, ended by LF, CRLF or CR.

use std::io::{ErrorKind, Read};

use encoding_rs::{Encoding, UTF_8};
use encoding_rs_io::DecodeReaderBytesBuilder;
use model::{Error, Result};

use super::record::{LINE_BYTES_MAX, line_too_long};
use super::source::Source;
use crate::message::bad_line;

const READ_BYTES: usize = 128 << 10;

/// A cursor over the lines of a source, transcoded to UTF-8.
pub struct Lines {
    source: Source,
    encoding: &'static Encoding,
    decoded: Box<dyn Read + Send>,
    buffer: Vec<u8>,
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
            encoding,
            decoded: transcode(source, encoding),
            buffer: Vec::new(),
            current,
            first,
        }
    }

    /// Moves to the next line, which starts a record. Returns `false` at the end.
    pub fn advance(&mut self) -> Result<bool> {
        // Blank lines fill no block, so the check between blocks may never come.
        self.source.limits().check_stop(self.file())?;
        if self.current.end > self.buffer.len() / 2 && self.current.end > READ_BYTES / 2 {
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
            let rest = self.slice(text_end, self.buffer.len());
            text_end += memchr::memchr2(b'\n', b'\r', rest).unwrap_or(rest.len());
            if text_end - start > LINE_BYTES_MAX {
                return Err(line_too_long(self.file(), number));
            }
            // Telling CR from CRLF needs one more byte.
            if text_end + 1 < self.buffer.len() || !self.fill()? {
                break;
            }
        }
        let end = match self.slice(text_end, self.buffer.len()) {
            [] => text_end,
            [b'\r', b'\n', ..] => text_end + 2,
            _ => text_end + 1,
        };
        self.current = Position { number, start, text_end, end };
        Ok(end > start)
    }

    /// What has been read past the current line, up to `bytes_max`. No line that ends in it is too long.
    pub fn ahead(&self, bytes_max: usize) -> &[u8] {
        self.slice(self.current.end, self.buffer.len().min(self.current.end + bytes_max.min(LINE_BYTES_MAX)))
    }

    /// Moves past `lines` whole lines of [`Self::ahead`].
    pub fn skip(&mut self, lines: u64, bytes: usize) {
        let end = self.current.end + bytes;
        self.current = Position { number: self.current.number + lines, start: end, text_end: end, end };
    }

    /// Moves past the lines of [`Self::ahead`] that are ASCII, up to the first that is not.
    pub fn skip_ascii(&mut self) {
        let ahead = self.ahead(LINE_BYTES_MAX);
        let ascii = ahead.split_at(Encoding::ascii_valid_up_to(ahead)).0;
        let whole = ascii.split_at(memchr::memrchr(b'\n', ascii).map_or(0, |last| last + 1)).0;
        let lone_returns = memchr::memchr_iter(b'\r', whole).filter(|at| whole.get(at + 1) != Some(&b'\n'));
        self.skip((memchr::memchr_iter(b'\n', whole).count() + lone_returns.count()) as u64, whole.len());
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

    /// The line without its line end.
    pub fn bytes(&self) -> &[u8] {
        self.slice(self.current.start, self.current.text_end)
    }

    pub fn line_end(&self) -> &str {
        std::str::from_utf8(self.slice(self.current.text_end, self.current.end)).unwrap_or_default()
    }

    pub fn encoding(&self) -> &'static Encoding {
        self.encoding
    }

    /// The line as text, if it is valid in the file's encoding.
    pub fn text(&self) -> Option<&str> {
        line_text(self.bytes(), self.encoding)
    }

    pub fn invalid_text(&self) -> Error {
        invalid_text(self.file(), self.number(), self.encoding)
    }

    fn slice(&self, start: usize, end: usize) -> &[u8] {
        self.buffer.get(start..end).unwrap_or_default()
    }

    fn fill(&mut self) -> Result<bool> {
        // `read_to_end` would begin with small reads.
        let start = self.buffer.len();
        self.buffer.resize(start + READ_BYTES, 0);
        let (mut end, mut result) = (start, Ok(()));
        while end < self.buffer.len() && result.is_ok() {
            match self.decoded.read(self.buffer.split_at_mut(end).1) {
                Ok(0) => break,
                Ok(count) => end += count,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => result = Err(self.source.error(error)),
            }
        }
        self.buffer.truncate(end);
        result.map(|()| end > start)
    }
}

/// The content as UTF-8. UTF-8 passes through unchecked, so that invalid bytes are reported with their line.
pub fn transcode(source: &Source, encoding: &'static Encoding) -> Box<dyn Read + Send> {
    let mut builder = DecodeReaderBytesBuilder::new();
    builder.encoding((encoding != UTF_8).then_some(encoding)).utf8_passthru(true).strip_bom(true);
    Box::new(builder.build(source.bytes()))
}

/// Transcoded bytes as text, if they were valid in `encoding`.
pub fn valid_text<'a>(bytes: &'a [u8], encoding: &'static Encoding) -> Option<&'a str> {
    let text = std::str::from_utf8(bytes).ok()?;
    (encoding.can_encode_everything() || !text.contains(char::REPLACEMENT_CHARACTER)).then_some(text)
}

/// The same for one line. Concatenated files have a byte order mark at the start of each.
pub fn line_text<'a>(bytes: &'a [u8], encoding: &'static Encoding) -> Option<&'a str> {
    valid_text(bytes, encoding).map(|text| text.strip_prefix('\u{feff}').unwrap_or(text))
}

pub fn invalid_text(file: &str, line: u64, encoding: &'static Encoding) -> Error {
    bad_line(file, line, &format!("is not valid {}", encoding.name()))
        .hint("save the file in one encoding, or name it, as in --encoding windows-1252")
}
