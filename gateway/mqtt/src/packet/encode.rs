//! Appends the server's packets to one buffer, so that many leave in one write.

use std::sync::Arc;

use model::mqtt::{Message, Properties};
use model::varint;
use mqtt_protocol_core::mqtt::packet::{self as wire, Property, PropertyId};
use mqtt_protocol_core::mqtt::result_code::MqttError;

use super::drain::{LargePayload, PIECE_BYTES};
use super::{Ack, Connect, Reason, Refusal, Version};

const REASON_BYTES_MAX: usize = 1_024;
const NO_SUBSCRIPTION_EXISTED: u8 = 0x11;
const PACKET_ID_NOT_FOUND: u8 = 0x92;
/// The largest variable byte integer.
const VARIABLE_MAX: usize = (1 << 28) - 1;

/// The bytes that wait to be written to one client.
#[derive(Debug)]
pub(crate) struct Output {
    /// All but `large`.
    pub bytes: Vec<u8>,
    pub version: Version,
    pub(super) large: Option<Box<LargePayload>>,
    packet_bytes_max: usize,
    wants_reasons: bool,
}

/// What CONNACK tells a client, as far as its version has a place for it.
pub(crate) struct Grant<'a> {
    pub is_session_present: bool,
    /// Set if it differs from the client's.
    pub session_expiry_sec: Option<u32>,
    pub assigned_client_id: Option<&'a str>,
    /// Set if it differs from the client's.
    pub keep_alive_sec: Option<u16>,
    pub receive_maximum: u16,
    pub packet_bytes_max: u32,
    pub topic_alias_max: u16,
}

/// What a PUBLISH has besides its message.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Envelope<'a> {
    /// Gives the QoS and the packet id.
    pub ack: Ack,
    pub retain: bool,
    pub is_dup: bool,
    /// How long the message has waited. It is deducted from its expiry interval.
    pub age_sec: u32,
    pub subscription_ids: &'a [u32],
}

impl Output {
    pub const fn new(version: Version) -> Self {
        Self { bytes: Vec::new(), version, large: None, packet_bytes_max: usize::MAX, wants_reasons: true }
    }

    /// Applies the client's limits to the following packets.
    pub const fn limit(&mut self, connect: &Connect) {
        self.packet_bytes_max = connect.packet_bytes_max as usize;
        self.wants_reasons = connect.wants_reasons;
    }

