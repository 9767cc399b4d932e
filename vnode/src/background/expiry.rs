//! Deletes by age: rows that are past KEEP, and WAL segments that are past their period.
//!
//! Neither can be undone, so both need a trusted clock and options that are confirmed to be current. Rows expire through
//! the log: the leader proposes cut-offs, and every replica applies it. Each replica deletes its own segments, because
//! their boundaries differ between replicas.
//!
//! The confirmation can take seconds, so it runs beside the task that flushes. So does the size limit, if it waits for tails.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use model::{Code, DatabaseInfo, DatabaseOptions, Error, Result, Version};
use tokio::sync::Mutex;

use super::expiry_survey::{Surveyor, WaitsFor};
use super::tails::TailSearch;
use crate::blocking::blocking;
use crate::checkpoint::{Checkpoints, holds_unread};
use crate::holds::Holds;
use crate::propose::expire::{Expiration, cut_off, removes_files};
use crate::replica::Replica;
use crate::subscribe::UnreadSearch;

/// The longest wait for the options, and for the record to commit.
const WAIT_MAX: Duration = Duration::from_secs(5);
const NS_PER_S: i64 = 1_000_000_000;

/// Runs the expiry of one vnode.
pub(crate) struct Expiry {
    replica: Arc<Replica>,
    checkpoints: Arc<Checkpoints>,
    holds: Arc<Holds>,
    tails: Arc<TailSearch>,
    surveyor: Surveyor,
    /// Held during a run.
    running: Arc<Mutex<()>>,
    /// Whether the last run failed, so that a lasting failure is logged once.
    is_failing: AtomicBool,
}

impl Expiry {
    pub(crate) fn new(
        replica: Arc<Replica>,
        checkpoints: Arc<Checkpoints>,
        unread: UnreadSearch,
        holds: Arc<Holds>,
    ) -> Arc<Self> {
        Arc::new(Self {
            tails: TailSearch::new(unread, Arc::clone(&checkpoints)),
            surveyor: Surveyor::new(Arc::clone(&replica)),
            replica,
            checkpoints,
            holds,
            running: Arc::default(),
            is_failing: AtomicBool::new(false),
        })
    }

    /// Starts a run in the background if something is due and none is running.
    pub(super) fn start(self: &Arc<Self>) {
        let is_oversized = || self.checkpoints.oversized_below(&self.replica) > Version::ZERO;
        let is_search_due = || self.tails.is_due(self.checkpoints.held_below(&self.replica));
        if self.due_rows(WaitsFor::Nobody).is_none()
            && !self.holds.is_due()
            && !is_oversized()
            && !is_search_due()
        {
            return;
        }
        let Ok(running) = Arc::clone(&self.running).try_lock_owned() else { return };
        let expiry = Arc::clone(self);
        tokio::spawn(async move {
            let done = expiry.expire(WaitsFor::AllStreams).await;
            expiry.report(done);
            // Once `stop` has the lock, this task must no longer hold the vnode's files.
            drop(expiry);
            drop(running);
        });
    }

    /// Waits for the running expiry. The vnode must be closing, and its maintenance task must have ended.
    pub(crate) async fn stop(&self) {
        drop(self.running.lock().await);
        self.checkpoints.stop_releasing().await;
    }

    /// Deletes what is due. A failure is logged, and the timer tries again.
    pub(crate) async fn run(&self) {
        let _running = self.running.lock().await;
        let done = self.expire(WaitsFor::AllStreams).await;
        self.report(done);
    }

    /// Deletes what is due, for TRIM DATABASE. Also fails if flushed rows are past KEEP, but stay because the clock is not
    /// trusted.
    pub(crate) async fn trim(&self) -> Result<()> {
        let _running = self.running.lock().await;
        self.expire(WaitsFor::RunningStreams).await?;
        if !self.is_paused_leader() {
            return Ok(());
        }
        let (database, now_ns) = (self.replica.database(), self.replica.clock.now_ns());
        let held =
            self.surveyor.survey(&database.options, now_ns, WaitsFor::Nobody, &mut BTreeMap::new()).await?;
        if held.owners.is_empty() { Ok(()) } else { Err(self.paused()) }
    }

