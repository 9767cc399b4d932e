//! Orders proposals, batches small writes, and recovers after a proposal fails.
//!
//! A write is queued at once while fewer than [`RECORDS_IN_FLIGHT`] records are in flight. Otherwise it joins a
//! [`WriteBatch`], which becomes one record when the oldest record in flight is applied. A single write is therefore
//! never delayed, and under load the records grow until the log keeps up.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::Poll;
use std::time::Duration;

use model::{Clock, Code, DatabaseInfo, Error, Result, Version, VgroupId};
use parking_lot::RwLock;
use raft::{Group, Pending};
use tokio::sync::{Mutex, OwnedMutexGuard, oneshot};

use super::claims::Claims;
use super::resend::{self, IdsInFlight};
use super::times::Assigner;
use super::write::{self, ValidatedWrite};
use super::{
    Ack, Checked, Context, Overlay, RecordBuilder, ResolvedWrite, SchemaBlocks, TimesRequest, WriteRequest,
};
use crate::flush_trigger::FlushTrigger;
use crate::record::{OffsetRecord, WriteId};
use crate::state::{GeneratedTimes, VnodeState, WriteStatus};

/// How long an exclusive change waits for the records in flight. Far above any disk latency. After it, the caller may
/// retry.
const DRAIN_MAX: Duration = Duration::from_secs(30);

/// How long a closing vnode waits for the records in flight. A leader without a quorum would never commit them.
const FINISH_MAX: Duration = Duration::from_secs(2);

/// The most read barriers for one request.
const CONFIRM_ATTEMPTS_MAX: usize = 2;
/// How long a leader may take to step down after a failed read barrier.
const STEP_DOWN_MAX: Duration = Duration::from_secs(1);

/// Writes are batched while this many records are queued but not applied. With two, one is applied while the next is
/// written.
const RECORDS_IN_FLIGHT: u64 = 2;
/// A batch of this size is queued at once, however many records are in flight.
const BATCH_BYTES_MAX: usize = 256 << 10;
/// A write of at least this size gets its own record, because the overhead of a record is small in comparison.
const UNBATCHED_BYTES_MIN: usize = 64 << 10;

type Guard = OwnedMutexGuard<Pipeline>;

/// The proposer of one vnode.
pub(crate) struct Proposer {
    vgroup: VgroupId,
    group: Arc<Group<VnodeState>>,
    state: Arc<RwLock<VnodeState>>,
    database: RwLock<Arc<DatabaseInfo>>,
    clock: Arc<dyn Clock>,
    pipeline: Arc<Mutex<Pipeline>>,
    recovery: Arc<RecoveryState>,
    flush_trigger: Arc<FlushTrigger>,
    /// Only for the validation of a request, while `pipeline` is locked.
    pub(crate) claims: parking_lot::Mutex<Claims>,
    /// The vnode is being removed.
    is_dropped: AtomicBool,
}

/// The state that each proposal leaves for the next one.
#[derive(Default)]
struct Pipeline {
    /// The term that the other fields belong to; `None` before the first request.
    term: Option<u64>,
    overlay: Overlay,
    ids: IdsInFlight,
    schemas: SchemaBlocks,
    /// The generated timestamps of the applied state and of this term's proposals.
    generated: GeneratedTimes,
    /// The value of [`VnodeState::own_records`] once everything that was queued in this term is applied.
    queued: u64,
    /// The number of the first row of the next Data record.
    next_row: u64,
    /// The WAL could not be written at opening, so its padding may have yet to move the row numbers.
    may_be_unpadded: bool,
    /// An exclusive record may be in flight, because its caller was cancelled. Nothing may be validated until it is
    /// applied.
    is_exclusive: bool,
    received_ns: i64,
    /// True during recovery. If the next lock holder finds it true, that recovery was cancelled.
    is_recovering: bool,
    /// Accepted writes that are not in a record yet. They precede the next write that is queued.
    batch: WriteBatch,
}

