//! Restores the objects and arrays of a row, which a table stores as text.

use model::rules::Message;
use serde_json::{Map, Value};

/// The metadata that only the messages of a bound topic have.
const TOPIC_KEY: &str = "tm_topic";

/// Changes only messages of a bound topic. A stored row still counts as stored, because saving it gives the same text.
pub(crate) fn restore(message: &mut Message) {
    let data = &message.data;
    if !(data.contains(r#":"{"#) || data.contains(r#":"["#)) || message.metadata.get(TOPIC_KEY).is_none() {
        return;
    }
    let Ok(mut members) = serde_json::from_str::<Map<String, Value>>(data) else { return };
    let mut is_changed = false;
    for member in members.values_mut() {
        if let Some(nested) = member.as_str().and_then(stored_value) {
            (*member, is_changed) = (nested, true);
        }
    }
    if is_changed {
        message.data = Value::Object(members).to_string().into();
    }
}

/// Ingest writes an object or array in one way: without spaces, and with sorted keys. JSON in any other spelling was sent as
/// a string, and so it stays one.
fn stored_value(text: &str) -> Option<Value> {
    let value = text.starts_with(['{', '[']).then(|| text.parse::<Value>().ok())??;
    serde_json::to_string(&value).is_ok_and(|written| written == text).then_some(value)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::message;

    fn restored(value: &Value) -> Value {
        let mut row = Message { is_stored: true, ..message(&json!({"n": 1.5, "v": value}).to_string()) };
        row.metadata.set(TOPIC_KEY, "readings");
        restore(&mut row);
        assert!(row.is_stored);
        let mut data = row.data.parse::<Value>().unwrap();
        assert_eq!(data["n"], 1.5);
        data["v"].take()
    }

    #[test]
    fn what_ingest_stores_as_text_comes_back() {
        for sent in [
            r#"{"z": [1.50, 1E3, -0], "a": {"\u00e9\n": "{\"x\":1}"}}"#,
            "[]",
            "{}",
            "[12345678901234567890123, null]",
        ] {
            let sent = sent.parse::<Value>().unwrap();
            assert_eq!(restored(&sent.to_string().into()), sent);
        }
    }

    #[test]
    fn other_text_stays_text() {
        let deep = "[".repeat(5_000) + &"]".repeat(5_000);
        for text in
            ["[ok]", "{", r#"{"a": 1}"#, r#"{"b":1,"a":2}"#, "[1, 2]", "[1] ", "12", "true", "\"x\"", &deep]
        {
            assert_eq!(restored(&text.into()), text);
        }
        let mut published = message(r#"{"v":"[1]"}"#);
        restore(&mut published);
        assert_eq!(&*published.data, r#"{"v":"[1]"}"#, "the queue has it as the device has sent it");
    }
}
