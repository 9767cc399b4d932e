//! The child tables that this node writes to.

use std::collections::{BTreeMap, HashMap};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use arrow::array::AsArray as _;
use arrow::compute::cast;
use arrow::datatypes::{DataType, Int64Type};
use futures::future::BoxFuture;
use ingest::messages::{Row, bad_payload};
use model::{
    Clock as _, DatabaseId, DatabaseInfo, Error, Precision, Result, TableInfo, TableKind, TableUid,
    vgroup_slot,
};
use parking_lot::Mutex;
use query::ast::ObjectName;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::Instant;
use vnode::TimesRequest;

use super::RowWriter;
use super::lane::{Job, Lane, Reservation};
use super::settled::Settled;
use super::times::{LEAD_MAX_NS, TableTimes};
use crate::bound::Bound;
use crate::receipt::Ticket;

/// How far ahead a restarted server looks for its own timestamps. Concurrent publishers can exceed the lead a little. The
/// vnode knows those of a longer burst.
const RECOVERED_LEAD_NS: i64 = LEAD_MAX_NS + 10_000_000_000;
/// The most concurrent queries for those timestamps.
const RECOVERIES_MAX: usize = 16;
/// The rows of one database that may be queued or in flight.
const QUEUE_BYTES_MAX: u32 = 32 << 20;
/// Above this many tables in a database, the idle ones are forgotten.
const TABLES_KEPT: usize = 100_000;

pub(super) struct Tables {
    databases: Mutex<BTreeMap<DatabaseId, Database>>,
    recoveries: Semaphore,
    started: Instant,
}

impl Default for Tables {
    fn default() -> Self {
        Self {
            databases: Mutex::default(),
            recoveries: Semaphore::new(RECOVERIES_MAX),
            started: Instant::now(),
        }
    }
}

struct Database {
    /// One for each vgroup at first use. A table keeps its lane through a split, and so its order.
    lanes: Vec<Arc<Lane>>,
    tables: HashMap<String, Arc<Table>>,
    /// No forgotten table has a later assigned timestamp.
    forgotten_tick: i64,
    sweep_above: usize,
}

/// What the writer remembers of a table.
pub struct Table {
    lane: Arc<Lane>,
    /// The super table that it is known to belong to, or can be created in. 0 if that is unknown.
    owner: AtomicU64,
    times: TableTimes,
    /// Whether `times` covers the readings that were queued before the server started.
    knows_queued_times: AtomicBool,
    /// The table that was chosen for the rows with this name.
    pub(super) settled: Mutex<Option<Settled>>,
}

impl Table {
    /// Whether it is known to belong to `stable`, or can be created in it.
    pub fn has_owner(&self, stable: TableUid) -> bool {
        self.owner.load(Ordering::Relaxed) == stable.0
    }

    /// Records that it belongs to `stable`, or can be created in it.
    pub fn set_owner(&self, stable: TableUid) {
        self.owner.store(stable.0, Ordering::Relaxed);
    }

    /// Makes the next write look the table up again.
    pub(super) fn forget_owner(&self) {
        self.owner.store(0, Ordering::Relaxed);
    }

    /// Whether [`RowWriter::set_queued_times`] has been called.
    pub fn knows_queued_times(&self) -> bool {
        self.knows_queued_times.load(Ordering::Acquire)
    }
}

impl RowWriter {
    /// The table of the rows, after checking that its name is not another table's.
    pub async fn table(&self, bound: &Bound) -> Result<Arc<Table>> {
        let table = self.cached_table(&bound.database, &bound.child.name)?;
        if !table.has_owner(bound.stable.uid) {
            self.inspect(bound, &table).await?;
        }
        Ok(table)
    }

