//! The input and output of request validation.

use std::sync::Arc;

use model::{Code, DatabaseInfo, Error, Origin, Precision, Result, TableUid, VgroupId};
use raft::Proposal;
use wal::{Kind, SchemaBlock};

use super::request::Ack;
use crate::record::{Fence, REPLICATED, RecordError};
use crate::state::VnodeState;

/// The inputs of validation other than the state. Constant during one request.
#[derive(Clone, Debug)]
pub(crate) struct Context {
    pub(crate) vgroup: VgroupId,
    /// The database, with its current options.
    pub(crate) database: Arc<DatabaseInfo>,
    /// Receive time. It falls only if the clock was set back by more than [`model::CLOCK_TOLERANCE`].
    pub(crate) now_ns: i64,
    /// The Raft term that the record will have.
    pub(crate) term: u64,
}

impl Context {
    pub(crate) fn precision(&self) -> Precision {
        self.database.options.precision
    }

    /// An MQTT message or a dead letter can be longer than the BLOB of a user's table.
    pub(crate) fn blob_bytes_max(&self) -> usize {
        if model::is_server_database(&self.database.name) {
            model::mqtt::STORED_BLOB_BYTES_MAX
        } else {
            model::BLOB_BYTES_MAX as usize
        }
    }

    /// Whether `name` hashes to this vnode. A table created on another vnode could never be found.
    pub(crate) fn is_placed_here(&self, name: &str) -> bool {
        self.database.vgroup_of(name) == Some(self.vgroup)
    }

    /// Fails if the vnode is sealed.
    pub(crate) fn check_not_sealed(&self, state: &VnodeState) -> Result<()> {
        if state.sealed_at().is_some() { Err(vgroup_split(self.vgroup)) } else { Ok(()) }
    }

    /// Fails if the vnode knows a higher epoch of the stream. Epochs change only with nothing in flight.
    pub(crate) fn check_fence(&self, state: &VnodeState, fence: Option<Fence>) -> Result<()> {
        let Some(Fence { owner, epoch }) = fence else { return Ok(()) };
        let Some(current) = state.fences.epoch(owner).filter(|current| *current > epoch) else {
            return Ok(());
        };
        Err(Error::with(
            Code::StreamFenced,
            format_args!("vgroup={} epoch={epoch} current_epoch={current}", self.vgroup),
        ))
    }

    /// Fails if this vnode is the child of a split and `name` belongs to another vgroup.
    pub(crate) fn check_not_moved(&self, state: &VnodeState, name: &str) -> Result<()> {
        if state.split.origin.is_none() || self.is_placed_here(name) {
            return Ok(());
        }
        Err(vgroup_split(self.vgroup).about(format_args!("table={name}")))
    }

    /// The uid for a value of this vnode's table counter.
    pub(crate) fn uid(&self, counter: u64) -> Result<TableUid> {
        TableUid::issued(self.vgroup.0, counter)
            .ok_or_else(|| model::Error::internal("vnode has run out of table ids"))
    }
}

/// A record that has passed its checks.
#[derive(Clone, Debug)]
pub(crate) struct Checked {
    pub(crate) kind: Kind,
    pub(crate) flags: u8,
    pub(crate) body: bytes::Bytes,
    pub(crate) schemas: Vec<SchemaBlock>,
    /// See [`Proposal::writers`].
    pub(crate) writers: Option<u32>,
}

impl Checked {
    pub(crate) fn new(kind: Kind, body: Result<bytes::Bytes, RecordError>) -> Result<Self> {
        let writers = Some(u32::from(kind != Kind::Offset));
        Ok(Self { kind, flags: 0, body: body?, schemas: Vec::new(), writers })
    }

    pub(crate) fn with_ack(self, ack: Ack) -> Self {
        Self { writers: self.writers.filter(|_| ack == Ack::Durable), ..self }
    }

    /// Flags the record if it came from replication.
    pub(crate) fn with_origin(self, origin: Origin) -> Self {
        Self { flags: if origin.is_replication() { REPLICATED } else { 0 }, ..self }
    }

    pub(crate) fn proposal(self, time_ns: i64) -> Proposal {
        let Self { kind, flags, body, schemas, writers } = self;
        Proposal { kind, flags, time_ns, body, schemas, writers }
    }
}

/// The error for a request that was routed with the layout from before a split.
pub(crate) fn vgroup_split(vgroup: VgroupId) -> Error {
    Error::with(Code::VgroupSplit, format_args!("vgroup={vgroup}"))
}

/// The error for a super table that was dropped after the caller resolved it.
pub(crate) fn no_stable(stable: TableUid) -> Error {
    Error::with(Code::StableNotExist, format_args!("uid={stable} was dropped while the request was running"))
}
