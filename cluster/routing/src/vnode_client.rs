//! Requests to one vgroup.

use std::fmt;
use std::sync::Arc;

use futures::future::BoxFuture;
use model::tag_index::DigestRequest;
use model::{
    ColumnId, DataType, DnodeId, Error, Origin, Result, SchemaVersion, TableInfo, TableUid, TopicId,
    TypeCheck, UnreadHold, Version,
};
use query::source::{TableListRequest, TimeRange, VnodeSource};
use query::topic::Failures;
use serde::{Deserialize, Serialize};
use store::{BucketKey, CompactionProgress, FileMeta};
use vnode::changes::{ChangeBatch, ChangesRequest};
use vnode::subscribe::{
    DropLosses, Read, RowBatch, RowPosition, RowRequest, RowSearch, Since, SubscribeRequest,
};
use vnode::{
    CommitRequest, DeleteOutcome, DeleteRequest, Digest, Fence, GroupOffsets, KeepVersion, RowCommit,
    RowOffset, SyncRequest, TableDdl, VnodeCounts, VnodePositions, WriteOutcome, WriteRequest,
};

/// A client of the vnode that serves one vgroup. A method that takes a batch returns one item for each, in order.
///
/// Reads reflect every change that was acknowledged before the call, except `status` and `data_files`. Once the vgroup
/// is sealed for a split, writes, table changes and lookups fail with [`model::Code::VgroupSplit`].
pub trait VnodeClient: fmt::Debug + Send + Sync {
    /// Queues a write, waiting under backpressure. When this returns, no later write can overtake it.
    fn begin_write(&self, request: Arc<WriteRequest>) -> BoxFuture<'_, Result<PendingWrite>>;

    /// Makes all answered changes durable. False if some of those that `request` names may have been lost in a crash.
    fn sync(&self, request: SyncRequest) -> BoxFuture<'_, Result<bool>>;

    /// Creates, alters or drops child and normal tables.
    fn define(&self, ddl: TableDdl, origin: Origin) -> BoxFuture<'_, Result<()>>;

    /// The columns of `check` with a stored value that does not fit their new type.
    fn misfits<'a>(&'a self, check: &'a TypeCheck) -> BoxFuture<'a, Result<Vec<ColumnId>>>;

    /// Deletes rows.
    fn delete(&self, request: DeleteRequest) -> BoxFuture<'_, Result<DeleteOutcome>>;

    /// Generates timestamps for rows that will be written later. Returns the ticks of all requests in order.
    fn reserve_times(&self, requests: Vec<vnode::TimesRequest>) -> BoxFuture<'_, Result<Vec<i64>>>;

