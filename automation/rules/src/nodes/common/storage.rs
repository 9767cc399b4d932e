//! Typed calls that read and write an originator's table. Only a device has one.

use std::sync::Arc;

use model::rules::{Call, Device, EntityType, HistoryQuery, Message, Originator, Point, Reply, Scope};
use model::{Error, Result};
use serde_json::Value;

use super::data::failed;
use crate::Context;

pub(crate) fn require_device(originator: &Originator) -> Result<()> {
    if originator.entity == EntityType::Device {
        return Ok(());
    }
    Err(failed(format_args!("the originator is not a device: type={}", originator.entity.name())))
}

/// The database of a message. A generator has none, and its messages name one in the metadata `db`.
pub(crate) fn database(message: &Message) -> Result<&str> {
    let own = Some(message.originator.database.as_str()).filter(|name| !name.is_empty());
    own.or(message.metadata.get("db")).ok_or_else(|| {
        failed("the originator has no database")
            .hint("set the metadata db, or name a table as database.table")
    })
}

/// The [`database`] of a message as an originator.
pub(crate) fn tenant(message: &Message) -> Result<Originator> {
    let name = database(message)?.to_owned();
    Ok(Originator { entity: EntityType::Tenant, database: name.clone(), name, stable: String::new() })
}

pub(crate) async fn find_device(cx: &Context<'_>, database: &str, name: &str) -> Result<Option<Box<Device>>> {
    match cx.call(Call::Device { database: database.to_owned(), name: name.to_owned() }).await? {
        Reply::Device(device) => Ok(device),
        _ => Err(unexpected_reply()),
    }
}

pub(crate) async fn device(cx: &Context<'_>, originator: &Originator) -> Result<Option<Box<Device>>> {
    if originator.entity != EntityType::Device {
        return Ok(None);
    }
    find_device(cx, &originator.database, &originator.name).await
}

pub(crate) fn attribute(device: Option<&Device>, scope: Scope, key: &str) -> Result<Option<Value>> {
    let found = device.and_then(|device| device.attributes.iter().find(|tag| tag.0 == scope && tag.1 == key));
    found.map(|(_, _, json)| stored_value(json)).transpose()
}

pub(crate) async fn latest(
    cx: &Context<'_>,
    originator: &Arc<Originator>,
    keys: &[String],
) -> Result<Vec<Point>> {
    if keys.is_empty() || originator.entity != EntityType::Device {
        return Ok(Vec::new());
    }
    points(cx.call(Call::Latest { originator: Arc::clone(originator), keys: keys.to_vec() }).await?)
}

pub(crate) async fn history(
    cx: &Context<'_>,
    originator: &Arc<Originator>,
    query: HistoryQuery,
) -> Result<Vec<Point>> {
    if query.keys.is_empty() || originator.entity != EntityType::Device {
        return Ok(Vec::new());
    }
    points(cx.call(Call::History { originator: Arc::clone(originator), query }).await?)
}

pub(crate) async fn save_attribute(
    cx: &Context<'_>,
    originator: &Arc<Originator>,
    scope: Scope,
    key: &str,
    value: Value,
) -> Result<()> {
    let (originator, data) = (Arc::clone(originator), Value::from_iter([(key, value)]).to_string().into());
    cx.call(Call::SaveAttributes { originator, scope, data, is_only_changes: true }).await.map(drop)
}

/// Parses the JSON text of a column or a tag.
pub(crate) fn stored_value(json: &str) -> Result<Value> {
    json.parse().map_err(|_| Error::internal("a stored value is not JSON"))
}

/// `{"ts": .., "value": ..}`
pub(crate) fn timed_value(point: &Point) -> Result<Value> {
    Ok(Value::from_iter([("ts", point.ts_ms.into()), ("value", stored_value(&point.value)?)]))
}

pub(crate) fn unexpected_reply() -> Error {
    Error::internal("the reply does not match the rule node's call")
}

fn points(reply: Reply) -> Result<Vec<Point>> {
    match reply {
        Reply::Points(points) => Ok(points),
        _ => Err(unexpected_reply()),
    }
}
