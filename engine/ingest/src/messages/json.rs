//! JSON payloads, and the shapes of device telemetry.

use std::borrow::Cow;
use std::fmt;

use model::{Error, Result};
use serde::Deserializer as _;
use serde::de::{IgnoredAny, MapAccess, Visitor};
use serde_json::{Map, Value as Json};

use super::limits::{MESSAGE_ROWS_MAX, bad_payload, check_size};
use super::rejections::Rejections;
use super::series::{Field, Point};
use super::tolerant_json::{self, DEPTH_MAX, Syntax};
use crate::{Datum, MESSAGE_TIME, RejectedValue};

/// The member that holds the values of a row beside its time.
const VALUES: &str = "values";
/// Beside those two, ThingsBoard's gateway reports when it has received and sent the values.
const METADATA: &str = "metadata";

/// Parses a payload. A value that is invalid or nested too deeply becomes null, and is added to `rejected`. So is one that
/// a later value of the same key replaces.
///
/// # Errors
/// [`model::Code::MqttPayload`] if the structure of the payload is broken.
pub fn parse(payload: &[u8], rejected: &mut Rejections) -> Result<Json> {
    parse_as(payload, &[Syntax::Standard], rejected)
}

/// Like [`parse`], but also takes what ThingsBoard does, such as `{temperature:25}`.
///
/// # Errors
/// [`model::Code::MqttPayload`] if the structure of the payload is broken.
pub fn parse_lenient(payload: &[u8], rejected: &mut Rejections) -> Result<Json> {
    // A bad value such as `n/a` breaks the lenient syntax, but costs only itself in the standard one.
    parse_as(payload, &[Syntax::Lenient, Syntax::Standard], rejected)
}

fn parse_as(payload: &[u8], fallbacks: &[Syntax], rejected: &mut Rejections) -> Result<Json> {
    let payload = without_bom(payload);
    // The parser stops at a depth of 128, which also bounds the recursion below.
    let problem = match serde_json::from_slice(payload) {
        Ok(document) if depth(&document) <= DEPTH_MAX => {
            let again = repeats_a_key(payload, &document)
                .then(|| tolerant_json::parse(payload, Syntax::Standard, rejected));
            return Ok(again.flatten().unwrap_or(document));
        }
        Ok(_) => "it is nested too deeply".to_owned(),
        Err(error) => error.to_string(),
    };
    let document = fallbacks.iter().find_map(|syntax| tolerant_json::parse(payload, *syntax, rejected));
    document.ok_or_else(|| bad_payload(format_args!("not JSON: {problem}")))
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
pub fn flat_fields(object: &str) -> Option<Vec<Field<'_>>> {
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
        fields.push((Cow::Borrowed(key), datum));
    }
    fields.sort_unstable_by(|(a, _), (b, _)| a.cmp(b));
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
            are_values &= key != MESSAGE_TIME && value.is_some();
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

/// Whether valid JSON has more members than the document that it gave. Each member has one colon outside the strings.
pub(super) fn repeats_a_key(payload: &[u8], document: &Json) -> bool {
    let members = member_count(document);
    // Most payloads have no colon in a string, and this count is vectorized.
    if payload.iter().map(|byte| usize::from(*byte == b':')).sum::<usize>() == members {
        return false;
    }
    let (mut colons, mut is_quoted, mut is_escaped) = (0, false, false);
    for &byte in payload {
        is_quoted ^= byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        colons += usize::from(byte == b':' && !is_quoted);
    }
    colons > members
}

fn member_count(value: &Json) -> usize {
    match value {
        Json::Array(items) => items.iter().map(member_count).sum(),
        Json::Object(members) => members.len() + members.values().map(member_count).sum::<usize>(),
        _ => 0,
    }
}

/// One object of telemetry.
pub struct Entry<'a> {
    /// The time beside `"values"`. A member may hold the time instead.
    pub time: Option<&'a Json>,
    /// The values.
    pub members: &'a Map<String, Json>,
}

