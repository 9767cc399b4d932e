//! Messages between nodes. A request is the length of its postcard header, that header, and the bodies and schemas of
//! any entries. An answer is only a header.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::{Buf as _, Bytes};
use model::{Code, Error, Result};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use wal::{Kind, SchemaBlock, SchemaKey, Version};

use crate::checkpoint::LogPosition;
use crate::entry::{Content, Entry, Schemas};
use crate::proposal::Committed;
use crate::stall::DiskHealth;
use crate::types::{LogId, Vote, log_id, next_of};

/// The alignment of received bodies, the same as that of bodies read from the WAL.
const BODY_ALIGN: usize = 64;
/// A body of this size is sent as a part of its own instead of being copied. Each part costs a system call.
const PART_BYTES_MIN: usize = 32 << 10;
/// Terms and versions stay below this, so that counting on from a received one cannot overflow.
const NUMBER_MAX: u64 = 1 << 62;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    /// The groups that the sender leads. Answered with a [`HeartbeatReply`].
    Heartbeat(Vec<Claim>),
    Group(u32, GroupRequest),
}

/// The sender is the leader or candidate of `term`.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum GroupRequest {
    /// Answered with [`Appended`].
    Append { term: u64, prev: Option<LogPosition>, commit: Option<LogPosition>, entries: EntryHeaders },
    /// Answered with a `bool`.
    PreVote { last: Option<LogPosition> },
    /// Answered with [`Voted`].
    Vote { term: u64, last: Option<LogPosition> },
    /// The leader's log begins after `last`. Answered with the receiver's vote and whether it has that record.
    Snapshot { term: u64, last: Option<LogPosition> },
    /// The receiver is to campaign once it has `last`. Answered with `()`.
    Transfer { term: u64, last: Option<LogPosition> },
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Claim {
    pub(crate) group: u32,
    pub(crate) term: u64,
    pub(crate) committed_next: Version,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct HeartbeatReply {
    pub(crate) answers: Vec<Answer>,
    /// The node's clock, if it compares clocks.
    pub(crate) time_ns: Option<i64>,
    pub(crate) grace_left_ns: i64,
    pub(crate) may_lead: bool,
}

/// A running replica's answer to a [`Claim`].
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Answer {
    pub(crate) group: u32,
    pub(crate) term: u64,
    /// Whether it has accepted this leader and knows its commit index.
    pub(crate) is_current: bool,
    pub(crate) can_write: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Appended {
    Success,
    Conflict,
    HigherVote(WireVote),
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Voted {
    pub(crate) vote: WireVote,
    pub(crate) is_granted: bool,
    pub(crate) last: Option<LogPosition>,
}

/// A vote without whether it is committed: a node follows a leader only after hearing from that leader.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct WireVote {
    term: u64,
    node: u64,
}

impl From<Vote> for WireVote {
    fn from(vote: Vote) -> Self {
        Self { term: vote.leader_id.term, node: vote.leader_id.voted_for }
    }
}

impl WireVote {
    pub(crate) fn checked(self) -> Result<Vote> {
        Ok(Vote::new(checked_term(self.term)?, self.node))
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct EntryHeaders(Vec<EntryHeader>);

#[derive(Debug, Serialize, Deserialize)]
struct EntryHeader {
    term: u64,
    time_ns: i64,
    kind: u8,
    flags: u8,
    /// Owner, version and length of the schemas that no earlier entry of the message has. They precede the body.
    schemas: Vec<(u64, u32, usize)>,
    body_len: usize,
}

pub(crate) fn malformed(what: &str) -> Error {
    Error::with(Code::Internal, format_args!("malformed raft message: {what}"))
        .hint("run the same release on every node")
}

pub(crate) fn encode(value: &impl Serialize) -> Result<Bytes> {
    let bytes = postcard::to_vec(value);
    bytes.map(Bytes::from).map_err(|e| Error::internal("cannot encode raft message").caused_by(e))
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    postcard::from_bytes(bytes).map_err(|e| malformed("cannot decode the header").caused_by(e))
}

/// The health of the disk follows the reply. A disk without recent waits adds nothing.
pub(crate) fn encode_heartbeat_reply(reply: &HeartbeatReply, disk: DiskHealth) -> Result<Bytes> {
    if disk == DiskHealth::default() { encode(reply) } else { encode(&(reply, disk)) }
}

pub(crate) fn decode_heartbeat_reply(bytes: &[u8]) -> Result<(HeartbeatReply, DiskHealth)> {
    let (reply, rest) = postcard::take_from_bytes::<HeartbeatReply>(bytes)
        .map_err(|e| malformed("cannot decode the header").caused_by(e))?;
    Ok((reply, if rest.is_empty() { DiskHealth::default() } else { decode(rest)? }))
}

/// The parts of a request.
pub(crate) fn encode_request(header: &impl Serialize, payloads: &[&Bytes]) -> Result<Vec<Bytes>> {
    let header = encode(header)?;
    let header_len = u32::try_from(header.len()).map_err(Error::internal)?;
    let (mut parts, mut copied) = (Vec::new(), [&header_len.to_le_bytes()[..], &header[..]].concat());
    for payload in payloads {
        if payload.len() < PART_BYTES_MIN {
            copied.extend_from_slice(payload);
        } else {
            parts.extend([Bytes::from(std::mem::take(&mut copied)), Bytes::clone(payload)]);
        }
    }
    parts.push(copied.into());
    parts.retain(|part| !part.is_empty());
    Ok(parts)
}

/// The header of a request, and what follows it. The transport may have cut the parts anywhere.
pub(crate) fn decode_request<T: DeserializeOwned>(parts: Vec<Bytes>) -> Result<(T, Payload)> {
    let mut payload = Payload { len: parts.iter().map(Bytes::len).sum(), parts: parts.into() };
    let header_len = payload.take(size_of::<u32>(), 1)?.get_u32_le();
    let header = decode(&payload.take(header_len as usize, 1)?)?;
    Ok((header, payload))
}

/// The unread bytes of a request.
pub(crate) struct Payload {
    parts: VecDeque<Bytes>,
    len: usize,
}

impl Payload {
    /// Copies the next `len` bytes to a multiple of `align`. State machines read Arrow buffers in place, and keep them.
    fn take(&mut self, len: usize, align: usize) -> Result<Bytes> {
        let left = self.len.checked_sub(len).filter(|_| len <= wal::BODY_BYTES_MAX);
        self.len = left.ok_or_else(|| malformed("length is out of range"))?;
        let mut buffer: Vec<u8> = Vec::with_capacity(len + align);
        let start = buffer.as_ptr().addr().wrapping_neg() % align;
        buffer.resize(start, 0);
        while buffer.len() < start + len
            && let Some(part) = self.parts.front_mut()
        {
            let taken = part.split_to(part.len().min(start + len - buffer.len()));
            buffer.extend_from_slice(&taken);
            self.parts.pop_front_if(|part| part.is_empty());
        }
        Ok(Bytes::from_owner(buffer).slice(start..))
    }
}

pub(crate) fn checked_term(term: u64) -> Result<u64> {
    if term < NUMBER_MAX { Ok(term) } else { Err(malformed("term is out of range")) }
}

/// The log id of a received position, which no leader after `term` can have written.
pub(crate) fn checked_id(position: Option<LogPosition>, term: u64) -> Result<Option<LogId>> {
    match position {
        Some(at) if at.term > term || at.version.get() >= NUMBER_MAX => {
            Err(malformed("position is out of range"))
        }
        _ => Ok(position.map(|at| log_id(at.version, at.term))),
    }
}

/// The headers and payloads of entries that have been through a log.
pub(crate) fn encode_entries(entries: &[Entry]) -> Result<(EntryHeaders, Vec<&Bytes>)> {
    let (mut headers, mut payloads) = (Vec::with_capacity(entries.len()), Vec::with_capacity(entries.len()));
    let (mut sent, mut earlier) = (BTreeSet::new(), None);
    for entry in entries {
        let record = entry.record.as_ref().ok_or_else(|| Error::internal("raft entry has no record"))?;
        let mut schemas = Vec::new();
        for schema in
            entry.schemas_after(earlier.replace(entry)).iter().filter(|schema| sent.insert(schema.key))
        {
            schemas.push((schema.key.owner, schema.key.version, schema.bytes.len()));
            payloads.push(&schema.bytes);
        }
        payloads.push(&record.body);
        let (term, time_ns, kind) = (entry.log_id.leader_id.term, record.time_ns, record.kind.number());
        headers.push(EntryHeader {
            term,
            time_ns,
            kind,
            flags: entry.flags(),
            schemas,
            body_len: record.body.len(),
        });
    }
    Ok((EntryHeaders(headers), payloads))
}

/// The entries after `prev` that the leader of `term` sent. Refuses what openraft or the WAL would.
pub(crate) fn decode_entries(
    headers: EntryHeaders,
    mut payload: Payload,
    prev: Option<LogId>,
    term: u64,
) -> Result<Vec<Entry>> {
    let (mut entries, mut list, mut last) = (Vec::with_capacity(headers.0.len()), Vec::new(), prev);
    let none: Arc<[SchemaBlock]> = Arc::default();
    for header in headers.0 {
        if header.term > term || last.is_some_and(|last| header.term < last.leader_id.term) {
            return Err(malformed("terms are out of order"));
        }
        for (owner, version, len) in header.schemas {
            list.push(SchemaBlock { key: SchemaKey { owner, version }, bytes: payload.take(len, 1)? });
        }
        let kind = Kind::from_number(header.kind).ok_or_else(|| malformed("unknown record kind"))?;
        let body = payload.take(header.body_len, BODY_ALIGN)?;
        let record = Committed { version: next_of(last), time_ns: header.time_ns, kind, body };
        let schemas = Schemas { list: Arc::clone(&none), len: list.len() };
        let entry = Entry::of_record(header.term, record, header.flags, schemas);
        let entry = entry.map_err(|e| malformed("invalid membership").caused_by(e))?;
        if let Content::Membership(members) = &entry.content {
            let sets = members.get_joint_config();
            if sets.is_empty() || sets.iter().any(BTreeSet::is_empty) {
                return Err(malformed("membership has no voters"));
            }
        }
        last = Some(entry.log_id);
        entries.push(entry);
    }
    if payload.len > 0 {
        return Err(malformed("trailing bytes"));
    }
    let list: Arc<[SchemaBlock]> = list.into();
    for entry in &mut entries {
        if let Content::Record { schemas, .. } = &mut entry.content {
            schemas.list = Arc::clone(&list);
        }
    }
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn the_health_of_a_disk_follows_the_heartbeat_reply_of_the_previous_release() {
        let reply =
            HeartbeatReply { answers: Vec::new(), time_ns: Some(1), grace_left_ns: 2, may_lead: false };
        let (plain, mut disk) = (encode(&reply).unwrap(), DiskHealth::default());
        assert_eq!(encode_heartbeat_reply(&reply, disk).unwrap(), plain);
        assert_eq!(decode_heartbeat_reply(&plain).unwrap().1, disk);
        disk.update(Duration::ZERO, Duration::from_secs(9));
        let longer = encode_heartbeat_reply(&reply, disk).unwrap();
        assert_eq!(decode_heartbeat_reply(&longer).unwrap().1, disk);
        assert_eq!(encode(&decode::<HeartbeatReply>(&longer).unwrap()).unwrap(), plain);
    }
}
