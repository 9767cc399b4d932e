//! The packets that a client reads.
//!
//! They are split, and messages are parsed, in place. The codec library would copy each packet, and cannot skip one that
//! is too large.

use std::fmt::Display;

use model::varint;
use mqtt_protocol_core::mqtt::packet::{PacketType, Property, v3_1_1, v5_0};
use mqtt_protocol_core::mqtt::result_code::MqttError::{
    self, MalformedPacket, PacketTooLarge, ProtocolError,
};
use mqtt_protocol_core::mqtt::result_code::{ConnectReturnCode, DisconnectReasonCode, SubackReasonCode};

use super::broker::Version;
use super::encode::PACKET_BYTES_MAX;

/// What is read of a message that is too large. It covers the longest topic.
pub(crate) const CUT_BYTES: usize = 128 << 10;
/// The largest packet that is a [`Reply`], other than a PUBLISH.
const REPLY_BYTES_MAX: usize = 256 << 10;
/// The lowest reason code that is a failure.
const FAILURE: u8 = 0x80;

/// Splits the bytes from a broker into packets. An error ends the connection.
#[derive(Default)]
pub(crate) struct Decoder {
    input: Vec<u8>,
    /// Where the next packet starts. It is past the end of `input` while a packet that is too large is skipped.
    position: usize,
}

/// A fixed header.
#[derive(Clone, Copy)]
struct Header {
    first: u8,
    /// Of the header itself.
    bytes: usize,
    body_bytes: usize,
}

/// What a client may get in the handshake, or if it only publishes. A refusal is its reason code and name.
pub(crate) enum Reply {
    Connack {
        limits: Result<Limits, String>,
        is_session_present: bool,
    },
    /// PUBACK, PUBREC or PUBCOMP.
    Ack {
        kind: PacketType,
        id: u16,
        refusal: Option<String>,
    },
    /// A PUBLISH or PUBREL of a subscription that the broker has made itself, with the answer that it needs, if any.
    Unsolicited(Option<(PacketType, u16)>),
    Pingresp,
    Disconnect(Option<String>),
}

/// What a client may get if it only subscribes.
pub(crate) enum Delivery<'a> {
    Publish(Incoming<'a>),
    Pubrel(u16),
    /// The granted QoS or the refusal. Each SUBSCRIBE has one filter.
    Suback {
        id: u16,
        granted: Result<u8, String>,
    },
    /// UNSUBACK or PINGRESP.
    Ignored,
    Disconnect(String),
}

/// A message from the broker.
pub(crate) struct Incoming<'a> {
    pub topic: &'a [u8],
    pub payload: &'a [u8],
    /// The size of a message that is too large. `payload` is then only its start.
    pub cut_from: Option<usize>,
    /// The acknowledgement and its packet id. `None` for QoS 0.
    pub ack: Option<(PacketType, u16)>,
    /// Brokers set it only on the messages that they send because of a SUBSCRIBE.
    pub is_retained: bool,
    pub is_dup: bool,
}

/// What a broker accepts, from its CONNACK.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Limits {
    pub receive_maximum: u16,
    /// Version 3.1.1 cannot announce a Receive Maximum, but brokers drop QoS 2 messages above theirs.
    pub qos_2_maximum: u16,
    pub qos: u8,
    pub can_retain: bool,
    pub packet_bytes: usize,
    pub keep_alive_sec: Option<u16>,
}

impl Decoder {
    pub(crate) fn receive(&mut self, bytes: &[u8]) {
        self.discard_decoded();
        self.input.extend_from_slice(bytes);
    }

    /// Frees the memory of the packets that have been returned.
    pub(crate) fn discard_decoded(&mut self) {
        let used = self.position.min(self.input.len());
        if used > 0 {
            self.input.drain(..used);
            self.input.shrink_to(4 * CUT_BYTES);
            self.position -= used;
        }
    }

    /// `None` if the packet is incomplete.
    pub(crate) fn next_reply(&mut self, version: Version) -> Result<Option<Reply>, MqttError> {
        let Some(header) = self.header()? else { return Ok(None) };
        let bytes = match header.kind() {
            Ok(PacketType::Publish) => header.body_bytes.min(CUT_BYTES),
            _ if header.bytes + header.body_bytes > REPLY_BYTES_MAX => return Err(PacketTooLarge),
            _ => header.body_bytes,
        };
        self.body(header, bytes).map(|body| header.reply(version, body)).transpose()
    }

