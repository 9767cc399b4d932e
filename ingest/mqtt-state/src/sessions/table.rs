//! The super table `_mqtt.sessions`, which has a child table for each session.
//!
//! A child has a row for each message, at strictly increasing times, and one row with the session's state. Reads scan the
//! local vnode directly, because planning SQL would cost more than they do.

use std::ops::RangeInclusive;
use std::sync::Arc;

use arrow::array::{Array as _, ArrayRef, AsArray as _, BinaryBuilder, Int64Array, TimestampNanosecondArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Field, Int64Type, Schema, TimestampNanosecondType};
use arrow::record_batch::RecordBatch;
use bytes::Bytes;
use engine::Engine;
use engine::service::{CheckedStable, SystemStable};
use futures::TryStreamExt as _;
use mnode::{MqttSessionId, MqttSessions};
use model::DataType::{BigInt, Blob, Timestamp, Varchar};
use model::mqtt::{DATABASE, SESSIONS_STABLE};
use model::{Code, DatabaseInfo, Error, Origin, Precision, Result, StableInfo, Value, VgroupId};
use proto::write::{TableName, TableRun, WriteBlock};
use query::memory::QueryMemory;
use query::source::{
    ScanColumn, ScanOrder, ScanRequest, TableFilter, TableListRequest, TimeRange, VnodeSource,
};
use routing::Location;
use routing::layout::vgroup_for;
use vnode::{DeleteRequest, DeleteTarget, DropTable, TableDdl, WriteRequest};

use super::format::{State, copy_bytes};
use super::ledger::Changes;
use super::queue::{Row, Scan};

/// The tag holds the start of a longer client id.
const CLIENT_ID_BYTES_MAX: u16 = 1_024;
pub(super) const SESSIONS: SystemStable = SystemStable {
    database: DATABASE,
    name: SESSIONS_STABLE,
    columns: &[("ts", Timestamp), ("sequence", BigInt), ("body", Blob)],
    tag: ("client_id", Varchar(CLIENT_ID_BYTES_MAX)),
};
/// The timestamp of a session's state: 2200-01-01, which KEEP does not reach.
pub(super) const STATE_TIME_NS: i64 = 7_258_118_400_000_000_000;
const PREFIX: &str = "session_";

pub(crate) fn table_name(id: MqttSessionId) -> String {
    format!("{PREFIX}{id}")
}

/// The inverse of [`table_name`].
pub(super) fn session_of(table: &str) -> Option<MqttSessionId> {
    let id = MqttSessionId(table.strip_prefix(PREFIX)?.parse().ok()?);
    (table_name(id) == table).then_some(id)
}

/// The vgroup whose leader owns a session.
pub(super) fn vgroup_of(layout: &DatabaseInfo, id: MqttSessionId) -> Result<VgroupId> {
    vgroup_for(layout, &table_name(id))
}

/// Fails if the super table does not exist.
pub(super) fn locate(engine: &Engine) -> Result<CheckedStable> {
    let dropped = || Error::with(Code::Conflict, format_args!("{DATABASE}.{SESSIONS_STABLE} was dropped"));
    SESSIONS.find(&engine.metadata())?.ok_or_else(dropped)
}

/// The write for `changes`, or `None` if there are none.
pub(super) fn write_of(
    stable: &StableInfo,
    catalog: &MqttSessions,
    changes: &Changes,
    now_ns: i64,
) -> Result<Option<WriteRequest>> {
    let (mut messages, mut states) = (Block::default(), Block::default());
    for (id, state) in &changes.states {
        let client_id = catalog.get(*id).map_or("", |session| &*session.key.client_id);
        let (client_id, _) = client_id.split_at(client_id.floor_char_boundary(CLIENT_ID_BYTES_MAX.into()));
        let table = Arc::new(TableName::new(table_name(*id), Some(vec![Value::Text(client_id.to_owned())])));
        if let Some(rows) = changes.messages.get(id) {
            rows.iter().for_each(|row| messages.push(row.time_ns, row.sequence, &row.body));
            messages.end_run(Arc::clone(&table))?;
        }
        states.push(STATE_TIME_NS, state.next, &state.encode()?);
        states.end_run(table)?;
    }
    // Two blocks, so that scans of either kind skip the other by its times.
    let blocks = [messages, states].into_iter().filter(|block| !block.runs.is_empty());
    let blocks = Vec::from_iter(blocks.map(|block| block.finish(stable)));
    let request = WriteRequest { blocks, as_of_ns: Some(now_ns), ..WriteRequest::default() };
    Ok((!request.blocks.is_empty()).then_some(request))
}

