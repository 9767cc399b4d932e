//! The client of a vnode in this process.

use std::sync::Arc;

use async_trait::async_trait;
use futures::TryFutureExt as _;
use model::{Origin, Result, TableInfo, TableUid, TopicId, Version};
use query::source::{TableListRequest, TimeRange, VnodeSource};
use vnode::store::{CompactionProgress, FileMeta};
use vnode::subscribe::{Read, SubscribeRequest, Subscription};
use vnode::{CommitRequest, DeleteOutcome, DeleteRequest, GroupOffsets, TableDdl, Vnode, WriteRequest};

use crate::routing::{
    GroupPosition, GroupProgress, Location, Maintenance, PendingWrite, TableLookup, TopicReader, TopicSource,
    VnodeClient, VnodeStatus,
};

#[derive(Debug)]
pub(super) struct LocalVnode(pub Arc<Vnode>);

#[async_trait]
impl VnodeClient for LocalVnode {
    async fn begin_write(&self, request: Arc<WriteRequest>) -> Result<PendingWrite> {
        let written = self.0.begin_write(WriteRequest::clone(&request)).await?.finish();
        Ok(Box::pin(written.inspect_ok(|outcome| {
            metrics::counter!("tidemark_written_rows_total").increment(outcome.affected_rows)
        })))
    }

    async fn define(&self, ddl: TableDdl, origin: Origin) -> Result<()> {
        self.0.define(ddl, origin).await.map(drop)
    }

    async fn delete(&self, request: DeleteRequest) -> Result<DeleteOutcome> {
        self.0.delete(request).await
    }

    async fn lookup_tables(&self, names: &[&str]) -> Result<Vec<Option<Arc<TableInfo>>>> {
        Ok(names.iter().map(|name| self.0.table(name)).collect())
    }

    fn try_lookup_table(&self, name: &str) -> TableLookup {
        TableLookup::Known(self.0.table(name))
    }

    async fn similar_table_name(&self, name: &str) -> Result<Option<String>> {
        Ok(self.0.table_name_but_for_case(name))
    }

    async fn list_tables(&self, first: TableUid, limit: usize) -> Result<Vec<Arc<TableInfo>>> {
        Ok(self.0.tables_from(first, limit))
    }

    async fn select_children(&self, request: TableListRequest) -> Result<Vec<TableUid>> {
        let mut uids = Vec::new();
        for chunk in self.0.tables(request)? {
            uids.extend(chunk?.iter().map(|table| table.uid));
        }
        Ok(uids)
    }

    fn scan_source(&self) -> Arc<dyn VnodeSource> {
        Arc::<Vnode>::clone(&self.0)
    }

    async fn locate(&self) -> Result<Location> {
        Ok(Location::Local(Arc::<Vnode>::clone(&self.0)))
    }

    async fn subscribe(&self, request: SubscribeRequest) -> Result<Box<dyn TopicReader>> {
        Ok(Box::new(self.0.subscribe(request).await?))
    }

    async fn commit(&self, commits: Vec<CommitRequest>) -> Result<Vec<Result<()>>> {
        let mut results = Vec::with_capacity(commits.len());
        for commit in commits {
            results.push(self.0.commit(commit).await);
        }
        Ok(results)
    }

    async fn offsets(&self, group: &str, topics: &[TopicId]) -> Result<Vec<GroupOffsets>> {
        Ok(topics.iter().map(|&topic| self.0.offsets(topic, group)).collect())
    }

    async fn progress(&self, groups: Vec<GroupPosition>) -> Result<Vec<GroupProgress>> {
        let progress = |GroupPosition { topic, group, position }| {
            let GroupOffsets { committed, start, .. } = self.0.offsets(topic, &group);
            let behind = self.0.behind(topic, &group, position.or(committed).or(start));
            GroupProgress { committed, lag: behind.lag, skipped: behind.skipped }
        };
        Ok(groups.into_iter().map(progress).collect())
    }

    async fn topic_sources(&self, topics: &[TopicId]) -> Result<Vec<TopicSource>> {
        let source = |&topic| TopicSource {
            has_table: self.0.has_table_of(topic),
            dropped_columns: self.0.dropped_columns_of(topic),
        };
        Ok(topics.iter().map(source).collect())
    }

    async fn has_topic_table(&self, topic: TopicId) -> Result<bool> {
        Ok(self.0.has_table_of(topic))
    }

    async fn log_end(&self) -> Result<Version> {
        Ok(self.0.positions().end())
    }

    async fn status(&self) -> Result<VnodeStatus> {
        Ok(VnodeStatus {
            positions: self.0.positions(),
            counts: self.0.counts(),
            keep_version: self.0.keep_version(),
            log_damage: self.0.log_damage(),
        })
    }

    async fn data_files(&self) -> Result<Vec<FileMeta>> {
        Ok(self.0.data_files())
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
}

#[async_trait]
impl TopicReader for Subscription {
    async fn read(&mut self, deadline_ns: i64) -> Result<Read> {
        Self::read(self, deadline_ns)
    }

    async fn ready(&mut self) {
        Self::ready(self).await;
    }
}
