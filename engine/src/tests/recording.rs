//! A router whose clients count their requests, can fail or delay them, and know no table without asking.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::BoxFuture;
use model::{Code, Error, Origin, Result, TableInfo, TableUid, TopicId, Version, VgroupId};
use parking_lot::Mutex;
use query::source::{TableListRequest, TimeRange};
use routing::*;
use store::CompactionProgress;
use vnode::subscribe::SubscribeRequest;
use vnode::{CommitRequest, DeleteOutcome, DeleteRequest, GroupOffsets, TableDdl, WriteRequest};

/// Runs once, after a request of the named method has been routed and before it arrives.
type Interruption = (&'static str, BoxFuture<'static, ()>);

#[derive(Default)]
pub struct Script {
    pub interruption: Option<Interruption>,
    /// What a leader that may have been deposed knows of the tables.
    pub unconfirmed: Option<BTreeMap<String, Arc<TableInfo>>>,
}

impl std::fmt::Debug for Script {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Script")
    }
}

#[derive(Debug)]
pub struct RecordingRouter {
    pub script: Arc<Mutex<Script>>,
    inner: Arc<dyn VnodeRouter>,
    requests: Arc<Mutex<BTreeMap<&'static str, usize>>>,
    pub unreachable: Mutex<Option<VgroupId>>,
}

impl RecordingRouter {
    pub fn new(inner: Arc<dyn VnodeRouter>) -> Self {
        Self { inner, script: Arc::default(), requests: Arc::default(), unreachable: Mutex::default() }
    }

    /// The number of requests by method since the last call.
    pub fn take_requests(&self) -> Vec<(&'static str, usize)> {
        std::mem::take(&mut *self.requests.lock()).into_iter().collect()
    }
}

impl VnodeRouter for RecordingRouter {
    fn route(&self, vgroup: VgroupId) -> Result<Arc<dyn VnodeClient>> {
        let is_unreachable = *self.unreachable.lock() == Some(vgroup);
        Ok(Arc::new(Client {
            inner: self.inner.route(vgroup)?,
            requests: self.requests.clone(),
            script: self.script.clone(),
            is_unreachable,
        }))
    }
}

#[derive(Debug)]
struct Client {
    inner: Arc<dyn VnodeClient>,
    requests: Arc<Mutex<BTreeMap<&'static str, usize>>>,
    script: Arc<Mutex<Script>>,
    is_unreachable: bool,
}

macro_rules! forward {
    ($($method:ident($($arg:ident: [$($type:tt)*]),*) -> $output:ty;)*) => {
        impl VnodeClient for Client {
            fn try_lookup_table(&self, name: &str) -> TableLookup {
                match &self.script.lock().unconfirmed {
                    Some(tables) => TableLookup::Unconfirmed(tables.get(name).cloned()),
                    None => TableLookup::Unknown,
                }
            }

            $(fn $method<'a>(&'a self, $($arg: $($type)*),*) -> BoxFuture<'a, Result<$output>> {
                Box::pin(async move {
                    *self.requests.lock().entry(stringify!($method)).or_default() += 1;
                    tokio::task::yield_now().await;
                    let due = self.script.lock().interruption.take_if(|(method, _)| *method == stringify!($method));
                    if let Some((_, interruption)) = due {
                        interruption.await;
                    }
                    if self.is_unreachable {
                        return Err(Error::of(Code::Unreachable));
                    }
                    self.inner.$method($($arg),*).await
                })
            })*
        }
    };
}

forward! {
    begin_write(request: [Arc<WriteRequest>]) -> PendingWrite;
    sync(request: [vnode::SyncRequest]) -> bool;
    define(ddl: [TableDdl], origin: [Origin]) -> ();
    delete(request: [DeleteRequest]) -> DeleteOutcome;
    reserve_times(requests: [Vec<vnode::TimesRequest>]) -> Vec<i64>;
    lookup_tables(names: [&'a [&'a str]]) -> Vec<Option<Arc<TableInfo>>>;
    similar_table_name(name: [&'a str]) -> Option<String>;
    list_tables(first: [TableUid], limit: [usize]) -> Vec<Arc<TableInfo>>;
    list_normal_tables(first: [TableUid], limit: [usize]) -> Vec<Arc<TableInfo>>;
    select_children(request: [TableListRequest]) -> Vec<TableUid>;
    children_by_digest(request: [&'a model::tag_index::DigestRequest]) -> Vec<String>;
    matching_children(request: [&'a vnode::MatchRequest]) -> vnode::Matches;
    subscribe(request: [SubscribeRequest]) -> Box<dyn TopicReader>;
    row_reader(topic: [TopicId]) -> Box<dyn RowReader>;
    find_row(search: [vnode::subscribe::RowSearch]) -> vnode::subscribe::RowPosition;
    commit(commits: [Vec<CommitRequest>]) -> Vec<Result<()>>;
    offsets(group: [&'a str], topics: [&'a [TopicId]]) -> Vec<GroupOffsets>;
    commit_rows(commits: [Vec<vnode::RowCommit>]) -> Vec<Result<Version>>;
    row_offsets(group: [&'a str], topics: [&'a [TopicId]]) -> Vec<Result<Option<vnode::RowOffset>>>;
    since(time_ns: [i64]) -> vnode::subscribe::Since;
    progress(groups: [Vec<GroupPosition>]) -> Vec<GroupProgress>;
    intact_from(topic: [TopicId]) -> Version;
    drop_losses(names: [&'a [String]]) -> vnode::subscribe::DropLosses;
    confirm_drop(losses: [&'a vnode::subscribe::DropLosses]) -> bool;
    unread_holds() -> Vec<model::UnreadHold>;
    topic_sources(topics: [&'a [TopicId]]) -> Vec<TopicSource>;
    misfits(check: [&'a model::TypeCheck]) -> Vec<model::ColumnId>;
    has_topic_table(topic: [TopicId]) -> bool;
    locate() -> Location;
    schema_version(stable: [TableUid]) -> Option<model::SchemaVersion>;
    log_end() -> Version;
    read_changes(request: [vnode::changes::ChangesRequest]) -> vnode::changes::ChangeBatch;
    await_changes(from: [Version]) -> ();
    retention(request: [vnode::RetentionRequest]) -> vnode::Retention;
    await_relation(relation: [TableUid], from: [Version]) -> bool;
    relation_lag(relation: [TableUid], from: [Version]) -> u64;
    change_lag(from: [Version]) -> u64;
    fence(fence: [vnode::Fence]) -> ();
    data_files() -> Vec<store::FileMeta>;
    check() -> Vec<ReplicaDigest>;
    inspect_bucket(key: [store::BucketKey]) -> Vec<(model::DnodeId, Vec<vnode::InspectedFile>)>;
    discard_files(discard: [vnode::Discard]) -> ();
    status() -> VnodeStatus;
    migrate(direction: [vnode::Direction]) -> vnode::Migrated;
    maintain(task: [Maintenance]) -> ();
    compact(time: [TimeRange], progress: [&'a Arc<CompactionProgress>]) -> ();
}
