//! The jump: a no-op record whose version is beyond the next one. It ends the padding of a restore, which is too long to
//! be written out. A reader at a version that was jumped over gets this record.

use bytes::Bytes;

use crate::format::record::JUMP_FLAGS;
use crate::{Kind, NewRecord, Record, Version};

/// The record to append in order to leave out `versions`. Its body only tells the writer that number, and is not stored.
pub(crate) fn over(versions: u64, term: u64, time_ns: i64) -> NewRecord {
    let body = Bytes::copy_from_slice(&versions.to_le_bytes());
    NewRecord { term, time_ns, kind: Kind::Noop, flags: JUMP_FLAGS, body, schemas: Vec::new() }
}

/// How many versions `record` leaves out, if it is a jump.
pub(crate) fn length(record: &NewRecord) -> Option<u64> {
    if record.kind != Kind::Noop || record.flags != JUMP_FLAGS {
        return None;
    }
    <[u8; 8]>::try_from(&record.body[..]).ok().map(u64::from_le_bytes)
}

/// The body with which a log that ends before `at` appends `record`, which was read at `at`.
pub(crate) fn body_to_copy(record: &Record, at: Version) -> Bytes {
    match record.version.0.saturating_sub(at.0) {
        0 => record.body.clone(),
        versions => over(versions, record.term, record.time_ns).body,
    }
}
