//! The bytes in the column `body` of `_mqtt.sessions`: a session's state, and the copies of its messages. Also those of
//! `_mqtt.payloads`: a message that copies refer to, and the list of those copies.
//!
//! Each begins with a version byte, and goes on in postcard's encoding. A message ends with its payload. In
//! `_mqtt.payloads` it has the version of its references instead of its own.

use bytes::Bytes;
use mnode::MqttSessionId;
use model::mqtt::{Message, Properties};
use model::{Error, Result};
use serde::{Deserialize, Serialize};

use super::sequences::Sequences;
use super::spans::Spans;

const VERSION: u8 = 1;
/// The version byte of a copy with a [`Reference`] in place of its message.
const REFERENCE_VERSION: u8 = 2;

/// All that a session stores besides its messages.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct State {
    /// The sequence of the next message.
    pub next: u64,
    /// The timestamp of the last message.
    pub last_ns: i64,
    /// The messages that are neither acknowledged nor dropped.
    pub pending: Sequences,
    /// A sparse index from sequences to timestamps, ascending. Each pending message has a mark at or shortly before it.
    pub marks: Vec<Mark>,
    /// The messages below it may have been sent.
    pub sent: u64,
    /// The packet ids of outbound QoS 2 messages that await PUBCOMP.
    pub released: Vec<u16>,
    /// The packet ids of inbound QoS 2 messages that await PUBREL.
    pub received: Vec<u16>,
    pub expiry_sec: u32,
    /// When the last connection ended. During a connection, the time of the next renewal, which limits how long the session
    /// outlives a crash.
    pub seen_ns: i64,
    pub connection: Option<Connection>,
    /// The [retained copies](is_retained_copy) that are not acknowledged. The limit of the queue neither counts nor drops
    /// them. They are stored behind the other fields, if there are any or if spans follow.
    #[serde(skip)]
    pub retained: Sequences,
    /// Stored behind `retained`, unless it is empty.
    #[serde(skip)]
    pub spans: Spans,
}

/// Where a scan for a sequence starts: earlier messages have earlier timestamps, and no others do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Mark {
    pub sequence: u64,
    pub time_ns: i64,
}

/// The only connection that may read and acknowledge.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Connection {
    pub id: ConnectionId,
    /// The messages that it may have in flight.
    pub window: u16,
}

/// The fencing token of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ConnectionId {
    /// Random for each start of a server.
    pub process: u64,
    /// Counts the connections of that process.
    pub number: u64,
}

/// How the copies of one message differ.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct CopyOptions {
    pub qos: u8,
    pub retain: bool,
    pub subscription_ids: Vec<u32>,
}

/// Names a child table of `_mqtt.payloads`. It is random.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct PayloadId(pub u64);

/// What a copy has in place of a shared message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Reference {
    pub payload: PayloadId,
    pub bytes: u32,
}

/// All copies that have ever referred to a payload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PayloadCopies {
    pub payload: PayloadId,
    pub copies: Vec<CopyId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct CopyId {
    pub session: MqttSessionId,
    pub sequence: u64,
}

#[derive(Serialize, Deserialize)]
struct MessageHeader<'a> {
    topic: &'a str,
    qos: u8,
    retain: bool,
    client_id: &'a str,
    received_ns: i64,
    #[serde(borrow)]
    user: Vec<(&'a str, &'a str)>,
    content_type: Option<&'a str>,
    response_topic: Option<&'a str>,
    correlation_data: Option<&'a [u8]>,
    is_utf8: bool,
    expiry_sec: Option<u32>,
}

impl State {
    pub fn encode(&self) -> Result<Vec<u8>> {
        let bytes = match (self.retained.is_empty(), self.spans.is_empty()) {
            (true, true) => postcard::to_vec(&(VERSION, self)),
            (false, true) => postcard::to_vec(&(VERSION, self, &self.retained)),
            (_, false) => postcard::to_vec(&(VERSION, self, &self.retained, &self.spans)),
        };
        bytes.map_err(Error::internal)
    }

    /// `None` for a row that the server has not written.
    pub fn decode(body: &[u8]) -> Option<Self> {
        let (mut state, rest): (Self, _) = postcard::take_from_bytes(body.strip_prefix(&[VERSION])?).ok()?;
        if !rest.is_empty() {
            let (retained, rest): (Sequences, _) = postcard::take_from_bytes(rest).ok()?;
            state.retained = retained;
            if !rest.is_empty() {
                state.spans = postcard::from_bytes(rest).ok()?;
            }
        }
        let is_valid = i64::try_from(state.next).is_ok()
            && state.sent <= state.next
            && state.pending.is_valid(state.next)
            && state.retained.is_valid(state.next)
            && state.marks.is_sorted_by(|a, b| a.sequence < b.sequence);
        is_valid.then_some(state)
    }
}

