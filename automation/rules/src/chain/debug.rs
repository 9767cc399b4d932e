//! Limits how many events are written to `_executor.debug`.

use parking_lot::Mutex;

const EVENTS_PER_HOUR_MAX: usize = 50_000;
const HOUR_NS: i64 = 3_600_000_000_000;

/// Limits the events of all nodes of an executor.
#[derive(Default)]
pub(crate) struct DebugLimit(Mutex<Hour>);

#[derive(Default)]
struct Hour {
    number: i64,
    events: usize,
}

impl DebugLimit {
    /// Whether `events` more may be written now.
    pub(crate) fn admits(&self, events: usize, now_ns: i64) -> bool {
        let mut hour = self.0.lock();
        if hour.number != now_ns / HOUR_NS {
            *hour = Hour { number: now_ns / HOUR_NS, events: 0 };
        }
        let was_open = hour.events <= EVENTS_PER_HOUR_MAX;
        hour.events = hour.events.saturating_add(events);
        let is_open = hour.events <= EVENTS_PER_HOUR_MAX;
        if was_open && !is_open {
            tracing::warn!(
                limit = EVENTS_PER_HOUR_MAX,
                "dropping debug events of rule nodes for the rest of the hour"
            );
        }
        is_open
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_opens_again_in_the_next_hour() {
        let limit = DebugLimit::default();
        assert!(limit.admits(EVENTS_PER_HOUR_MAX, HOUR_NS));
        assert!(!limit.admits(1, 2 * HOUR_NS - 1));
        assert!(limit.admits(1, 2 * HOUR_NS));
    }
}
