//! Reads scripts and configuration files as editors save them, in chunks of bounded size.

use std::io::{ErrorKind, Read};

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8};
use model::{Code, Error, Place, Result};

const CHUNK_BYTES: usize = 64 << 10;
/// Bytes needed to recognise a byte order mark, or a file that is not read.
const SIGNATURE_BYTES: usize = 4;

/// Decodes a stream to UTF-8. Invalid bytes are an error and are never replaced.
pub struct TextReader<'a, R> {
    input: R,
    name: &'a str,
    encoding: Option<&'static Encoding>,
    decoder: Option<Decoder>,
    has_mark: bool,
    position: Position,
    /// Set at the end of the input or at invalid bytes, and returned after the text before them.
    end: Option<Result<()>>,
}

impl<'a, R: Read> TextReader<'a, R> {
    /// `name` is for errors. Without `encoding` the input is UTF-8. A byte order mark overrides it.
    pub fn new(input: R, name: &'a str, encoding: Option<&'static Encoding>) -> Self {
        Self {
            input,
            name,
            encoding,
            decoder: None,
            has_mark: false,
            position: Position::default(),
            end: None,
        }
    }

    /// Whether a byte order mark has chosen the encoding.
    pub fn has_mark(&self) -> bool {
        self.has_mark
    }

    /// Blocks until some text is available. `None` at the end.
    pub fn next_chunk(&mut self) -> Result<Option<String>> {
        if let Some(end) = &self.end {
            return end.clone().map(|()| None);
        }
        let bytes = self.read_at_least(if self.decoder.is_none() { SIGNATURE_BYTES } else { 1 })?;
        let mut decoder = match self.decoder.take() {
            Some(decoder) => decoder,
            None => {
                self.check_start(&bytes)?;
                self.has_mark = Encoding::for_bom(&bytes).is_some();
                self.encoding.unwrap_or(UTF_8).new_decoder()
            }
        };
        let room = decoder.max_utf8_buffer_length_without_replacement(bytes.len());
        let mut text = String::with_capacity(room.unwrap_or_default());
        let (result, _) = decoder.decode_to_string_without_replacement(&bytes, &mut text, bytes.is_empty());
        text.chars().for_each(|c| self.position.advance(c));
        if result != DecoderResult::InputEmpty {
            let error = Error::text(
                Code::InvalidEncoding,
                format!("the text is not valid {}", decoder.encoding().name()),
            );
            let location = format!("at {}, {}", self.name, self.position.place);
            self.end = Some(Err(error.located(location).hint("save the file as UTF-8")));
        } else if bytes.is_empty() {
            self.end = Some(Ok(()));
        }
        self.decoder = Some(decoder);
        Ok(Some(text))
    }

    fn read_at_least(&mut self, least: usize) -> Result<Vec<u8>> {
        let (mut bytes, mut len) = (vec![0; CHUNK_BYTES], 0);
        while len < least {
            match self.input.read(bytes.get_mut(len..).unwrap_or_default()) {
                Ok(0) => break,
                Ok(read) => len += read,
                Err(e) if e.kind() == ErrorKind::Interrupted => {}
                Err(e) => {
                    return Err(Error::text(Code::Io, format!("cannot read: path={} cause={e}", self.name))
                        .caused_by(e));
                }
            }
        }
        bytes.truncate(len);
        Ok(bytes)
    }

    /// Names files that would otherwise get a misleading error.
    fn check_start(&self, start: &[u8]) -> Result<()> {
        let unsupported =
            |what, hint| Err(Error::not_supported(format!("{} is {what}", self.name)).hint(hint));
        match (start, self.encoding) {
            ([0xFF, 0xFE, 0, 0, ..] | [0, 0, 0xFE, 0xFF, ..], _) => {
                unsupported("UTF-32", "save the file as UTF-8")
            }
            ([0x1F, 0x8B, ..], _) => unsupported("compressed with gzip", "decompress it with gunzip"),
            ([1..=0x7F, 0, ..] | [0, 1..=0x7F, ..], None) => {
                unsupported("UTF-16 without a byte order mark", "save the file as UTF-8")
            }
            _ => Ok(()),
        }
    }
}

/// Counts lines and columns of streamed text. Lines end with LF, CRLF or CR.
#[derive(Clone, Copy, Debug)]
pub struct Position {
    /// Of the next character.
    pub place: Place,
    after_cr: bool,
}

impl Default for Position {
    fn default() -> Self {
        Self { place: Place { line: 1, column: 1 }, after_cr: false }
    }
}

impl Position {
    /// Moves past `c`.
    pub fn advance(&mut self, c: char) {
        match c {
            '\n' if self.after_cr => {}
            '\n' | '\r' => self.place = Place { line: self.place.line.saturating_add(1), column: 1 },
            _ => self.place.column = self.place.column.saturating_add(1),
        }
        self.after_cr = c == '\r';
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(input: impl Read) -> Result<String> {
        let mut reader = TextReader::new(input, "f", None);
        std::iter::from_fn(|| reader.next_chunk().transpose()).collect()
    }

    #[test]
    fn unicode_is_decoded_wherever_a_read_ends() {
        let text = "a = 'größe 😀'\r\n";
        let marked = format!("\u{feff}{text}");
        let utf16 = |order: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(order).collect::<Vec<_>>();
        for bytes in [
            text.as_bytes().to_vec(),
            marked.clone().into_bytes(),
            utf16(u16::to_le_bytes),
            utf16(u16::to_be_bytes),
        ] {
            for cut in 0..bytes.len() {
                assert_eq!(read(bytes[..cut].chain(&bytes[cut..])).unwrap(), text);
            }
        }
    }

    #[test]
    fn undecodable_input_is_named_with_its_place() {
        for (bytes, cause) in [
            (&b"a\r\nb\rgr\xf6\xdfe"[..], "not valid UTF-8; at f, line 3, column 3"),
            (b"abcd\xc3", "not valid UTF-8; at f, line 1, column 5"),
            (b"\xff\xfe\0\0a\0\0\0", "UTF-32"),
            (b"a\0b\0", "UTF-16 without a byte order mark"),
            (b"\xff\xfea\0\0\xdc", "not valid UTF-16LE; at f, line 1, column 2"),
            (b"\x1f\x8b\x08\0", "gzip"),
        ] {
            let error = read(bytes).unwrap_err().to_string();
            assert!(error.contains(cause), "{error}");
        }
    }
}
