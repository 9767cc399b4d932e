//! What a sink, its envelopes and its templates know of their integration.

use std::collections::BTreeMap;

use model::integration::IntegrationId;
use model::mqtt::Filter;

use crate::Settings;
use crate::delivery::Delivery;

/// The user's constants, which envelopes and templates contain.
pub(crate) type Metadata = BTreeMap<String, String>;

/// The rest of an integration, for parsing its `clientConfiguration`.
#[derive(Clone, Copy)]
pub(crate) struct Context<'a> {
    pub delivery: Delivery,
    pub metadata: &'a Metadata,
    /// Empty unless the source is MQTT.
    pub filters: &'a [Filter],
    pub is_spread: bool,
    /// `host:port` of the cluster's own MQTT listeners. Known only in a validation, and empty otherwise.
    pub mqtt_listeners: &'a [String],
    pub reads_alerts: bool,
}

impl Context<'_> {
    pub(crate) const fn is_mqtt_source(&self) -> bool {
        !self.filters.is_empty()
    }
}

/// What a sink is opened with.
#[derive(Clone, Copy)]
pub(crate) struct OpenContext<'a> {
    /// All zeros in a validation or a connection check.
    pub id: IntegrationId,
    pub name: &'a str,
    pub service_id: &'a str,
    pub settings: &'a Settings,
    pub metadata: &'a Metadata,
}

#[cfg(test)]
impl<'a> OpenContext<'a> {
    /// On the executor `e1`.
    pub(crate) const fn for_test(name: &'a str, settings: &'a Settings, metadata: &'a Metadata) -> Self {
        Self { id: IntegrationId([0; 16]), name, service_id: "e1", settings, metadata }
    }
}
