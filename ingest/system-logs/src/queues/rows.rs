//! The log of a queue. Each message is a row, in the one of a fixed set of child tables that its originator hashes to.
//!
//! A table is in one vgroup, and a vgroup is a partition. So the messages of an originator keep their order.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use arrow::array::AsArray as _;
use engine::Engine;
use engine::service::{CheckedStable, SystemRows, SystemStable};
use model::DataType::{Blob, Int, Timestamp, Varbinary};
use model::rules::{Originator, Queued, Uuid};
use model::{Result, Value};
use query::ast::ObjectName;

/// The number of child tables. It is far above the number of partitions, so that they get equal shares.
const SLOTS: u16 = 1_024;

/// The super table in the log `database`, with the least room that it may have.
pub(super) const fn stable(database: &str) -> SystemStable<&str> {
    SystemStable {
        database,
        name: "messages",
        columns: &[("ts", Timestamp), (Queued::COLUMN, Varbinary(Queued::BYTES_MAX))],
        tag: ("slot", Int),
    }
}

/// The same as it is created. A retried dead letter can be larger than other messages.
pub(crate) const fn new_stable(database: &str) -> SystemStable<&str> {
    SystemStable { columns: &[("ts", Timestamp), (Queued::COLUMN, Blob)], ..stable(database) }
}

/// The rows for encoded messages that have one [`Queued::partition_key`].
pub fn queue_rows(stable: CheckedStable, key: Uuid, messages: Vec<Vec<u8>>) -> SystemRows {
    let (slot, rows) = (slot(key), messages.into_iter().map(|bytes| vec![Value::Bytes(bytes)]).collect());
    SystemRows { stable, table: table_name(slot), tag: Value::Int(slot.into()), rows }
}

/// The latest time within `range_ns` of the originator's messages, or 0. It reads those that were stored no longer
/// before the start of the range than the range lasts.
pub async fn latest_queued_time_ns(
    engine: &Engine,
    log: &CheckedStable,
    originator: &Originator,
    range_ns: RangeInclusive<i64>,
) -> Result<i64> {
    let (start_ns, name) = (*range_ns.start(), table_name(slot(originator.id())));
    let table = engine.lookup_tables(&[(log.database.id, &name)]).await?.pop().flatten();
    if table.is_none_or(|table| table.create_time_ns >= start_ns) {
        return Ok(0);
    }
    let since = Value::Int(start_ns.saturating_sub(range_ns.end().saturating_sub(start_ns)));
    let (sql, table) = ("SELECT v FROM t WHERE _rowts >= ?", ObjectName::new(Some(&log.database.name), name));
    let mut batches = engine.select_column(sql, table, Queued::COLUMN, vec![since]).await?;
    let mut latest = 0;
    while let Some(batch) = batches.next().await.transpose()? {
        let column = batch.columns().first().and_then(|column| column.as_binary_opt::<i32>());
        let messages =
            column.into_iter().flatten().flatten().flat_map(Queued::decode).map(|queued| queued.message);
        let own = messages.filter(|message| *message.originator == *originator);
        latest = own.map(|message| message.ts_ns).filter(|ns| range_ns.contains(ns)).fold(latest, i64::max);
    }
    Ok(latest)
}

/// Passes the messages of the tables that hold those of the partition `keys` to `read`, in the order of each table.
/// It leaves out those that were stored before `since_ns`.
pub async fn read_queued(
    engine: &Engine,
    log: &CheckedStable,
    keys: &[Uuid],
    since_ns: i64,
    read: &mut (dyn FnMut(Queued) + Send),
) -> Result<()> {
    let slots = BTreeSet::from_iter(keys.iter().copied().map(slot));
    for slot in slots {
        let table = ObjectName::new(Some(&log.database.name), &log.stable.name);
        let sql = "SELECT v FROM t WHERE `slot` = ? AND _rowts >= ? ORDER BY _rowts";
        let mut batches = engine
            .select_column(sql, table, Queued::COLUMN, vec![Value::Int(slot.into()), Value::Int(since_ns)])
            .await?;
        while let Some(batch) = batches.next().await.transpose()? {
            let column = batch.columns().first().and_then(|column| column.as_binary_opt::<i32>());
            column.into_iter().flatten().flatten().flat_map(Queued::decode).for_each(&mut *read);
        }
    }
    Ok(())
}

fn slot(id: Uuid) -> u16 {
    let (pairs, _) = id.0.as_chunks::<2>();
    pairs.iter().fold(0, |hash, pair| hash ^ u16::from_be_bytes(*pair)) % SLOTS
}

fn table_name(slot: u16) -> String {
    format!("slot_{slot}")
}

#[cfg(test)]
mod tests {
    use model::rules::EntityType;
    use model::vgroup_slot;

    use super::*;

    #[test]
    fn devices_spread_over_the_partitions() {
        let mut counts = [0; 10];
        for number in 0..10_000 {
            let (database, name, stable) = ("d".into(), format!("meter_{number}"), "s".into());
            let slot = slot(Originator { entity: EntityType::Device, database, name, stable }.id());
            counts[vgroup_slot(&table_name(slot), counts.len()).unwrap()] += 1;
        }
        assert!(counts.iter().all(|count| (700..1_300).contains(count)), "{counts:?}");
    }
}
