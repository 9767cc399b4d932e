//! The shared budget, and each query's part of it.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::future;
use std::sync::{Arc, Weak};

use datafusion::common::{DataFusionError, Result as DfResult};
use datafusion::execution::disk_manager::DiskManagerBuilder;
use datafusion::execution::memory_pool::{MemoryLimit, MemoryPool, MemoryReservation};
use metrics::Gauge;
use model::{Code, Error};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::disk_manager::disk_manager;
use super::spill_file::{SpillSettings, SpillSpace};
use super::{MEMORY_BYTES, RESULT_ROWS, WAITING_ROWS};

/// What a large query takes without reserving it: buffers of decoders, batches in flight, and freed pages that each
/// thread's allocator keeps. Limits of memory that is optional are derived from the rest of the budget,
const OVERHEAD_BYTES: usize = 48 << 20;
/// but from at least this much of it.
const WORKING_BYTES_MIN: usize = 16 << 20;

/// Holders that can spill may take the working memory divided by this, all together.
const SPILLABLE_PART: usize = 2;
/// One of them may always keep the budget divided by this, so that it spills in large pieces and small queries never do,
const SPILLABLE_FLOOR_PART: usize = 32;
/// or this much if that is less.
const SPILLABLE_FLOOR_BYTES_MAX: usize = 4 << 20;

/// How the names of a repartitioning's queues begin. They have no bound of their own, and spill when they are refused.
const QUEUE: &str = "RepartitionExec";
/// One queue may take the working memory divided by this.
const QUEUE_PART: usize = 8;

/// Rows that wait for clients may take the budget divided by this, all together.
const WAITING_PART: usize = 2;

/// What an aggregate of DataFusion says that its groups take counts this many times. It copies them all when it puts them
/// out or on disk, and its tables double as they grow; neither is asked for.
const GROUPS_FACTOR: usize = 2;
/// Part of the name of each of its holders.
pub const GROUPS: &str = "Aggregate";

/// How the names of aggregates' first steps begin. Where one is refused more, it gives up what it has reserved and hands its
/// groups on, which lie in memory until somebody has taken them in. Of many queries at once each would have the whole budget
/// in turn, and keep it. So a first step is refused early: what it hands on is small, and whoever takes it reserves it.
const FIRST_STEP: &str = "PartialHashAggregateStream";
/// Its tables may take the budget divided by this.
const FIRST_STEP_PART: usize = 64;

/// Bytes that all queries share.
#[derive(Debug)]
pub struct Budget {
    bytes: usize,
    used: Mutex<Used>,
    gauge: Gauge,
    space: Arc<SpillSpace>,
}

#[derive(Debug, Default)]
struct Used {
    /// Reserved by all queries.
    bytes: usize,
    /// Of these, what can be spilled. It does not count against the other holders.
    spillable_bytes: usize,
    /// Of these, rows of queries that wait for their clients.
    waiting_bytes: usize,
    /// Queries that wait for their clients, by their turn: whose rows they are, and how it is told that it is to end.
    waiting: BTreeMap<u64, Waiter>,
    next_turn: u64,
}

#[derive(Debug)]
struct Waiter {
    rows_bytes: usize,
    evicted: Arc<Notify>,
}

/// One query's part of a [`Budget`].
pub struct QueryPool {
    budget: Arc<Budget>,
    /// Locked before the budget's.
    own: Mutex<Own>,
    /// What [`Waiting`] holds on to.
    this: Weak<Self>,
}

#[derive(Debug, Default)]
struct Own {
    /// Reserved by its holders of rows that wait to be taken.
    rows_bytes: usize,
    /// Its turn among those that wait, if it does; another one may have ended that.
    turn: Option<u64>,
    /// What its scans were allowed to add to the cache of decoded blocks.
    cached_bytes: u64,
    /// By the ids of their holders.
    first_steps: HashMap<usize, FirstStep>,
}

