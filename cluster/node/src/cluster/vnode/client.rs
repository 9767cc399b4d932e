//! The client of one vgroup, wherever its leader is.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use model::tag_index::DigestRequest;
use model::{
    Code, DnodeId, Error, Origin, Result, SchemaVersion, TableInfo, TableUid, TopicId, UnreadHold, Version,
};
use query::distributed::{check_table_list_request, encode_table_list_request};
use query::source::{TableListRequest, TimeRange};
use routing::{
    GroupPosition, GroupProgress, Location, Maintenance, PendingWrite, ReplicaDigest, RowReader, TableLookup,
    TopicReader, TopicSource, VnodeClient, VnodeStatus,
};
use serde::de::DeserializeOwned;
use store::{BucketKey, CompactionProgress, FileMeta};
use stored_types::Protobuf;
use vnode::changes::{ChangeBatch, ChangesRequest};
use vnode::subscribe::{DropLosses, RowPosition, RowSearch, Since, SubscribeRequest};
use vnode::{
    Ack, CommitRequest, DeleteOutcome, DeleteRequest, Fence, GroupOffsets, RowCommit, RowOffset, SyncRequest,
    TableDdl, WriteRequest,
};

use super::change::Change;
use super::digest_messages::{DigestCall, DigestReply};
use super::failover::is_leader_lost;
use super::handle::ClusterVnode;
use super::loss_messages::{ConfirmDropReply, DropLossesRequest, IntactFromReply, IntactFromRequest};
use super::reader::ClusterReader;
use super::request::{Call, SyncReply};
use super::router::no_vgroup;
use super::row_reader::ClusterRowReader;
use super::service::{catch_up, inspect_bucket};
use super::{compaction, migration, remote_sizes, topic_failures};
use crate::cluster::wire::{Service, decode, encode};
use crate::local::vnode_client::LocalVnode;

/// SHOW statements report a vgroup as offline after this long. It covers an election.
const REPORT_TIMEOUT: Duration = Duration::from_secs(3);

impl ClusterVnode {
    /// Sends a read, or a change that the vnode recognizes by its content.
    async fn on_leader<T, F>(
        &self,
        call: impl Fn() -> Result<Call> + Sync,
        local: impl Fn(Arc<LocalVnode>) -> F + Sync,
    ) -> Result<T>
    where
        T: DeserializeOwned + Send,
        F: Future<Output = Result<T>> + Send,
    {
        self.send(None, call, local).await
    }

    /// Runs `local` if this node leads, and otherwise sends `call` to the leader. `change` learns of each failed attempt.
    async fn send<T, F>(
        &self,
        change: Option<&Change>,
        call: impl Fn() -> Result<Call> + Sync,
        local: impl Fn(Arc<LocalVnode>) -> F + Sync,
    ) -> Result<T>
    where
        T: DeserializeOwned + Send,
        F: Future<Output = Result<T>> + Send,
    {
        let (call, local) = (&call, &local);
        let attempt = |leader| async move {
            let outcome = if leader == self.peers.id() {
                local(self.vnodes.client(self.vgroup)?).await
            } else {
                self.call(leader, &call()?).await
            };
            if let (Some(change), Err(error)) = (change, &outcome) {
                change.note(error);
            }
            outcome
        };
        self.peers.on_leader(self.vgroup.0, attempt).await
    }

    /// Gives up early on a request for an error hint or a system table, which must work while a vgroup has no leader.
    async fn report<T>(&self, request: impl Future<Output = Result<T>>) -> Result<T> {
        let answer = tokio::time::timeout(REPORT_TIMEOUT, request).await;
        answer.unwrap_or_else(|_| {
            Err(self.peers.explain(self.vgroup.0, Error::not_leader(self.vgroup.0, None)))
        })
    }

