//! An open replica, apart from the type of its state machine: its core through all restarts, and its proposals.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use model::{Clock, Code, Error, Result};
use parking_lot::{Mutex, RwLock};
use tokio::sync::{Semaphore, SemaphorePermit, oneshot, watch};
use tokio::task::JoinHandle;
use wal::{Disk, OpenReport, Version};

use crate::checkpoint::Checkpoint;
use crate::core::{Core, Purpose};
use crate::entry::{Command, Proposed};
use crate::error::{of_fatal, of_join, of_wal};
use crate::network::Network;
use crate::options::GroupOptions;
use crate::proposal::{Proposal, StateMachine};
use crate::recovery;
use crate::reservation::Reservation;
use crate::shared::Shared;
use crate::status::Status;
use crate::type_config::Refusal;
use crate::types::dnode;

/// What a proposal costs of the in-flight bound beside its bytes, so that empty ones are bounded too.
const PROPOSAL_BYTES: u32 = 256;

/// How often one proposal restarts the core before it gives up.
const RESTARTS_MAX: usize = 2;

pub(crate) struct Replica {
    options: GroupOptions,
    pub(crate) shared: Arc<Shared>,
    state: Arc<RwLock<dyn StateMachine>>,
    /// None during a restart.
    pub(crate) core: RwLock<Option<Arc<Core>>>,
    /// The previous core until it has stopped, because whoever stops it may be cancelled.
    stopping: Mutex<Option<Arc<Core>>>,
    pub(crate) status: watch::Sender<Status>,
    /// A follower has not accepted this leader or lacks its commit index.
    pub(crate) needs_heartbeat: AtomicBool,
    pub(crate) changing_members: tokio::sync::Mutex<()>,
    /// Held by whoever restarts the core.
    restarting: tokio::sync::Mutex<()>,
    /// How often that was tried.
    restarts: AtomicU64,
    in_flight: Arc<Semaphore>,
    closed: AtomicBool,
    /// Whether the replica has left the network and no longer serves.
    detached: AtomicBool,
    /// The syncer and the driver.
    tasks: Mutex<Vec<JoinHandle<()>>>,
}

impl Replica {
    pub(crate) async fn open(
        options: GroupOptions,
        disk: Arc<dyn Disk>,
        clock: Arc<dyn Clock>,
        state: Arc<RwLock<dyn StateMachine>>,
        checkpoint: Option<Checkpoint>,
    ) -> Result<(Arc<Self>, OpenReport)> {
        let (opening, replayed) = (options.clone(), Arc::clone(&state));
        let opened =
            tokio::task::spawn_blocking(move || recovery::open(&opening, disk, clock, &replayed, checkpoint));
        let (shared, report) = opened.await.map_err(of_join).flatten()?;
        let shared = Arc::new(shared);
        // openraft takes the whole log for durable, which that of a poisoned WAL is not.
        if shared.syncer.is_replicated() {
            shared.note_poison();
        }
        let replica = Arc::new(Self {
            in_flight: Arc::new(Semaphore::new(options.in_flight_bytes_max.max(PROPOSAL_BYTES) as usize)),
            tasks: Mutex::new(vec![tokio::spawn(Arc::clone(&shared).run_syncer())]),
            options,
            shared,
            state,
            core: RwLock::new(None),
            stopping: Mutex::new(None),
            status: watch::Sender::default(),
            needs_heartbeat: AtomicBool::new(false),
            changing_members: tokio::sync::Mutex::new(()),
            restarting: tokio::sync::Mutex::new(()),
            restarts: AtomicU64::new(0),
            closed: AtomicBool::new(false),
            detached: AtomicBool::new(false),
        });
        if !replica.shared.is_failed() {
            match Box::pin(Core::start(&replica.shared, &replica.state, &replica.options, Purpose::Serve))
                .await
            {
                Ok(core) => *replica.core.write() = Some(Arc::new(core)),
                Err(e) if replica.shared.is_failed() && e.may_retry() => {}
                Err(e) => {
                    replica.shared.syncer.stop();
                    return Err(e);
                }
            }
        }
        replica.attach();
        Ok((replica, report))
    }

    /// Publishes the first status and joins the network.
    fn attach(self: &Arc<Self>) {
        let (node, preferred) = (self.shared.node, self.options.replication.initial_voters.first());
        let rank = self.rank();
        self.shared.liveness.lock().start(rank, preferred == Some(&dnode(node)));
        self.refresh();
        if let Some(network) = self.network() {
            network.register(self.shared.group, Arc::<Self>::downgrade(self));
            self.tasks.lock().push(tokio::spawn(Arc::clone(self).drive(Arc::clone(network))));
        }
    }

