//! Decides by its topic where a message is stored.

use std::sync::Arc;

use engine::service::CheckedStable;
use mappings::Mapping;
use mnode::{Metadata, MqttDevice, MqttMapping};
use model::{Code, Error, Result, Zone};
use system_logs::mqtt::{RETAINED, find_messages};

use super::activity::Activity;
use crate::device_api::{ApiTopic, GatewayTopic, SHORT_PREFIX, TopicForm};
use crate::settings::MqttStoreSettings;
use crate::trie::FilterTrie;

/// The mappings and integration filters of one version of the metadata.
pub(super) struct Routes {
    metadata: Arc<Metadata>,
    /// In name order.
    pub mappings: Vec<Route>,
    mapping_indexes: FilterTrie<usize>,
    integrations: FilterTrie<()>,
    /// `None` until `_mqtt.messages` and its topic exist. An error if they are not the server's.
    pub messages: Result<Option<CheckedStable>>,
    /// The same for `_mqtt.retained`.
    pub retained: Result<Option<CheckedStable>>,
}

/// A mapping of the listener.
pub(super) struct Route {
    pub definition: Arc<MqttMapping>,
    pub mapping: Mapping,
    /// Shared with the routes of other versions of the metadata.
    pub activity: Arc<Activity>,
}

/// Where a message is stored besides `_mqtt`.
#[derive(Clone, Copy)]
pub(super) enum Target<'a> {
    Telemetry,
    Attributes,
    /// With the id of the request.
    RpcRequest(TopicForm, &'a str),
    RpcResponse(&'a str),
    Gateway(GatewayTopic),
    /// A feature of ThingsBoard that Tidemark lacks.
    Unsupported(&'static str),
    /// Any other topic whose messages reach no subscriber.
    Private,
    Mapping(&'a Route),
    None,
}

impl Target<'_> {
    /// A private message is not retained and reaches no subscriber, because all devices use the same topics.
    pub const fn is_private(self) -> bool {
        !matches!(self, Self::Mapping(_) | Self::None)
    }

    /// Why a message belongs in the rejected log if no integration reads it.
    pub fn unused(self, settings: &MqttStoreSettings) -> Option<Error> {
        let (text, hint) = match self {
            Self::Unsupported(feature) => (
                format!("this part of ThingsBoard's API is not supported: {feature}"),
                "`tidemark manual mqtt-thingsboard` lists what is",
            ),
            Self::RpcRequest(..) if !settings.ingests_into_queue => {
                ("no rule chain gets the RPC requests of devices".to_owned(), "set ingest = \"queue\"")
            }
            Self::Private if !settings.store_unmatched => (
                "nothing reads this topic, and store_unmatched is false".to_owned(),
                "use a topic in `tidemark manual mqtt-thingsboard`",
            ),
            _ => return None,
        };
        Some(Error::text(Code::MqttTopic, text).hint(hint))
    }
}

/// Why an RPC response is rejected.
pub(super) fn unawaited_response() -> Error {
    Error::text(Code::MqttPayload, "no RPC request waits for this response")
        .hint("respond once, within timeoutInSeconds, and not to a one-way request")
}

/// The target of a device's message, if that is private.
pub(super) fn private_target<'a>(
    metadata: &Metadata,
    device: &MqttDevice,
    topic: &'a str,
) -> Option<Target<'a>> {
    let Some(api_topic) = ApiTopic::of(topic, device.is_gateway) else {
        // Any device may publish under `v2/`, but only with a grant does that reach others.
        let is_granted =
            || metadata.mqtt().device_grants(&device.name).is_some_and(|grants| grants.may_publish(topic));
        return (topic.starts_with(SHORT_PREFIX) && !is_granted()).then_some(Target::Private);
    };
    Some(match api_topic {
        ApiTopic::Telemetry => Target::Telemetry,
        ApiTopic::Attributes => Target::Attributes,
        ApiTopic::RpcRequest(form, id) => Target::RpcRequest(form, id),
        ApiTopic::RpcResponse(id) => Target::RpcResponse(id),
        ApiTopic::Gateway(topic) => Target::Gateway(topic),
        ApiTopic::Unsupported(feature) => Target::Unsupported(feature),
        ApiTopic::Protobuf => Target::Unsupported("Protocol Buffers"),
        ApiTopic::AttributeRequest(..) | ApiTopic::Other => Target::Private,
    })
}

impl Routes {
    pub fn new(metadata: Arc<Metadata>, zone: Zone, previous: Option<&Self>) -> Self {
        let (mut mappings, mut mapping_indexes) = (Vec::new(), FilterTrie::default());
        for mapping in metadata.mqtt().mappings() {
            mapping_indexes.insert(&mapping.filter, mappings.len());
            mappings.push(Route {
                definition: Arc::clone(mapping),
                mapping: Mapping::of_listener(mapping, zone),
                activity: previous.and_then(|previous| previous.activity_of(mapping)).unwrap_or_default(),
            });
        }
        let mut integrations = FilterTrie::default();
        for integration in metadata.integrations().filter(|integration| !integration.is_backlog_dropped) {
            integration.filters.iter().for_each(|filter| integrations.insert(filter, ()));
        }
        let (messages, retained) = (find_messages(&metadata), RETAINED.find(&metadata));
        Self { metadata, mappings, mapping_indexes, integrations, messages, retained }
    }

    fn activity_of(&self, mapping: &MqttMapping) -> Option<Arc<Activity>> {
        let index = self.mappings.binary_search_by(|route| route.definition.name.cmp(&mapping.name)).ok()?;
        let route = self.mappings.get(index).filter(|route| *route.definition == *mapping)?;
        Some(Arc::clone(&route.activity))
    }

    pub fn is_for(&self, metadata: &Arc<Metadata>) -> bool {
        Arc::ptr_eq(&self.metadata, metadata)
    }

    pub fn target<'a>(&'a self, device: Option<&MqttDevice>, topic: &'a str) -> Target<'a> {
        device.and_then(|device| private_target(&self.metadata, device, topic)).unwrap_or_else(|| {
            let mut first = usize::MAX;
            self.mapping_indexes.for_each_match(topic, |index| first = first.min(*index));
            self.mappings.get(first).map_or(Target::None, Target::Mapping)
        })
    }

    pub fn has_integration(&self, topic: &str) -> bool {
        let mut is_matched = false;
        self.integrations.for_each_match(topic, |()| is_matched = true);
        is_matched
    }
}
