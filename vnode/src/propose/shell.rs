//! The lock, the queue and the waiting around the checks.
//!
//! A write goes to the log at once while few records are on their way there. Once [`RECORDS_IN_FLIGHT`] are, writes wait
//! in `Order::waiting` and become one record when the first of those is applied: so a lone write is as quick as it can
//! be, and under load records grow until the log keeps up.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::Poll;
use std::time::Duration;

use model::{Clock, Code, DatabaseInfo, Error, Result, Version, VgroupId};
use parking_lot::RwLock;
use raft::{Group, Pending};
use tokio::sync::{Mutex, OwnedMutexGuard, oneshot};

use super::write::{self, SchemaBlocks, ShapedWrite};
use super::{Checked, Context, Joined, Overlay, ResolvedWrite, WriteRequest};
use crate::flush_trigger::FlushTrigger;
use crate::record::OffsetRecord;
use crate::state::VnodeState;

/// How long an exclusive change waits for what is in flight. Far longer than any disk takes; then the caller may retry.
const DRAIN_MAX: Duration = Duration::from_secs(30);

/// While this many records are queued and not applied, writes wait to be joined: one is applied, the next is written.
const RECORDS_IN_FLIGHT: u64 = 2;
/// Writes that wait go to the log when they come to so many bytes, however many records are on their way.
const JOINED_BYTES_MAX: usize = 256 << 10;
/// A write from this size on goes by itself: what a record costs is little beside its rows.
const ALONE_BYTES: usize = 64 << 10;

type Guard = OwnedMutexGuard<Order>;

/// The proposer of one vnode.
pub(crate) struct Proposer {
    vgroup: VgroupId,
    group: Arc<Group<VnodeState>>,
    state: Arc<RwLock<VnodeState>>,
    database: RwLock<Arc<DatabaseInfo>>,
    clock: Arc<dyn Clock>,
    order: Arc<Mutex<Order>>,
    doubts: Arc<Doubts>,
    flush_trigger: Arc<FlushTrigger>,
    /// The vnode is being removed.
    is_dropped: AtomicBool,
}

/// What the next proposal has to know of those before it.
struct Order {
    overlay: Overlay,
    schemas: SchemaBlocks,
    /// Records queued since the vnode was opened, counted as the state counts those applied.
    queued: u64,
    received_ns: i64,
    /// Set while the order is being mended: found set, whoever did so went away in the middle.
    recovering: bool,
    /// Writes that have their place in the order and are in no record yet. They are in front of whatever is queued next.
    waiting: Waiting,
}

/// Writes that wait to become a record together.
#[derive(Default)]
struct Waiting {
    joined: Joined,
    bytes: usize,
    /// Children that they make, as the overlay knows them.
    children: Vec<String>,
    answers: Vec<oneshot::Sender<Result<Version>>>,
    /// Counts the records made of such writes, so that a task which was to make one knows when another has.
    turn: u64,
}

impl Waiting {
    fn take(&mut self) -> Self {
        let turn = self.turn + 1;
        std::mem::replace(self, Self { turn, ..Self::default() })
    }

    /// They are not written, and never will be.
    fn refuse(self, error: &Error) {
        for answer in self.answers {
            let _ = answer.send(Err(error.clone())); // nobody waits any more: fine
        }
    }
}

/// A write, or another record, that has its place in the order.
pub(crate) enum Flight {
    /// In a record of its own.
    Alone(Queued),
    /// In a record with others.
    Joined(oneshot::Receiver<Result<Version>>),
}

/// A queued record.
pub(crate) struct Queued {
    /// Taken when its outcome is known.
    pending: Option<Pending>,
    concerned: Concerned,
}

/// Whom a record's outcome concerns beside its caller.
#[derive(Clone)]
struct Concerned {
    doubts: Arc<Doubts>,
    /// Of `doubts`, when it was queued.
    recoveries: u64,
    flush_trigger: Arc<FlushTrigger>,
}

