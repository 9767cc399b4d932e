//! JSON payloads, and the shapes of device telemetry.

use std::fmt;

use model::Result;
use serde::Deserializer as _;
use serde::de::{IgnoredAny, MapAccess, Visitor};
use serde_json::{Map, Value as Json};

use crate::datum::{Datum, Field, Point};
use crate::limits::{MESSAGE_ROWS_MAX, bad_payload, check_size};

const DEPTH_MAX: usize = 32;

/// Parses a payload, and limits its depth.
pub fn parse(payload: &[u8]) -> Result<Json> {
    // The parser stops at a depth of 128, which also bounds the recursion below.
    let document = serde_json::from_slice(without_bom(payload))
        .map_err(|error| bad_payload(format_args!("not JSON: {error}")))?;
    if depth(&document) > DEPTH_MAX {
        return Err(bad_payload(format_args!("JSON is nested deeper than {DEPTH_MAX} levels")));
    }
    Ok(document)
}

/// The payload, if it is one object of telemetry with a value, and without a time, nesting or escapes. Checking that
/// allocates nothing. Anything else needs [`parse`].
pub fn flat_object(payload: &[u8]) -> Option<&str> {
    let text = std::str::from_utf8(payload).ok()?;
    let is_flat = !text.strip_prefix('{')?.contains(['{', '[', '\\']);
    let mut reader = serde_json::Deserializer::from_str(text);
    (is_flat && reader.deserialize_map(HasUntimedValues).ok()? && reader.end().is_ok()).then_some(text)
}

/// The members of a [`flat_object`], which borrow its text. `None` if it needs [`parse`] after all, as for a repeated key.
pub(crate) fn flat_fields(object: &str) -> Option<Vec<Field<'_>>> {
    let (mut fields, mut rest) = (Vec::new(), object);
    // The text is valid and has no escapes, so quotes always delimit strings.
    while let Some((_, from_key)) = rest.split_once('"') {
        let (key, after_key) = from_key.split_once('"')?;
        let value = after_key.split_once(':')?.1.trim_ascii_start();
        let datum;
        (datum, rest) = match value.strip_prefix('"') {
            Some(text) => text.split_once('"').map(|(text, rest)| (Datum::Text(text.into()), rest))?,
            None => value.split_once([',', '}']).map(|(word, rest)| match word.trim_ascii_end() {
                word @ ("true" | "false") => (Datum::Bool(word == "true"), rest),
                number => (Datum::Number(number), rest),
            })?,
        };
        // serde_json may spell these differently, which shows in a text column.
        if matches!(datum, Datum::Number(number) if number == "-0" || number.contains(['e', 'E'])) {
            return None;
        }
        fields.push((key, datum));
    }
    fields.sort_unstable_by_key(|(key, _)| *key);
    fields.is_sorted_by(|(a, _), (b, _)| a < b).then_some(fields)
}

/// Finds out whether an object has members, none of which is null or the time.
struct HasUntimedValues;

impl<'de> Visitor<'de> for HasUntimedValues {
    type Value = bool;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<bool, A::Error> {
        let (mut has_any, mut are_values) = (false, true);
        while let Some((key, value)) = members.next_entry::<&str, Option<IgnoredAny>>()? {
            has_any = true;
            are_values &= key != "ts" && value.is_some();
        }
        Ok(has_any && are_values)
    }
}

/// Some Windows programs start UTF-8 text with a byte order mark.
fn without_bom(payload: &[u8]) -> &[u8] {
    payload.strip_prefix("\u{feff}".as_bytes()).unwrap_or(payload)
}

fn depth(value: &Json) -> usize {
    match value {
        Json::Array(items) => 1 + items.iter().map(depth).max().unwrap_or(0),
        Json::Object(members) => 1 + members.values().map(depth).max().unwrap_or(0),
        _ => 0,
    }
}

/// The rows of `{key: value, ..}`, `{"ts": ms, "values": {..}}` or an array of those.
pub fn telemetry(document: &Json) -> Result<Vec<Point<'_>>> {
    let entries = document.as_array().map_or(std::slice::from_ref(document), Vec::as_slice);
    check_size("rows", entries.len(), MESSAGE_ROWS_MAX)?;
    entries.iter().map(point).collect()
}

fn point(entry: &Json) -> Result<Point<'_>> {
    let members = object(entry)?;
    let (Some(time), Some(values)) = (members.get("ts"), members.get("values")) else {
        return Ok(Point { fields: fields(members).collect(), ..Point::default() });
    };
    match values.as_object() {
        Some(values) if members.len() == 2 => {
            Ok(Point { time: Datum::of_json(time), default_ns: None, fields: fields(values).collect() })
        }
        _ => Err(bad_payload("expected only \"ts\" and an object in \"values\"")),
    }
}

/// The members of `value`, which must be an object.
pub fn object(value: &Json) -> Result<&Map<String, Json>> {
    value.as_object().ok_or_else(|| bad_payload("expected a JSON object"))
}

/// The members that are not null.
pub(crate) fn fields(members: &Map<String, Json>) -> impl Iterator<Item = Field<'_>> {
    members.iter().filter_map(|(key, value)| Some((key.as_str(), Datum::of_json(value)?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flat_fields_are_those_of_the_parser() {
        for text in [r#"{"b":-1.50,"a":true}"#, "{ \"é:,}\" :\t\"x,}: \" ,\n\"\": false , \"n\" : 0 } "] {
            let (flat, document) =
                (flat_fields(flat_object(text.as_bytes()).unwrap()), parse(text.as_bytes()).unwrap());
            let parsed = Vec::from_iter(fields(object(&document).unwrap()));
            assert_eq!(format!("{:?}", flat.unwrap()), format!("{parsed:?}"));
        }
        assert!(flat_fields(r#"{"a":1,"b":2,"a":3}"#).is_none() && flat_fields(r#"{"a":1E2}"#).is_none());
    }

    #[test]
    fn only_flat_untimed_objects_skip_the_parser() {
        for flat in [r#"{"b": 1.50, "a": "é", "c": true}"#, r#"{"values":-1e400} "#] {
            assert_eq!(flat_object(flat.as_bytes()), Some(flat));
            assert!(parse(flat.as_bytes()).is_ok());
        }
        let others =
            ["{}", r#"{"a":null}"#, r#"{"a":1,"ts":2}"#, r#"{"t\u0073":2}"#, r#"{"a":[1]}"#, r#"[{"a":1}]"#];
        let invalid = [r#"{"a":1}x"#, r#"{"a":01}"#, r#"{"a":1,}"#, r#"{"a":1"#, "{\"a\":\"\n\"}", ""];
        for other in others.into_iter().chain(invalid) {
            assert_eq!(flat_object(other.as_bytes()), None, "{other}");
        }
    }
}
