//! The AMQP 0-9-1 frames that a publisher sends and receives.
//!
//! The codec parses only methods that have no field table. The two frames that have one are read here, and their table is
//! skipped, so nothing in it can fail the connection.

use amq_protocol::frame::{AMQPFrame, WriteContext, gen_frame};
use amq_protocol::protocol::{AMQPClass, constants, parse_class};
use amq_protocol::types::ShortString;
use amq_protocol::types::parsing::{parse_long_string, parse_short_string};
use bytes::{Buf as _, BytesMut};

use crate::sink::pool::Failure;

/// The largest frame in either direction. It is RabbitMQ's default.
pub(super) const FRAME_BYTES_MAX: u32 = 128 << 10;
/// The type, the channel and the length before a payload, and the end byte after it.
pub(super) const FRAME_OVERHEAD: usize = 8;

/// The class and the number of a method.
pub(super) type MethodId = (u16, u16);

pub(super) const START: MethodId = (10, 10);
pub(super) const TUNE: MethodId = (10, 30);
pub(super) const OPEN_OK: MethodId = (10, 41);
pub(super) const CLOSE_OK: MethodId = (10, 51);
pub(super) const UNBLOCKED: MethodId = (10, 61);
pub(super) const CHANNEL_OPEN_OK: MethodId = (20, 11);
pub(super) const CHANNEL_CLOSE_OK: MethodId = (20, 41);
pub(super) const QUEUE_DECLARE_OK: MethodId = (50, 11);
pub(super) const CONFIRM_SELECT_OK: MethodId = (85, 11);
pub(super) const TX_SELECT_OK: MethodId = (90, 11);
pub(super) const TX_ROLLBACK_OK: MethodId = (90, 31);

const REPLIES: [MethodId; 9] = [
    TUNE,
    OPEN_OK,
    CLOSE_OK,
    CHANNEL_OPEN_OK,
    CHANNEL_CLOSE_OK,
    QUEUE_DECLARE_OK,
    CONFIRM_SELECT_OK,
    TX_SELECT_OK,
    TX_ROLLBACK_OK,
];
/// `connection.close`, `blocked` and `unblocked`, `channel.close`, and `basic.return`, `ack` and `nack`.
const NOTICES: [MethodId; 7] = [(10, 50), (10, 60), UNBLOCKED, (20, 40), (60, 50), (60, 80), (60, 120)];

/// A frame from the broker.
#[derive(Debug, PartialEq)]
pub(super) enum Frame {
    /// `connection.start`, with the login mechanisms separated by spaces.
    Start {
        mechanisms: String,
    },
    Method(MethodId, AMQPClass),
    /// The properties of a returned message.
    Header {
        message_id: Option<String>,
    },
}

/// `None` if `text` has more than 255 bytes or a NUL, which the codec cannot encode.
pub(super) fn short_string(text: String) -> Option<ShortString> {
    ShortString::try_new(text).ok().filter(|text| !text.as_str().contains('\0'))
}

/// Appends `frame`.
pub(super) fn encode(frame: &AMQPFrame, out: &mut Vec<u8>) {
    // This fails only for a string that `short_string` refuses.
    if let Ok(written) = gen_frame(frame)(WriteContext::from(std::mem::take(out))) {
        *out = written.write;
    }
}

/// Takes the next complete frame off `input`. It skips heartbeats and the bodies of returned messages.
pub(super) fn decode(input: &mut BytesMut) -> Result<Option<Frame>, Failure> {
    while let Some(&[kind, _, _, a, b, c, d]) = input.first_chunk::<7>() {
        let length = u32::from_be_bytes([a, b, c, d]);
        if length > FRAME_BYTES_MAX || !matches!(kind, 1..=3 | constants::FRAME_HEARTBEAT) {
            return Err(Failure::Lost("the reply is not in the protocol AMQP 0-9-1".to_owned()));
        }
        let end = length as usize + FRAME_OVERHEAD;
        let Some((&last, payload)) = input.get(FRAME_OVERHEAD - 1..end).and_then(<[u8]>::split_last) else {
            break;
        };
        let frame = match kind {
            _ if last != constants::FRAME_END => Some(None),
            constants::FRAME_METHOD => Some(method(payload)),
            constants::FRAME_HEADER => Some(header(payload)),
            _ => None,
        };
        input.advance(end);
        if let Some(frame) = frame {
            return frame.map(Some).ok_or_else(unexpected);
        }
    }
    Ok(None)
}

pub(super) fn unexpected() -> Failure {
    Failure::Lost("the broker has sent a malformed or unexpected frame".to_owned())
}

fn method(payload: &[u8]) -> Option<Frame> {
    let (&[a, b, c, d], arguments) = payload.split_first_chunk::<4>()?;
    let id = (u16::from_be_bytes([a, b]), u16::from_be_bytes([c, d]));
    if id == START {
        // The version and the server's properties come first. A table has its length in front, as a long string has.
        let (rest, _) = parse_long_string(arguments.get(2..)?).ok()?;
        return Some(Frame::Start { mechanisms: parse_long_string(rest).ok()?.1.to_string() });
    }
    if !REPLIES.contains(&id) && !NOTICES.contains(&id) {
        return None;
    }
    Some(Frame::Method(id, parse_class(payload).ok()?.1))
}

fn header(payload: &[u8]) -> Option<Frame> {
    // The class, the weight and the body's length come first. Each flag then stands for a property, from the highest bit.
    let (flags, mut rest) = payload.get(12..)?.split_first_chunk::<2>()?;
    for bit in (7..16).rev().filter(|bit| u16::from_be_bytes(*flags) & (1 << bit) != 0) {
        rest = match bit {
            // The headers.
            13 => parse_long_string(rest).ok()?.0,
            // The delivery mode and the priority.
            11 | 12 => rest.get(1..)?,
            7 => return Some(Frame::Header { message_id: Some(parse_short_string(rest).ok()?.1.into()) }),
            _ => parse_short_string(rest).ok()?.0,
        };
    }
    Some(Frame::Header { message_id: None })
}