    /// TRIM DATABASE .. WAL. Also fails if an expired, flushed record stays only because the clock is in doubt.
    pub(crate) async fn trim_log(&self) -> Result<()> {
        let wal = self.confirmed().await?.options.wal;
        let period_s = wal.retention_period_s;
        let searched = self.tails.before_trim(self.checkpoints.trimmable_below(&self.replica)).await;
        self.log_passes(searched).await;
        self.checkpoints.trim_log(&self.replica, period_s, searched).await?;
        self.tails.save().await;
        let Replica { clock, group, .. } = &*self.replica;
        if period_s <= 0 || !self.is_paused_leader() {
            return Ok(());
        }
        let (log, kept_from_ns) =
            (group.log(), clock.now_ns().saturating_sub(period_s.saturating_mul(NS_PER_S)));
        let first = log.first_version();
        let first_kept = blocking(move || log.version_at_time(kept_from_ns).map_err(Error::internal)).await?;
        let is_held = first < first_kept && Some(first) <= self.checkpoints.last();
        if is_held { Err(self.paused()) } else { Ok(()) }
    }

    /// The caller holds `running`.
    async fn expire(&self, waits_for: WaitsFor) -> Result<()> {
        let is_disk_full =
            self.due_rows(WaitsFor::Nobody).is_some() && self.replica.space.is_disk_short().await;
        let expired = self.delete_due(if is_disk_full { WaitsFor::Nobody } else { waits_for }).await;
        self.holds.enforce_bound().await;
        self.tails.save().await;
        expired
    }

    async fn delete_due(&self, waits_for: WaitsFor) -> Result<()> {
        // The clock is read first. The rows were then expired at a time when the confirmed KEEP was in force, or an ALTER
        // has since made them so.
        let (rows, expired) = (self.due_rows(waits_for), self.checkpoints.expired_below(&self.replica));
        let oversized = self.checkpoints.oversized_below(&self.replica);
        // Held segments are released without a search, so they are searched as soon as a topic is created or reloaded.
        let due = expired.max(oversized).max(self.checkpoints.held_below(&self.replica));
        // Before the confirmation, so that the options are as current as they can be.
        let searched = self.tails.before_expiry(due).await;
        self.log_passes(due).await;
        let has_expired_log = self.holds.has_work_below(expired);
        // The size limit needs no confirmation.
        let mut log = Ok(());
        if oversized > Version::ZERO {
            log = self.checkpoints.limit_log(&self.replica, searched).await;
        }
        if rows.is_none() && !has_expired_log {
            return log;
        }
        let database = self.confirmed().await?;
        // The WAL comes first, because on a full disk it frees the space for the record.
        if has_expired_log {
            let wal = &database.options.wal;
            log = log.and(if holds_unread(wal) {
                self.holds.expire(wal, expired.min(searched)).await
            } else {
                self.checkpoints.expire_log(&self.replica, wal, searched).await
            });
        }
        let Some(rows) = rows else { return log };
        let expiration = Expiration { first_kept: cut_off(&database.options, rows.now_ns), ..rows };
        log.and(Box::pin(self.expire_tables(expiration, &database.options, waits_for)).await)
    }

    /// After a failure, the records stay held, or are reported as a gap that lost no message.
    async fn log_passes(&self, due: Version) {
        if let Err(error) = self.bounded(self.holds.log_passes(due), Code::OutcomeUnknown).await {
            tracing::debug!(vgroup = %self.replica.vgroup, %error, "cannot log the records that readers have passed");
        }
    }

    /// The expiration by this node's copy of KEEP, if this replica leads and a file may have something to lose.
    fn due_rows(&self, waits_for: WaitsFor) -> Option<Expiration> {
        let now_ns = self.trusted_now_ns()?;
        let term = self.replica.group.serving_term().ok()?;
        let first_kept = cut_off(&self.replica.database().options, now_ns);
        self.surveyor.is_due(now_ns, waits_for).then_some(Expiration { term, now_ns, first_kept })
    }

    /// Whether an expiry by this node's copy of KEEP would remove a file.
    pub(crate) fn has_expired_file(&self) -> bool {
        self.trusted_now_ns().is_some_and(|now_ns| self.surveyor.has_expired_file(now_ns))
    }

    /// The time, if the vnode is running and has files, and its clock is trusted.
    fn trusted_now_ns(&self) -> Option<i64> {
        let replica = &self.replica;
        let has_files = removes_files(&replica.state.read(), i64::MAX);
        if has_files && !*replica.closing.borrow() { replica.clock.expiry_now_ns() } else { None }
    }

