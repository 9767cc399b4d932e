//! Turns the bytes of a source into text. They are UTF-8, unless a byte order mark or `--encoding` says otherwise.
//!
//! Invalid bytes end the import, even with `--on-error skip`: other lines may be misread too, and so would the types of
//! the columns. The first pass finds them, so nothing is written.

use std::io::{ErrorKind, Read};

use encoding_rs::{DecoderResult, Encoding, UTF_8, WINDOWS_1252};
use model::{Code, Error, Result};

use super::source::Source;
use crate::message::{bad_line, excerpt};

pub const CHUNK_BYTES: usize = 128 << 10;

/// The encoding that a byte order mark names, else `flag`, else UTF-8.
pub fn encoding_of(source: &Source, flag: Option<&'static Encoding>) -> Result<&'static Encoding> {
    let head = source.head()?;
    let (text, encoding, _) = flag.unwrap_or(UTF_8).decode(&head);
    // ASCII that was saved as UTF-16 or UTF-32 is valid in most encodings.
    if text.as_bytes().windows(6).any(|bytes| matches!(bytes, [1..=0xff, 0, 1..=0xff, 0, 1..=0xff, 0])) {
        return Err(invalid(source, encoding, 1, "--encoding utf-16le or utf-16be"));
    }
    Ok(encoding)
}

/// One pass over the text of a source, without its byte order mark. No byte is ever replaced.
pub struct Decoder {
    source: Source,
    input: Box<dyn Read + Send>,
    inner: encoding_rs::Decoder,
    chunk: Vec<u8>,
    has_ended: bool,
}

impl Decoder {
    pub fn open(source: &Source, encoding: &'static Encoding) -> Self {
        Self {
            source: source.clone(),
            input: source.bytes(),
            inner: encoding.new_decoder(),
            chunk: vec![0; CHUNK_BYTES],
            has_ended: false,
        }
    }

    /// Appends the next chunk to `text`. Returns `false` if there is none.
    pub fn read(&mut self, text: &mut String) -> Result<bool> {
        if self.has_ended {
            return Ok(false);
        }
        match self.decode(text)? {
            None => Ok(true),
            Some(_) => Err(self.explain()?),
        }
    }

    /// Appends the next chunk up to its first invalid byte. Returns the word with that byte, if there is one.
    fn decode(&mut self, text: &mut String) -> Result<Option<Vec<u8>>> {
        // `read_to_end` would begin with small reads.
        let mut count = 0;
        while count < CHUNK_BYTES && !self.has_ended {
            match self.input.read(self.chunk.split_at_mut(count).1) {
                Ok(0) => self.has_ended = true,
                Ok(read) => count += read,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(self.source.error(error)),
            }
        }
        let room = self.inner.max_utf8_buffer_length_without_replacement(count);
        text.reserve(room.ok_or_else(|| Error::internal("a chunk of text is too long"))?);
        let bytes = self.chunk.split_at(count).0;
        let (result, read) = self.inner.decode_to_string_without_replacement(bytes, text, self.has_ended);
        Ok((result != DecoderResult::InputEmpty).then(|| {
            let in_word = |byte: &&u8| !byte.is_ascii() || byte.is_ascii_alphanumeric();
            let before = bytes.iter().take(read).rev().take_while(in_word).count();
            bytes.iter().skip(read - before).take_while(in_word).copied().collect()
        }))
    }

    /// Reads the source again, so that valid files do not pay for counting lines.
    fn explain(&self) -> Result<Error> {
        let (source, encoding) = (&self.source, self.inner.encoding());
        let (mut again, mut text) = (Self::open(source, encoding), String::new());
        let (mut line, mut previous, mut word, mut first_beyond_ascii) = (1, 0, None, u64::MAX);
        while word.is_none() && !again.has_ended {
            text.clear();
            word = again.decode(&mut text)?;
            for byte in text.bytes() {
                line += u64::from(byte == b'\r' || (byte == b'\n' && previous != b'\r'));
                previous = byte;
                if !byte.is_ascii() {
                    first_beyond_ascii = first_beyond_ascii.min(line);
                }
            }
        }
        if encoding == UTF_8 && first_beyond_ascii < line {
            return Ok(bad_line(source.name(), line, "is not valid UTF-8").hint(format!(
                "correct or remove the line; line {first_beyond_ascii} is UTF-8, which another encoding would garble"
            )));
        }
        // A wrong encoding gives no error, so the user must see its result before she takes the example.
        let word = word.unwrap_or_default();
        let example = format!(
            "--encoding windows-1252 if the line has \"{}\", or windows-1250 for Central Europe",
            excerpt(&WINDOWS_1252.decode_without_bom_handling(&word).0)
        );
        Ok(invalid(source, encoding, line, &example))
    }
}

/// The code is [`Code::InvalidEncoding`] only if another encoding, such as that of `example`, can be chosen.
fn invalid(source: &Source, encoding: &'static Encoding, line: u64, example: &str) -> Error {
    let error = bad_line(source.name(), line, &format!("is not valid {}", encoding.name()));
    match source.head() {
        Ok(head) if Encoding::for_bom(&head).is_some() => error.hint(
            "the file's byte order mark names this encoding; correct the line, or save the file as UTF-8",
        ),
        Ok(_) => Error::relayed(Code::InvalidEncoding, error.message())
            .hint(format!("name the file's encoding, as in {example}")),
        Err(unreadable) => unreadable,
    }
}
