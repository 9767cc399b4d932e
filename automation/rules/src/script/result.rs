//! Converts what a script returns.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::Error;
use model::rules::{MESSAGE_TYPE_BYTES_MAX, Message, Metadata};
use rquickjs::Value;
use serde::{Deserialize, Serialize};

use super::json::{Parser, Writer, has_long_digit_run, member};
use super::program::{Input, failed};

/// The most messages or relations that one call may return.
const ITEMS_MAX: u32 = 10_000;

/// A type that a node expects from its script.
pub(crate) trait ScriptResult: Sized {
    const SHAPE: Shape;

    /// Takes it out of what [`Shape::read`] has made.
    fn of(returned: Returned) -> Option<Self>;

    fn read<'js>(value: Value<'js>, reader: &mut Reader<'_, 'js>) -> Result<Self, Unreadable>;
}

/// Names a [`ScriptResult`] for the script process.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) enum Shape {
    Boolean,
    Text,
    Json,
    Relations,
    Change,
    Changes,
}

/// A [`ScriptResult`] on its way from the script process.
#[derive(Serialize, Deserialize)]
pub(crate) enum Returned {
    /// The script was only compiled.
    Nothing,
    Boolean(bool),
    /// Also JSON, which postcard cannot decode as a value.
    Text(String),
    Relations(Relations),
    Change(Change),
    Changes(Vec<Change>),
}

/// Why a call has no result.
#[derive(Serialize, Deserialize)]
pub(super) enum Failure {
    /// The script exceeded the time, memory or stack limit, or has crashed its process.
    Fault(Error),
    /// It threw an exception, or its arguments or its result are not valid.
    Exception(Error),
}

pub(super) type Answer = Result<Returned, Failure>;

impl Shape {
    /// Whether numbers of the message can be in the result.
    pub(super) const fn has_numbers(self) -> bool {
        !matches!(self, Self::Boolean | Self::Relations)
    }

    pub(super) fn read<'js>(
        self,
        value: Value<'js>,
        reader: &mut Reader<'_, 'js>,
    ) -> Result<Returned, Unreadable> {
        Ok(match self {
            Self::Boolean => Returned::Boolean(bool::read(value, reader)?),
            Self::Text => Returned::Text(String::read(value, reader)?),
            Self::Json => Returned::Text(serde_json::Value::read(value, reader)?.to_string()),
            Self::Relations => Returned::Relations(Relations::read(value, reader)?),
            Self::Change => Returned::Change(Change::read(value, reader)?),
            Self::Changes => Returned::Changes(Vec::<Change>::read(value, reader)?),
        })
    }
}

pub(super) fn convert<T: ScriptResult>(returned: Returned) -> Result<T, Error> {
    T::of(returned)
        .ok_or_else(|| Error::internal("a script process returned another type than was asked for"))
}

/// Why a result cannot be converted.
pub(crate) enum Unreadable {
    /// It has the wrong type or size.
    Invalid(Error),
    /// The script threw an exception or exceeded a limit.
    Engine(rquickjs::Error),
}

impl From<rquickjs::Error> for Unreadable {
    fn from(error: rquickjs::Error) -> Self {
        Self::Engine(error)
    }
}

/// Copies text out of the engine, up to the size limit of one result.
pub(crate) struct Reader<'a, 'js> {
    parser: Parser<'a, 'js>,
    writer: Writer<'js>,
    input: &'a Input<'a>,
    chars_max: u32,
    chars: usize,
}

impl<'a, 'js> Reader<'a, 'js> {
    pub(super) const fn new(
        parser: Parser<'a, 'js>,
        writer: Writer<'js>,
        input: &'a Input<'a>,
        chars_max: u32,
    ) -> Self {
        Self { parser, writer, input, chars_max, chars: 0 }
    }

    fn text(&mut self, string: &rquickjs::String<'js>) -> Result<String, Unreadable> {
        self.count(string.to_string()?)
    }

    fn count(&mut self, text: String) -> Result<String, Unreadable> {
        self.chars += text.chars().count();
        if self.chars > self.chars_max as usize {
            let error = failed(format_args!("the result is longer than {} characters", self.chars_max));
            return Err(Unreadable::Invalid(
                error.hint("return less, or raise executor.script.max_result_chars"),
            ));
        }
        Ok(text)
    }

