//! The metadata events of a topic WITH META as messages about tables. Changes of a schema make no message.

use model::rules::{EntityType, Message, Originator};
use serde_json::{Map, Value, json};

use crate::item::Item;

/// Something that has happened to one table.
pub(super) struct Event {
    kind: &'static str,
    table: String,
    /// Only a creation names it.
    stable: String,
    data: Value,
}

impl Event {
    fn new(kind: &'static str, table: &str, data: Value) -> Self {
        Self { kind, table: table.to_owned(), stable: String::new(), data }
    }

    /// `index` counts the events of `item`.
    pub(super) fn message(self, item: &Item, index: usize) -> Message {
        let database = item.database().to_owned();
        let originator =
            Originator { entity: EntityType::Device, database, name: self.table, stable: self.stable };
        super::message(item, index + 1, None, self.kind.into(), originator, &self.data.to_string())
    }
}

pub(super) fn parse(json: &str) -> Vec<Event> {
    // The server's events are valid JSON.
    let meta: Value = serde_json::from_str(json).unwrap_or_default();
    one_or_all(&meta, "metas").iter().flat_map(of_meta).collect()
}

fn of_meta(meta: &Value) -> Vec<Event> {
    match (text(meta, "type"), text(meta, "tableType")) {
        ("create", "child" | "normal") => one_or_all(meta, "createList").iter().map(created).collect(),
        ("alter", "child") => tags_changed(meta),
        ("drop", "") => {
            let names = list(meta, "tableNameList").iter().filter_map(Value::as_str);
            names.map(|name| Event::new("ENTITY_DELETED", name, json!({"name": name}))).collect()
        }
        ("delete", _) => rows_deleted(text(meta, "sql")).into_iter().collect(),
        _ => Vec::new(),
    }
}

fn created(table: &Value) -> Event {
    let (name, stable) = (text(table, "tableName"), text(table, "using"));
    let event = Event::new("ENTITY_CREATED", name, json!({"name": name, "type": stable}));
    Event { stable: stable.to_owned(), ..event }
}

fn tags_changed(meta: &Value) -> Vec<Event> {
    let (mut updated, mut deleted) = (Map::new(), Vec::new());
    for tag in one_or_all(meta, "tags") {
        match (tag.get("colName").and_then(Value::as_str), tag.get("colValue").and_then(Value::as_str)) {
            (Some(name), Some(value)) => drop(updated.insert(name.to_owned(), tag_value(value))),
            (Some(name), None) => deleted.push(name),
            (None, _) => {}
        }
    }
    let table = text(meta, "tableName");
    let updated = (!updated.is_empty()).then(|| Event::new("ATTRIBUTES_UPDATED", table, updated.into()));
    let deleted = (!deleted.is_empty())
        .then(|| Event::new("ATTRIBUTES_DELETED", table, json!({"attributes": deleted})));
    updated.into_iter().chain(deleted).collect()
}

/// An event has every value as text, with a string in double quotes.
fn tag_value(value: &str) -> Value {
    match value.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
        Some(string) => string.into(),
        None => match serde_json::from_str::<Value>(value) {
            // The event pads it with zeros.
            Ok(number) if number.is_f64() => number.as_f64().into(),
            parsed => parsed.unwrap_or_else(|_| value.into()),
        },
    }
}

/// Reads ``delete from `TABLE` where `ts` >= FIRST and `ts` <= LAST``.
fn rows_deleted(sql: &str) -> Option<Event> {
    let (table, condition) = sql.strip_prefix("delete from `")?.split_once("` where `")?;
    let (rest, last) = condition.rsplit_once("` <= ")?;
    let first = rest.split_once("` >= ")?.1.split(' ').next()?;
    let data = json!({"endTs": last.parse::<i64>().ok()?, "startTs": first.parse::<i64>().ok()?});
    Some(Event::new("TIMESERIES_DELETED", table, data))
}

fn text<'a>(object: &'a Value, key: &str) -> &'a str {
    object.get(key).and_then(Value::as_str).unwrap_or_default()
}

fn list<'a>(object: &'a Value, key: &str) -> &'a [Value] {
    object.get(key).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

/// An event has either a list of several things, or the members of one.
fn one_or_all<'a>(object: &'a Value, key: &str) -> &'a [Value] {
    Some(list(object, key)).filter(|all| !all.is_empty()).unwrap_or(std::slice::from_ref(object))
}
