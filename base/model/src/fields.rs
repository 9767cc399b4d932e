//! Typed access to the members of a JSON object.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::ops::RangeInclusive;

use serde_json::{Map, Value};

use crate::error::{Code, Error, Result};

/// The members of an object that have not been read yet. A null member counts as absent.
///
/// Errors name the JSON path and never quote a value.
pub struct Fields {
    code: Code,
    path: String,
    members: Map<String, Value>,
    warnings: Vec<String>,
}

impl Fields {
    /// Parses the object at `path`. Errors get `code`.
    pub fn parse(code: Code, path: &str, json: &str) -> Result<Self> {
        match serde_json::from_str(json) {
            Ok(Value::Object(members)) => Ok(Self::new(code, path.to_owned(), members)),
            _ => Err(Error::with(code, format_args!("{path} must be a JSON object"))),
        }
    }

    /// The object at `path`. Errors get `code`.
    pub fn new(code: Code, path: String, mut members: Map<String, Value>) -> Self {
        members.retain(|_, value| !value.is_null());
        Self { code, path, members, warnings: Vec::new() }
    }

    /// Whether all members have been read.
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Whether a member is present and has not been read yet.
    pub fn has(&self, key: &str) -> bool {
        self.members.contains_key(key)
    }

    /// The error for a member. `problem` continues a sentence that starts with the member's path.
    pub fn invalid(&self, key: &str, problem: impl Display) -> Error {
        Error::with(self.code, format_args!("{}.{key} {problem}", self.path))
    }

    /// Adds a warning, worded like [`Self::invalid`].
    pub fn warn(&mut self, key: &str, problem: impl Display) {
        self.warnings.push(format!("{}.{key} {problem}", self.path));
    }

    /// Reads a nested object, which is empty if it is absent.
    pub fn object<T>(&mut self, key: &str, read: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        let members = match self.members.remove(key) {
            None => Map::new(),
            Some(Value::Object(members)) => members,
            Some(_) => return Err(self.invalid(key, "must be an object")),
        };
        let mut nested = Self::new(self.code, format!("{}.{key}", self.path), members);
        let value = read(&mut nested)?;
        self.warnings.extend(nested.finish());
        Ok(value)
    }

    /// Reads each object of an array, which is empty if it is absent.
    pub fn objects(&mut self, key: &str, mut read: impl FnMut(&mut Self) -> Result<()>) -> Result<()> {
        let items = self.take(key, "an array of objects", |value| value.as_array().cloned())?;
        for (index, item) in items.into_iter().flatten().enumerate() {
            let key = format!("{key}[{index}]");
            self.members.insert(key.clone(), item);
            self.object(&key, &mut read)?;
        }
        Ok(())
    }

    /// An empty string counts as absent, because forms send it for a field that was left blank.
    pub fn text(&mut self, key: &str) -> Result<Option<String>> {
        let text = self.take(key, "a string", |value| value.as_str().map(str::to_owned))?;
        Ok(text.filter(|text| !text.is_empty()))
    }

    /// Reads a string, or a number as its JSON text.
    pub fn scalar_text(&mut self, key: &str) -> Result<Option<String>> {
        let text = |value: &Value| {
            value.as_str().map(str::to_owned).or_else(|| Some(value.as_number()?.to_string()))
        };
        self.take(key, "a string or a number", text)
    }

    /// Reads a string that is not empty.
    pub fn required_text(&mut self, key: &str) -> Result<String> {
        self.text(key)?.ok_or_else(|| self.invalid(key, "is required"))
    }

    /// Reads `true` or `false`.
    pub fn boolean(&mut self, key: &str) -> Result<Option<bool>> {
        self.take(key, "true or false", Value::as_bool)
    }

    /// Also takes `5.0` and `"5"`, as other programs write them.
    pub fn integer(&mut self, key: &str, range: RangeInclusive<u32>) -> Result<Option<u32>> {
        let expected = format!("an integer from {} to {}", range.start(), range.end());
        self.take(key, &expected, |value| {
            let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            text.strip_suffix(".0").unwrap_or(&text).parse().ok().filter(|n| range.contains(n))
        })
    }

    /// Reads a finite number, or a string that spells one.
    pub fn number(&mut self, key: &str) -> Result<Option<f64>> {
        self.take(key, "a number", |value| {
            value.as_f64().or_else(|| value.as_str()?.trim().parse().ok()).filter(|number| number.is_finite())
        })
    }

    /// Reads an array of strings.
    pub fn texts(&mut self, key: &str) -> Result<Option<Vec<String>>> {
        self.take(key, "an array of strings", |value| {
            value.as_array()?.iter().map(|text| text.as_str().map(str::to_owned)).collect()
        })
    }

    /// Reads a member of any type.
    pub fn value(&mut self, key: &str) -> Option<Value> {
        self.members.remove(key)
    }

    /// Accepts members that have no effect, without a warning.
    pub fn ignore(&mut self, keys: &[&str]) {
        self.members.retain(|key, _| !keys.contains(&key.as_str()));
    }

    /// Reads one of several names, ignoring case.
    pub fn choice<T: Clone>(&mut self, key: &str, choices: &[(&str, T)]) -> Result<Option<T>> {
        let names: Vec<_> = choices.iter().map(|(name, _)| *name).collect();
        self.take(key, &format!("one of {}", names.join(", ")), |value| {
            let text = value.as_str()?;
            choices.iter().find(|(name, _)| name.eq_ignore_ascii_case(text)).map(|(_, choice)| choice.clone())
        })
    }

    /// Reads all members as a map of strings. Numbers and booleans become their JSON text.
    pub fn remaining_texts(&mut self) -> Result<BTreeMap<String, String>> {
        let members = std::mem::take(&mut self.members).into_iter();
        let texts = members.map(|(key, value)| match value {
            Value::String(text) => Ok((key, text)),
            Value::Number(_) | Value::Bool(_) => Ok((key, value.to_string())),
            _ => Err(self.invalid(&key, "must be a string")),
        });
        texts.collect()
    }

    /// The warnings, including one for each member that was not read.
    pub fn finish(mut self) -> Vec<String> {
        for (key, _) in std::mem::take(&mut self.members) {
            self.warn(&key, "is an unknown key and has no effect");
        }
        self.warnings
    }

    fn take<T>(
        &mut self,
        key: &str,
        expected: &str,
        read: impl FnOnce(&Value) -> Option<T>,
    ) -> Result<Option<T>> {
        let Some(value) = self.members.remove(key) else { return Ok(None) };
        read(&value).map(Some).ok_or_else(|| self.invalid(key, format_args!("must be {expected}")))
    }
}
