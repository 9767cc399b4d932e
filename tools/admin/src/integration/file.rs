//! Reads the JSON file of the commands `create` and `check`.

use model::integration::Direction;
use model::{Code, Error, Result};
use serde_json::Value;
use tool_common::text_file;

/// The integrations or sources in a file, or in stdin for `-`.
pub(super) fn read(path: &str, direction: Direction) -> Result<Vec<Value>> {
    let text = text_file::read(path, Code::IntegrationConfig, "check the path after -f")?;
    let name = text_file::name(path);
    let noun = direction.noun();
    let hint =
        format!("write a JSON object or an array of them; `tidemark manual {noun}s` lists the members");
    let invalid =
        |cause: String| Error::with(Code::IntegrationConfig, format!("path={name} {cause}")).hint(&hint);
    let entities =
        match serde_json::from_str(&text).map_err(|e| invalid(format!("is not valid JSON: {e}")))? {
            Value::Array(entities) => entities,
            entity => vec![entity],
        };
    match entities.iter().position(|entity| !entity.is_object()) {
        Some(index) => Err(invalid(format!("entry={} is not an object", index + 1))),
        None if entities.is_empty() => Err(invalid(format!("has no {noun}"))),
        None => Ok(entities),
    }
}