impl Concerned {
    fn tell(&self, outcome: &Result<Version>) {
        let Err(error) = outcome else { return };
        if self.doubts.recoveries.load(Ordering::Acquire) == self.recoveries {
            self.doubts.are_there.store(true, Ordering::Release);
        }
        self.flush_trigger.note_failure(error);
    }
}

/// Whether a proposal ended without a known outcome, so that nobody knows what those behind it rest on.
#[derive(Default)]
struct Doubts {
    are_there: AtomicBool,
    /// What was queued before the last recovery casts no doubt on what came after it.
    recoveries: AtomicU64,
}

impl Doubts {
    fn are_there(&self) -> bool {
        self.are_there.load(Ordering::Acquire)
    }
}

impl Flight {
    pub(crate) async fn landed(self) -> Result<Version> {
        match self {
            Self::Alone(queued) => queued.landed().await,
            // Whoever was to answer went with the server's last tasks.
            Self::Joined(answer) => answer.await.unwrap_or_else(|_| Err(Error::of(Code::ShuttingDown))),
        }
    }
}

impl Queued {
    async fn landed(mut self) -> Result<Version> {
        let Some(pending) = &mut self.pending else {
            return Err(Error::internal("proposal was awaited twice"));
        };
        let outcome = pending.await;
        self.pending = None;
        self.concerned.tell(&outcome);
        outcome
    }
}

impl Drop for Queued {
    /// Its caller went away: what becomes of it matters to others still.
    fn drop(&mut self) {
        // Without a runtime the server is ending.
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
        if let Some(pending) = self.pending.take() {
            let concerned = self.concerned.clone();
            runtime.spawn(async move { concerned.tell(&pending.await) });
        }
    }
}

impl Proposer {
    pub(crate) fn new(
        vgroup: VgroupId,
        database: Arc<DatabaseInfo>,
        group: Arc<Group<VnodeState>>,
        state: Arc<RwLock<VnodeState>>,
        clock: Arc<dyn Clock>,
        flush_trigger: Arc<FlushTrigger>,
    ) -> Self {
        let order = {
            let state = state.read();
            let overlay = Overlay::starting(state.next_table());
            Order {
                overlay,
                schemas: SchemaBlocks::default(),
                queued: state.own_records(),
                received_ns: state.received_ns(),
                recovering: false,
                waiting: Waiting::default(),
            }
        };
        Self {
            vgroup,
            group,
            state,
            database: RwLock::new(database),
            clock,
            order: Arc::new(Mutex::new(order)),
            doubts: Arc::default(),
            flush_trigger,
            is_dropped: AtomicBool::new(false),
        }
    }

    pub(crate) fn database(&self) -> Arc<DatabaseInfo> {
        Arc::clone(&self.database.read())
    }

    /// The vnode goes, and does not come back.
    pub(crate) fn dropped(&self) {
        self.is_dropped.store(true, Ordering::Release);
    }

    pub(crate) fn set_database(&self, database: Arc<DatabaseInfo>) {
        *self.database.write() = database;
    }

    /// Queues rows: from when this answers their place in the log is fixed. The part of the check that looks at every
    /// value runs beside other writes.
    pub(crate) async fn write(self: &Arc<Self>, request: WriteRequest) -> Result<(Flight, u64)> {
        let context = self.context(self.clock.now_ns());
        let shaped = write::shape(&self.state, &context, request)?;
        let affected_rows = shaped.rows();
        Ok((self.queue_write(shaped).await?, affected_rows))
    }