/// The first step of an aggregate, which has to be refused at times.
#[derive(Debug, Default)]
struct FirstStep {
    /// It was refused, and will ask for what its emptied tables still take: that has to be granted.
    hands_on: bool,
    /// What they took.
    kept_bytes: usize,
}

impl FirstStep {
    /// Whether it may have so many bytes in all.
    fn grow(&mut self, bytes: usize, bytes_max: usize) -> bool {
        if std::mem::take(&mut self.hands_on) {
            self.kept_bytes = bytes;
            return true;
        }
        self.hands_on = bytes > bytes_max.max(self.kept_bytes.saturating_mul(2));
        !self.hands_on
    }

    fn shrink(&mut self, bytes: usize) {
        *self = Self { hands_on: false, kept_bytes: bytes };
    }
}

impl Budget {
    /// A budget of `bytes` for all queries together.
    pub fn new(bytes: usize, spill: SpillSettings) -> Arc<Self> {
        let gauge = metrics::gauge!(MEMORY_BYTES, "holder" => "queries");
        Arc::new(Self { bytes, used: Mutex::default(), gauge, space: SpillSpace::new(spill) })
    }

    /// The size of the budget.
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// The budget without [`OVERHEAD_BYTES`].
    pub(super) fn working_bytes(&self) -> usize {
        self.bytes.saturating_sub(OVERHEAD_BYTES).max(self.bytes.min(WORKING_BYTES_MIN))
    }

    pub(super) const fn space(&self) -> &Arc<SpillSpace> {
        &self.space
    }

    /// Makes DataFusion's operators spill to the same space as ours.
    pub fn disk_manager(&self) -> DiskManagerBuilder {
        disk_manager(Arc::clone(&self.space))
    }

    /// Records the new size of a holder that can spill. Returns whether it may keep that much.
    pub(super) fn resize_spillable(&self, before: usize, bytes: usize) -> bool {
        let mut used = self.used.lock();
        used.bytes = used.bytes.saturating_sub(before).saturating_add(bytes);
        used.spillable_bytes = used.spillable_bytes.saturating_sub(before).saturating_add(bytes);
        self.show(&used);
        let share = self.working_bytes() / SPILLABLE_PART;
        if bytes <= (self.bytes / SPILLABLE_FLOOR_PART).min(SPILLABLE_FLOOR_BYTES_MAX) {
            used.bytes <= self.bytes.saturating_add(share)
        } else {
            used.spillable_bytes <= share && used.bytes <= self.bytes
        }
    }

    /// Adds `bytes` to a queue that holds `before`, under the limits where `limited`.
    fn grow_queue(&self, before: usize, bytes: usize, limited: bool) -> DfResult<()> {
        let wanted = before.saturating_add(bytes);
        let fits = self.resize_spillable(0, bytes) && wanted <= self.working_bytes() / QUEUE_PART;
        if limited && !fits {
            self.resize_spillable(bytes, 0);
            return Err(DataFusionError::ResourcesExhausted(format!("holder={QUEUE} wants={wanted}")));
        }
        Ok(())
    }

    /// The part of a query that begins.
    pub fn query(self: &Arc<Self>) -> Arc<QueryPool> {
        let budget = Arc::clone(self);
        Arc::new_cyclic(|this| QueryPool { budget, own: Mutex::default(), this: Weak::clone(this) })
    }

    /// Bytes that all queries hold.
    pub fn used_bytes(&self) -> usize {
        self.used.lock().bytes
    }

    pub(super) fn is_half_free(&self) -> bool {
        let used = self.used.lock();
        used.bytes.saturating_sub(used.spillable_bytes) < self.bytes / 2
    }

    #[expect(clippy::cast_precision_loss, reason = "a gauge is a float")]
    fn show(&self, used: &Used) {
        self.gauge.set(used.bytes as f64);
    }

    fn waiting_bytes_max(&self) -> usize {
        self.bytes / WAITING_PART
    }
}

