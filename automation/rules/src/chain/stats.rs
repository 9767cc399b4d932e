//! The metrics of nodes. Every execution is counted, and a sample of them is timed.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use metrics::{Counter, Histogram};
use model::cold::ColdSort as _;
use model::executor::NodeCounters;
use model::rules::{NodeId, Uuid};
use parking_lot::Mutex;

use crate::context::NodeInfo;

/// A node's first executions are all timed, and then one in this many.
const SAMPLE_PERIOD: u64 = 64;

/// The metrics of one node. A series is registered at its first use.
#[derive(Default)]
pub(crate) struct NodeStats {
    executions: AtomicU64,
    success: OnceLock<(Counter, Histogram)>,
    failure: OnceLock<(Counter, Histogram)>,
    totals: Arc<Totals>,
}

/// The executions of a node in all versions of its chain.
#[derive(Default)]
struct Totals {
    successes: AtomicU64,
    failures: AtomicU64,
}

impl NodeStats {
    /// The metrics of this node in the next version of its chain.
    pub(super) fn successor(&self) -> Self {
        Self { totals: Arc::clone(&self.totals), ..Self::default() }
    }

    /// `None` before the first execution.
    pub(super) fn counters(&self, id: NodeId) -> Option<NodeCounters> {
        let errors = self.totals.failures.load(Ordering::Relaxed);
        let messages = errors.saturating_add(self.totals.successes.load(Ordering::Relaxed));
        (messages > 0).then_some(NodeCounters { node: id.node, messages, errors })
    }

    /// Whether to time the execution that starts now.
    pub(crate) fn is_sampled(&self) -> bool {
        let earlier = self.executions.fetch_add(1, Ordering::Relaxed);
        earlier < SAMPLE_PERIOD || earlier.is_multiple_of(SAMPLE_PERIOD)
    }

    pub(crate) fn record(&self, node: &NodeInfo, has_failed: bool, elapsed: Option<Duration>) {
        let (series, outcome) =
            if has_failed { (&self.failure, "failure") } else { (&self.success, "success") };
        let (executions, seconds) = series.get_or_init(|| {
            let labels = [
                ("chain", node.chain_name.clone()),
                ("node", node.name.clone()),
                ("outcome", outcome.to_owned()),
            ];
            (
                metrics::counter!("tidemark_rule_node_executions_total", &labels),
                metrics::histogram!("tidemark_rule_node_seconds", &labels),
            )
        });
        executions.increment(1);
        let total = if has_failed { &self.totals.failures } else { &self.totals.successes };
        total.fetch_add(1, Ordering::Relaxed);
        if let Some(elapsed) = elapsed {
            seconds.record(elapsed);
        }
    }
}

/// How long a node takes for the messages of one queue.
#[derive(Clone, Debug)]
pub struct NodeTiming {
    /// The node.
    pub node: NodeInfo,
    /// The executions that were timed.
    pub samples: u32,
    /// Their average.
    pub average: Duration,
    /// The longest of them.
    pub max: Duration,
}

/// The samples by queue and node.
#[derive(Default)]
pub(crate) struct Timings(Mutex<BTreeMap<Uuid, BTreeMap<NodeId, Samples>>>);

#[derive(Clone, Copy, Default)]
struct Samples {
    count: u32,
    total: Duration,
    max: Duration,
}

impl Timings {
    pub(crate) fn record(&self, queue: Uuid, node: NodeId, elapsed: Duration) {
        let mut queues = self.0.lock();
        let samples = queues.entry(queue).or_default().entry(node).or_default();
        if let Some(count) = samples.count.checked_add(1) {
            *samples = Samples {
                count,
                total: samples.total.saturating_add(elapsed),
                max: samples.max.max(elapsed),
            };
        }
    }

    pub(super) fn of_queue<'a>(
        &self,
        queue: Uuid,
        find: impl Fn(NodeId) -> Option<&'a NodeInfo>,
    ) -> Vec<NodeTiming> {
        let nodes = self.0.lock().get(&queue).cloned().unwrap_or_default();
        let timing = |(id, Samples { count, total, max })| {
            Some(NodeTiming {
                node: find(id)?.clone(),
                samples: count,
                average: total.checked_div(count)?,
                max,
            })
        };
        let mut timings: Vec<_> = nodes.into_iter().filter_map(timing).collect();
        timings.cold_sort_by_key(|timing| std::cmp::Reverse(timing.average));
        timings
    }
}
