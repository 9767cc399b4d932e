//! The MQTT catalog: devices, mappings of topics to tables, and grants on topic filters.

mod change;
mod sharded_map;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::mqtt::Filter;
use serde::{Deserialize, Serialize};

pub use self::change::MqttChange;
use self::sharded_map::ShardedMap;

/// A client that logs in with a token or a certificate, and writes to its own child table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MqttDevice {
    /// Also the name of its child table.
    pub name: String,
    /// SHA-256 of its token. Unique among all devices.
    pub token_hash: [u8; 32],
    /// An existing database. The device is dropped with it.
    pub database: String,
    /// The super table, which need not exist yet.
    pub stable: String,
    /// Names and values of the child table's tags.
    pub tags: Vec<(String, String)>,
    /// Milliseconds since the epoch. The mnode sets it.
    pub created_ms: i64,
    /// Whether it may use the gateway API.
    pub is_gateway: bool,
    /// The gateway that has added it, and with which it is dropped. Such a sub-device has no token: its hash is random.
    pub gateway: Option<String>,
}

/// Turns the messages that match a filter into rows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MqttMapping {
    /// Of several mappings that match, the first in name order applies.
    pub name: String,
    /// The messages that it applies to.
    pub filter: Filter,
    /// An existing database. The mapping is dropped with it.
    pub database: String,
    /// The super table, which need not exist yet.
    pub stable: String,
    /// The template of the child table's name.
    pub table: String,
    /// Names and templates of the tags.
    pub tags: Vec<(String, String)>,
    /// Names and templates of the columns.
    pub columns: Vec<(String, String)>,
    /// How the payload is read.
    pub format: MqttFormat,
    /// Milliseconds since the epoch. The mnode sets it.
    pub created_ms: i64,
    /// Whether each key that no column or tag names becomes a column.
    pub takes_all_keys: bool,
    /// Names from [`model::mqtt::MAPPING_OPTIONS`], and their values.
    pub options: Vec<(String, String)>,
}

/// The format of a mapped payload.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum MqttFormat {
    /// A JSON value.
    #[default]
    Json,
    /// One value as text.
    Text,
    /// Comma-separated values.
    Csv,
}

/// Who holds a grant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MqttGrantee {
    /// A device, by name.
    Device(String),
    /// A user, by name.
    User(String),
}

/// What a grant allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum MqttAccess {
    /// Publishing to the topics that the filter matches.
    Publish,
    /// Subscribing to the filters that the filter covers.
    Subscribe,
}

/// One privilege of a device or user.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct MqttGrant {
    /// What it allows.
    pub access: MqttAccess,
    /// On which topics.
    pub filter: Filter,
}

/// The grants of one device or user.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MqttGrants(BTreeSet<MqttGrant>);

impl MqttGrants {
    /// Whether one of them allows publishing to `topic`.
    #[must_use]
    pub fn may_publish(&self, topic: &str) -> bool {
        self.0.iter().any(|grant| grant.access == MqttAccess::Publish && grant.filter.matches(topic))
    }

    /// Whether one of them covers all of `filter`.
    #[must_use]
    pub fn may_subscribe(&self, filter: &Filter) -> bool {
        self.0.iter().any(|grant| grant.access == MqttAccess::Subscribe && grant.filter.covers(filter))
    }
}

/// All devices, mappings and grants. A changed copy shares most of its memory with the original.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MqttCatalog {
    devices: ShardedMap<String, Arc<MqttDevice>>,
    devices_by_token: ShardedMap<[u8; 32], Arc<MqttDevice>>,
    mappings: Arc<BTreeMap<String, Arc<MqttMapping>>>,
    device_grants: ShardedMap<String, Arc<MqttGrants>>,
    user_grants: ShardedMap<String, Arc<MqttGrants>>,
}

impl MqttCatalog {
    /// The device called `name` (exact case).
    #[must_use]
    pub fn device(&self, name: &str) -> Option<&Arc<MqttDevice>> {
        self.devices.get(name)
    }

    /// The device whose token has this SHA-256.
    #[must_use]
    pub fn device_by_token(&self, hash: &[u8; 32]) -> Option<&Arc<MqttDevice>> {
        self.devices_by_token.get(hash)
    }

    /// All devices, in no useful order.
    pub fn devices(&self) -> impl Iterator<Item = &Arc<MqttDevice>> {
        self.devices.iter().map(|(_, device)| device)
    }

    /// All mappings in name order.
    pub fn mappings(&self) -> impl Iterator<Item = &Arc<MqttMapping>> {
        self.mappings.values()
    }

    /// The grants of a device, if it has any.
    #[must_use]
    pub fn device_grants(&self, name: &str) -> Option<&MqttGrants> {
        self.device_grants.get(name).map(Arc::as_ref)
    }

    /// The grants of a user, if there are any. Super users need none.
    #[must_use]
    pub fn user_grants(&self, name: &str) -> Option<&MqttGrants> {
        self.user_grants.get(name).map(Arc::as_ref)
    }

    /// All grants, in no useful order.
    pub fn grants(&self) -> impl Iterator<Item = (MqttGrantee, &MqttGrant)> {
        let devices = self.device_grants.iter().map(|(name, held)| (MqttGrantee::Device(name.clone()), held));
        let users = self.user_grants.iter().map(|(name, held)| (MqttGrantee::User(name.clone()), held));
        devices
            .chain(users)
            .flat_map(|(grantee, held)| held.0.iter().map(move |grant| (grantee.clone(), grant)))
    }

    fn grants_of(&self, grantee: &MqttGrantee) -> Option<&MqttGrants> {
        match grantee {
            MqttGrantee::Device(name) => self.device_grants(name),
            MqttGrantee::User(name) => self.user_grants(name),
        }
    }

    /// Adds a device, or replaces the one of that name.
    pub(super) fn put_device(&mut self, device: MqttDevice) {
        let device = Arc::new(device);
        if let Some(replaced) = self.devices.insert(device.name.clone(), Arc::clone(&device)) {
            self.devices_by_token.remove(&replaced.token_hash);
        }
        self.devices_by_token.insert(device.token_hash, device);
    }

    fn remove_device(&mut self, name: &str) {
        if let Some(device) = self.devices.remove(name) {
            self.devices_by_token.remove(&device.token_hash);
        }
        self.device_grants.remove(name);
    }

    pub(super) fn put_mapping(&mut self, mapping: MqttMapping) {
        Arc::make_mut(&mut self.mappings).insert(mapping.name.clone(), Arc::new(mapping));
    }

    /// Gives or takes a grant.
    pub(super) fn set_grant(&mut self, grantee: &MqttGrantee, grant: &MqttGrant, is_held: bool) {
        let (all, name) = match grantee {
            MqttGrantee::Device(name) => (&mut self.device_grants, name),
            MqttGrantee::User(name) => (&mut self.user_grants, name),
        };
        let mut grants = all.remove(name).map(Arc::unwrap_or_clone).unwrap_or_default();
        if is_held {
            grants.0.insert(grant.clone());
        } else {
            grants.0.remove(grant);
        }
        if !grants.0.is_empty() {
            all.insert(name.clone(), Arc::new(grants));
        }
    }
}