/// Rows of a timestamp, a BIGINT and a BLOB.
pub(super) struct Block {
    times_ns: Vec<i64>,
    sequences: Vec<i64>,
    bodies: BinaryBuilder,
    runs: Vec<TableRun>,
}

impl Default for Block {
    fn default() -> Self {
        let (times_ns, sequences, runs) = Default::default();
        Self { times_ns, sequences, bodies: BinaryBuilder::with_capacity(0, 0), runs }
    }
}

impl Block {
    pub fn push(&mut self, time_ns: i64, sequence: u64, body: &[u8]) {
        self.times_ns.push(time_ns);
        self.sequences.push(sequence.cast_signed());
        self.bodies.append_value(body);
    }

    pub fn end_run(&mut self, table: Arc<TableName>) -> Result<()> {
        let end = u32::try_from(self.times_ns.len()).map_err(Error::internal)?;
        self.runs.push(TableRun { table, end });
        Ok(())
    }

    pub fn finish(mut self, stable: &StableInfo) -> WriteBlock {
        let arrays: [ArrayRef; 3] = [
            Arc::new(TimestampNanosecondArray::from(self.times_ns)),
            Arc::new(Int64Array::from(self.sequences)),
            Arc::new(self.bodies.finish()),
        ];
        let columns = stable.schema.columns.iter().map(|column| column.id).zip(arrays).collect();
        WriteBlock { stable: Some(stable.uid), columns, runs: self.runs }
    }
}

/// The sessions that have a table in a vgroup.
pub(super) struct Stored {
    pub tables: Vec<MqttSessionId>,
    /// A table has none if somebody has deleted or overwritten that row.
    pub states: Vec<(MqttSessionId, State)>,
}

pub(super) async fn load(engine: &Engine, stable: &StableInfo, vgroup: VgroupId) -> Result<Stored> {
    let source = local_source(engine, vgroup).await?;
    let request =
        scan_request(stable, None, TimeRange { first: STATE_TIME_NS, last_inclusive: STATE_TIME_NS });
    let scan = async move {
        let mut stored = Stored { tables: Vec::new(), states: Vec::new() };
        for tables in source.tables(TableListRequest { stable: request.relation, filter: None })? {
            stored.tables.extend(tables?.iter().filter_map(|table| session_of(&table.name)));
        }
        let mut batches = source.scan(request)?;
        while let Some(batch) = batches.try_next().await.map_err(query::from_datafusion)? {
            let [_, _, bodies, names] = batch.columns() else { return Err(unexpected_columns()) };
            let names = cast(names, &DataType::Utf8).map_err(Error::internal)?;
            let (names, bodies) = (names.as_string_opt::<i32>(), bodies.as_binary_opt::<i32>());
            let (names, bodies) = names.zip(bodies).ok_or_else(unexpected_columns)?;
            let state = |(name, body): (Option<&str>, Option<&[u8]>)| {
                Some((session_of(name?)?, State::decode(body?)?))
            };
            stored.states.extend(names.iter().zip(bodies).filter_map(state));
        }
        Ok(stored)
    };
    engine.on_query_thread(scan).await
}