/// The entries of `{key: value, ..}`, `{"ts": ms, "values": {..}}` or an array of those. Anything else is rejected.
pub fn entries<'a>(document: &'a Json, rejected: &mut Rejections) -> impl Iterator<Item = Entry<'a>> {
    let all = document.as_array().map_or(std::slice::from_ref(document), Vec::as_slice);
    if let Err(reason) = check_size("rows", all.len(), MESSAGE_ROWS_MAX) {
        let rest = serde_json::to_vec(all.get(MESSAGE_ROWS_MAX..).unwrap_or_default());
        rejected.payload(&rest.unwrap_or_default(), reason);
    }
    all.iter().take(MESSAGE_ROWS_MAX).filter_map(|value| entry(value, rejected))
}

fn entry<'a>(value: &'a Json, rejected: &mut Rejections) -> Option<Entry<'a>> {
    let members = object(value, rejected)?;
    let (Some(time), Some(Json::Object(values))) = (members.get(MESSAGE_TIME), members.get(VALUES)) else {
        return Some(Entry { time: None, members });
    };
    let is_stray = |(key, _): &(&String, &Json)| ![MESSAGE_TIME, VALUES, METADATA].contains(&key.as_str());
    for (key, datum) in fields(members.iter().filter(is_stray)) {
        let reason = bad_payload("the key is outside \"values\"").hint("move it into \"values\"");
        rejected.push("", RejectedValue::of_datum(&key, &datum, reason));
    }
    Some(Entry { time: Some(time), members: values })
}

/// The [`entries`] as rows.
pub fn telemetry<'a>(document: &'a Json, rejected: &mut Rejections) -> Vec<Point<'a>> {
    let point = |Entry { time, members }: Entry<'a>| Point {
        time: time.and_then(Datum::of_json),
        default_ns: None,
        may_store_ts: true,
        fields: fields(members).collect(),
    };
    entries(document, rejected).map(point).collect()
}

/// The members of `value`. It is rejected if it is neither an object nor null.
pub fn object<'a>(value: &'a Json, rejected: &mut Rejections) -> Option<&'a Map<String, Json>> {
    if !value.is_object() && !value.is_null() {
        rejected.payload(value.to_string().as_bytes(), not_an_object());
    }
    value.as_object()
}

pub(super) fn not_an_object() -> Error {
    bad_payload("expected a JSON object")
}

/// The members that are not null.
pub fn fields<'a>(
    members: impl IntoIterator<Item = (&'a String, &'a Json)>,
) -> impl Iterator<Item = Field<'a>> {
    members.into_iter().filter_map(|(key, value)| Some((key.as_str().into(), Datum::of_json(value)?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flat_fields_are_those_of_the_parser() {
        for text in [r#"{"b":-1.50,"a":true}"#, "{ \"é:,}\" :\t\"x,}: \" ,\n\"\": false , \"n\" : 0 } "] {
            let flat = flat_fields(flat_object(text.as_bytes()).unwrap());
            let document = parse(text.as_bytes(), &mut Rejections::default()).unwrap();
            let parsed = Vec::from_iter(fields(document.as_object().unwrap()));
            assert_eq!(format!("{:?}", flat.unwrap()), format!("{parsed:?}"));
        }
        assert!(flat_fields(r#"{"a":1,"b":2,"a":3}"#).is_none() && flat_fields(r#"{"a":1E2}"#).is_none());
    }

    #[test]
    fn only_flat_untimed_objects_skip_the_parser() {
        for flat in [r#"{"b": 1.50, "a": "é", "c": true}"#, r#"{"values":-1e400} "#] {
            assert_eq!(flat_object(flat.as_bytes()), Some(flat));
            assert!(flat.parse::<Json>().is_ok());
        }
        let others =
            ["{}", r#"{"a":null}"#, r#"{"a":1,"ts":2}"#, r#"{"t\u0073":2}"#, r#"{"a":[1]}"#, r#"[{"a":1}]"#];
        let invalid = [r#"{"a":1}x"#, r#"{"a":01}"#, r#"{"a":1,}"#, r#"{"a":1"#, "{\"a\":\"\n\"}", ""];
        for other in others.into_iter().chain(invalid) {
            assert_eq!(flat_object(other.as_bytes()), None, "{other}");
        }
    }
}
