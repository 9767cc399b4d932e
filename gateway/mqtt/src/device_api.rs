//! What the session has to know about the device API.

use model::mqtt::Message;
use services::{ApiRequest, is_device_api};

/// Whether the listener answers the message instead of storing it.
pub(super) fn is_request(message: &Message, is_gateway: bool) -> bool {
    ApiRequest::of(message, is_gateway).is_some()
}

/// All devices use the same topic names, so a retained message would reach other devices.
pub(super) fn keep_private(message: &mut Message) {
    message.retain = message.retain && !is_device_api(&message.topic);
}
