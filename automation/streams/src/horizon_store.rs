//! Stores the horizons of each target in a child of `_executor.stream_horizons`, which outlives the target's streams.
//!
//! Each save writes all of them as a new *generation* of chunks, and then deletes the older ones. The last complete
//! generation counts.

use std::collections::BTreeMap;
use std::sync::Arc;

use arrow::array::{ArrayRef, BinaryArray, Int64Array, StringArray};
use engine::Engine;
use engine::service::{SystemStable, changed_meanwhile};
use mnode::Metadata;
use model::DataType::{BigInt, Timestamp, Varbinary};
use model::horizon::StoredHorizons;
use model::invariant::Invariant as _;
use model::stream::Stream;
use model::{EXECUTOR_DATABASE, Result, TableUid, Value, Zone};
use query::ast::ObjectName;
use query::binding::Binding;
use stored_types::pb::horizons as pb;
use system_logs::{CellBatch, Cells};

use crate::vgroups::{fence_database, fence_of};

const CHUNK_BYTES: u16 = 60_000;
const CHUNKS_PER_WRITE: usize = 32;
/// A row's timestamp is a key. It is 150 years after the epoch or later, so that KEEP never removes the row.
const FIRST_KEY: i64 = 150 * 365 * 86_400 * 1_000_000_000;
/// The keys of one generation.
const CHUNKS_MAX: i64 = 1 << 20;

/// The tag is the uid of the target. `chunks` is the number of rows in the generation.
const STABLE: SystemStable = SystemStable {
    database: EXECUTOR_DATABASE,
    name: "stream_horizons",
    columns: &[("row_key", Timestamp), ("chunks", BigInt), ("chunk", Varbinary(CHUNK_BYTES))],
    tag: ("part", BigInt),
};

/// The horizons of a target. They are empty until a stream has saved some.
pub(crate) async fn load(engine: &Engine, target: TableUid) -> Result<StoredHorizons> {
    let mut generations: BTreeMap<i64, (i64, Vec<u8>)> = BTreeMap::new();
    let mut complete = None;
    let sql = "SELECT row_key, chunks, chunk FROM t WHERE part = ? ORDER BY row_key";
    read(engine, sql, vec![tag(target)], &mut |mut cells| {
        let generation = (cells.integer()? - FIRST_KEY) / CHUNKS_MAX;
        let (chunks, (count, bytes)) = (cells.integer()?, generations.entry(generation).or_default());
        bytes.extend_from_slice(cells.bytes()?);
        *count += 1;
        complete = (*count == chunks).then_some(generation).or(complete);
        Some(())
    })
    .await?;
    let bytes = complete.and_then(|generation| generations.remove(&generation));
    bytes.map_or_else(
        || Ok(StoredHorizons::default()),
        |(_, bytes)| stored_types::v2::decode::<pb::StoredHorizons, _>(&bytes),
    )
}

/// The uid of the super table, which differs once that has been dropped.
pub(crate) fn uid(metadata: &Metadata) -> Option<TableUid> {
    STABLE.find(metadata).ok().flatten().map(|found| found.stable.uid)
}

