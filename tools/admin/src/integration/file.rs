//! Reads the JSON file of `tidemark integration create` and `check`.

use model::{Code, Error, Result};
use serde_json::Value;
use tool_common::text_file;

const HINT: &str = "write a JSON object or an array of them; docs/integrations.md lists the members";

/// The integrations in a file, or in stdin for `-`.
pub(super) fn read(path: &str) -> Result<Vec<Value>> {
    let text = text_file::read(path, Code::IntegrationConfig, "check the path after -f")?;
    let name = text_file::name(path);
    let invalid =
        |cause: String| Error::with(Code::IntegrationConfig, format!("path={name} {cause}")).hint(HINT);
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
