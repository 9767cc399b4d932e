//! Finds the `$[path]` placeholders that no message of an integration can fill.
//!
//! It reads every text of the configuration as a template, because the executor, which knows the keys, has no catalog.

use std::collections::{BTreeMap, BTreeSet};

use mnode::{Metadata, TopicInfo, TopicKind, TopicMeta};
use model::alert::{NOTIFICATION_OBJECTS, NOTIFICATION_VALUES};
use model::path::{self, Tree, WHOLE};
use model::template::{self, Piece};
use model::{DataType, secrets};
use query::ast::IntegrationSource;
use serde_json::Value;

use crate::definition::{CLIENT, Definition, Flow, Object};

/// The members of [`CLIENT`] that are sent as they are, or not at all.
const CONSTANTS: [&str; 3] = ["credentials", "kafkaHeaders", "otherProperties"];
const NOTES_MAX: usize = 20;

/// What is known of a payload before it arrives.
enum Shape {
    Scalar,
    Json,
    Row(BTreeMap<String, Self>),
}

impl Tree for Shape {
    fn child(&self, key: &str) -> Option<&Self> {
        if let Self::Row(columns) = self { columns.get(key) } else { None }
    }

    fn is_unknown(&self) -> bool {
        matches!(self, Self::Json)
    }
}

impl Shape {
    /// Takes each column's name, and whether it is JSON.
    fn of_columns<'a>(columns: impl Iterator<Item = (&'a str, bool)>) -> Self {
        let column = |(name, is_json): (&str, bool)| {
            (name.to_owned(), if is_json { Self::Json } else { Self::Scalar })
        };
        Self::Row(columns.map(column).collect())
    }

    fn of_notification() -> Self {
        let values = NOTIFICATION_VALUES.into_iter().map(|name| (name, false));
        Self::of_columns(values.chain(NOTIFICATION_OBJECTS.map(|name| (name, true))))
    }

    /// `None` if it has metadata events, or the rows of any table.
    fn of_topic(topic: &TopicInfo, metadata: &Metadata) -> Option<Self> {
        match &topic.kind {
            _ if topic.meta != TopicMeta::Without => None,
            TopicKind::Database => None,
            TopicKind::Stable(name) => {
                let stable = metadata.catalog().database(&topic.database_name).ok()?.stables.get(name)?;
                let columns = stable.schema.columns.iter();
                Some(Self::of_columns(columns.map(|it| (it.name.as_str(), it.data_type == DataType::Json))))
            }
            TopicKind::Query { .. } => {
                let columns: Vec<Value> = serde_json::from_str(topic.schema_json.as_deref()?).ok()?;
                Some(Self::of_columns(columns.iter().filter_map(|column| {
                    Some((
                        column.get("name")?.as_str()?,
                        *column.get("type")? == DataType::Json.described_name(),
                    ))
                })))
            }
        }
    }
}

/// A note for each path that the source's messages lack. It tells nothing about a topic that `user` may not read.
pub(crate) fn notes(definition: &Definition, metadata: &Metadata, user: &str) -> Vec<String> {
    match &definition.flow {
        Flow::Out(IntegrationSource::Alerts) => {
            let members = [NOTIFICATION_VALUES.as_slice(), &NOTIFICATION_OBJECTS].concat().join(", ");
            let problem = format!("which no notification has: its members are {members}");
            missing(&definition.configuration, &[Shape::of_notification()], &problem)
        }
        Flow::Out(IntegrationSource::Topics(names)) => {
            let privileges = metadata.privileges(user);
            let shape = |name: &String| {
                let topic = privileges.topic(name).ok().filter(|topic| privileges.may_subscribe(topic))?;
                Shape::of_topic(topic, metadata)
            };
            let Some(shapes) = names.iter().map(shape).collect::<Option<Vec<_>>>() else { return Vec::new() };
            let problem = format!(
                "which is no column of {:.255}: correct the path, or use a topic that selects it",
                names.join(" or ")
            );
            missing(&definition.configuration, &shapes, &problem)
        }
        Flow::Out(IntegrationSource::Mqtt(_)) | Flow::In(_) => Vec::new(),
    }
}

fn missing(configuration: &Object, shapes: &[Shape], problem: &str) -> Vec<String> {
    // A note must not quote a password that looks like a template.
    let mut masked = configuration.clone();
    secrets::mask(&mut masked);
    let mut uses = BTreeSet::new();
    for (key, value) in masked.get(CLIENT).and_then(Value::as_object).into_iter().flatten() {
        if !CONSTANTS.contains(&key.as_str()) {
            add_paths(key, value, &mut uses);
        }
    }
    uses.into_iter()
        .filter(|(_, path)| path != WHOLE && shapes.iter().all(|shape| path::find(shape, path).is_none()))
        .take(NOTES_MAX)
        .map(|(key, path)| format!("configuration.{CLIENT}.{key} uses $[{path:.600}], {problem}"))
        .collect()
}

/// Adds each path in `value`, with the key of its text.
fn add_paths(key: &str, value: &Value, uses: &mut BTreeSet<(String, String)>) {
    match value {
        Value::Object(members) => {
            members.iter().for_each(|(name, member)| add_paths(&format!("{key}.{name}"), member, uses));
        }
        Value::Array(items) => items.iter().for_each(|item| add_paths(key, item, uses)),
        Value::String(text) => {
            for piece in template::parse(text).into_iter().flatten() {
                if let Piece::Field(path) = piece {
                    uses.insert((key.to_owned(), path));
                }
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn noted(client: &Value, shapes: &[Shape]) -> Vec<String> {
        missing(json!({CLIENT: client}).as_object().unwrap(), shapes, "..")
    }

    #[test]
    fn only_paths_that_no_message_has_are_noted() {
        let deep = format!("$[reading{}]", ".".repeat(60_000));
        let client = json!({"body": "$[*] $[text] $[reading.object.t] $[tags] $[room] $[text.0] $[room]", "deep": deep,
            "headers": {"X-Room": "$[tag.room]", "X-Token": "a$[b]"}, "credentials": {"username": "$[c]"}});
        let expected = [("body", "room"), ("body", "text.0"), ("headers.X-Room", "tag.room")];
        assert_eq!(
            noted(&client, &[Shape::of_notification()]),
            expected.map(|(key, path)| format!("configuration.clientConfiguration.{key} uses $[{path}], .."))
        );
    }

    #[test]
    fn one_topic_with_the_column_is_enough() {
        let shapes = ["a.b", r"pm2\.5"].map(|name| Shape::of_columns([(name, false)].into_iter()));
        let notes = noted(&json!({"key": r"$[a.b] $[a\.b] $[pm2\.5] $[a]"}), &shapes);
        assert_eq!(notes, ["configuration.clientConfiguration.key uses $[a], .."]);
    }
}
