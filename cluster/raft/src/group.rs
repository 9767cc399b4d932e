use std::fmt;
use std::future::Future;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};

use model::{Clock, Code, DnodeId, Error, Result};
use parking_lot::{Mutex, RwLock};
use tokio::sync::{oneshot, watch};
use wal::{Disk, Kind, OpenReport, Version, WalReader, Watermark};

use crate::checkpoint::Checkpoint;
use crate::erased::ErasedGroup;
use crate::error::outcome_unknown;
use crate::format::{self, position_of};
use crate::options::GroupOptions;
use crate::proposal::{Proposal, StateMachine};
use crate::shared::Shared;
use crate::status::Status;
use crate::types::MembershipExt;

/// This node's replica of one Raft group: a replicated log, and the state machine that its records have built.
///
/// [`close`](Self::close) stops it in order. Dropped without that it stops in its own time, and the directory must not
/// be opened again by this process before.
pub struct Group<S> {
    pub(crate) erased: ErasedGroup,
    pub(crate) shared: Arc<Shared>,
    state: Arc<RwLock<S>>,
    /// Segments with records from here on survive retention.
    pub(crate) keep: Mutex<Option<Version>>,
}

/// Where a group stands. `first <= floor + 1`, `floor <= applied <= committed <= appended`, `durable <= appended`; when
/// the log has ended before a checkpoint was reached, `floor` and `applied` may stand above `appended` until the group
/// is open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Positions {
    /// The last record in the log.
    pub appended: Version,
    /// The last record that is on disk for certain; none if none is.
    pub durable: Option<Version>,
    /// The last record that is agreed upon.
    pub committed: Version,
    /// The last record that the state machine has taken in.
    pub applied: Version,
    /// The last record that a stored checkpoint holds, if any.
    pub floor: Option<Version>,
    /// The first record that consumers can still read.
    pub first: Version,
}

/// A proposal that is queued. Resolves to its version once it is applied and as durable as [`Fsync`](crate::Fsync) says.
///
/// An error says that the record *may* be missing: it is unknown, unless the error came from
/// [`Group::enqueue`] itself or is [`Code::NotLeader`]. Dropping this does not take the proposal back.
#[derive(Debug)]
pub struct Pending {
    answer: oneshot::Receiver<Result<Version>>,
    shared: Arc<Shared>,
}

impl Future for Pending {
    type Output = Result<Version>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let answer = Pin::new(&mut self.answer).poll(context);
        answer.map(|answer| answer.unwrap_or_else(|_| Err(self.lost())))
    }
}

impl Pending {
    /// Nobody is left to answer: the core has ended.
    fn lost(&self) -> Error {
        if self.shared.syncer.is_replicated() {
            return outcome_unknown(self.shared.group);
        }
        let ended = || Error::with(Code::Io, "raft core stopped before it acknowledged the write");
        self.shared.failure().unwrap_or_else(ended)
    }
}

impl<S: StateMachine> Group<S> {
    /// Opens the group in `options.dir`, or starts one there. Replays the records that are known to be committed into
    /// `state`, which holds everything up to `checkpoint`. A lone voter returns once it leads and has applied everything
    /// that was ever acknowledged. Any other replica returns at once as a follower or learner.
    ///
    /// A disk that can be read and not written, a full one above all, does not keep the group from being opened: a lone
    /// voter has applied all that was acknowledged once it has read its log. It is then read-only, as after a storage
    /// error later on: [`failure`](Self::failure) says why, and each proposal tries again to lead.
    ///
    /// Runs on a tokio runtime with timers enabled. Nothing else may have the directory open.
    ///
    /// # Errors
    /// I/O errors of what must be read, or written because the group is new; [`Code::Damaged`] if the log, the vote or
    /// the checkpoint is; a newer format.
    pub async fn open(
        options: GroupOptions,
        disk: Arc<dyn Disk>,
        clock: Arc<dyn Clock>,
        state: Arc<RwLock<S>>,
        checkpoint: Option<Checkpoint>,
    ) -> Result<(Self, OpenReport)> {
        let (erased, report) =
            ErasedGroup::open(options, disk, clock, Arc::clone(&state) as _, checkpoint).await?;
        let shared = Arc::clone(&erased.replica.shared);
        Ok((Self { erased, shared, state, keep: Mutex::new(None) }, report))
    }

    /// Queues a proposal and returns once its place in the order is fixed: what is enqueued after this has returned
    /// stands behind it in the log. Waits where too much is in flight, and builds the core anew if a storage error has
    /// ended it.
    ///
    /// # Errors
    /// The proposal is *not* in the log and never will be: [`Code::NoDiskSpace`] if the disk has no room for it (others
    /// are not concerned), [`Code::Io`] while the disk fails, [`Code::SqlTooLong`] for a body that no record can hold,
    /// [`Code::NotLeader`] on a follower, [`Code::ShuttingDown`] after [`close`](Self::close).
    pub async fn enqueue(&self, proposal: Proposal) -> Result<Pending> {
        self.enqueue_in(self.serving_term()?, proposal).await
    }

