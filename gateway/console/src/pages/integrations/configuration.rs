//! A saved configuration, with the labels of the form.

use maud::{Html, html};
use model::cold::ColdSort as _;
use serde_json::Value;

use super::form::{Source, named_template, text_of};
use super::status::shorten;
use super::stored::Stored;
use crate::ui;

const VALUE_CHARS_MAX: usize = 300;

pub(super) fn render(stored: &Stored) -> Html {
    let configuration = Value::from(stored.form().settings(&stored.entity));
    let mut settings = Vec::new();
    push_leaves(&[], &configuration, &mut settings);
    settings.retain(|(path, _)| !matches!(path.as_slice(), [key] if Source::KEYS.contains(key)));
    let fields: Vec<_> = stored.form().fields().map(|field| (field.path(), field.label)).collect();
    // A key that has a field of its own can also lie inside a list, so an exact match comes first.
    let position = |path: &[&str]| {
        let exact = fields.iter().position(|(known, _)| known == path);
        exact.or_else(|| fields.iter().position(|(known, _)| path.starts_with(known)))
    };
    settings.cold_sort_by_key(|(path, _)| position(path).unwrap_or(usize::MAX));
    let rows = html! {
        @for (path, value) in &settings {
            @let field = position(path).and_then(|index| fields.get(index));
            tr {
                td { (field.map_or("Not in the form", |(_, label)| *label)) }
                td.mono.muted { (path.strip_prefix(&["clientConfiguration"]).unwrap_or(path).join(".")) }
                td.mono.integration-text { (shorten(&text_of(value), VALUE_CHARS_MAX)) }
            }
        }
    };
    html! {
        (ui::table("Configuration", &["Setting", "Key", "Value"], rows))
        p.muted { "All other settings have their defaults. Secrets are shown as ***." }
        details { summary { "JSON" } pre { (format!("{configuration:#}")) } }
    }
}

/// The JSON parser limits the depth of this recursion.
fn push_leaves<'a>(path: &[&'a str], value: &'a Value, leaves: &mut Vec<(Vec<&'a str>, &'a Value)>) {
    match value {
        Value::Null => {}
        Value::Object(members) => {
            for (key, member) in members {
                push_leaves(&[path, &[key.as_str()]].concat(), member, leaves);
            }
        }
        Value::Array(items) if path.first() == Some(&"into") => {
            for (name, template) in items.iter().filter_map(named_template) {
                leaves.push(([path, &[name]].concat(), template));
            }
        }
        leaf => leaves.push((path.to_vec(), leaf)),
    }
}