    /// Waits for room in the queue, then assigns the missing timestamps and queues the rows. If it is dropped, it has queued
    /// none.
    pub async fn queue(
        &self,
        (table, reservation): (Arc<Table>, Option<Reservation>),
        bound: Bound,
        received_ns: i64,
        ticket: Ticket,
    ) -> Result<()> {
        let precision = bound.database.options.precision;
        let burst = Some((&*bound.database, bound.child.name.as_str()));
        self.limit_lead(&table, precision, untimed(&bound.child.rows), burst).await;
        let bytes = size_of::<Job>() + bound.child.bytes();
        let permits = u32::try_from(bytes).unwrap_or(u32::MAX).min(QUEUE_BYTES_MAX);
        let lane = Arc::clone(&table.lane);
        let memory = match Arc::clone(&lane.memory).try_acquire_many_owned(permits) {
            Ok(memory) => memory,
            Err(_) => {
                metrics::counter!("tidemark_mqtt_queue_waits_total").increment(1);
                Arc::clone(&lane.memory).acquire_many_owned(permits).await.map_err(Error::internal)?
            }
        };
        let job = Job { table, bound, _reservation: reservation, ticket, memory };
        lane.push(&self.engine, job, |job| {
            job.table.times.assign(&mut job.bound.child.rows, precision, received_ns)
        });
        Ok(())
    }