/// The rows of `scan` that exist, in order.
pub(super) async fn read(
    engine: &Engine,
    stable: &StableInfo,
    vgroup: VgroupId,
    id: MqttSessionId,
    scan: Scan,
) -> Result<Vec<Row>> {
    let source = local_source(engine, vgroup).await?;
    let time = TimeRange { first: *scan.times_ns.start(), last_inclusive: *scan.times_ns.end() };
    let limit = usize::try_from(scan.rows_max).ok();
    let request = ScanRequest { limit, ..scan_request(stable, Some(vec![table_name(id)]), time) };
    let read = async move {
        let (mut batches, mut rows, mut bytes) =
            (source.scan_by_trusted_clock(request)?, Vec::<Row>::new(), 0);
        while let Some(batch) = batches.try_next().await.map_err(query::from_datafusion)? {
            for (time_ns, sequence, body) in cells(&batch).ok_or_else(unexpected_columns)? {
                if scan.sequences.contains(&sequence)
                    && rows.last().is_none_or(|last| last.sequence < sequence)
                {
                    rows.push(Row { sequence, time_ns, body: Bytes::copy_from_slice(body) });
                    bytes += copy_bytes(body);
                    if bytes >= scan.bytes_max {
                        return Ok(rows);
                    }
                }
            }
        }
        Ok(rows)
    };
    engine.on_query_thread(read).await
}

/// Deletes the messages of a session that have these times.
pub(super) async fn delete(
    engine: &Engine,
    vgroup: VgroupId,
    id: MqttSessionId,
    times_ns: &RangeInclusive<i64>,
) -> Result<()> {
    let range = TimeRange { first: *times_ns.start(), last_inclusive: *times_ns.end() };
    let target = DeleteTarget::Table(table_name(id));
    let request =
        DeleteRequest { target, range, origin: Origin::Client, fence: None, ack: vnode::Ack::Durable };
    engine.router().route(vgroup)?.delete(request).await.map(drop)
}

pub(super) async fn drop_tables(engine: &Engine, vgroup: VgroupId, names: Vec<String>) -> Result<()> {
    let tables = Vec::from_iter(names.into_iter().map(|name| DropTable { name, if_exists: true }));
    engine.router().route(vgroup)?.define(TableDdl::Drop(tables), Origin::Client).await
}

/// The vnode, once it has every acknowledged write.
pub(super) async fn local_source(engine: &Engine, vgroup: VgroupId) -> Result<Arc<dyn VnodeSource>> {
    match engine.router().route(vgroup)?.locate().await? {
        Location::Local(source) => Ok(source),
        Location::Remote(leader) => Err(Error::not_leader(vgroup.0, Some(leader))),
    }
}

/// Reads all columns of some tables, or those and the name of all tables.
pub(super) fn scan_request(stable: &StableInfo, tables: Option<Vec<String>>, time: TimeRange) -> ScanRequest {
    let (mut columns, mut fields) = (Vec::new(), Vec::new());
    for column in &stable.schema.columns {
        columns.push(ScanColumn::Column(column.id));
        fields.push(Field::new(column.name.as_str(), column.data_type.arrow(Precision::Ns), true));
    }
    if tables.is_none() {
        columns.push(ScanColumn::Tbname);
        fields.push(Field::new_dictionary("tbname", DataType::Int32, DataType::Utf8, true));
    }
    let named = |names| TableFilter { names: Some(names), ..TableFilter::all() };
    ScanRequest {
        relation: stable.uid,
        child: None,
        columns,
        schema: Arc::new(Schema::new(fields)),
        time,
        table_filter: tables.map(named),
        row_filters: Vec::new(),
        order: ScanOrder::TableTime,
        limit: None,
        top: None,
        as_of: None,
        bounds: None,
        memory: QueryMemory::default(),
    }
}

/// The time, sequence and body of each row that has all three.
pub(super) fn cells(batch: &RecordBatch) -> Option<impl Iterator<Item = (i64, u64, &[u8])>> {
    let [times, sequences, bodies] = batch.columns() else { return None };
    let times = times.as_primitive_opt::<TimestampNanosecondType>()?;
    let (sequences, bodies) = (sequences.as_primitive_opt::<Int64Type>()?, bodies.as_binary_opt::<i32>()?);
    let complete = (0..batch.num_rows()).filter(move |row| sequences.is_valid(*row) && bodies.is_valid(*row));
    Some(complete.map(move |row| (times.value(row), sequences.value(row).cast_unsigned(), bodies.value(row))))
}

pub(super) fn unexpected_columns() -> Error {
    Error::internal("a scan of MQTT sessions returned other columns")
}
