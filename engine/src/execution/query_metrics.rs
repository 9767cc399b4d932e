//! Records each query's duration and outcome.

use std::sync::Arc;

use metrics::{Counter, Gauge, Histogram};
use tokio::time::Instant;

/// The series that every query updates.
pub(super) struct QueryMetrics {
    started: Counter,
    running: Gauge,
    duration: Histogram,
}

/// Lives as long as a query runs, so that cancelled queries are recorded too.
pub(super) struct RunningQuery {
    metrics: Arc<QueryMetrics>,
    since: Instant,
}

impl QueryMetrics {
    pub fn register() -> Arc<Self> {
        Arc::new(Self {
            started: metrics::counter!("tidemark_queries_total"),
            running: metrics::gauge!("tidemark_queries_running"),
            duration: metrics::histogram!("tidemark_query_duration_seconds"),
        })
    }

    pub fn start(self: Arc<Self>) -> RunningQuery {
        self.started.increment(1);
        self.running.increment(1);
        RunningQuery { metrics: self, since: Instant::now() }
    }
}

impl RunningQuery {
    pub fn record_failure(&self) {
        metrics::counter!("tidemark_query_failures_total").increment(1);
    }
}

impl Drop for RunningQuery {
    fn drop(&mut self) {
        self.metrics.running.decrement(1);
        self.metrics.duration.record(self.since.elapsed());
    }
}
