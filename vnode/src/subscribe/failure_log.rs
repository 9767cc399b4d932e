//! Reports the rows on which the expressions of a topic have failed.

use model::Result;
use parking_lot::Mutex;
use query::topic::Failures;

const FAILURES: &str = "tidemark_topic_expression_failures_total";

/// The failures of one definition of a topic, since the vnode was opened. A row counts each time that it is evaluated.
#[derive(Debug)]
pub(super) struct FailureLog {
    topic: String,
    total: Mutex<Failures>,
}

impl FailureLog {
    pub(super) fn new(topic: &str) -> Self {
        Self { topic: topic.to_owned(), total: Mutex::default() }
    }

    pub(super) fn total(&self) -> Failures {
        self.total.lock().clone()
    }

    /// Runs `evaluate` and counts its failures. Logs the first, and then one whenever the count has doubled.
    pub(super) fn record<T>(&self, evaluate: impl FnOnce(&mut Failures) -> Result<T>) -> Result<T> {
        let mut found = Failures::default();
        let output = evaluate(&mut found)?;
        if found.count() > 0 {
            metrics::counter!(FAILURES).increment(found.count());
            let mut total = self.total.lock();
            let before = total.count();
            total.add(found);
            if total.count().checked_ilog2() > before.checked_ilog2() {
                tracing::warn!(
                    topic = %self.topic,
                    null_values = total.in_columns,
                    skipped_rows = total.in_filter,
                    example = ?total.example,
                    "an expression of a topic has failed, so it gave NULL or skipped the row: correct the topic's query"
                );
            }
        }
        Ok(output)
    }
}
