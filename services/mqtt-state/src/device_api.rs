//! The topics of ThingsBoard's device API.

/// Whether a topic, or every topic that a filter matches, belongs to the device API.
#[must_use]
pub fn is_device_api(topic: &str) -> bool {
    topic.starts_with("v1/devices/me/") || topic.starts_with("v2/")
}
