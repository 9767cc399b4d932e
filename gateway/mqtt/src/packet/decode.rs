//! Splits the input into packets, and parses those after CONNECT.
//!
//! The library's parsers leave reserved flags, packet id 0, trailing bytes and NUL in strings to the caller.

use std::num::NonZeroU32;

use ingest::RejectedValue;
use model::mqtt::{Message, Properties};
use mqtt_protocol_core::mqtt::packet::{
    DecodeResult, Property, RetainHandling, SubEntry, VariableByteInteger, v3_1_1 as v3, v5_0 as v5,
};
use mqtt_protocol_core::mqtt::result_code::{DisconnectReasonCode, MqttError};

use super::{Ack, Alias, Options, Packet, Publish, Reason, Refusal, SendRetained, Version};

pub(super) type Result<T> = std::result::Result<T, Refusal>;

pub(super) const CONNECT: u8 = 0x10;
/// A client that has not logged in can make the server buffer this much. It has room for the largest will payload.
const CONNECT_BYTES_MAX: usize = 128 << 10;
/// How much of an oversized PUBLISH is read. It has room for the longest topic and the packet id.
const OVERSIZED_HEAD_BYTES: usize = 68 << 10;
/// How much of an oversized payload is kept. The rejected log cuts it once more, between two characters.
const OVERSIZED_SAMPLE_BYTES: usize = RejectedValue::VALUE_BYTES_MAX + 1;

/// One packet, not parsed yet. It is complete, unless it is an oversized PUBLISH.
pub(crate) struct Frame<'a> {
    header: u8,
    pub(super) body: &'a [u8],
    /// Its length in the input.
    pub bytes: usize,
    /// The rest of an oversized PUBLISH, which the caller has to discard.
    pub bytes_to_skip: usize,
    is_oversized: bool,
}

/// The first byte, and the start and end of the body.
pub(super) fn fixed_header(input: &[u8]) -> Result<Option<(u8, usize, usize)>> {
    let Some((&header, rest)) = input.split_first() else { return Ok(None) };
    match VariableByteInteger::decode_stream(rest) {
        DecodeResult::Ok(length, used) => Ok(Some((header, 1 + used, 1 + used + length.to_u32() as usize))),
        DecodeResult::Incomplete => Ok(None),
        DecodeResult::Err(_) => Err(malformed("remaining length")),
    }
}

impl<'a> Frame<'a> {
    /// The first packet of `input`, once enough of it is there. An oversized one other than PUBLISH is refused as soon as
    /// its length is known.
    pub fn first(input: &'a [u8], bytes_max: u32) -> Result<Option<Self>> {
        let Some((header, start, end)) = fixed_header(input)? else { return Ok(None) };
        let is_oversized = end > bytes_max as usize;
        if is_oversized && header >> 4 != 3 {
            let text = format!("the packet is too large: bytes={end} max_packet_bytes={bytes_max}");
            return Err(Reason::PacketTooLarge.because(text));
        }
        if header == CONNECT && end > CONNECT_BYTES_MAX {
            let text = format!("CONNECT is too large: bytes={end} max={CONNECT_BYTES_MAX}");
            return Err(Reason::PacketTooLarge.because(text));
        }
        let bytes = if is_oversized { end.min(OVERSIZED_HEAD_BYTES) } else { end };
        let frame = |body| Self { header, body, bytes, bytes_to_skip: end - bytes, is_oversized };
        Ok(input.get(start..bytes).map(frame))
    }

    /// How much input [`Self::first`] needs for the packet that starts `input`, or 0 if that is not known.
    pub fn needed_bytes(input: &[u8], bytes_max: u32) -> usize {
        let Ok(Some((_, _, end))) = fixed_header(input) else { return 0 };
        if end > bytes_max as usize { end.min(OVERSIZED_HEAD_BYTES) } else { end }
    }

