//! Answers other nodes' requests to the vnodes of this node.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::future::BoxFuture;
use model::tag_index::DigestRequest;
use model::{Code, DatabaseId, DnodeId, Error, Result, Version, VgroupId};
use query::distributed::decode_table_list_request;
use routing::VnodeClient as _;
use store::BucketKey;
use stored_types::Protobuf;
use vnode::{Ack, DeleteRequest, InspectedFile};

use super::digest_messages::{DigestCall, DigestReply};
use super::failover::Messages;
use super::loss_messages::{ConfirmDropReply, IntactFromReply};
use super::request::{Call, Open, SyncReply};
use super::write_stream::Fences;
use super::{compaction, remote_sizes, row_stream, topic_failures, topic_stream, write_stream};
use crate::cluster::wire::{PeerHandler, decode, encode};
use crate::local::scratch::blocking;
use crate::local::vnode_client::LocalVnode;
use crate::local::vnodes::{Slot, Vnodes};

/// How long maintenance waits for a lagging follower before it works on what that has.
const CATCH_UP_MAX: Duration = Duration::from_secs(5);

/// The callee of [`super::ClusterRouter`]. It never forwards: a replica that does not lead answers `NotLeader`.
pub(crate) struct VnodeService {
    vnodes: Arc<Vnodes>,
    fences: Fences,
}

impl VnodeService {
    pub(crate) fn new(vnodes: Arc<Vnodes>) -> Self {
        Self { vnodes, fences: Fences::default() }
    }
}

impl PeerHandler for VnodeService {
    fn call(&self, _: DnodeId, body: Bytes) -> BoxFuture<'_, Result<Bytes>> {
        Box::pin(async move {
            let (vgroup, call): (VgroupId, Call) = decode(&body)?;
            if let Call::InspectBucket(key) = call {
                return encode(&inspect_bucket(&self.vnodes, vgroup, key).await?);
            }
            if let Call::ConfirmLocal(database) = call {
                return encode(&confirm_local(&self.vnodes, vgroup, database).await?);
            }
            let vnode = self.vnodes.client(vgroup)?;
            match call {
                Call::Define(attempt, ddl, origin) => {
                    encode(&vnode.writable()?.define_once(attempt, ddl, origin).await.map(drop)?)
                }
                Call::Delete(attempt, request) => {
                    encode(&vnode.writable()?.delete_once(attempt, request).await?)
                }
                Call::DeleteUnsynced(attempt, request) => {
                    let request = DeleteRequest { ack: Ack::Applied, ..request };
                    encode(&vnode.writable()?.delete_once(attempt, request).await?)
                }
                Call::Sync(Protobuf(request)) => {
                    encode(&Protobuf(SyncReply { is_intact: vnode.sync(request).await? }))
                }
                Call::ReserveTimes(requests) => encode(&vnode.reserve_times(requests).await?),
                Call::LookupTables(names) => {
                    encode(&vnode.lookup_tables(&Vec::from_iter(names.iter().map(String::as_str))).await?)
                }
                Call::SimilarTableName(name) => encode(&vnode.similar_table_name(&name).await?),
                Call::ListTables { first, limit } => encode(&vnode.list_tables(first, limit).await?),
                Call::ListNormalTables { first, limit } => {
                    encode(&vnode.list_normal_tables(first, limit).await?)
                }
                Call::SelectChildren(request) => {
                    encode(&vnode.select_children(decode_table_list_request(&request)?).await?)
                }
                Call::ChildrenByDigest(Protobuf(DigestCall {
                    stable,
                    digests,
                    includes_generated,
                    new_series,
                })) => {
                    let request = DigestRequest { stable, digests, includes_generated, new_series };
                    encode(&Protobuf(DigestReply { names: vnode.children_by_digest(&request).await? }))
                }
                Call::MatchingChildren(Protobuf(request)) => {
                    encode(&Protobuf(vnode.matching_children(&request).await?))
                }
                Call::Since(time_ns) => encode(&vnode.since(time_ns).await?),
                Call::FindRow(search) => encode(&vnode.find_row(search).await?),
                Call::Commit(commits) => encode(&vnode.commit(commits).await?),
                Call::CommitUnsynced(mut commits) => {
                    commits.iter_mut().for_each(|commit| commit.ack = Ack::Applied);
                    encode(&vnode.commit(commits).await?)
                }
                Call::Offsets { group, topics } => encode(&vnode.offsets(&group, &topics).await?),
                Call::CommitRows(commits) => encode(&vnode.commit_rows(commits).await?),
                Call::RowOffsets { group, topics } => encode(&vnode.row_offsets(&group, &topics).await?),
                Call::Progress(groups) => encode(&vnode.progress(groups).await?),
                Call::IntactFrom(Protobuf(request)) => {
                    encode(&Protobuf(IntactFromReply { offset: vnode.intact_from(request.topic).await? }))
                }
                Call::DropLosses(Protobuf(request)) => {
                    encode(&Protobuf(vnode.drop_losses(&request.names).await?))
                }
                Call::ConfirmDrop(Protobuf(losses)) => {
                    encode(&Protobuf(ConfirmDropReply { is_dropped: vnode.confirm_drop(&losses).await? }))
                }
                Call::UnreadHolds => encode(&vnode.unread_holds().await?),
                Call::TopicSources(topics) => {
                    topic_failures::encode_sources(&vnode.topic_sources(&topics).await?)
                }
                Call::HasTopicTable(topic) => encode(&vnode.has_topic_table(topic).await?),
                Call::Misfits(check) => encode(&vnode.misfits(&check).await?),
                Call::SchemaVersion(stable) => encode(&vnode.schema_version(stable).await?),
                Call::LogEnd => encode(&vnode.log_end().await?),
                Call::ReadChanges(request) => encode(&vnode.read_changes(request).await?),
                Call::AwaitChanges(from) => encode(&vnode.await_changes(from).await?),
                Call::AwaitRelation(relation, from) => encode(&vnode.await_relation(relation, from).await?),
                Call::RelationLag(relation, from) => encode(&vnode.relation_lag(relation, from).await?),
                Call::ChangeLag(from) => encode(&vnode.change_lag(from).await?),
                Call::Retention(request) => encode(&vnode.retention(request).await?),
                Call::Fence(fence) => encode(&vnode.fence(fence).await?),
                Call::Status => remote_sizes::encode_status(&vnode.status().await?),
                Call::DataFiles => remote_sizes::encode_files(&vnode.data_files().await?),
                Call::InspectBucket(_) | Call::ConfirmLocal(_) => {
                    Err(Error::internal("a call for any dnode has reached a replica"))
                }
                Call::Discard(discard) => encode(&vnode.discard_files(discard).await?),
                Call::BeginCheck => encode(&vnode.0.begin_check().await?),
                Call::Digest(version) => encode(&vnode.0.digest(version).await?),
                Call::Maintain { task, log_end } => {
                    encode(&catch_up(&self.vnodes, vgroup, log_end).await?.maintain(task).await?)
                }
                Call::Migrate { direction, log_end } => {
                    encode(&catch_up(&self.vnodes, vgroup, log_end).await?.migrate(direction).await?)
                }
            }
        })
    }

    fn stream(&self, from: DnodeId, mut requests: Messages) -> BoxFuture<'_, Result<Messages>> {
        Box::pin(async move {
            let first = requests.next().await;
            let first = first.ok_or_else(|| Error::with(Code::BadRequest, "the vnode stream is empty"))?;
            let (vgroup, open): (VgroupId, Open) = decode(&first?)?;
            let vnode = self.vnodes.client(vgroup)?;
            match open {
                Open::Writes => write_stream::serve(vnode, Ack::Durable, &self.fences, from, requests).await,
                Open::UnsyncedWrites => {
                    write_stream::serve(vnode, Ack::Applied, &self.fences, from, requests).await
                }
                Open::Topic(request) => {
                    topic_stream::serve(&vnode, Arc::clone(self.vnodes.clock()), request, requests).await
                }
                Open::Rows(topic) => row_stream::serve(&vnode, topic, requests).await,
                Open::Compaction { time, log_end } => {
                    Ok(compaction::serve(catch_up(&self.vnodes, vgroup, log_end).await?, time))
                }
            }
        })
    }
}

