//! Splits the input into packets and parses them.
//!
//! The library's parsers leave reserved flags, packet id 0, trailing bytes and NUL in strings to the caller.

use model::mqtt::{Message, Properties};
use mqtt_protocol_core::mqtt::packet::{
    DecodeResult, Property, RetainHandling, SubEntry, VariableByteInteger, v3_1_1 as v3, v5_0 as v5,
};
use mqtt_protocol_core::mqtt::result_code::{DisconnectReasonCode, MqttError};

use super::{Ack, Connect, Options, Packet, Reason, Refusal, SendRetained, Version, Will};

type Result<T> = std::result::Result<T, Refusal>;

const CONNECT: u8 = 0x10;

/// One complete packet, not parsed yet.
pub(in crate::mqtt) struct Frame<'a> {
    header: u8,
    body: &'a [u8],
    /// Its length in the input.
    pub bytes: usize,
}

/// The protocol version that the start of a connection names. `Ok(None)` asks for more input.
pub(in crate::mqtt) fn connect_version(input: &[u8]) -> Result<Option<Version>> {
    let Some((header, start, _)) = fixed_header(input)? else { return Ok(None) };
    if header != CONNECT {
        return Err(Reason::ProtocolError.because("the first packet is not CONNECT"));
    }
    match input.get(start..start + 7) {
        None => Ok(None),
        Some(b"\0\x04MQTT\x04") => Ok(Some(Version::V311)),
        Some(b"\0\x04MQTT\x05") => Ok(Some(Version::V5)),
        Some(_) => Err(Reason::UnsupportedVersion.because("only MQTT 3.1.1 and 5 are supported")),
    }
}

/// The first byte, and the start and end of the body.
fn fixed_header(input: &[u8]) -> Result<Option<(u8, usize, usize)>> {
    let Some((&header, rest)) = input.split_first() else { return Ok(None) };
    match VariableByteInteger::decode_stream(rest) {
        DecodeResult::Ok(length, used) => Ok(Some((header, 1 + used, 1 + used + length.to_u32() as usize))),
        DecodeResult::Incomplete => Ok(None),
        DecodeResult::Err(_) => Err(malformed("remaining length")),
    }
}

macro_rules! connect {
    ($packet:expr) => {
        Connect {
            client_id: $packet.client_id().to_owned(),
            is_clean: $packet.clean_start(),
            user: $packet.user_name().map(str::to_owned),
            password: $packet.password().map(<[u8]>::to_vec),
            keep_alive_sec: $packet.keep_alive(),
            will: $packet.will_topic().map(|topic| Will {
                message: Message {
                    topic: topic.to_owned(),
                    payload: $packet.will_payload().unwrap_or_default().to_vec(),
                    qos: $packet.will_qos() as u8,
                    retain: $packet.will_retain(),
                    ..Message::default()
                },
                delay_sec: 0,
            }),
            receive_maximum: u16::MAX,
            packet_bytes_max: u32::MAX,
            wants_reasons: true,
        }
    };
}

impl<'a> Frame<'a> {
    /// The first packet of `input`, if it is complete. An oversized one is refused as soon as its length is known.
    pub fn first(input: &'a [u8], bytes_max: u32) -> Result<Option<Self>> {
        let Some((header, start, bytes)) = fixed_header(input)? else { return Ok(None) };
        if bytes > bytes_max as usize {
            let text = format!("the packet is too large: bytes={bytes} max_packet_bytes={bytes_max}");
            return Err(Reason::PacketTooLarge.because(text));
        }
        Ok(input.get(start..bytes).map(|body| Self { header, body, bytes }))
    }

    /// Parses the packet for which [`connect_version`] returned `version`.
    pub fn connect(&self, version: Version) -> Result<Connect> {
        let flags = self.body.get(7).copied().unwrap_or_default();
        let has_will_options_only = flags & 0x04 == 0 && flags & 0x38 != 0;
        if flags & 0x01 != 0 || flags & 0x18 == 0x18 || has_will_options_only {
            return Err(malformed("CONNECT flags"));
        }
        if version == Version::V311 {
            let packet = self.parse("CONNECT", v3::Connect::parse)?;
            return Ok(connect!(packet));
        }
        let packet = self.parse("CONNECT", v5::Connect::parse)?;
        let mut connect = connect!(packet);
        for property in &packet.props {
            match property {
                Property::ReceiveMaximum(p) => connect.receive_maximum = p.val(),
                Property::MaximumPacketSize(p) => connect.packet_bytes_max = p.val(),
                Property::RequestProblemInformation(p) => connect.wants_reasons = p.val() == 1,
                Property::AuthenticationMethod(_) => {
                    return Err(Reason::BadAuthenticationMethod.because("use a user name and password"));
                }
                _ => {}
            }
        }
        if let Some(will) = &mut connect.will {
            will.message.properties = message_properties(&packet.will_props)?;
            for property in &packet.will_props {
                if let Property::WillDelayInterval(p) = property {
                    will.delay_sec = p.val();
                }
            }
        }
        Ok(connect)
    }