impl Used {
    /// Makes room for so many more bytes of rows that wait: those go that have waited longest.
    fn make_room(&mut self, bytes: usize, max: usize) {
        while self.waiting_bytes.saturating_add(bytes) > max {
            let Some((_, longest)) = self.waiting.pop_first() else { return };
            self.waiting_bytes = self.waiting_bytes.saturating_sub(longest.rows_bytes);
            longest.evicted.notify_one();
        }
    }

    fn wait(&mut self, waiter: Waiter) -> u64 {
        let turn = self.next_turn;
        self.next_turn += 1;
        self.waiting_bytes = self.waiting_bytes.saturating_add(waiter.rows_bytes);
        self.waiting.insert(turn, waiter);
        turn
    }

    /// Adds to the rows of a waiting query, and evicts the others as if it began to wait with that size.
    fn grow_waiter(&mut self, turn: u64, bytes: usize, max: usize) {
        let Some(mut waiter) = self.waiting.remove(&turn) else { return };
        self.waiting_bytes = self.waiting_bytes.saturating_sub(waiter.rows_bytes);
        waiter.rows_bytes = waiter.rows_bytes.saturating_add(bytes);
        self.make_room(waiter.rows_bytes, max);
        self.waiting_bytes = self.waiting_bytes.saturating_add(waiter.rows_bytes);
        self.waiting.insert(turn, waiter);
    }

    fn end_wait(&mut self, turn: u64) {
        if let Some(waiter) = self.waiting.remove(&turn) {
            self.waiting_bytes = self.waiting_bytes.saturating_sub(waiter.rows_bytes);
        }
    }
}

impl QueryPool {
    /// See [`super::QueryMemory::admit_to_cache`].
    pub(super) fn admit_to_cache(&self, bytes: u64, bytes_max: u64) -> bool {
        let mut own = self.own.lock();
        let total = own.cached_bytes.saturating_add(bytes);
        let fits = total <= bytes_max.min(self.budget.working_bytes() as u64);
        if fits {
            own.cached_bytes = total;
        }
        fits
    }

    pub(super) const fn budget(&self) -> &Arc<Budget> {
        &self.budget
    }

    pub(super) fn of(pool: &Arc<dyn MemoryPool>) -> Option<Arc<Self>> {
        pool.downcast_ref::<Self>().and_then(|pool| pool.this.upgrade())
    }

    /// Adds to what is used, under the limits where `limited`.
    fn add(&self, reservation: &MemoryReservation, bytes: usize, limited: bool) -> DfResult<()> {
        let name = reservation.consumer().name();
        if name.starts_with(QUEUE) {
            return self.budget.grow_queue(reservation.size(), bytes, limited);
        }
        let is_rows = WAITING_ROWS.contains(&name);
        let wanted = reservation.size().saturating_add(bytes);
        let bytes = counted(name, bytes);
        let mut own = self.own.lock();
        if limited && name.starts_with(FIRST_STEP) {
            let step = own.first_steps.entry(reservation.consumer().id()).or_default();
            if !step.grow(wanted, self.budget.bytes / FIRST_STEP_PART) {
                return Err(DataFusionError::ResourcesExhausted(format!("holder={name} wants={wanted}")));
            }
        }
        let mut used = self.budget.used.lock();
        let used = &mut *used;
        let total = used.bytes.saturating_add(bytes);
        let free = self.budget.bytes.saturating_sub(used.bytes.saturating_sub(used.spillable_bytes));
        if limited && bytes > free {
            if let Some(step) = own.first_steps.get_mut(&reservation.consumer().id()) {
                step.hands_on = true;
            }
            return Err(DataFusionError::ResourcesExhausted(format!(
                "holder={name} has={} wants={bytes} free={free}",
                reservation.size()
            )));
        }
        if is_rows {
            if let Some(turn) = own.turn.filter(|_| name == RESULT_ROWS) {
                // A refusal would fail a result that is being read, only because its queue is full at this moment.
                used.grow_waiter(turn, bytes, self.budget.waiting_bytes_max());
            } else if let Some(waiter) = own.turn.and_then(|turn| used.waiting.get_mut(&turn)) {
                let waiting = used.waiting_bytes.saturating_add(bytes);
                if limited && waiting > self.budget.waiting_bytes_max() {
                    return Err(DataFusionError::ResourcesExhausted(format!(
                        "holder={name} wants={bytes} waiting_for_clients={}",
                        used.waiting_bytes
                    )));
                }
                waiter.rows_bytes = waiter.rows_bytes.saturating_add(bytes);
                used.waiting_bytes = waiting;
            }
            own.rows_bytes = own.rows_bytes.saturating_add(bytes);
        }
        used.bytes = total;
        self.budget.show(used);
        Ok(())
    }
}

