//! Consumer liveness. A consumer is removed only if it has certainly exceeded its session timeout or poll interval.
//!
//! Time is counted in ticks, which are at least `mqRebalanceInterval` apart. So a jump of the clock counts for nothing,
//! and a stall of the server for at most one interval.

use std::collections::BTreeMap;
use std::time::Duration;

use model::{Code, ConsumerId, ErrorReason};

use crate::state::settings::REBALANCE_INTERVAL_S;
use crate::state::{ConsumerState, MnodeState, RemovalReason};

/// A tick that is later than this may run before heartbeats that have queued up.
const PUNCTUAL_DELAY_MAX: Duration = Duration::from_millis(20);
/// A tick that is this late means that the server has stalled, and consumers may have to reconnect.
const STALL_DELAY_MIN: Duration = Duration::from_secs(1);

/// A lower bound of the time since an event.
#[derive(Clone, Copy, Debug, Default)]
struct Stopwatch {
    /// The whole intervals since the event. `None` until the first tick, which may follow the event at once.
    counted_ms: Option<i64>,
    /// The count at the previous tick. A heartbeat that was sent by then has had an interval to arrive.
    confirmed_ms: i64,
    was_restarted: bool,
}

impl Stopwatch {
    /// Returns the new count.
    fn tick(&mut self, interval_ms: i64) -> i64 {
        self.confirmed_ms = self.counted_ms.unwrap_or(0);
        let counted_ms = self.counted_ms.map_or(0, |ms| ms.saturating_add(interval_ms));
        self.counted_ms = Some(counted_ms);
        counted_ms
    }

    /// Only once, so that a server that keeps stalling still removes dead consumers.
    fn restart_after_stall(&mut self) {
        if !self.was_restarted {
            *self = Self { was_restarted: true, ..Self::default() };
        }
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct Timers {
    /// Runs from the last heartbeat.
    silence: Stopwatch,
    idle: Option<Idle>,
    poll_time_ns: Option<i64>,
}

/// Consecutive heartbeats that report no poll. Only the time between them is known to have had none: a poll may have
/// been waiting until just before the first, and may have begun just after the last.
#[derive(Clone, Copy, Debug, Default)]
struct Idle {
    since_first: Stopwatch,
    /// The time from the first to the last.
    reported_ms: i64,
}

/// A consumer whose heartbeat or poll has timed out.
#[derive(Debug)]
pub(super) struct Overdue {
    pub(super) consumer: ConsumerId,
    /// The subscription that timed out. A later one is not affected.
    pub(super) subscription: u64,
    pub(super) reason: RemovalReason,
}

/// The timers of every consumer.
#[derive(Debug, Default)]
pub(super) struct Liveness {
    timers: BTreeMap<ConsumerId, Timers>,
    is_tick_late: bool,
}

impl Liveness {
    pub(super) fn record_heartbeat(&mut self, consumer: ConsumerId, polled: bool, now_ns: i64) {
        let timers = self.timers.entry(consumer).or_default();
        timers.silence = Stopwatch::default();
        if polled {
            timers.idle = None;
            timers.poll_time_ns = Some(now_ns);
        } else {
            let idle = timers.idle.get_or_insert_default();
            idle.reported_ms = idle.since_first.confirmed_ms;
        }
    }

    pub(super) fn reset(&mut self, consumer: ConsumerId) {
        let timers = self.timers.entry(consumer).or_default();
        *timers = Timers { poll_time_ns: timers.poll_time_ns, ..Timers::default() };
    }

    pub(super) fn record_tick_delay(&mut self, delay: Duration) {
        self.is_tick_late = delay > PUNCTUAL_DELAY_MAX;
        if delay < STALL_DELAY_MIN {
            return;
        }
        for timers in self.timers.values_mut() {
            timers.silence.restart_after_stall();
            if let Some(idle) = &mut timers.idle {
                idle.since_first.restart_after_stall();
            }
        }
    }

    pub(super) fn poll_time_ns(&self, consumer: ConsumerId) -> Option<i64> {
        self.timers.get(&consumer)?.poll_time_ns
    }

    /// Counts one tick, and returns the consumers that have timed out.
    ///
    /// A new leader starts every timer at zero, so each consumer gets its full timeout. A lease has no timeout.
    pub(super) fn tick(&mut self, state: &MnodeState) -> Vec<Overdue> {
        self.timers.retain(|id, _| state.consumer_or_timed_out(*id).is_some());
        let interval_ms = state.setting(REBALANCE_INTERVAL_S).saturating_mul(1_000);
        let is_late = std::mem::take(&mut self.is_tick_late);
        let mut timed_out = Vec::new();
        for consumer in state.consumers().filter(|c| !c.expired && !c.is_clear() && !c.is_lease()) {
            let timers = self.timers.entry(consumer.id).or_default();
            let counted_ms = timers.silence.tick(interval_ms);
            let silent_ms = if is_late { timers.silence.confirmed_ms } else { counted_ms };
            if consumer.state() == ConsumerState::Rebalancing {
                // The application cannot poll while it waits for its subscribe call.
                timers.idle = None;
            }
            if let Some(idle) = &mut timers.idle {
                idle.since_first.tick(interval_ms);
            }
            let p = &consumer.parameters;
            let (timeout, limit_ms) = if silent_ms >= i64::from(p.session_timeout_ms) {
                (ErrorReason::SessionTimeout, p.session_timeout_ms)
            } else if timers.idle.is_some_and(|idle| idle.reported_ms >= i64::from(p.max_poll_interval_ms)) {
                (ErrorReason::PollTimeout, p.max_poll_interval_ms)
            } else {
                continue;
            };
            let context =
                format!("{}: removed from group={}: ", Code::ConsumerNotExist.message(), consumer.group);
            let error = timeout.error_after(&context, limit_ms);
            let reason = RemovalReason { user: consumer.user.clone(), error };
            timed_out.push(Overdue { consumer: consumer.id, subscription: consumer.subscription, reason });
        }
        timed_out
    }
}
