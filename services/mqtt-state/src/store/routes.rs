//! Decides by its topic where a message is stored.

use std::sync::Arc;

use engine::service::CheckedStable;
use mnode::Metadata;
use model::{Result, Zone};
use routing::relay::rpc::{REQUEST_TOPIC, RESPONSE_TOPIC};
use system_logs::mqtt::{RETAINED, find_messages};

use super::mapping::Mapping;
use crate::device_api::is_device_api;
use crate::trie::FilterTrie;

/// The mappings and integration filters of one version of the metadata.
pub(super) struct Routes {
    metadata: Arc<Metadata>,
    /// In name order.
    mappings: Vec<Mapping>,
    mapping_indexes: FilterTrie<usize>,
    integrations: FilterTrie<()>,
    /// `None` until `_mqtt.messages` and its topic exist. An error if they are not the server's.
    pub messages: Result<Option<CheckedStable>>,
    /// The same for `_mqtt.retained`.
    pub retained: Result<Option<CheckedStable>>,
}

/// Where a message is stored besides `_mqtt`.
#[derive(Clone, Copy)]
pub(super) enum Target<'a> {
    Telemetry,
    Attributes,
    /// With the id of the request.
    RpcRequest(&'a str),
    RpcResponse(&'a str),
    Mapping(&'a Mapping),
    None,
}

impl Routes {
    pub fn new(metadata: Arc<Metadata>, zone: Zone) -> Self {
        let (mut mappings, mut mapping_indexes) = (Vec::new(), FilterTrie::default());
        for mapping in metadata.mqtt().mappings() {
            mapping_indexes.insert(&mapping.filter, mappings.len());
            mappings.push(Mapping::new(Arc::clone(mapping), zone));
        }
        let mut integrations = FilterTrie::default();
        for integration in metadata.integrations().filter(|integration| !integration.is_backlog_dropped) {
            integration.filters.iter().for_each(|filter| integrations.insert(filter, ()));
        }
        let (messages, retained) = (find_messages(&metadata), RETAINED.find(&metadata));
        Self { metadata, mappings, mapping_indexes, integrations, messages, retained }
    }

    pub fn is_for(&self, metadata: &Arc<Metadata>) -> bool {
        Arc::ptr_eq(&self.metadata, metadata)
    }

    pub fn target<'a>(&'a self, is_device: bool, topic: &'a str) -> Target<'a> {
        match topic {
            "v1/devices/me/telemetry" | "v2/t" | "v2/t/j" if is_device => Target::Telemetry,
            "v1/devices/me/attributes" | "v2/a" | "v2/a/j" if is_device => Target::Attributes,
            _ if is_device_api(topic) => {
                match (topic.strip_prefix(REQUEST_TOPIC), topic.strip_prefix(RESPONSE_TOPIC)) {
                    (Some(id), _) if is_device => Target::RpcRequest(id),
                    (_, Some(id)) if is_device => Target::RpcResponse(id),
                    _ => Target::None,
                }
            }
            _ => {
                let mut first = usize::MAX;
                self.mapping_indexes.for_each_match(topic, |index| first = first.min(*index));
                self.mappings.get(first).map_or(Target::None, Target::Mapping)
            }
        }
    }

    pub fn has_integration(&self, topic: &str) -> bool {
        let mut is_matched = false;
        self.integrations.for_each_match(topic, |()| is_matched = true);
        is_matched
    }
}
