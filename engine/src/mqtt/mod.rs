//! The engine's part of the MQTT listener: the catalog of devices and grants, and the storage of messages.

mod catalog;
pub(crate) mod groups;
pub(crate) mod relay;
mod store;
mod trie;

pub use catalog::{MqttClient, MqttLogin, is_device_api};
pub(crate) use store::{
    ChainTable, SchemaOwner, SharedStore, SystemRows, Telemetry, named_tags, normal_owner, tag_name,
};
pub use store::{MqttStore, MqttStoreSettings, Stored, scope_of, to_json};
pub use trie::FilterTrie;
