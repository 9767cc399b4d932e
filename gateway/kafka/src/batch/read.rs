//! Reads the record batch of a producer. Nothing is allocated from a length or count that the batch only claims.

mod decompress;
#[cfg(test)]
pub(crate) mod tests;

use std::hash::{DefaultHasher, Hasher as _};

use bytes::Bytes;
use model::source_pack::{KafkaRecord, Message, Messages};

use self::decompress::{Codec, Undecodable};
use super::{CONTROL, CRC_START, MAGIC, TRANSACTIONAL};
use crate::codec::{Decoded, Malformed, Reader};
use crate::errors::ErrorCode;

const CODEC_BITS: i16 = 0b111;
/// The first guess at the size of compressed records is this many times theirs, and at least `GUESS_BYTES_MIN`.
const GUESS_RATIO: usize = 8;
const GUESS_BYTES_MIN: usize = 16 << 10;
/// Estimates of the memory that a record and a header take while they are stored, without their bytes.
const RECORD_BYTES: usize = 256;
const RECORD_HEADER_BYTES: usize = 64;

/// Why a batch is not acknowledged. Produce 8 also sends the text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Refusal {
    pub code: ErrorCode,
    pub text: Option<String>,
}

impl Refusal {
    pub fn new(code: ErrorCode, text: impl Into<String>) -> Self {
        Self { code, text: Some(text.into()) }
    }

    pub fn of_transaction() -> Self {
        Self::new(ErrorCode::TransactionalIdAuthorizationFailed, "transactions are not supported")
    }
}

impl From<Malformed> for Refusal {
    fn from(Malformed(reason): Malformed) -> Self {
        Self::new(ErrorCode::InvalidRecord, format!("invalid record batch: {reason}"))
    }
}

/// The place of a batch among those of an idempotent producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Sequence {
    pub producer: i64,
    pub epoch: i16,
    /// The sequence number of its first record.
    pub first: i32,
    /// That of the next batch's first record. Numbers wrap from `i32::MAX` to 0.
    pub next: i32,
}

/// A batch with a valid header and checksum, whose records have not been read.
#[derive(Clone, Debug)]
pub(crate) struct Batch {
    /// `None` unless the producer is idempotent.
    pub sequence: Option<Sequence>,
    codec: Option<Codec>,
    count: usize,
    base_timestamp_ms: i64,
    data: Bytes,
}

/// The valid records of a batch.
#[derive(Debug)]
pub(crate) struct Records {
    /// A hash of the keys, values and headers, if the producer is idempotent. KafkaJS changes the timestamps in a resend.
    pub fingerprint: u64,
    count: usize,
    header_count: usize,
    base_timestamp_ms: i64,
    data: Bytes,
}

impl Batch {
    /// Reads what a Produce has for one partition, which must be exactly one batch.
    pub fn parse(bytes: &Bytes) -> Result<Self, Refusal> {
        let mut input = Reader::new(bytes);
        let (_base_offset, length) = (input.i64()?, input.i32()?);
        let is_whole = usize::try_from(length) == Ok(input.rest().len());
        let (_leader_epoch, magic, crc) = (input.i32()?, input.i8()?, input.i32()?);
        check(magic == MAGIC, "only message format 2 is supported")?;
        check(is_whole, "its length is not that of the partition's data")?;
        if crc32c::crc32c(bytes.get(CRC_START..).unwrap_or_default()) != crc.cast_unsigned() {
            return Err(Refusal::new(ErrorCode::CorruptMessage, "the checksum of the record batch is wrong"));
        }
        let (attributes, last_offset_delta) = (input.i16()?, input.i32()?);
        let (base_timestamp_ms, _max_timestamp_ms) = (input.i64()?, input.i64()?);
        let (producer, epoch, first, count) = (input.i64()?, input.i16()?, input.i32()?, input.i32()?);
        check(attributes & CONTROL == 0, "a client cannot write control records")?;
        if attributes & TRANSACTIONAL != 0 {
            return Err(Refusal::of_transaction());
        }
        check(count > 0 && last_offset_delta == count - 1, "its record count does not match its offsets")?;
        check(producer < 0 || (epoch >= 0 && first >= 0), "its producer id has no epoch or sequence")?;
        let next = first.wrapping_add(count) & i32::MAX;
        Ok(Self {
            sequence: (producer >= 0).then_some(Sequence { producer, epoch, first, next }),
            codec: codec(attributes)?,
            count: usize::try_from(count).unwrap_or(usize::MAX),
            base_timestamp_ms,
            data: bytes.slice_ref(input.rest()),
        })
    }

    pub const fn is_compressed(&self) -> bool {
        self.codec.is_some()
    }

    /// The size of the records, or a guess if they are compressed.
    pub fn likely_bytes(&self) -> usize {
        match self.codec {
            Some(_) => self.data.len().saturating_mul(GUESS_RATIO).max(GUESS_BYTES_MIN),
            None => self.data.len(),
        }
    }