impl PayloadCopies {
    pub fn encode(&self) -> Result<Vec<u8>> {
        postcard::to_vec(&(VERSION, self)).map_err(Error::internal)
    }

    /// `None` for a row that the server has not written.
    pub fn decode(body: &[u8]) -> Option<Self> {
        postcard::from_bytes(body.strip_prefix(&[VERSION])?).ok()
    }
}

/// The part that all copies of a message share.
pub(super) fn encode_message(message: &Message) -> Result<Bytes> {
    let properties = &message.properties;
    let header = MessageHeader {
        topic: &message.topic,
        qos: message.qos,
        retain: message.retain,
        client_id: &message.client_id,
        received_ns: message.received_ns,
        user: Vec::from_iter(properties.user.iter().map(|(name, value)| (name.as_str(), value.as_str()))),
        content_type: properties.content_type.as_deref(),
        response_topic: properties.response_topic.as_deref(),
        correlation_data: properties.correlation_data.as_deref(),
        is_utf8: properties.is_utf8,
        expiry_sec: properties.expiry_sec,
    };
    let room = message.topic.len() + message.client_id.len() + message.payload.len() + 32;
    let mut bytes = Vec::with_capacity(room);
    postcard::to_extend(&header, &mut bytes).map_err(Error::internal)?;
    bytes.extend_from_slice(&message.payload);
    Ok(bytes.into())
}

/// `message` is from [`encode_message`].
pub(super) fn encode_copy(options: &CopyOptions, message: &[u8]) -> Result<Bytes> {
    let mut bytes = Vec::with_capacity(message.len() + 4 + 5 * options.subscription_ids.len());
    postcard::to_extend(&(VERSION, options), &mut bytes).map_err(Error::internal)?;
    bytes.extend_from_slice(message);
    Ok(bytes.into())
}

/// The retain flag and the message of a copy that a SUBSCRIBE queues. The copy has the flag and its message has none, which
/// no publish causes.
pub(super) fn mark_retained(message: Message) -> (bool, Message) {
    (true, Message { retain: false, ..message })
}

/// Whether the retain flag and the message of a copy are from [`mark_retained`].
pub(super) fn is_marked_retained(retain: bool, message: &Message) -> bool {
    retain && !message.retain
}

/// Like [`is_marked_retained`], for a message from [`encode_message`].
pub(super) fn is_retained_copy(options: &CopyOptions, message: &[u8]) -> bool {
    options.retain && postcard::from_bytes::<MessageHeader<'_>>(message).is_ok_and(|header| !header.retain)
}

/// A copy of a shared message.
pub(super) fn encode_reference(options: &CopyOptions, reference: Reference) -> Result<Bytes> {
    postcard::to_vec(&(REFERENCE_VERSION, reference, options)).map(Bytes::from).map_err(Error::internal)
}

/// `None` for a row that is not from [`encode_reference`].
pub(super) fn decode_reference(body: &[u8]) -> Option<(CopyOptions, Reference)> {
    let (reference, options): (Reference, CopyOptions) =
        postcard::from_bytes(body.strip_prefix(&[REFERENCE_VERSION])?).ok()?;
    (1..=2).contains(&options.qos).then_some((options, reference))
}

/// The size of a copy of either kind, once it has its message.
pub(super) fn copy_bytes(body: &[u8]) -> usize {
    decode_reference(body).map_or(body.len(), |(_, reference)| reference.bytes as usize)
}

/// `None` for a row that is not from [`encode_copy`].
pub(super) fn decode_copy(body: &[u8]) -> Option<(CopyOptions, Message)> {
    let (options, message): (CopyOptions, _) =
        postcard::take_from_bytes(body.strip_prefix(&[VERSION])?).ok()?;
    let message = decode_message(message)?;
    (1..=2).contains(&options.qos).then_some((options, message))
}