    /// Assigns the missing timestamps of rows that reach the table `name` through a queue, and so keep them. The
    /// table's leader reserves them.
    ///
    /// # Errors
    /// The leader cannot be reached.
    #[inline(never)]
    pub fn assign_times<'a>(
        &'a self,
        (database, name): (&'a Arc<DatabaseInfo>, &'a str),
        table: &'a Table,
        rows: &'a mut [Row],
        received_ns: i64,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let precision = database.options.precision;
            // No burst, because a reservation can be lost with the power, and recovery looks only so far ahead.
            self.limit_lead(table, precision, untimed(rows), None).await;
            table.lane.lock(|| table.times.assign(rows, precision, received_ns));
            if !rows.iter().any(|row| row.is_generated) {
                return Ok(());
            }
            let ticks = rows.iter().filter(|row| row.is_generated).filter_map(|row| row.tick).collect();
            let request = TimesRequest { table: name.to_owned(), as_of_ns: received_ns, ticks };
            let reserved = table.lane.times.reserve(&self.engine, database, request).await?;
            for (row, tick) in rows.iter_mut().filter(|row| row.is_generated).zip(reserved) {
                row.tick = Some(tick);
            }
            Ok(())
        })
    }

    /// Records the last timestamp that was assigned to queued readings before the server started.
    pub fn set_queued_times(&self, table: &Table, precision: Precision, last_tick: i64) {
        self.continue_after(table, precision, last_tick);
        table.knows_queued_times.store(true, Ordering::Release);
    }

    fn continue_after(&self, table: &Table, precision: Precision, last_tick: i64) {
        let lead_ns =
            precision.convert(last_tick, Precision::Ns).saturating_sub(self.engine.clock().now_ns());
        table.times.continue_after(last_tick, self.elapsed_ns().saturating_add(lead_ns));
    }

    /// Counts `rows` that got generated timestamps without this writer, and waits while their table is too far ahead of
    /// the clock.
    ///
    /// # Errors
    /// The database has no vgroups.
    #[inline(never)]
    pub fn pace<'a>(
        &'a self,
        database: &'a DatabaseInfo,
        name: &'a str,
        rows: usize,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let table = self.cached_table(database, name)?;
            self.limit_lead(&table, database.options.precision, rows, Some((database, name))).await;
            Ok(())
        })
    }

    /// Waits until `untimed` rows may get timestamps. With `burst`, the table's database and name, their lead may exceed
    /// [`LEAD_MAX_NS`].
    async fn limit_lead(
        &self,
        table: &Table,
        precision: Precision,
        untimed: usize,
        burst: Option<(&DatabaseInfo, &str)>,
    ) {
        if untimed == 0 {
            return;
        }
        let nodes = self.engine.metadata().dnodes().count();
        let admission = table.times.admit(untimed, nodes, precision, self.elapsed_ns());
        if !admission.wait.is_zero() {
            let due = Instant::now() + admission.wait;
            let is_renewed = match burst {
                // If the leader cannot be reached, the write reports that.
                Some((database, name)) => matches!(self.renew_lead(database, name, table).await, Ok(true)),
                None => false,
            };
            if !is_renewed {
                tokio::time::sleep_until(due).await;
            }
        }
        admission.confirm();
    }

    /// Whether a burst may go on. Only the vgroup's leader knows the ticks of other nodes, and those before a restart.
    #[inline(never)]
    fn renew_lead<'a>(
        &'a self,
        database: &'a DatabaseInfo,
        name: &'a str,
        table: &'a Table,
    ) -> BoxFuture<'a, Result<bool>> {
        Box::pin(async move {
            if !table.times.is_check_due(self.elapsed_ns()) || self.has_stream(database, table) {
                return Ok(false);
            }
            let (precision, now_ns) = (database.options.precision, self.engine.clock().now_ns());
            let ticks = vec![precision.ticks_from_ns(now_ns)];
            let request = TimesRequest { table: name.to_owned(), as_of_ns: now_ns, ticks };
            let layout = self.engine.cache().layout(database.id)?;
            let reserved = table.lane.times.reserve(&self.engine, &layout, request).await?;
            // The leader does not know the rows that are still queued.
            let last_tick = reserved.into_iter().fold(table.times.last_tick(), i64::max);
            let lead_ns = precision.convert(last_tick, Precision::Ns).saturating_sub(now_ns);
            Ok(table.times.renew(lead_ns, self.elapsed_ns()))
        })
    }

    /// Whether a stream may read the table. Its lead then advances the watermark, which closes the windows of other tables.
    fn has_stream(&self, database: &DatabaseInfo, table: &Table) -> bool {
        let (metadata, owner) = (self.engine.metadata(), table.owner.load(Ordering::Relaxed));
        metadata.streams().any(|stream| {
            stream.source_database == database.name && (owner == 0 || owner == stream.source_relation().0)
        })
    }

    fn elapsed_ns(&self) -> i64 {
        i64::try_from(self.tables.started.elapsed().as_nanos()).unwrap_or(i64::MAX)
    }

    /// The entry of a table, without any check.
    pub fn cached_table(&self, info: &DatabaseInfo, name: &str) -> Result<Arc<Table>> {
        let mut databases = self.tables.databases.lock();
        if let Some(table) = databases.get(&info.id).and_then(|database| database.tables.get(name)) {
            return Ok(Arc::clone(table));
        }
        if !databases.contains_key(&info.id) {
            let catalog = self.engine.cache().catalog();
            databases.retain(|id, _| catalog.database_by_id(*id).is_some());
        }
        let database = databases.entry(info.id).or_insert_with(|| Database::new(info.slots().len()));
        if database.tables.len() >= database.sweep_above {
            database.sweep(info.options.precision.ticks_from_ns(self.engine.clock().now_ns()));
        }
        let lane = vgroup_slot(name, database.lanes.len()).and_then(|slot| database.lanes.get(slot));
        let lane = Arc::clone(lane.ok_or_else(|| Error::internal("the database has no vgroups"))?);
        let table = Arc::new(Table {
            lane,
            owner: 0.into(),
            times: TableTimes::after(database.forgotten_tick),
            knows_queued_times: false.into(),
            settled: Mutex::default(),
        });
        database.tables.insert(name.to_owned(), Arc::clone(&table));
        Ok(table)
    }

    /// The table of the rows, if it exists.
    #[inline(never)]
    pub fn look_up<'a>(&'a self, bound: &'a Bound) -> BoxFuture<'a, Result<Option<Arc<TableInfo>>>> {
        Box::pin(async move {
            let name = &bound.child.name;
            let found = self.engine.lookup_tables(&[(bound.database.id, name)]).await?.pop().flatten();
            let is_stable =
                self.engine.cache().catalog().database(&bound.database.name)?.stables.contains_key(name);
            if is_stable
                || found.as_ref().is_some_and(|table| {
                    table.uid != bound.stable.uid && !is_child_of(table, bound.stable.uid)
                })
            {
                return Err(name_taken(bound));
            }
            Ok(found)
        })
    }

    #[inline(never)]
    fn inspect<'a>(&'a self, bound: &'a Bound, table: &'a Table) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let found = self.look_up(bound).await?;
            let last_tick = self.last_stored(&bound.database, found.as_deref()).await?;
            self.continue_after(table, bound.database.options.precision, last_tick);
            table.set_owner(bound.stable.uid);
            Ok(())
        })
    }

    /// Where the timestamps from before the server's start can be, as long as new ones could hit them.
    pub fn recovered_range_ns(&self, precision: Precision) -> Option<RangeInclusive<i64>> {
        let started_ns = self.engine.started_ns();
        let horizon_ns = started_ns.saturating_add(RECOVERED_LEAD_NS);
        (precision != Precision::Ns && self.engine.clock().now_ns() < horizon_ns)
            .then_some(started_ns..=horizon_ns)
    }

    /// Limits the concurrent queries for timestamps from before the start.
    #[inline(never)]
    pub fn recovery_turn(&self) -> BoxFuture<'_, Result<SemaphorePermit<'_>>> {
        Box::pin(async move { self.tables.recoveries.acquire().await.map_err(Error::internal) })
    }

    /// The table's latest timestamp in [`Self::recovered_range_ns`], or 0. Its vnode does not know the timestamps that an
    /// earlier release has assigned, or whose reservation was lost with the power.
    #[inline(never)]
    pub fn last_stored<'a>(
        &'a self,
        database: &'a DatabaseInfo,
        table: Option<&'a TableInfo>,
    ) -> BoxFuture<'a, Result<i64>> {
        Box::pin(async move {
            let precision = database.options.precision;
            let older = table.filter(|table| table.create_time_ns < self.engine.started_ns());
            let Some((table, range_ns)) = older.zip(self.recovered_range_ns(precision)) else { return Ok(0) };
            let _turn = self.recovery_turn().await?;
            let table = ObjectName::new(Some(&database.name), &table.name);
            let sql = "SELECT _rowts FROM t WHERE _rowts >= ? AND _rowts <= ? ORDER BY _rowts DESC LIMIT 1";
            let values =
                [range_ns.start(), range_ns.end()].map(|ns| model::Value::Int(precision.ticks_from_ns(*ns)));
            let batches = self.engine.select_as_system(sql, table, values.into()).await?.collect().await?;
            let mut latest = 0;
            for times in batches.iter().filter_map(|batch| batch.columns().first()) {
                let ticks = cast(times, &DataType::Int64).map_err(Error::internal)?;
                latest = ticks
                    .as_primitive_opt::<Int64Type>()
                    .into_iter()
                    .flatten()
                    .flatten()
                    .fold(latest, i64::max);
            }
            Ok(latest)
        })
    }
}