    /// Looks up child and normal tables by name.
    fn lookup_tables<'a>(
        &'a self,
        names: &'a [&'a str],
    ) -> BoxFuture<'a, Result<Vec<Option<Arc<TableInfo>>>>>;

    /// Looks up a table if that needs no I/O. This lets INSERT resolve names in its single pass over the text.
    fn try_lookup_table(&self, name: &str) -> TableLookup;

    /// The name of a table that differs from `name` only in case, for error hints.
    fn similar_table_name<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Option<String>>>;

    /// Up to `limit` tables in uid order, starting at `first`.
    fn list_tables(&self, first: TableUid, limit: usize) -> BoxFuture<'_, Result<Vec<Arc<TableInfo>>>>;

    /// As [`Self::list_tables`], but only normal tables. Its cost does not depend on the number of child tables.
    fn list_normal_tables(&self, first: TableUid, limit: usize)
    -> BoxFuture<'_, Result<Vec<Arc<TableInfo>>>>;

    /// The child tables that match a tag filter.
    fn select_children(&self, request: TableListRequest) -> BoxFuture<'_, Result<Vec<TableUid>>>;

    /// The names of the children whose tags have certain digests. Its cost does not depend on the number of children.
    fn children_by_digest<'a>(&'a self, request: &'a DigestRequest) -> BoxFuture<'a, Result<Vec<String>>>;

    /// The children that match the condition of a grant.
    fn matching_children<'a>(
        &'a self,
        request: &'a vnode::MatchRequest,
    ) -> BoxFuture<'a, Result<vnode::Matches>>;

    /// Finds the leader, where queries scan this vgroup.
    fn locate(&self) -> BoxFuture<'_, Result<Location>>;

    /// The version of a super table's schema, if the vgroup has that table.
    fn schema_version(&self, stable: TableUid) -> BoxFuture<'_, Result<Option<SchemaVersion>>>;

    /// Starts reading a topic for the consumer that owns this vgroup.
    fn subscribe(&self, request: SubscribeRequest) -> BoxFuture<'_, Result<Box<dyn TopicReader>>>;

    /// Starts reading a topic by row number, without a consumer group.
    fn row_reader(&self, topic: TopicId) -> BoxFuture<'_, Result<Box<dyn RowReader>>>;

    /// Finds the first retained row at or after a number, version or time.
    fn find_row(&self, search: RowSearch) -> BoxFuture<'_, Result<RowPosition>>;

    /// Commits offsets in order. A refused commit does not stop the others.
    fn commit(&self, commits: Vec<CommitRequest>) -> BoxFuture<'_, Result<Vec<Result<()>>>>;

    /// A consumer group's offsets on each topic.
    fn offsets<'a>(
        &'a self,
        group: &'a str,
        topics: &'a [TopicId],
    ) -> BoxFuture<'a, Result<Vec<GroupOffsets>>>;

    /// Like [`Self::commit`], for row numbers. Each result is the group's committed offset afterwards.
    fn commit_rows(&self, commits: Vec<RowCommit>) -> BoxFuture<'_, Result<Vec<Result<Version>>>>;

    /// The row at which a consumer group resumes on each topic, if it has a position.
    fn row_offsets<'a>(
        &'a self,
        group: &'a str,
        topics: &'a [TopicId],
    ) -> BoxFuture<'a, Result<Vec<Result<Option<RowOffset>>>>>;

    /// Finds the first record that was received at or after `time_ns`.
    fn since(&self, time_ns: i64) -> BoxFuture<'_, Result<Since>>;

    /// The lowest offset from which no message of the topic was deleted. Until an upgrade is finalized, it may be the first
    /// version of the WAL instead.
    fn intact_from(&self, topic: TopicId) -> BoxFuture<'_, Result<Version>>;

    /// The unread rows that groups lose if these child, normal or super tables are dropped now. Searches the WAL for a
    /// bounded time. Until an upgrade is finalized, it may find none.
    fn drop_losses<'a>(&'a self, names: &'a [String]) -> BoxFuture<'a, Result<DropLosses>>;

    /// Whether the tables of `losses` are gone. If so, their rows are added to each group's [`GroupProgress::skipped`].
    fn confirm_drop<'a>(&'a self, losses: &'a DropLosses) -> BoxFuture<'a, Result<bool>>;

    /// The lag of each consumer group. Searches the WAL for their unread messages, for a bounded time.
    fn progress(&self, groups: Vec<GroupPosition>) -> BoxFuture<'_, Result<Vec<GroupProgress>>>;

    /// Each reader that has something unread, with the WAL that the leader keeps for it.
    fn unread_holds(&self) -> BoxFuture<'_, Result<Vec<UnreadHold>>>;

    /// The state of each topic's source table in this vgroup.
    fn topic_sources<'a>(&'a self, topics: &'a [TopicId]) -> BoxFuture<'a, Result<Vec<TopicSource>>>;

    /// Just [`TopicSource::has_table`], which is cheaper.
    fn has_topic_table(&self, topic: TopicId) -> BoxFuture<'_, Result<bool>>;

    /// The version after the last one that consumers can read.
    fn log_end(&self) -> BoxFuture<'_, Result<Version>>;

    /// Reads a bounded number of a relation's changes from the WAL, for a stream. Does not wait for new ones.
    fn read_changes(&self, request: ChangesRequest) -> BoxFuture<'_, Result<ChangeBatch>>;

    /// Waits until [`Self::read_changes`] may find something at `from`, but at most a few seconds.
    fn await_changes(&self, from: Version) -> BoxFuture<'_, Result<()>>;

    /// The lag of a stream that resumes at `from`.
    fn change_lag(&self, from: Version) -> BoxFuture<'_, Result<u64>>;

    /// As [`Self::await_changes`], for the changes of one relation. Returns false if it has ended only because of the time. It
    /// needs [`model::Feature::RelationWaits`].
    fn await_relation(&self, relation: TableUid, from: Version) -> BoxFuture<'_, Result<bool>>;

    /// As [`Self::change_lag`], but 0 if only other relations were written. It needs the same feature.
    fn relation_lag(&self, relation: TableUid, from: Version) -> BoxFuture<'_, Result<u64>>;

    /// What KEEP hides and has deleted of a super table or table. Reads no file.
    fn retention(&self, request: vnode::RetentionRequest) -> BoxFuture<'_, Result<vnode::Retention>>;

    /// Refuses a stream's changes of lower epochs from now on, and makes all acknowledged changes durable.
    fn fence(&self, fence: Fence) -> BoxFuture<'_, Result<()>>;

    /// Positions, sizes and health. The sizes include the remote ones, wherever the leader is.
    fn status(&self) -> BoxFuture<'_, Result<VnodeStatus>>;

    /// The data files that queries currently read.
    fn data_files(&self) -> BoxFuture<'_, Result<Vec<FileMeta>>>;

    /// The digest of each replica's rows at one version, in the order of the placement. Reads all rows of every replica.
    fn check(&self) -> BoxFuture<'_, Result<Vec<ReplicaDigest>>>;

    /// Reads the files of one bucket on every replica, also on the target of a move. Fails unless all that may hold rows
    /// answer.
    fn inspect_bucket(&self, key: BucketKey) -> BoxFuture<'_, Result<Vec<ReplicaFiles>>>;

    /// Gives up a damaged file.
    fn discard_files(&self, discard: vnode::Discard) -> BoxFuture<'_, Result<()>>;

    /// Runs a maintenance task to completion.
    fn maintain(&self, task: Maintenance) -> BoxFuture<'_, Result<()>>;

    /// Compacts the files within `time`. Updates `progress`, and ends early when it is stopped.
    fn compact<'a>(
        &'a self,
        time: TimeRange,
        progress: &'a Arc<CompactionProgress>,
    ) -> BoxFuture<'a, Result<()>>;

    /// Flushes, moves the files of every replica to or from the cold store, and returns the sum. It has no time limit, and
    /// stops when it is dropped.
    ///
    /// The error of a replica, also of an offline one, names its dnode. [`vnode::Direction::ToLocal`] succeeds only if no
    /// replica and no running backup still needs an object of this vgroup.
    fn migrate(&self, direction: vnode::Direction) -> BoxFuture<'_, Result<vnode::Migrated>>;
}