/// This node's replica, once it has applied the versions before `log_end` or has had time to.
pub(super) async fn catch_up(vnodes: &Vnodes, vgroup: VgroupId, log_end: Version) -> Result<Arc<LocalVnode>> {
    let vnode = vnodes.client(vgroup)?;
    if let Some(before_last) = log_end.prev().and_then(Version::prev) {
        let _ = tokio::time::timeout(CATCH_UP_MAX, vnode.0.applied().passed(before_last)).await;
    }
    Ok(vnode)
}

/// `None` if this node has nothing of the vgroup, as while it waits for a copy. A closed replica may have a good file.
pub(super) async fn inspect_bucket(
    vnodes: &Vnodes,
    vgroup: VgroupId,
    key: BucketKey,
) -> Result<Option<Vec<InspectedFile>>> {
    if let Ok(vnode) = vnodes.get(vgroup) {
        return vnode.inspect_bucket(key).await.map(Some);
    }
    let (disk, dir) = (Arc::clone(vnodes.disk()), vnodes.data_dir().vnode(vgroup));
    blocking(move || match disk.list(&dir) {
        Err(cause) if cause.kind() == std::io::ErrorKind::NotFound => Ok(None),
        _ => Err(Error::with(Code::Conflict, format_args!("the replica of vgroup={vgroup} is closed"))
            .hint("try again once SHOW VNODES shows it as open")),
    })
    .await
}

/// Fails if this node needs the cold store for its replica of `vgroup`, or for a backup of `database`.
pub(super) async fn confirm_local(vnodes: &Vnodes, vgroup: VgroupId, database: DatabaseId) -> Result<()> {
    // Waits for a snapshot that is being installed.
    let _changing = vnodes.lock(vgroup).await;
    match vnodes.slot(vgroup) {
        Some(Slot::Online(vnode)) if vnode.0.counts().remote_files > 0 => {
            Err(Error::text(Code::Conflict, "the replica still has files in the cold store")
                .hint("keep the cold store, and run the statement again"))
        }
        Some(Slot::Lost(_) | Slot::Restoring(_)) => Err(Error::not_leader(vgroup.0, None)),
        Some(Slot::Online(_)) | None => vnodes.backup_pins().check_unpinned(database),
    }
}
