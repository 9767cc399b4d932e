//! The server's side of MQTT: devices and grants, the storage of messages, persistent sessions, and the progress of group members.
//!
//! It reads no packets and holds no connections: `gateway` does that. It does know the topics and replies of
//! ThingsBoard's device API, because they decide where a message is stored.
//!
//! A module imports only those that are listed after it:
//!
//! 1. `members`, `catalog`: statements, authentication and authorization.
//! 2. `service`: the shared state.
//! 3. `connections`: the clients of this node.
//! 4. `store`: turns messages into rows.
//! 5. `sessions`: the queues of persistent sessions.
//! 6. `session_catalog`: the persistent sessions and their subscriptions, as the mnode stores them.
//! 7. `groups`, `trie`, `device_api`, `settings`: parts without I/O.

mod catalog;
mod connections;
mod device_api;
mod groups;
mod members;
mod service;
mod session_catalog;
mod sessions;
mod settings;
mod store;
mod trie;

pub use catalog::{MappingStatus, MqttClient, MqttLogin};
pub use connections::{ListedConnection, MqttConnection};
pub use device_api::{
    ATTRIBUTE_TOPICS, ApiRequest, GATEWAY_ATTRIBUTES, GATEWAY_RPC, TopicForm, is_device_api,
    is_thingsboard_topic,
};
pub use groups::{AcknowledgedRows, GroupPartition, MqttGroups};
pub use service::MqttState;
pub use session_catalog::{OpenedSession, SessionCatalog, SessionMatch};
pub use sessions::{
    OpenSession, PersistentSessions, QueuedMessage, RetainedCopy, SessionLink, SessionProgress, SessionTerms,
};
pub use settings::MqttStoreSettings;
pub use store::{
    KnownAttributes, MappingCounts, MappingPreview, MqttStore, Outcomes, PreviewColumn, PreviewRow, Publisher,
};
pub use trie::FilterTrie;

#[cfg(test)]
mod tests {
    #[test]
    fn no_module_imports_a_higher_layer() {
        assert_eq!(layers::violations(env!("CARGO_MANIFEST_DIR")).unwrap(), [""; 0]);
        assert_eq!(layers::module_violations(env!("CARGO_MANIFEST_DIR"), "sessions").unwrap(), [""; 0]);
    }
}
