//! The client of a vnode in this process.

use std::sync::Arc;

use async_trait::async_trait;
use futures::FutureExt as _;
use model::{
    Code, DnodeId, Error, Origin, Result, SchemaVersion, TableInfo, TableUid, TopicId, UnreadHold, Version,
};
use query::source::{TableListRequest, TimeRange, VnodeSource};
use routing::{
    GroupPosition, GroupProgress, Location, Maintenance, PendingWrite, ReplicaDigest, RowReader, TableLookup,
    TopicReader, TopicSource, VnodeClient, VnodeStatus,
};
use vnode::changes::{ChangeBatch, ChangesRequest};
use vnode::store::{BucketKey, CompactionProgress, FileMeta};
use vnode::subscribe::{
    NumberedReader, Read, RowBatch, RowPosition, RowRequest, RowSearch, Since, SubscribeRequest, Subscription,
};
use vnode::{
    Backlog, BacklogRequest, CommitRequest, DeleteOutcome, DeleteRequest, Direction, Fence, GroupOffsets,
    Migrated, RowCommit, RowOffset, TableDdl, Vnode, WriteId, WriteRequest,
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

    /// A replica that does not serve leaves the answer to the vnode.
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

#[async_trait]
impl VnodeClient for LocalVnode {
    async fn begin_write(&self, request: Arc<WriteRequest>) -> Result<PendingWrite> {
        self.admit(&request).await?;
        self.metered(self.0.begin_write(request).await)
    }

    async fn define(&self, ddl: TableDdl, origin: Origin) -> Result<()> {
        self.0.define(ddl, origin).await.map(drop)
    }

    async fn delete(&self, request: DeleteRequest) -> Result<DeleteOutcome> {
        self.0.delete(request).await
    }

    async fn reserve_times(&self, requests: Vec<vnode::TimesRequest>) -> Result<Vec<i64>> {
        self.0.reserve_times(requests).await
    }

    async fn lookup_tables(&self, names: &[&str]) -> Result<Vec<Option<Arc<TableInfo>>>> {
        let vnode = self.current_tables().await?;
        vnode.complete(names.iter().map(|name| vnode.table(name)).collect())
    }

    fn try_lookup_table(&self, name: &str) -> TableLookup {
        match self.0.complete(self.0.table(name)) {
            Ok(table) if self.0.sealed_at().is_none() => TableLookup::Known(table),
            _ => TableLookup::Unknown,
        }
    }

    async fn similar_table_name(&self, name: &str) -> Result<Option<String>> {
        Ok(self.current().await?.table_name_but_for_case(name))
    }

    async fn list_tables(&self, first: TableUid, limit: usize) -> Result<Vec<Arc<TableInfo>>> {
        let vnode = self.current().await?;
        vnode.complete(vnode.tables_from(first, limit))
    }

    async fn list_normal_tables(&self, first: TableUid, limit: usize) -> Result<Vec<Arc<TableInfo>>> {
        let vnode = self.current().await?;
        vnode.complete(vnode.normal_tables_from(first, limit))
    }

    async fn select_children(&self, request: TableListRequest) -> Result<Vec<TableUid>> {
        let mut uids = Vec::new();
        for chunk in self.current_tables().await?.tables(request)? {
            uids.extend(chunk?.iter().map(|table| table.uid));
        }
        Ok(uids)
    }

    async fn locate(&self) -> Result<Location> {
        Ok(Location::Local(Arc::<Vnode>::clone(self.current_tables().await?)))
    }

    async fn schema_version(&self, stable: TableUid) -> Result<Option<SchemaVersion>> {
        Ok(self.current_tables().await?.stable(stable).map(|stable| stable.schema.version))
    }

    async fn subscribe(&self, request: SubscribeRequest) -> Result<Box<dyn TopicReader>> {
        Ok(Box::new(LocalReader(self.0.subscribe(request).await?)))
    }

    async fn row_reader(&self, topic: TopicId) -> Result<Box<dyn RowReader>> {
        Ok(Box::new(LocalRowReader(self.current().await?.row_reader(topic))))
    }

    async fn find_row(&self, search: RowSearch) -> Result<RowPosition> {
        self.current().await?.find_row(search).await
    }

    async fn commit(&self, commits: Vec<CommitRequest>) -> Result<Vec<Result<()>>> {
        let (vnode, mut results) = (self.writable()?, Vec::with_capacity(commits.len()));
        for commit in commits {
            results.push(unless_deposed(vnode.commit(commit).await)?);
        }
        Ok(results)
    }

    async fn commit_rows(&self, commits: Vec<RowCommit>) -> Result<Vec<Result<Version>>> {
        let (vnode, mut results) = (self.writable()?, Vec::with_capacity(commits.len()));
        for commit in commits {
            results.push(unless_deposed(vnode.commit_row(commit).await)?);
        }
        Ok(results)
    }

    async fn row_offsets(&self, group: &str, topics: &[TopicId]) -> Result<Vec<Result<Option<RowOffset>>>> {
        let (vnode, mut results) = (self.current().await?, Vec::with_capacity(topics.len()));
        for &topic in topics {
            results.push(vnode.row_offset(topic, group).await);
        }
        Ok(results)
    }

    async fn offsets(&self, group: &str, topics: &[TopicId]) -> Result<Vec<GroupOffsets>> {
        let vnode = self.current().await?;
        Ok(topics.iter().map(|&topic| vnode.offsets(topic, group)).collect())
    }

    async fn since(&self, time_ns: i64) -> Result<Since> {
        self.current().await?.since(time_ns).await
    }

    async fn progress(&self, groups: Vec<GroupPosition>) -> Result<Vec<GroupProgress>> {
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
        Ok(Vec::from_iter(backlogs.map(|(committed, Backlog { behind, rows, oldest_ns })| GroupProgress {
            committed,
            lag: behind.lag,
            lag_rows: rows,
            skipped: behind.skipped,
            oldest_ns,
        })))
    }

    async fn retention(&self, request: vnode::RetentionRequest) -> Result<vnode::Retention> {
        self.current_tables().await?.retention(&request)
    }

    async fn unread_holds(&self) -> Result<Vec<UnreadHold>> {
        self.current().await?.unread_holds().await
    }

    async fn topic_sources(&self, topics: &[TopicId]) -> Result<Vec<TopicSource>> {
        let vnode = self.current().await?;
        let source = |&topic| TopicSource {
            has_table: vnode.has_table_of(topic),
            dropped_columns: vnode.dropped_columns_of(topic),
            retyped_columns: vnode.retyped_columns_of(topic),
            failures: vnode.failures_of(topic),
        };
        Ok(topics.iter().map(source).collect())
    }

    async fn misfits(&self, check: &model::TypeCheck) -> Result<Vec<model::ColumnId>> {
        self.current_tables().await?.misfits(check).await
    }

    async fn has_topic_table(&self, topic: TopicId) -> Result<bool> {
        Ok(self.current().await?.has_table_of(topic))
    }

    async fn log_end(&self) -> Result<Version> {
        Ok(self.current().await?.positions().end())
    }

    async fn read_changes(&self, request: ChangesRequest) -> Result<ChangeBatch> {
        self.0.read_changes(request).await
    }

    async fn await_changes(&self, from: Version) -> Result<()> {
        self.0.await_changes(from).await
    }

    async fn change_lag(&self, from: Version) -> Result<u64> {
        self.0.change_lag(from).await
    }

    async fn fence(&self, fence: Fence) -> Result<()> {
        self.0.fence(fence).await
    }

    async fn status(&self) -> Result<VnodeStatus> {
        let vnode = self.unless_following()?;
        Ok(VnodeStatus {
            positions: vnode.positions(),
            counts: vnode.counts(),
            keep_version: vnode.keep_version(),
            log_damage: vnode.log_damage(),
        })
    }

    async fn data_files(&self) -> Result<Vec<FileMeta>> {
        Ok(self.unless_following()?.data_files())
    }

    /// Only for a node without a cluster.
    async fn check(&self) -> Result<Vec<ReplicaDigest>> {
        let version = self.0.begin_check().await?;
        Ok(vec![ReplicaDigest { dnode: DnodeId::FIRST, digest: self.0.digest(version).await }])
    }

    /// Only for a node without a cluster.
    async fn inspect_bucket(&self, key: BucketKey) -> Result<Vec<(DnodeId, Vec<vnode::InspectedFile>)>> {
        Ok(vec![(DnodeId::FIRST, self.0.inspect_bucket(key).await?)])
    }

    async fn discard_files(&self, discard: vnode::Discard) -> Result<()> {
        self.writable()?.discard_files(discard).await
    }

    async fn maintain(&self, task: Maintenance) -> Result<()> {
        match task {
            Maintenance::Flush => self.0.flush().await,
            Maintenance::Trim => self.0.tick().await,
            Maintenance::TrimWal => self.0.trim_wal().await,
        }
    }

    async fn compact(&self, time: TimeRange, progress: &Arc<CompactionProgress>) -> Result<()> {
        self.0.compact(time, progress).await
    }

    /// Moves only the files of this replica.
    async fn migrate(&self, direction: Direction) -> Result<Migrated> {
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

#[async_trait]
impl TopicReader for LocalReader {
    async fn read(&mut self, deadline_ns: i64) -> Result<Read> {
        self.0.next_read(deadline_ns).await
    }

    async fn ready(&mut self) {
        self.0.ready().await;
    }
}

/// Reads by row number from a vnode of this node.
struct LocalRowReader(NumberedReader);

#[async_trait]
impl RowReader for LocalRowReader {
    async fn read(&mut self, request: RowRequest) -> Result<RowBatch> {
        self.0.read(request).await
    }

    async fn ready(&mut self) {
        self.0.ready().await;
    }
}
