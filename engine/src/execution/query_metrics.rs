//! Records each query's duration and outcome.

use tokio::time::Instant;

/// Lives as long as a query runs, so that cancelled queries are recorded too.
pub(super) struct QueryMetrics(Instant);

impl QueryMetrics {
    pub fn start() -> Self {
        metrics::counter!("tidemark_queries_total").increment(1);
        metrics::gauge!("tidemark_queries_running").increment(1);
        Self(Instant::now())
    }

    pub fn record_failure(&self) {
        metrics::counter!("tidemark_query_failures_total").increment(1);
    }
}

impl Drop for QueryMetrics {
    fn drop(&mut self) {
        metrics::gauge!("tidemark_queries_running").decrement(1);
        metrics::histogram!("tidemark_query_duration_seconds").record(self.0.elapsed());
    }
}
