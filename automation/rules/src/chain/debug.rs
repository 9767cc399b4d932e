//! Which messages of a node are written to `_executor.debug`.

use model::Result;
use model::fields::Fields;
use parking_lot::Mutex;

const EVENTS_PER_HOUR_MAX: usize = 50_000;
const HOUR_NS: i64 = 3_600_000_000_000;
const NS_PER_MS: f64 = 1e6;

/// A node's `debugSettings`, or its old `debugMode`.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DebugSettings {
    has_failures: bool,
    has_all: bool,
    all_until_ms: Option<f64>,
}

impl DebugSettings {
    pub(crate) fn read(node: &mut Fields) -> Result<Self> {
        let is_old_mode = node.boolean("debugMode")?.unwrap_or(false);
        node.object("debugSettings", |settings| {
            Ok(Self {
                has_failures: settings.boolean("failuresEnabled")?.unwrap_or(false),
                has_all: settings.boolean("allEnabled")?.unwrap_or(is_old_mode),
                all_until_ms: settings.number("allEnabledUntil")?.filter(|ms| *ms > 0.0),
            })
        })
    }

    /// Whether any execution may be recorded.
    pub(crate) const fn is_set(self) -> bool {
        self.has_failures || self.has_all || self.all_until_ms.is_some()
    }

    pub(crate) fn records(self, has_failed: bool, now_ns: i64) -> bool {
        (has_failed && self.has_failures)
            || self.has_all
            || self.all_until_ms.is_some_and(|until_ms| now_ns as f64 / NS_PER_MS < until_ms)
    }
}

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
