//! The packets that a client writes.

use std::sync::Arc;

use model::mqtt::Properties;
use model::varint;
use mqtt_protocol_core::mqtt::packet::{
    ContentType, CorrelationData, MessageExpiryInterval, PacketType, PayloadFormat, PayloadFormatIndicator,
    Property, Qos, ReceiveMaximum, ResponseTopic, SessionExpiryInterval, UserProperty, v3_1_1, v5_0,
};
use mqtt_protocol_core::mqtt::result_code::MqttError;

use super::broker::{Broker, Version};

// These are the same in both versions.
pub(crate) const PINGREQ: [u8; 2] = [0xc0, 0];
pub(super) const DISCONNECT: [u8; 2] = [0xe0, 0];

/// The largest remaining length of a packet.
pub(super) const PACKET_BYTES_MAX: usize = (1 << 28) - 1;
/// The unacknowledged messages that a subscriber accepts. Without a value, brokers use a much smaller window.
const RECEIVE_MAXIMUM: u16 = 8_192;

/// A message to publish.
pub(crate) struct Publish {
    pub topic: String,
    pub payload: Arc<[u8]>,
    pub qos: Qos,
    pub retain: bool,
    /// Not sent in version 3.1.1.
    pub properties: Vec<Property>,
}

pub(super) fn connect(broker: &Broker, client_id: &str, is_persistent: bool) -> Result<Vec<u8>, MqttError> {
    macro_rules! encode {
        ($builder:expr) => {{
            let mut packet =
                $builder.client_id(client_id)?.clean_start(!is_persistent).keep_alive(broker.keep_alive_sec);
            if let Some((user, password)) = &broker.user_and_password {
                packet = packet.user_name(user)?;
                if !password.is_empty() {
                    packet = packet.password(password.as_str())?;
                }
            }
            packet.build()?.to_continuous_buffer()
        }};
    }
    Ok(match broker.version {
        Version::V3_1_1 => encode!(v3_1_1::Connect::builder()),
        Version::V5 if is_persistent => {
            let expiry = Property::from(SessionExpiryInterval::new(u32::MAX)?);
            let window = Property::from(ReceiveMaximum::new(RECEIVE_MAXIMUM)?);
            encode!(v5_0::Connect::builder().props(vec![expiry, window]))
        }
        Version::V5 => encode!(v5_0::Connect::builder()),
    })
}

/// Appends a PUBLISH to `output`. `id` is `None` for QoS 0.
pub(crate) fn publish(
    version: Version,
    message: &Publish,
    id: Option<u16>,
    is_duplicate: bool,
    output: &mut Vec<u8>,
) -> Result<(), MqttError> {
    // The library panics on a length that it cannot encode. Half of the maximum leaves room for the headers.
    if message.payload.len() > PACKET_BYTES_MAX / 2 {
        return Err(MqttError::PacketTooLarge);
    }
    macro_rules! encode {
        ($builder:expr) => {{
            let packet = $builder
                .topic_name(&message.topic)?
                .qos(message.qos)
                .retain(message.retain)
                .dup(is_duplicate && id.is_some())
                .packet_id(id)
                .payload(Arc::clone(&message.payload))
                .build()?;
            packet.to_buffers().iter().for_each(|part| output.extend_from_slice(part));
        }};
    }
    match version {
        Version::V3_1_1 => encode!(v3_1_1::Publish::builder()),
        Version::V5 => encode!(v5_0::Publish::builder().props(message.properties.clone())),
    }
    Ok(())
}

/// The properties of a message that is forwarded unchanged.
pub(crate) fn properties(source: &Properties) -> Result<Vec<Property>, MqttError> {
    let single = [
        source.content_type.as_ref().map(|text| ContentType::new(text).map(Property::from)),
        source.response_topic.as_ref().map(|topic| ResponseTopic::new(topic).map(Property::from)),
        source.correlation_data.as_ref().map(|data| CorrelationData::new(data).map(Property::from)),
        source.expiry_sec.map(|seconds| MessageExpiryInterval::new(seconds).map(Property::from)),
        source.is_utf8.then(|| PayloadFormatIndicator::new(PayloadFormat::String).map(Property::from)),
    ];
    let user = source.user.iter().map(|(name, value)| UserProperty::new(name, value).map(Property::from));
    single.into_iter().flatten().chain(user).collect()
}

/// PUBACK, PUBREC, PUBREL or PUBCOMP in the short form, which both versions have.
pub(crate) fn ack(kind: PacketType, id: u16) -> [u8; 4] {
    let flags = if kind == PacketType::Pubrel { 2 } else { 0 };
    let [high, low] = id.to_be_bytes();
    [((kind as u8) << 4) | flags, 2, high, low]
}

/// `options` is the QoS, plus the option bits of version 5.
pub(crate) fn subscribe(version: Version, id: u16, filter: &str, options: u8, output: &mut Vec<u8>) {
    with_filter(0x82, version, id, filter, &[options], output);
}

pub(crate) fn unsubscribe(version: Version, id: u16, filter: &str, output: &mut Vec<u8>) {
    with_filter(0xa2, version, id, filter, &[], output);
}

/// `filter` has at most 65,535 bytes.
fn with_filter(first: u8, version: Version, id: u16, filter: &str, end: &[u8], output: &mut Vec<u8>) {
    let no_properties: &[u8] = if version == Version::V5 { &[0] } else { &[] };
    let filter_bytes = u16::try_from(filter.len()).unwrap_or(u16::MAX).to_be_bytes();
    let body = [id.to_be_bytes().as_slice(), no_properties, &filter_bytes, filter.as_bytes(), end].concat();
    output.push(first);
    varint::put(body.len() as u64, output);
    output.extend(body);
}
