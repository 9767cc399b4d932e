//! The packets that a subscriber writes and reads after CONNACK, in both protocol versions.
//!
//! They are parsed in place. The codec library would copy each one, and cannot skip one that is too large.

use model::varint;

use crate::sink::mqtt::Version;

const PUBLISH: u8 = 3;
const PUBREL: u8 = 6;
const SUBACK: u8 = 9;
const UNSUBACK: u8 = 11;
const PINGRESP: u8 = 13;
const DISCONNECT: u8 = 14;

// The first bytes of the packets that acknowledge a message.
pub(super) const PUBACK: u8 = 0x40;
pub(super) const PUBREC: u8 = 0x50;
pub(super) const PUBCOMP: u8 = 0x70;

/// The bytes are not a packet that a broker may send.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Invalid;

/// A fixed header.
#[derive(Clone, Copy, Debug)]
pub(super) struct Header {
    first: u8,
    /// Of the header itself.
    pub(super) bytes: usize,
    pub(super) body_bytes: usize,
}

#[derive(Debug)]
pub(super) enum Packet<'a> {
    Publish(Publish<'a>),
    Pubrel(u16),
    /// Each SUBSCRIBE has one filter.
    Suback {
        id: u16,
        code: u8,
    },
    /// UNSUBACK or PINGRESP.
    Ignored,
    /// With its reason code.
    Disconnect(u8),
}

#[derive(Debug)]
pub(super) struct Publish<'a> {
    pub(super) topic: &'a [u8],
    pub(super) payload: &'a [u8],
    /// The first byte and the packet id of the acknowledgement. `None` for QoS 0.
    pub(super) ack: Option<(u8, u16)>,
    /// Brokers set it only on the messages that they send because of a SUBSCRIBE.
    pub(super) is_retained: bool,
    pub(super) is_dup: bool,
}

impl Header {
    /// `None` if `input` ends within it.
    pub(super) fn parse(input: &[u8]) -> Result<Option<Self>, Invalid> {
        let Some((&first, rest)) = input.split_first() else { return Ok(None) };
        Ok(length(rest)?.map(|(body_bytes, used)| Self { first, bytes: 1 + used, body_bytes }))
    }

    /// `body` may be only the start of a PUBLISH.
    pub(super) fn packet(self, version: Version, body: &[u8]) -> Result<Packet<'_>, Invalid> {
        Ok(match self.first >> 4 {
            PUBLISH => Packet::Publish(self.publish(version, body)?),
            PUBREL => Packet::Pubrel(number(body)?.0),
            SUBACK => {
                let (id, rest) = number(body)?;
                Packet::Suback { id, code: *after_properties(version, rest)?.first().ok_or(Invalid)? }
            }
            UNSUBACK | PINGRESP => Packet::Ignored,
            DISCONNECT => Packet::Disconnect(body.first().copied().unwrap_or(0)),
            _ => return Err(Invalid),
        })
    }

    fn publish(self, version: Version, body: &[u8]) -> Result<Publish<'_>, Invalid> {
        let (topic_bytes, rest) = number(body)?;
        let (topic, rest) = rest.split_at_checked(topic_bytes.into()).ok_or(Invalid)?;
        let (ack, rest) = match (self.first >> 1) & 3 {
            0 => (None, rest),
            // Only a subscription that another client has left in the session delivers QoS 2.
            qos @ (1 | 2) => {
                let (id, rest) = number(rest)?;
                (Some((if qos == 1 { PUBACK } else { PUBREC }, id)), rest)
            }
            _ => return Err(Invalid),
        };
        let payload = match after_properties(version, rest) {
            Err(Invalid) if body.len() < self.body_bytes => &[],
            payload => payload?,
        };
        Ok(Publish { topic, payload, ack, is_retained: self.first & 1 == 1, is_dup: self.first & 8 != 0 })
    }
}

/// The short form, which both versions have.
pub(super) fn acknowledge(first: u8, id: u16, output: &mut Vec<u8>) {
    let [high, low] = id.to_be_bytes();
    output.extend([first, 2, high, low]);
}

/// `options` is the QoS, plus the option bits of version 5.
pub(super) fn subscribe(version: Version, id: u16, filter: &str, options: u8, output: &mut Vec<u8>) {
    encode(0x82, version, id, filter, &[options], output);
}

pub(super) fn unsubscribe(version: Version, id: u16, filter: &str, output: &mut Vec<u8>) {
    encode(0xa2, version, id, filter, &[], output);
}

/// `filter` has at most 65,535 bytes.
fn encode(first: u8, version: Version, id: u16, filter: &str, end: &[u8], output: &mut Vec<u8>) {
    let no_properties: &[u8] = if version == Version::V5 { &[0] } else { &[] };
    let filter_bytes = u16::try_from(filter.len()).unwrap_or(u16::MAX).to_be_bytes();
    let body = [id.to_be_bytes().as_slice(), no_properties, &filter_bytes, filter.as_bytes(), end].concat();
    output.push(first);
    varint::put(body.len() as u64, output);
    output.extend(body);
}

/// A Variable Byte Integer and the number of its bytes. `None` if `input` ends within it.
fn length(input: &[u8]) -> Result<Option<(usize, usize)>, Invalid> {
    let head = input.get(..4).unwrap_or(input);
    let mut rest = head;
    match varint::read(&mut rest) {
        Some(value) => Ok(Some((usize::try_from(value).map_err(|_| Invalid)?, head.len() - rest.len()))),
        None if head.len() < 4 => Ok(None),
        None => Err(Invalid),
    }
}

fn number(input: &[u8]) -> Result<(u16, &[u8]), Invalid> {
    let (bytes, rest) = input.split_first_chunk().ok_or(Invalid)?;
    Ok((u16::from_be_bytes(*bytes), rest))
}

/// No property matters, because CONNECT allows no topic aliases.
fn after_properties(version: Version, input: &[u8]) -> Result<&[u8], Invalid> {
    if version == Version::V3_1_1 {
        return Ok(input);
    }
    let (bytes, used) = length(input)?.ok_or(Invalid)?;
    input.get(used + bytes..).ok_or(Invalid)
}