    /// [`enqueue`](Self::enqueue), only while `term` is the [serving term](Self::serving_term). Once a proposal has been
    /// refused for leadership, here or through its [`Pending`], that term accepts no other.
    ///
    /// # Errors
    /// Those of [`enqueue`](Self::enqueue).
    pub async fn enqueue_in(&self, term: u64, proposal: Proposal) -> Result<Pending> {
        check(&proposal)?;
        let answer = self.erased.enqueue(term, proposal).await?;
        Ok(Pending { answer, shared: Arc::clone(&self.shared) })
    }

    /// Resolves once everything that is applied now is durable, whatever [`Fsync`](crate::Fsync) says. It shares its fsync
    /// with the proposals, and counts as this many [writers](Proposal::writers).
    #[must_use]
    pub fn durable(&self, writers: u32) -> Pending {
        self.applied_so_far(Some(writers))
    }

    /// Resolves once everything that is applied now is as durable as an answer promises. For an answer that rests on the
    /// records of others.
    #[must_use]
    pub fn acknowledged(&self) -> Pending {
        self.applied_so_far(self.shared.syncer.syncs_before_ack().then_some(0))
    }

    fn applied_so_far(&self, writers: Option<u32>) -> Pending {
        let (sender, answer) = oneshot::channel();
        let applied = self.shared.progress.lock().next().prev().unwrap_or_default();
        self.shared.answer(applied, writers, sender);
        Pending { answer, shared: Arc::clone(&self.shared) }
    }

    /// Recovers from a storage error as the next proposal would. Padding that had to wait is applied when this returns.
    ///
    /// # Errors
    /// Those of [`enqueue`](Self::enqueue).
    pub async fn make_writable(&self) -> Result<()> {
        self.erased.make_writable().await
    }

    /// Returns once everything queued before has been applied or has failed, whoever waits for it.
    pub async fn settled(&self) {
        self.erased.settled().await;
    }

    /// This replica's role and the group's members, updated when they change.
    #[must_use]
    pub fn status(&self) -> watch::Receiver<Status> {
        self.erased.replica.status.subscribe()
    }

    /// Whether this is the only replica, and has applied the change that made it so.
    #[must_use]
    pub fn is_alone(&self) -> bool {
        self.shared.is_lone_voter() && !self.shared.members().membership().has_others(self.shared.node)
    }

    /// See [`Status::serving_term`]. It may be stale: reads also need [`read_barrier`](Self::read_barrier).
    ///
    /// # Errors
    /// [`Code::NotLeader`]; [`Code::ShuttingDown`] after [`close`](Self::close).
    pub fn serving_term(&self) -> Result<u64> {
        self.erased.replica.serving_term()
    }

    /// Returns once the state machine holds every write that was acknowledged before the call. Concurrent calls share a
    /// round trip to a quorum; a lone voter needs none.
    ///
    /// # Errors
    /// [`Code::NotLeader`], also if no quorum confirms the leadership within a few seconds.
    pub async fn read_barrier(&self) -> Result<()> {
        self.erased.read_barrier().await
    }

    /// Changes the members. New voters join as learners and are promoted once they have caught up. Idempotent.
    ///
    /// # Errors
    /// A retryable error if the change is not complete after a few seconds. [`Code::NotLeader`] on a follower, and after
    /// a leader that is not in `voters` has handed over.
    pub async fn set_members(&self, voters: &[DnodeId], learners: &[DnodeId]) -> Result<()> {
        self.erased.set_members(voters, learners).await
    }

    /// Hands leadership to the voter `to`, or to the most up-to-date reachable voter, and returns when it leads.
    ///
    /// # Errors
    /// [`Code::NotLeader`]; [`Code::InvalidPlacement`] if there is no such voter; [`Code::DnodeOffline`] if it does not
    /// catch up or take over within a few seconds.
    pub async fn transfer_leader(&self, to: Option<DnodeId>) -> Result<()> {
        self.erased.transfer_leader(to).await
    }

    /// Returns once a quorum has confirmed this leader and everything appended so far is applied. An export after this
    /// holds every record and term that a replica which lost its state can have acknowledged.
    ///
    /// # Errors
    /// As [`read_barrier`](Self::read_barrier).
    pub async fn export_barrier(&self) -> Result<()> {
        self.erased.export_barrier().await
    }

    /// Writes the retained log up to the applied record, and the Raft state, into the replica directory `into`. Call it
    /// after copying the checkpoint, with retention paused.
    ///
    /// # Errors
    /// I/O errors.
    pub async fn export_log(&self, into: &Path) -> Result<()> {
        self.erased.export_log(into.to_owned()).await
    }