/// What one replica has of a bucket.
type ReplicaFiles = (DnodeId, Vec<vnode::InspectedFile>);

/// Resolves when a queued write is applied, and as durable as its [`vnode::Ack`] requires.
pub type PendingWrite = BoxFuture<'static, Result<WriteOutcome>>;

/// One consumer's cursor on a topic in one vgroup.
pub trait TopicReader: Send {
    /// Reads up to the next batch, the end of the WAL or the deadline. Fails once the consumer is fenced.
    fn read(&mut self, deadline_ns: i64) -> BoxFuture<'_, Result<Read>>;

    /// Waits until [`Self::read`] may find something new. Cancel safe.
    fn ready(&mut self) -> BoxFuture<'_, ()>;
}

/// Reads a topic in one vgroup by row number. Both methods are cancel safe.
pub trait RowReader: Send {
    /// Reads a bounded amount of the WAL. Does not wait for new rows.
    fn read(&mut self, request: RowRequest) -> BoxFuture<'_, Result<RowBatch>>;

    /// Waits until a read that continues the last one may find something new.
    fn ready(&mut self) -> BoxFuture<'_, ()>;
}

/// The result of [`VnodeClient::locate`].
#[derive(Clone, Debug)]
pub enum Location {
    /// This node leads, and has applied every write that was acknowledged before the call.
    Local(Arc<dyn VnodeSource>),
    /// Another node was last seen leading. It must pass the read barrier itself.
    Remote(DnodeId),
}

