//! The engine's part of the MQTT listener: the catalog of devices and grants, and the storage of messages.

mod catalog;
pub(crate) mod groups;
pub(crate) mod relay;
mod store;
mod trie;

pub use catalog::{MqttClient, MqttLogin, is_device_api};
pub use store::{MqttStore, MqttStoreSettings, Stored};
pub use trie::FilterTrie;