    /// `None` if the packet is incomplete. One above `body_bytes_max`, which must exceed [`CUT_BYTES`], is cut.
    pub(crate) fn next_delivery(
        &mut self,
        version: Version,
        body_bytes_max: usize,
    ) -> Result<Option<Delivery<'_>>, MqttError> {
        let Some(header) = self.header()? else { return Ok(None) };
        let bytes = if header.body_bytes > body_bytes_max { CUT_BYTES } else { header.body_bytes };
        self.body(header, bytes).map(|body| header.delivery(version, body)).transpose()
    }

    fn header(&self) -> Result<Option<Header>, MqttError> {
        let Some([first, rest @ ..]) = self.input.get(self.position..) else { return Ok(None) };
        Ok(length(rest)?.map(|(body_bytes, used)| Header { first: *first, bytes: 1 + used, body_bytes }))
    }

    /// Returns the first `bytes` of the body once they have arrived, and moves past the whole packet.
    fn body(&mut self, header: Header, bytes: usize) -> Option<&[u8]> {
        let start = self.position + header.bytes;
        let body = self.input.get(start..start + bytes)?;
        self.position = start + header.body_bytes;
        Some(body)
    }
}

impl Header {
    fn kind(self) -> Result<PacketType, MqttError> {
        PacketType::try_from(self.first >> 4).map_err(|_| MalformedPacket)
    }

    fn reply(self, version: Version, body: &[u8]) -> Result<Reply, MqttError> {
        let kind = self.kind()?;
        macro_rules! ack {
            ($name:ident) => {{
                let packet = parse_exact(body, v5_0::$name::parse)?;
                let refusal = packet.reason_code().and_then(|code| refusal(code as u8, Some(code)));
                Reply::Ack { kind, id: packet.packet_id(), refusal }
            }};
        }
        Ok(match kind {
            PacketType::Connack => Reply::Connack {
                limits: connack(version, body)?,
                is_session_present: body.first().is_some_and(|flags| flags & 1 == 1),
            },
            // An acknowledgement of version 3.1.1 is the short form of that of version 5.
            PacketType::Puback => ack!(Puback),
            PacketType::Pubrec => ack!(Pubrec),
            PacketType::Pubcomp => ack!(Pubcomp),
            PacketType::Publish => Reply::Unsolicited(self.publish(version, body)?.ack),
            PacketType::Pubrel => Reply::Unsolicited(Some((PacketType::Pubcomp, number(body)?.0))),
            PacketType::Pingresp => Reply::Pingresp,
            PacketType::Disconnect if version == Version::V5 => {
                let code = parse_exact(body, v5_0::Disconnect::parse)?.reason_code();
                Reply::Disconnect(code.map(|code| reason(code as u8, Some(code))))
            }
            _ => return Err(ProtocolError),
        })
    }

    fn delivery(self, version: Version, body: &[u8]) -> Result<Delivery<'_>, MqttError> {
        Ok(match self.kind()? {
            PacketType::Publish => Delivery::Publish(self.publish(version, body)?),
            PacketType::Pubrel => Delivery::Pubrel(number(body)?.0),
            PacketType::Suback => {
                let (id, rest) = number(body)?;
                let code = *after_properties(version, rest)?.first().ok_or(MalformedPacket)?;
                let granted = refusal(code, SubackReasonCode::try_from(code).ok()).map_or(Ok(code), Err);
                Delivery::Suback { id, granted }
            }
            PacketType::Unsuback | PacketType::Pingresp => Delivery::Ignored,
            PacketType::Disconnect => {
                let code = body.first().copied().unwrap_or(0);
                Delivery::Disconnect(reason(code, DisconnectReasonCode::try_from(code).ok()))
            }
            _ => return Err(ProtocolError),
        })
    }

    fn publish(self, version: Version, body: &[u8]) -> Result<Incoming<'_>, MqttError> {
        let (topic_bytes, rest) = number(body)?;
        let (topic, rest) = rest.split_at_checked(topic_bytes.into()).ok_or(MalformedPacket)?;
        let (ack, rest) = match (self.first >> 1) & 3 {
            0 => (None, rest),
            // Only a subscription that another client has left in the session delivers QoS 2.
            qos @ (1 | 2) => {
                let (id, rest) = number(rest)?;
                (Some((if qos == 1 { PacketType::Puback } else { PacketType::Pubrec }, id)), rest)
            }
            _ => return Err(MalformedPacket),
        };
        let cut_from = (body.len() < self.body_bytes).then_some(self.body_bytes);
        let payload = match after_properties(version, rest) {
            Err(_) if cut_from.is_some() => &[],
            payload => payload?,
        };
        let (is_retained, is_dup) = (self.first & 1 == 1, self.first & 8 != 0);
        Ok(Incoming { topic, payload, cut_from, ack, is_retained, is_dup })
    }
}

