//! The messages between a node and the leader of a state table, and the ids by which each change applies once.
//!
//! A node numbers its batches of changes, and has one on its way at a time. The leader writes the rows of consecutive
//! changes that succeed as one write, whose id names the batch and those changes. The vnode remembers write ids, so any later
//! leader knows which changes of a resent batch are applied.

use std::ops::RangeInclusive;

use model::Result;
use model::rules::CallId;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use vnode::{ChangeAttempt, WriteId};

use super::{Kind, encode, malformed};

/// The operations in one request, so that a position is a byte. With the longest rows, that is 16 MB.
pub(super) const BATCH_MAX: usize = 256;

/// Precedes the encoded operations, as a `Vec<Vec<u8>>`.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Header {
    pub kind: Kind,
    /// Set for changes. Its id is [`batch_id`].
    pub attempt: Option<ChangeAttempt>,
}

/// An operation of a batch. The id of the executor's call follows it, if there is one.
pub(super) struct Sent<O> {
    pub operation: O,
    pub call: Option<CallId>,
}

impl<O: Serialize> Sent<O> {
    pub fn encode(&self) -> Result<Vec<u8>> {
        match self.call {
            Some(call) => encode(&(&self.operation, call)),
            None => encode(&self.operation),
        }
    }
}

impl<O: DeserializeOwned> Sent<O> {
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        let (operation, rest) = postcard::take_from_bytes(bytes).map_err(malformed)?;
        let call = (!rest.is_empty()).then(|| postcard::from_bytes(rest)).transpose().map_err(malformed)?;
        Ok(Self { operation, call })
    }
}

/// The encoded answer to each operation. `None` for a change that is not applied and needs a new batch, because a part of its
/// own is.
pub(super) type Answers = Vec<Option<Result<Vec<u8>>>>;

/// The lowest id of a batch's writes.
pub(super) const fn batch_id(producer: u64, number: u64) -> WriteId {
    WriteId { producer, sequence: number << 16 }
}

/// The id of the write with the changes at these positions in a batch.
pub(super) const fn write_id(batch: WriteId, positions: &RangeInclusive<u8>) -> WriteId {
    let positions = u16::from_be_bytes([*positions.start(), *positions.end()]);
    WriteId { sequence: batch.sequence | positions as u64, ..batch }
}

/// The inverse of [`write_id`]. `None` for a write of another batch.
pub(super) fn positions_of(batch: WriteId, sequence: u64) -> Option<RangeInclusive<u8>> {
    let [first, last] = u16::try_from(sequence.checked_sub(batch.sequence)?).ok()?.to_be_bytes();
    Some(first..=last)
}
