//! What a node asks of another node's vnode.

use bytes::Bytes;
use futures::StreamExt as _;
use model::{DnodeId, Origin, Result, TableUid, TopicId, TypeCheck, Version, VgroupId};
use query::source::TimeRange;
use routing::{GroupPosition, Maintenance};
use serde::{Deserialize, Serialize};
use stored_types::pb::calls as pb;
use stored_types::{HasMessage, Protobuf, message};
use tokio::sync::mpsc;
use vnode::changes::ChangesRequest;
use vnode::subscribe::{DropLosses, RowSearch, SubscribeRequest};
use vnode::{ChangeAttempt, CommitRequest, DeleteRequest, Fence, TableDdl};

use super::digest_messages::DigestCall;
use super::failover::Messages;
use super::loss_messages::{DropLossesRequest, IntactFromRequest};
use crate::cluster::peers::Peers;
use crate::cluster::wire::{Service, encode};

/// A call, sent with its vgroup. The reply is what the `VnodeClient` method of the same name returns.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Call {
    Define(ChangeAttempt, TableDdl, Origin),
    Delete(ChangeAttempt, DeleteRequest),
    ReserveTimes(Vec<vnode::TimesRequest>),
    LookupTables(Vec<String>),
    SimilarTableName(String),
    ListTables {
        first: TableUid,
        limit: usize,
    },
    /// An encoded `TableListRequest`.
    SelectChildren(Vec<u8>),
    Commit(Vec<CommitRequest>),
    Offsets {
        group: String,
        topics: Vec<TopicId>,
    },
    Progress(Vec<GroupPosition>),
    TopicSources(Vec<TopicId>),
    HasTopicTable(TopicId),
    LogEnd,
    ReadChanges(ChangesRequest),
    AwaitChanges(Version),
    ChangeLag(Version),
    Fence(Fence),
    /// The first record at or after a write time.
    Since(i64),
    Status,
    DataFiles,
    /// Logs the version at which the replicas are compared.
    BeginCheck,
    /// For any replica.
    Digest(Version),
    /// For any replica, once it has applied the versions before `log_end`.
    Maintain {
        task: Maintenance,
        log_end: Version,
    },
    Misfits(TypeCheck),
    ListNormalTables {
        first: TableUid,
        limit: usize,
    },
    CommitRows(Vec<vnode::RowCommit>),
    RowOffsets {
        group: String,
        topics: Vec<TopicId>,
    },
    FindRow(RowSearch),
    UnreadHolds,
    /// For any dnode. The reply is `None` if it has no replica.
    InspectBucket(store::BucketKey),
    Discard(vnode::Discard),
    Retention(vnode::RetentionRequest),
    /// For any replica, once it has applied the versions before `log_end`.
    Migrate {
        direction: vnode::Direction,
        log_end: Version,
    },
    /// For any dnode. Fails if its replica of the vgroup, or a backup of this database, needs the cold store.
    ConfirmLocal(model::DatabaseId),
    SchemaVersion(TableUid),
    /// The reply is an `IntactFromReply`.
    IntactFrom(Protobuf<IntactFromRequest>),
    /// The reply is a `DropLosses` message.
    DropLosses(Protobuf<DropLossesRequest>),
    /// The reply is a `ConfirmDropReply`.
    ConfirmDrop(Protobuf<DropLosses>),
    /// The reply is a `DigestReply`.
    ChildrenByDigest(Protobuf<DigestCall>),
    /// The reply is a `Matches` message.
    MatchingChildren(Protobuf<vnode::MatchRequest>),
    /// The reply is a [`SyncReply`].
    Sync(Protobuf<vnode::SyncRequest>),
    /// As `Delete`, with `Ack::Applied`.
    DeleteUnsynced(ChangeAttempt, DeleteRequest),
    /// As `Commit`, with `Ack::Applied`.
    CommitUnsynced(Vec<CommitRequest>),
    AwaitRelation(TableUid, Version),
    RelationLag(TableUid, Version),
}

/// The first message of a stream, sent with its vgroup.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Open {
    Writes,
    Topic(SubscribeRequest),
    /// For any replica, once it has applied the versions before `log_end`.
    Compaction {
        time: TimeRange,
        log_end: Version,
    },
    Rows(TopicId),
    /// As `Writes`, with `Ack::Applied`.
    UnsyncedWrites,
}

#[derive(Debug)]
pub(super) struct SyncReply {
    pub is_intact: bool,
}

message!(SyncReply = pb::SyncReply { is_intact });

impl HasMessage for SyncReply {
    type Message = pb::SyncReply;
}

/// Opens a stream. It stays open while the sender lives, which queues up to `capacity` further messages.
pub(super) async fn open_stream(
    peers: &Peers,
    to: DnodeId,
    vgroup: VgroupId,
    open: &Open,
    capacity: usize,
) -> Result<(mpsc::Sender<Bytes>, Messages)> {
    let (sender, mut receiver) = mpsc::channel(capacity);
    let requests = futures::stream::iter([encode(&(vgroup, open))?])
        .chain(futures::stream::poll_fn(move |cx| receiver.poll_recv(cx)));
    Ok((sender, peers.stream(to, Service::Vnode, requests.boxed()).await?))
}
