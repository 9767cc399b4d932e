//! The packets that a publishing client writes and reads, in both protocol versions.

use std::fmt::Display;
use std::sync::Arc;

use model::mqtt::Properties;
use mqtt_protocol_core::mqtt::connection::RawPacket;
use mqtt_protocol_core::mqtt::packet::{
    ContentType, CorrelationData, MessageExpiryInterval, PacketType, PayloadFormat, PayloadFormatIndicator,
    Property, Qos, ReceiveMaximum, ResponseTopic, SessionExpiryInterval, UserProperty, v3_1_1, v5_0,
};
use mqtt_protocol_core::mqtt::result_code::{ConnectReturnCode, MqttError};

// These are the same in both versions.
pub(crate) const PINGREQ: [u8; 2] = [0xc0, 0];
pub(super) const DISCONNECT: [u8; 2] = [0xe0, 0];

/// The lowest MQTT 5 reason code that is a failure.
const FAILURE: u8 = 0x80;
/// The largest remaining length of a packet.
const PACKET_BYTES_MAX: usize = (1 << 28) - 1;
/// The unacknowledged messages that a subscriber accepts. Without a value, brokers use a much smaller window.
const RECEIVE_MAXIMUM: u16 = 8_192;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Version {
    V3_1_1,
    V5,
}

/// The content of CONNECT. It has no `Debug`, because it holds the password.
pub(super) struct Connect<'a> {
    pub client_id: &'a str,
    pub keep_alive_sec: u16,
    /// Resumes the broker's session, which then never expires.
    pub is_persistent: bool,
    pub user_and_password: Option<&'a (String, String)>,
}

/// A message to publish.
pub(super) struct Publish {
    pub topic: String,
    pub payload: Arc<[u8]>,
    pub qos: Qos,
    pub retain: bool,
    /// Not sent in version 3.1.1.
    pub properties: Vec<Property>,
}

/// What a broker accepts, from its CONNACK.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Limits {
    pub receive_maximum: u16,
    /// Version 3.1.1 cannot announce a Receive Maximum, but brokers drop QoS 2 messages above theirs.
    pub qos_2_maximum: u16,
    pub qos: u8,
    pub can_retain: bool,
    pub packet_bytes: usize,
    pub keep_alive_sec: Option<u16>,
}

/// A packet from the broker. A refusal is its reason code and name.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Reply {
    Connack(Result<Limits, String>),
    /// PUBACK, PUBREC or PUBCOMP.
    Ack {
        kind: PacketType,
        id: u16,
        refusal: Option<String>,
    },
    Pingresp,
    Disconnect(Option<String>),
}

impl Limits {
    pub(super) const DEFAULT: Self = Self {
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

impl Version {
    pub(super) fn connect(self, connect: &Connect<'_>) -> Result<Vec<u8>, MqttError> {
        macro_rules! encode {
            ($builder:expr) => {{
                let mut packet = $builder
                    .client_id(connect.client_id)?
                    .clean_start(!connect.is_persistent)
                    .keep_alive(connect.keep_alive_sec);
                if let Some((user, password)) = connect.user_and_password {
                    packet = packet.user_name(user)?;
                    if !password.is_empty() {
                        packet = packet.password(password.as_str())?;
                    }
                }
                packet.build()?.to_continuous_buffer()
            }};
        }
        Ok(match self {
            Self::V3_1_1 => encode!(v3_1_1::Connect::builder()),
            Self::V5 if connect.is_persistent => {
                let expiry = Property::from(SessionExpiryInterval::new(u32::MAX)?);
                let window = Property::from(ReceiveMaximum::new(RECEIVE_MAXIMUM)?);
                encode!(v5_0::Connect::builder().props(vec![expiry, window]))
            }
            Self::V5 => encode!(v5_0::Connect::builder()),
        })
    }

    /// Appends a PUBLISH to `output`. `id` is `None` for QoS 0.
    pub(super) fn publish(
        self,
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
        match self {
            Self::V3_1_1 => encode!(v3_1_1::Publish::builder()),
            Self::V5 => encode!(v5_0::Publish::builder().props(message.properties.clone())),
        }
        Ok(())
    }

    pub(super) fn reply(self, packet: &RawPacket) -> Result<Reply, MqttError> {
        let kind = PacketType::try_from(packet.packet_type()).map_err(|_| MqttError::MalformedPacket)?;
        let ack = |id, refusal| Reply::Ack { kind, id, refusal };
        macro_rules! ack_v5 {
            ($name:ident) => {{
                let packet = packet.parse_exact(v5_0::$name::parse)?;
                ack(packet.packet_id(), packet.reason_code().and_then(|code| refusal(code as u8, code)))
            }};
        }
        Ok(match (self, kind) {
            (Self::V5, PacketType::Connack) if packet.data_as_slice().len() > 2 => {
                let packet = packet.parse_exact(v5_0::Connack::parse)?;
                let code = packet.reason_code();
                Reply::Connack(refusal(code as u8, code).map_or_else(|| Ok(Limits::of(&packet.props)), Err))
            }
            // A broker that does not know version 5 refuses it in the older format.
            (_, PacketType::Connack) => match packet.parse_exact(v3_1_1::Connack::parse)?.return_code() {
                ConnectReturnCode::Accepted => {
                    Reply::Connack(Ok(Limits { qos_2_maximum: 10, ..Limits::DEFAULT }))
                }
                code => Reply::Connack(Err(reason(code as u8, code))),
            },
            // An acknowledgement of version 3.1.1 is the short form of that of version 5.
            (_, PacketType::Puback) => ack_v5!(Puback),
            (_, PacketType::Pubrec) => ack_v5!(Pubrec),
            (_, PacketType::Pubcomp) => ack_v5!(Pubcomp),
            (_, PacketType::Pingresp) => Reply::Pingresp,
            (Self::V5, PacketType::Disconnect) => {
                let code = packet.parse_exact(v5_0::Disconnect::parse)?.reason_code();
                Reply::Disconnect(code.map(|code| reason(code as u8, code)))
            }
            _ => return Err(MqttError::ProtocolError),
        })
    }
}

/// The short form, which both versions have.
pub(super) fn pubrel(id: u16) -> [u8; 4] {
    let [high, low] = id.to_be_bytes();
    [0x62, 2, high, low]
}

/// The properties of a message that is forwarded unchanged.
pub(super) fn properties(source: &Properties) -> Result<Vec<Property>, MqttError> {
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

fn refusal(code: u8, name: impl Display) -> Option<String> {
    (code >= FAILURE).then(|| reason(code, name))
}

fn reason(code: u8, name: impl Display) -> String {
    format!("{code:#04x} ({name})")
}

/// Whether a broker may close the connection for this character in a string: control characters and noncharacters.
pub(crate) fn is_forbidden(character: char) -> bool {
    character.is_control()
        || matches!(u32::from(character), 0xfdd0..=0xfdef)
        || u32::from(character) & 0xfffe == 0xfffe
}
