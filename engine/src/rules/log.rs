//! The log of a queue. Each message is a row, in the one of a fixed set of child tables that its originator hashes to.
//!
//! A table is in one vgroup, and a vgroup is a partition. So the messages of an originator keep their order.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use arrow::array::AsArray as _;
use model::DataType::{Int, Timestamp, Varbinary};
use model::rules::{MAIN, Originator, Queued, Uuid};
use model::{Code, Error, Result, Value};
use query::ast::ObjectName;
use tokio::time::Instant;

use crate::engine::Engine;
use crate::mqtt::{MqttStore, Stored, SystemRows};
use crate::system_stable::{CheckedStable, SystemStable};

/// The number of child tables. It is far above the number of partitions, so that they get equal shares.
const SLOTS: u16 = 1_024;
/// A closed queue's log must stay empty this long before it is dropped, because earlier writes may still arrive.
pub(super) const DRAIN_QUIET: Duration = Duration::from_secs(1);

/// The super table in the log `database`.
pub(crate) const fn stable(database: &str) -> SystemStable<&str> {
    SystemStable {
        database,
        name: "messages",
        columns: &[("ts", Timestamp), (Queued::COLUMN, Varbinary(Queued::BYTES_MAX))],
        tag: ("slot", Int),
    }
}

impl Engine {
    /// Stores messages in a queue, or in Main if that queue is gone, and waits until they are durable.
    pub(crate) async fn enqueue(self: &Arc<Self>, queue: &str, messages: Vec<Queued>) -> Result<()> {
        let store = MqttStore::of(self);
        let mut writes = Vec::with_capacity(messages.len());
        for queued in &messages {
            writes.push(self.start_enqueue(&store, queue, queued).await?);
        }
        for write in writes {
            write.finish(self).await?;
        }
        Ok(())
    }

    /// Queues the write of a message. No later message of its originator can overtake it.
    pub(crate) async fn start_enqueue(
        &self,
        store: &MqttStore,
        queue: &str,
        queued: &Queued,
    ) -> Result<LogWrite> {
        let started = Instant::now();
        let (queue, log) = match self.ensure_queue_log(queue).await {
            Err(error) if error.code() == Code::RuleNotExist => {
                self.rule_calls.warn_of_missing_queue(queue);
                self.ensure_queue_log(MAIN).await?
            }
            log => log?,
        };
        let rows = rows(log, queued.partition_key(), vec![queued.encode()?]);
        Ok(LogWrite { stored: store.queue_system_rows(rows).await?, queue: queue.id, started })
    }
}

/// The write of one message.
pub(crate) struct LogWrite {
    stored: Stored,
    queue: Uuid,
    started: Instant,
}

impl LogWrite {
    /// DROP QUEUE waits only [`DRAIN_QUIET`] for writes in flight. A slower one may have gone unseen, so it fails with a
    /// retryable error, and its retry goes to Main.
    pub(crate) async fn finish(self, engine: &Engine) -> Result<()> {
        let stored = self.stored.all().await;
        if self.started.elapsed() >= DRAIN_QUIET / 2 {
            let metadata = engine.metadata();
            let queue = metadata.rules().queues.iter().find(|queue| queue.id == self.queue);
            if queue.is_none_or(|queue| metadata.is_queue_closed(queue, || engine.now_ms())) {
                return Err(Error::with(Code::Conflict, "the queue was dropped during the write"));
            }
        }
        stored
    }
}

/// The rows for encoded messages that have one [`Queued::partition_key`].
pub(crate) fn rows(stable: CheckedStable, key: Uuid, messages: Vec<Vec<u8>>) -> SystemRows {
    let (slot, rows) = (slot(key), messages.into_iter().map(|bytes| vec![Value::Bytes(bytes)]).collect());
    SystemRows { stable, table: table_name(slot), tag: Value::Int(slot.into()), rows }
}

/// The latest time within `range_ns` of the originator's messages, or 0. It reads those that were stored no longer
/// before the start of the range than the range lasts.
pub(crate) async fn latest_time_ns(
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