    /// Parses a packet after CONNECT. A message gets the fields that the packet lacks from `blank`.
    pub fn packet(&self, version: Version, blank: &Message) -> Result<Packet> {
        let (body, is_v5) = (self.body, version == Version::V5);
        match self.standard_header(version) {
            0x38 | 0x39 if version != Version::V31 => Err(malformed("PUBLISH: QoS 0 cannot have DUP")),
            0x30..=0x3F => self.publish(is_v5, blank).map(Packet::Publish),
            // The library would take a third byte for a reason code.
            0x40 | 0x50 | 0x62 | 0x70 if version == Version::V311 && body.len() > 2 => {
                Err(malformed("acknowledgement: bytes follow the packet id"))
            }
            0x40 if is_v5 => self.id("PUBACK", v5::Puback::parse).map(Packet::Puback),
            0x40 => self.id("PUBACK", v3::Puback::parse).map(Packet::Puback),
            0x50 if is_v5 => {
                let is_refused = body.get(2).is_some_and(|&code| code >= 0x80);
                Ok(Packet::Pubrec { id: self.id("PUBREC", v5::Pubrec::parse)?, is_refused })
            }
            0x50 => Ok(Packet::Pubrec { id: self.id("PUBREC", v3::Pubrec::parse)?, is_refused: false }),
            0x62 if is_v5 => self.id("PUBREL", v5::Pubrel::parse).map(Packet::Pubrel),
            0x62 => self.id("PUBREL", v3::Pubrel::parse).map(Packet::Pubrel),
            0x70 if is_v5 => self.id("PUBCOMP", v5::Pubcomp::parse).map(Packet::Pubcomp),
            0x70 => self.id("PUBCOMP", v3::Pubcomp::parse).map(Packet::Pubcomp),
            0x82 if is_v5 => subscribe_v5(body),
            0x82 => subscribe_v3(body),
            0xA2 if is_v5 => {
                let packet = parse("UNSUBSCRIBE", body, v5::Unsubscribe::parse)?;
                unsubscribe(packet.packet_id(), packet.entries())
            }
            0xA2 => {
                let packet = parse("UNSUBSCRIBE", body, v3::Unsubscribe::parse)?;
                unsubscribe(packet.packet_id(), packet.entries())
            }
            0xC0 if body.is_empty() => Ok(Packet::Pingreq),
            0xE0 if body.is_empty() => Ok(Packet::Disconnect { keeps_will: false, session_expiry_sec: None }),
            0xE0 if is_v5 => disconnect_v5(body),
            // The types that a client may send.
            0x40..=0x8F | 0xA0..=0xAF | 0xC0..=0xCF | 0xE0..=0xEF => {
                Err(malformed(&format!("flags or length: header={:#04x}", self.header)))
            }
            _ => {
                Err(Reason::ProtocolError.because(format!("unexpected packet: header={:#04x}", self.header)))
            }
        }
    }

    /// The first byte with the flags that MQTT 3.1.1 has fixed. In MQTT 3.1, any packet that is sent again has DUP.
    const fn standard_header(&self, version: Version) -> u8 {
        match (version, self.header & 0xF0) {
            (Version::V311 | Version::V5, _) | (_, 0x30) => self.header,
            (_, kind @ (0x60 | 0x80 | 0xA0)) => kind | 2,
            (_, kind) => kind,
        }
    }

    /// The packet id of an acknowledgement. `check` parses the rare one that has more than that.
    fn id<T>(&self, name: &str, check: impl FnOnce(&[u8]) -> Parsed<T>) -> Result<u16> {
        let (id, rest) = split_u16(self.body).ok_or_else(|| malformed(name))?;
        if !rest.is_empty() {
            parse(name, self.body, check)?;
        }
        nonzero(id)
    }

