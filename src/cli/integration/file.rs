//! Reads the JSON file of `tidemark integration create` and `check`.

use std::io::{self, Read};

use model::{Code, Error, Result};
use serde_json::Value;

use crate::text_reader::TextReader;

const FILE_BYTES_MAX: usize = 16 << 20;
const HINT: &str = "write a JSON object or an array of them; docs/integrations.md lists the members";

/// The integrations in a file, or in stdin for `-`.
pub(super) fn read(path: &str) -> Result<Vec<Value>> {
    if path == "-" {
        return parse(io::stdin().lock(), "stdin");
    }
    let file = std::fs::File::open(path).map_err(|e| {
        Error::text(Code::Io, format!("cannot read: path={path} cause={e}"))
            .hint("check the path after -f")
            .caused_by(e)
    })?;
    parse(file, path)
}

fn parse(input: impl Read, name: &str) -> Result<Vec<Value>> {
    let invalid =
        |cause: String| Error::with(Code::IntegrationConfig, format!("path={name} {cause}")).hint(HINT);
    let mut reader = TextReader::new(input, name, None);
    let mut text = String::new();
    while let Some(chunk) = reader.next_chunk()? {
        text.push_str(&chunk);
        if text.len() > FILE_BYTES_MAX {
            return Err(
                invalid(format!("is longer than the limit of {FILE_BYTES_MAX} bytes")).hint("split the file")
            );
        }
    }
    // The parser counts only LF as a line end.
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let entities =
        match serde_json::from_str(&text).map_err(|e| invalid(format!("is not valid JSON: {e}")))? {
            Value::Array(entities) => entities,
            entity => vec![entity],
        };
    match entities.iter().position(|entity| !entity.is_object()) {
        Some(index) => Err(invalid(format!("entry={} is not an object", index + 1))),
        None if entities.is_empty() => Err(invalid("has no integration".to_owned())),
        None => Ok(entities),
    }
}
