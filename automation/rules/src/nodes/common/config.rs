//! Configuration keys that several nodes have.

use model::Result;
use model::fields::Fields;
use model::rules::Scope;
use serde_json::Value;

use crate::Template;

/// The names of the scopes of attributes.
pub(crate) const SCOPES: [(&str, Scope); 3] =
    [("CLIENT_SCOPE", Scope::Client), ("SHARED_SCOPE", Scope::Shared), ("SERVER_SCOPE", Scope::Server)];
const PARTS: [(&str, Part); 2] = [("DATA", Part::Data), ("METADATA", Part::Metadata)];
const NS_PER_UNIT: [(&str, i64); 7] = [
    ("NANOSECONDS", 1),
    ("MICROSECONDS", 1_000),
    ("MILLISECONDS", 1_000_000),
    ("SECONDS", 1_000_000_000),
    ("MINUTES", NS_PER_MINUTE),
    ("HOURS", 60 * NS_PER_MINUTE),
    ("DAYS", 1_440 * NS_PER_MINUTE),
];
const NS_PER_MINUTE: i64 = 60_000_000_000;

/// The part of a message that a node reads or changes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Part {
    Data,
    Metadata,
}

impl Part {
    /// Reads `key`, or `old_key` of an earlier version. That holds the name of a part, or a boolean in which true means
    /// `if_true`.
    pub(crate) fn read(config: &mut Fields, key: &str, old_key: &str, if_true: Self) -> Result<Option<Self>> {
        let if_false = if if_true == Self::Data { Self::Metadata } else { Self::Data };
        let old = match config.value(old_key).map(super::data::into_text).as_deref() {
            None => None,
            Some("true") => Some(if_true),
            Some("false") => Some(if_false),
            Some("DATA") => Some(Self::Data),
            Some("METADATA") => Some(Self::Metadata),
            Some(_) => return Err(config.invalid(old_key, "must be true or false")),
        };
        Ok(config.choice(key, &PARTS)?.or(old))
    }
}

pub(crate) fn scope_name(scope: Scope) -> &'static str {
    SCOPES.iter().find(|(_, known)| *known == scope).map_or("", |(name, _)| name)
}

/// Reads a boolean. Old exports spell it as a string.
pub(crate) fn flag(config: &mut Fields, key: &str, default: bool) -> Result<bool> {
    match config.value(key) {
        None => Ok(default),
        Some(Value::Bool(value)) => Ok(value),
        Some(Value::String(text)) if text == "true" || text == "false" => Ok(text == "true"),
        Some(_) => Err(config.invalid(key, "must be true or false")),
    }
}

/// Reads a string that has a default.
pub(crate) fn text_or(config: &mut Fields, key: &str, default: &str) -> Result<String> {
    Ok(config.text(key)?.unwrap_or_else(|| default.to_owned()))
}

/// Reads the number `key` and its unit `{key}TimeUnit`.
pub(crate) fn duration_ns(config: &mut Fields, key: &str, default_minutes: u32) -> Result<i64> {
    let count = config.integer(key, 0..=u32::MAX)?.unwrap_or(default_minutes);
    let unit_ns = config.choice(&format!("{key}TimeUnit"), &NS_PER_UNIT)?.unwrap_or(NS_PER_MINUTE);
    Ok(unit_ns.saturating_mul(count.into()))
}

/// Reads an array of templates, which is empty if it is absent.
pub(crate) fn templates(config: &mut Fields, key: &str) -> Result<Vec<Template>> {
    let texts = config.texts(key)?.unwrap_or_default();
    texts.iter().map(|text| Template::of_field(config, key, text)).collect()
}

/// Reads a template that must be present.
pub(crate) fn required_template(config: &mut Fields, key: &str) -> Result<Template> {
    Template::read(config, key)?.ok_or_else(|| config.invalid(key, "is required"))
}
