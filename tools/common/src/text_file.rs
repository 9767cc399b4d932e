//! Reads a small text file whole, as UTF-8 or in the encoding of its byte order mark.

use std::io::{self, Read};

use model::{Code, Error, Result};

use crate::text_reader::TextReader;

const FILE_BYTES_MAX: usize = 16 << 20;

/// What messages call the file at `path`.
pub fn name(path: &str) -> &str {
    if path == "-" { "stdin" } else { path }
}

/// The text of a file, or of stdin for `-`, with LF as its line ends. A file that is too long gets `code`.
pub fn read(path: &str, code: Code, path_hint: &str) -> Result<String> {
    if path == "-" {
        return decode(io::stdin().lock(), name(path), code);
    }
    let file = std::fs::File::open(path).map_err(|e| {
        Error::text(Code::Io, format!("cannot read: path={path} cause={e}")).hint(path_hint).caused_by(e)
    })?;
    decode(file, path, code)
}

fn decode(input: impl Read, name: &str, code: Code) -> Result<String> {
    let mut reader = TextReader::new(input, name, None);
    let mut text = String::new();
    while let Some(chunk) = reader.next_chunk()? {
        text.push_str(&chunk);
        if text.len() > FILE_BYTES_MAX {
            let cause = format_args!("path={name} is longer than the limit of {FILE_BYTES_MAX} bytes");
            return Err(Error::with(code, cause).hint("split the file"));
        }
    }
    // The JSON parser counts only LF as a line end.
    Ok(text.replace("\r\n", "\n").replace('\r', "\n"))
}
