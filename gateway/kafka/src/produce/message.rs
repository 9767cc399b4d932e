//! The layout of Produce and of its response.

use std::time::Duration;

use bytes::Bytes;

use crate::batch::read::Refusal;
use crate::codec::{Decoded, Reader, Writer};
use crate::errors::ErrorCode;

/// Earlier versions carry the message formats 0 and 1.
const VERSION_MIN: i16 = 3;
/// Kafka applies `timeout_ms` only to replication, so a client may send a tiny one and wait much longer.
const TIMEOUT_MIN: Duration = Duration::from_secs(5);

/// Something for each partition of each topic, in the order of the request.
pub(super) type ByPartition<T> = Vec<(String, Vec<(i32, T)>)>;

pub(crate) struct Produce {
    /// How long after it was sent its write may begin, so that the response arrives in time. `None` for `acks=0`, which
    /// has no response.
    pub patience: Option<Duration>,
    /// Why no batch of the request is stored.
    pub(super) refusal: Option<Refusal>,
    pub(super) batches: ByPartition<Bytes>,
}

impl Produce {
    pub fn read(version: i16, body: &Bytes) -> Decoded<Self> {
        let mut input = Reader::new(body);
        let is_transactional = version >= VERSION_MIN && has_transactional_id(&mut input)?;
        let (acks, timeout_ms) = (input.i16()?, input.i32()?);
        let batches = input.array(|input| {
            let topic = input.string()?.to_owned();
            Ok((topic, input.array(|input| Ok((input.i32()?, body.slice_ref(input.bytes()?))))?))
        })?;
        let refusal = if version < VERSION_MIN {
            Some(Refusal { code: ErrorCode::UnsupportedVersion, text: None })
        } else if !(-1..=1).contains(&acks) {
            Some(Refusal::new(ErrorCode::InvalidRequiredAcks, "acks must be 0, 1 or all"))
        } else {
            is_transactional.then(Refusal::of_transaction)
        };
        let timeout = Duration::from_millis(timeout_ms.max(0).unsigned_abs().into()).max(TIMEOUT_MIN);
        Ok(Self { patience: (acks != 0).then(|| timeout * 9 / 10), refusal, batches })
    }
}

/// Reads the first field of Produce and of InitProducerId.
pub(super) fn has_transactional_id(input: &mut Reader<'_>) -> Decoded<bool> {
    Ok(input.nullable_string()?.is_some_and(|id| !id.is_empty()))
}

/// Offsets are -1, because the rows of a batch go to the vgroups of their tables.
pub(super) fn write_response(out: &mut Writer, version: i16, results: &ByPartition<Result<(), Refusal>>) {
    out.array(results, |out, (topic, partitions)| {
        out.string(topic).array(partitions, |out, (partition, result)| {
            let refusal = result.as_ref().err();
            out.i32(*partition).error(refusal.map_or(ErrorCode::None, |refusal| refusal.code)).i64(-1);
            if version >= 2 {
                out.i64(-1); // log append time
            }
            if version >= 5 {
                out.i64(-1); // log start offset
            }
            if version >= 8 {
                out.count(0).nullable_string(refusal.and_then(|refusal| refusal.text.as_deref()));
            }
        });
    });
    if version >= 1 {
        out.i32(0); // throttle time
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(version: i16, transactional_id: Option<&str>, acks: i16) -> (bool, Option<ErrorCode>) {
        let mut out = Writer::default();
        if version >= VERSION_MIN {
            out.nullable_string(transactional_id);
        }
        out.i16(acks).i32(1_000).count(1).string("t").count(2).i32(0).bytes(b"abc").i32(1).i32(-1);
        let produce = Produce::read(version, &out.buffer.into()).unwrap();
        assert_eq!(produce.batches, [("t".to_owned(), vec![(0, Bytes::from("abc")), (1, Bytes::new())])]);
        (produce.patience.is_some(), produce.refusal.map(|refusal| refusal.code))
    }

    #[test]
    fn old_versions_other_acks_and_transactions_are_refused() {
        assert_eq!(
            [read(3, None, -1), read(8, None, 1), read(8, None, 0)],
            [(true, None), (true, None), (false, None)]
        );
        assert_eq!(read(2, None, 1).1, Some(ErrorCode::UnsupportedVersion));
        assert_eq!(read(7, None, 2).1, Some(ErrorCode::InvalidRequiredAcks));
        assert_eq!(read(7, Some("id"), -1).1, Some(ErrorCode::TransactionalIdAuthorizationFailed));
    }

    #[test]
    fn each_version_of_the_response_has_its_fields() {
        let results = vec![("t".to_owned(), vec![(0, Err(Refusal::new(ErrorCode::InvalidRecord, "why")))])];
        let sizes = (0..=8).map(|version| {
            let mut out = Writer::default();
            write_response(&mut out, version, &results);
            assert_eq!(out.buffer[15..17], [0, 87]);
            out.buffer.len()
        });
        assert_eq!(Vec::from_iter(sizes), [25, 29, 37, 37, 37, 45, 45, 45, 54]);
    }
}
