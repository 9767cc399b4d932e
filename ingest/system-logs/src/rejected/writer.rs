//! Gives each queued value a slot, and writes it there.

use std::collections::BTreeMap;
use std::iter::repeat_n;
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray as _, Int32Array, Int64Array, StringArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Int64Type};
use arrow::record_batch::RecordBatch;
use engine::service::{CheckedStable, changed_meanwhile};
use futures::future::BoxFuture;
use model::{Clock as _, Error, REJECTED_DATABASE, Result, TableUid, Value, Zone};
use query::ast::{ObjectName, REJECTED_TEXT_COLUMNS};
use query::binding::Binding;

use super::entry::{Entry, SENDER_COLUMNS, STABLE, groups};
use super::fair_queue::FairQueue;
use super::{RejectedLog, count_dropped};

/// The most rows of one node and day.
const SLOTS: i64 = 10_000;
const DAY_NS: i64 = 86_400_000_000_000;
/// The small buffer and WAL limit what a flood leaves in memory and on disk until its rows are merged.
const DATABASE_OPTIONS: &str =
    "VGROUPS 1 PRECISION 'ns' DURATION 1d KEEP 7d BUFFER 8 WAL_SEGMENT_SIZE 4096 WAL_RETENTION_SIZE 8192";

/// What is kept between writes. A write may be cancelled at any point.
#[derive(Debug, Default)]
pub(super) struct Writer {
    day: Option<Day>,
    /// By slot. Writing them twice does no harm.
    unwritten: BTreeMap<i64, Entry>,
}

/// Which senders hold the slots of this node for one day.
#[derive(Debug)]
struct Day {
    stable: TableUid,
    start_ns: i64,
    slots: FairQueue<i64>,
    next_unused: i64,
}

impl Day {
    /// An unused slot, or else that of the busiest sender's oldest value.
    fn take_slot(&mut self) -> i64 {
        if self.next_unused - self.start_ns < SLOTS {
            self.next_unused += 1;
            return self.next_unused - 1;
        }
        count_dropped("log_full", 1);
        self.slots.evict().unwrap_or(self.start_ns)
    }
}

