//! Appends the server's packets to one buffer, so that many leave in one write.

use model::mqtt::Message;
use mqtt_protocol_core::mqtt::packet::{self as wire, Property, VariableByteInteger};
use mqtt_protocol_core::mqtt::result_code::MqttError;

use super::{Ack, Connect, Reason, Refusal, Version};

const REASON_BYTES_MAX: usize = 1_024;
const NO_SUBSCRIPTION_EXISTED: u8 = 0x11;
const PACKET_ID_NOT_FOUND: u8 = 0x92;

/// The bytes that wait to be written to one client.
#[derive(Debug)]
pub(in crate::mqtt) struct Output {
    pub bytes: Vec<u8>,
    pub version: Version,
    packet_bytes_max: usize,
    wants_reasons: bool,
}

/// What CONNACK tells an MQTT 5 client.
pub(in crate::mqtt) struct Grant<'a> {
    pub assigned_client_id: Option<&'a str>,
    /// Set if it differs from the client's.
    pub keep_alive_sec: Option<u16>,
    pub receive_maximum: u16,
    pub packet_bytes_max: u32,
    pub topic_alias_max: u16,
}

impl Output {
    pub const fn new(version: Version) -> Self {
        Self { bytes: Vec::new(), version, packet_bytes_max: usize::MAX, wants_reasons: true }
    }

    /// Applies the client's limits to the following packets.
    pub const fn limit(&mut self, connect: &Connect) {
        self.packet_bytes_max = connect.packet_bytes_max as usize;
        self.wants_reasons = connect.wants_reasons;
    }

    pub fn accept(&mut self, grant: &Grant<'_>) {
        let mut properties = Vec::new();
        add(&mut properties, wire::SessionExpiryInterval::new(0));
        add(&mut properties, wire::ReceiveMaximum::new(grant.receive_maximum));
        add(&mut properties, wire::MaximumPacketSize::new(grant.packet_bytes_max));
        add(&mut properties, wire::TopicAliasMaximum::new(grant.topic_alias_max));
        add(&mut properties, wire::SubscriptionIdentifierAvailable::new(0));
        if let Some(seconds) = grant.keep_alive_sec {
            add(&mut properties, wire::ServerKeepAlive::new(seconds));
        }
        if let Some(id) = grant.assigned_client_id {
            add(&mut properties, wire::AssignedClientIdentifier::new(id));
        }
        self.packet(0x20, &[&[0, 0]], &properties, &[]);
    }

    /// A CONNACK that refuses, if the version has a code for the reason.
    pub fn refuse(&mut self, refusal: &Refusal) {
        let code = match (self.version, refusal.reason) {
            (Version::V5, reason) => reason as u8,
            (_, Reason::UnsupportedVersion) => 1,
            (_, Reason::InvalidClientId) => 2,
            (_, Reason::Unavailable | Reason::QuotaExceeded) => 3,
            (_, Reason::BadCredentials) => 4,
            (_, Reason::NotAuthorized | Reason::Banned) => 5,
            _ => return,
        };
        self.explained(0x20, &[0, code], Some(refusal), &[]);
    }

    /// PUBACK or PUBREC. MQTT 3.1.1 cannot tell a refusal from success.
    pub fn acknowledge(&mut self, ack: Ack, refusal: Option<&Refusal>) {
        let (header, [high, low]) = match ack {
            Ack::None => return,
            Ack::Puback(id) => (0x40, id.to_be_bytes()),
            Ack::Pubrec(id) => (0x50, id.to_be_bytes()),
        };
        match refusal.filter(|_| self.version == Version::V5) {
            None => self.bytes.extend([header, 2, high, low]),
            Some(refusal) => {
                let why = Some(refusal).filter(|_| self.wants_reasons);
                self.explained(header, &[high, low, refusal.reason as u8], why, &[]);
            }
        }
    }

    pub fn pubcomp(&mut self, id: u16, is_known: bool) {
        let [high, low] = id.to_be_bytes();
        if is_known || self.version == Version::V311 {
            self.bytes.extend([0x70, 2, high, low]);
        } else {
            self.bytes.extend([0x70, 3, high, low, PACKET_ID_NOT_FOUND]);
        }
    }

    /// `results` has the granted QoS of each filter.
    pub fn suback(&mut self, id: u16, results: &[Result<u8, Refusal>]) {
        let code = |result: &Result<u8, Refusal>| match result {
            Ok(qos) => *qos,
            Err(refusal) if self.version == Version::V5 => refusal.reason as u8,
            Err(_) => 0x80,
        };
        let codes: Vec<u8> = results.iter().map(code).collect();
        let why = results.iter().find_map(|result| result.as_ref().err()).filter(|_| self.wants_reasons);
        self.explained(0x90, &id.to_be_bytes(), why, &codes);
    }