/// Writes that will share one record.
#[derive(Default)]
struct WriteBatch {
    record: RecordBuilder,
    bytes: usize,
    /// That of all its writes.
    ack: Ack,
    /// Names of the child tables that these writes have added to the overlay.
    children: Vec<String>,
    replies: Vec<oneshot::Sender<Result<Version>>>,
    /// Incremented for each batch, so that a flush task can tell that its batch has already been flushed.
    generation: u64,
}

impl WriteBatch {
    fn take(&mut self) -> Self {
        let generation = self.generation + 1;
        std::mem::replace(self, Self { generation, ..Self::default() })
    }

    /// Fails the writes. None of them is ever appended.
    fn reject(self, error: &Error) {
        for reply in self.replies {
            let _ = reply.send(Err(error.clone())); // Fails only if the caller was cancelled.
        }
    }
}

/// A write whose position in the WAL order is fixed.
pub(crate) enum AcceptedWrite {
    /// Has its own record.
    Single(Queued),
    /// Shares a record with other writes.
    Batched(oneshot::Receiver<Result<Version>>),
    /// A resend of the write in the applied record of this version, and the fsync that it still waits for.
    Applied(Version, Option<Pending>),
}

/// A queued record.
pub(crate) struct Queued {
    /// Taken when its outcome is known.
    pending: Option<Pending>,
    listeners: OutcomeListeners,
}

/// The components that must learn of a failed proposal, besides its caller.
#[derive(Clone)]
struct OutcomeListeners {
    recovery: Arc<RecoveryState>,
    /// The value of [`RecoveryState::recoveries`] when the record was queued.
    recoveries: u64,
    flush_trigger: Arc<FlushTrigger>,
}

impl OutcomeListeners {
    fn notify(&self, outcome: &Result<Version>) {
        let Err(error) = outcome else { return };
        if self.recovery.recoveries.load(Ordering::Acquire) == self.recoveries {
            self.recovery.is_needed.store(true, Ordering::Release);
        }
        self.flush_trigger.note_failure(error);
    }
}

/// Whether a proposal ended with an unknown outcome. Later proposals may depend on it, so the pipeline must recover.
#[derive(Default)]
struct RecoveryState {
    is_needed: AtomicBool,
    /// Counts recoveries. A failure of a record that was queued before the last recovery does not need another one.
    recoveries: AtomicU64,
}

impl RecoveryState {
    fn is_needed(&self) -> bool {
        self.is_needed.load(Ordering::Acquire)
    }
}

impl AcceptedWrite {
    pub(crate) async fn outcome(self) -> Result<Version> {
        match self {
            Self::Applied(version, None) => Ok(version),
            Self::Applied(version, Some(sync)) => sync.await.map(|_| version),
            Self::Single(queued) => queued.outcome().await,
            // The sender is dropped only when the runtime shuts down.
            Self::Batched(reply) => reply.await.unwrap_or_else(|_| Err(Error::of(Code::ShuttingDown))),
        }
    }
}

impl Queued {
    async fn outcome(mut self) -> Result<Version> {
        let Some(pending) = &mut self.pending else {
            return Err(Error::internal("proposal was awaited twice"));
        };
        let outcome = pending.await;
        self.pending = None;
        self.listeners.notify(&outcome);
        outcome
    }
}