impl RejectedLog {
    /// Returns the number of rows. After an error that may pass, the values are kept for the next call.
    #[inline(never)]
    pub(super) fn write_queue(&self) -> BoxFuture<'_, Result<usize>> {
        Box::pin(async move {
            let mut writer = self.writer.lock().await;
            let written = self.write_with(&mut writer).await;
            if written.as_ref().is_err_and(|error| !error.may_retry()) {
                let queued = std::mem::take(&mut *self.queue.lock()).len();
                count_dropped("write_failed", std::mem::take(&mut *writer).unwritten.len() + queued);
            }
            written
        })
    }

    async fn write_with(&self, writer: &mut Writer) -> Result<usize> {
        if writer.unwritten.is_empty() && self.queue.lock().len() == 0 {
            return Ok(0);
        }
        let stable = self.ensure_stable().await?.stable.uid;
        let left_over = self.insert(&mut writer.unwritten).await?;
        let now_ns = self.engine.clock().now_ns();
        let start_ns = now_ns - now_ns.rem_euclid(DAY_NS);
        let day = match writer.day.take().filter(|day| (day.stable, day.start_ns) == (stable, start_ns)) {
            Some(day) => day,
            None => self.read_day(stable, start_ns).await?,
        };
        let (day, queue) = (writer.day.insert(day), std::mem::take(&mut *self.queue.lock()));
        for entry in queue.into_items() {
            let slot = day.take_slot();
            day.slots.push(entry.groups(&self.hasher), slot);
            writer.unwritten.insert(slot, entry);
        }
        Ok(left_over + self.insert(&mut writer.unwritten).await?)
    }

    async fn ensure_stable(&self) -> Result<CheckedStable> {
        let engine = &self.engine;
        if let Some(stable) = STABLE.find(&engine.metadata())? {
            return Ok(stable);
        }
        let replica = engine.system_replicas();
        let sql =
            format!("CREATE DATABASE IF NOT EXISTS {REJECTED_DATABASE} {DATABASE_OPTIONS} REPLICA {replica}");
        engine.run_as_system(&sql).await?;
        // This fails if a user has taken the name first.
        if STABLE.find(&engine.metadata())?.is_none() {
            engine.run_as_system(&STABLE.create_statement()).await?;
        }
        STABLE.find(&engine.metadata())?.ok_or_else(|| changed_meanwhile(REJECTED_DATABASE))
    }

    /// The slots that this node has filled before it was restarted.
    async fn read_day(&self, stable: TableUid, start_ns: i64) -> Result<Day> {
        let sql = format!(
            "SELECT `slot`, `{}` FROM t WHERE `dnode` = ? AND `slot` >= ? AND `slot` < ? ORDER BY `ts`",
            SENDER_COLUMNS.join("`, `")
        );
        let values = [self.engine.cluster().id().0.into(), start_ns, start_ns.saturating_add(SLOTS)];
        let table = ObjectName::new(Some(REJECTED_DATABASE), STABLE.name);
        let mut batches = self.engine.select_as_system(&sql, table, values.map(Value::Int).into()).await?;
        let mut day = Day { stable, start_ns, slots: FairQueue::default(), next_unused: start_ns };
        while let Some(batch) = batches.next().await.transpose()? {
            self.add_slots(&mut day, &batch)?;
        }
        Ok(day)
    }

    fn add_slots(&self, day: &mut Day, batch: &RecordBatch) -> Result<()> {
        let (slots, names) =
            batch.columns().split_first().ok_or_else(|| Error::internal("no slot column"))?;
        let slots = cast(slots, &DataType::Int64).map_err(Error::internal)?;
        let names = names.iter().map(|column| cast(column, &DataType::Utf8).map_err(Error::internal));
        let names = names.collect::<Result<Vec<_>>>()?;
        let mut names =
            Vec::from_iter(names.iter().filter_map(|column| Some(column.as_string_opt::<i32>()?.iter())));
        for slot in slots.as_primitive_opt::<Int64Type>().into_iter().flatten().flatten() {
            let sender = std::array::from_fn(|at| {
                names.get_mut(at).and_then(Iterator::next).flatten().unwrap_or_default()
            });
            day.slots.push(groups(sender, &self.hasher), slot);
            day.next_unused = day.next_unused.max(slot.saturating_add(1));
        }
        Ok(())
    }

    /// Empties `rows` once they are stored, and returns their number.
    async fn insert(&self, rows: &mut BTreeMap<i64, Entry>) -> Result<usize> {
        if !rows.is_empty() {
            let (names, arrays) = columns(self.engine.cluster().id().0, rows);
            let (session, cx) = (self.engine.executor_session(), self.engine.context(None, Zone::UTC));
            let table = ObjectName::new(Some(REJECTED_DATABASE), STABLE.name);
            self.engine.insert_arrays(&session, &cx, table, Some(names), Binding::new(arrays)?).await?;
        }
        Ok(std::mem::take(rows).len())
    }
}

fn columns(dnode: u32, rows: &BTreeMap<i64, Entry>) -> (Vec<String>, Vec<ArrayRef>) {
    let table = format!("{}_{dnode}", STABLE.name);
    let mut arrays: Vec<ArrayRef> = vec![
        Arc::new(StringArray::from_iter_values(repeat_n(&table, rows.len()))),
        Arc::new(Int32Array::from_value(dnode.cast_signed(), rows.len())),
        Arc::new(Int64Array::from_iter_values(rows.keys().copied())),
        Arc::new(Int64Array::from_iter_values(rows.values().map(|entry| entry.time_ns))),
        Arc::new(Int64Array::from_iter_values(rows.values().map(|entry| entry.database_id))),
    ];
    for at in 0..REJECTED_TEXT_COLUMNS.len() {
        arrays.push(Arc::new(StringArray::from_iter(rows.values().map(|entry| entry.texts.get(at)))));
    }
    let names = ["tbname", STABLE.tag.0].into_iter().chain(STABLE.columns.iter().map(|(name, _)| *name));
    (names.map(str::to_owned).collect(), arrays)
}