/// What a holder's bytes count.
fn counted(holder: &str, bytes: usize) -> usize {
    if holder.contains(GROUPS) { bytes.saturating_mul(GROUPS_FACTOR) } else { bytes }
}

impl MemoryPool for QueryPool {
    fn name(&self) -> &str {
        "query"
    }

    fn grow(&self, reservation: &MemoryReservation, additional: usize) {
        // Without limits nothing is refused.
        let _ = self.add(reservation, additional, false);
    }

    fn try_grow(&self, reservation: &MemoryReservation, additional: usize) -> DfResult<()> {
        self.add(reservation, additional, true)
    }

    fn shrink(&self, reservation: &MemoryReservation, shrink: usize) {
        let name = reservation.consumer().name();
        if name.starts_with(QUEUE) {
            self.budget.resize_spillable(shrink, 0);
            return;
        }
        let shrink = counted(name, shrink);
        let mut own = self.own.lock();
        if let Some(step) = own.first_steps.get_mut(&reservation.consumer().id()) {
            step.shrink(reservation.size());
        }
        let mut used = self.budget.used.lock();
        let used = &mut *used;
        used.bytes = used.bytes.saturating_sub(shrink);
        self.budget.show(used);
        if WAITING_ROWS.contains(&name) {
            own.rows_bytes = own.rows_bytes.saturating_sub(shrink);
            if let Some(waiter) = own.turn.and_then(|turn| used.waiting.get_mut(&turn)) {
                waiter.rows_bytes = waiter.rows_bytes.saturating_sub(shrink);
                used.waiting_bytes = used.waiting_bytes.saturating_sub(shrink);
            }
        }
    }

    fn reserved(&self) -> usize {
        self.budget.used.lock().bytes
    }

    fn memory_limit(&self) -> MemoryLimit {
        MemoryLimit::Finite(self.budget.bytes)
    }
}

impl fmt::Debug for QueryPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("QueryPool").field("own", &self.own).field("budget", &self.budget).finish()
    }
}

impl fmt::Display for QueryPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "query_memory_bytes={} used={}", self.budget.bytes, self.reserved())
    }
}

/// A query whose rows wait for its client. Dropped, they no longer do.
#[derive(Debug, Default)]
pub struct Waiting(Option<Turn>);

#[derive(Debug)]
struct Turn {
    pool: Arc<QueryPool>,
    turn: u64,
    evicted: Arc<Notify>,
}

impl Waiting {
    pub(super) fn new(pool: Arc<QueryPool>) -> Self {
        let mut own = pool.own.lock();
        let mut used = pool.budget.used.lock();
        if own.turn.is_some() {
            // Somebody else says so, and will say when it ends.
            return Self(None);
        }
        let evicted = Arc::new(Notify::new());
        used.make_room(own.rows_bytes, pool.budget.waiting_bytes_max());
        let turn = used.wait(Waiter { rows_bytes: own.rows_bytes, evicted: Arc::clone(&evicted) });
        own.turn = Some(turn);
        drop((own, used));
        Self(Some(Turn { pool, turn, evicted }))
    }

