//! Device attributes, which are the tags of the device's child table.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::BoxFuture;
use ingest::RejectedValue;
use ingest::messages::{Rejections, bad_payload, check_size, json};
use mnode::MqttDevice;
use model::mqtt::Message;
use model::rules::{SERVER_PREFIX, SHARED_PREFIX, Scope, scope_of};
use model::{Code, Error, Result, TableKind};
use parking_lot::Mutex;
use row_writer::{Destination, device_series, is_child_of, named_tags};
use serde_json::{Value as Json, json};

use super::decode::document;
use super::known_attributes::{Attributes, KnownAttributes};
use super::publisher::Publisher;
use super::routes::Target;
use super::state::{MqttStore, Store};

/// A request is parsed without a reservation of memory.
const REQUEST_BYTES_MAX: usize = 64 << 10;

/// Which attributes a request asks for. `None` stands for all of a scope.
pub(super) enum Query<'a> {
    Scopes {
        client: Option<BTreeSet<&'a str>>,
        shared: Option<BTreeSet<&'a str>>,
    },
    /// A gateway's request, whose reply does not name the scope.
    OneScope {
        is_client: bool,
        keys: Option<BTreeSet<&'a str>>,
    },
}

impl MqttStore {
    /// The reply to a device's request for its attributes. A malformed request has none, and goes to the rejected log.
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
            let (payload, mut rejected) = (&message.payload, Rejections::default());
            let request =
                if payload.is_empty() { json!({}) } else { request_document(payload, &mut rejected) };
            let query = json::object(&request, &mut rejected)
                .and_then(|_| device_query(&request).map_err(|error| rejected.payload(payload, error)).ok());
            self.0.writer.record(&publisher.source(Target::Attributes, message), &rejected);
            let Some(query) = query else { return Ok(None) };
            Ok(Some(Json::Object(self.0.answer(device, &query).await?).to_string().into_bytes()))
        })
    }

    /// The shared attributes of a device as they are now. `None` for any other client.
    #[inline(never)]
    pub fn own_attributes<'a>(
        &'a self,
        publisher: &'a Publisher,
    ) -> BoxFuture<'a, Option<Arc<KnownAttributes>>> {
        Box::pin(async move { self.0.known_attributes(vec![publisher.device.clone()?]).await.pop() })
    }

    /// For each device, the messages that report how its shared attributes have changed since the last call. Makes one
    /// lookup for each vgroup.
    ///
    /// # Errors
    /// The reason why the tables cannot be looked up.
    #[inline(never)]
    pub fn attribute_updates<'a>(
        &'a self,
        all: &'a [Arc<KnownAttributes>],
    ) -> BoxFuture<'a, Result<Vec<Vec<Json>>>> {
        Box::pin(async move {
            let devices = Vec::from_iter(all.iter().map(|known| &*known.device));
            let tags = self.0.tags(&devices).await?;
            Ok(all.iter().zip(&tags).map(|(known, tags)| known.update(shared_scope(tags))).collect())
        })
    }
}

impl Store {
    /// Stores client attributes.
    pub(super) async fn set_attributes(
        &self,
        device: &MqttDevice,
        members: &Attributes,
        rejected: &mut Rejections,
    ) -> Result<()> {
        let (to, series) = (Destination::of_device(device, true), device_series(device));
        let fields = Vec::from_iter(json::fields(members));
        self.writer.set_tags(&to, &series, &fields, false, rejected).await.map(drop)
    }

    /// Reads the shared attributes of the devices. If that fails, none counts as known, so the next update reports all and
    /// misses no change.
    pub(super) async fn known_attributes(&self, devices: Vec<Arc<MqttDevice>>) -> Vec<Arc<KnownAttributes>> {
        let borrowed = Vec::from_iter(devices.iter().map(Arc::as_ref));
        let mut tags = self.tags(&borrowed).await.unwrap_or_default().into_iter();
        let known = |device| {
            let known = KnownAttributes { device, shared: Mutex::default() };
            known.update(shared_scope(&tags.next().unwrap_or_default()));
            Arc::new(known)
        };
        devices.into_iter().map(known).collect()
    }

