//! Builds an engine together with the services that run on it: MQTT, rule chains, integrations and streams.
//!
//! Each service is a crate of its own that holds the engine, and none depends on another. They share `row_writer`, which
//! writes their rows, `change_tasks`, `mappings` and `system_logs`. This crate connects them, runs the statements for
//! Kafka mappings, and re-exports what a protocol adapter needs.

mod hooks;
mod kafka_mappings;
mod services;
mod statistics;

pub use integrations::{IntegrationStatistics, Integrations};
pub use mappings::{PendingOutcomes, ProducerWriter};
pub use mnode::{MqttDevice, MqttSession, MqttSessionId, MqttSessionKey, MqttSubscription};
pub use mqtt_state::{
    ATTRIBUTE_TOPICS, AcknowledgedRows, ApiRequest, FilterTrie, GATEWAY_ATTRIBUTES, GATEWAY_RPC,
    GroupPartition, KnownAttributes, MappingCounts, MappingPreview, MappingStatus, MqttClient,
    MqttConnection, MqttGroups, MqttLogin, MqttState, MqttStore, MqttStoreSettings, OpenSession, Outcomes,
    PersistentSessions, PreviewColumn, PreviewRow, Publisher, QueuedMessage, RetainedCopy, SessionCatalog,
    SessionLink, SessionProgress, SessionTerms, TopicForm, is_device_api, is_thingsboard_topic,
};
pub use row_writer::{DEVICE_TAG, Written};
pub use rule_state::{
    AlarmCount, AlarmFilter, AlertSupervisor, ChainChange, ChainEdit, ChainSnapshot, ImportOptions,
    ImportedChain, ListedAlarm, ListedAlert, NewNode, NodeConnection, RuleState,
};
pub use streams::StreamSupervisor;
pub use system_logs::{EventFilter, EventPage, Retry};

pub use self::services::{ServiceSettings, Services};
pub use self::statistics::Statistics;

#[cfg(test)]
mod tests;
