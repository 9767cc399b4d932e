//! Parses CONNECT.
//!
//! The library knows neither MQTT 3.1 nor the bridge bit, so it gets a copy of the packet with the standard header.

use model::mqtt::Message;
use mqtt_protocol_core::mqtt::packet::{Property, v3_1_1 as v3, v5_0 as v5};

use super::decode::{CONNECT, Frame, Result, fixed_header, malformed, message_properties, parse};
use super::{Connect, Reason, Version, Will};

const NAME: &[u8] = b"\0\x04MQTT";
const NAME_V31: &[u8] = b"\0\x06MQIsdp";
/// Mosquitto sets it in the protocol level of a bridge with `try_private`.
const BRIDGE_BIT: u8 = 0x80;

const RESERVED: u8 = 0x01;
const WILL: u8 = 0x04;
const WILL_QOS: u8 = 0x18;
const WILL_RETAIN: u8 = 0x20;
const PASSWORD: u8 = 0x40;
const USER: u8 = 0x80;

/// The protocol version that the start of a connection names. `Ok(None)` asks for more input.
pub(crate) fn connect_version(input: &[u8]) -> Result<Option<Version>> {
    let Some((header, start, end)) = fixed_header(input)? else { return Ok(None) };
    if header != CONNECT {
        return Err(Reason::ProtocolError.because("the first packet is not CONNECT"));
    }
    let Some(head) = input.get(start..end.min(start + NAME_V31.len() + 1)) else { return Ok(None) };
    let level = |name: &[u8]| head.strip_prefix(name)?.first().map(|level| level & !BRIDGE_BIT);
    match (level(NAME_V31), level(NAME)) {
        (Some(3), _) => Ok(Some(Version::V31)),
        (_, Some(4)) => Ok(Some(Version::V311)),
        (_, Some(5)) => Ok(Some(Version::V5)),
        _ => Err(Reason::UnsupportedVersion.because("only MQTT 3.1, 3.1.1 and 5 are supported")),
    }
}

impl Frame<'_> {
    /// Parses the packet for which [`connect_version`] returned `version`.
    pub fn connect(&self, version: Version) -> Result<Connect> {
        let name = if version == Version::V31 { NAME_V31 } else { NAME };
        let Some(&[level, flags, ref rest @ ..]) = self.body.strip_prefix(name) else {
            return Err(malformed("CONNECT"));
        };
        let connect = match version {
            Version::V31 => connect_v31(flags, rest),
            Version::V311 => connect_v311(flags, rest),
            Version::V5 => connect_v5(flags, rest),
        }?;
        Ok(Connect { is_bridge: level & BRIDGE_BIT != 0, ..connect })
    }
}

macro_rules! connect {
    ($packet:expr) => {
        Connect {
            client_id: $packet.client_id().to_owned(),
            is_clean: $packet.clean_start(),
            session_expiry_sec: 0,
            is_bridge: false,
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

/// MQTT 3.1 ignores unused flags, lets a packet end before a user name or password that its flags announce, and has no
/// assigned client ids.
fn connect_v31(flags: u8, rest: &[u8]) -> Result<Connect> {
    let unused = if flags & WILL == 0 { RESERVED | WILL_QOS | WILL_RETAIN } else { RESERVED };
    let without = |absent: u8| connect_v311(flags & !(unused | absent), rest);
    let connect = without(0).or_else(|_| without(PASSWORD)).or_else(|_| without(USER | PASSWORD))?;
    if connect.client_id.is_empty() {
        return Err(Reason::InvalidClientId.because("MQTT 3.1 needs a client id"));
    }
    Ok(connect)
}

fn connect_v311(flags: u8, rest: &[u8]) -> Result<Connect> {
    let packet = parse("CONNECT", &standard_body(4, flags, rest)?, v3::Connect::parse)?;
    let mut connect = connect!(packet);
    if !connect.is_clean {
        connect.session_expiry_sec = u32::MAX;
    }
    Ok(connect)
}

fn connect_v5(flags: u8, rest: &[u8]) -> Result<Connect> {
    let packet = parse("CONNECT", &standard_body(5, flags, rest)?, v5::Connect::parse)?;
    let mut connect = connect!(packet);
    for property in &packet.props {
        match property {
            Property::SessionExpiryInterval(p) => connect.session_expiry_sec = p.val(),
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

/// The body for the library, which does not check the flags.
fn standard_body(level: u8, flags: u8, rest: &[u8]) -> Result<Vec<u8>> {
    let has_will_options_only = flags & WILL == 0 && flags & (WILL_QOS | WILL_RETAIN) != 0;
    if flags & RESERVED != 0 || flags & WILL_QOS == WILL_QOS || has_will_options_only {
        return Err(malformed("CONNECT flags"));
    }
    Ok([NAME, &[level, flags], rest].concat())
}
