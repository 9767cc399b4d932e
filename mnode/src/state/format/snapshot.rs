//! The content of the snapshot file.
//!
//! ```text
//! 0  magic "TMKMNODE"   8  format u32 LE   12  CRC-32 of format and body u32 LE   16  body
//! ```
//!
//! The body is postcard in format 1 and the message `Snapshot` in format 2.

use model::{Code, Error, Result};
use stored_types::pb::mnode as pb;

use super::v1;
use crate::state::MnodeState;

const MAGIC: &[u8; 8] = b"TMKMNODE";
const FORMAT: u32 = 2;

/// The state, and the log position at which it was taken.
#[derive(Debug)]
pub(crate) struct Snapshot {
    pub(crate) checkpoint: raft::Checkpoint,
    pub(crate) state: MnodeState,
}

impl Snapshot {
    pub(crate) fn encode(&self) -> Vec<u8> {
        frame(FORMAT, &stored_types::v2::encode::<pb::Snapshot, _>(self))
    }

    /// # Errors
    /// [`Code::Damaged`], or [`Code::NewerFormat`] for an intact file of a later format.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self> {
        match unframe(bytes)? {
            (1, body) => stored_types::v1::decode::<v1::Snapshot, _>(body),
            (FORMAT, body) => stored_types::v2::decode::<pb::Snapshot, _>(body),
            (format, _) => {
                Err(Error::with(Code::NewerFormat, format_args!("metadata snapshot format={format}")))
            }
        }
    }

    /// Whether `bytes` are an intact snapshot of an earlier format.
    pub(crate) fn needs_migration(bytes: &[u8]) -> bool {
        unframe(bytes).is_ok_and(|(format, _)| format < FORMAT)
    }
}

pub(super) fn frame(format: u32, body: &[u8]) -> Vec<u8> {
    [&MAGIC[..], &format.to_le_bytes(), &crc(format, body).to_le_bytes(), body].concat()
}

/// The format and the body, both verified.
fn unframe(bytes: &[u8]) -> Result<(u32, &[u8])> {
    let damaged = |what: &str| Error::with(Code::Damaged, format_args!("metadata snapshot: {what}"));
    let rest = bytes.strip_prefix(MAGIC).ok_or_else(|| damaged("not a snapshot"))?;
    let (format, rest) = rest.split_first_chunk().ok_or_else(|| damaged("too short"))?;
    let (checksum, body) = rest.split_first_chunk().ok_or_else(|| damaged("too short"))?;
    let format = u32::from_le_bytes(*format);
    if crc(format, body) != u32::from_le_bytes(*checksum) {
        return Err(damaged("checksum mismatch"));
    }
    Ok((format, body))
}

fn crc(format: u32, body: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&format.to_le_bytes());
    hasher.update(body);
    hasher.finalize()
}
