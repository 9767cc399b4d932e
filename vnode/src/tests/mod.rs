//! The whole vnode over a temporary directory, on a clock that the test moves. A crash is a vnode that ends without
//! having been closed.

mod aggregates;
mod changes;
mod checkpoint_damage;
mod claims;
mod cluster;
mod compaction;
mod compression;
mod digest;
mod discard;
mod drop_losses;
mod expiry;
mod extension;
mod full_disk;
mod generated;
mod grants;
mod groups;
mod holds;
mod holds_model;
mod joining;
mod keys;
mod lag;
mod last;
mod layers;
mod local_work;
mod many_owners;
mod memory;
mod model_based;
mod numbered;
mod optimizer;
mod orders;
mod power_loss;
mod reading;
mod remote_readers;
mod repair;
mod replicated;
mod resends;
mod resent_changes;
mod restart;
mod retention;
mod retype;
mod row_numbers;
mod row_offsets;
mod scrub;
mod served_rows;
mod services;
mod since;
mod split;
mod streams;
mod table_keep;
mod tags;
mod tails;
mod tiering;
mod tiering_model;
mod together;
mod unread;
mod wire;

use std::path::Path;
use std::sync::Arc;

use arrow_array::cast::AsArray;
use arrow_array::types::Int32Type;
use arrow_array::{Array, ArrayRef, Int32Array, RecordBatch, StringArray, TimestampMillisecondArray};
use arrow_schema::{DataType as Arrow, Field, Schema, TimeUnit};
use futures::TryStreamExt;
use model::{
    ColumnId, ConsumerId, DataType, DatabaseId, DatabaseInfo, DatabaseOptions, Epoch, ManualClock, Origin,
    Result, StableInfo, TableSchema, TableUid, TopicId, Value, VgroupId,
};
use proto::write::{TableName, TableRun, WriteBlock};
use query::memory::QueryMemory;
use query::source::{ScanColumn, ScanOrder, ScanRequest, TimeRange, VnodeSource};
use wal::StdDisk;

use crate::record::{TopicDefinition, TopicKind, TopicMeta};
use crate::subscribe::{OffsetReset, Read, ReadOptions, SubscribeRequest, Subscription};
use crate::*;

pub(super) const START_NS: i64 = 1_700_000_000_000_000_000;
pub(super) const START_MS: i64 = START_NS / 1_000_000;
pub(super) const METER: TableUid = TableUid(7);
pub(super) const T: TopicId = TopicId(1);
pub(super) const ME: ConsumerId = ConsumerId(11);

/// Table, tick after the start, v.
pub(super) type Row = (String, i64, Option<i32>);

/// Its rows stay unsynced for longer than a test runs, so that a power loss can take them.
pub(super) fn database(vgroups: u32) -> DatabaseInfo {
    let wal = model::WalOptions { fsync_period_ms: 180_000, ..model::WalOptions::default() };
    DatabaseInfo {
        id: DatabaseId(1),
        name: "plant".into(),
        options: DatabaseOptions { wal, ..DatabaseOptions::default() },
        vgroups: (2..2 + vgroups).map(VgroupId).collect(),
        create_time_ns: START_NS,
        splits: model::Splits::default(),
    }
}

pub(super) fn clock() -> Arc<ManualClock> {
    Arc::new(ManualClock::at(START_NS))
}

pub(super) async fn try_open(
    dir: &Path,
    clock: &Arc<ManualClock>,
    database: DatabaseInfo,
) -> Result<Arc<Vnode>> {
    Vnode::open(options(dir, database), Arc::new(StdDisk), Arc::clone(clock) as _).await
}

/// Of a vnode that shares its memory with no other.
pub(super) fn options(dir: &Path, database: DatabaseInfo) -> VnodeOptions {
    let (database, dir) = (Arc::new(database), dir.to_path_buf());
    VnodeOptions {
        vgroup: VgroupId(2),
        database,
        dir,
        memory: Arc::default(),
        space: Arc::default(),
        replication: Default::default(),
        current_options: None,
        readers: None,
        cold: None,
    }
}

/// A vnode with a super table on a disk that the test can fill.
pub(crate) async fn on_a_small_disk(dir: &Path) -> (Arc<Vnode>, wal_sim::SimDisk) {
    let disk = wal_sim::SimDisk::new();
    let vnode = Vnode::open(options(dir, database(1)), Arc::new(disk.clone()), clock()).await.unwrap();
    with_meter(&vnode).await;
    (vnode, disk)
}

pub(super) async fn open(dir: &Path, clock: &Arc<ManualClock>) -> Arc<Vnode> {
    try_open(dir, clock, database(1)).await.unwrap()
}