    /// Runs `task` on the reachable replicas at once. One that is lost on the way, or still being restored, is skipped.
    /// Returns those that have finished, which are at least one.
    async fn on_replicas<F>(&self, task: impl Fn(DnodeId) -> F) -> Result<Vec<DnodeId>>
    where
        F: Future<Output = Result<()>>,
    {
        let metadata = self.peers.metadata();
        let mut dnodes =
            metadata.placement(self.vgroup).ok_or_else(|| no_vgroup(self.vgroup))?.replicas.clone();
        dnodes.retain(|&dnode| self.peers.network().is_reachable(dnode));
        let mut lost = Error::with(Code::DnodeOffline, format_args!("vgroup={}", self.vgroup));
        let mut finished = Vec::new();
        for (dnode, result) in dnodes.iter().zip(join_all(dnodes.iter().map(|&dnode| task(dnode))).await) {
            match result {
                Ok(()) => finished.push(*dnode),
                Err(error) if is_leader_lost(&error) => lost = error,
                Err(error) => return Err(error.about(format_args!("dnode={dnode}"))),
            }
        }
        if finished.is_empty() { Err(lost) } else { Ok(finished) }
    }
}

impl VnodeClient for ClusterVnode {
    fn begin_write(&self, request: Arc<WriteRequest>) -> BoxFuture<'_, Result<PendingWrite>> {
        Box::pin(async move {
            if !self.takes_writes {
                return Err(Error::with(Code::VgroupSplit, format_args!("vgroup={}", self.vgroup)));
            }
            match request.ack {
                Ack::Durable => self.writes.begin(request).await,
                Ack::Applied => self.unsynced_writes.begin(request).await,
            }
        })
    }

    fn sync(&self, request: SyncRequest) -> BoxFuture<'_, Result<bool>> {
        Box::pin(async move {
            let local = |vnode: Arc<LocalVnode>| async move {
                Ok(Protobuf(SyncReply { is_intact: vnode.sync(request).await? }))
            };
            Ok(self.on_leader(|| Ok(Call::Sync(Protobuf(request))), local).await?.0.is_intact)
        })
    }

    fn define(&self, ddl: TableDdl, origin: Origin) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let (change, ddl) = (&self.changes.next_change(), &ddl);
            let local = |vnode: Arc<LocalVnode>| async move {
                vnode.writable()?.define_once(change.attempt(), ddl.clone(), origin).await.map(drop)
            };
            let call = || Ok(Call::Define(change.attempt(), ddl.clone(), origin));
            change.conclude(self.send(Some(change), call, local).await)
        })
    }

    fn delete(&self, request: DeleteRequest) -> BoxFuture<'_, Result<DeleteOutcome>> {
        Box::pin(async move {
            let (change, request) = (&self.changes.next_change(), &request);
            let local = |vnode: Arc<LocalVnode>| async move {
                vnode.writable()?.delete_once(change.attempt(), request.clone()).await
            };
            let kind = if request.ack == Ack::Applied { Call::DeleteUnsynced } else { Call::Delete };
            let call = || Ok(kind(change.attempt(), request.clone()));
            change.conclude(self.send(Some(change), call, local).await)
        })
    }

    fn reserve_times(&self, requests: Vec<vnode::TimesRequest>) -> BoxFuture<'_, Result<Vec<i64>>> {
        Box::pin(async move {
            let requests = &requests;
            let local = |vnode: Arc<LocalVnode>| async move { vnode.reserve_times(requests.clone()).await };
            // Safe to retry: a repeated request only leaves some times unused.
            self.on_leader(|| Ok(Call::ReserveTimes(requests.clone())), local).await
        })
    }

    fn lookup_tables<'a>(
        &'a self,
        names: &'a [&'a str],
    ) -> BoxFuture<'a, Result<Vec<Option<Arc<TableInfo>>>>> {
        Box::pin(async move {
            let call = || Ok(Call::LookupTables(names.iter().map(|&name| name.to_owned()).collect()));
            self.on_leader(call, |vnode| async move { vnode.lookup_tables(names).await }).await
        })
    }

    fn try_lookup_table(&self, name: &str) -> TableLookup {
        let leader = self.vnodes.client(self.vgroup).ok().filter(|vnode| vnode.0.serving_term().is_ok());
        match leader.map(|vnode| vnode.try_lookup_table(name)) {
            Some(TableLookup::Known(table)) => TableLookup::Unconfirmed(table),
            _ => TableLookup::Unknown,
        }
    }

    fn similar_table_name<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Option<String>>> {
        Box::pin(async move {
            let call = || Ok(Call::SimilarTableName(name.to_owned()));
            let local = |vnode: Arc<LocalVnode>| async move { vnode.similar_table_name(name).await };
            self.report(self.on_leader(call, local)).await
        })
    }

    fn list_tables(&self, first: TableUid, limit: usize) -> BoxFuture<'_, Result<Vec<Arc<TableInfo>>>> {
        Box::pin(async move {
            let local = |vnode: Arc<LocalVnode>| async move { vnode.list_tables(first, limit).await };
            self.on_leader(|| Ok(Call::ListTables { first, limit }), local).await
        })
    }

    fn list_normal_tables(
        &self,
        first: TableUid,
        limit: usize,
    ) -> BoxFuture<'_, Result<Vec<Arc<TableInfo>>>> {
        Box::pin(async move {
            let local = |vnode: Arc<LocalVnode>| async move { vnode.list_normal_tables(first, limit).await };
            self.on_leader(|| Ok(Call::ListNormalTables { first, limit }), local).await
        })
    }

    fn select_children(&self, request: TableListRequest) -> BoxFuture<'_, Result<Vec<TableUid>>> {
        Box::pin(async move {
            let request = &request;
            check_table_list_request(request, self.peers.metadata().level())?;
            let local = |vnode: Arc<LocalVnode>| async move { vnode.select_children(request.clone()).await };
            self.on_leader(|| Ok(Call::SelectChildren(encode_table_list_request(request)?.into())), local)
                .await
        })
    }

    fn children_by_digest<'a>(&'a self, request: &'a DigestRequest) -> BoxFuture<'a, Result<Vec<String>>> {
        Box::pin(async move {
            let attempt = |leader| async move {
                if leader == self.peers.id() {
                    return self.vnodes.client(self.vgroup)?.children_by_digest(request).await;
                }
                let DigestRequest { stable, digests, includes_generated, new_series } = request.clone();
                let call = Call::ChildrenByDigest(Protobuf(DigestCall {
                    stable,
                    digests,
                    includes_generated,
                    new_series,
                }));
                self.call::<Protobuf<DigestReply>>(leader, &call).await.map(|reply| reply.0.names)
            };
            self.report(self.peers.on_leader(self.vgroup.0, attempt)).await
        })
    }

    fn matching_children<'a>(
        &'a self,
        request: &'a vnode::MatchRequest,
    ) -> BoxFuture<'a, Result<vnode::Matches>> {
        Box::pin(async move {
            let call = || Ok(Call::MatchingChildren(Protobuf(request.clone())));
            let local =
                |vnode: Arc<LocalVnode>| async move { vnode.matching_children(request).await.map(Protobuf) };
            self.on_leader(call, local).await.map(|reply| reply.0)
        })
    }

    fn locate(&self) -> BoxFuture<'_, Result<Location>> {
        Box::pin(async move {
            let attempt = |leader| async move {
                if leader == self.peers.id() {
                    return self.vnodes.client(self.vgroup)?.locate().await;
                }
                if self.peers.network().leader_of(self.vgroup.0) != Some(leader) {
                    self.call::<Version>(leader, &Call::LogEnd).await?;
                }
                Ok(Location::Remote(leader))
            };
            self.peers.on_leader(self.vgroup.0, attempt).await
        })
    }

    fn schema_version(&self, stable: TableUid) -> BoxFuture<'_, Result<Option<SchemaVersion>>> {
        Box::pin(async move {
            let attempt = |leader| async move {
                if leader == self.peers.id() {
                    self.vnodes.client(self.vgroup)?.schema_version(stable).await
                } else {
                    // Like a scan, it must not wait for metadata that the leader may be unable to get.
                    let call = encode(&(self.vgroup, Call::SchemaVersion(stable)))?;
                    decode(&self.peers.call_after(Version::ZERO, leader, Service::Vnode, call).await?)
                }
            };
            self.peers.on_leader(self.vgroup.0, attempt).await
        })
    }

    fn subscribe(&self, request: SubscribeRequest) -> BoxFuture<'_, Result<Box<dyn TopicReader>>> {
        Box::pin(async move {
            let (peers, vnodes) = (Arc::clone(&self.peers), Arc::clone(&self.vnodes));
            Ok(Box::new(ClusterReader::open(peers, vnodes, self.vgroup, request).await?) as _)
        })
    }

    fn row_reader(&self, topic: TopicId) -> BoxFuture<'_, Result<Box<dyn RowReader>>> {
        Box::pin(async move {
            let (peers, vnodes) = (Arc::clone(&self.peers), Arc::clone(&self.vnodes));
            Ok(Box::new(ClusterRowReader::new(peers, vnodes, self.vgroup, topic)) as _)
        })
    }

    fn find_row(&self, search: RowSearch) -> BoxFuture<'_, Result<RowPosition>> {
        Box::pin(async move {
            let local = |vnode: Arc<LocalVnode>| async move { vnode.find_row(search).await };
            self.on_leader(|| Ok(Call::FindRow(search)), local).await
        })
    }

    fn commit(&self, commits: Vec<CommitRequest>) -> BoxFuture<'_, Result<Vec<Result<()>>>> {
        Box::pin(async move {
            let commits = &commits;
            let local = |vnode: Arc<LocalVnode>| async move { vnode.commit(commits.clone()).await };
            let is_unsynced = !commits.is_empty() && commits.iter().all(|commit| commit.ack == Ack::Applied);
            let kind = if is_unsynced { Call::CommitUnsynced } else { Call::Commit };
            // A repeated commit is recognized by its sequence number.
            self.on_leader(|| Ok(kind(commits.clone())), local).await
        })
    }

    fn offsets<'a>(
        &'a self,
        group: &'a str,
        topics: &'a [TopicId],
    ) -> BoxFuture<'a, Result<Vec<GroupOffsets>>> {
        Box::pin(async move {
            let call = || Ok(Call::Offsets { group: group.to_owned(), topics: topics.to_vec() });
            self.on_leader(call, |vnode| async move { vnode.offsets(group, topics).await }).await
        })
    }

    fn commit_rows(&self, commits: Vec<RowCommit>) -> BoxFuture<'_, Result<Vec<Result<Version>>>> {
        Box::pin(async move {
            let commits = &commits;
            let local = |vnode: Arc<LocalVnode>| async move { vnode.commit_rows(commits.clone()).await };
            self.on_leader(|| Ok(Call::CommitRows(commits.clone())), local).await
        })
    }

    fn row_offsets<'a>(
        &'a self,
        group: &'a str,
        topics: &'a [TopicId],
    ) -> BoxFuture<'a, Result<Vec<Result<Option<RowOffset>>>>> {
        Box::pin(async move {
            let call = || Ok(Call::RowOffsets { group: group.to_owned(), topics: topics.to_vec() });
            self.on_leader(call, |vnode| async move { vnode.row_offsets(group, topics).await }).await
        })
    }

    fn since(&self, time_ns: i64) -> BoxFuture<'_, Result<Since>> {
        Box::pin(async move {
            let local = |vnode: Arc<LocalVnode>| async move { vnode.since(time_ns).await };
            self.on_leader(|| Ok(Call::Since(time_ns)), local).await
        })
    }

    fn intact_from(&self, topic: TopicId) -> BoxFuture<'_, Result<Version>> {
        Box::pin(async move {
            let attempt = |leader| async move {
                if leader == self.peers.id() {
                    self.vnodes.client(self.vgroup)?.intact_from(topic).await
                } else {
                    let call = Call::IntactFrom(Protobuf(IntactFromRequest { topic }));
                    self.call::<Protobuf<IntactFromReply>>(leader, &call).await.map(|reply| reply.0.offset)
                }
            };
            self.peers.on_leader(self.vgroup.0, attempt).await
        })
    }

    fn drop_losses<'a>(&'a self, names: &'a [String]) -> BoxFuture<'a, Result<DropLosses>> {
        Box::pin(async move {
            let attempt = |leader| async move {
                if leader == self.peers.id() {
                    self.vnodes.client(self.vgroup)?.drop_losses(names).await
                } else {
                    let call = Call::DropLosses(Protobuf(DropLossesRequest { names: names.to_vec() }));
                    self.call::<Protobuf<DropLosses>>(leader, &call).await.map(|reply| reply.0)
                }
            };
            self.report(self.peers.on_leader(self.vgroup.0, attempt)).await
        })
    }

    fn confirm_drop<'a>(&'a self, losses: &'a DropLosses) -> BoxFuture<'a, Result<bool>> {
        Box::pin(async move {
            let attempt = |leader| async move {
                if leader == self.peers.id() {
                    return self.vnodes.client(self.vgroup)?.confirm_drop(losses).await;
                }
                let call = Call::ConfirmDrop(Protobuf(losses.clone()));
                self.call::<Protobuf<ConfirmDropReply>>(leader, &call).await.map(|reply| reply.0.is_dropped)
            };
            self.report(self.peers.on_leader(self.vgroup.0, attempt)).await
        })
    }

    fn progress(&self, groups: Vec<GroupPosition>) -> BoxFuture<'_, Result<Vec<GroupProgress>>> {
        Box::pin(async move {
            let groups = &groups;
            let local = |vnode: Arc<LocalVnode>| async move { vnode.progress(groups.clone()).await };
            self.report(self.on_leader(|| Ok(Call::Progress(groups.clone())), local)).await
        })
    }

    fn unread_holds(&self) -> BoxFuture<'_, Result<Vec<UnreadHold>>> {
        Box::pin(async move {
            let attempt = |leader| async move {
                if leader == self.peers.id() {
                    self.vnodes.client(self.vgroup)?.unread_holds().await
                } else {
                    self.call(leader, &Call::UnreadHolds).await
                }
            };
            self.report(self.peers.on_leader(self.vgroup.0, attempt)).await
        })
    }

    fn topic_sources<'a>(&'a self, topics: &'a [TopicId]) -> BoxFuture<'a, Result<Vec<TopicSource>>> {
        Box::pin(async move {
            let attempt = |leader| async move {
                if leader == self.peers.id() {
                    self.vnodes.client(self.vgroup)?.topic_sources(topics).await
                } else {
                    let call = Call::TopicSources(topics.to_vec());
                    topic_failures::decode_sources(&self.exchange(leader, &call).await?)
                }
            };
            self.report(self.peers.on_leader(self.vgroup.0, attempt)).await
        })
    }

    fn misfits<'a>(&'a self, check: &'a model::TypeCheck) -> BoxFuture<'a, Result<Vec<model::ColumnId>>> {
        Box::pin(async move {
            let local = |vnode: Arc<LocalVnode>| async move { vnode.misfits(check).await };
            self.on_leader(|| Ok(Call::Misfits(check.clone())), local).await
        })
    }

    fn has_topic_table(&self, topic: TopicId) -> BoxFuture<'_, Result<bool>> {
        Box::pin(async move {
            let local = |vnode: Arc<LocalVnode>| async move { vnode.has_topic_table(topic).await };
            self.on_leader(|| Ok(Call::HasTopicTable(topic)), local).await
        })
    }

    fn log_end(&self) -> BoxFuture<'_, Result<Version>> {
        Box::pin(async move {
            self.on_leader(|| Ok(Call::LogEnd), |vnode| async move { vnode.log_end().await }).await
        })
    }

    fn read_changes(&self, request: ChangesRequest) -> BoxFuture<'_, Result<ChangeBatch>> {
        Box::pin(async move {
            let local = |vnode: Arc<LocalVnode>| async move { vnode.read_changes(request).await };
            self.on_leader(|| Ok(Call::ReadChanges(request)), local).await
        })
    }

    fn await_changes(&self, from: Version) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let local = |vnode: Arc<LocalVnode>| async move { vnode.await_changes(from).await };
            self.on_leader(|| Ok(Call::AwaitChanges(from)), local).await
        })
    }

    fn await_relation(&self, relation: TableUid, from: Version) -> BoxFuture<'_, Result<bool>> {
        Box::pin(async move {
            let local = |vnode: Arc<LocalVnode>| async move { vnode.await_relation(relation, from).await };
            self.on_leader(|| Ok(Call::AwaitRelation(relation, from)), local).await
        })
    }

    fn relation_lag(&self, relation: TableUid, from: Version) -> BoxFuture<'_, Result<u64>> {
        Box::pin(async move {
            let local = |vnode: Arc<LocalVnode>| async move { vnode.relation_lag(relation, from).await };
            self.report(self.on_leader(|| Ok(Call::RelationLag(relation, from)), local)).await
        })
    }

    fn change_lag(&self, from: Version) -> BoxFuture<'_, Result<u64>> {
        Box::pin(async move {
            let local = |vnode: Arc<LocalVnode>| async move { vnode.change_lag(from).await };
            self.report(self.on_leader(|| Ok(Call::ChangeLag(from)), local)).await
        })
    }

    fn retention(&self, request: vnode::RetentionRequest) -> BoxFuture<'_, Result<vnode::Retention>> {
        Box::pin(async move {
            let request = &request;
            let attempt = |leader| async move {
                if leader == self.peers.id() {
                    self.vnodes.client(self.vgroup)?.retention(request.clone()).await
                } else {
                    self.call(leader, &Call::Retention(request.clone())).await
                }
            };
            self.peers.on_leader(self.vgroup.0, attempt).await
        })
    }

    fn fence(&self, fence: Fence) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let local = |vnode: Arc<LocalVnode>| async move { vnode.fence(fence).await };
            self.on_leader(|| Ok(Call::Fence(fence)), local).await
        })
    }

    fn status(&self) -> BoxFuture<'_, Result<VnodeStatus>> {
        Box::pin(async move {
            let attempt = |leader| async move {
                if leader == self.peers.id() {
                    self.vnodes.client(self.vgroup)?.status().await
                } else {
                    remote_sizes::decode_status(&self.exchange(leader, &Call::Status).await?)
                }
            };
            self.report(self.peers.on_leader(self.vgroup.0, attempt)).await
        })
    }

    fn data_files(&self) -> BoxFuture<'_, Result<Vec<FileMeta>>> {
        Box::pin(async move {
            let attempt = |leader| async move {
                if leader == self.peers.id() {
                    self.vnodes.client(self.vgroup)?.data_files().await
                } else {
                    remote_sizes::decode_files(&self.exchange(leader, &Call::DataFiles).await?)
                }
            };
            self.peers.on_leader(self.vgroup.0, attempt).await
        })
    }

    fn check(&self) -> BoxFuture<'_, Result<Vec<ReplicaDigest>>> {
        Box::pin(async move {
            // A repeated attempt only logs another marker.
            let begin = |vnode: Arc<LocalVnode>| async move { vnode.0.begin_check().await };
            let version: Version = self.on_leader(|| Ok(Call::BeginCheck), begin).await?;
            let ask = |dnode| async move {
                let digest = async {
                    if dnode == self.peers.id() {
                        self.vnodes.get(self.vgroup)?.digest(version).await
                    } else {
                        self.call(dnode, &Call::Digest(version)).await
                    }
                };
                ReplicaDigest { dnode, digest: digest.await }
            };
            let metadata = self.peers.metadata();
            let dnodes =
                metadata.placement(self.vgroup).ok_or_else(|| no_vgroup(self.vgroup))?.replicas.clone();
            Ok(join_all(Vec::from_iter(dnodes.into_iter().map(ask))).await)
        })
    }

    fn inspect_bucket(
        &self,
        key: BucketKey,
    ) -> BoxFuture<'_, Result<Vec<(DnodeId, Vec<vnode::InspectedFile>)>>> {
        Box::pin(async move {
            let ask = |dnode: DnodeId| async move {
                if dnode == self.peers.id() {
                    inspect_bucket(&self.vnodes, self.vgroup, key).await
                } else if self.peers.network().is_reachable(dnode) {
                    self.call(dnode, &Call::InspectBucket(key)).await
                } else {
                    Err(Error::of(Code::DnodeOffline).hint("start that dnode, or drop it"))
                }
            };
            let metadata = self.peers.metadata();
            let placement = metadata.placement(self.vgroup).ok_or_else(|| no_vgroup(self.vgroup))?;
            let mut dnodes = placement.replicas.clone();
            dnodes.extend(
                placement.target.iter().flatten().filter(|dnode| !placement.replicas.contains(dnode)),
            );
            let answers = join_all(Vec::from_iter(dnodes.iter().copied().map(ask))).await;
            let mut replicas = Vec::new();
            for (dnode, answer) in dnodes.into_iter().zip(answers) {
                let files = answer
                    .map_err(|error| error.about(format_args!("(dnode={dnode} may have a good copy)")))?;
                replicas.extend(files.map(|files| (dnode, files)));
            }
            Ok(replicas)
        })
    }

    fn discard_files(&self, discard: vnode::Discard) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let discard = &discard;
            let local = |vnode: Arc<LocalVnode>| async move { vnode.discard_files(discard.clone()).await };
            // A repeated request is refused, or deletes the same range again.
            self.on_leader(|| Ok(Call::Discard(discard.clone())), local).await
        })
    }

    fn maintain(&self, task: Maintenance) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let log_end = self.log_end().await?;
            let run = |dnode: DnodeId| async move {
                if dnode == self.peers.id() {
                    catch_up(&self.vnodes, self.vgroup, log_end).await?.maintain(task).await
                } else {
                    self.call(dnode, &Call::Maintain { task, log_end }).await
                }
            };
            self.on_replicas(|dnode| self.peers.unless_replaced(self.vgroup.0, dnode, Box::pin(run(dnode))))
                .await
                .map(drop)
        })
    }

    fn compact<'a>(
        &'a self,
        time: TimeRange,
        progress: &'a Arc<CompactionProgress>,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let log_end = self.log_end().await?;
            let run = |dnode: DnodeId| async move {
                if dnode == self.peers.id() {
                    compaction::run_local(catch_up(&self.vnodes, self.vgroup, log_end).await?, time, progress)
                        .await
                } else {
                    compaction::run_remote(&self.peers, dnode, self.vgroup, time, log_end, progress).await
                }
            };
            let finished = self.on_replicas(run).await?;
            if progress.is_stopped() {
                return Ok(());
            }
            compaction::require_all(&self.peers, self.vgroup, &finished)
        })
    }

    fn migrate(&self, direction: vnode::Direction) -> BoxFuture<'_, Result<vnode::Migrated>> {
        Box::pin(async move { migration::migrate(self, direction).await })
    }
}
