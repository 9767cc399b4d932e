//! What the lives of a group's core have in common: the log, how far it is applied, and why it does not work.

use std::fmt;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use model::{Clock, Code, Error, Result};
use parking_lot::{Mutex, RwLock};
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;
use wal::{Disk, Retention, Rolling, Version, Wal, Watermark};

use crate::durable_end::{DURABLE_END_FILE, DurableEnd};
use crate::error::{of_join, of_wal};
use crate::liveness::Liveness;
use crate::options::{GroupOptions, MakeRoom};
use crate::reservation::Reservation;
use crate::syncer::{Syncer, Waiter};
use crate::types::{LogId, MembershipExt, StoredMembership, Vote};

/// A follower that lags by more records than this no longer holds back retention.
const LAG_HELD_MAX: u64 = 1 << 16;
/// How long the `durable-end` file may be in the page cache only.
const DURABLE_END_PERIOD: Duration = Duration::from_secs(1);

pub(crate) struct Shared {
    pub(crate) group: u32,
    pub(crate) node: u64,
    /// Whether the node has a network, and so heartbeats that a blocked runtime thread could stop.
    pub(crate) has_network: bool,
    /// Where the `vote`, `floor` and `commit` files lie.
    pub(crate) dir: PathBuf,
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) wal: Wal,
    pub(crate) syncer: Syncer,
    pub(crate) durable_end: DurableEnd,
    /// As stored in the `vote` file, which omits whether it is committed.
    pub(crate) vote: Mutex<Option<Vote>>,
    /// The last record that a stored checkpoint holds. Retention deletes nothing above it.
    pub(crate) floor: Mutex<Option<LogId>>,
    /// Held while the `floor` file is written.
    pub(crate) storing_floor: Mutex<()>,
    /// The last record that openraft no longer reads.
    pub(crate) purged: Mutex<Option<LogId>>,
    /// The last membership in the log, committed or not.
    pub(crate) members: Mutex<Arc<StoredMembership>>,
    /// Changed only while the state machine is locked for writing.
    pub(crate) progress: Mutex<Progress>,
    /// Last applied version, told after the state machine is unlocked.
    pub(crate) applied: Arc<Watermark>,
    /// Version after the last committed one.
    pub(crate) committed_next: AtomicU64,
    pub(crate) liveness: Mutex<Liveness>,
    /// Wakes the driver.
    pub(crate) changed: Notify,
    /// Notified when a follower answers a node heartbeat.
    pub(crate) answered: Notify,
    /// Whether the group is open. Read-locked while a reservation may create files, so that none does after closing.
    pub(crate) is_open: RwLock<bool>,
    reserved: Arc<AtomicU64>,
    room: Option<Arc<dyn MakeRoom>>,
    segment_bytes_max: AtomicU64,
    failed: AtomicBool,
    failing: Mutex<Failing>,
}

/// Why the group is read-only.
#[derive(Debug, Default)]
struct Failing {
    /// Counts the attempts to build a core.
    life: u64,
    /// The first error of a life, and which one.
    failure: Option<(u64, Error)>,
}

/// How far the state machine is.
#[derive(Clone, Debug, Default)]
pub(crate) struct Progress {
    pub(crate) applied: Option<LogId>,
    pub(crate) membership: StoredMembership,
}

impl Progress {
    /// The version to apply next.
    pub(crate) fn next(&self) -> Version {
        self.applied.map_or(Version::ZERO, |applied| Version(applied.index).next())
    }
}

impl Shared {
    pub(crate) fn new(
        options: &GroupOptions,
        disk: Arc<dyn Disk>,
        clock: Arc<dyn Clock>,
        wal: Wal,
        progress: Progress,
    ) -> Self {
        let applied = progress.applied.map_or(Version::ZERO, |applied| Version(applied.index));
        let is_in_cluster = options.replication.network.is_some();
        let durable_end =
            DurableEnd::new(Arc::clone(&disk), options.dir.join(DURABLE_END_FILE), is_in_cluster);
        Self {
            group: options.group,
            node: options.replication.node(),
            has_network: options.replication.network.is_some(),
            dir: options.dir.clone(),
            disk,
            clock,
            wal,
            syncer: Syncer::new(options.fsync),
            durable_end,
            vote: Mutex::new(None),
            floor: Mutex::new(None),
            storing_floor: Mutex::new(()),
            purged: Mutex::new(None),
            members: Mutex::new(Arc::new(progress.membership.clone())),
            liveness: Mutex::default(),
            changed: Notify::new(),
            answered: Notify::new(),
            is_open: RwLock::new(true),
            committed_next: AtomicU64::new(progress.next().get()),
            progress: Mutex::new(progress),
            applied: Arc::new(Watermark::new(applied)),
            reserved: Arc::default(),
            room: options.room.clone(),
            segment_bytes_max: AtomicU64::new(options.wal.segment_bytes_max),
            failed: AtomicBool::new(false),
            failing: Mutex::default(),
        }
    }