/// Ends the vnode without flush or checkpoint: what a killed process leaves on disk. Waits until its tasks have let go of
/// the files, and demands that nothing else holds them, so that the directory can be opened again at once.
pub(super) async fn crash(vnode: Arc<Vnode>) {
    vnode.discard().await;
    let replica = Arc::downgrade(&vnode.replica);
    drop(vnode);
    assert_eq!(replica.strong_count(), 0, "drop readers before the crash: they hold the vnode's files");
}

impl Vnode {
    pub(super) async fn create_tables(&self, tables: Vec<CreateTable>) -> Result<Option<model::Version>> {
        self.define(TableDdl::Create(tables), Origin::Client).await
    }

    pub(super) async fn drop_tables(&self, tables: Vec<DropTable>) -> Result<Option<model::Version>> {
        self.define(TableDdl::Drop(tables), Origin::Client).await
    }

    pub(super) async fn alter_table(
        &self,
        name: &str,
        change: TableChange,
    ) -> Result<Option<model::Version>> {
        self.define(TableDdl::Alter { name: name.into(), change }, Origin::Client).await
    }
}

pub(super) fn meter() -> StableInfo {
    let columns = vec![
        ("ts".to_owned(), DataType::Timestamp),
        ("v".to_owned(), DataType::Int),
        ("note".to_owned(), DataType::Varchar(8)),
    ];
    let tags = vec![("zone".to_owned(), DataType::Int), ("name".to_owned(), DataType::NChar(8))];
    StableInfo {
        uid: METER,
        name: "meter".into(),
        schema: Arc::new(TableSchema::new(columns, tags)),
        create_time_ns: START_NS,
        comment: None,
    }
}

pub(super) fn tags(zone: i64) -> Vec<Value> {
    vec![Value::Int(zone), Value::Text(format!("z{zone}"))]
}

/// Rows (table, tick after the start, v) of one child after the other, made with tags where they do not exist.
pub(super) fn rows(rows: &[(&str, i64, i32)], zone: Option<i64>) -> WriteRequest {
    let mut runs: Vec<TableRun> = Vec::new();
    for (at, (table, ..)) in (1_u32..).zip(rows) {
        match runs.last_mut() {
            Some(run) if run.table.name == **table => run.end = at,
            _ => {
                let table = TableName::new(*table, zone.map(tags));
                runs.push(TableRun { table: Arc::new(table), end: at });
            }
        }
    }
    let ticks: Vec<i64> = rows.iter().map(|(_, tick, _)| START_MS + tick).collect();
    let values: Vec<i32> = rows.iter().map(|(.., v)| *v).collect();
    let notes: Vec<String> = rows.iter().map(|(.., v)| format!("n{v}")).collect();
    let columns: Vec<(ColumnId, ArrayRef)> = vec![
        (ColumnId(1), Arc::new(TimestampMillisecondArray::from(ticks))),
        (ColumnId(2), Arc::new(Int32Array::from(values))),
        (ColumnId(3), Arc::new(StringArray::from(notes))),
    ];
    let blocks = vec![WriteBlock { stable: Some(METER), columns, runs }];
    WriteRequest { blocks, ..WriteRequest::default() }
}

pub(super) const fn write_id(sequence: u64) -> WriteId {
    WriteId { producer: 77, sequence }
}

pub(super) const fn attempt(sequence: u64, number: u32) -> ChangeAttempt {
    ChangeAttempt { id: write_id(sequence), number }
}

/// Rows as a node proposes them whose clock is `skew_ms` ahead of the start.
pub(super) fn generated(table: &str, skew_ms: i64, values: &[i32]) -> WriteRequest {
    let proposed = Vec::from_iter((skew_ms..).zip(values).map(|(tick, v)| (table, tick, *v)));
    WriteRequest {
        generated: vec![0],
        as_of_ns: Some(START_NS + skew_ms * 1_000_000),
        ..rows(&proposed, Some(1))
    }
}

/// Sends a write as a cluster's write queue does.
pub(super) async fn send(vnode: &Vnode, sequence: u64, request: &WriteRequest) -> Result<WriteOutcome> {
    vnode.begin_write_in(vnode.serving_term()?, write_id(sequence), request).await?.finish().await
}

pub(super) async fn with_meter(vnode: &Vnode) {
    vnode.apply_stable(StableDdl::Create(meter()), Origin::Client).await.unwrap();
}

