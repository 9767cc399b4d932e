//! Applies a submitted form to an integration or a source. The executor validates the result.

use std::collections::BTreeSet;
use std::fmt::Display;

use gateway_http::Params;
use model::cold::ColdCollect as _;
use model::integration::Direction;
use model::{Code, Error, Result};
use serde_json::{Map, Value, json};

use super::field::{Field, INTO, Kind, MASK, Sink, Texts, multiline, single_line, text_of};
use super::source::{ALERTS, FILTERS, SOURCE, Source, TOPICS};

type Object = Map<String, Value>;

/// The most rows in a list. PostgreSQL allows this many columns.
const ROWS_MAX: usize = 1_600;

/// Returns `shown`, the integration that the form was rendered from, with the user's changes.
pub(in super::super) fn apply(sink: &Sink, shown: &Value, form: &Params) -> Result<Value> {
    let before = sink.texts(shown);
    let submitted = |name: &String| (name.clone(), multiline(form.get(name).unwrap_or_default()));
    let after: Texts = before.keys().map(submitted).cold_collect();
    let mut configuration = sink.settings(shown);
    if sink.direction == Direction::Sink {
        apply_source(&mut configuration, &Source::of(shown), form)?;
    }
    for field in sink.fields() {
        let (name, path) = (field.name(), field.path());
        let text = after.get(&name).map_or("", String::as_str);
        if !field.applies(&after) {
            // The user has made a choice that hides the field, such as another kind of credentials.
            if field.applies(&before) {
                remove(&mut configuration, &path);
            }
        } else if let Kind::Pairs(_) = field.kind {
            apply_pairs(&mut configuration, field, sink, shown, form)?;
        } else if let Kind::Templates(_) = field.kind {
            insert(&mut configuration, &path, templates(field, sink, shown, form)?);
        } else if text.trim().is_empty() && field.needs_value(shown) {
            return Err(invalid(&name, "is required").hint(format!("fill in {}", field.label)));
        } else if before.get(&name) != after.get(&name) {
            match parse(field, text)? {
                Some(value) => insert(&mut configuration, &path, value),
                None => remove(&mut configuration, &path),
            }
        }
    }
    let mut entity = shown.as_object().cloned().unwrap_or_default();
    if sink.direction == Direction::Source {
        entity.insert(INTO.into(), configuration.remove(INTO).unwrap_or_default());
    }
    entity.insert("configuration".into(), configuration.into());
    let name = form.required("name")?;
    if shown.get("name").and_then(Value::as_str) != Some(name) {
        entity.insert("name".into(), name.trim().into());
    }
    if shown.get("id").is_none() {
        entity.insert("enabled".into(), form.flag("enabled")?.into());
    }
    Ok(entity.into())
}

/// `None` removes the key.
fn parse(field: &Field, text: &str) -> Result<Option<Value>> {
    let text = if matches!(field.kind, Kind::Password | Kind::TextArea) { text } else { text.trim() };
    Ok(Some(match field.kind {
        Kind::Flag => (!text.is_empty()).into(),
        _ if text.is_empty() => return Ok(None),
        Kind::Integer => text.parse::<u32>().map(Value::from).map_err(|_| {
            invalid(&field.name(), format_args!("must be an integer from 0 to {}", u32::MAX))
                .hint(format!("correct {}, or leave it empty for the default", field.label))
        })?,
        Kind::Choice(_) => text.parse::<u32>().map_or_else(|_| text.into(), Value::from),
        Kind::Text
        | Kind::LongText
        | Kind::Password
        | Kind::TextArea
        | Kind::Pairs(_)
        | Kind::Templates(_) => text.into(),
        Kind::Lines => text.lines().map(str::trim).filter(|line| !line.is_empty()).collect(),
    }))
}

fn apply_source(configuration: &mut Object, shown: &Source<'_>, form: &Params) -> Result<()> {
    if form.get(SOURCE) == Some(ALERTS) {
        configuration.remove(shown.key());
        configuration.insert(ALERTS.into(), true.into());
        return Ok(());
    }
    let (key, noun) = if form.get(SOURCE) == Some(FILTERS) { (FILTERS, "filter") } else { (TOPICS, "topic") };
    let stored: Vec<_> = shown.names.iter().map(|name| (single_line(name), *name)).collect();
    let texts = column(form, key)?.into_iter().filter(|text| !text.is_empty());
    let exact =
        |text: &str| Value::from(stored.iter().find(|(line, _)| line == text).map_or(text, |(_, name)| name));
    let names: Vec<_> = texts.map(exact).collect();
    if names.is_empty() {
        return Err(invalid(key, "is empty").hint(format!("enter at least one {noun}")));
    }
    configuration.remove(shown.key());
    configuration.insert(key.into(), names.into());
    Ok(())
}

