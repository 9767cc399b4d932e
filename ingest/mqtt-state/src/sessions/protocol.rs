//! The calls from any node to the owner of sessions, and their answers.

use std::time::Duration;

use bytes::Bytes;
use mnode::MqttSessionId;
use model::{Code, Error, Result, Version};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use vnode::ChangeAttempt;

use super::format::{ConnectionId, CopyOptions, PayloadCopies, PayloadId};
use super::sequences::Sequences;

/// How long a [`Watch`] waits for news. Its repetition shows that the process is alive.
pub(super) const WATCH_TIMEOUT: Duration = Duration::from_secs(5);
/// A shared payload costs a table and a further read. So a message is shared only from the first of these sizes on, and
/// only if its copies together reach the second.
const SHARED_MESSAGE_BYTES_MIN: usize = 4 << 10;
const SHARED_COPIES_BYTES_MIN: usize = 64 << 10;

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Call {
    /// A [`Batch`] follows. The answer is [`Answers`].
    Change(ChangeAttempt),
    /// The answer is a [`Page`] or [`Closed`].
    Read(Read),
    /// The answer is [`News`].
    Watch(Watch),
    /// The answer lists each session with its [`SessionStatus`].
    Describe,
    /// The answer is its message as a [`Blob`], if it exists.
    ReadPayload(PayloadId),
    /// The answer lists those of the payloads of which no copy is pending in this vgroup.
    KeepUnneeded(Vec<PayloadCopies>),
    /// Like `Change`, but answered before the fsync.
    ChangeUnsynced(ChangeAttempt),
}

/// Changes that become one write. The owner skips the sessions of other vgroups.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Batch {
    /// The version of the session catalog that the operations need.
    pub catalog: Version,
    pub queue_max: u64,
    /// Applying one twice has no further effect.
    pub operations: Vec<Operation>,
    pub publications: Vec<Publication>,
    pub queue_bytes_max: Option<u64>,
}

impl Batch {
    /// Whether it has a copy with QoS 2, which must be durable before it is delivered. Its packet id follows from its
    /// sequence, so after a power loss its client would take the next message for a duplicate.
    pub fn has_exactly_once_copy(&self) -> bool {
        self.publications.iter().flat_map(|publication| &publication.copies).any(|(_, copy)| copy.qos == 2)
    }
}

/// One for each operation of a batch.
pub(super) type Answers = Vec<Result<Answer, Closed>>;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Operation {
    pub session: MqttSessionId,
    pub connection: ConnectionId,
    pub action: Action,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Action {
    Attach {
        window: u16,
        expiry_sec: u32,
        /// If false, a live connection is only asked to leave, so that it can store its progress.
        is_forced: bool,
        /// Whether a session without a stored state has ended, rather than just begun.
        needs_state: bool,
    },
    Save(Progress),
    /// Without progress, all that the connection has read counts as sent.
    Detach {
        progress: Option<Progress>,
        expiry_sec: Option<u32>,
    },
    /// Asks for [`Answer::RetainedEnd`], and changes nothing.
    RetainedEnd,
}

/// What a connection has done, as in `SessionProgress`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Progress {
    pub acknowledged: u64,
    pub done: Sequences,
    pub sent: u64,
    pub released: Vec<u16>,
    pub received: Vec<u16>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Answer {
    Done,
    /// Another connection has been asked to leave.
    Busy,
    Attached(Attached),
    /// The retained copies in the queue are below this sequence.
    RetainedEnd(u64),
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Attached {
    /// Whether the session had stored its state before.
    pub was_open: bool,
    pub progress: Progress,
    /// The sequence of the next message.
    pub end: u64,
}

/// Why a connection no longer holds its session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Closed {
    TakenOver,
    Ended,
    /// The owner considers the connection ended.
    Lost,
}

/// A message, and the sessions that get a copy.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Publication {
    pub message: Blob,
    pub copies: Vec<(MqttSessionId, CopyOptions)>,
}

impl Publication {
    pub fn is_worth_sharing(&self) -> bool {
        is_worth_sharing(self.message.0.len(), self.copies.len())
    }
}

/// Whether the copies of a message should refer to one payload.
pub(super) const fn is_worth_sharing(message_bytes: usize, copies: usize) -> bool {
    message_bytes >= SHARED_MESSAGE_BYTES_MIN
        && message_bytes.saturating_mul(copies) >= SHARED_COPIES_BYTES_MIN
}

/// Asks for pending messages. The owner must have announced a sequence above `from`.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Read {
    pub session: MqttSessionId,
    pub connection: ConnectionId,
    pub from: u64,
    pub messages_max: u64,
    /// The page ends with the message that reaches this size.
    pub bytes_max: usize,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Page {
    /// Sequences and bodies, ascending.
    pub messages: Vec<(u64, Blob)>,
    /// Where the next read starts.
    pub end: u64,
}

/// Waits for news about all connections that a process has in a vgroup.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Watch {
    pub process: u64,
    pub since: Since,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Since {
    Start(Roster),
    /// The cursor of the last [`News`].
    Cursor(u64),
}

/// The connections of a process. Any other below `next_number` has ended.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Roster {
    /// In the order of their numbers.
    pub held: Vec<Held>,
    pub next_number: u64,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Held {
    pub session: MqttSessionId,
    pub number: u64,
    /// If false, the owner may not know the connection yet.
    pub is_attached: bool,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum News {
    /// Some news may be lost, so the next watch must be a [`Since::Start`].
    Restart,
    /// By the number of the connection.
    Events { cursor: u64, events: Vec<(u64, Event)> },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Event {
    /// The messages below this sequence can be read.
    Messages(u64),
    Closed(Closed),
}

/// What the owner knows of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SessionStatus {
    pub is_connected: bool,
    /// The messages that are not acknowledged.
    pub queued: u64,
    /// `None` while it is connected.
    pub expires_ms: Option<i64>,
}

/// Bytes that are encoded in one piece.
#[derive(Clone, Debug)]
pub(super) struct Blob(pub Bytes);

impl Serialize for Blob {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for Blob {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        <&[u8]>::deserialize(deserializer).map(|bytes| Self(Bytes::copy_from_slice(bytes)))
    }
}

impl From<Closed> for Error {
    fn from(closed: Closed) -> Self {
        match closed {
            Closed::TakenOver => Self::of(Code::MqttTakenOver),
            Closed::Ended => Self::text(Code::MqttNotExist, "the MQTT session has ended")
                .hint("connect again for a new session"),
            Closed::Lost => {
                Self::text(Code::Unreachable, "this node lost contact with the owner of the MQTT session")
                    .hint("connect again")
            }
        }
    }
}

pub(super) fn encode(value: &impl Serialize) -> Result<Bytes> {
    postcard::to_vec(value).map(Bytes::from).map_err(Error::internal)
}

pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    postcard::from_bytes(bytes).map_err(malformed)
}

pub(super) fn malformed(cause: impl std::fmt::Display) -> Error {
    Error::with(Code::BadRequest, format_args!("call about MQTT sessions: {cause}"))
        .hint("run the same release on every node")
}
