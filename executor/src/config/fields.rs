//! Typed access to the members of a JSON object.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::ops::RangeInclusive;

use model::{Code, Error, Result};
use serde_json::{Map, Value};

/// The members of an object that have not been read yet. A null member counts as absent.
///
/// Errors name the JSON path and never quote a value.
pub(crate) struct Fields {
    path: String,
    members: Map<String, Value>,
    warnings: Vec<String>,
}

impl Fields {
    /// Parses the object at `path`.
    pub(super) fn parse(path: &str, json: &str) -> Result<Self> {
        match serde_json::from_str(json) {
            Ok(Value::Object(members)) => Ok(Self::new(path.to_owned(), members)),
            _ => Err(Error::with(Code::IntegrationConfig, format_args!("{path} must be a JSON object"))),
        }
    }

    fn new(path: String, mut members: Map<String, Value>) -> Self {
        members.retain(|_, value| !value.is_null());
        Self { path, members, warnings: Vec::new() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Whether a member is present and has not been read yet.
    pub(crate) fn has(&self, key: &str) -> bool {
        self.members.contains_key(key)
    }

    /// The error for a member. `problem` continues a sentence that starts with the member's path.
    pub(crate) fn invalid(&self, key: &str, problem: impl Display) -> Error {
        Error::with(Code::IntegrationConfig, format_args!("{}.{key} {problem}", self.path))
    }

    /// Adds a warning, worded like [`Self::invalid`].
    pub(crate) fn warn(&mut self, key: &str, problem: impl Display) {
        self.warnings.push(format!("{}.{key} {problem}", self.path));
    }

    /// Reads a nested object, which is empty if it is absent.
    pub(crate) fn object<T>(&mut self, key: &str, read: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        let members = match self.members.remove(key) {
            None => Map::new(),
            Some(Value::Object(members)) => members,
            Some(_) => return Err(self.invalid(key, "must be an object")),
        };
        let mut nested = Self::new(format!("{}.{key}", self.path), members);
        let value = read(&mut nested)?;
        self.warnings.extend(nested.finish());
        Ok(value)
    }

    /// An empty string counts as absent, because forms send it for a field that was left blank.
    pub(crate) fn text(&mut self, key: &str) -> Result<Option<String>> {
        let text = self.take(key, "a string", |value| value.as_str().map(str::to_owned))?;
        Ok(text.filter(|text| !text.is_empty()))
    }

    /// Reads a string, or a number as its JSON text.
    pub(crate) fn scalar_text(&mut self, key: &str) -> Result<Option<String>> {
        let text = |value: &Value| {
            value.as_str().map(str::to_owned).or_else(|| Some(value.as_number()?.to_string()))
        };
        self.take(key, "a string or a number", text)
    }

    pub(crate) fn required_text(&mut self, key: &str) -> Result<String> {
        self.text(key)?.ok_or_else(|| self.invalid(key, "is required"))
    }

    pub(crate) fn boolean(&mut self, key: &str) -> Result<Option<bool>> {
        self.take(key, "true or false", Value::as_bool)
    }

    /// Also takes `5.0` and `"5"`, as other programs write them.
    pub(crate) fn integer(&mut self, key: &str, range: RangeInclusive<u32>) -> Result<Option<u32>> {
        let expected = format!("an integer from {} to {}", range.start(), range.end());
        self.take(key, &expected, |value| {
            let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            text.strip_suffix(".0").unwrap_or(&text).parse().ok().filter(|n| range.contains(n))
        })
    }

    /// Reads one of several names, ignoring case.
    pub(crate) fn choice<T: Clone>(&mut self, key: &str, choices: &[(&str, T)]) -> Result<Option<T>> {
        let names: Vec<_> = choices.iter().map(|(name, _)| *name).collect();
        self.take(key, &format!("one of {}", names.join(", ")), |value| {
            let text = value.as_str()?;
            choices.iter().find(|(name, _)| name.eq_ignore_ascii_case(text)).map(|(_, choice)| choice.clone())
        })
    }

    /// Reads all members as a map of strings. Numbers and booleans become their JSON text.
    pub(crate) fn remaining_texts(&mut self) -> Result<BTreeMap<String, String>> {
        let members = std::mem::take(&mut self.members).into_iter();
        let texts = members.map(|(key, value)| match value {
            Value::String(text) => Ok((key, text)),
            Value::Number(_) | Value::Bool(_) => Ok((key, value.to_string())),
            _ => Err(self.invalid(&key, "must be a string")),
        });
        texts.collect()
    }

    /// The warnings, including one for each member that was not read.
    pub(super) fn finish(mut self) -> Vec<String> {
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