    /// The library would copy the whole packet, so it gets only the part before the payload, and only to read properties.
    fn publish(&self, is_v5: bool, blank: &Message) -> Result<Publish> {
        let (flags, invalid) = (self.header & 0x0F, || malformed("PUBLISH"));
        let (topic, rest) = split_string(self.body).ok_or_else(invalid)?;
        let (ack, mut payload) = match (flags >> 1 & 3, split_u16(rest)) {
            (0, _) => (Ack::None, rest),
            (1, Some((id, rest))) => (Ack::Puback(nonzero(id)?), rest),
            (2, Some((id, rest))) => (Ack::Pubrec(nonzero(id)?), rest),
            _ => return Err(invalid()),
        };
        let mut message = Message {
            topic: text("topic", topic)?,
            qos: flags >> 1 & 3,
            retain: flags & 1 == 1,
            ..blank.clone()
        };
        let mut alias = Alias::None;
        if is_v5 {
            match (payload, skip_properties(payload)) {
                ([], _) => {}
                ([0, rest @ ..], _) => payload = rest,
                (_, Some(rest)) => {
                    let head = self.body.get(..self.body.len() - rest.len()).unwrap_or_default();
                    (alias, payload) = (read_properties(flags, head, &mut message)?, rest);
                }
                (_, None) if self.bytes_to_skip > 0 => (alias, payload) = (Alias::Unknown, &[]),
                (_, None) => return Err(invalid()),
            }
        }
        if self.is_oversized {
            payload = payload.get(..OVERSIZED_SAMPLE_BYTES).unwrap_or(payload);
        }
        message.payload = payload.to_vec();
        let oversized_bytes = self.is_oversized.then_some(self.bytes + self.bytes_to_skip);
        Ok(Publish { ack, is_dup: flags & 8 != 0, alias, message, oversized_bytes })
    }
}

/// A packet and its length, as the library's parsers return them.
pub(super) type Parsed<T> = std::result::Result<(T, usize), MqttError>;

/// Calls one of the library's parsers, which must use all of `body`.
pub(super) fn parse<T>(name: &str, body: &[u8], parser: impl FnOnce(&[u8]) -> Parsed<T>) -> Result<T> {
    match parser(body) {
        Ok((packet, used)) if used == body.len() => Ok(packet),
        Err(MqttError::ProtocolError) => Err(Reason::ProtocolError.because(format!("invalid {name}"))),
        _ => Err(malformed(name)),
    }
}

fn split_u16(bytes: &[u8]) -> Option<(u16, &[u8])> {
    bytes.split_first_chunk().map(|(number, rest)| (u16::from_be_bytes(*number), rest))
}

fn split_string(bytes: &[u8]) -> Option<(&str, &[u8])> {
    let (length, rest) = split_u16(bytes)?;
    let (text, rest) = rest.split_at_checked(length.into())?;
    Some((std::str::from_utf8(text).ok()?, rest))
}

/// What follows the properties at the start of `bytes`.
fn skip_properties(bytes: &[u8]) -> Option<&[u8]> {
    let DecodeResult::Ok(length, used) = VariableByteInteger::decode_stream(bytes) else { return None };
    bytes.get(used + length.to_u32() as usize..)
}

/// Gives `message` the properties in `head`, the body of a PUBLISH without its payload.
fn read_properties(flags: u8, head: &[u8], message: &mut Message) -> Result<Alias> {
    let packet = parse("PUBLISH", head, |head| v5::Publish::parse(flags, head.into()))?;
    let client_cert_cn = message.properties.client_cert_cn.take();
    message.properties = Properties { client_cert_cn, ..message_properties(&packet.props)? };
    let alias = packet.props.iter().find_map(|property| match property {
        Property::TopicAlias(p) => Some(p.val()),
        _ => None,
    });
    Ok(alias.map_or(Alias::None, Alias::Some))
}

fn subscribe_v3(body: &[u8]) -> Result<Packet> {
    let packet = parse("SUBSCRIBE", body, v3::Subscribe::parse)?;
    if packet.entries().iter().any(|entry| *entry.sub_opts().to_buffer() > [2]) {
        return Err(malformed("SUBSCRIBE options"));
    }
    let filters = packet.entries().iter().map(|entry| subscription(entry, None)).collect::<Result<_>>()?;
    Ok(Packet::Subscribe { id: nonzero(packet.packet_id())?, filters })
}