    async fn queue_write(self: &Arc<Self>, shaped: ShapedWrite) -> Result<Flight> {
        let mut order = self.lock().await?;
        let bytes = shaped.bytes();
        if bytes >= ALONE_BYTES {
            // Before it is resolved: it may rest on tables that those which wait make, or fail to.
            order = self.send_waiting(order).await?;
        }
        let context = self.receive(&mut order);
        let (resolved, applied) = {
            let state = self.state.read();
            order.overlay.settle(&state);
            let Order { overlay, schemas, .. } = &mut *order;
            (write::resolve(&state, overlay, schemas, &context, shaped)?, state.own_records())
        };
        let is_busy = order.queued.saturating_sub(applied) >= RECORDS_IN_FLIGHT;
        if bytes >= ALONE_BYTES || (!is_busy && order.waiting.joined.is_empty()) {
            return self.queue_alone(order, resolved).await.map(Flight::Alone);
        }
        let answer = self.join(&mut order, resolved, bytes);
        if order.waiting.bytes >= JOINED_BYTES_MAX {
            self.send_waiting(order).await?;
        }
        Ok(Flight::Joined(answer))
    }

    async fn queue_alone(self: &Arc<Self>, order: Guard, mut write: ResolvedWrite) -> Result<Queued> {
        let children = std::mem::take(&mut write.children);
        let mut record = Joined::default();
        record.add(write);
        let queued = |order: &mut Order, queued: Result<Queued>| {
            if queued.is_ok() {
                children.into_iter().for_each(|(name, child)| order.overlay.add(name, child));
            }
            queued
        };
        self.queue(order, record.checked()?, queued).await?.1
    }

    /// Puts a write to those that wait, and sees to it that they do not for long.
    fn join(
        self: &Arc<Self>,
        order: &mut Order,
        mut write: ResolvedWrite,
        bytes: usize,
    ) -> oneshot::Receiver<Result<Version>> {
        let Order { overlay, waiting, queued, .. } = order;
        for (name, child) in std::mem::take(&mut write.children) {
            waiting.children.push(name.clone());
            overlay.add(name, child);
        }
        if waiting.joined.is_empty() {
            let due = queued.saturating_sub(RECORDS_IN_FLIGHT - 1);
            tokio::spawn(Arc::clone(self).send_when_due(waiting.turn, due));
        }
        waiting.joined.add(write);
        waiting.bytes = waiting.bytes.saturating_add(bytes);
        let (answer, receiver) = oneshot::channel();
        waiting.answers.push(answer);
        receiver
    }

    /// Makes a record of the writes that wait in this `turn` once so many of our records are applied.
    async fn send_when_due(self: Arc<Self>, turn: u64, due: u64) {
        let is_due = || self.state.read().own_records() >= due || self.doubts.are_there();
        // Where that takes for ever, the queue decides what becomes of them.
        let _ = self.until(is_due).await;
        // An error has reached those who wait already.
        if let Ok(order) = self.lock().await
            && order.waiting.turn == turn
        {
            // They are told themselves.
            let _ = self.send_waiting(order).await;
        }
    }

    /// Makes a record of the writes that wait, if any do.
    async fn send_waiting(self: &Arc<Self>, mut order: Guard) -> Result<Guard> {
        if order.waiting.joined.is_empty() {
            return Ok(order);
        }
        let Waiting { joined, children, answers, .. } = order.waiting.take();
        let told = move |order: &mut Order, queued: Result<Queued>| match queued {
            Ok(queued) => {
                tokio::spawn(async move {
                    let landed = queued.landed().await;
                    for answer in answers {
                        let _ = answer.send(landed.clone()); // nobody waits any more: fine
                    }
                });
            }
            Err(error) => {
                order.overlay.forget(&children);
                Waiting { answers, ..Waiting::default() }.refuse(&error);
            }
        };
        match joined.checked() {
            Ok(checked) => self.queue(order, checked, told).await.map(|(order, ())| order),
            Err(error) => {
                told(&mut order, Err(error));
                Ok(order)
            }
        }
    }

