//! Device attributes, which are the tags of the device's child table.

use std::sync::Arc;

use futures::future::BoxFuture;
use ingest::RejectedValue;
use ingest::messages::{Rejections, bad_payload, json};
use mnode::MqttDevice;
use model::mqtt::Message;
use model::rules::{SERVER_PREFIX, SHARED_PREFIX, Scope, scope_of};
use model::{Code, Error, Result, TableKind};
use row_writer::{Destination, device_series, is_child_of, named_tags};
use serde::Deserialize;
use serde_json::{Map, Value as Json};

use super::decode::document;
use super::publisher::Publisher;
use super::routes::Target;
use super::{MqttStore, Store};

/// Comma-separated names. A request without either asks for everything.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Request {
    client_keys: Option<String>,
    shared_keys: Option<String>,
}

impl MqttStore {
    /// The reply to `v1/devices/me/attributes/request/ID`. A malformed request has none, and goes to the rejected log.
    ///
    /// # Errors
    /// [`Code::MqttDenied`] unless a device asks, or the reason why its table cannot be looked up.
    #[inline(never)]
    pub fn attributes<'a>(
        &'a self,
        publisher: &'a Publisher,
        message: &'a Message,
    ) -> BoxFuture<'a, Result<Option<Vec<u8>>>> {
        Box::pin(async move {
            let device = publisher.device.as_deref().ok_or_else(|| Error::of(Code::MqttDenied))?;
            let mut rejected = Rejections::default();
            let request = request(&message.payload, &mut rejected);
            self.0.writer.record(&publisher.source(Target::Attributes, message), &rejected);
            let Some(Request { client_keys, shared_keys }) = request else { return Ok(None) };
            let wants_all = client_keys.is_none() && shared_keys.is_none();
            let is_wanted = |keys: &Option<String>, name: &str| {
                wants_all || keys.iter().flat_map(|keys| keys.split(',')).any(|key| key.trim() == name)
            };
            let mut client = self.0.tags(&[device]).await?.pop().unwrap_or_default();
            let mut shared = shared_scope(&client);
            client.retain(|name, _| is_client_scope(name) && is_wanted(&client_keys, name));
            shared.retain(|name, _| is_wanted(&shared_keys, name));
            Ok(Some(serde_json::json!({ "client": client, "shared": shared }).to_string().into_bytes()))
        })
    }

    /// For each device, its `shared_*` tags without the prefix. Makes one lookup for each vgroup.
    ///
    /// # Errors
    /// The reason why the tables cannot be looked up.
    #[inline(never)]
    pub fn shared_attributes<'a>(
        &'a self,
        devices: &'a [Arc<MqttDevice>],
    ) -> BoxFuture<'a, Result<Vec<Map<String, Json>>>> {
        Box::pin(async move {
            let devices = Vec::from_iter(devices.iter().map(Arc::as_ref));
            Ok(self.0.tags(&devices).await?.iter().map(shared_scope).collect())
        })
    }
}

impl Store {
    /// Stores an object of client attributes.
    pub(super) async fn set_attributes(
        &self,
        device: &MqttDevice,
        payload: &[u8],
        rejected: &mut Rejections,
    ) -> Result<()> {
        let members = client_attributes(payload, rejected).unwrap_or_default();
        let (to, series) = (Destination::of_device(device, true), device_series(device));
        let fields = Vec::from_iter(json::fields(&members));
        self.writer.set_tags(&to, &series, &fields, false, rejected).await.map(drop)
    }

    /// The tags of each device that are not NULL. Before its table exists, those are the tags of its definition.
    async fn tags(&self, devices: &[&MqttDevice]) -> Result<Vec<Map<String, Json>>> {
        let catalog = self.engine.cache().catalog();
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

fn request(payload: &[u8], rejected: &mut Rejections) -> Option<Request> {
    if payload.is_empty() {
        return Some(Request::default());
    }
    let malformed = |_| bad_payload("expected an object with the strings clientKeys and sharedKeys");
    let request =
        json::parse(payload, rejected).and_then(|json| serde_json::from_value(json).map_err(malformed));
    request.map_err(|error| rejected.payload(payload, error)).ok()
}

/// The attributes in a payload that a device may set. `None` unless it is a JSON object.
pub(super) fn client_attributes(payload: &[u8], rejected: &mut Rejections) -> Option<Map<String, Json>> {
    let document = document(payload, rejected);
    json::object(&document, rejected)?;
    let Json::Object(mut members) = document else { return None };
    for (key, datum) in json::fields(members.iter().filter(|(key, _)| !is_client_scope(key))) {
        let detail = format!("a device cannot set attributes named {SHARED_PREFIX}* or {SERVER_PREFIX}*");
        rejected.push("", RejectedValue::of_datum(&key, &datum, bad_payload(detail).hint("rename the key")));
    }
    members.retain(|key, _| is_client_scope(key));
    Some(members)
}

fn is_client_scope(name: &str) -> bool {
    scope_of(name).0 == Scope::Client
}

fn shared_scope(tags: &Map<String, Json>) -> Map<String, Json> {
    tags.iter()
        .filter_map(|(name, value)| Some((name.strip_prefix(SHARED_PREFIX)?.to_owned(), value.clone())))
        .collect()
}
