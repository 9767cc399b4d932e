//! The client of a vnode in this process.

use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::{BoxFuture, join_all};
use model::tag_index::DigestRequest;
use model::{
    Code, DnodeId, Error, Origin, Result, SchemaVersion, TableInfo, TableUid, TopicId, UnreadHold, Version,
};
use query::source::{TableListRequest, TimeRange, VnodeSource};
use routing::{
    GroupPosition, GroupProgress, Location, Maintenance, PendingWrite, ReplicaDigest, RowReader, TableLookup,
    TopicReader, TopicSource, VnodeClient, VnodeStatus,
};
use store::{BucketKey, CompactionProgress, FileMeta};
use vnode::changes::{ChangeBatch, ChangesRequest};
use vnode::subscribe::{
    DropLosses, NumberedReader, Read, RowBatch, RowPosition, RowRequest, RowSearch, Since, SubscribeRequest,
    Subscription,
};
use vnode::{
    Backlog, BacklogRequest, CommitRequest, DeleteOutcome, DeleteRequest, Direction, Fence, GroupOffsets,
    Migrated, RowCommit, RowOffset, SyncRequest, TableDdl, Vnode, WriteId, WriteRequest,
};

use super::backup_pins::BackupPins;
use super::write_admission::WriteAdmission;
use super::write_lease::WriteLease;
use super::write_meter::WriteMeter;

/// A follower answers every request with `NotLeader`, except those for maintenance. Only a node of a cluster has a
/// lease.
#[derive(Debug)]
pub(crate) struct LocalVnode(
    pub Arc<Vnode>,
    pub(super) Arc<WriteMeter>,
    pub(super) Arc<WriteAdmission>,
    pub(super) Option<Arc<WriteLease>>,
    pub(super) Arc<BackupPins>,
);

impl LocalVnode {
    /// The vnode, for a change that a client is told about. Fails while the vgroup may have been dropped without this
    /// node's knowledge.
    pub(crate) fn writable(&self) -> Result<&Arc<Vnode>> {
        match &self.3 {
            Some(lease) if !lease.is_held() => Err(Error::not_leader(self.0.vgroup().0, None)),
            _ => Ok(&self.0),
        }
    }

    /// Queues a write only if this replica leads in `term`, and only once for each `id`.
    pub(crate) async fn begin_write_in(
        &self,
        term: u64,
        id: WriteId,
        request: &WriteRequest,
    ) -> Result<PendingWrite> {
        let vnode = self.writable()?;
        // Refusing an applied write would make its client send a second copy.
        if vnode.is_new_write(id) {
            self.admit(request).await?;
        }
        self.metered(vnode.begin_write_in(term, id, request).await)
    }

    /// Checks that there is disk space for the write. A replica that does not lead skips the check, so that the vnode
    /// returns its own error.
    async fn admit(&self, request: &WriteRequest) -> Result<()> {
        if self.0.serving_term().is_err() {
            return Ok(());
        }
        self.2.admit(&self.0, request).await.inspect_err(|error| self.1.record_error(error))
    }

    fn metered(&self, write: Result<vnode::PendingWrite>) -> Result<PendingWrite> {
        let (write, meter) = (write.inspect_err(|error| self.1.record_error(error))?, Arc::clone(&self.1));
        Ok(Box::pin(write.finish().inspect(move |result| match result {
            Ok(outcome) => meter.record_rows(outcome.affected_rows),
            Err(error) => meter.record_error(error),
        })))
    }

    /// The vnode, once it has applied every acknowledged change.
    async fn current(&self) -> Result<&Arc<Vnode>> {
        self.0.read_barrier().await.map(|()| &self.0)
    }

    /// As [`Self::current`], for reads of tables. After the seal, those may have changed in the children.
    async fn current_tables(&self) -> Result<&Arc<Vnode>> {
        match self.current().await?.sealed_at() {
            Some(_) => Err(Error::with(Code::VgroupSplit, format_args!("vgroup={}", self.0.vgroup()))),
            None => Ok(&self.0),
        }
    }

    /// The vnode, unless it follows. A leader that has failed or lost its quorum can still report on itself.
    fn unless_following(&self) -> Result<&Vnode> {
        match self.0.serving_term() {
            Err(error) if error.code() == Code::NotLeader => Err(error),
            _ => Ok(&self.0),
        }
    }
}