    /// Queues a record whose check needs no more than the applied state shows, in spite of what is in flight. `check`
    /// answers `None` where there is nothing to do; its argument says whether nothing is in flight.
    pub(crate) async fn pipelined(
        self: &Arc<Self>,
        check: impl FnOnce(&VnodeState, &Context, bool) -> Result<Option<Checked>>,
    ) -> Result<Option<Version>> {
        let flight = {
            let mut order = self.lock().await?;
            let context = self.receive(&mut order);
            let checked = {
                let state = self.state.read();
                check(&state, &context, state.own_records() >= order.queued)?
            };
            match checked {
                Some(checked) => self.queue(order, checked, |_, queued| queued).await?.1?,
                None => return Ok(None),
            }
        };
        flight.landed().await.map(Some)
    }

    /// Queues a record with nothing else in flight, and keeps the others waiting until it is applied.
    pub(crate) async fn exclusive(
        self: &Arc<Self>,
        check: impl FnOnce(&VnodeState, &Context, &mut Overlay) -> Result<Option<Checked>>,
    ) -> Result<Option<Version>> {
        let mut order = self.send_waiting(self.lock().await?).await?;
        self.drain(&order).await?;
        let context = self.receive(&mut order);
        let checked = {
            let state = self.state.read();
            order.overlay.settle(&state);
            check(&state, &context, &mut order.overlay)?
        };
        let Some(checked) = checked else { return Ok(None) };
        let (order, flight) = self.queue(order, checked, |_, queued| queued).await?;
        // Together: a record whose append fails is never applied, and only its outcome says so.
        let applied = async move { self.drain(&order).await };
        let (version, ()) = futures::future::try_join(flight?.landed(), applied).await?;
        Ok(Some(version))
    }

    /// As [`exclusive`](Self::exclusive), and fsynced before it answers at every WAL level. For control records, which the
    /// mnode counts as done from then on. It also syncs if there is nothing to do: the first try may still be unsynced.
    pub(crate) async fn durable(
        self: &Arc<Self>,
        check: impl FnOnce(&VnodeState, &Context, &mut Overlay) -> Result<Option<Checked>>,
    ) -> Result<Option<Version>> {
        let version = self.exclusive(check).await?;
        self.sync().await?;
        Ok(version)
    }

    /// Makes every applied record durable.
    pub(crate) async fn sync(&self) -> Result<()> {
        if self.group.sync().await.is_ok() {
            return Ok(());
        }
        // Only a proposal heals the log after a failed fsync, and a retry that finds nothing to do makes none.
        self.doubts.are_there.store(true, Ordering::Release);
        drop(self.lock().await?);
        self.group.sync().await.map(drop)
    }

    /// Runs `work` while nothing of ours is in flight and nothing can be queued.
    pub(crate) async fn at_rest<T>(self: &Arc<Self>, work: impl FnOnce() -> T) -> Result<T> {
        let order = self.send_waiting(self.lock().await?).await?;
        self.drain(&order).await?;
        Ok(work())
    }

    fn context(&self, now_ns: i64) -> Context {
        Context { vgroup: self.vgroup, database: self.database(), now_ns }
    }

    /// The context of the next record: its receive time is fixed here and never falls.
    fn receive(&self, order: &mut Order) -> Context {
        order.received_ns = order.received_ns.max(self.clock.now_ns());
        self.context(order.received_ns)
    }