    /// This replica's place in the order of campaigns. Rotating the order by group spreads the leaders over the nodes.
    pub(crate) fn rank(&self) -> u64 {
        let voters: Vec<u64> = self.shared.members().voter_ids().collect();
        let place = voters.iter().position(|id| *id == self.shared.node).unwrap_or(voters.len()) as u64;
        (place + u64::from(self.shared.group)) % (voters.len().max(3) as u64)
    }

    /// Stops serving, leaves the network and lets the driver end.
    pub(crate) fn detach(&self) {
        self.detached.store(true, Ordering::Release);
        if let Some(network) = self.network() {
            network.unregister(self.shared.group, self);
        }
        self.refresh();
        self.shared.changed.notify_one();
    }

    pub(crate) fn is_detached(&self) -> bool {
        self.detached.load(Ordering::Acquire)
    }

    pub(crate) fn network(&self) -> Option<&Arc<Network>> {
        self.options.replication.network.as_ref()
    }

    fn in_flight_max(&self) -> u32 {
        self.options.in_flight_bytes_max.max(PROPOSAL_BYTES)
    }

    /// Waits until no proposal is in flight, and admits none while the result lives. None after closing.
    pub(crate) async fn drain(&self) -> Option<SemaphorePermit<'_>> {
        self.in_flight.acquire_many(self.in_flight_max()).await.ok()
    }

    pub(crate) async fn enqueue(
        &self,
        term: u64,
        proposal: Proposal,
    ) -> Result<oneshot::Receiver<Result<Version>>> {
        self.raft_term(term)?;
        let log_bytes = proposal.log_bytes();
        let cost = u32::try_from(log_bytes).unwrap_or(u32::MAX).saturating_add(PROPOSAL_BYTES);
        let permit = Arc::clone(&self.in_flight).acquire_many_owned(cost.min(self.in_flight_max())).await;
        let permit = permit.map_err(|_| Error::of(Code::ShuttingDown))?;
        let reservation = match self.reserve(log_bytes).await {
            Ok(reservation) => reservation,
            Err(error) => {
                drop(permit);
                return Err(Box::pin(self.hand_over_after(error)).await);
            }
        };
        let (proposed, answer) = Proposed::new(proposal, reservation, permit);
        let proposed = Arc::new(proposed);
        for _ in 0..RESTARTS_MAX {
            let core = self.leading().await?;
            let raft_term = self.raft_term(term)?;
            if let Some(direct) = &core.direct {
                if direct.push(&proposed) {
                    return Ok(answer);
                }
                self.note_end(&core, Error::internal("raft log writer ended unexpectedly"));
                continue;
            }
            let refusal = Refusal::new(self.shared.group, Arc::clone(&proposed));
            let write = core.raft.write(Command(Arc::clone(&proposed))).responder(refusal);
            match write.with_leader(raft_term).await {
                Ok(()) => return Ok(answer),
                Err(e) => self.note_end(&core, of_fatal(e)),
            }
        }
        Err(self.shared.failure().unwrap_or_else(|| Error::of(Code::Io)))
    }

    /// The Raft term of the leadership that began in `serving_term`.
    fn raft_term(&self, serving_term: u64) -> Result<u64> {
        let term = Some(self.status.borrow())
            .filter(|now| now.serving_term == Some(serving_term))
            .map(|now| now.term);
        term.ok_or_else(|| self.not_leader())
    }

    /// Takes disk space, so that a full disk concerns this proposal alone.
    async fn reserve(&self, bytes: u64) -> Result<Reservation> {
        self.leading().await?;
        match self.shared.reserve(bytes).await {
            Err(_) if self.shared.wal.is_poisoned() => {
                self.shared.note_poison();
                self.leading().await?;
                self.shared.reserve(bytes).await
            }
            reserved => reserved,
        }
    }

    /// A leader that cannot write lets a voter that can take over. Returns what to tell the proposer.
    async fn hand_over_after(&self, error: Error) -> Error {
        let is_disk = matches!(error.code(), Code::NoDiskSpace | Code::Io);
        if is_disk
            && !self.shared.is_lone_voter()
            && (self.transfer_leader(None).await.is_ok() || self.serving_term().is_err())
        {
            return self.not_leader();
        }
        error
    }

    pub(crate) async fn close(&self) -> Result<()> {
        if self.closed.swap(true, Ordering::AcqRel) {
            return Ok(());
        }
        // Not answered by the core any more if it has failed: then there is nothing to wait for.
        if !self.shared.is_failed() {
            drop(self.drain().await);
        }
        self.in_flight.close();
        self.detach();
        let restarting = self.restarting.lock().await;
        self.stop_core().await;
        drop(restarting);
        let synced = self.shared.sync().await;
        let release = |shared: &Shared| {
            *shared.is_open.write() = false;
            shared.durable_end.flush();
            shared.wal.release_versions().map_err(of_wal)
        };
        if let Err(error) = self.shared.blocking(release).await {
            tracing::debug!(group = self.shared.group, %error, "cannot release reserved versions");
        }
        self.shared.syncer.stop();
        let tasks = std::mem::take(&mut *self.tasks.lock());
        for task in tasks {
            task.await.map_err(of_join)?;
        }
        synced.map(drop)
    }

    /// A core was found to have ended. It may have been replaced since.
    pub(crate) fn note_end(&self, ended: &Arc<Core>, error: Error) {
        let is_current = self.core.read().as_ref().is_some_and(|core| Arc::ptr_eq(core, ended));
        if is_current {
            self.shared.fail(error);
        }
    }

    pub(crate) fn current(&self) -> Option<Arc<Core>> {
        self.core.read().clone().filter(|_| !self.shared.is_failed())
    }

    /// The core, restarted if it has failed. Those who wait meanwhile share the outcome instead of trying once more each.
    pub(crate) async fn working(&self) -> Result<Arc<Core>> {
        let seen = self.restarts.load(Ordering::Acquire);
        let _restarting = self.restarting.lock().await;
        if self.closed.load(Ordering::Acquire) {
            return Err(Error::of(Code::ShuttingDown));
        }
        if self.current().is_none() && self.restarts.load(Ordering::Acquire) == seen {
            self.restart(Purpose::Serve).await?;
            tracing::info!(group = self.shared.group, "raft group is writable again");
        }
        self.current().ok_or_else(|| self.shared.failure().unwrap_or_else(|| Error::of(Code::Io)))
    }

    /// openraft has no call for this. A restarted core is a follower, because the stored vote is never committed.
    pub(crate) async fn step_down(&self) -> Result<()> {
        let _restarting = self.restarting.lock().await;
        if self.is_detached() { Ok(()) } else { self.restart(Purpose::Serve).await }
    }

    /// The core of a serving leader that can take other members. One that bypasses openraft is replaced.
    pub(crate) async fn growing(self: &Arc<Self>) -> Result<Arc<Core>> {
        let core = self.leading().await?;
        if core.direct.is_none() {
            return Ok(core);
        }
        let replica = Arc::clone(self);
        let replace = async move {
            let _restarting = replica.restarting.lock().await;
            if replica.is_detached() {
                return Err(Error::of(Code::ShuttingDown));
            }
            if replica.current().is_none_or(|core| core.direct.is_some()) {
                replica.restart(Purpose::Grow).await?;
            }
            replica.current().ok_or_else(|| replica.shared.failure().unwrap_or_else(|| Error::of(Code::Io)))
        };
        // A cancelled restart could leave the old core writing beside the next one.
        tokio::spawn(replace).await.map_err(of_join).flatten()
    }

    async fn stop_core(&self) {
        let core = self.core.write().take().or_else(|| self.stopping.lock().clone());
        self.stopping.lock().clone_from(&core);
        self.refresh();
        if let Some(core) = core {
            core.stop().await;
            *self.stopping.lock() = None;
        }
    }

    /// The caller holds `restarting`.
    async fn restart(&self, purpose: Purpose) -> Result<()> {
        self.stop_core().await;
        self.shared.begin_life();
        let started = Box::pin(self.start_core(purpose)).await;
        self.restarts.fetch_add(1, Ordering::AcqRel);
        *self.core.write() = Some(Arc::new(started.inspect_err(|e| self.shared.fail(e.clone()))?));
        // In one step with the status, so that no proposal meets the new core with the old term.
        self.status.send_if_modified(|status| {
            self.shared.clear_failure();
            let new = self.observe(status);
            std::mem::replace(status, new) != *status
        });
        self.shared.changed.notify_one();
        Ok(())
    }

    async fn start_core(&self, purpose: Purpose) -> Result<Core> {
        let replayed = Arc::clone(&self.state);
        let must_sync = self.options.sync_before_apply || self.shared.syncer.is_replicated();
        let heal_and_replay = move |shared: &Shared| {
            shared.wal.heal(shared.clock.now_ns()).map_err(of_wal)?;
            if must_sync {
                shared.wal.sync().map_err(of_wal)?;
            }
            recovery::replay(shared, &replayed)
        };
        self.shared.blocking(heal_and_replay).await?;
        self.shared.syncer.serve(&self.shared.wal, Duration::ZERO);
        Core::start(&self.shared, &self.state, &self.options, purpose).await
    }
}
