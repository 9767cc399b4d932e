//! The topics of the device API that the listener answers itself.

use model::mqtt::Message;
use services::is_device_api;

/// Reports changes of a device's shared attributes.
pub(super) const ATTRIBUTES: &str = "v1/devices/me/attributes";

/// The `ID` of `v1/devices/me/attributes/request/ID`.
pub(super) fn attribute_request_id(topic: &str) -> Option<&str> {
    topic.strip_prefix("v1/devices/me/attributes/request/")
}

/// The topic of the answer to an attribute request.
pub(super) fn attribute_response_topic(request_topic: &str) -> String {
    format!("v1/devices/me/attributes/response/{}", attribute_request_id(request_topic).unwrap_or_default())
}

/// All devices use the same topic names, so a retained message would reach other devices.
pub(super) fn keep_private(message: &mut Message) {
    message.retain = message.retain && !is_device_api(&message.topic);
}