    /// [`enqueue`](Self::enqueue), and waits for the outcome.
    ///
    /// # Errors
    /// Those of [`enqueue`](Self::enqueue) and of [`Pending`].
    pub async fn propose(&self, proposal: Proposal) -> Result<Version> {
        self.enqueue(proposal).await?.await
    }

    /// Reads the log. Records above [`Positions::applied`] are not for consumers yet.
    #[must_use]
    pub fn log(&self) -> WalReader {
        self.shared.wal.handle()
    }

    /// The size of the retained log.
    #[must_use]
    pub fn log_bytes(&self) -> u64 {
        self.shared.wal.size().bytes
    }

    /// The last applied version, and a wake-up when it moves. By then the state machine shows it.
    #[must_use]
    pub fn applied(&self) -> Arc<Watermark> {
        Arc::clone(&self.shared.applied)
    }

    /// Where the group stands.
    #[must_use]
    pub fn positions(&self) -> Positions {
        // From the rear to the front, so that what is read later can only be further.
        let first = self.shared.wal.first_version();
        let floor = self.shared.floor.lock().map(|floor| Version(floor.index));
        let applied = self.shared.progress.lock().next();
        let committed = self.shared.committed_next.load(Ordering::Acquire);
        let durable = self.shared.wal.durable_next().prev();
        let appended = self.shared.wal.next_version();
        let last = |next: Version| next.prev().unwrap_or_default();
        let committed = Version(committed).max(applied);
        Positions {
            appended: last(appended),
            durable,
            committed: last(committed),
            applied: last(applied),
            floor,
            first,
        }
    }

    /// The checkpoint that the state machine amounts to now. To go with a copy of the state use
    /// [`checkpoint_with`](Self::checkpoint_with).
    ///
    /// # Errors
    /// [`Code::Internal`] only.
    pub fn checkpoint(&self) -> Result<Checkpoint> {
        self.checkpoint_with(|_, checkpoint| checkpoint)
    }

    /// Shows the state and its checkpoint to `take` under one lock, so that they agree. `take` must not lock the state
    /// itself.
    ///
    /// # Errors
    /// [`Code::Internal`] only.
    pub fn checkpoint_with<T>(&self, take: impl FnOnce(&S, Checkpoint) -> T) -> Result<T> {
        let state = self.state.read();
        Ok(take(&state, self.locked_checkpoint()?))
    }

    /// [`checkpoint_with`](Self::checkpoint_with) under the write lock.
    ///
    /// # Errors
    /// [`Code::Internal`] only.
    pub fn checkpoint_with_mut<T>(&self, take: impl FnOnce(&mut S, Checkpoint) -> T) -> Result<T> {
        let mut state = self.state.write();
        Ok(take(&mut state, self.locked_checkpoint()?))
    }

    /// The caller holds a lock on the state.
    fn locked_checkpoint(&self) -> Result<Checkpoint> {
        let progress = self.shared.progress.lock();
        let membership = format::encode_stored_membership(&progress.membership)?;
        Ok(Checkpoint { applied: progress.applied.map(|applied| position_of(&applied)), membership })
    }

    /// Why the group is read-only, none if it is not. A lone voter recovers with the next proposal. A replicated group
    /// recovers in the background, except from [`Code::Damaged`]: that replica must be replaced.
    #[must_use]
    pub fn failure(&self) -> Option<Error> {
        self.shared.failure()
    }

    /// Stops in order: takes no more proposals, waits for those in flight, makes the log durable, ends all tasks.
    /// A second call does nothing.
    ///
    /// # Errors
    /// [`Code::Io`] if the log could not be made durable. The group is closed all the same.
    pub async fn close(&self) -> Result<()> {
        self.erased.close().await
    }
}

impl<S> Drop for Group<S> {
    fn drop(&mut self) {
        self.erased.replica.detach();
        self.shared.syncer.stop();
    }
}

impl<S> fmt::Debug for Group<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Group").field("shared", &self.shared).finish_non_exhaustive()
    }
}

/// Refuses what the log would refuse: there it would end the core.
fn check(proposal: &Proposal) -> Result<()> {
    if matches!(proposal.kind, Kind::Membership | Kind::Noop) {
        return Err(Error::internal(format_args!(
            "record kind cannot be proposed kind={}",
            proposal.kind.name()
        )));
    }
    let schemas = proposal.schemas.iter().map(|schema| schema.bytes.len());
    let largest = schemas.chain([proposal.body.len()]).max().unwrap_or(0);
    if largest > wal::BODY_BYTES_MAX {
        let max = wal::BODY_BYTES_MAX;
        return Err(Error::with(Code::SqlTooLong, format_args!("bytes={largest} bytes_max={max}")));
    }
    Ok(())
}