impl Drop for Queued {
    /// Reports the outcome to the listeners even if the caller was cancelled.
    fn drop(&mut self) {
        // There is no runtime during shutdown.
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
        if let Some(pending) = self.pending.take() {
            let listeners = self.listeners.clone();
            runtime.spawn(async move { listeners.notify(&pending.await) });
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
        let pipeline = Pipeline { may_be_unpadded: group.failure().is_some(), ..Pipeline::default() };
        Self {
            vgroup,
            group,
            state,
            database: RwLock::new(database),
            clock,
            pipeline: Arc::new(Mutex::new(pipeline)),
            recovery: Arc::default(),
            flush_trigger,
            claims: parking_lot::Mutex::default(),
            is_dropped: AtomicBool::new(false),
        }
    }

    pub(crate) fn database(&self) -> Arc<DatabaseInfo> {
        Arc::clone(&self.database.read())
    }

    /// Marks the vnode as permanently removed.
    pub(crate) fn mark_dropped(&self) {
        self.is_dropped.store(true, Ordering::Release);
    }

    pub(crate) fn set_database(&self, database: Arc<DatabaseInfo>) {
        *self.database.write() = database;
    }

    /// Queues rows. When this returns, their position in the WAL order is fixed. Values are validated outside the lock,
    /// concurrently with other writes.
    ///
    /// With a `term`, the write is queued in that term or not at all. With an `id`, it is queued at most once.
    pub(crate) async fn write(
        self: &Arc<Self>,
        term: Option<u64>,
        id: Option<WriteId>,
        request: &WriteRequest,
    ) -> Result<AcceptedWrite> {
        let context = self.context(term.map_or_else(|| self.serving_term(), Ok)?);
        let validated = match write::validate(&self.state, &context, id, request) {
            Err(error) if id.is_none() => return self.confirm_leadership(context.term, Err(error)).await,
            // The first attempt may have been applied before a DROP, an ALTER or the seal made the write invalid.
            validated => validated,
        };
        let pipeline = self.lock().await?;
        if term.is_some() && term != pipeline.term {
            return Err(self.not_leader());
        }
        let (pipeline, status) = match id {
            Some(id) => self.status_of(pipeline, id).await?,
            None => (pipeline, WriteStatus::New),
        };
        match (status, validated) {
            // An applied record is committed, so this answer needs no read barrier.
            (WriteStatus::Applied(version), _) => {
                let sync = (request.ack == Ack::Durable).then(|| self.group.acknowledged());
                Ok(AcceptedWrite::Applied(version, sync))
            }
            (WriteStatus::Forgotten, _) => Err(resend::forgotten(self.vgroup)),
            (_, Ok(validated)) => self.queue_write(pipeline, status, validated, request).await,
            (_, Err(error)) => {
                drop(pipeline);
                self.confirm_leadership(context.term, Err(error)).await
            }
        }
    }

    /// Looks a write up in the applied state, after waiting for the proposals in flight if they could change the answer.
    async fn status_of(self: &Arc<Self>, mut pipeline: Guard, id: WriteId) -> Result<(Guard, WriteStatus)> {
        let (status, applied) = {
            let state = self.state.read();
            (state.producers.status(id), state.own_records())
        };
        if applied >= pipeline.queued && pipeline.batch.record.is_empty() {
            pipeline.ids.clear();
        }
        if status != WriteStatus::New || !pipeline.ids.covers(id) {
            return Ok((pipeline, status));
        }
        let mut pipeline = self.drain(pipeline).await?;
        pipeline.ids.clear();
        let status = self.state.read().producers.status(id);
        Ok((pipeline, status))
    }

    async fn queue_write(
        self: &Arc<Self>,
        mut pipeline: Guard,
        status: WriteStatus,
        validated: ValidatedWrite<'_>,
        request: &WriteRequest,
    ) -> Result<AcceptedWrite> {
        let bytes = validated.bytes();
        if bytes >= UNBATCHED_BYTES_MIN || request.ack != pipeline.batch.ack {
            // Flush before resolving: this write may use tables that the batch creates, and queueing the batch may
            // fail.
            pipeline = self.flush_batch(pipeline).await?;
        }
        let context = self.receive(&mut pipeline);
        let (resolved, applied) = {
            let state = self.state.read();
            pipeline.overlay.remove_applied(&state);
            let Pipeline { overlay, schemas, .. } = &mut *pipeline;
            let allowed = context
                .check_fence(&state, request.fence)
                .and_then(|()| self.claims.lock().admit_write(&context, request));
            let resolved =
                allowed.and_then(|()| write::resolve(&state, overlay, schemas, &context, validated));
            (state.tables.check().and(resolved), state.own_records())
        };
        // A skipped write is validated first, because that usually finds the error of its first attempt.
        let mut resolved = match resolved {
            Ok(_) if status == WriteStatus::Skipped => return Err(resend::skipped(self.vgroup)),
            Ok(resolved) => resolved,
            Err(error) => {
                drop(pipeline);
                return self.confirm_leadership(context.term, Err(error)).await;
            }
        };
        if pipeline.may_be_unpadded {
            self.group.make_writable().await.map_err(|error| self.report_error(error))?;
            pipeline.next_row = self.state.read().rows.next();
            pipeline.may_be_unpadded = false;
        }
        if !request.generated.is_empty() {
            Self::assigner(&mut pipeline, &context).write(request, &mut resolved)?;
        }
        if let Some(id) = resolved.record.id {
            pipeline.ids.add(id);
        }
        let is_busy = pipeline.queued.saturating_sub(applied) >= RECORDS_IN_FLIGHT;
        if bytes >= UNBATCHED_BYTES_MIN || (!is_busy && pipeline.batch.record.is_empty()) {
            return self.queue_single(pipeline, resolved, request.ack).await.map(AcceptedWrite::Single);
        }
        pipeline.batch.ack = request.ack;
        let reply = self.add_to_batch(&mut pipeline, resolved, bytes);
        if pipeline.batch.bytes >= BATCH_BYTES_MAX {
            self.flush_batch(pipeline).await?;
        }
        Ok(AcceptedWrite::Batched(reply))
    }

    async fn queue_single(
        self: &Arc<Self>,
        pipeline: Guard,
        mut write: ResolvedWrite,
        ack: Ack,
    ) -> Result<Queued> {
        let children = std::mem::take(&mut write.children);
        let mut record = RecordBuilder::default();
        record.add(write);
        let (first_row, rows) = (pipeline.next_row, record.rows());
        let queued = move |pipeline: &mut Pipeline, queued: Result<Queued>| {
            if queued.is_ok() {
                pipeline.next_row = first_row.saturating_add(rows);
                children.into_iter().for_each(|(name, child)| pipeline.overlay.add(name, child));
            }
            queued
        };
        self.queue(pipeline, record.checked(first_row)?.with_ack(ack), queued).await?.1
    }

    /// Adds a write to the batch. The first write of a batch spawns the task that flushes it.
    fn add_to_batch(
        self: &Arc<Self>,
        pipeline: &mut Pipeline,
        mut write: ResolvedWrite,
        bytes: usize,
    ) -> oneshot::Receiver<Result<Version>> {
        let Pipeline { term, overlay, batch, queued, .. } = pipeline;
        for (name, child) in std::mem::take(&mut write.children) {
            batch.children.push(name.clone());
            overlay.add(name, child);
        }
        if batch.record.is_empty() {
            let due = queued.saturating_sub(RECORDS_IN_FLIGHT - 1);
            tokio::spawn(Arc::clone(self).flush_batch_when_due(*term, batch.generation, due));
        }
        batch.record.add(write);
        batch.bytes = batch.bytes.saturating_add(bytes);
        let (reply, receiver) = oneshot::channel();
        batch.replies.push(reply);
        receiver
    }

    /// Flushes the batch of this `generation` once `due` of this leader's records are applied.
    async fn flush_batch_when_due(self: Arc<Self>, term: Option<u64>, generation: u64, due: u64) {
        // After a timeout, flush anyway and let the queue decide the outcome.
        let _ = self.until_applied(term, due).await;
        // If locking fails, it has already rejected the batch.
        if let Ok(pipeline) = self.lock().await
            && pipeline.batch.generation == generation
        {
            // Errors reach the writes through their reply channels.
            let _ = self.flush_batch(pipeline).await;
        }
    }

    /// Queues the batch as one record, unless it is empty.
    async fn flush_batch(self: &Arc<Self>, mut pipeline: Guard) -> Result<Guard> {
        if pipeline.batch.record.is_empty() {
            return Ok(pipeline);
        }
        let WriteBatch { record, children, replies, ack, .. } = pipeline.batch.take();
        let writers = Some(u32::try_from(replies.len()).unwrap_or(u32::MAX));
        let (first_row, rows) = (pipeline.next_row, record.rows());
        let on_queued = move |pipeline: &mut Pipeline, queued: Result<Queued>| match queued {
            Ok(queued) => {
                pipeline.next_row = first_row.saturating_add(rows);
                tokio::spawn(async move {
                    let outcome = queued.outcome().await;
                    for reply in replies {
                        let _ = reply.send(outcome.clone()); // Fails only if the caller was cancelled.
                    }
                });
            }
            Err(error) => {
                pipeline.overlay.forget(&children);
                WriteBatch { replies, ..WriteBatch::default() }.reject(&error);
            }
        };
        match record.checked(first_row).map(|checked| Checked { writers, ..checked }.with_ack(ack)) {
            Ok(checked) => self.queue(pipeline, checked, on_queued).await.map(|(pipeline, ())| pipeline),
            Err(error) => {
                on_queued(&mut pipeline, Err(error));
                Ok(pipeline)
            }
        }
    }

    /// Generates timestamps without writing rows, and returns the ticks of all requests. If the first tick had to move,
    /// the writes that got timestamps earlier are applied when it returns, so that a query finds the ticks that they took.
    pub(crate) async fn reserve_times(self: &Arc<Self>, requests: Vec<TimesRequest>) -> Result<Vec<i64>> {
        let proposed = requests.iter().find_map(|request| request.ticks.first()).copied();
        let mut pipeline = self.lock().await?;
        let context = self.receive(&mut pipeline);
        let is_alone = self.group.status().borrow().voters.len() == 1;
        let (ticks, checked) = {
            let state = self.state.read();
            context.check_not_sealed(&state)?;
            requests.iter().try_for_each(|request| context.check_not_moved(&state, &request.table))?;
            Self::assigner(&mut pipeline, &context).reserve(requests, is_alone.then_some(&state.generated))?
        };
        let has_moved = ticks.first().copied() != proposed;
        if has_moved {
            pipeline = self.flush_batch(pipeline).await?;
        }
        let Some(checked) = checked else {
            let (term, records) = (pipeline.term, pipeline.queued);
            drop(pipeline);
            if has_moved {
                self.until_applied(term, records).await?;
            }
            return Ok(ticks);
        };
        let queued = self.queue(pipeline, checked, |_, queued| queued).await?.1?;
        queued.outcome().await.map(|_| ticks)
    }

    fn assigner<'a>(pipeline: &'a mut Pipeline, context: &Context) -> Assigner<'a> {
        Assigner { times: &mut pipeline.generated, precision: context.precision(), now_ns: context.now_ns }
    }

    /// Queues a record that can be validated against the applied state while others are in flight. `check` returns
    /// `None` if there is nothing to do. Its last argument is true if nothing is in flight.
    pub(crate) async fn pipelined(
        self: &Arc<Self>,
        check: impl FnOnce(&VnodeState, &Context, bool) -> Result<Option<Checked>>,
    ) -> Result<Option<Version>> {
        let mut pipeline = self.lock().await?;
        let context = self.receive(&mut pipeline);
        let checked = {
            let state = self.state.read();
            check(&state, &context, state.own_records() >= pipeline.queued)
        };
        let Ok(Some(checked)) = checked else {
            drop(pipeline);
            return self.confirm_leadership(context.term, checked.map(|_| None)).await;
        };
        let queued = self.queue(pipeline, checked, |_, queued| queued).await?.1?;
        queued.outcome().await.map(Some)
    }

    /// Queues a record once nothing is in flight, and blocks other requests until it is applied.
    pub(crate) async fn exclusive(
        self: &Arc<Self>,
        check: impl FnOnce(&VnodeState, &Context, &mut Overlay) -> Result<Option<Checked>>,
    ) -> Result<Option<Version>> {
        self.exclusive_all(|state, context, overlay| check(state, context, overlay).map(Vec::from_iter)).await
    }

    /// Like [`exclusive`](Self::exclusive), for records that are queued without waiting for each other. Returns the last
    /// one's version. After an error, the first of them may be applied.
    pub(crate) async fn exclusive_all(
        self: &Arc<Self>,
        check: impl FnOnce(&VnodeState, &Context, &mut Overlay) -> Result<Vec<Checked>>,
    ) -> Result<Option<Version>> {
        let mut pipeline = self.lock_drained().await?;
        let context = self.receive(&mut pipeline);
        let checked = {
            let state = self.state.read();
            pipeline.overlay.remove_applied(&state);
            check(&state, &context, &mut pipeline.overlay)
        };
        match checked {
            Ok(records) if !records.is_empty() => self.queue_exclusive(pipeline, records).await,
            unchanged => {
                drop(pipeline);
                self.confirm_leadership(context.term, unchanged.map(|_| None)).await
            }
        }
    }

    async fn queue_exclusive(
        self: &Arc<Self>,
        mut pipeline: Guard,
        records: Vec<Checked>,
    ) -> Result<Option<Version>> {
        pipeline.is_exclusive = true;
        let mut all = Vec::with_capacity(records.len());
        for checked in records {
            let (held, queued) = self.queue(pipeline, checked, |_, queued| queued).await?;
            pipeline = held;
            all.push(queued?);
        }
        drop(pipeline);
        let outcome = async {
            let mut last = None;
            for queued in all {
                last = Some(queued.outcome().await?);
            }
            Ok(last)
        };
        tokio::time::timeout(DRAIN_MAX, outcome)
            .await
            .unwrap_or_else(|_| Err(Error::of(Code::OutcomeUnknown)))
    }

    /// Like [`exclusive`](Self::exclusive), but fsyncs before it returns, at every WAL level. For control records,
    /// which the mnode then considers done. It also syncs if there is nothing to do, because an earlier attempt may
    /// still be unsynced.
    pub(crate) async fn durable(
        self: &Arc<Self>,
        check: impl FnOnce(&VnodeState, &Context, &mut Overlay) -> Result<Option<Checked>>,
    ) -> Result<Option<Version>> {
        let version = self.exclusive(check).await?;
        self.sync().await?;
        Ok(version)
    }

    /// Call this before a request succeeds without a record of its own. The record that has made it needless may not be
    /// durable yet.
    pub(crate) async fn acknowledge_unchanged(&self, ack: Ack) -> Result<()> {
        match ack {
            Ack::Durable => self.group.acknowledged().await.map(drop),
            Ack::Applied => Ok(()),
        }
    }

    /// Makes every applied record durable.
    pub(crate) async fn sync(&self) -> Result<()> {
        let Err(failure) = self.group.sync().await else { return Ok(()) };
        // Only a proposal repairs the log after a failed fsync, and a retry with nothing to do proposes nothing.
        self.recovery.is_needed.store(true, Ordering::Release);
        // NotLeader would tell the caller that its record was not applied.
        drop(
            self.lock()
                .await
                .map_err(|error| if error.code() == Code::NotLeader { failure } else { error })?,
        );
        self.group.sync().await.map(drop)
    }

    /// Tries to make the log writable again after a storage error. For a flush, which reports the error if it remains.
    pub(crate) async fn recover_log(&self) {
        if self.group.failure().is_some() {
            drop(self.lock().await);
        }
    }

    /// Flushes the batch and waits briefly for the records in flight. Their callers receive the outcome.
    pub(crate) async fn finish(self: &Arc<Self>) {
        drop(tokio::time::timeout(FINISH_MAX, self.lock_drained()).await);
    }

    /// The context of a request that arrives now.
    pub(crate) fn context(&self, term: u64) -> Context {
        Context { vgroup: self.vgroup, database: self.database(), now_ns: self.clock.now_ns(), term }
    }

    /// The context of the next record. Assigns its receive time.
    fn receive(&self, pipeline: &mut Pipeline) -> Context {
        let context = self.context(pipeline.term.unwrap_or_default());
        pipeline.received_ns = model::next_record_time(pipeline.received_ns, context.now_ns);
        Context { now_ns: pipeline.received_ns, ..context }
    }

    /// Returns `answer`, which depends only on the applied state, once a quorum has confirmed that this replica still
    /// leads in `term`. Otherwise another leader may have changed that state.
    async fn confirm_leadership<T>(&self, term: u64, answer: Result<T>) -> Result<T> {
        for _ in 0..CONFIRM_ATTEMPTS_MAX {
            let barrier = self.group.read_barrier().await;
            if self.serving_term()? != term {
                return Err(self.not_leader());
            }
            if barrier.is_ok() {
                return answer;
            }
            let mut status = self.group.status();
            let ended = status.wait_for(|status| status.serving_term != Some(term));
            if tokio::time::timeout(STEP_DOWN_MAX, ended).await.is_ok() {
                return Err(self.not_leader());
            }
        }
        // The code is not `NotLeader`, because that promises that the term accepts no later write.
        Err(Error::with(
            Code::Conflict,
            format_args!("no quorum confirmed the leader of vgroup={}", self.vgroup),
        ))
    }

    /// Like [`Group::serving_term`], but reports a dropped vnode as such.
    pub(crate) fn serving_term(&self) -> Result<u64> {
        self.group.serving_term().map_err(|error| self.report_error(error))
    }

    /// Like [`Group::read_barrier`], but reports a dropped vnode as such.
    pub(crate) async fn read_barrier(&self) -> Result<()> {
        self.group.read_barrier().await.map_err(|error| self.report_error(error))
    }

    fn is_serving(&self, term: Option<u64>) -> bool {
        self.group.serving_term().is_ok_and(|serving| Some(serving) == term)
    }

    fn not_leader(&self) -> Error {
        self.serving_term().err().unwrap_or_else(|| Error::not_leader(self.vgroup.0, None))
    }

    /// Queues a record with the latest receive time, and calls `then` with the result before the lock is released.
    ///
    /// Both steps complete even if the caller is cancelled. Otherwise the pipeline would not know whether the record
    /// was queued.
    async fn queue<T: Send + 'static>(
        self: &Arc<Self>,
        pipeline: Guard,
        checked: Checked,
        then: impl FnOnce(&mut Pipeline, Result<Queued>) -> T + Send + 'static,
    ) -> Result<(Guard, T)> {
        let (proposer, proposal) = (Arc::clone(self), checked.proposal(pipeline.received_ns));
        let (group, term) = (Arc::clone(&self.group), pipeline.term.unwrap_or_default());
        let mut queueing = Box::pin(async move { group.enqueue_in(term, proposal).await });
        let first = futures::poll!(&mut queueing);
        let finish = move |mut pipeline: Guard, queued| {
            let queued = proposer.queued(&mut pipeline, queued);
            let done = then(&mut pipeline, queued);
            (pipeline, done)
        };
        match first {
            Poll::Ready(queued) => Ok(finish(pipeline, queued)),
            Poll::Pending => {
                let rest = tokio::spawn(async move { finish(pipeline, queueing.await) });
                rest.await.map_err(|_| Error::of(Code::ShuttingDown))
            }
        }
    }

    fn queued(&self, pipeline: &mut Pipeline, queued: Result<Pending>) -> Result<Queued> {
        let pending = queued.map_err(|error| self.report_error(error))?;
        pipeline.queued += 1;
        let listeners = OutcomeListeners {
            recoveries: self.recovery.recoveries.load(Ordering::Acquire),
            recovery: Arc::clone(&self.recovery),
            flush_trigger: Arc::clone(&self.flush_trigger),
        };
        Ok(Queued { pending: Some(pending), listeners })
    }

    /// Reports a Raft group's error to the flush trigger, and returns the error for the caller. A shutdown is temporary
    /// and a dropped database is not, so they get different codes.
    fn report_error(&self, error: Error) -> Error {
        self.flush_trigger.note_failure(&error);
        match error.code() {
            Code::ShuttingDown if self.is_dropped.load(Ordering::Acquire) => {
                Error::with(Code::DatabaseDropping, &self.database().name)
            }
            _ => error,
        }
    }

    /// Locks the pipeline and prepares it to validate a request in the current term.
    async fn lock(&self) -> Result<Guard> {
        let mut pipeline = Arc::clone(&self.pipeline).lock_owned().await;
        if let Err(error) = self.prepare(&mut pipeline).await {
            let batch = pipeline.batch.take();
            pipeline.overlay.forget(&batch.children);
            batch.reject(&error);
            return Err(error);
        }
        Ok(pipeline)
    }

    async fn prepare(&self, pipeline: &mut Pipeline) -> Result<()> {
        if let Some(fault) = self.state.read().fault() {
            return Err(fault.clone());
        }
        self.enter_term(pipeline)?;
        if pipeline.is_exclusive {
            self.until_applied(pipeline.term, pipeline.queued).await?;
            pipeline.is_exclusive = false;
        }
        if pipeline.is_recovering || self.recovery.is_needed() {
            self.recover(pipeline).await?;
            self.enter_term(pipeline)?;
        }
        Ok(())
    }

    /// Resets the pipeline if the term has changed. The leader has then applied all surviving records of earlier terms.
    fn enter_term(&self, pipeline: &mut Pipeline) -> Result<()> {
        let term = Some(self.serving_term()?);
        if pipeline.term != term {
            pipeline.term = term;
            self.reset(pipeline, &self.not_leader());
        }
        Ok(())
    }

    /// Forgets the proposals in flight. Batched writes are rejected, because they may use tables of a write that was
    /// lost.
    fn reset(&self, pipeline: &mut Pipeline, error: &Error) {
        pipeline.batch.take().reject(error);
        pipeline.overlay.clear();
        pipeline.ids.clear();
        let state = self.state.read();
        pipeline.queued = state.own_records();
        pipeline.next_row = state.rows.next();
        pipeline.generated.clone_from(&state.generated);
        pipeline.received_ns = state.received_ns();
        (pipeline.is_recovering, pipeline.is_exclusive) = (false, false);
        self.recovery.recoveries.fetch_add(1, Ordering::AcqRel);
        self.recovery.is_needed.store(false, Ordering::Release);
    }

    /// Locks the pipeline and waits until all queued records are applied.
    async fn lock_drained(self: &Arc<Self>) -> Result<Guard> {
        self.drain(self.lock().await?).await
    }

    /// Waits until everything that was accepted is applied.
    async fn drain(self: &Arc<Self>, pipeline: Guard) -> Result<Guard> {
        let pipeline = self.flush_batch(pipeline).await?;
        self.until_applied(pipeline.term, pipeline.queued).await?;
        if !self.recovery.is_needed() {
            return Ok(pipeline);
        }
        self.serving_term()?;
        Err(Error::of(Code::Conflict))
    }

    /// Recovers after proposals with an unknown outcome by proposing a no-op as a barrier. Once the barrier is applied,
    /// the group has recovered and every proposal that reached the log is applied too.
    async fn recover(&self, pipeline: &mut Pipeline) -> Result<()> {
        pipeline.is_recovering = true;
        let no_op = OffsetRecord::DropGroup { topic: model::TopicId(0), group: String::new() };
        let barrier = Checked::new(wal::Kind::Offset, no_op.encode())?.proposal(pipeline.received_ns);
        let committed = async {
            self.group.settled().await;
            self.group.propose(barrier).await
        };
        match tokio::time::timeout(DRAIN_MAX, committed).await.map_err(|_| Error::of(Code::Conflict))? {
            Ok(_) => {
                self.reset(pipeline, &Error::of(Code::Conflict));
                Ok(())
            }
            // Only the barrier's outcome is unknown. The caller's request was never queued.
            Err(error) if error.code() == Code::OutcomeUnknown => Err(self.not_leader()),
            Err(error) => Err(self.report_error(error)),
        }
    }

    /// Waits until the state counts `records` or a proposal fails. Fails if `term` ends first.
    async fn until_applied(&self, term: Option<u64>, records: u64) -> Result<()> {
        const RECHECK_INTERVAL: Duration = Duration::from_millis(20);
        let applied = self.group.applied();
        let wait = async {
            loop {
                let seen = applied.get();
                let is_applied = self.state.read().own_records() >= records;
                if is_applied || self.recovery.is_needed() {
                    return Ok(());
                }
                if !self.is_serving(term) {
                    return Err(self.not_leader());
                }
                let _ = tokio::time::timeout(RECHECK_INTERVAL, applied.passed(seen)).await;
            }
        };
        tokio::time::timeout(DRAIN_MAX, wait).await.map_err(|_| Error::of(Code::Conflict))?
    }
}

impl fmt::Debug for Proposer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Proposer").field("vgroup", &self.vgroup).finish_non_exhaustive()
    }
}