    /// Returns once others that wait need the room more, with what the client is to be told: its rows have waited longest.
    pub async fn evicted(&self) -> Error {
        let Some(Turn { pool, evicted, .. }) = &self.0 else { return future::pending().await };
        evicted.notified().await;
        let text = format!(
            "unread results exceed half of query_memory_bytes={}, and this one has waited longest",
            pool.budget.bytes
        );
        Error::with(Code::OutOfMemory, text)
            .hint("read results promptly, close unused results, or raise query_memory_bytes")
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        let Some(Turn { pool, turn, .. }) = &self.0 else { return };
        pool.own.lock().turn = None;
        pool.budget.used.lock().end_wait(*turn);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::super::{QueryMemory, SCAN_ROWS};
    use super::*;

    fn query(budget: &Arc<Budget>) -> QueryMemory {
        QueryMemory::new(budget.query())
    }

    fn code(result: model::Result<impl fmt::Debug>) -> Code {
        result.unwrap_err().code()
    }

    #[test]
    fn all_queries_share_one_budget() {
        let budget = Budget::new(100, SpillSettings::default());
        let [a, b] = [query(&budget), query(&budget)];
        let of_a = a.reservation("groups");
        of_a.grow(70).unwrap();
        let of_b = b.reservation(SCAN_ROWS);
        assert_eq!(code(of_b.grow(31)), Code::OutOfMemory);
        of_b.grow(30).unwrap();
        drop(of_a);
        of_b.grow(70).unwrap();
        drop(of_b);
        assert_eq!(budget.used.lock().bytes, 0);
    }

    #[test]
    fn spillable_memory_has_half_and_never_causes_a_refusal() {
        let budget = Budget::new(3_200, SpillSettings::default());
        let [mut large, mut small] = [query(&budget).spillable(), query(&budget).spillable()];
        assert!(large.resize(1_600));
        assert!(small.resize(100), "a small query does not spill because of a large one");
        assert!(!small.resize(101));
        drop(small);
        let rows = query(&budget).reservation(SCAN_ROWS);
        rows.grow(3_200).unwrap();
        assert!(!large.resize(1_600), "it makes room");
        drop((large, rows));
        assert_eq!(budget.used_bytes(), 0);
    }

    #[test]
    fn queues_of_a_repartitioning_are_bounded() {
        let budget = Budget::new(QUEUE_PART * 100, SpillSettings::default());
        let queue = query(&budget).reservation("RepartitionExec[0]");
        queue.grow(100).unwrap();
        assert_eq!(code(queue.grow(1)), Code::OutOfMemory);
        assert_eq!(budget.used_bytes(), 100);
        drop(queue);
        assert_eq!(budget.used_bytes(), 0);
    }

    #[test]
    fn groups_count_twice() {
        let budget = Budget::new(100, SpillSettings::default());
        let groups = query(&budget).reservation("SingleHashAggregateStream[0] ()");
        groups.grow(50).unwrap();
        assert_eq!(code(groups.grow(1)), Code::OutOfMemory);
        groups.resize(20).unwrap();
        assert_eq!(budget.used.lock().bytes, 40);
        drop(groups);
        assert_eq!(budget.used.lock().bytes, 0);
    }

    #[test]
    fn first_steps_of_aggregates_hand_on_before_they_are_large() {
        let budget = Budget::new(FIRST_STEP_PART * 100, SpillSettings::default());
        let groups = query(&budget).reservation("PartialHashAggregateStream[0]");
        groups.resize(100).unwrap();
        assert_eq!(code(groups.resize(101)), Code::OutOfMemory, "it hands on what it has");
        groups.resize(10).unwrap();
        groups.resize(90).unwrap();
        assert_eq!(code(groups.resize(300)), Code::OutOfMemory);
        groups.resize(120).unwrap();
        groups.resize(240).unwrap();
        assert_eq!(code(groups.resize(241)), Code::OutOfMemory, "emptied, its tables take more than that");
        drop(groups);
        query(&budget).reservation("FinalHashAggregateStream[0]").resize(3_000).unwrap();
        assert_eq!(budget.used.lock().bytes, 0);
    }

    #[test]
    fn what_waits_for_clients_leaves_half_to_others() {
        let budget = Budget::new(100, SpillSettings::default());
        let [a, b] = [query(&budget), query(&budget)];
        let of_a = a.reservation(SCAN_ROWS);
        of_a.grow(30).unwrap();
        let a_waits = a.wait();
        assert_eq!(code(of_a.grow(21)), Code::OutOfMemory, "no more rows are read ahead");
        of_a.grow(20).unwrap();
        // What operators work with is not rows that wait.
        let groups = a.reservation("groups");
        groups.grow(10).unwrap();
        b.reservation(SCAN_ROWS).grow(40).unwrap();
        drop(a_waits);
        drop((of_a, groups));
        let used = budget.used.lock();
        assert_eq!((used.bytes, used.waiting_bytes, used.waiting.len()), (0, 0, 0));
    }

    #[test]
    fn who_has_waited_longest_makes_room() {
        let budget = Budget::new(100, SpillSettings::default());
        let queries = [query(&budget), query(&budget), query(&budget)];
        let rows = queries.each_ref().map(|query| query.reservation(RESULT_ROWS));
        for rows in &rows {
            rows.grow(20).unwrap();
        }
        let [first, second, third] = &queries;
        let slow = first.wait();
        let unread = second.wait();
        assert!(slow.evicted().now_or_never().is_none(), "forty of fifty");
        // Its client has taken a message: it has a new turn.
        drop(slow);
        let slow = first.wait();
        let newest = third.wait();
        let error = unread.evicted().now_or_never().unwrap();
        assert_eq!(error.code(), Code::OutOfMemory);
        assert!(error.help().contains("query_memory_bytes"), "{error}");
        assert!(slow.evicted().now_or_never().is_none());
        assert!(newest.evicted().now_or_never().is_none());
        assert_eq!(budget.used.lock().waiting_bytes, 40, "no longer with those of the one that is to go");
        drop((unread, slow, newest));
        drop(rows);
        let used = budget.used.lock();
        assert_eq!((used.bytes, used.waiting_bytes, used.waiting.len()), (0, 0, 0));
    }

    #[test]
    fn a_result_grows_alike_before_and_during_a_wait() {
        for grows_first in [true, false] {
            let budget = Budget::new(100, SpillSettings::default());
            let [a, b] = [query(&budget), query(&budget)];
            let [of_a, of_b] = [&a, &b].map(|query| query.reservation(RESULT_ROWS));
            of_b.grow(10).unwrap();
            let b_waits = b.wait();
            of_a.grow(if grows_first { 80 } else { 30 }).unwrap();
            let a_waits = a.wait();
            of_a.resize(80).unwrap();
            assert!(b_waits.evicted().now_or_never().is_some());
            assert!(a_waits.evicted().now_or_never().is_none());
            assert_eq!(budget.used.lock().waiting_bytes, 80);
            assert_eq!(code(of_a.grow(11)), Code::OutOfMemory, "the whole budget still applies");
            drop((a_waits, b_waits));
            assert_eq!(budget.used.lock().waiting_bytes, 0);
        }
    }

    #[test]
    fn who_waits_alone_goes_on_however_large_it_is() {
        let budget = Budget::new(100, SpillSettings::default());
        let [a, b] = [query(&budget), query(&budget)];
        let of_b = b.reservation(RESULT_ROWS);
        of_b.grow(10).unwrap();
        let b_waits = b.wait();
        let of_a = a.reservation(RESULT_ROWS);
        of_a.grow(80).unwrap();
        let a_waits = a.wait();
        assert!(b_waits.evicted().now_or_never().is_some());
        assert!(a_waits.evicted().now_or_never().is_none(), "there is nobody to leave the room to");
        drop((a_waits, b_waits, of_a));
        assert_eq!(budget.used.lock().waiting_bytes, 0);
    }
}
