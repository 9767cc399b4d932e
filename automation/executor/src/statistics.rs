//! The counts over all integrations of an executor, which it logs periodically. Each integration logs its own.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use metrics::Counter;
use metrics::atomics::AtomicU64;
use parking_lot::Mutex;

/// A sink type, `start`, `stop` or `msg_uplink`, and `success` or `failed`.
type Activity = [&'static str; 3];
/// The number of integrations for each sink type and state that has any.
pub(crate) type States = BTreeMap<[&'static str; 2], u64>;

/// The counters start again after each log line. `/metrics` has their totals, but exists only with an HTTP port.
#[derive(Debug, Default)]
pub(crate) struct Statistics {
    activity: Mutex<BTreeMap<Activity, Arc<AtomicU64>>>,
    states: Mutex<States>,
    pub event_queue_size: AtomicU64,
    pub events_total: AtomicU64,
    pub events_successful: AtomicU64,
    pub events_failed: AtomicU64,
}

impl Statistics {
    /// Incrementing the counter takes no lock.
    pub(crate) fn activity(&self, activity: Activity) -> Counter {
        Counter::from_arc(Arc::<AtomicU64>::clone(self.activity.lock().entry(activity).or_default()))
    }

    pub(crate) fn set_states(&self, states: States) {
        *self.states.lock() = states;
    }

    /// Logs each group that is not all zero.
    pub(crate) fn log(&self) {
        for ([sink, name, state], count) in self.take_activity() {
            tracing::info!(sink, name, state, count, "integration activity");
        }
        let states = self.states.lock().clone();
        for ([sink, state], count) in states {
            tracing::info!(sink, state, count, "integration states");
        }
        let size = self.event_queue_size.load(Relaxed);
        let [total, successful, failed] = [&self.events_total, &self.events_successful, &self.events_failed]
            .map(|count| count.swap(0, Relaxed));
        if [size, total, successful, failed] != [0; 4] {
            tracing::info!(
                queueSize = size,
                totalMsgs = total,
                successfulMsgs = successful,
                failedMsgs = failed,
                "event queue statistics"
            );
        }
    }

    fn take_activity(&self) -> Vec<(Activity, u64)> {
        let all = self.activity.lock();
        let counts = all.iter().map(|(activity, count)| (*activity, count.swap(0, Relaxed)));
        counts.filter(|(_, count)| *count > 0).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integrations_of_a_type_share_a_count_that_starts_again() {
        let (statistics, sent) = (Statistics::default(), ["HTTP", "msg_uplink", "success"]);
        let counters = [sent, sent].map(|activity| statistics.activity(activity));
        counters.iter().for_each(|counter| counter.increment(2));
        assert_eq!(statistics.take_activity(), [(sent, 4)]);
        assert!(statistics.take_activity().is_empty());
        counters[0].increment(1);
        assert_eq!(statistics.take_activity(), [(sent, 1)]);
    }
}
