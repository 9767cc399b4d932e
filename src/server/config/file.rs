//! Reads the configuration file.

use std::path::Path;

use model::{Code, Error, Place, Result};
use tool_common::text_reader::TextReader;

use super::table::Layer;

/// Longest configuration file.
const FILE_BYTES_MAX: usize = 1 << 20;

impl Layer {
    /// The layer of a TOML file.
    ///
    /// # Errors
    /// [`Code::InvalidConfig`] naming file, line and cause; [`Code::Io`].
    pub fn from_file(path: &Path) -> Result<Self> {
        let text = read_file(path)?;
        super::executor::check_file(&text).and_then(|_| toml::from_str(&text)).map_err(|e| {
            let Place { line, column } = Place::of(&text, e.span().map_or(0, |span| span.start));
            let written = text.lines().nth((line as usize).saturating_sub(1)).unwrap_or_default();
            let cause = without_credentials(e.message(), written);
            let detail = format!("path={} line={line} column={column} cause={cause}", path.display());
            let hint = match written.chars().find(|c| !c.is_ascii() && !c.is_alphanumeric()) {
                Some(c) => format!(
                    "the line has the character U+{:04X}: TOML takes only plain spaces and straight quotes",
                    u32::from(c)
                ),
                None => "write `name = value` with quotes around text but not numbers, and lists as [\"a\"], as tidemark serve --print-config does"
                    .to_owned(),
            };
            Error::with(Code::InvalidConfig, detail).hint(hint)
        })
    }
}

/// Removes the string that `message` quotes, if the line `written` may have a credential in the wrong place.
fn without_credentials(message: &str, written: &str) -> String {
    const START: &str = "invalid type: string";
    let is_delicate = ["tiering", "credentials"].into_iter().any(|word| written.contains(word));
    match message.rsplit_once(", expected ") {
        Some((_, expected)) if is_delicate && message.starts_with(START) => {
            format!("{START}, expected {expected}")
        }
        _ => message.to_owned(),
    }
}

/// The text of a configuration file, with LF line ends.
pub(in crate::server) fn read_file(path: &Path) -> Result<String> {
    let name = path.display().to_string();
    let file = std::fs::File::open(path).map_err(|e| {
        Error::text(Code::Io, format!("cannot read the configuration: path={name} cause={e}")).caused_by(e)
    })?;
    let mut reader = TextReader::new(file, &name, None);
    let mut text = String::new();
    while let Some(chunk) = reader.next_chunk()? {
        text.push_str(&chunk);
        if text.len() > FILE_BYTES_MAX {
            let detail = format!("path={name} is longer than the limit of {FILE_BYTES_MAX} bytes");
            return Err(
                Error::with(Code::InvalidConfig, detail).hint("check that the setting names the right file")
            );
        }
    }
    Ok(text.replace("\r\n", "\n").replace('\r', "\n"))
}