/// The result of [`VnodeClient::try_lookup_table`].
#[derive(Clone, Debug)]
pub enum TableLookup {
    /// The table, or `None` if it does not exist.
    Known(Option<Arc<TableInfo>>),
    /// The answer of a replica that believes it leads. It is stale if another leader has been elected.
    Unconfirmed(Option<Arc<TableInfo>>),
    /// Only [`VnodeClient::lookup_tables`] can tell.
    Unknown,
}

/// A consumer group whose lag is wanted.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct GroupPosition {
    /// The topic.
    pub topic: TopicId,
    /// The group's name.
    pub group: String,
    /// The position that its consumer last reported. Without one, lag counts from the committed offset.
    pub position: Option<Version>,
}

/// A consumer group's progress in one vgroup.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct GroupProgress {
    /// The committed offset.
    pub committed: Option<Version>,
    /// Versions left to read, or `None` if the group has no position yet.
    pub lag: Option<u64>,
    /// Rows from its oldest unread message on. `None` also in a snapshot, or if those rows have no numbers.
    pub lag_rows: Option<u64>,
    /// Versions lost to retention or truncation, and unread rows of dropped tables.
    pub skipped: u64,
    /// When the oldest unread message was written. `None` unless the topic is known to have one.
    pub oldest_ns: Option<i64>,
}

impl GroupProgress {
    /// The age of the oldest unread message.
    #[must_use]
    pub fn oldest_ms(&self, now_ns: i64) -> Option<u64> {
        self.oldest_ns.map(|time_ns| u64::try_from(now_ns.saturating_sub(time_ns) / 1_000_000).unwrap_or(0))
    }
}

/// The table that a topic reads, as one vgroup has it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TopicSource {
    /// Whether the table is in this vgroup. Always true for a database topic.
    pub has_table: bool,
    /// Columns and tags that the topic reads and the table no longer has.
    pub dropped_columns: Vec<String>,
    /// The columns of a query topic, if a type has changed since it was defined.
    pub retyped_columns: Option<Vec<(String, DataType)>>,
    /// How often the topic's expressions have failed. Between nodes, it follows the reply.
    #[serde(skip)]
    pub failures: Failures,
}

/// What SHOW VGROUPS reports about a vnode.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct VnodeStatus {
    /// Positions in the WAL.
    pub positions: VnodePositions,
    /// Numbers and sizes of tables, files and caches.
    pub counts: VnodeCounts,
    /// The marker that holds back WAL retention.
    pub keep_version: Option<KeepVersion>,
    /// Corruption that a consumer has found in the retained WAL.
    pub log_damage: Option<Error>,
}

/// One replica's answer to [`VnodeClient::check`].
#[derive(Clone, Debug)]
pub struct ReplicaDigest {
    /// The node that holds the replica.
    pub dnode: DnodeId,
    /// Its digest, or why there is none.
    pub digest: Result<Digest>,
}

/// A task for [`VnodeClient::maintain`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Maintenance {
    /// Write the memtable to data files.
    Flush,
    /// Apply `KEEP` and WAL retention now.
    Trim,
    /// Apply WAL retention now, ignoring the keep version.
    TrimWal,
}
