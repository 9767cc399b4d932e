//! The one task that looks for work and hands it out: ticks, rebalances, hand-overs, statements.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use model::{Result, VgroupId};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};
use tracing::warn;

use super::Inner;
use super::refusals::{Mark, Refusals};
use crate::coordinator::Work;
use crate::state::Command;

/// Jobs that run at once. Generous, because each group that reads an unavailable vgroup holds one for seconds.
const JOBS_MAX: usize = 1_024;

/// How a job ended.
struct Done {
    work: Work,
    failed: bool,
    /// Vnodes that took no owner.
    refusals: Vec<(VgroupId, Mark)>,
}

/// Runs until `term` ends or the mnode stops. The next leader finds what is left undone.
pub(super) async fn run(inner: &Arc<Inner>, term: u64) {
    let mut stop = inner.stop.subscribe();
    let mut jobs = JoinSet::new();
    let mut busy = BTreeSet::new();
    // Failed since the last tick: not again before the next one.
    let mut resting = BTreeSet::new();
    let mut refusals = Refusals::default();
    let mut checks = 0;
    let mut last_tick = Instant::now();
    inner.probe_all();
    // The last leader may have stopped between a change and its rebalance.
    inner.notices.look_at_membership();
    while !*stop.borrow_and_update() && inner.check_term(term).is_ok() {
        if inner.notices.take_membership() {
            if let Err(error) = inner.bootstrap().await {
                warn!(%error, "cannot initialize the metadata; will retry");
            }
            inner.probe_offline();
            inner.rebalance(term).await;
        }
        let made = inner.checks.load(Ordering::Acquire);
        if made != checks {
            checks = made;
            resting.clear();
        }
        for work in inner.work() {
            let must_wait = jobs.len() >= JOBS_MAX
                || resting.contains(&work)
                || busy.contains(&work)
                || busy.iter().any(|other| work.waits_for(other));
            if !must_wait {
                busy.insert(work.clone());
                jobs.spawn(do_work(Arc::clone(inner), work));
            }
        }
        // Read anew each time: the interval may be altered while this runs.
        let next_tick = last_tick + inner.check_interval();
        tokio::select! {
            biased;
            _ = stop.changed() => {}
            () = inner.term_ended(term) => {}
            Some(done) = jobs.join_next(), if !jobs.is_empty() => match done {
                Ok(done) => {
                    busy.remove(&done.work);
                    refusals.add(done.refusals);
                    if done.failed {
                        resting.insert(done.work);
                    }
                }
                Err(e) => {
                    // Which one is unknown: forget all that are not running, they are found again.
                    warn!(error = %e, "metadata job panicked or was cancelled");
                    busy.clear();
                    jobs.shutdown().await;
                }
            },
            () = inner.notices.wake.notified() => {}
            vgroup = refusals.over() => {
                inner.notices.update_availability(|coordinator| coordinator.record_applied(vgroup));
            }
            () = sleep_until(next_tick), if inner.options.ticking => {
                last_tick = Instant::now();
                let delay = last_tick.saturating_duration_since(next_tick);
                inner.notices.in_term(term, |coordinator| coordinator.record_tick_delay(delay));
                if let Err(error) = inner.tick(term).await {
                    warn!(%error, "consumer liveness check failed");
                }
            }
        }
    }
    // Half-done calls are idempotent and come again.
    jobs.shutdown().await;
}

async fn do_work(inner: Arc<Inner>, work: Work) -> Done {
    let result = match &work {
        Work::Intent { id, .. } => inner.drive_intent(*id).await.map(|()| Vec::new()),
        Work::Switch(key) => inner.drive_switch(key).await,
        Work::RestoreOwner(key, vgroup) => inner.restore_owner(key, *vgroup).await.map(|()| Vec::new()),
        Work::RemoveGroups(database) => inner.remove_groups(*database).await.map(|()| Vec::new()),
    };
    if let Err(error) = &result {
        warn!(?work, %error, "metadata job failed; will retry");
    }
    Done { work, failed: result.is_err(), refusals: result.unwrap_or_default() }
}

impl Inner {
    /// What is under way and may go on.
    fn work(&self) -> Vec<Work> {
        self.read(|state| self.notices.coordinator.lock().work(state))
    }

    /// Proposes the rebalances that are due, all together, so that they share the log's fsync.
    async fn rebalance(&self, term: u64) {
        let due = {
            let machine = self.machine.read();
            self.notices.coordinator.lock().plan(&machine.state)
        };
        let mut proposed = Vec::with_capacity(due.len());
        for command in due {
            let enqueued = match self.proposal(&command) {
                Ok(proposal) => self.group.enqueue_in(term, proposal).await,
                Err(error) => Err(error),
            };
            match enqueued {
                Ok(pending) => proposed.push((pending, matches!(command, Command::Rebalance(_)))),
                Err(error) => warn!(%error, "cannot propose the rebalance; will retry"),
            }
        }
        for (pending, is_rebalance) in proposed {
            match pending.await {
                // Refused means that somebody was faster; the change that overtook it is looked at next.
                Ok(version) => {
                    let outcome = self.machine.write().take_outcome(version);
                    if is_rebalance && outcome.is_ok_and(|outcome| outcome.refused.is_none()) {
                        metrics::counter!("tidemark_rebalances_total").increment(1);
                    }
                }
                Err(error) => warn!(%error, "cannot write the rebalance to the WAL; will retry"),
            }
        }
    }

    /// One check: see [`crate::coordinator::Coordinator::tick`].
    pub(super) async fn tick(self: &Arc<Self>, term: u64) -> Result<()> {
        self.checks.fetch_add(1, Ordering::AcqRel);
        let commands = {
            let machine = self.machine.read();
            self.notices.coordinator.lock().tick(&machine.state)
        };
        for command in commands {
            if let Command::Expire { consumers } = &command {
                tracing::info!(consumers = consumers.len(), "consumers timed out");
                metrics::counter!("tidemark_consumer_timeouts_total").increment(consumers.len() as u64);
            }
            self.submit_in(term, &command).await?;
        }
        if let Some(command) = self.abandoned_leases(term) {
            self.submit_in(term, &command).await?;
        }
        self.probe_offline();
        self.probe_backlogs();
        self.notices.look_at_membership();
        if self.group.is_ahead_of_clock() {
            self.group.roll_if_due().await?;
        }
        self.checkpoint_if_due().await
    }

    pub(super) async fn settled(&self) -> Result<()> {
        let applied = self.group.applied();
        loop {
            let seen = applied.get();
            self.is_stopping()?;
            let quiet = {
                let machine = self.machine.read();
                let state = &machine.state;
                state.intents().next().is_none()
                    && state.groups().all(|(_, g)| g.pending.is_none())
                    && self.notices.coordinator.lock().plan(state).is_empty()
            };
            if quiet {
                return Ok(());
            }
            applied.passed(seen).await;
        }
    }
}
