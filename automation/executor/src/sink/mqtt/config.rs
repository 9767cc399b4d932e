//! The `clientConfiguration` of an MQTT sink.

use std::time::Duration;

use model::Result;
use model::fields::Fields;
use model::mqtt::{Filter, is_system_topic};
use mqtt_protocol_core::mqtt::packet::Qos;

use super::loop_guard;
use crate::envelope::Format;
use crate::sink::mqtt_client::{Broker, client_id, is_forbidden, reconnect_period};
use crate::sink_context::Context;
use crate::template::{PayloadTemplate, Template, parse_missing};

pub(super) const TOPIC_KEY: &str = "topicName";

/// It has no `Debug`, because it holds secrets.
#[derive(Clone)]
pub(crate) struct MqttConfig {
    pub(super) broker: Broker,
    pub(super) client_id: String,
    /// `None` never reconnects.
    pub(super) reconnect_period: Option<Duration>,
    pub(super) topic: Template,
    /// See [`check_topic`].
    pub(super) is_reserved_topic: bool,
    pub(super) qos: Qos,
    pub(super) uses_message_qos: bool,
    pub(super) retain: bool,
    pub(super) uses_message_retain: bool,
    pub(super) format: Format,
    pub(super) payload: Option<PayloadTemplate>,
    pub(super) is_missing_empty: bool,
    pub(super) filters: Vec<Filter>,
    pub(super) is_spread: bool,
    pub(super) pack_timeout: Duration,
}

impl MqttConfig {
    pub(in crate::sink) fn parse(fields: &mut Fields, context: &Context<'_>) -> Result<Self> {
        let broker = Broker::of_integration(fields)?;
        let (topic, is_reserved_topic) = topic(fields, context, &broker.host.to_str(), broker.port)?;
        Ok(Self {
            topic,
            is_reserved_topic,
            broker,
            client_id: client_id(fields)?.ok_or_else(|| fields.invalid("clientId", "is required"))?,
            reconnect_period: reconnect_period(fields)?,
            qos: qos(fields.integer("qos", 0..=2)?.unwrap_or(1)),
            uses_message_qos: fields.boolean("useMsgQoS")?.unwrap_or(true),
            retain: fields.boolean("retained")?.unwrap_or(false),
            uses_message_retain: fields.boolean("useMsgRetain")?.unwrap_or(true),
            format: Format::parse(fields)?,
            payload: PayloadTemplate::parse(fields, context)?,
            is_missing_empty: parse_missing(fields)?,
            filters: context.filters.to_vec(),
            is_spread: context.is_spread,
            pack_timeout: context.delivery.pack_timeout,
        })
    }
}

pub(super) const fn qos(level: u32) -> Qos {
    match level {
        0 => Qos::AtMostOnce,
        1 => Qos::AtLeastOnce,
        _ => Qos::ExactlyOnce,
    }
}

/// Also returns the result of [`check_topic`].
fn topic(fields: &mut Fields, context: &Context<'_>, host: &str, port: u16) -> Result<(Template, bool)> {
    let name = fields.text(TOPIC_KEY)?;
    let uses_message_topic = fields.boolean("useMsgTopicName")?;
    if uses_message_topic == Some(true) && !context.is_mqtt_source() {
        return Err(fields
            .invalid("useMsgTopicName", "cannot be true, because the source is not MQTT")
            .hint("remove it, and set topicName"));
    }
    let (key, text) = if uses_message_topic.unwrap_or(context.is_mqtt_source()) {
        if name.is_some() && uses_message_topic.is_none() {
            fields.warn(TOPIC_KEY, "has no effect unless useMsgTopicName is false");
        }
        ("useMsgTopicName", "${topic}")
    } else {
        (TOPIC_KEY, name.as_deref().unwrap_or("tbmq/messages"))
    };
    let template = Template::of_field(fields, TOPIC_KEY, text, context)?;
    let is_reserved = check_topic(fields, TOPIC_KEY, &template)?;
    if context.mqtt_listeners.iter().any(|listener| loop_guard::is_listener(host, port, listener))
        && loop_guard::can_match(template.pieces(), context.filters)
    {
        return Err(fields
            .invalid(key, "makes a loop: the broker is this cluster's listener, and the topic can match the source's filters")
            .hint("set useMsgTopicName to false, and topicName to a topic that the filters do not match"));
    }
    Ok((template, is_reserved))
}

/// Checks the text around the placeholders of the member `key`. Returns whether it starts with `$`, as `$aws/..` does.
pub(crate) fn check_topic(fields: &Fields, key: &str, topic: &Template) -> Result<bool> {
    let sample = topic.sample();
    if is_topic(&sample, true) {
        return Ok(sample.starts_with('$'));
    }
    Err(fields.invalid(key, "must be a topic name: without +, # and control characters, and not under $SYS"))
}

/// Topics that start with `$` control a broker, so only a template's own text may allow them, and never a message's value.
pub(crate) fn is_topic(text: &str, allows_reserved: bool) -> bool {
    let plain = text.strip_prefix('$').filter(|_| allows_reserved).unwrap_or(text);
    model::mqtt::check_topic(plain).is_ok() && !is_system_topic(text) && !text.contains(is_forbidden)
}