fn subscribe_v5(body: &[u8]) -> Result<Packet> {
    let packet = parse("SUBSCRIBE", body, v5::Subscribe::parse)?;
    let mut ids = packet.props.iter().filter_map(|property| match property {
        Property::SubscriptionIdentifier(p) => NonZeroU32::new(p.val()),
        _ => None,
    });
    let subscription_id = ids.next();
    if ids.next().is_some() {
        return Err(Reason::ProtocolError.because("SUBSCRIBE has more than one subscription identifier"));
    }
    let filters =
        packet.entries().iter().map(|entry| subscription(entry, subscription_id)).collect::<Result<_>>()?;
    Ok(Packet::Subscribe { id: nonzero(packet.packet_id())?, filters })
}

fn subscription(entry: &SubEntry, id: Option<NonZeroU32>) -> Result<(String, Options)> {
    let (filter, options) = (text("topic filter", entry.topic_filter())?, entry.sub_opts());
    if options.nl() && filter.starts_with("$share/") {
        return Err(Reason::ProtocolError.because("a shared subscription cannot have No Local"));
    }
    let options = Options {
        qos: options.qos() as u8,
        no_local: options.nl(),
        retain_as_published: options.rap(),
        send_retained: match options.rh() {
            RetainHandling::SendRetained => SendRetained::Always,
            RetainHandling::SendRetainedIfNotExists => SendRetained::IfNew,
            RetainHandling::DoNotSendRetained => SendRetained::Never,
        },
        id,
    };
    Ok((filter, options))
}

fn disconnect_v5(body: &[u8]) -> Result<Packet> {
    let packet = parse("DISCONNECT", body, v5::Disconnect::parse)?;
    let session_expiry_sec = packet.props.iter().flatten().find_map(|property| match property {
        Property::SessionExpiryInterval(p) => Some(p.val()),
        _ => None,
    });
    let keeps_will = packet.reason_code() != Some(DisconnectReasonCode::NormalDisconnection);
    Ok(Packet::Disconnect { keeps_will, session_expiry_sec })
}

fn unsubscribe(id: u16, filters: &[impl AsRef<str>]) -> Result<Packet> {
    let filters =
        filters.iter().map(|filter| text("topic filter", filter.as_ref())).collect::<Result<_>>()?;
    Ok(Packet::Unsubscribe { id: nonzero(id)?, filters })
}

/// The properties that are forwarded. They are checked here, because a subscriber would disconnect on a bad one.
pub(super) fn message_properties(list: &[Property]) -> Result<Properties> {
    let text = |value: &str| text("property", value);
    let mut properties = Properties::default();
    for property in list {
        match property {
            Property::UserProperty(p) => properties.user.push((text(p.key())?, text(p.val())?)),
            Property::ContentType(p) => properties.content_type = Some(text(p.val())?),
            Property::ResponseTopic(p) if p.val().contains(['+', '#']) => {
                return Err(Reason::ProtocolError.because("a response topic cannot contain + or #"));
            }
            Property::ResponseTopic(p) => properties.response_topic = Some(text(p.val())?),
            Property::CorrelationData(p) => properties.correlation_data = Some(p.val().to_vec()),
            Property::PayloadFormatIndicator(p) => properties.is_utf8 = p.val() == 1,
            Property::MessageExpiryInterval(p) => properties.expiry_sec = Some(p.val()),
            _ => {}
        }
    }
    Ok(properties)
}

/// The standard allows no NUL in a string.
fn text(name: &str, value: &str) -> Result<String> {
    if value.contains('\0') {
        Err(malformed(&format!("{name}: it contains NUL")))
    } else {
        Ok(value.to_owned())
    }
}

fn nonzero(id: u16) -> Result<u16> {
    if id == 0 { Err(malformed("packet id")) } else { Ok(id) }
}

pub(super) fn malformed(what: &str) -> Refusal {
    Reason::Malformed.because(format!("malformed {what}"))
}