    /// Runs `work` on a thread that may block.
    pub(crate) async fn blocking<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        if let Some(wait) = self.disk.simulated_wait(false) {
            wait.await;
        }
        let shared = Arc::clone(self);
        tokio::task::spawn_blocking(move || work(&shared)).await.map_err(of_join).flatten()
    }

    /// Takes disk space for `bytes` beside everything that has been proposed and is not in the log yet. Waits for the
    /// disk on another thread, and only where the space taken before is used up.
    ///
    /// Space is taken in the last segment, and another is started where that has no room. So that a burst of proposals
    /// does not leave a trail of small segments, what the others hold counts up to a quarter of a segment only.
    pub(crate) async fn reserve(self: &Arc<Self>, bytes: u64) -> Result<Reservation> {
        let (reservation, before) = Reservation::take(&self.reserved, bytes);
        let share = self.segment_bytes_max.load(Ordering::Relaxed) / 4;
        let all = before.saturating_add(bytes).min(share).max(bytes);
        if !self.wal.try_reserve(all, self.clock.now_ns()).map_err(of_wal)? {
            let reserve = move |shared: &Self| {
                let is_open = shared.is_open.read();
                if !*is_open {
                    return Err(Error::of(Code::ShuttingDown));
                }
                shared.wal.reserve(all, shared.clock.now_ns()).map_err(of_wal)
            };
            while let Err(error) = self.blocking(reserve).await {
                if !self.made_room(error.code()).await {
                    self.liveness.lock().note_write_failure();
                    return Err(error);
                }
            }
        }
        Ok(reservation)
    }

    /// Whether a write to the log that failed with `code` lacked space, and some has been freed since.
    pub(crate) async fn made_room(&self, code: Code) -> bool {
        match &self.room {
            Some(room) if code == Code::NoDiskSpace && !self.wal.is_poisoned() => room.make_room().await,
            _ => false,
        }
    }

    /// Answers with `version`, which is applied. With `writers`, it first waits until that record is durable.
    pub(crate) fn answer(
        &self,
        version: Version,
        writers: Option<u32>,
        answer: oneshot::Sender<Result<Version>>,
    ) {
        let waiter = Waiter { version, writers: writers.unwrap_or(0), answer };
        match writers {
            Some(_) => self.syncer.enlist(&self.wal, waiter, || self.failure()),
            None => waiter.succeed(),
        }
    }

    /// Fsyncs what is written and answers those who waited for it.
    pub(crate) async fn sync(self: &Arc<Self>) -> Result<Version> {
        self.sync_after(|_| {}).await
    }

    /// `prepare` runs on the thread that fsyncs.
    async fn sync_after(self: &Arc<Self>, prepare: fn(&Syncer)) -> Result<Version> {
        if let Some(wait) = self.disk.simulated_wait(true) {
            wait.await;
        }
        let blocking = Arc::clone(self);
        let sync = move || {
            prepare(&blocking.syncer);
            let started = Instant::now();
            let synced = blocking.wal.sync().inspect(|_| blocking.update_durable_end());
            (synced.map_err(of_wal), started.elapsed())
        };
        let joined = tokio::task::spawn_blocking(sync).await;
        let (synced, duration) = joined.unwrap_or_else(|error| (Err(of_join(error)), Duration::ZERO));
        match &synced {
            Err(e) if self.wal.is_poisoned() => {
                self.fail(e.clone());
                self.syncer.refuse(e);
            }
            // An error that has been mended meanwhile made everything durable too.
            Ok(_) | Err(_) => self.syncer.serve(&self.wal, duration),
        }
        if let Err(e) = &synced
            && self.syncer.has_pending_flush()
        {
            // Nothing else would retry the fsync that Raft waits for.
            self.fail(e.clone());
            self.syncer.refuse(e);
        }
        synced
    }

    /// See [`DurableEnd::update`]. A group without other members has no use for it. Blocks.
    pub(crate) fn update_durable_end(&self) {
        if !self.syncer.is_replicated() {
            return;
        }
        let is_open = self.is_open.read();
        if *is_open {
            self.durable_end.update(&self.wal);
        }
    }

    /// Fsyncs whenever that is due, until [`Syncer::stop`].
    pub(crate) async fn run_syncer(self: Arc<Self>) {
        tokio::select! {
            biased;
            () = self.sync_log() => {}
            () = self.flush_durable_end() => {}
        }
    }

    /// No write waits for this.
    async fn flush_durable_end(self: &Arc<Self>) {
        let flush = |shared: &Self| {
            shared.durable_end.flush();
            Ok(())
        };
        loop {
            self.durable_end.written.notified().await;
            tokio::time::sleep(DURABLE_END_PERIOD).await;
            if let Err(error) = self.blocking(flush).await {
                tracing::debug!(group = self.group, %error, "cannot sync the durable end of the log");
            }
        }
    }

    async fn sync_log(self: &Arc<Self>) {
        while self.syncer.wait_until_due().await {
            // A failure is noted here and mended by the next proposal; the next write makes an fsync due again.
            let _ = self.sync_after(Syncer::gather).await;
        }
    }

    /// The time, and as much of `retention` as the clock can be trusted with.
    pub(crate) fn trusted(&self, retention: Retention) -> (i64, Retention) {
        // In this order, so that a jump in the first reading has been noticed by the second.
        let now_ns = self.clock.now_ns();
        if retention.period_s <= 0 {
            return (now_ns, retention);
        }
        let retention = match self.clock.expiry_now_ns() {
            None => retention.without_age(),
            Some(expiry_ns) if expiry_ns < now_ns => {
                let delay_s = now_ns.saturating_sub(expiry_ns) / 1_000_000_000 + 1;
                Retention { period_s: retention.period_s.saturating_add(delay_s), ..retention }
            }
            Some(_) => retention,
        };
        (now_ns, retention)
    }

    /// Alters when segments are closed.
    pub(crate) fn set_rolling(&self, rolling: Rolling) {
        self.segment_bytes_max.store(rolling.segment_bytes_max, Ordering::Relaxed);
        self.wal.set_rolling(rolling);
    }

    /// Makes the group read-only until its core has been built anew. The first cause of each life is kept.
    pub(crate) fn fail(&self, error: Error) {
        let mut failing = self.failing.lock();
        let life = failing.life;
        match &failing.failure {
            Some((of, _)) if *of == life => return,
            Some(_) => tracing::debug!(group = self.group, %error, "raft group is still read-only"),
            None => tracing::error!(group = self.group, %error, "raft group is read-only"),
        }
        failing.failure = Some((life, error));
        self.failed.store(true, Ordering::Release);
        drop(failing);
        self.liveness.lock().note_write_failure();
        self.changed.notify_one();
    }

    pub(crate) fn note_poison(&self) {
        if self.wal.is_poisoned() {
            self.fail(Error::with(Code::Io, "log is read-only after a failed fsync"));
        }
    }

    /// A core is about to be built anew: what ends that one is why the group is read-only from then on.
    pub(crate) fn begin_life(&self) {
        self.failing.lock().life += 1;
    }

    /// As [`Shared::fail`], for an error that openraft gets to see: it ends the core.
    pub(crate) fn ends_core(&self, error: Error) -> io::Error {
        let seen = io::Error::other(error.clone());
        self.fail(error);
        seen
    }

    pub(crate) fn is_failed(&self) -> bool {
        self.failed.load(Ordering::Acquire)
    }

    pub(crate) fn failure(&self) -> Option<Error> {
        self.failing.lock().failure.as_ref().map(|(_, error)| error.clone())
    }

    /// The first error of the core that was built last.
    pub(crate) fn failure_of_life(&self) -> Option<Error> {
        let failing = self.failing.lock();
        failing.failure.as_ref().filter(|(life, _)| *life == failing.life).map(|(_, error)| error.clone())
    }

    pub(crate) fn clear_failure(&self) {
        let mut failing = self.failing.lock();
        failing.failure = None;
        self.failed.store(false, Ordering::Release);
    }

    pub(crate) fn members(&self) -> Arc<StoredMembership> {
        Arc::clone(&self.members.lock())
    }

    /// Whether this node is the only voter of an applied membership with no change after it. Its state then holds
    /// everything that was acknowledged, and no other node can become leader.
    pub(crate) fn is_lone_voter(&self) -> bool {
        let members = self.members();
        members.membership().has_only_voter(self.node)
            && self.progress.lock().membership.membership().has_only_voter(self.node)
    }

    /// Switches between a log that Raft fsyncs and one that reserves versions instead.
    pub(crate) fn set_replicated(&self, replicated: bool) {
        if replicated {
            self.wal.suspend_reservation();
        } else {
            self.wal.resume_reservation();
        }
        self.syncer.set_replicated(replicated);
    }

    /// The first version that a follower which keeps up has yet to receive.
    pub(crate) fn needed_by_followers(&self) -> Option<Version> {
        if !self.syncer.is_replicated() {
            return None;
        }
        let oldest = Version(self.wal.next_version().get().saturating_sub(LAG_HELD_MAX));
        self.liveness.lock().replicated_next().filter(|next| *next >= oldest).min()
    }

    /// The record before the first one that retention has left.
    pub(crate) fn before_first(&self) -> Option<LogId> {
        self.wal.handle().before_first().map(|before| crate::types::log_id(before.version, before.term))
    }

    /// The version after the floor.
    pub(crate) fn floor_next(&self) -> Version {
        self.floor.lock().map_or(Version::ZERO, |floor| Version(floor.index).next())
    }
}

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shared").field("group", &self.group).field("wal", &self.wal).finish_non_exhaustive()
    }
}