    /// The members of the reply.
    pub(super) async fn answer(&self, device: &MqttDevice, query: &Query<'_>) -> Result<Attributes> {
        let tags = self.tags(&[device]).await?.pop().unwrap_or_default();
        let select = |is_client: bool, keys: &Option<BTreeSet<&str>>| {
            let mut values = if is_client { tags.clone() } else { shared_scope(&tags) };
            values.retain(|name, _| {
                (!is_client || is_client_scope(name))
                    && keys.as_ref().is_none_or(|keys| keys.contains(name.as_str()))
            });
            values
        };
        let members = match query {
            Query::Scopes { client, shared } => {
                vec![
                    ("client", Json::Object(select(true, client))),
                    ("shared", Json::Object(select(false, shared))),
                ]
            }
            Query::OneScope { is_client, keys } => match select(*is_client, keys) {
                values if values.is_empty() => Vec::new(),
                values if keys.as_ref().is_some_and(|keys| keys.len() == 1) => {
                    values.into_iter().map(|(_, value)| ("value", value)).collect()
                }
                values => vec![("values", Json::Object(values))],
            },
        };
        Ok(members.into_iter().map(|(name, value)| (name.to_owned(), value)).collect())
    }

    /// The tags of each device that are not NULL. Before its table exists, those are the tags of its definition.
    async fn tags(&self, devices: &[&MqttDevice]) -> Result<Vec<Attributes>> {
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
            let mut table =
                stable.and_then(|(_, stable)| tables.next()?.filter(|table| is_child_of(table, stable.uid)));
            if table.is_none() {
                table = self.writer.adopted_table(device).await?;
            }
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

/// Null if the payload is rejected as a whole.
pub(super) fn request_document(payload: &[u8], rejected: &mut Rejections) -> Json {
    match check_size("request_bytes", payload.len(), REQUEST_BYTES_MAX) {
        Ok(()) => document(payload, rejected),
        Err(error) => {
            rejected.payload(payload, error);
            Json::Null
        }
    }
}

/// A request that names no keys asks for everything.
fn device_query(request: &Json) -> Result<Query<'_>> {
    Ok(match (keys(request, "clientKeys")?, keys(request, "sharedKeys")?) {
        (None, None) => Query::Scopes { client: None, shared: None },
        (client, shared) => Query::Scopes {
            client: Some(client.unwrap_or_default()),
            shared: Some(shared.unwrap_or_default()),
        },
    })
}

/// A request without the member `client` is like that of a device.
pub(super) fn sub_device_query(request: &Json) -> Result<Query<'_>> {
    let Some(is_client) = request.get("client").and_then(Json::as_bool) else { return device_query(request) };
    let keys = match request.get("key").and_then(Json::as_str) {
        Some(key) => Some(BTreeSet::from([key])),
        None => keys(request, "keys")?.filter(|keys| !keys.is_empty()),
    };
    Ok(Query::OneScope { is_client, keys })
}

/// The names in a member, which is a list or is separated by commas.
fn keys<'a>(request: &'a Json, member: &str) -> Result<Option<BTreeSet<&'a str>>> {
    let names = match request.get(member) {
        None | Some(Json::Null) => return Ok(None),
        Some(Json::String(text)) => Some(text.split(',').map(str::trim).collect()),
        Some(Json::Array(items)) => items.iter().map(Json::as_str).collect(),
        Some(_) => None,
    };
    names.map(Some).ok_or_else(|| bad_payload(format_args!("{member} is not a list of names")))
}

/// The attributes in a document that a device may set. `None` unless it is an object.
pub(super) fn client_attributes(document: Json, rejected: &mut Rejections) -> Option<Attributes> {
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

fn shared_scope(tags: &Attributes) -> Attributes {
    tags.iter()
        .filter_map(|(name, value)| Some((name.strip_prefix(SHARED_PREFIX)?.to_owned(), value.clone())))
        .collect()
}