    /// Queues a record of what was received up to now, and does `then` with the outcome before anybody else has the order.
    ///
    /// Both happen whatever becomes of the caller: one that went away in the middle would leave an order of which nobody
    /// knows whether it holds the record.
    async fn queue<T: Send + 'static>(
        self: &Arc<Self>,
        order: Guard,
        checked: Checked,
        then: impl FnOnce(&mut Order, Result<Queued>) -> T + Send + 'static,
    ) -> Result<(Guard, T)> {
        let (proposer, proposal) = (Arc::clone(self), checked.proposal(order.received_ns));
        let group = Arc::clone(&self.group);
        let mut queueing = Box::pin(async move { group.enqueue(proposal).await });
        let first = futures::poll!(&mut queueing);
        let finish = move |mut order: Guard, queued| {
            let queued = proposer.queued(&mut order, queued);
            let done = then(&mut order, queued);
            (order, done)
        };
        match first {
            Poll::Ready(queued) => Ok(finish(order, queued)),
            Poll::Pending => {
                let rest = tokio::spawn(async move { finish(order, queueing.await) });
                rest.await.map_err(|_| Error::of(Code::ShuttingDown))
            }
        }
    }

    fn queued(&self, order: &mut Order, queued: Result<Pending>) -> Result<Queued> {
        let pending = queued.map_err(|error| self.told(error))?;
        order.queued += 1;
        let concerned = Concerned {
            recoveries: self.doubts.recoveries.load(Ordering::Acquire),
            doubts: Arc::clone(&self.doubts),
            flush_trigger: Arc::clone(&self.flush_trigger),
        };
        Ok(Queued { pending: Some(pending), concerned })
    }

    /// What a caller is told when the group takes no record, or none any more. A server that closes down comes back; a
    /// database that is dropped does not.
    fn told(&self, error: Error) -> Error {
        self.flush_trigger.note_failure(&error);
        match error.code() {
            Code::ShuttingDown if self.is_dropped.load(Ordering::Acquire) => {
                Error::with(Code::DatabaseDropping, &self.database().name)
            }
            _ => error,
        }
    }

    async fn lock(&self) -> Result<Guard> {
        let mut order = Arc::clone(&self.order).lock_owned().await;
        let fault = self.state.read().fault().cloned();
        if let Some(fault) = fault {
            order.waiting.take().refuse(&fault);
            return Err(fault);
        }
        if order.recovering || self.doubts.are_there() {
            // They may rest on children of a write that is lost.
            order.waiting.take().refuse(&Error::of(Code::Conflict));
            self.recover(&mut order).await?;
        }
        Ok(order)
    }

    /// Waits until everything queued so far is applied.
    async fn drain(&self, order: &Order) -> Result<()> {
        self.until(|| self.state.read().own_records() >= order.queued || self.doubts.are_there()).await?;
        if self.doubts.are_there() { Err(Error::of(Code::Conflict)) } else { Ok(()) }
    }

    /// Some proposals ended without a known outcome: whatever of them is in the log is found again when the group has
    /// mended itself, and that is so once another record of ours is applied.
    async fn recover(&self, order: &mut Order) -> Result<()> {
        order.recovering = true;
        let settled = tokio::time::timeout(DRAIN_MAX, self.group.settled()).await;
        settled.map_err(|_| Error::of(Code::Conflict))?;
        let nobody = OffsetRecord::DropGroup { topic: model::TopicId(0), group: String::new() };
        let barrier = Checked::new(wal::Kind::Offset, nobody.encode())?;
        let passed = self.group.propose(barrier.proposal(order.received_ns)).await;
        passed.map_err(|error| self.told(error))?;
        order.overlay.clear();
        order.queued = self.state.read().own_records();
        self.doubts.recoveries.fetch_add(1, Ordering::AcqRel);
        self.doubts.are_there.store(false, Ordering::Release);
        order.recovering = false;
        Ok(())
    }

    /// Waits for something that comes with the application of a record, or soon after.
    async fn until(&self, done: impl Fn() -> bool) -> Result<()> {
        const LOOK_AGAIN: Duration = Duration::from_millis(20);
        let applied = self.group.applied();
        let wait = async {
            loop {
                let seen = applied.get();
                if done() {
                    return;
                }
                let _ = tokio::time::timeout(LOOK_AGAIN, applied.passed(seen)).await;
            }
        };
        tokio::time::timeout(DRAIN_MAX, wait).await.map_err(|_| Error::of(Code::Conflict))
    }
}

impl fmt::Debug for Proposer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Proposer").field("vgroup", &self.vgroup).finish_non_exhaustive()
    }
}
