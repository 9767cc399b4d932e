//! A queue's status, counters, events and metrics. They outlive its revisions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use metrics::{Counter, Gauge, counter, gauge};
use model::Error;
use model::cold::ColdCollect as _;
use model::executor::{EventKind, PartitionStatus, QueueCounters, QueueStatus};
use model::integration::IntegrationId;
use model::rules::{Queue, Uuid};
use parking_lot::Mutex;
use rules::{Chains, NodeTiming};
use tokio::time::Instant;

use crate::lifecycle::Context;
use crate::work::PartitionId;

const ERROR_BYTES_MAX: usize = 4_096;
/// The nodes in the debug log.
const SLOWEST_NODES: usize = 5;

type Field = fn(&mut QueueCounters) -> &mut u64;

const MESSAGES: &str = "tidemark_queue_messages_total";
const ITERATIONS: &str = "tidemark_queue_iterations_total";
/// The metric and the outcome of each counter.
const COUNTERS: [(&str, &str, Field); 8] = [
    (MESSAGES, "total", |of| &mut of.total),
    (MESSAGES, "successful", |of| &mut of.successful),
    (MESSAGES, "tmp_failed", |of| &mut of.tmp_failed),
    (MESSAGES, "tmp_timeout", |of| &mut of.tmp_timeout),
    (MESSAGES, "failed", |of| &mut of.failed),
    (MESSAGES, "timeout", |of| &mut of.timeout),
    (ITERATIONS, "successful", |of| &mut of.successful_iterations),
    (ITERATIONS, "failed", |of| &mut of.failed_iterations),
];

#[derive(Default)]
struct State {
    since_start: QueueCounters,
    since_log: QueueCounters,
    /// The last failure of a message.
    last_error: Option<Error>,
    /// What keeps a partition, or with `None` the whole queue, from being processed.
    problems: BTreeMap<Option<PartitionId>, Error>,
    /// The assigned partitions, each with the attempts of its first unsettled message.
    partitions: BTreeMap<PartitionId, u32>,
    last_rate_limited: Option<Instant>,
}

pub(super) struct Monitor {
    context: Arc<Context>,
    id: Uuid,
    name: String,
    state: Mutex<State>,
    unrouted: AtomicU64,
    exported: [Counter; 8],
    stuck: Gauge,
}

impl Monitor {
    pub(super) fn new(context: Arc<Context>, queue: &Queue) -> Self {
        let name = &queue.name;
        Self {
            context,
            id: queue.id,
            name: name.clone(),
            state: Mutex::default(),
            unrouted: AtomicU64::new(0),
            exported: COUNTERS
                .map(|(metric, outcome, _)| counter!(metric, "queue" => name.clone(), "outcome" => outcome)),
            stuck: gauge!("tidemark_queue_stuck", "queue" => name.clone()),
        }
    }

    /// The id under which the queue's events are stored.
    pub(super) const fn event_owner(&self) -> IntegrationId {
        IntegrationId(self.id.0)
    }

    pub(super) fn status(&self, chains: Option<&Chains>, paused: Option<&Error>) -> QueueStatus {
        let slowest = chains.and_then(|chains| chains.timings(self.id).into_iter().next());
        let state = self.state.lock();
        let error = paused.or(state.problems.values().next()).or(state.last_error.as_ref());
        let shortened = |mut text: String| {
            text.truncate(text.floor_char_boundary(ERROR_BYTES_MAX));
            text
        };
        QueueStatus {
            id: self.id,
            counters: state.since_start,
            unrouted: self.unrouted.load(Ordering::Relaxed),
            last_error: error.map(|error| shortened(error.to_string())),
            slowest_node: slowest
                .map(|NodeTiming { node, .. }| format!("{}: {}", node.chain_name, node.name)),
            partitions: state.partitions.iter().map(partition_status).collect(),
        }
    }

    pub(super) fn count(&self, counters: &QueueCounters) {
        let (mut added, mut state) = (*counters, self.state.lock());
        for ((_, _, field), exported) in COUNTERS.iter().zip(&self.exported) {
            let added = *field(&mut added);
            *field(&mut state.since_start) += added;
            *field(&mut state.since_log) += added;
            exported.increment(added);
        }
    }