/// They are durable when it returns.
pub(crate) async fn save(engine: &Engine, stream: &Stream, horizons: &StoredHorizons) -> Result<()> {
    create(engine).await?;
    fence_database(engine, stream, EXECUTOR_DATABASE).await?;
    let (target, mut first) = (stream.target_uid, FIRST_KEY);
    read(engine, "SELECT row_key FROM t WHERE part = ?", vec![tag(target)], &mut |mut cells| {
        first = first.max(FIRST_KEY + ((cells.integer()? - FIRST_KEY) / CHUNKS_MAX + 1) * CHUNKS_MAX);
        Some(())
    })
    .await?;
    let bytes = stored_types::v2::encode::<pb::StoredHorizons, _>(horizons);
    let chunks = Vec::from_iter((first..).zip(bytes.chunks(CHUNK_BYTES.into())));
    let count = i64::try_from(chunks.len()).ok().filter(|count| *count <= CHUNKS_MAX);
    let count = count.invariant("the horizons of a stream fit one generation")?;
    let (session, cx) = (engine.fenced_system_session(fence_of(stream)), engine.context(None, Zone::UTC));
    for part in chunks.chunks(CHUNKS_PER_WRITE) {
        let arrays: Vec<ArrayRef> = vec![
            Arc::new(StringArray::from(vec![child(target); part.len()])),
            Arc::new(Int64Array::from(vec![target.0.cast_signed(); part.len()])),
            Arc::new(Int64Array::from_iter_values(part.iter().map(|(key, _)| *key))),
            Arc::new(Int64Array::from(vec![count; part.len()])),
            Arc::new(BinaryArray::from_iter_values(part.iter().map(|(_, chunk)| chunk))),
        ];
        let names = ["tbname", "part", "row_key", "chunks", "chunk"].map(str::to_owned).to_vec();
        engine.insert_arrays(&session, &cx, table(), Some(names), Binding::new(arrays)?).await?;
    }
    fence_database(engine, stream, EXECUTOR_DATABASE).await?;
    if first > FIRST_KEY {
        let delete = format!("DELETE FROM {EXECUTOR_DATABASE}.{} WHERE row_key < {first}", child(target));
        engine.execute(&session, &cx, &delete).await?;
    }
    Ok(())
}

/// Drops the horizons of the targets that have been dropped.
pub(crate) async fn remove_unused(engine: &Engine) -> Result<()> {
    let mut targets = Vec::new();
    read(engine, "SELECT TAGS part FROM t", Vec::new(), &mut |mut cells| {
        targets.push(TableUid(cells.integer()?.cast_unsigned()));
        Some(())
    })
    .await?;
    let catalog = engine.cache().catalog();
    targets.retain(|target| catalog.databases().all(|database| database.stable_by_uid(*target).is_none()));
    for target in targets {
        engine.run_as_system(&format!("DROP TABLE IF EXISTS {EXECUTOR_DATABASE}.{}", child(target))).await?;
    }
    Ok(())
}

async fn create(engine: &Engine) -> Result<()> {
    for sql in [engine.executor_database_statement(), STABLE.create_statement()] {
        if STABLE.find(&engine.metadata())?.is_none() {
            engine.run_as_system(&sql).await?;
        }
    }
    STABLE.find(&engine.metadata())?.map(drop).ok_or_else(|| changed_meanwhile(EXECUTOR_DATABASE))
}

/// Passes each row of a query to `note`, which returns `None` if a value is missing.
async fn read(
    engine: &Engine,
    sql: &str,
    values: Vec<Value>,
    note: &mut (dyn FnMut(Cells<'_>) -> Option<()> + Send),
) -> Result<()> {
    // A table that is not the server's has no horizons. Saving reports it.
    if uid(&engine.metadata()).is_none() {
        return Ok(());
    }
    let mut rows = engine.select_as_system(sql, table(), values).await?;
    while let Some(batch) = rows.next().await.transpose()? {
        CellBatch::new(&batch)?
            .rows()
            .try_for_each(&mut *note)
            .invariant("a row of stored horizons has no NULL")?;
    }
    Ok(())
}

fn table() -> ObjectName {
    ObjectName::new(Some(EXECUTOR_DATABASE), STABLE.name)
}

fn child(target: TableUid) -> String {
    format!("{}_{:x}", STABLE.name, target.0)
}

const fn tag(target: TableUid) -> Value {
    Value::Int(target.0.cast_signed())
}

#[cfg(test)]
mod frozen_tests {
    /// The previous release refuses the table with any other column.
    #[test]
    fn the_table_of_horizons_is_frozen() {
        format_testing::frozen::assert_lines("stream-tables", [super::STABLE.create_statement()]);
    }
}