impl VnodeClient for LocalVnode {
    fn begin_write(&self, request: Arc<WriteRequest>) -> BoxFuture<'_, Result<PendingWrite>> {
        Box::pin(async move {
            self.admit(&request).await?;
            self.metered(self.0.begin_write(request).await)
        })
    }

    fn sync(&self, request: SyncRequest) -> BoxFuture<'_, Result<bool>> {
        Box::pin(async move { self.0.sync(request).await.inspect_err(|error| self.1.record_error(error)) })
    }

    fn define(&self, ddl: TableDdl, origin: Origin) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move { self.0.define(ddl, origin).await.map(drop) })
    }

    fn delete(&self, request: DeleteRequest) -> BoxFuture<'_, Result<DeleteOutcome>> {
        self.0.delete(request)
    }

    fn reserve_times(&self, requests: Vec<vnode::TimesRequest>) -> BoxFuture<'_, Result<Vec<i64>>> {
        self.0.reserve_times(requests)
    }

    fn lookup_tables<'a>(
        &'a self,
        names: &'a [&'a str],
    ) -> BoxFuture<'a, Result<Vec<Option<Arc<TableInfo>>>>> {
        Box::pin(async move {
            let vnode = self.current_tables().await?;
            vnode.complete(names.iter().map(|name| vnode.table(name)).collect())
        })
    }

    fn try_lookup_table(&self, name: &str) -> TableLookup {
        match self.0.complete(self.0.table(name)) {
            Ok(table) if self.0.sealed_at().is_none() => TableLookup::Known(table),
            _ => TableLookup::Unknown,
        }
    }

    fn similar_table_name<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Option<String>>> {
        Box::pin(async move { Ok(self.current().await?.table_name_but_for_case(name)) })
    }

    fn list_tables(&self, first: TableUid, limit: usize) -> BoxFuture<'_, Result<Vec<Arc<TableInfo>>>> {
        Box::pin(async move {
            let vnode = self.current().await?;
            vnode.complete(vnode.tables_from(first, limit))
        })
    }

    fn list_normal_tables(
        &self,
        first: TableUid,
        limit: usize,
    ) -> BoxFuture<'_, Result<Vec<Arc<TableInfo>>>> {
        Box::pin(async move {
            let vnode = self.current().await?;
            vnode.complete(vnode.normal_tables_from(first, limit))
        })
    }

    fn select_children(&self, request: TableListRequest) -> BoxFuture<'_, Result<Vec<TableUid>>> {
        Box::pin(async move {
            let mut uids = Vec::new();
            for chunk in self.current_tables().await?.tables(request)? {
                uids.extend(chunk?.iter().map(|table| table.uid));
            }
            Ok(uids)
        })
    }

    fn children_by_digest<'a>(&'a self, request: &'a DigestRequest) -> BoxFuture<'a, Result<Vec<String>>> {
        Box::pin(async move { self.current_tables().await?.children_by_digest(request).await })
    }

    fn matching_children<'a>(
        &'a self,
        request: &'a vnode::MatchRequest,
    ) -> BoxFuture<'a, Result<vnode::Matches>> {
        Box::pin(async move { self.current_tables().await?.matching_children(request).await })
    }

    fn locate(&self) -> BoxFuture<'_, Result<Location>> {
        Box::pin(async move { Ok(Location::Local(Arc::<Vnode>::clone(self.current_tables().await?))) })
    }

    fn schema_version(&self, stable: TableUid) -> BoxFuture<'_, Result<Option<SchemaVersion>>> {
        Box::pin(async move {
            Ok(self.current_tables().await?.stable(stable).map(|stable| stable.schema.version))
        })
    }

    fn subscribe(&self, request: SubscribeRequest) -> BoxFuture<'_, Result<Box<dyn TopicReader>>> {
        Box::pin(async move { Ok(Box::new(LocalReader(self.0.subscribe(request).await?)) as _) })
    }

    fn row_reader(&self, topic: TopicId) -> BoxFuture<'_, Result<Box<dyn RowReader>>> {
        Box::pin(async move { Ok(Box::new(LocalRowReader(self.current().await?.row_reader(topic))) as _) })
    }

    fn find_row(&self, search: RowSearch) -> BoxFuture<'_, Result<RowPosition>> {
        Box::pin(async move { self.current().await?.find_row(search).await })
    }

    fn commit(&self, commits: Vec<CommitRequest>) -> BoxFuture<'_, Result<Vec<Result<()>>>> {
        Box::pin(async move {
            let vnode = self.writable()?;
            // Together, so that they share an fsync. The proposer's lock admits them in this order.
            let results =
                join_all(Vec::from_iter(commits.into_iter().map(|commit| vnode.commit(commit)))).await;
            results.into_iter().map(unless_deposed).collect()
        })
    }

    fn commit_rows(&self, commits: Vec<RowCommit>) -> BoxFuture<'_, Result<Vec<Result<Version>>>> {
        Box::pin(async move {
            let (vnode, mut results) = (self.writable()?, Vec::with_capacity(commits.len()));
            for commit in commits {
                results.push(unless_deposed(vnode.commit_row(commit).await)?);
            }
            Ok(results)
        })
    }

    fn row_offsets<'a>(
        &'a self,
        group: &'a str,
        topics: &'a [TopicId],
    ) -> BoxFuture<'a, Result<Vec<Result<Option<RowOffset>>>>> {
        Box::pin(async move {
            let (vnode, mut results) = (self.current().await?, Vec::with_capacity(topics.len()));
            for &topic in topics {
                results.push(vnode.row_offset(topic, group).await);
            }
            Ok(results)
        })
    }

    fn offsets<'a>(
        &'a self,
        group: &'a str,
        topics: &'a [TopicId],
    ) -> BoxFuture<'a, Result<Vec<GroupOffsets>>> {
        Box::pin(async move {
            let vnode = self.current().await?;
            Ok(topics.iter().map(|&topic| vnode.offsets(topic, group)).collect())
        })
    }

    fn since(&self, time_ns: i64) -> BoxFuture<'_, Result<Since>> {
        Box::pin(async move { self.current().await?.since(time_ns).await })
    }

    fn intact_from(&self, topic: TopicId) -> BoxFuture<'_, Result<Version>> {
        Box::pin(async move { Ok(self.current().await?.intact_from(topic)) })
    }

    fn drop_losses<'a>(&'a self, names: &'a [String]) -> BoxFuture<'a, Result<DropLosses>> {
        Box::pin(async move { self.current_tables().await?.drop_losses(names).await })
    }

    fn confirm_drop<'a>(&'a self, losses: &'a DropLosses) -> BoxFuture<'a, Result<bool>> {
        Box::pin(async move { Ok(self.current().await?.confirm_drop(losses)) })
    }

    fn progress(&self, groups: Vec<GroupPosition>) -> BoxFuture<'_, Result<Vec<GroupProgress>>> {
        Box::pin(async move {
            let vnode = self.current().await?;
            let request = |GroupPosition { topic, group, position }| {
                let GroupOffsets { committed, start, snapshot, .. } = vnode.offsets(topic, &group);
                // A consumer reports a position only once it has read the whole snapshot.
                let snapshot = snapshot.filter(|_| position.is_none()).map(|snapshot| snapshot.version);
                let position = position.or(snapshot).or(committed).or(start);
                (committed, BacklogRequest { topic, group, position, is_in_snapshot: snapshot.is_some() })
            };
            let (committed, requests): (Vec<_>, Vec<_>) = groups.into_iter().map(request).unzip();
            let backlogs = committed.into_iter().zip(vnode.backlogs(requests).await?);
            Ok(Vec::from_iter(backlogs.map(|(committed, Backlog { behind, rows, oldest_ns })| {
                GroupProgress {
                    committed,
                    lag: behind.lag,
                    lag_rows: rows,
                    skipped: behind.skipped,
                    oldest_ns,
                }
            })))
        })
    }

    fn retention(&self, request: vnode::RetentionRequest) -> BoxFuture<'_, Result<vnode::Retention>> {
        Box::pin(async move { self.current_tables().await?.retention(&request) })
    }

    fn unread_holds(&self) -> BoxFuture<'_, Result<Vec<UnreadHold>>> {
        Box::pin(async move { self.current().await?.unread_holds().await })
    }

    fn topic_sources<'a>(&'a self, topics: &'a [TopicId]) -> BoxFuture<'a, Result<Vec<TopicSource>>> {
        Box::pin(async move {
            let vnode = self.current().await?;
            let source = |&topic| TopicSource {
                has_table: vnode.has_table_of(topic),
                dropped_columns: vnode.dropped_columns_of(topic),
                retyped_columns: vnode.retyped_columns_of(topic),
                failures: vnode.failures_of(topic),
            };
            Ok(topics.iter().map(source).collect())
        })
    }

    fn misfits<'a>(&'a self, check: &'a model::TypeCheck) -> BoxFuture<'a, Result<Vec<model::ColumnId>>> {
        Box::pin(async move { self.current_tables().await?.misfits(check).await })
    }

    fn has_topic_table(&self, topic: TopicId) -> BoxFuture<'_, Result<bool>> {
        Box::pin(async move { Ok(self.current().await?.has_table_of(topic)) })
    }

    fn log_end(&self) -> BoxFuture<'_, Result<Version>> {
        Box::pin(async move { Ok(self.current().await?.positions().end()) })
    }

    fn read_changes(&self, request: ChangesRequest) -> BoxFuture<'_, Result<ChangeBatch>> {
        self.0.read_changes(request)
    }

    fn await_changes(&self, from: Version) -> BoxFuture<'_, Result<()>> {
        self.0.await_changes(from)
    }

    fn await_relation(&self, relation: TableUid, from: Version) -> BoxFuture<'_, Result<bool>> {
        self.0.await_relation(relation, from)
    }

    fn relation_lag(&self, relation: TableUid, from: Version) -> BoxFuture<'_, Result<u64>> {
        self.0.relation_lag(relation, from)
    }

    fn change_lag(&self, from: Version) -> BoxFuture<'_, Result<u64>> {
        self.0.change_lag(from)
    }

    fn fence(&self, fence: Fence) -> BoxFuture<'_, Result<()>> {
        self.0.fence(fence)
    }

    fn status(&self) -> BoxFuture<'_, Result<VnodeStatus>> {
        Box::pin(async move {
            let vnode = self.unless_following()?;
            Ok(VnodeStatus {
                positions: vnode.positions(),
                counts: vnode.counts(),
                keep_version: vnode.keep_version(),
                log_damage: vnode.log_damage(),
            })
        })
    }

    fn data_files(&self) -> BoxFuture<'_, Result<Vec<FileMeta>>> {
        Box::pin(async move { Ok(self.unless_following()?.data_files()) })
    }

    /// Only for a node without a cluster.
    fn check(&self) -> BoxFuture<'_, Result<Vec<ReplicaDigest>>> {
        Box::pin(async move {
            let version = self.0.begin_check().await?;
            Ok(vec![ReplicaDigest { dnode: DnodeId::FIRST, digest: self.0.digest(version).await }])
        })
    }

    /// Only for a node without a cluster.
    fn inspect_bucket(
        &self,
        key: BucketKey,
    ) -> BoxFuture<'_, Result<Vec<(DnodeId, Vec<vnode::InspectedFile>)>>> {
        Box::pin(async move { Ok(vec![(DnodeId::FIRST, self.0.inspect_bucket(key).await?)]) })
    }

    fn discard_files(&self, discard: vnode::Discard) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move { self.writable()?.discard_files(discard).await })
    }

    fn maintain(&self, task: Maintenance) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            match task {
                Maintenance::Flush => self.0.flush().await,
                Maintenance::Trim => self.0.tick().await,
                Maintenance::TrimWal => self.0.trim_wal().await,
            }
        })
    }

    fn compact<'a>(
        &'a self,
        time: TimeRange,
        progress: &'a Arc<CompactionProgress>,
    ) -> BoxFuture<'a, Result<()>> {
        self.0.compact(time, progress)
    }

    /// Moves only the files of this replica.
    fn migrate(&self, direction: Direction) -> BoxFuture<'_, Result<Migrated>> {
        Box::pin(async move {
            let (vgroup, database) = (self.0.vgroup(), self.0.database());
            let migrated = self.0.migrate(direction).await?;
            if direction == Direction::ToLocal {
                // Its children may have been built from the stubs.
                if self.0.sealed_at().is_some() && !database.is_retired(vgroup) {
                    return Err(Error::text(
                        Code::Conflict,
                        format!("the vgroup is being split: vgroup={vgroup}"),
                    )
                    .hint("run the statement again once SHOW TRANSACTIONS is empty"));
                }
                self.4.check_unpinned(database.id)?;
            }
            Ok(migrated)
        })
    }
}

/// Fails a whole batch of commits if the next leader must get it.
fn unless_deposed<T>(result: Result<T>) -> Result<Result<T>> {
    match result {
        Err(error) if matches!(error.code(), Code::NotLeader | Code::OutcomeUnknown) => Err(error),
        result => Ok(result),
    }
}

/// Reads a topic from a vnode of this node.
struct LocalReader(Subscription);

impl TopicReader for LocalReader {
    fn read(&mut self, deadline_ns: i64) -> BoxFuture<'_, Result<Read>> {
        self.0.next_read(deadline_ns)
    }

    fn ready(&mut self) -> BoxFuture<'_, ()> {
        self.0.ready()
    }
}

/// Reads by row number from a vnode of this node.
struct LocalRowReader(NumberedReader);

impl RowReader for LocalRowReader {
    fn read(&mut self, request: RowRequest) -> BoxFuture<'_, Result<RowBatch>> {
        self.0.read(request)
    }

    fn ready(&mut self) -> BoxFuture<'_, ()> {
        self.0.ready()
    }
}