    pub(super) fn count_unrouted(&self) {
        self.unrouted.fetch_add(1, Ordering::Relaxed);
    }

    /// An attempt of a message has failed or timed out.
    pub(super) fn failed(&self, error: Error) {
        let mut state = self.state.lock();
        self.context.events.push_error(self.event_owner(), &error, &mut state.last_rate_limited);
        state.last_error = Some(error);
    }

    /// An acknowledged or late message has failed.
    pub(super) fn failed_outside_pack(&self, error: Error) {
        self.failed(error.about("outside its pack"));
    }

    pub(super) fn backlog_lost(&self, error: Error) {
        tracing::warn!(queue = self.name, %error, "queue lost part of its backlog");
        // Not rate limited: this event is the only record of the loss.
        self.context.events.push(self.event_owner(), EventKind::Error { error: error.to_string() });
        self.state.lock().last_error = Some(error);
    }

    pub(super) fn set_problem(&self, partition: Option<&PartitionId>, problem: Option<Error>) {
        let problems = &mut self.state.lock().problems;
        match problem {
            Some(problem) => drop(problems.insert(partition.cloned(), problem)),
            None if problems.is_empty() => {}
            None => drop(problems.remove(&partition.cloned())),
        }
    }

    /// Has no effect on a partition that is not assigned.
    pub(super) fn set_head_attempts(&self, partition: &PartitionId, attempts: u32) {
        let mut state = self.state.lock();
        if state
            .partitions
            .get_mut(partition)
            .is_some_and(|known| std::mem::replace(known, attempts) != attempts)
        {
            self.export_stuck(&state);
        }
    }

    pub(super) fn set_assigned(&self, partitions: &mut dyn Iterator<Item = &PartitionId>) {
        let mut state = self.state.lock();
        let mut removed = std::mem::take(&mut state.partitions);
        let before = removed.len();
        state.partitions =
            partitions.map(|id| removed.remove_entry(id).unwrap_or_else(|| (id.clone(), 0))).cold_collect();
        let (partitions, removed) = (state.partitions.len(), removed.len());
        let added = (partitions + removed).saturating_sub(before);
        if added + removed > 0 {
            tracing::info!(queue = self.name, removed, added, partitions, "queue partitions changed");
            let labels =
                [("service_id", self.context.settings.service_id.clone()), ("queue", self.name.clone())];
            gauge!("tidemark_executor_partitions", &labels).set(partitions as f64);
            counter!("tidemark_executor_rebalances_total", &labels).increment(1);
            self.export_stuck(&state);
        }
    }

    /// Logs the counts since the last call, unless all are zero.
    pub(super) fn log_counters(&self, chains: Option<&Chains>) {
        let counters = std::mem::take(&mut self.state.lock().since_log);
        if counters == QueueCounters::default() {
            return;
        }
        tracing::info!(
            queue = self.name,
            totalMsgs = counters.total,
            successfulMsgs = counters.successful,
            tmpTimeout = counters.tmp_timeout,
            tmpFailed = counters.tmp_failed,
            timeoutMsgs = counters.timeout,
            failedMsgs = counters.failed,
            successfulIterations = counters.successful_iterations,
            failedIterations = counters.failed_iterations,
            "queue statistics"
        );
        let timings = chains.map(|chains| chains.timings(self.id)).unwrap_or_default();
        for NodeTiming { node, samples, average, max } in timings.into_iter().take(SLOWEST_NODES) {
            tracing::debug!(
                queue = self.name,
                chain = node.chain_name,
                node = node.name,
                samples,
                ?average,
                ?max,
                "slow rule node"
            );
        }
    }

    fn export_stuck(&self, state: &State) {
        self.stuck
            .set(state.partitions.iter().map(partition_status).filter(PartitionStatus::is_stuck).count()
                as f64);
    }
}

fn partition_status((id, attempts): (&PartitionId, &u32)) -> PartitionStatus {
    PartitionStatus { topic: id.topic.clone(), vgroup: id.vgroup, head_attempts: *attempts }
}
