//! The dead letter of a source. Its body is a format byte, and then postcard.

use serde::{Deserialize, Serialize};

use super::TEXT_BYTES_MAX;
use crate::error::{Code, Error, Result};
use crate::executor::EventKind;
use crate::source_pack::{KafkaRecord, Message, Messages};

/// A change to [`Body`] or [`Record`] needs a new one.
const FORMAT: u8 = 1;

#[derive(Serialize, Deserialize)]
struct Body {
    topic: String,
    payload: Vec<u8>,
    record: Option<Record>,
    headers: Vec<(String, Vec<u8>)>,
}

#[derive(Serialize, Deserialize)]
struct Record {
    key: Option<Vec<u8>>,
    partition: i32,
    offset: i64,
    timestamp_ms: Option<i64>,
}

/// The dead letter for the message at `index`.
///
/// # Errors
/// There is no such message.
pub fn of_source(messages: &Messages, index: usize, error: &Error) -> Result<EventKind> {
    let message = messages.get(index).ok_or_else(|| Error::internal("a dead letter is not in its pack"))?;
    let body = Body {
        topic: message.topic.to_owned(),
        payload: message.payload.to_vec(),
        record: message.record.map(|KafkaRecord { key, partition, offset, timestamp_ms }| Record {
            key: key.map(<[u8]>::to_vec),
            partition,
            offset,
            timestamp_ms,
        }),
        headers: messages.headers(index).map(|(name, value)| (name.to_owned(), value.to_vec())).collect(),
    };
    let body = postcard::to_vec(&(FORMAT, body)).map_err(Error::internal)?;
    Ok(letter(message, error, Some(body)))
}

/// The dead letter for a message of which only the start is known. It cannot be retried.
#[must_use]
pub fn of_cut_source(message: Message<'_>, error: &Error) -> EventKind {
    letter(message, error, None)
}

/// Appends the message of a body that [`of_source`] has written.
///
/// # Errors
/// [`Code::BadRequest`] for any other bytes.
pub fn push_source(body: &[u8], messages: &mut Messages) -> Result<()> {
    let decoded = body.strip_prefix(&[FORMAT]).and_then(|body| postcard::from_bytes::<Body>(body).ok());
    let Some(Body { topic, payload, record, headers }) = decoded else {
        return Err(Error::with(Code::BadRequest, "the dead letter is not a source's")
            .hint("only the server may write dead letters"));
    };
    let record = record.as_ref().map(|record| KafkaRecord {
        key: record.key.as_deref(),
        partition: record.partition,
        offset: record.offset,
        timestamp_ms: record.timestamp_ms,
    });
    messages.push(Message { topic: &topic, payload: &payload, record });
    for (name, value) in &headers {
        messages.push_header(name, value);
    }
    Ok(())
}

fn letter(message: Message<'_>, error: &Error, body: Option<Vec<u8>>) -> EventKind {
    let start = message.payload.get(..usize::from(TEXT_BYTES_MAX)).unwrap_or(message.payload);
    EventKind::DeadLetter {
        topic: message.topic.to_owned(),
        vgroup: message.record.map_or(0, |record| record.partition.unsigned_abs()),
        version: message.record.map_or(0, |record| record.offset.unsigned_abs()),
        attempts: 1,
        error: error.to_string(),
        message: String::from_utf8_lossy(start).into_owned(),
        body,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn body(messages: &Messages) -> Vec<u8> {
        let EventKind::DeadLetter { body, .. } =
            of_source(messages, 0, &Error::of(Code::BadRequest)).unwrap()
        else {
            panic!("not a dead letter")
        };
        body.unwrap()
    }

    #[test]
    fn the_body_has_golden_bytes_and_gives_the_message_back() {
        const GOLDEN: &[u8] = b"\x01\x01t\x02\xffp\x01\x01\x01k\x04\x06\x01\x08\x01\x01h\x01v";
        let record =
            KafkaRecord { key: Some(b"k".as_slice()), partition: 2, offset: 3, timestamp_ms: Some(4) };
        let (mut sent, mut read) = (Messages::default(), Messages::default());
        sent.push(Message { topic: "t", payload: b"\xffp", record: Some(record) });
        sent.push_header("h", b"v");
        assert_eq!(body(&sent), GOLDEN);
        assert!((0..GOLDEN.len()).all(|length| push_source(&GOLDEN[..length], &mut read).is_err()));
        push_source(GOLDEN, &mut read).unwrap();
        assert_eq!(body(&read), GOLDEN);
    }
}
