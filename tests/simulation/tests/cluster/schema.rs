//! The simulated database. A number is stored either as a row of the super table `meter`, or as a super table of its
//! own. An even number and the next one share a *slot*, which one DELETE or DROP STABLE empties.

use std::collections::BTreeSet;
use std::sync::Arc;

use arrow_array::cast::AsArray;
use arrow_array::types::Int64Type;
use arrow_array::{ArrayRef, Int64Array, RecordBatch, TimestampMillisecondArray};
use arrow_schema::{Field, Schema};
use futures::TryStreamExt as _;
use mnode::{ColumnSpec, DatabaseSpec, Metadata, StableSpec, TopicKind, TopicMeta, TopicSpec};
use model::{ColumnId, DataType, DatabaseOptions, Origin, Result, TableUid, Value};
use proto::write::{TableName, TableRun, WriteBlock};
use query::memory::QueryMemory;
use query::source::{ScanColumn, ScanOrder, ScanRequest, TimeRange, VnodeSource};
use vnode::{DeleteRequest, DeleteTarget, WriteRequest};

pub const DATABASE: &str = "d";
pub const METER: &str = "meter";
pub const TOPIC: &str = "all";
pub const MINUTE_MS: i64 = 60_000;
pub const DAY_MS: i64 = 1_440 * MINUTE_MS;
/// A boundary between two data files.
pub const MIDNIGHT_MS: i64 = 20_000 * DAY_MS;
/// The true time at which a run starts.
pub const START_MS: i64 = MIDNIGHT_MS + 40_000;
/// A KEEP under which no row expires, unless a clock is a year ahead.
pub const LONG_KEEP_MINUTES: u64 = 300 * 1_440;

pub type Numbers = BTreeSet<i64>;

/// How a number is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Row,
    Stable,
}

/// How long the WAL is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wal {
    /// Until the next flush, so that lagging replicas need snapshots.
    UntilFlushed,
    /// Longer than a run, so that lagging replicas keep their files and consumers miss nothing.
    Retained,
}

pub fn database(wal: Wal) -> DatabaseSpec {
    let mut options = DatabaseOptions {
        vgroups: 2,
        replica: 3,
        duration_minutes: 1_440,
        keep_minutes: [LONG_KEEP_MINUTES; 3],
        ..DatabaseOptions::default()
    };
    options.wal.segment_size_kib = 8;
    options.wal.retention_period_s = if wal == Wal::Retained { 86_400 } else { 0 };
    DatabaseSpec { name: DATABASE.into(), if_not_exists: false, options }
}

pub fn stable(name: String, comment: Option<String>) -> StableSpec {
    let columns = vec![ColumnSpec::new("ts", DataType::Timestamp), ColumnSpec::new("v", DataType::BigInt)];
    let tags = vec![ColumnSpec::new("zone", DataType::Int)];
    StableSpec { database: DATABASE.into(), name, if_not_exists: false, columns, tags, comment }
}

pub fn topic() -> TopicSpec {
    TopicSpec {
        name: TOPIC.into(),
        if_not_exists: false,
        database: DATABASE.into(),
        kind: TopicKind::Database,
        meta: TopicMeta::Without,
        sql: String::new(),
        schema_json: None,
        definition: String::new(),
    }
}

/// The child table of a row. Many writes create their table.
pub fn table_of(number: i64) -> String {
    format!("t{}", number / 4)
}

/// The super table that stands for a number. Its comment is the number.
pub fn stable_of(number: i64) -> String {
    format!("s{}", number / 2)
}

/// The timestamp of a row that is not meant to expire.
pub const fn recent_ms(number: i64) -> i64 {
    MIDNIGHT_MS + number
}

pub fn row(meter: TableUid, number: i64, time_ms: i64) -> WriteRequest {
    let columns: Vec<(ColumnId, ArrayRef)> = vec![
        (ColumnId(1), Arc::new(TimestampMillisecondArray::from(vec![time_ms]))),
        (ColumnId(2), Arc::new(Int64Array::from(vec![number]))),
    ];
    let table = Arc::new(TableName::new(table_of(number), Some(vec![Value::Int(1)])));
    let block = WriteBlock { stable: Some(meter), columns, runs: vec![TableRun { table, end: 1 }] };
    WriteRequest { blocks: vec![block], ..WriteRequest::default() }
}

/// Deletes the recent rows in the slot of the even `number`.
pub fn delete_slot(meter: TableUid, number: i64) -> DeleteRequest {
    let range = TimeRange { first: recent_ms(number), last_inclusive: recent_ms(number + 1) };
    DeleteRequest {
        target: DeleteTarget::Stable(meter),
        range,
        origin: Origin::Client,
        fence: None,
        ack: vnode::Ack::Durable,
    }
}

/// The rows of one replica.
pub async fn scan(source: &dyn VnodeSource, meter: TableUid) -> Result<Numbers> {
    let request = ScanRequest {
        memory: QueryMemory::default(),
        relation: meter,
        child: None,
        columns: vec![ScanColumn::Column(ColumnId(2))],
        schema: Arc::new(Schema::new(vec![Field::new("v", arrow_schema::DataType::Int64, true)])),
        time: TimeRange::ALL,
        table_filter: None,
        row_filters: vec![],
        order: ScanOrder::TableTime,
        limit: None,
        top: None,
        as_of: None,
        bounds: None,
    };
    let batches: Vec<RecordBatch> =
        source.scan(request)?.try_collect().await.map_err(query::from_datafusion)?;
    Ok(batches
        .iter()
        .flat_map(|batch| batch.column(0).as_primitive::<Int64Type>().values().to_vec())
        .collect())
}

/// The numbers that are stored as super tables.
pub fn stables(metadata: &Metadata) -> Numbers {
    let stables = metadata.catalog().databases().flat_map(|database| database.stables.values());
    stables.filter_map(|stable| stable.comment.as_ref()?.parse().ok()).collect()
}
