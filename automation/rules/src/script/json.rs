//! Passes JSON into and out of a script, without losing the digits of large integers.

use rquickjs::{Array, BigInt, Ctx, Function, Persistent, Value};

use super::numbers::{self, Found};

/// From here on, a JavaScript number does not identify one integer.
const INEXACT_MIN: f64 = 9_007_199_254_740_992.0;
/// ThingsBoard's JSON parser refuses longer numbers.
const NUMBER_CHARS_MAX: usize = 1_000;

/// What a script sees of the numbers in the data.
#[derive(Clone, Copy)]
pub(super) enum Numbers {
    /// JavaScript's numbers.
    Rounded,
    /// The same, but large integers get their digits back in the result.
    Restored,
    /// TBEL's ints, longs and doubles. Few scripts can tell a small whole double from an int.
    Typed { tells_types: bool },
}

/// Parses data for one script.
#[derive(Clone, Copy)]
pub(super) struct Parser<'a, 'js> {
    pub(super) ctx: &'a Ctx<'js>,
    pub(super) numbers: Numbers,
    /// The function of `integers.js`, or TBEL's `$fromMessage`.
    pub(super) support: &'a Persistent<Function<'static>>,
}

/// Writes values that may have come from the parsed data.
#[derive(Default)]
pub(super) struct Writer<'js> {
    replacer: Option<Function<'js>>,
}

impl<'js> Parser<'_, 'js> {
    /// The value of JSON data, and otherwise its text.
    pub(super) fn parse(self, data: &str) -> rquickjs::Result<(Value<'js>, Writer<'js>)> {
        let value = self.value_or_text(data)?;
        match self.numbers {
            Numbers::Restored if !value.is_string() && has_long_digit_run(data) => self.restored(value, data),
            Numbers::Typed { tells_types } if !value.is_string() => {
                let wanted = |text: &str| needs_type(text, tells_types);
                let value = numbers::visit(value, data, wanted, &mut |found| self.give_type(found))?;
                Ok((value, Writer::default()))
            }
            _ => Ok((value, Writer::default())),
        }
    }

    /// A writer for a value whose `json` may have null in place of an infinity or NaN. TBEL keeps those as text.
    pub(super) fn rewriter(self, json: &str) -> rquickjs::Result<Option<Writer<'js>>> {
        if !matches!(self.numbers, Numbers::Typed { .. }) || !json.contains("null") {
            return Ok(None);
        }
        Ok(Some(Writer { replacer: Some(self.ctx.globals().get("$spellNonFinite")?) }))
    }

    fn value_or_text(self, data: &str) -> rquickjs::Result<Value<'js>> {
        let text = || rquickjs::String::from_str(self.ctx.clone(), data).map(rquickjs::String::into_value);
        // The spare byte is for the terminator that rquickjs appends.
        let mut bytes = Vec::with_capacity(data.len() + 1);
        bytes.extend_from_slice(data.as_bytes());
        match self.ctx.json_parse(bytes) {
            Err(rquickjs::Error::InvalidString(_)) => text(),
            Err(rquickjs::Error::Exception) => {
                let thrown = self.ctx.catch();
                let name = thrown.as_object().and_then(|error| text_member(error, "name"));
                if name.as_deref() == Some("SyntaxError") { text() } else { Err(self.ctx.throw(thrown)) }
            }
            other => other,
        }
    }

    fn restored(self, value: Value<'js>, data: &str) -> rquickjs::Result<(Value<'js>, Writer<'js>)> {
        let (places, mut next) = (Array::new(self.ctx.clone())?, 0);
        let wanted = |text: &str| is_integer(text) && text.parse().is_ok_and(|x: f64| x.abs() >= INEXACT_MIN);
        let value = numbers::visit(value, data, wanted, &mut |found| {
            let first = next;
            next += 3;
            places.set(first, found.holder.clone())?;
            places.set(first + 1, found.key)?;
            places.set(first + 2, found.text)
        })?;
        if next == 0 {
            return Ok((value, Writer::default()));
        }
        let support = self.support.clone().restore(self.ctx)?;
        let replacer = support.call::<_, Function<'js>>((places,))?;
        Ok((value, Writer { replacer: Some(replacer) }))
    }

    fn give_type(self, found: Found<'_, 'js>) -> rquickjs::Result<()> {
        let typed: Value<'js> = match found.text.parse() {
            Ok(long) => BigInt::from_i64(self.ctx.clone(), long)?.into_value(),
            Err(_) => {
                let support = self.support.clone().restore(self.ctx)?;
                support.call((found.text,))?
            }
        };
        found.holder.set(found.key, typed)
    }
}

impl<'js> Writer<'js> {
    /// `None` for a value that JSON cannot express, such as `undefined`.
    pub(super) fn write(&self, value: &Value<'js>) -> rquickjs::Result<Option<rquickjs::String<'js>>> {
        let ctx = value.ctx();
        match &self.replacer {
            Some(replacer) => ctx.json_stringify_replacer(value.clone(), replacer.clone()),
            None => ctx.json_stringify(value.clone()),
        }
    }
}

/// A member of `object`. Its getter is the script's code.
pub(super) fn member<'js>(object: &rquickjs::Object<'js>, name: &str) -> rquickjs::Result<Value<'js>> {
    object.get(name)
}

/// A member of `object`, if it is a string.
pub(super) fn text_member(object: &rquickjs::Object<'_>, name: &str) -> Option<String> {
    member(object, name).ok()?.as_string()?.to_string().ok()
}

/// Whether `data` may have an integer that a JavaScript number does not hold.
pub(super) fn has_long_digit_run(data: &str) -> bool {
    const DIGITS: usize = 16;
    let (bytes, mut start) = (data.as_bytes(), 0);
    // Each window is read from its end, so most bytes are never looked at.
    while let Some(window) = bytes.get(start..start + DIGITS) {
        let Some(other) = window.iter().rposition(|byte| !byte.is_ascii_digit()) else { return true };
        start += other + 1;
    }
    false
}

fn is_integer(text: &str) -> bool {
    !text.bytes().any(|byte| matches!(byte, b'.' | b'e' | b'E'))
}

/// Whether TBEL would take the parsed number for one of another type.
fn needs_type(text: &str, tells_types: bool) -> bool {
    if is_integer(text) {
        return text.parse::<i32>().is_err() && text.len() <= NUMBER_CHARS_MAX;
    }
    text.parse().is_ok_and(|x: f64| x.fract() == 0.0 && (tells_types || x.abs() > f64::from(i32::MAX)))
}
