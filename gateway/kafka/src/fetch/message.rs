//! The layout of Fetch, in versions 4 to 11.

use engine::RowBounds;

use crate::codec::{Decoded, Reader, Writer};
use crate::errors::ErrorCode;

/// The fields of a request that have an effect. No row belongs to a transaction, so both isolation levels are the same.
#[derive(Debug)]
pub(super) struct Fetch<'a> {
    pub max_wait_ms: i32,
    pub min_bytes: usize,
    pub max_bytes: usize,
    pub session: i32,
    pub topics: Vec<(&'a str, Vec<Asked>)>,
}

/// A partition of a request.
#[derive(Clone, Copy, Debug)]
pub(super) struct Asked {
    pub index: i32,
    pub offset: i64,
    pub max_bytes: usize,
}

impl<'a> Fetch<'a> {
    pub fn decode(version: i16, input: &mut Reader<'a>) -> Decoded<Self> {
        let _replica = input.i32()?;
        let (max_wait_ms, min_bytes, max_bytes) = (input.i32()?, size(input)?, size(input)?);
        let _isolation = input.i8()?;
        let (session, _session_epoch) = if version >= 7 { (input.i32()?, input.i32()?) } else { (0, -1) };
        let topics = input
            .array(|input| Ok((input.string()?, input.array(|input| Asked::decode(version, input))?)))?;
        if version >= 7 {
            let _forgotten = input.array(|input| Ok((input.string()?, input.array(Reader::i32)?)))?;
        }
        if version >= 11 {
            let _rack = input.nullable_string()?;
        }
        Ok(Self { max_wait_ms, min_bytes, max_bytes, session, topics })
    }

    /// Whether it looks like a request of a client that delivers markers as messages. Other clients cannot all be treated
    /// alike: KafkaJS and Sarama pass only one offset for each backdated marker.
    pub fn delivers_markers(&self, version: i16, client_id: &str) -> bool {
        match (version, self.topics.as_slice()) {
            // Before 2.0.6. It can be recognized only by its default id.
            (4, _) => ["kafka-python-1.", "kafka-python-2.0."].iter().any(|id| client_id.starts_with(id)),
            // The reader of segmentio/kafka-go, whatever its id.
            (10, [(_, partitions)]) => {
                matches!(partitions.as_slice(), [only] if only.max_bytes == self.max_bytes)
            }
            _ => false,
        }
    }
}

impl Asked {
    fn decode(version: i16, input: &mut Reader<'_>) -> Decoded<Self> {
        let index = input.i32()?;
        if version >= 9 {
            let _leader_epoch = input.i32()?;
        }
        let offset = input.i64()?;
        if version >= 5 {
            let _log_start = input.i64()?;
        }
        Ok(Self { index, offset, max_bytes: size(input)? })
    }
}

fn size(input: &mut Reader<'_>) -> Decoded<usize> {
    Ok(usize::try_from(input.i32()?).unwrap_or(0))
}

/// Writes the fields of a response before its topics. The session 0 tells the client to list all partitions each time.
pub(super) fn write_head(version: i16, error: ErrorCode, out: &mut Writer) {
    let throttle_ms = 0;
    out.i32(throttle_ms);
    if version >= 7 {
        out.error(error).i32(0);
    }
}

/// Writes the fields of a partition before its batches.
pub(super) fn write_partition(
    version: i16,
    index: i32,
    error: ErrorCode,
    bounds: Option<RowBounds>,
    out: &mut Writer,
) {
    let (first, next) = bounds.map_or((-1, -1), |bounds| (offset_of(bounds.first), offset_of(bounds.next)));
    // The high watermark is also the last stable offset.
    out.i32(index).error(error).i64(next).i64(next);
    if version >= 5 {
        out.i64(first);
    }
    let (aborted_transactions, preferred_replica) = (0, -1);
    out.count(aborted_transactions);
    if version >= 11 {
        out.i32(preferred_replica);
    }
}

/// A row number as an offset.
pub(super) fn offset_of(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}
