//! An entry of the Raft log: before it is written a proposal, afterwards a record.

use std::fmt;
use std::sync::Arc;

use model::{Error, Result};
use openraft::entry::{RaftEntry, RaftPayload};
use parking_lot::Mutex;
use serde::de::Error as _;
use serde::ser::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use wal::{Kind, SchemaBlock, Version};

use crate::format;
use crate::proposal::{Committed, Proposal};
use crate::reservation::Reservation;
use crate::types::{LogId, Membership, Term, log_id};

/// A proposal on its way through openraft, with the way back to whoever waits for it.
#[derive(Clone, Debug)]
pub(crate) struct Command(pub(crate) Arc<Proposed>);

/// A proposal and what it holds until it is in the log, applied, answered.
pub(crate) struct Proposed {
    pub(crate) proposal: Proposal,
    held: Mutex<Held>,
}

struct Held {
    /// Disk space taken for it, until the record is written.
    reservation: Option<Reservation>,
    /// Its share of the in-flight bound, until it is applied.
    permit: Option<OwnedSemaphorePermit>,
    /// Who waits for it.
    waiting: Option<oneshot::Sender<Result<Version>>>,
}

impl Proposed {
    pub(crate) fn new(
        proposal: Proposal,
        reservation: Reservation,
        permit: OwnedSemaphorePermit,
    ) -> (Self, oneshot::Receiver<Result<Version>>) {
        let (waiting, answer) = oneshot::channel();
        let held = Held { reservation: Some(reservation), permit: Some(permit), waiting: Some(waiting) };
        (Self { proposal, held: Mutex::new(held) }, answer)
    }

    /// The record is in the log.
    pub(crate) fn written(&self) {
        self.held.lock().reservation = None;
    }

    /// The record is applied. Returns who waits for it, unless the proposal was abandoned.
    pub(crate) fn applied(&self) -> Option<oneshot::Sender<Result<Version>>> {
        let mut held = self.held.lock();
        held.permit = None;
        held.waiting.take()
    }

    /// This node will not report the record as applied.
    pub(crate) fn abandon(&self, error: Error) {
        self.written();
        if let Some(waiting) = self.applied() {
            let _ = waiting.send(Err(error)); // nobody waits any more: fine
        }
    }
}

impl fmt::Debug for Proposed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Proposed")
            .field("kind", &self.proposal.kind)
            .field("body_bytes", &self.proposal.body.len())
            .finish_non_exhaustive()
    }
}

/// A log entry.
#[derive(Clone)]
pub(crate) struct Entry {
    pub(crate) log_id: LogId,
    pub(crate) content: Content,
    /// The record, once it is in this log or if it comes from the leader's.
    pub(crate) record: Option<Committed>,
}

/// What an entry says.
#[derive(Clone, Debug)]
pub(crate) enum Content {
    /// Nothing: a leader begins.
    Noop,
    /// The members from here on.
    Membership(Membership),
    /// A proposal of this process.
    Proposed(Arc<Proposed>),
    /// A record of the state machine that was read from the log or received from the leader.
    Record { flags: u8, schemas: Schemas },
    /// Stands for the committed records from this version through the entry's own, which the machine has yet to read.
    Unread(Version),
}

/// The schemas that a record may name: the first `len` of a list that the entries of one message share. Every entry
/// knows all of its own, because openraft skips the entries of a message that the log already has.
#[derive(Clone, Debug, Default)]
pub(crate) struct Schemas {
    pub(crate) list: Arc<[SchemaBlock]>,
    pub(crate) len: usize,
}

impl Entry {
    /// The entry of a record.
    pub(crate) fn of_record(term: u64, record: Committed, flags: u8, schemas: Schemas) -> Result<Self> {
        let content = match record.kind {
            Kind::Noop => Content::Noop,
            Kind::Membership => Content::Membership(format::decode_membership(&record.body)?),
            _ => Content::Record { flags, schemas },
        };
        Ok(Self { log_id: log_id(record.version, term), content, record: Some(record) })
    }

    /// The entry of a record that is read to be applied, so without schemas.
    pub(crate) fn of_stored(record: wal::Record) -> Result<Self> {
        let (term, flags) = (record.term, record.flags);
        Self::of_record(term, record.into(), flags, Schemas::default())
    }

    /// Whether it is openraft's own, and no proposal.
    pub(crate) fn is_of_raft(&self) -> bool {
        matches!(self.content, Content::Noop | Content::Membership(_))
    }

    pub(crate) fn version(&self) -> Version {
        Version(self.log_id.index)
    }

    pub(crate) fn body_bytes(&self) -> usize {
        self.record.as_ref().map_or(0, |record| record.body.len())
    }

    pub(crate) fn flags(&self) -> u8 {
        match &self.content {
            Content::Noop | Content::Membership(_) | Content::Unread(_) => 0,
            Content::Proposed(proposed) => proposed.proposal.flags,
            Content::Record { flags, .. } => *flags,
        }
    }

    /// The schemas of this entry. Leaves out those that `earlier`, an entry of the same batch, is known to have too.
    pub(crate) fn schemas_after(&self, earlier: Option<&Self>) -> &[SchemaBlock] {
        match &self.content {
            Content::Noop | Content::Membership(_) | Content::Unread(_) => &[],
            Content::Proposed(proposed) => &proposed.proposal.schemas,
            Content::Record { schemas: own, .. } => {
                let known = match earlier.map(|earlier| &earlier.content) {
                    Some(Content::Record { schemas, .. }) if Arc::ptr_eq(&schemas.list, &own.list) => {
                        schemas.len
                    }
                    _ => 0,
                };
                own.list.get(known..own.len).unwrap_or_default()
            }
        }
    }
}

impl RaftPayload for Content {
    type D = Command;
    type Membership = Membership;

    fn blank() -> Self {
        Self::Noop
    }

    fn with_normal(self, command: Command) -> Self {
        Self::Proposed(command.0)
    }

    fn with_membership(self, membership: Membership) -> Self {
        Self::Membership(membership)
    }

    fn get_membership(&self) -> Option<Membership> {
        match self {
            Self::Membership(membership) => Some(membership.clone()),
            Self::Noop | Self::Proposed(_) | Self::Record { .. } | Self::Unread(_) => None,
        }
    }
}

impl RaftEntry for Entry {
    type CommittedLeaderId = Term;
    type Payload = Content;

    fn new(log_id: LogId, content: Content) -> Self {
        Self { log_id, content, record: None }
    }

    fn log_id_parts(&self) -> (&Term, u64) {
        (&self.log_id.leader_id, self.log_id.index)
    }

    fn get_membership(&self) -> Option<Membership> {
        self.content.get_membership()
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.proposal.kind.name())
    }
}

impl fmt::Display for Content {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Noop => "noop",
            Self::Membership(_) => "membership",
            Self::Proposed(proposed) => proposed.proposal.kind.name(),
            Self::Record { .. } => "record",
            Self::Unread(_) => "unread records",
        })
    }
}

impl fmt::Debug for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.log_id, self.content)
    }
}

// openraft asks for serde in case a network or a store of its own making wants it. Ours stores and sends records.
const NO_SERDE: &str = "raft entries are serialized only as log records";

macro_rules! no_serde {
    ($($name:ident)*) => {$(
        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, _: S) -> Result<S::Ok, S::Error> {
                Err(S::Error::custom(NO_SERDE))
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(_: D) -> Result<Self, D::Error> {
                Err(D::Error::custom(NO_SERDE))
            }
        }
    )*};
}

no_serde! { Command Content Entry }