    pub fn unsuback(&mut self, id: u16, existed: &[bool]) {
        let codes = existed.iter().map(|&existed| if existed { 0 } else { NO_SUBSCRIPTION_EXISTED });
        let codes: Vec<u8> = codes.filter(|_| self.version == Version::V5).collect();
        self.packet(0xB0, &[&id.to_be_bytes()], &[], &codes);
    }

    pub fn pingresp(&mut self) {
        self.bytes.extend([0xD0, 0]);
    }

    /// Only an MQTT 5 server sends DISCONNECT.
    pub fn disconnect(&mut self, refusal: &Refusal) {
        if self.version == Version::V5 {
            self.explained(0xE0, &[refusal.reason as u8], Some(refusal), &[]);
        }
    }

    /// With QoS 1 if it has an `id`. Returns false if the packet is larger than the client accepts.
    pub fn publish(&mut self, message: &Message, id: Option<u16>, retain: bool, age_sec: u32) -> bool {
        let Ok(topic_bytes) = u16::try_from(message.topic.len()) else { return false };
        let header = 0x30 | u8::from(id.is_some()) << 1 | u8::from(retain);
        let id = id.map(u16::to_be_bytes);
        let id: &[u8] = id.as_ref().map_or(&[], |id| id);
        let properties = if self.version == Version::V5 { properties(message, age_sec) } else { Vec::new() };
        let head: [&[u8]; 3] = [&topic_bytes.to_be_bytes(), message.topic.as_bytes(), id];
        self.packet(header, &head, &properties, &message.payload)
    }

    /// A packet with a reason string, or without if the string would make it too large.
    fn explained(&mut self, header: u8, head: &[u8], why: Option<&Refusal>, tail: &[u8]) {
        let mut properties = Vec::new();
        if let Some(Refusal { text, .. }) = why {
            let text = text.get(..text.floor_char_boundary(REASON_BYTES_MAX)).unwrap_or_default();
            // Some clients treat a control character as a malformed packet.
            add(&mut properties, wire::ReasonString::new(text.replace(char::is_control, " ")));
        }
        if !self.packet(header, &[head], &properties, tail) {
            self.packet(header, &[head], &[], tail);
        }
    }

    /// Appends `head`, `properties` for MQTT 5, and `tail`. Returns false if that is too large.
    fn packet(&mut self, header: u8, head: &[&[u8]], properties: &[u8], tail: &[u8]) -> bool {
        let length = |bytes: usize| VariableByteInteger::from_u32(bytes.try_into().ok()?);
        let Some(properties_length) = length(properties.len()) else { return false };
        let rest: &[&[u8]] = match self.version {
            Version::V311 => &[tail],
            Version::V5 => &[properties_length.as_bytes(), properties, tail],
        };
        let body_bytes = head.iter().chain(rest).map(|part| part.len()).sum();
        let Some(body_length) = length(body_bytes) else { return false };
        let bytes = 1 + body_length.size() + body_bytes;
        if bytes > self.packet_bytes_max {
            return false;
        }
        self.bytes.reserve(bytes);
        self.bytes.push(header);
        self.bytes.extend_from_slice(body_length.as_bytes());
        head.iter().chain(rest).for_each(|part| self.bytes.extend_from_slice(part));
        true
    }
}

fn properties(message: &Message, age_sec: u32) -> Vec<u8> {
    let (from, mut bytes) = (&message.properties, Vec::new());
    if from.is_utf8 {
        add(&mut bytes, wire::PayloadFormatIndicator::new(wire::PayloadFormat::String));
    }
    if let Some(seconds) = from.expiry_sec {
        add(&mut bytes, wire::MessageExpiryInterval::new(seconds.saturating_sub(age_sec)));
    }
    if let Some(text) = &from.content_type {
        add(&mut bytes, wire::ContentType::new(text));
    }
    if let Some(topic) = &from.response_topic {
        add(&mut bytes, wire::ResponseTopic::new(topic));
    }
    if let Some(data) = &from.correlation_data {
        add(&mut bytes, wire::CorrelationData::new(data));
    }
    for (name, value) in &from.user {
        add(&mut bytes, wire::UserProperty::new(name, value));
    }
    bytes
}

/// The constructors fail only on values that neither a packet nor the checked settings can hold.
fn add(bytes: &mut Vec<u8>, property: Result<impl Into<Property>, MqttError>) {
    if let Ok(property) = property {
        bytes.extend(property.into().to_continuous_buffer());
    }
}