impl Database {
    fn new(lanes: usize) -> Self {
        let memory = Arc::new(Semaphore::new(QUEUE_BYTES_MAX as usize));
        let lanes = (0..lanes).map(|_| Arc::new(Lane::new(Arc::clone(&memory)))).collect();
        Self { lanes, tables: HashMap::new(), forgotten_tick: 0, sweep_above: TABLES_KEPT }
    }

    /// Forgets the tables that are not in use and not ahead of the clock.
    fn sweep(&mut self, now: i64) {
        self.tables.retain(|_, table| Arc::strong_count(table) > 1 || table.times.last_tick() > now);
        self.forgotten_tick = self.forgotten_tick.max(now);
        self.sweep_above = TABLES_KEPT.max(self.tables.len() * 2);
    }
}

fn untimed(rows: &[Row]) -> usize {
    rows.iter().filter(|row| row.tick.is_none()).count()
}

/// Whether `table` is a child of the super table `owner`.
pub fn is_child_of(table: &TableInfo, owner: TableUid) -> bool {
    matches!(table.kind, TableKind::Child { stable, .. } if stable == owner)
}

pub(super) fn name_taken(bound: &Bound) -> Error {
    let (table, stable) = (&bound.child.name, &bound.stable.name);
    bad_payload(format_args!("the table exists outside the super table: table={table} stable={stable}"))
        .hint("drop that table, or use another device name or TABLE template")
}