/// A scan of all rows of the super table: tbname, ts, v.
pub(super) fn request_all() -> ScanRequest {
    let name = Arrow::Dictionary(Box::new(Arrow::Int32), Box::new(Arrow::Utf8));
    let schema = Schema::new(vec![
        Field::new("tbname", name, true),
        Field::new("ts", Arrow::Timestamp(TimeUnit::Millisecond, None), true),
        Field::new("v", Arrow::Int32, true),
    ]);
    ScanRequest {
        memory: QueryMemory::default(),
        relation: METER,
        child: None,
        columns: vec![ScanColumn::Tbname, ScanColumn::Column(ColumnId(1)), ScanColumn::Column(ColumnId(2))],
        schema: Arc::new(schema),
        time: TimeRange::ALL,
        table_filter: None,
        row_filters: vec![],
        order: ScanOrder::TableTime,
        limit: None,
        top: None,
        as_of: None,
        bounds: None,
    }
}

/// Rows of the super table as (table, tick after the start, v), in order of table name and time.
pub(super) async fn scan(vnode: &Vnode) -> Vec<Row> {
    let batches: Vec<RecordBatch> = vnode.scan(request_all()).unwrap().try_collect().await.unwrap();
    let mut found = named_rows(&batches);
    found.sort();
    found
}

/// Rows of batches with the columns of [`request_all`].
pub(super) fn named_rows(batches: &[RecordBatch]) -> Vec<Row> {
    let mut found = Vec::new();
    for batch in batches {
        let names = arrow::compute::cast(batch.column(0), &Arrow::Utf8).unwrap();
        let ticks = crate::propose::ticks(batch.column(1)).unwrap();
        let values = batch.column(2).as_primitive::<Int32Type>();
        for (row, tick) in ticks.iter().enumerate() {
            let v = values.is_valid(row).then(|| values.value(row));
            found.push((names.as_string::<i32>().value(row).to_owned(), tick - START_MS, v));
        }
    }
    found
}

pub(super) fn row(table: &str, tick: i64, v: i32) -> Row {
    (table.into(), tick, Some(v))
}

pub(super) fn topic(kind: TopicKind, meta: TopicMeta) -> TopicDefinition {
    TopicDefinition { id: T, name: "t".into(), kind, meta, definition: String::new(), definition_version: 1 }
}

pub(super) async fn with_topic(vnode: &Vnode, kind: TopicKind, meta: TopicMeta) {
    vnode.apply_topic(TopicDdl::Create(topic(kind, meta))).await.unwrap();
    own(vnode, "g", ME, 1).await;
}

pub(super) async fn own(vnode: &Vnode, group: &str, consumer: ConsumerId, epoch: u64) {
    let change = OwnerChange { topic: T, group: group.into(), epoch: Epoch(epoch), owner: Some(consumer) };
    vnode.set_owner(change).await.unwrap();
}

pub(super) fn request(reset: OffsetReset) -> SubscribeRequest {
    SubscribeRequest {
        topic: T,
        group: "g".into(),
        consumer: ME,
        epoch: Epoch(1),
        position: None,
        snapshot: None,
        reset,
        options: ReadOptions::default(),
    }
}

pub(super) async fn subscribe(vnode: &Arc<Vnode>, reset: OffsetReset) -> Subscription {
    vnode.subscribe(request(reset)).await.unwrap()
}

/// Reads until there is nothing more; of each batch its JSON and its rows as (table, tick, v).
pub(super) fn drain(subscription: &mut Subscription) -> Vec<(String, Vec<Row>)> {
    let mut seen = Vec::new();
    while let Read::Batch(batch) = subscription.read(i64::MAX).unwrap() {
        let mut rows = Vec::new();
        for block in &batch.blocks {
            let columns = block.columns().unwrap();
            let ticks = crate::propose::ticks(&columns[0]).unwrap();
            let values = columns.get(1).and_then(|c| c.as_primitive_opt::<Int32Type>());
            let tables =
                block.tables.iter().flat_map(|(name, rows)| std::iter::repeat_n(name, rows as usize));
            for ((at, tick), table) in ticks.iter().enumerate().zip(tables.chain(std::iter::repeat(""))) {
                let v = values.filter(|values| values.is_valid(at)).map(|values| values.value(at));
                rows.push((table.to_owned(), tick - START_MS, v));
            }
        }
        seen.push((batch.json.clone(), rows));
    }
    seen
}

/// Returns once `reader` is waiting for a record. The task yields the error of the read that follows its wake-up.
pub(super) async fn park(mut reader: Subscription) -> tokio::task::JoinHandle<model::Code> {
    let (parked, is_parked) = tokio::sync::oneshot::channel();
    let task = tokio::spawn(async move {
        let mut ready = Box::pin(reader.ready());
        parked.send(futures::poll!(&mut ready).is_pending()).unwrap();
        ready.await;
        reader.read(i64::MAX).unwrap_err().code()
    });
    assert!(is_parked.await.unwrap(), "the reader did not have to wait");
    task
}