    /// `None` for a value that JSON cannot express, such as `undefined`.
    fn json(&mut self, value: &Value<'js>) -> Result<Option<String>, Unreadable> {
        let Some(json) = self.writer.write(value)? else { return Ok(None) };
        let json = json.to_string()?;
        match self.parser.rewriter(&json)? {
            Some(writer) => writer.write(value)?.map(|json| self.text(&json)).transpose(),
            None => self.count(json).map(Some),
        }
    }

    /// Reads each element of an array, or else the value itself.
    fn items<T>(
        &mut self,
        value: Value<'js>,
        read: impl Fn(Value<'js>, &mut Self) -> Result<T, Unreadable>,
    ) -> Result<Vec<T>, Unreadable> {
        let Some(array) = value.as_object().filter(|_| value.is_array()) else {
            return Ok(vec![read(value, self)?]);
        };
        // `Array::len` panics above `i32::MAX`.
        let len: f64 = array.get("length")?;
        if len > f64::from(ITEMS_MAX) {
            return Err(Unreadable::Invalid(failed(format_args!(
                "the result has more than {ITEMS_MAX} elements"
            ))));
        }
        (0..)
            .take_while(|index: &u32| f64::from(*index) < len)
            .map(|index| read(array.get(index)?, self))
            .collect()
    }

    /// Whether `json` is the input's data, spelled as JavaScript spells it. The original text is then kept, because
    /// it may be a stored row, have digits that JavaScript rounds, or not be JSON.
    fn is_input(&self, json: &str) -> Result<bool, Unreadable> {
        let Input { data, is_stored, .. } = *self.input;
        if json == data {
            return Ok(true);
        }
        if !(is_stored || json.starts_with('"') || has_long_digit_run(data)) {
            return Ok(false);
        }
        let (value, writer) = self.parser.parse(data)?;
        let respelled = writer.write(&value)?;
        Ok(respelled.map(|text| text.to_string()).transpose()?.is_some_and(|text| text == json))
    }
}

fn wrong_type(value: &Value<'_>, expected: &str) -> Unreadable {
    let found = match value.type_name() {
        "int" | "float" | "big_int" => "number",
        "bool" => "boolean",
        "constructor" => "function",
        other => other,
    };
    Unreadable::Invalid(failed(format_args!("wrong result type: {found}; expected {expected}")))
}

fn is_map(value: &Value<'_>) -> bool {
    value.is_object() && !value.is_array() && !value.is_function() && !value.is_promise()
}

fn parse<T: serde::de::DeserializeOwned>(json: &str) -> Result<T, Unreadable> {
    serde_json::from_str(json)
        .map_err(|error| Unreadable::Invalid(failed(format_args!("invalid result: {error}"))))
}

impl ScriptResult for bool {
    const SHAPE: Shape = Shape::Boolean;

    fn of(returned: Returned) -> Option<Self> {
        if let Returned::Boolean(result) = returned { Some(result) } else { None }
    }

    fn read<'js>(value: Value<'js>, _: &mut Reader<'_, 'js>) -> Result<Self, Unreadable> {
        value.as_bool().ok_or_else(|| wrong_type(&value, "a boolean"))
    }
}

/// A string as it is, and any other value as JSON.
impl ScriptResult for String {
    const SHAPE: Shape = Shape::Text;

    fn of(returned: Returned) -> Option<Self> {
        if let Returned::Text(result) = returned { Some(result) } else { None }
    }

    fn read<'js>(value: Value<'js>, reader: &mut Reader<'_, 'js>) -> Result<Self, Unreadable> {
        match value.as_string() {
            Some(string) => reader.text(string),
            None => reader.json(&value)?.ok_or_else(|| wrong_type(&value, "a string")),
        }
    }
}

impl ScriptResult for serde_json::Value {
    const SHAPE: Shape = Shape::Json;

    fn of(returned: Returned) -> Option<Self> {
        serde_json::from_str(&String::of(returned)?).ok()
    }

    fn read<'js>(value: Value<'js>, reader: &mut Reader<'_, 'js>) -> Result<Self, Unreadable> {
        parse(&reader.json(&value)?.ok_or_else(|| wrong_type(&value, "a JSON value"))?)
    }
}

/// The relations that a switch has chosen, each once and sorted.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Relations(pub(crate) Vec<String>);

impl ScriptResult for Relations {
    const SHAPE: Shape = Shape::Relations;