    /// A CONNACK that accepts. QoS 2, retained messages, wildcards, subscription identifiers and shared subscriptions are
    /// available if it does not mention them.
    pub fn accept(&mut self, grant: &Grant<'_>) {
        let mut properties = Vec::new();
        if let Some(seconds) = grant.session_expiry_sec {
            add(&mut properties, wire::SessionExpiryInterval::new(seconds));
        }
        add(&mut properties, wire::ReceiveMaximum::new(grant.receive_maximum));
        add(&mut properties, wire::MaximumPacketSize::new(grant.packet_bytes_max));
        add(&mut properties, wire::TopicAliasMaximum::new(grant.topic_alias_max));
        if let Some(seconds) = grant.keep_alive_sec {
            add(&mut properties, wire::ServerKeepAlive::new(seconds));
        }
        if let Some(id) = grant.assigned_client_id {
            add(&mut properties, wire::AssignedClientIdentifier::new(id));
        }
        let flags = u8::from(grant.is_session_present && self.version != Version::V31);
        self.packet(0x20, &[flags, 0], &properties, &[]);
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

    /// PUBACK or PUBREC. Only MQTT 5 can tell a refusal from success.
    pub fn acknowledge(&mut self, ack: Ack, refusal: Option<&Refusal>) {
        let (header, [high, low]) = match ack {
            Ack::None => return,
            Ack::Puback(id) => (0x40, id.to_be_bytes()),
            Ack::Pubrec(id) => (0x50, id.to_be_bytes()),
        };
        match refusal.filter(|_| self.version == Version::V5) {
            None => self.bytes.extend([header, 2, high, low]),
            Some(refusal) => {
                let why = self.wants_reasons.then_some(refusal);
                // Clients treat a code that the standard does not list for the packet as a protocol error.
                let reason = match refusal.reason {
                    Reason::PacketTooLarge => Reason::QuotaExceeded,
                    reason => reason,
                };
                self.explained(header, &[high, low, reason as u8], why, &[]);
            }
        }
    }

    pub fn pubrel(&mut self, id: u16, is_known: bool) {
        self.release(0x62, id, is_known);
    }

    pub fn pubcomp(&mut self, id: u16, is_known: bool) {
        self.release(0x70, id, is_known);
    }

    fn release(&mut self, header: u8, id: u16, is_known: bool) {
        let [high, low] = id.to_be_bytes();
        if is_known || self.version != Version::V5 {
            self.bytes.extend([header, 2, high, low]);
        } else {
            self.bytes.extend([header, 3, high, low, PACKET_ID_NOT_FOUND]);
        }
    }

    /// `results` has the granted QoS of each filter. MQTT 3.1 has no code for a failure, and ignores the high bits.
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
        self.packet(0xB0, &id.to_be_bytes(), &[], &codes);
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

    /// Like [`Self::publish`], but one large payload at a time is not copied.
    pub fn deliver(&mut self, message: &Arc<Message>, envelope: &Envelope<'_>) -> bool {
        if message.payload.len() <= PIECE_BYTES || self.large.is_some() {
            return self.publish(message, envelope);
        }
        let fits = self.publish_with(message, envelope, &[]);
        self.large = fits.then(|| Box::new(LargePayload::new(self.bytes.len(), Arc::clone(message))));
        fits
    }

    /// Returns false if the packet is larger than the client accepts.
    pub fn publish(&mut self, message: &Message, envelope: &Envelope<'_>) -> bool {
        self.publish_with(message, envelope, &message.payload)
    }

    /// Appends only `payload`, the start of the message's. It runs for each subscriber of each message, and writes straight
    /// into the buffer.
    fn publish_with(&mut self, message: &Message, envelope: &Envelope<'_>, payload: &[u8]) -> bool {
        let Ok(topic_bytes) = u16::try_from(message.topic.len()) else { return false };
        let (qos, id): (u8, _) = match envelope.ack {
            Ack::None => (0, None),
            Ack::Puback(id) => (1, Some(id)),
            Ack::Pubrec(id) => (2, Some(id)),
        };
        let mut body_bytes = 2 + message.topic.len() + id.map_or(0, |_| 2) + message.payload.len();
        let (is_v5, mut properties_bytes) = (self.version == Version::V5, 0);
        if is_v5 {
            put_properties(&message.properties, envelope, |part| properties_bytes += part.len());
            body_bytes += varint::length(properties_bytes as u64) + properties_bytes;
        }
        let header = 0x30 | u8::from(envelope.is_dup) << 3 | qos << 1 | u8::from(envelope.retain);
        if !self.start(header, body_bytes, message.payload.len() - payload.len()) {
            return false;
        }
        let bytes = &mut self.bytes;
        bytes.extend_from_slice(&topic_bytes.to_be_bytes());
        bytes.extend_from_slice(message.topic.as_bytes());
        if let Some(id) = id {
            bytes.extend_from_slice(&id.to_be_bytes());
        }
        if is_v5 {
            varint::put(properties_bytes as u64, bytes);
            put_properties(&message.properties, envelope, |part| bytes.extend_from_slice(part));
        }
        bytes.extend_from_slice(payload);
        true
    }

    /// A packet with a reason string, or without if the string would make it too large.
    fn explained(&mut self, header: u8, head: &[u8], why: Option<&Refusal>, tail: &[u8]) {
        let mut properties = Vec::new();
        if let Some(Refusal { text, .. }) = why {
            let text = text.get(..text.floor_char_boundary(REASON_BYTES_MAX)).unwrap_or_default();
            // Some clients treat a control character as a malformed packet.
            add(&mut properties, wire::ReasonString::new(text.replace(char::is_control, " ")));
        }
        if !self.packet(header, head, &properties, tail) {
            self.packet(header, head, &[], tail);
        }
    }

    /// Appends `head`, `properties` for MQTT 5, and `tail`. Returns false if that is too large.
    fn packet(&mut self, header: u8, head: &[u8], properties: &[u8], tail: &[u8]) -> bool {
        let is_v5 = self.version == Version::V5;
        let properties_bytes =
            if is_v5 { varint::length(properties.len() as u64) + properties.len() } else { 0 };
        let fits = self.start(header, head.len() + properties_bytes + tail.len(), 0);
        if fits {
            self.bytes.extend_from_slice(head);
            if is_v5 {
                varint::put(properties.len() as u64, &mut self.bytes);
                self.bytes.extend_from_slice(properties);
            }
            self.bytes.extend_from_slice(tail);
        }
        fits
    }

    /// Appends the fixed header and makes room for all but `omitted_bytes` of the body, unless the packet is too large.
    fn start(&mut self, header: u8, body_bytes: usize, omitted_bytes: usize) -> bool {
        let bytes = 1 + varint::length(body_bytes as u64) + body_bytes;
        if body_bytes > VARIABLE_MAX || bytes > self.packet_bytes_max {
            return false;
        }
        self.bytes.reserve(bytes - omitted_bytes);
        self.bytes.push(header);
        varint::put(body_bytes as u64, &mut self.bytes);
        true
    }
}

/// Passes the encoded properties of a PUBLISH to `put`, piece by piece.
fn put_properties(from: &Properties, envelope: &Envelope<'_>, mut put: impl FnMut(&[u8])) {
    if from.is_utf8 {
        put(&[PropertyId::PayloadFormatIndicator as u8, 1]);
    }
    if let Some(seconds) = from.expiry_sec {
        put(&[PropertyId::MessageExpiryInterval as u8]);
        put(&seconds.saturating_sub(envelope.age_sec).to_be_bytes());
    }
    if let Some(text) = &from.content_type {
        put_strings(PropertyId::ContentType, &[text.as_bytes()], &mut put);
    }
    if let Some(topic) = &from.response_topic {
        put_strings(PropertyId::ResponseTopic, &[topic.as_bytes()], &mut put);
    }
    if let Some(data) = &from.correlation_data {
        put_strings(PropertyId::CorrelationData, &[data.as_slice()], &mut put);
    }
    for (name, value) in &from.user {
        put_strings(PropertyId::UserProperty, &[name.as_bytes(), value.as_bytes()], &mut put);
    }
    for &id in envelope.subscription_ids {
        put(&[PropertyId::SubscriptionIdentifier as u8]);
        varint::write(id.into(), |byte| put(&[byte]));
    }
}

/// Leaves out a property that is longer than any packet could have brought in.
fn put_strings(id: PropertyId, strings: &[&[u8]], put: &mut impl FnMut(&[u8])) {
    if strings.iter().any(|string| u16::try_from(string.len()).is_err()) {
        return;
    }
    put(&[id as u8]);
    for string in strings {
        put(&u16::try_from(string.len()).unwrap_or_default().to_be_bytes());
        put(string);
    }
}

/// The constructors fail only on values that neither a packet nor the checked settings can hold.
fn add(bytes: &mut Vec<u8>, property: Result<impl Into<Property>, MqttError>) {
    if let Ok(property) = property {
        bytes.extend(property.into().to_continuous_buffer());
    }
}
