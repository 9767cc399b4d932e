//! Reads and changes the data of a message.

use std::fmt::Display;

use model::rules::Message;
use model::{Code, Error, Result};
use serde_json::{Map, Value};

use super::config::Part;
use crate::Template;

pub(crate) const NS_PER_MS: i64 = 1_000_000;
/// The most digits behind the decimal point that a node rounds to.
pub(crate) const DIGITS_MAX: u32 = 30;

/// The error for a message that a node cannot process.
pub(crate) fn failed(problem: impl Display) -> Error {
    Error::with(Code::NodeFailed, problem)
}

pub(crate) fn require_type(message: &Message, kind: &str) -> Result<()> {
    if *message.kind == *kind {
        return Ok(());
    }
    Err(failed(format_args!("the message type must be {kind}: type={}", message.kind)))
}

pub(crate) fn parse(message: &Message) -> Result<Value> {
    message.data.parse().map_err(|error| failed(format_args!("the data is not JSON: {error}")))
}

pub(crate) fn object(message: &Message) -> Result<Map<String, Value>> {
    match parse(message)? {
        Value::Object(members) => Ok(members),
        _ => Err(failed("the data is not a JSON object")),
    }
}

pub(crate) fn with_object(message: Message, members: Map<String, Value>) -> Message {
    message.with_data(Value::Object(members).to_string())
}

/// Adds or replaces members of the data, or pairs of the metadata.
pub(crate) fn add(mut message: Message, part: Part, values: Vec<(String, Value)>) -> Result<Message> {
    if values.is_empty() {
        return Ok(message);
    }
    if part == Part::Data {
        let mut members = object(&message)?;
        members.extend(values);
        return Ok(with_object(message, members));
    }
    for (key, value) in values {
        message.metadata.set(key, into_text(value));
    }
    Ok(message)
}

/// A string without its quotes, and any other value as JSON.
pub(crate) fn into_text(value: Value) -> String {
    match value {
        Value::String(text) => text,
        other => other.to_string(),
    }
}

/// Rounds half away from zero. It shifts the shortest decimal form, so 1.005 gives 1.01.
pub(crate) fn round(value: f64, digits: u32) -> f64 {
    let shifted = format!("{value}e{digits}").parse().map_or(f64::NAN, f64::round);
    let rounded = format!("{shifted}e-{digits}").parse::<f64>().ok().filter(|rounded| rounded.is_finite());
    // Adding zero turns -0 into 0.
    rounded.unwrap_or(value) + 0.0
}

/// A finite number as JSON. A whole one has no decimal point.
pub(crate) fn shortest(value: f64) -> Value {
    value.to_string().parse::<i64>().map_or_else(|_| value.into(), Value::from)
}

/// Renders the names of keys, without blank and repeated ones.
pub(crate) fn render_keys(templates: &[Template], message: &Message) -> Result<Vec<String>> {
    let mut keys = Vec::with_capacity(templates.len());
    for template in templates {
        let key = template.render(message)?;
        if !key.trim().is_empty() && !keys.contains(&key) {
            keys.push(key);
        }
    }
    Ok(keys)
}
