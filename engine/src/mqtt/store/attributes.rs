//! Device attributes, which are the tags of the device's child table.

use std::sync::Arc;

use mnode::MqttDevice;
use model::rules::Scope;
use model::{Code, Error, Precision, Result, StableInfo, TableKind, Value};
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
        let (to, series) = (Destination::of_device(device, true), Series::of_device(device));
        self.set_tags(&to, series, client_attributes(&document)?, false).await.map(drop)
    }

    /// Sets the tags that have a value in `members`, and returns the names of those that were written. The table and
    /// the tags are created if they are missing.
    pub(super) async fn set_tags<'a>(
        &self,
        to: &Destination<'_>,
        mut series: Series<'a>,
        members: &'a Map<String, Json>,
        is_only_changes: bool,
    ) -> Result<Vec<String>> {
        if members.values().all(Json::is_null) {
            return Ok(Vec::new());
        }
        series.tags.extend(json::fields(members));
        let bound = self.bind_all(to, &[series]).await?.pop();
        let bound = bound.ok_or_else(|| Error::internal("a series was not bound"))?;
        let (session, name) = (self.engine.executor_session(), &bound.child.name);
        let define = |ddl| self.engine.define_table(&session, Arc::clone(&bound.database), name, ddl);
        let found = self.look_up(&bound).await?;
        if found.is_none() {
            let kind = CreateTableKind::Child { stable: bound.stable.uid, tags: bound.child.tags.clone() };
            let table =
                CreateTable { name: name.clone(), if_not_exists: true, kind, ttl_days: 0, comment: None };
            define(TableDdl::Create(vec![table])).await?;
        }
        let known: &[Value] = match found.as_ref().map(|table| &table.kind) {
            Some(TableKind::Child { tags, .. })
                if is_only_changes && tags.len() >= bound.child.tags.len() =>
            {
                tags
            }
            _ => &[],
        };
        // Also for a new table, which a queued row may have created first.
        let mut changes = Vec::new();
        for (position, (tag, value)) in bound.stable.schema.tags.iter().zip(&bound.child.tags).enumerate() {
            if members.get(&tag.name).is_some_and(|value| !value.is_null())
                && known.get(position) != Some(value)
            {
                changes.push((tag.name.clone(), value.clone()));
            }
        }
        let names = Vec::from_iter(changes.iter().map(|(name, _)| name.clone()));
        if !names.is_empty() {
            define(TableDdl::Alter { name: name.clone(), change: TableChange::SetTags(changes) }).await?;
        }
        Ok(names)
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
            all.push(named_tags(stable, tags, database.info.options.precision)?);
        }
        Ok(all)
    }
}

/// The tags of a child table that are not NULL.
pub(crate) fn named_tags(
    stable: &StableInfo,
    tags: &[Value],
    precision: Precision,
) -> Result<Map<String, Json>> {
    if tags.len() < stable.schema.tags.len() {
        // The vnode has applied a DROP TAG that the catalog does not show yet, so positions differ.
        return Err(Error::with(
            Code::Conflict,
            format_args!("a tag is being dropped: stable={}", stable.name),
        ));
    }
    let named = stable.schema.tags.iter().zip(tags);
    Ok(named.filter_map(|(tag, value)| Some((tag.name.clone(), to_json(value, precision)?))).collect())
}

/// The members of what a device has published as its attributes.
pub(super) fn client_attributes(document: &Json) -> Result<&Map<String, Json>> {
    let members = json::object(document)?;
    if !members.keys().all(|name| is_client_scope(name)) {
        return Err(bad_payload(format_args!("a device cannot set attributes named {SHARED}* or {SERVER}*")));
    }
    Ok(members)
}

/// The scope and key of the attribute that a tag holds.
#[must_use]
pub fn scope_of(tag: &str) -> (Scope, &str) {
    match (tag.strip_prefix(SHARED), tag.strip_prefix(SERVER)) {
        (Some(key), _) => (Scope::Shared, key),
        (_, Some(key)) => (Scope::Server, key),
        _ => (Scope::Client, tag),
    }
}

/// The tag that holds an attribute. `None` for a client attribute with the prefix of another scope.
pub(crate) fn tag_name(scope: Scope, key: &str) -> Option<String> {
    match scope {
        Scope::Client => is_client_scope(key).then(|| key.to_owned()),
        Scope::Shared => Some(format!("{SHARED}{key}")),
        Scope::Server => Some(format!("{SERVER}{key}")),
    }
}

fn is_client_scope(name: &str) -> bool {
    scope_of(name).0 == Scope::Client
}

fn shared_scope(tags: &Map<String, Json>) -> Map<String, Json> {
    tags.iter()
        .filter_map(|(name, value)| Some((name.strip_prefix(SHARED)?.to_owned(), value.clone())))
        .collect()
}

/// The inverse of storing a JSON value. `None` for NULL.
#[must_use]
pub fn to_json(value: &Value, precision: Precision) -> Option<Json> {
    match value {
        Value::Null => None,
        Value::Bool(value) => Some((*value).into()),
        Value::Int(value) => Some((*value).into()),
        Value::UInt(value) => Some((*value).into()),
        // Unlike JSON's own formatting, this prints a whole number without a fraction.
        Value::Float(value) => value.to_string().parse().ok(),
        Value::Double(value) => value.to_string().parse().ok(),
        Value::Timestamp(ticks) => Some(precision.convert(*ticks, Precision::Ms).into()),
        Value::Text(text) if text.starts_with(['{', '[']) => {
            Some(text.parse().unwrap_or_else(|_| text.as_str().into()))
        }
        Value::Text(_) | Value::Bytes(_) => Some(value.to_string().into()),
    }
}
