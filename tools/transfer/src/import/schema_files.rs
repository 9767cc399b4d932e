//! Reads the JSON files that `tidemark export` stores beside the rows.

use std::fs::File;
use std::path::Path;

use import::Sidecar;
use import::export_schema::sidecar_path;
use serde::de::DeserializeOwned;
use tool_common::text_reader::TextReader;

/// Above the schema of the widest table.
pub(super) const SIDECAR_BYTES_MAX: usize = 4 << 20;

/// The schema beside `file`, if there is one.
pub(super) fn sidecar(file: &Path) -> Option<Sidecar> {
    let path = sidecar_path(file);
    (file.as_os_str() != "-" && path.is_file())
        .then(|| Sidecar { path: path.display().to_string(), schema: read_json(&path, SIDECAR_BYTES_MAX) })
}

/// Reads a schema or an index as UTF-8 or by its byte order mark. The error is the cause, as text.
pub(super) fn read_json<T: DeserializeOwned>(path: &Path, bytes_max: usize) -> Result<T, String> {
    let (name, mut text) = (path.display().to_string(), String::new());
    let mut reader = TextReader::new(File::open(path).map_err(|cause| cause.to_string())?, &name, None);
    while let Some(chunk) = reader.next_chunk().map_err(|cause| cause.message().to_owned())? {
        text.push_str(&chunk);
        if text.len() > bytes_max {
            return Err(format!("it is longer than the limit of {bytes_max} bytes"));
        }
    }
    serde_json::from_str(&text).map_err(|cause| cause.to_string())
}
