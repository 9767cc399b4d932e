//! The super table `_mqtt.payloads`, which has a child table for each message that copies refer to.
//!
//! A child has a row with the message, and one that lists its copies. The owner of those copies picks a name that belongs to
//! its own vgroup, and writes all of them as one record. So no copy lacks its payload after a crash or in a backup, and no
//! payload gains a copy later. Only a split can move a payload away from its copies.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use engine::Engine;
use engine::service::{CheckedStable, SystemStable};
use futures::TryStreamExt as _;
use model::DataType::{BigInt, Blob, Timestamp};
use model::mqtt::DATABASE;
use model::{Code, DatabaseInfo, Error, Result, StableInfo, Value, VgroupId};
use proto::write::{TableName, WriteBlock};
use query::source::{TableListRequest, TimeRange};
use rand::RngExt as _;

use super::format::{PayloadCopies, PayloadId};
use super::ledger::Payload;
use super::protocol::Publication;
use super::table::{Block, STATE_TIME_NS, cells, local_source, scan_request, unexpected_columns};

pub(super) const PAYLOADS: SystemStable = SystemStable {
    database: DATABASE,
    name: "payloads",
    columns: &[("ts", Timestamp), ("bytes", BigInt), ("body", Blob)],
    tag: ("id", BigInt),
};
const PREFIX: &str = "payload_";
/// The copies of a batch have fewer bytes, unless its sender has counted on shared payloads.
const UNSHARED_BYTES_MAX: usize = 32 << 20;
/// The random names that are tried for each hash slot of the database.
const NAMES_PER_SLOT: usize = 64;

pub(super) fn table_name(PayloadId(id): PayloadId) -> String {
    format!("{PREFIX}{id}")
}

/// The super table, if payloads can be shared now.
pub(super) fn find(engine: &Engine) -> Option<CheckedStable> {
    PAYLOADS.find(&engine.metadata()).ok().flatten()
}

/// Creates the super table if it is missing. Returns whether payloads can be shared.
pub(super) async fn ensure(engine: &Engine) -> bool {
    let is_missing = || matches!(PAYLOADS.find(&engine.metadata()), Ok(None));
    if is_missing() {
        let _ddl_lock = engine.lock_ddl(DATABASE).await;
        if is_missing()
            && let Err(error) = engine.run_as_system(&PAYLOADS.create_statement()).await
        {
            tracing::warn!(%error, "cannot create _mqtt.payloads, storing a message for each session");
        }
    }
    find(engine).is_some()
}

/// New ids in `vgroup` for the publications that get a shared payload, by their index.
pub(super) fn assign_ids(
    engine: &Engine,
    vgroup: VgroupId,
    publications: &[Publication],
) -> Result<BTreeMap<usize, PayloadId>> {
    let mut shared = publications.iter().enumerate().filter(|(_, it)| it.is_worth_sharing()).peekable();
    if shared.peek().is_none() {
        return Ok(BTreeMap::new());
    }
    let Some(CheckedStable { database, .. }) = find(engine) else {
        let bytes: usize = shared.map(|(_, it)| it.message.0.len().saturating_mul(it.copies.len())).sum();
        return if bytes <= UNSHARED_BYTES_MAX { Ok(BTreeMap::new()) } else { Err(dropped()) };
    };
    shared.map(|(index, _)| new_id(&database, vgroup).map(|id| (index, id))).collect()
}

fn new_id(layout: &DatabaseInfo, vgroup: VgroupId) -> Result<PayloadId> {
    let mut ids = (0..NAMES_PER_SLOT * layout.slots().len()).map(|_| PayloadId(rand::rng().random()));
    ids.find(|id| layout.vgroup_of(&table_name(*id)) == Some(vgroup))
        .ok_or_else(|| Error::with(Code::VgroupSplit, format_args!("vgroup={vgroup}")))
}

/// The blocks that write `payloads`. Their times keep the lists of copies out of the files of messages.
pub(super) fn blocks_of(engine: &Engine, payloads: &[Payload]) -> Result<[WriteBlock; 2]> {
    let CheckedStable { stable, .. } = find(engine).ok_or_else(dropped)?;
    let (mut messages, mut lists) = (Block::default(), Block::default());
    for Payload { message, time_ns, listed } in payloads {
        let tags = vec![Value::Int(listed.payload.0.cast_signed())];
        let table = Arc::new(TableName::new(table_name(listed.payload), Some(tags)));
        messages.push(*time_ns, message.len() as u64, message);
        messages.end_run(Arc::clone(&table))?;
        lists.push(STATE_TIME_NS, message.len() as u64, &listed.encode()?);
        lists.end_run(table)?;
    }
    Ok([messages.finish(&stable), lists.finish(&stable)])
}

/// The message of a payload, unless KEEP or a user has removed it.
pub(super) async fn read(engine: &Engine, vgroup: VgroupId, id: PayloadId) -> Result<Option<Bytes>> {
    // An old catalog may lack the super table.
    engine.cache().admit().await?;
    let Some(CheckedStable { stable, .. }) = PAYLOADS.find(&engine.metadata())? else { return Ok(None) };
    let time = TimeRange { first: 0, last_inclusive: STATE_TIME_NS - 1 };
    let mut rows = scan(engine, &stable, vgroup, vec![table_name(id)], time).await?;
    Ok(rows.pop().map(|(_, message)| message))
}

/// The names of the payloads' tables in a vgroup.
pub(super) async fn list(engine: &Engine, stable: &StableInfo, vgroup: VgroupId) -> Result<Vec<String>> {
    let (source, stable) = (local_source(engine, vgroup).await?, stable.uid);
    let list = async move {
        let mut names = Vec::new();
        for tables in source.tables(TableListRequest { stable, filter: None })? {
            names.extend(tables?.iter().map(|table| table.name.to_string()));
        }
        Ok(names)
    };
    engine.on_query_thread(list).await
}

/// The size and the copies of the payloads in these tables. Omits a table whose list somebody has deleted.
pub(super) async fn read_copies(
    engine: &Engine,
    stable: &StableInfo,
    vgroup: VgroupId,
    tables: &[String],
) -> Result<Vec<(u64, PayloadCopies)>> {
    let time = TimeRange { first: STATE_TIME_NS, last_inclusive: STATE_TIME_NS };
    let rows = scan(engine, stable, vgroup, tables.to_vec(), time).await?;
    Ok(Vec::from_iter(rows.iter().filter_map(|(bytes, body)| Some((*bytes, PayloadCopies::decode(body)?)))))
}

/// The columns `bytes` and `body`.
async fn scan(
    engine: &Engine,
    stable: &StableInfo,
    vgroup: VgroupId,
    tables: Vec<String>,
    time: TimeRange,
) -> Result<Vec<(u64, Bytes)>> {
    let source = local_source(engine, vgroup).await?;
    let request = scan_request(stable, Some(tables), time);
    let read = async move {
        let (mut batches, mut rows) = (source.scan_by_trusted_clock(request)?, Vec::new());
        while let Some(batch) = batches.try_next().await.map_err(query::from_datafusion)? {
            for (_, bytes, body) in cells(&batch).ok_or_else(unexpected_columns)? {
                rows.push((bytes, Bytes::copy_from_slice(body)));
            }
        }
        Ok(rows)
    };
    engine.on_query_thread(read).await
}

fn dropped() -> Error {
    Error::with(Code::Conflict, format_args!("{DATABASE}.{} was dropped", PAYLOADS.name))
}