fn apply_pairs(
    configuration: &mut Object,
    list: &Field,
    sink: &Sink,
    shown: &Value,
    form: &Params,
) -> Result<()> {
    let (key, stored) = (list.name(), sink.pairs(list, shown));
    let lines: Vec<_> = stored.iter().map(|(name, _)| single_line(name)).collect();
    let path = |name| list.path().into_iter().chain([name]).collect::<Vec<&str>>();
    let (names, values) = (column(form, &format!("{key}:name"))?, column(form, &format!("{key}:value"))?);
    let mut seen = BTreeSet::new();
    for (line, text) in names.into_iter().zip(values.into_iter().map(multiline)) {
        let old = lines.iter().position(|known| known == line).and_then(|index| stored.get(index));
        let name = old.map_or(line.trim(), |(name, _)| name);
        let refusal = match old {
            None if name.is_empty() && text.is_empty() => continue,
            None if name.is_empty() => Some(("has a value without a name", "name the row, or remove it")),
            None if sink.has_field(list, name) => Some(("has a field of its own", "use that field")),
            // The engine finds a stored secret by its name.
            None if text == MASK => Some(("has no stored secret for ***", "enter the value again")),
            _ => (!seen.insert(name)).then_some(("is listed twice", "remove one of the rows")),
        };
        if let Some((problem, hint)) = refusal {
            return Err(invalid(format!("{key}.{name:.255}").trim_end_matches('.'), problem).hint(hint));
        }
        if old.is_none_or(|(_, value)| multiline(&text_of(value)) != text) {
            insert(configuration, &path(name), text.into());
        }
    }
    for (name, _) in stored.iter().filter(|(name, _)| !seen.contains(name)) {
        remove(configuration, &path(name));
    }
    Ok(())
}

/// The rows of `list` in their order. The server refuses a name that is listed twice.
fn templates(list: &Field, sink: &Sink, shown: &Value, form: &Params) -> Result<Value> {
    let (key, stored) = (list.name(), sink.pairs(list, shown));
    let (names, texts) = (column(form, &format!("{key}:name"))?, column(form, &format!("{key}:value"))?);
    let mut items = Vec::new();
    for (line, text) in names.into_iter().zip(texts.into_iter().map(multiline)) {
        let old = stored.iter().find(|(name, _)| single_line(name) == line);
        let name = old.map_or(line.trim(), |(name, _)| name);
        let kept = old.map(|(_, template)| text_of(template)).filter(|template| multiline(template) == text);
        if !name.is_empty() {
            items.push(json!({"name": name, "template": kept.unwrap_or(text)}));
        } else if !text.is_empty() {
            return Err(invalid(&key, "has a value without a name").hint("name the row, or remove it"));
        }
    }
    Ok(items.into())
}

/// The values of all controls called `name`.
fn column<'a>(form: &'a Params, name: &str) -> Result<Vec<&'a str>> {
    let values: Vec<_> = form.pairs().filter(|(key, _)| *key == name).map(|(_, value)| value).collect();
    if values.len() > ROWS_MAX {
        return Err(invalid(name, format_args!("has more than {ROWS_MAX} rows")).hint("remove some"));
    }
    Ok(values)
}

fn insert(object: &mut Object, path: &[&str], value: Value) {
    match path {
        [] => {}
        [key] => drop(object.insert((*key).to_owned(), value)),
        [key, rest @ ..] => {
            let mut inner = match object.remove(*key) {
                Some(Value::Object(inner)) => inner,
                _ => Object::new(),
            };
            insert(&mut inner, rest, value);
            object.insert((*key).to_owned(), inner.into());
        }
    }
}

/// Also removes the objects that this leaves empty.
fn remove(object: &mut Object, path: &[&str]) {
    let Some((key, rest)) = path.split_first() else { return };
    let is_gone = match object.get_mut(*key) {
        _ if rest.is_empty() => true,
        Some(Value::Object(inner)) if !inner.is_empty() => {
            remove(inner, rest);
            inner.is_empty()
        }
        _ => false,
    };
    if is_gone {
        object.remove(*key);
    }
}

/// Worded like the executor's errors. `problem` must not quote the value, which may be a secret.
fn invalid(key: &str, problem: impl Display) -> Error {
    let root = if key.starts_with(INTO) { "" } else { "configuration." };
    Error::with(Code::IntegrationConfig, format_args!("{root}{key} {problem}"))
}
