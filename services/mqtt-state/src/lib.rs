//! The server's side of MQTT: devices and grants, the storage of messages, and the progress of group members.
//!
//! It reads no packets and holds no connections: `gateway` does that. It does know the topics and replies of
//! ThingsBoard's device API, because they decide where a message is stored.
//!
//! A module imports only those that are listed after it:
//!
//! 1. `members`, `catalog`: statements, authentication and authorization.
//! 2. `service`: the shared state.
//! 3. `store`: turns messages into rows.
//! 4. `groups`, `trie`, `device_api`, `settings`: parts without I/O.

mod catalog;
mod device_api;
mod groups;
mod members;
mod service;
mod settings;
mod store;
mod trie;

pub use catalog::{MqttClient, MqttLogin};
pub use device_api::is_device_api;
pub use groups::{AcknowledgedRows, GroupPartition, MqttGroups};
pub use service::MqttState;
pub use settings::MqttStoreSettings;
pub use store::{MqttStore, Outcomes, Publisher};
pub use trie::FilterTrie;

#[cfg(test)]
mod tests {
    #[test]
    fn no_module_imports_a_higher_layer() {
        assert_eq!(layers::violations(env!("CARGO_MANIFEST_DIR")).unwrap(), [""; 0]);
    }
}