    /// Decompresses and validates all records. `None` if they have more than `bytes_max`.
    pub fn records(&self, bytes_max: usize) -> Result<Option<Records>, Refusal> {
        let data = match self.codec.map(|codec| codec.decompress(&self.data, bytes_max)) {
            None if self.data.len() <= bytes_max => self.data.clone(),
            Some(Ok(data)) => data.into(),
            None | Some(Err(Undecodable::TooLong)) => return Ok(None),
            Some(Err(Undecodable::Invalid)) => return Err(Malformed("it cannot be decompressed").into()),
        };
        let (mut input, mut hasher, mut header_count) = (Reader::new(&data), DefaultHasher::new(), 0);
        for _ in 0..self.count {
            let record = Record::read(&mut input)?;
            if self.sequence.is_some() {
                hasher.write(record.content);
            }
            record.for_each_header(|_, _| header_count += 1)?;
        }
        check(input.rest().is_empty(), "it has more records than its count")?;
        let (count, base_timestamp_ms) = (self.count, self.base_timestamp_ms);
        Ok(Some(Records { fingerprint: hasher.finish(), count, header_count, base_timestamp_ms, data }))
    }
}

impl Records {
    /// Their size without compression.
    pub fn bytes(&self) -> usize {
        self.data.len()
    }

    /// An estimate of the memory for [`Self::messages`], and for the copy that storing them makes.
    pub fn memory_bytes(&self) -> usize {
        2 * self.data.len() + self.count * RECORD_BYTES + self.header_count * RECORD_HEADER_BYTES
    }

    /// As a Kafka source passes them on: a null value is empty, and a header without a value is left out.
    pub fn messages(&self, topic: &str) -> Decoded<Messages> {
        let (mut input, mut messages) = (Reader::new(&self.data), Messages::default());
        for _ in 0..self.count {
            let record = Record::read(&mut input)?;
            let timestamp_ms =
                self.base_timestamp_ms.checked_add(record.timestamp_delta).filter(|ms| *ms >= 0);
            let kafka = KafkaRecord { key: record.key, partition: 0, offset: -1, timestamp_ms };
            messages.push(Message { topic, payload: record.value.unwrap_or_default(), record: Some(kafka) });
            record.for_each_header(|name, value| {
                // No template can name a header that is not UTF-8.
                if let (Ok(name), Some(value)) = (str::from_utf8(name), value) {
                    messages.push_header(name, value);
                }
            })?;
        }
        Ok(messages)
    }
}

struct Record<'a> {
    timestamp_delta: i64,
    /// The encoded key, value and headers.
    content: &'a [u8],
    key: Option<&'a [u8]>,
    value: Option<&'a [u8]>,
    /// With their count.
    headers: &'a [u8],
}

impl<'a> Record<'a> {
    fn read(input: &mut Reader<'a>) -> Decoded<Self> {
        let mut fields = Reader::new(nullable_bytes(input)?.ok_or(Malformed("a record is null"))?);
        let (_attributes, timestamp_delta) = (fields.i8()?, fields.varint()?);
        let (_offset_delta, content) = (fields.varint()?, fields.rest());
        let (key, value) = (nullable_bytes(&mut fields)?, nullable_bytes(&mut fields)?);
        Ok(Self { timestamp_delta, content, key, value, headers: fields.rest() })
    }

    fn for_each_header(&self, mut visit: impl FnMut(&'a [u8], Option<&'a [u8]>)) -> Decoded<()> {
        let mut input = Reader::new(self.headers);
        let count = input.varint()?;
        check(count >= 0, "the count of headers is negative")?;
        for _ in 0..count {
            let name = nullable_bytes(&mut input)?.ok_or(Malformed("the name of a header is null"))?;
            visit(name, nullable_bytes(&mut input)?);
        }
        check(input.rest().is_empty(), "a record is longer than its fields")
    }
}

fn codec(attributes: i16) -> Result<Option<Codec>, Refusal> {
    Ok(Some(match attributes & CODEC_BITS {
        0 => return Ok(None),
        1 => Codec::Gzip,
        2 => Codec::Snappy,
        3 => Codec::Lz4,
        4 => Codec::Zstd,
        _ => {
            return Err(Refusal::new(ErrorCode::UnsupportedCompressionType, "use gzip, snappy, lz4 or zstd"));
        }
    }))
}

/// Bytes behind their length as a varint.
fn nullable_bytes<'a>(input: &mut Reader<'a>) -> Decoded<Option<&'a [u8]>> {
    match input.varint()? {
        -1 => Ok(None),
        length => {
            input.take(usize::try_from(length).map_err(|_| Malformed("a length is negative"))?).map(Some)
        }
    }
}

const fn check(holds: bool, reason: &'static str) -> Decoded<()> {
    if holds { Ok(()) } else { Err(Malformed(reason)) }
}