impl Limits {
    pub(crate) const DEFAULT: Self = Self {
        receive_maximum: u16::MAX,
        qos_2_maximum: u16::MAX,
        qos: 2,
        can_retain: true,
        packet_bytes: PACKET_BYTES_MAX,
        keep_alive_sec: None,
    };

    fn of(properties: &[Property]) -> Self {
        let mut limits = Self::DEFAULT;
        for property in properties {
            match property {
                Property::ReceiveMaximum(count) => limits.receive_maximum = count.val().max(1),
                Property::MaximumQos(qos) => limits.qos = qos.val(),
                Property::RetainAvailable(flag) => limits.can_retain = flag.val() != 0,
                Property::MaximumPacketSize(bytes) => limits.packet_bytes = bytes.val() as usize,
                Property::ServerKeepAlive(seconds) => limits.keep_alive_sec = Some(seconds.val()),
                _ => {}
            }
        }
        limits
    }
}

/// The broker's limits, or its refusal.
fn connack(version: Version, body: &[u8]) -> Result<Result<Limits, String>, MqttError> {
    if version == Version::V5 && body.len() > 2 {
        let packet = parse_exact(body, v5_0::Connack::parse)?;
        let code = packet.reason_code();
        return Ok(refusal(code as u8, Some(code)).map_or_else(|| Ok(Limits::of(&packet.props)), Err));
    }
    // A broker that does not know version 5 refuses it in the older format.
    Ok(match parse_exact(body, v3_1_1::Connack::parse)?.return_code() {
        ConnectReturnCode::Accepted => Ok(Limits { qos_2_maximum: 10, ..Limits::DEFAULT }),
        code => Err(reason(code as u8, Some(code))),
    })
}

/// Runs a parser of the codec library, which must use all of `body`.
fn parse_exact<T>(
    body: &[u8],
    parse: impl FnOnce(&[u8]) -> Result<(T, usize), MqttError>,
) -> Result<T, MqttError> {
    let (packet, used) = parse(body)?;
    if used == body.len() { Ok(packet) } else { Err(MalformedPacket) }
}

/// A Variable Byte Integer and the number of its bytes. `None` if `input` ends within it.
fn length(input: &[u8]) -> Result<Option<(usize, usize)>, MqttError> {
    let head = input.get(..4).unwrap_or(input);
    let mut rest = head;
    match varint::read(&mut rest) {
        Some(value) => {
            Ok(Some((usize::try_from(value).map_err(|_| MalformedPacket)?, head.len() - rest.len())))
        }
        None if head.len() < 4 => Ok(None),
        None => Err(MalformedPacket),
    }
}

fn number(input: &[u8]) -> Result<(u16, &[u8]), MqttError> {
    let (bytes, rest) = input.split_first_chunk().ok_or(MalformedPacket)?;
    Ok((u16::from_be_bytes(*bytes), rest))
}

/// No property matters, because CONNECT allows no topic aliases.
fn after_properties(version: Version, input: &[u8]) -> Result<&[u8], MqttError> {
    if version == Version::V3_1_1 {
        return Ok(input);
    }
    let (bytes, used) = length(input)?.ok_or(MalformedPacket)?;
    input.get(used + bytes..).ok_or(MalformedPacket)
}

fn refusal(code: u8, name: Option<impl Display>) -> Option<String> {
    (code >= FAILURE).then(|| reason(code, name))
}

fn reason(code: u8, name: Option<impl Display>) -> String {
    name.map_or_else(|| format!("{code:#04x}"), |name| format!("{code:#04x} ({name})"))
}