    fn of(returned: Returned) -> Option<Self> {
        if let Returned::Relations(result) = returned { Some(result) } else { None }
    }

    fn read<'js>(value: Value<'js>, reader: &mut Reader<'_, 'js>) -> Result<Self, Unreadable> {
        let mut names = reader.items(value, |item, reader| {
            reader.text(item.as_string().ok_or_else(|| wrong_type(&item, "a string or an array of strings"))?)
        })?;
        names.sort_unstable();
        names.dedup();
        Ok(Self(names))
    }
}

/// The parts of a message that a script has replaced.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Change {
    data: Option<String>,
    metadata: Option<Metadata>,
    kind: Option<Arc<str>>,
}

impl Change {
    /// `message` with those parts replaced.
    pub(crate) fn apply(self, message: Message) -> Message {
        let mut message = match self.data {
            Some(data) => message.with_data(data),
            None => message,
        };
        message.metadata = self.metadata.unwrap_or(message.metadata);
        message.kind = self.kind.unwrap_or(message.kind);
        message
    }
}

impl ScriptResult for Change {
    const SHAPE: Shape = Shape::Change;

    fn of(returned: Returned) -> Option<Self> {
        if let Returned::Change(result) = returned { Some(result) } else { None }
    }

    fn read<'js>(value: Value<'js>, reader: &mut Reader<'_, 'js>) -> Result<Self, Unreadable> {
        let object = value.as_object().filter(|_| is_map(&value));
        let object = object.ok_or_else(|| wrong_type(&value, "an object with msg, metadata and msgType"))?;
        let data = match reader.json(&member(object, "msg")?)? {
            Some(json) if !reader.is_input(&json)? => Some(json),
            _ => None,
        };
        let metadata = read_metadata(&member(object, "metadata")?, reader)?;
        Ok(Self { data, metadata, kind: read_kind(&member(object, "msgType")?, reader)? })
    }
}

impl ScriptResult for Vec<Change> {
    const SHAPE: Shape = Shape::Changes;

    fn of(returned: Returned) -> Option<Self> {
        if let Returned::Changes(result) = returned { Some(result) } else { None }
    }

    fn read<'js>(value: Value<'js>, reader: &mut Reader<'_, 'js>) -> Result<Self, Unreadable> {
        let changes = reader.items(value, Change::read)?;
        if changes.is_empty() {
            return Err(Unreadable::Invalid(failed(
                "wrong result type: empty array; expected at least one message",
            )));
        }
        Ok(changes)
    }
}

fn read_metadata<'js>(
    value: &Value<'js>,
    reader: &mut Reader<'_, 'js>,
) -> Result<Option<Metadata>, Unreadable> {
    if value.is_undefined() || value.is_null() {
        return Ok(None);
    }
    if !is_map(value) {
        return Err(wrong_type(value, "an object as metadata"));
    }
    let pairs: BTreeMap<String, serde_json::Value> = parse(&reader.json(value)?.unwrap_or_default())?;
    Ok(Some(metadata_of(pairs)))
}

/// Values become strings, and nulls are dropped.
pub(super) fn metadata_of(pairs: impl IntoIterator<Item = (String, serde_json::Value)>) -> Metadata {
    let texts = pairs.into_iter().filter_map(|(key, value)| match value {
        serde_json::Value::Null => None,
        serde_json::Value::String(text) => Some((key, text)),
        // A time that TBEL has computed as a double must still be read as `ts`.
        serde_json::Value::Number(number) => {
            Some((key, number.to_string().trim_end_matches(".0").to_owned()))
        }
        other => Some((key, other.to_string())),
    });
    texts.collect()
}

fn read_kind<'js>(value: &Value<'js>, reader: &mut Reader<'_, 'js>) -> Result<Option<Arc<str>>, Unreadable> {
    if value.is_undefined() || value.is_null() {
        return Ok(None);
    }
    let kind = reader.text(value.as_string().ok_or_else(|| wrong_type(value, "a string as msgType"))?)?;
    if kind.len() > MESSAGE_TYPE_BYTES_MAX {
        let problem = format_args!("msgType is longer than {MESSAGE_TYPE_BYTES_MAX} bytes");
        return Err(Unreadable::Invalid(failed(problem)));
    }
    Ok((!kind.is_empty() && kind != *reader.input.kind).then(|| kind.into()))
}