    /// Parses a packet after CONNECT. A message gets the fields that the packet lacks from `blank`.
    pub fn packet(&self, version: Version, blank: &Message) -> Result<Packet> {
        match (self.header, version) {
            (0x30..=0x3F, _) => self.publish(version, blank),
            (0x40, Version::V311) => Ok(Packet::Puback(self.parse("PUBACK", v3::Puback::parse)?.packet_id())),
            (0x40, Version::V5) => Ok(Packet::Puback(self.parse("PUBACK", v5::Puback::parse)?.packet_id())),
            (0x62, Version::V311) => Ok(Packet::Pubrel(self.parse("PUBREL", v3::Pubrel::parse)?.packet_id())),
            (0x62, Version::V5) => Ok(Packet::Pubrel(self.parse("PUBREL", v5::Pubrel::parse)?.packet_id())),
            (0x82, _) => self.subscribe(version),
            (0xA2, Version::V311) => {
                let packet = self.parse("UNSUBSCRIBE", v3::Unsubscribe::parse)?;
                unsubscribe(packet.packet_id(), packet.entries())
            }
            (0xA2, Version::V5) => {
                let packet = self.parse("UNSUBSCRIBE", v5::Unsubscribe::parse)?;
                unsubscribe(packet.packet_id(), packet.entries())
            }
            (0xC0, _) if self.body.is_empty() => Ok(Packet::Pingreq),
            (0xE0, _) if self.body.is_empty() => Ok(Packet::Disconnect { keeps_will: false }),
            (0xE0, Version::V5) => {
                let code = self.parse("DISCONNECT", v5::Disconnect::parse)?.reason_code();
                Ok(Packet::Disconnect { keeps_will: code != Some(DisconnectReasonCode::NormalDisconnection) })
            }
            (header, _) => {
                Err(Reason::ProtocolError.because(format!("unexpected packet: header={header:#04x}")))
            }
        }
    }

    fn publish(&self, version: Version, blank: &Message) -> Result<Packet> {
        let flags = self.header & 0x0F;
        let mut message = Message { qos: flags >> 1 & 3, retain: flags & 1 == 1, ..blank.clone() };
        let mut alias = None;
        let id = if version == Version::V311 {
            let packet = self.parse("PUBLISH", |body| v3::Publish::parse(flags, body.into()))?;
            (message.topic, message.payload) =
                (packet.topic_name().into(), packet.payload().as_slice().into());
            packet.packet_id()
        } else {
            let packet = self.parse("PUBLISH", |body| v5::Publish::parse(flags, body.into()))?;
            (message.topic, message.payload) =
                (packet.topic_name().into(), packet.payload().as_slice().into());
            let client_cert_cn = message.properties.client_cert_cn.take();
            message.properties = Properties { client_cert_cn, ..message_properties(&packet.props)? };
            for property in &packet.props {
                if let Property::TopicAlias(p) = property {
                    alias = Some(p.val());
                }
            }
            packet.packet_id()
        };
        let ack = match id {
            None => Ack::None,
            Some(id) if message.qos == 1 => Ack::Puback(nonzero(id)?),
            Some(id) => Ack::Pubrec(nonzero(id)?),
        };
        Ok(Packet::Publish { ack, alias, message })
    }

    fn subscribe(&self, version: Version) -> Result<Packet> {
        let subscribe = |id, entries: &[SubEntry]| {
            Ok(Packet::Subscribe { id: nonzero(id)?, filters: entries.iter().map(subscription).collect() })
        };
        if version == Version::V311 {
            let packet = self.parse("SUBSCRIBE", v3::Subscribe::parse)?;
            if packet.entries().iter().any(|entry| *entry.sub_opts().to_buffer() > [2]) {
                return Err(malformed("SUBSCRIBE options"));
            }
            return subscribe(packet.packet_id(), packet.entries());
        }
        let packet = self.parse("SUBSCRIBE", v5::Subscribe::parse)?;
        if packet.props.iter().any(|property| matches!(property, Property::SubscriptionIdentifier(_))) {
            return Err(
                Reason::SubscriptionIdsUnsupported.because("subscription identifiers are not supported")
            );
        }
        subscribe(packet.packet_id(), packet.entries())
    }

    fn parse<T>(
        &self,
        name: &str,
        parse: impl FnOnce(&[u8]) -> std::result::Result<(T, usize), MqttError>,
    ) -> Result<T> {
        match parse(self.body) {
            Ok((packet, used)) if used == self.body.len() => Ok(packet),
            Err(MqttError::ProtocolError) => Err(Reason::ProtocolError.because(format!("invalid {name}"))),
            _ => Err(malformed(name)),
        }
    }
}

fn subscription(entry: &SubEntry) -> (String, Options) {
    let options = entry.sub_opts();
    let options = Options {
        qos: (options.qos() as u8).min(1),
        no_local: options.nl(),
        retain_as_published: options.rap(),
        send_retained: match options.rh() {
            RetainHandling::SendRetained => SendRetained::Always,
            RetainHandling::SendRetainedIfNotExists => SendRetained::IfNew,
            RetainHandling::DoNotSendRetained => SendRetained::Never,
        },
    };
    (entry.topic_filter().to_owned(), options)
}

fn unsubscribe(id: u16, filters: &[impl AsRef<str>]) -> Result<Packet> {
    let filters = filters.iter().map(|filter| filter.as_ref().to_owned()).collect();
    Ok(Packet::Unsubscribe { id: nonzero(id)?, filters })
}

/// The properties that are forwarded. They are checked here, because a subscriber would disconnect on a bad one.
fn message_properties(list: &[Property]) -> Result<Properties> {
    let text =
        |text: &str| if text.contains('\0') { Err(malformed("property")) } else { Ok(text.to_owned()) };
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

fn nonzero(id: u16) -> Result<u16> {
    if id == 0 { Err(malformed("packet id")) } else { Ok(id) }
}

fn malformed(what: &str) -> Refusal {
    Reason::Malformed.because(format!("malformed {what}"))
}
