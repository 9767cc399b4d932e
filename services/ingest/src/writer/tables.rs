//! The child tables that this node writes to, and the timestamps that it assigns in them.
//!
//! An assigned timestamp is the receive time, or the next free tick if the table's last one is not earlier. So a burst
//! runs ahead of the clock, by at most [`LEAD_MAX_NS`]. Each node of a cluster has its own residue of ticks.

use std::collections::{BTreeMap, HashMap};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use arrow::array::AsArray as _;
use arrow::compute::cast;
use arrow::datatypes::{DataType, Int64Type};
use futures::future::BoxFuture;
use model::{
    Clock as _, DatabaseId, DatabaseInfo, Error, Precision, Result, TableInfo, TableKind, TableUid,
    vgroup_slot,
};
use parking_lot::Mutex;
use query::ast::ObjectName;
use tokio::sync::{Semaphore, SemaphorePermit};

use super::RowWriter;
use super::lane::{Job, Lane, Reservation};
use crate::bind::{Bound, Row};
use crate::limits::bad_payload;
use crate::receipt::Ticket;

/// A publisher waits rather than get a timestamp further ahead of the clock.
const LEAD_MAX_NS: i64 = 60_000_000_000;
/// How far ahead a restarted server looks for its own timestamps. Concurrent publishers can exceed the lead a little.
const RECOVERED_LEAD_NS: i64 = LEAD_MAX_NS + 10_000_000_000;
/// The most concurrent queries for those timestamps.
const RECOVERIES_MAX: usize = 16;
/// The rows of one database that may be queued or in flight.
const QUEUE_BYTES_MAX: u32 = 32 << 20;
/// Above this many tables in a database, the idle ones are forgotten.
const TABLES_KEPT: usize = 100_000;
/// The distance between two timestamps of one node in a nanosecond database.
const STEP_NS: i64 = 1_000;

pub(super) struct Tables {
    databases: Mutex<BTreeMap<DatabaseId, Database>>,
    recoveries: Semaphore,
}

impl Default for Tables {
    fn default() -> Self {
        Self { databases: Mutex::default(), recoveries: Semaphore::new(RECOVERIES_MAX) }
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
    /// The last assigned timestamp.
    last_tick: AtomicI64,
    /// Whether `last_tick` covers the readings that were queued before the server started.
    knows_queued_times: AtomicBool,
}

/// The ticks that this node may assign: those that leave `residue` when divided by `step`.
#[derive(Clone, Copy)]
struct Share {
    step: i64,
    residue: i64,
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

    /// Whether [`Self::set_queued_times`] has been called.
    pub fn knows_queued_times(&self) -> bool {
        self.knows_queued_times.load(Ordering::Acquire)
    }

    /// Records the last timestamp that was assigned before the server started.
    pub fn set_queued_times(&self, last_tick: i64) {
        self.last_tick.fetch_max(last_tick, Ordering::Relaxed);
        self.knows_queued_times.store(true, Ordering::Release);
    }

    /// Gives each row a timestamp. The caller holds the lane's lock, so they rise in queue order.
    fn assign(&self, rows: &mut [Row], received: i64, share: Share) {
        let mut last = self.last_tick.load(Ordering::Relaxed);
        for row in rows {
            let earliest = received.max(last.saturating_add(1));
            let next = earliest.saturating_add(share.residue.saturating_sub(earliest).rem_euclid(share.step));
            // A timestamp from the payload counts if the next assigned one could hit it.
            let tick = *row.tick.get_or_insert(next);
            if tick <= next {
                last = last.max(tick);
            }
        }
        self.last_tick.fetch_max(last, Ordering::Relaxed);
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

    /// Waits for room in the queue, then assigns the missing timestamps and queues the rows.
    pub async fn queue(
        &self,
        (table, reservation): (Arc<Table>, Option<Reservation>),
        bound: Bound,
        received_ns: i64,
        ticket: Ticket,
    ) -> Result<()> {
        let precision = bound.database.options.precision;
        let (received, share) = (precision.ticks_from_ns(received_ns), self.share(precision));
        self.limit_lead(&table, precision, share, &bound.child.rows, received_ns).await;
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
        lane.push(&self.engine, job, |job| job.table.assign(&mut job.bound.child.rows, received, share));
        Ok(())
    }

    /// Assigns the missing timestamps of rows that reach the table through a queue.
    pub async fn assign_times(
        &self,
        table: &Table,
        precision: Precision,
        rows: &mut [Row],
        received_ns: i64,
    ) {
        let share = self.share(precision);
        self.limit_lead(table, precision, share, rows, received_ns).await;
        table.lane.lock(|| table.assign(rows, precision.ticks_from_ns(received_ns), share));
    }

    /// Waits until the rows can get timestamps within [`LEAD_MAX_NS`] of the clock.
    async fn limit_lead(
        &self,
        table: &Table,
        precision: Precision,
        share: Share,
        rows: &[Row],
        received_ns: i64,
    ) {
        let received = precision.ticks_from_ns(received_ns);
        let untimed = rows.iter().filter(|row| row.tick.is_none()).count();
        let ticks = i64::try_from(untimed).unwrap_or(i64::MAX).saturating_mul(share.step);
        let last = table.last_tick.load(Ordering::Relaxed).max(received).saturating_add(ticks);
        let lead_ns = precision.convert(last.saturating_sub(received), Precision::Ns);
        if untimed > 0 && lead_ns > LEAD_MAX_NS {
            let due_ns = received_ns.saturating_add(lead_ns - LEAD_MAX_NS);
            let wait_ns = due_ns.saturating_sub(self.engine.clock().now_ns()).clamp(0, LEAD_MAX_NS);
            tokio::time::sleep(Duration::from_nanos(wait_ns.unsigned_abs())).await;
        }
    }

    fn share(&self, precision: Precision) -> Share {
        let id = self.engine.cluster().id();
        if precision == Precision::Ns {
            return Share { step: STEP_NS, residue: i64::from(id.0) % STEP_NS };
        }
        let (mut step, mut residue) = (1, 0);
        for other in self.engine.metadata().dnodes().filter(|dnode| dnode.id != id) {
            step += 1;
            residue += i64::from(other.id < id);
        }
        Share { step, residue }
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
            last_tick: database.forgotten_tick.into(),
            knows_queued_times: false.into(),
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
            table
                .last_tick
                .fetch_max(self.last_stored(&bound.database, found.as_deref()).await?, Ordering::Relaxed);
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

    /// The table's latest timestamp in [`Self::recovered_range_ns`], or 0.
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
        self.tables
            .retain(|_, table| Arc::strong_count(table) > 1 || table.last_tick.load(Ordering::Relaxed) > now);
        self.forgotten_tick = self.forgotten_tick.max(now);
        self.sweep_above = TABLES_KEPT.max(self.tables.len() * 2);
    }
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
