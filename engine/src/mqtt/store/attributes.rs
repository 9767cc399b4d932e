//! Device attributes, which are the tags of the device's child table.

use std::sync::Arc;

use mnode::MqttDevice;
use model::{Code, Error, Result, TableKind, Value};
use serde::Deserialize;
use serde_json::{Map, Value as Json};
use vnode::{CreateTable, CreateTableKind, TableChange, TableDdl};

use super::datum::Series;
use super::evolve::Destination;
use super::tables::is_child_of;
use super::{MqttStore, Store, bad_payload, json};

/// The device can read tags with this prefix, but not write them.
const SHARED: &str = "shared_";
/// The device can neither read nor write tags with this prefix.
const SERVER: &str = "ss_";

/// Comma-separated names. A request without either asks for everything.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Request {
    client_keys: Option<String>,
    shared_keys: Option<String>,
}

impl MqttStore {
    /// The reply to `v1/devices/me/attributes/request/ID`.
    ///
    /// # Errors
    /// [`Code::MqttPayload`] for a malformed request, or the reason why the device's table cannot be looked up.
    pub async fn attributes(&self, device: &MqttDevice, request: &[u8]) -> Result<Vec<u8>> {
        let malformed = |_| bad_payload("expected an object with the strings clientKeys and sharedKeys");
        let Request { client_keys, shared_keys } = match request {
            [] => Request::default(),
            _ => serde_json::from_value(json::parse(request)?).map_err(malformed)?,
        };
        let wants_all = client_keys.is_none() && shared_keys.is_none();
        let is_wanted = |keys: &Option<String>, name: &str| {
            wants_all || keys.iter().flat_map(|keys| keys.split(',')).any(|key| key.trim() == name)
        };
        let mut client = self.0.tags(&[device]).await?.pop().unwrap_or_default();
        let mut shared = shared_scope(&client);
        client.retain(|name, _| is_client_scope(name) && is_wanted(&client_keys, name));
        shared.retain(|name, _| is_wanted(&shared_keys, name));
        Ok(serde_json::json!({ "client": client, "shared": shared }).to_string().into_bytes())
    }

    /// For each device, its `shared_*` tags without the prefix. Makes one lookup for each vgroup.
    ///
    /// # Errors
    /// The reason why the tables cannot be looked up.
    pub async fn shared_attributes(&self, devices: &[Arc<MqttDevice>]) -> Result<Vec<Map<String, Json>>> {
        let devices = Vec::from_iter(devices.iter().map(Arc::as_ref));
        Ok(self.0.tags(&devices).await?.iter().map(shared_scope).collect())
    }
}

impl Store {
    /// Stores an object of client attributes.
    pub(super) async fn set_attributes(&self, device: &MqttDevice, payload: &[u8]) -> Result<()> {
        let document = json::parse(payload)?;
        let members = json::object(&document)?;
        if !members.keys().all(|name| is_client_scope(name)) {
            return Err(bad_payload(format_args!(
                "a device cannot set attributes named {SHARED}* or {SERVER}*"
            )));
        }
        if members.values().all(Json::is_null) {
            return Ok(());
        }
        let mut series = Series::of_device(device);
        series.tags.extend(json::fields(members));
        let bound = self.bind_all(&Destination::of_device(device, true), &[series]).await?.pop();
        let bound = bound.ok_or_else(|| Error::internal("a series was not bound"))?;
        let (session, name) = (self.engine.executor_session(), &device.name);
        let define = |ddl| self.engine.define_table(&session, Arc::clone(&bound.database), name, ddl);
        if self.look_up(&bound).await?.is_none() {
            let kind = CreateTableKind::Child { stable: bound.stable.uid, tags: bound.child.tags.clone() };
            let table =
                CreateTable { name: name.clone(), if_not_exists: true, kind, ttl_days: 0, comment: None };
            define(TableDdl::Create(vec![table])).await?;
        }
        // Also for a new table, which a queued row may have created first.
        let tags = bound.stable.schema.tags.iter().zip(&bound.child.tags);
        let given = tags.filter(|(tag, _)| members.get(&tag.name).is_some_and(|value| !value.is_null()));
        let change =
            TableChange::SetTags(given.map(|(tag, value)| (tag.name.clone(), value.clone())).collect());
        define(TableDdl::Alter { name: name.clone(), change }).await
    }

    /// The tags of each device that are not NULL. Before its table exists, those are the tags of its definition.
    async fn tags(&self, devices: &[&MqttDevice]) -> Result<Vec<Map<String, Json>>> {
        let catalog = self.engine.cache.catalog();
        let (mut stables, mut names) = (Vec::new(), Vec::new());
        for device in devices {
            let database = catalog.database(&device.database).ok();
            let stable =
                database.and_then(|database| Some((database, database.stables.get(&device.stable)?)));
            names.extend(stable.map(|(database, _)| (database.info.id, device.name.as_str())));
            stables.push(stable);
        }
        let mut tables = self.engine.lookup_tables(&names).await?.into_iter();
        let mut all = Vec::with_capacity(devices.len());
        for (device, stable) in devices.iter().zip(stables) {
            let table =
                stable.and_then(|(_, stable)| tables.next()?.filter(|table| is_child_of(table, stable.uid)));
            let (Some((database, stable)), Some(TableKind::Child { tags, .. })) =
                (stable, table.as_ref().map(|table| &table.kind))
            else {
                all.push(
                    device.tags.iter().map(|(name, value)| (name.clone(), value.as_str().into())).collect(),
                );
                continue;
            };
            if tags.len() < stable.schema.tags.len() {
                // The vnode has applied a DROP TAG that the catalog does not show yet, so positions differ.
                return Err(Error::with(
                    Code::Conflict,
                    format_args!("a tag is being dropped: stable={}", stable.name),
                ));
            }
            let precision = database.info.options.precision;
            let named = stable.schema.tags.iter().zip(tags.iter());
            all.push(
                named
                    .filter_map(|(tag, value)| Some((tag.name.clone(), to_json(value, precision)?)))
                    .collect(),
            );
        }
        Ok(all)
    }
}

fn is_client_scope(name: &str) -> bool {
    !name.starts_with(SHARED) && !name.starts_with(SERVER)
}

fn shared_scope(tags: &Map<String, Json>) -> Map<String, Json> {
    tags.iter()
        .filter_map(|(name, value)| Some((name.strip_prefix(SHARED)?.to_owned(), value.clone())))
        .collect()
}

/// The inverse of storing a JSON value. `None` for NULL.
fn to_json(value: &Value, precision: model::Precision) -> Option<Json> {
    match value {
        Value::Null => None,
        Value::Bool(value) => Some((*value).into()),
        Value::Int(value) => Some((*value).into()),
        Value::UInt(value) => Some((*value).into()),
        // Unlike JSON's own formatting, this prints a whole number without a fraction.
        Value::Float(value) => value.to_string().parse().ok(),
        Value::Double(value) => value.to_string().parse().ok(),
        Value::Timestamp(ticks) => Some(precision.convert(*ticks, model::Precision::Ms).into()),
        Value::Text(text) if text.starts_with(['{', '[']) => {
            Some(text.parse().unwrap_or_else(|_| text.as_str().into()))
        }
        Value::Text(_) | Value::Bytes(_) => Some(value.to_string().into()),
    }
}