    /// Expires each table by its own KEEP, and records what it loses.
    async fn expire_tables(
        &self,
        expiration: Expiration,
        confirmed: &DatabaseOptions,
        waits_for: WaitsFor,
    ) -> Result<()> {
        let (replica, mut attempts) = (&self.replica, BTreeMap::new());
        loop {
            let survey = self.surveyor.survey(confirmed, expiration.now_ns, waits_for, &mut attempts).await?;
            if survey.owners.is_empty() {
                return Ok(());
            }
            let logged =
                replica.proposer.exclusive(|state, context, _| survey.checked(expiration, state, context));
            match self.bounded(logged, Code::OutcomeUnknown).await {
                Ok(None) => continue,
                Ok(Some(version)) => {
                    tracing::info!(vgroup = %replica.vgroup, %version, "rows past KEEP deleted")
                }
                Err(error) if error.code() != Code::NoDiskSpace => return Err(error),
                // Only the files can make room for the record, and there is no replica to disagree with.
                Err(_) if self.is_only_replica() => {
                    let database = replica.database();
                    let mut state = replica.state.write();
                    let current = survey.current(&state, &database.options, expiration.now_ns);
                    state.tables.check()?;
                    let whole = current.into_iter().filter(|owner| owner.has_expired_file);
                    state.expire_files(whole.map(|owner| owner.expired.clone()).collect());
                }
                // The few bytes of a plain cut-off may still fit.
                Err(error) => return self.expire_rows(expiration).await.and(Err(error)),
            }
            self.checkpoints.remove_obsolete(replica).await?;
        }
    }

    /// Expires all tables by the database's KEEP, without a record of what each one loses.
    async fn expire_rows(&self, expiration: Expiration) -> Result<()> {
        let replica = &self.replica;
        let logged = replica.proposer.pipelined(|state, context, _| expiration.checked(state, context));
        match self.bounded(logged, Code::OutcomeUnknown).await {
            Ok(None) => return Ok(()),
            Ok(Some(version)) => tracing::info!(vgroup = %replica.vgroup, %version, "rows past KEEP deleted"),
            // Only the files can make room for the record, and there is no replica to disagree with.
            Err(error) if error.code() == Code::NoDiskSpace && self.is_only_replica() => {
                let mut state = replica.state.write();
                let first_kept = expiration.first_kept(&replica.database().options);
                if removes_files(&state, first_kept) {
                    state.store.remove_files_before(first_kept);
                    state.expired.note_cut_off(first_kept);
                }
            }
            Err(error) => return Err(error),
        }
        self.checkpoints.remove_obsolete(replica).await
    }

    /// Whether this replica leads and its clock is in doubt. TRIM runs on every replica, but a follower's clock delays
    /// no deletion that a query or a consumer sees.
    fn is_paused_leader(&self) -> bool {
        self.replica.group.serving_term().is_ok() && self.replica.clock.expiry_now_ns().is_none()
    }

    fn is_only_replica(&self) -> bool {
        let status = self.replica.group.status();
        let status = status.borrow();
        status.voters.len() == 1 && status.learners.is_empty()
    }

    /// The database, with every change that was acknowledged before the call.
    async fn confirmed(&self) -> Result<Arc<DatabaseInfo>> {
        let Some(options) = &self.replica.authority else { return Ok(self.replica.database()) };
        let current = self.bounded(options.current(self.replica.vgroup), Code::Unreachable).await;
        current.map_err(|error| error.about("cannot confirm KEEP and WAL_RETENTION_PERIOD with the mnode"))
    }

    /// Waits for `work`, but not beyond [`WAIT_MAX`] or the closing of the vnode.
    async fn bounded<T>(&self, work: impl Future<Output = Result<T>>, timed_out: Code) -> Result<T> {
        let mut closing = self.replica.closing.subscribe();
        tokio::select! {
            biased;
            _ = closing.wait_for(|closing| *closing) => Err(Error::of(Code::ShuttingDown)),
            done = tokio::time::timeout(WAIT_MAX, work) => done.unwrap_or_else(|_| Err(Error::of(timed_out))),
        }
    }

    fn paused(&self) -> Error {
        Error::with(Code::ExpiryPaused, format_args!("vgroup={}", self.replica.vgroup))
    }

    fn report(&self, done: Result<()>) {
        let was_failing = self.is_failing.swap(done.is_err(), Ordering::Relaxed);
        if let Err(error) = done
            && !was_failing
            && error.code() != Code::ShuttingDown
        {
            tracing::warn!(vgroup = %self.replica.vgroup, %error, "cannot delete expired rows or WAL segments, will retry");
        }
    }
}
