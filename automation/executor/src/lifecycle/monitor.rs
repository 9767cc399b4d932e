//! An integration's status, counters and events. They outlive its revisions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use model::Error;
use model::executor::{EventKind, Phase, Status};
use model::integration::IntegrationId;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::context::Context;
use crate::pack::Attempt;
use crate::work::PartitionId;

/// Messages by outcome, and attempts. `tmp` outcomes are retried.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Counters {
    pub(super) successful: u64,
    pub(super) tmp_failed: u64,
    pub(super) tmp_timeout: u64,
    pub(super) failed: u64,
    pub(super) timeout: u64,
    pub(super) successful_iterations: u64,
    pub(super) failed_iterations: u64,
}

impl Counters {
    pub(super) fn of(attempt: &Attempt) -> Self {
        let errors = ((attempt.errors.len() as u64).saturating_sub(attempt.timed_out), attempt.timed_out);
        let ((failed, timeout), (tmp_failed, tmp_timeout)) = if attempt.is_last {
            (errors, (0, 0))
        } else {
            ((attempt.refused, 0), (errors.0.saturating_sub(attempt.refused), errors.1))
        };
        Self {
            successful: attempt.delivered,
            tmp_failed,
            tmp_timeout,
            failed,
            timeout,
            successful_iterations: attempt.errors.is_empty().into(),
            failed_iterations: (!attempt.errors.is_empty()).into(),
        }
    }

    pub(super) const fn given_up(&self) -> u64 {
        self.failed + self.timeout
    }

    /// The messages that have a final outcome.
    pub(super) const fn total(&self) -> u64 {
        self.successful + self.given_up()
    }

    const fn add(&mut self, other: &Self) {
        self.successful += other.successful;
        self.tmp_failed += other.tmp_failed;
        self.tmp_timeout += other.tmp_timeout;
        self.failed += other.failed;
        self.timeout += other.timeout;
        self.successful_iterations += other.successful_iterations;
        self.failed_iterations += other.failed_iterations;
    }
}

#[derive(Debug)]
struct State {
    phase: Phase,
    /// Why it has failed or is pending.
    failure: Option<Error>,
    /// By partition. `None` is the subscription itself.
    problems: BTreeMap<Option<PartitionId>, Error>,
    since_takeover: Counters,
    since_statistics: Counters,
    since_log: Counters,
    retries: u64,
    /// A source's records that are not stored yet.
    lag: Option<u64>,
    last_event: Option<(&'static str, Instant)>,
    last_rate_limited: Option<Instant>,
}

#[derive(Debug)]
pub(crate) struct Monitor {
    context: Arc<Context>,
    id: IntegrationId,
    state: Mutex<State>,
}

impl Monitor {
    pub(crate) fn new(context: Arc<Context>, id: IntegrationId) -> Self {
        let state = State {
            phase: Phase::Pending,
            failure: None,
            problems: BTreeMap::new(),
            since_takeover: Counters::default(),
            since_statistics: Counters::default(),
            since_log: Counters::default(),
            retries: 0,
            lag: None,
            last_event: None,
            last_rate_limited: None,
        };
        Self { context, id, state: Mutex::new(state) }
    }

    /// A stopping integration is pending, whatever its last phase was.
    pub(crate) fn status(&self, revision: u64, is_stopping: bool) -> Status {
        let state = self.state.lock();
        let phase = if is_stopping { Phase::Pending } else { state.phase };
        let error = match phase {
            _ if is_stopping => None,
            Phase::Active => state.problems.values().next().cloned(),
            Phase::Pending | Phase::Failed => state.failure.clone(),
        };
        Status {
            id: self.id,
            revision,
            phase,
            is_degraded: phase == Phase::Active && error.is_some(),
            error,
            processed: state.since_takeover.successful,
            errors: state.since_takeover.given_up(),
            retries: state.retries,
            lag: state.lag.filter(|_| phase == Phase::Active),
        }
    }

    pub(super) fn phase(&self) -> Phase {
        self.state.lock().phase
    }

    pub(super) fn set_phase(&self, phase: Phase, failure: Option<Error>) {
        let mut state = self.state.lock();
        // A reconnect does not show that the sink takes a partition's messages. Its next attempt does.
        let is_running = phase == Phase::Active || (phase == Phase::Pending && failure.is_some());
        state.problems.retain(|partition, _| is_running && partition.is_some());
        (state.phase, state.failure) = (phase, failure);
        self.context.phase_changed.notify_one();
    }

    pub(super) fn set_problem(&self, partition: Option<&PartitionId>, problem: Option<Error>) {
        let problems = &mut self.state.lock().problems;
        match problem {
            Some(problem) => problems.insert(partition.cloned(), problem),
            None => problems.remove(&partition.cloned()),
        };
    }

    /// Only an immediate repetition is dropped, so the newest event always matches the state.
    pub(super) fn lifecycle_event(&self, event: &'static str, error: Option<&Error>) {
        let window = Duration::from_millis(self.context.settings.events.lc_dedup_ms);
        let mut state = self.state.lock();
        if state.last_event.is_none_or(|(last, at)| last != event || at.elapsed() >= window) {
            state.last_event = Some((event, Instant::now()));
            self.push(EventKind::Lifecycle { event: event.to_owned(), error: error.map(Error::to_string) });
        }
    }

    pub(super) fn attempted(&self, attempt: &Attempt) {
        self.count(&Counters::of(attempt), attempt.resent);
        attempt.errors.iter().for_each(|error| self.error_event(error));
    }

    pub(super) fn count(&self, counters: &Counters, retries: u64) {
        let mut state = self.state.lock();
        state.since_takeover.add(counters);
        state.since_statistics.add(counters);
        state.since_log.add(counters);
        state.retries += retries;
    }

    /// Records an ERROR event if the rate limits allow it.
    pub(super) fn error_event(&self, error: &Error) {
        self.context.events.push_error(self.id, error, &mut self.state.lock().last_rate_limited);
    }

    pub(super) fn set_lag(&self, records: Option<u64>) {
        self.state.lock().lag = records;
    }

    /// Records a STATS event with the counts since the last one.
    pub(super) fn persist_statistics(&self, even_if_empty: bool) {
        let counters = std::mem::take(&mut self.state.lock().since_statistics);
        if self.context.settings.integrations.statistics_enabled && (even_if_empty || counters.total() > 0) {
            self.push(EventKind::Statistics { processed: counters.successful, errors: counters.given_up() });
        }
    }

    /// Logs the counts since the last call, unless all are zero.
    pub(super) fn log_counters(&self, name: &str) {
        let counters = std::mem::take(&mut self.state.lock().since_log);
        if counters != Counters::default() {
            tracing::info!(
                integration = name,
                totalMsgs = counters.total(),
                successfulMsgs = counters.successful,
                tmpTimeout = counters.tmp_timeout,
                tmpFailed = counters.tmp_failed,
                timeoutMsgs = counters.timeout,
                failedMsgs = counters.failed,
                successfulIterations = counters.successful_iterations,
                failedIterations = counters.failed_iterations,
                "integration statistics"
            );
        }
    }

    fn push(&self, kind: EventKind) {
        self.context.events.push(self.id, kind);
    }
}