/// The inverse of [`encode_message`].
pub(super) fn decode_message(bytes: &[u8]) -> Option<Message> {
    let (header, payload): (MessageHeader<'_>, _) = postcard::take_from_bytes(bytes).ok()?;
    let properties = Properties {
        user: Vec::from_iter(header.user.iter().map(|&(name, value)| (name.to_owned(), value.to_owned()))),
        content_type: header.content_type.map(str::to_owned),
        response_topic: header.response_topic.map(str::to_owned),
        correlation_data: header.correlation_data.map(<[u8]>::to_vec),
        is_utf8: header.is_utf8,
        expiry_sec: header.expiry_sec,
        ..Properties::default()
    };
    Some(Message {
        topic: header.topic.to_owned(),
        payload: payload.to_vec(),
        qos: header.qos,
        retain: header.retain,
        client_id: header.client_id.into(),
        received_ns: header.received_ns,
        properties,
        ..Message::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sessions::spans::Span;

    #[test]
    fn a_state_has_fixed_bytes() {
        let state = State {
            next: 7,
            last_ns: 50,
            pending: Sequences::of(vec![2, 5, 6]),
            marks: vec![Mark { sequence: 1, time_ns: 40 }],
            sent: 3,
            released: vec![300],
            received: vec![9],
            expiry_sec: 60,
            seen_ns: -1,
            connection: Some(Connection { id: ConnectionId { process: 11, number: 12 }, window: 13 }),
            retained: Sequences::default(),
            spans: Spans::default(),
        };
        let bytes = [1, 7, 100, 2, 2, 3, 5, 7, 1, 1, 80, 3, 1, 0xac, 2, 1, 9, 60, 1, 1, 11, 12, 13];
        assert_eq!(state.encode().unwrap(), bytes);
        assert_eq!(State::decode(&bytes), Some(state.clone()));
        assert!((0..bytes.len()).all(|end| State::decode(&bytes[..end]).is_none()));
        let with_retained = State { retained: Sequences::of(vec![5, 6]), ..state.clone() };
        let longer = [&bytes[..], &[1, 5, 7]].concat();
        assert_eq!(with_retained.encode().unwrap(), longer);
        assert_eq!(State::decode(&longer), Some(with_retained));

        let mut sized = state.clone();
        let span = Span { sequences: 5..7, first_ns: 45, last_ns: 50, bytes: 20, row_bytes: 10 };
        sized.spans.push(span, 1, &Sequences::default());
        let longer = [&bytes[..], &[0, 1, 5, 7, 90, 100, 20, 10][..]].concat();
        assert_eq!(sized.encode().unwrap(), longer);
        assert_eq!(State::decode(&longer).as_ref(), Some(&sized));

        sized.retained = Sequences::of(vec![5, 6]);
        let longest = [&bytes[..], &[1, 5, 7, 1, 5, 7, 90, 100, 20, 10][..]].concat();
        assert_eq!(sized.encode().unwrap(), longest);
        assert_eq!(State::decode(&longest), Some(sized));
        assert_eq!(State::decode(&State { next: 6, ..state }.encode().unwrap()), None);
    }

    #[test]
    fn a_reference_and_a_list_of_copies_have_fixed_bytes() {
        let options = CopyOptions { qos: 1, retain: true, subscription_ids: vec![5] };
        let reference = Reference { payload: PayloadId(9), bytes: 300 };
        let bytes: &[u8] = &[2, 9, 0xac, 2, 1, 1, 1, 5];
        assert_eq!(encode_reference(&options, reference).unwrap(), bytes);
        assert_eq!((decode_reference(bytes), copy_bytes(bytes)), (Some((options, reference)), 300));
        assert_eq!(decode_copy(bytes), None);

        let copies = vec![CopyId { session: MqttSessionId(7), sequence: 3 }];
        let listed = PayloadCopies { payload: PayloadId(9), copies };
        assert_eq!(listed.encode().unwrap(), [1, 9, 1, 7, 3]);
        assert_eq!(PayloadCopies::decode(&[1, 9, 1, 7, 3]), Some(listed));
    }

    #[test]
    fn a_copy_has_fixed_bytes() {
        let properties = Properties {
            user: vec![("k".into(), "v".into())],
            content_type: Some("c".into()),
            response_topic: Some("r".into()),
            correlation_data: Some(vec![200]),
            is_utf8: true,
            expiry_sec: Some(9),
            ..Properties::default()
        };
        let message = Message {
            topic: "t".into(),
            payload: b"body".to_vec(),
            qos: 2,
            retain: true,
            client_id: "p".into(),
            received_ns: 3,
            properties,
            ..Message::default()
        };
        let options = CopyOptions { qos: 1, retain: false, subscription_ids: vec![5] };
        let bytes = b"\x01\x01\x00\x01\x05\x01t\x02\x01\x01p\x06\x01\x01k\x01v\x01\x01c\x01\x01r\x01\x01\xc8\x01\x01\x09body";
        assert_eq!(encode_copy(&options, &encode_message(&message).unwrap()).unwrap(), bytes[..]);
        assert_eq!(decode_copy(bytes), Some((options, message)));
        assert!((0..bytes.len() - 4).all(|end| decode_copy(&bytes[..end]).is_none()));
    }
}
