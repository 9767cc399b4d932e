//! The timestamps that this node proposes for the rows of one table that have none.
//!
//! A proposal is the receive time, or the next free tick if the last one is not earlier. So a burst runs ahead of the
//! clock. The vgroup's leader moves a proposal behind the timestamps that came through other nodes.
//!
//! A node counts the ticks that it uses. When it has used its share of [`LEAD_MAX_NS`], it compares the table's real lead
//! with [`BURST_LEAD_MAX_NS`], and either starts a new count or makes the rows wait.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use ingest::messages::Row;
use model::Precision;
use vnode::GENERATED_AHEAD_MAX_NS;

/// The lead that the nodes together may cause without asking the vgroup's leader.
pub(super) const LEAD_MAX_NS: i64 = 60_000_000_000;
/// Beyond this lead, publishers wait. It stays well below the lead that counts as a wrong clock.
const BURST_LEAD_MAX_NS: i64 = GENERATED_AHEAD_MAX_NS / 2;
/// The least distance between two proposals, so that programs that read microseconds can tell them apart.
const STEP_MIN_NS: i64 = 1_000;

pub(super) struct TableTimes {
    last_tick: AtomicI64,
    /// The elapsed time at which the table is no longer ahead, if every node writes as much to it as this one. A jump of
    /// the clock does not change it, and so stalls no publisher.
    caught_up_ns: AtomicI64,
    /// The elapsed time before which the leader is not asked for the lead again. Each request uses a tick.
    next_check_ns: AtomicI64,
}

/// Rows that are counted against the lead. Unless they are confirmed, they count no longer once this is dropped. Otherwise
/// each resend of a message that has timed out would wait longer than the last.
pub(super) struct Admission<'a> {
    pub wait: Duration,
    times: &'a TableTimes,
    added_ns: i64,
}

impl Admission<'_> {
    pub fn confirm(mut self) {
        self.added_ns = 0;
    }
}

impl Drop for Admission<'_> {
    fn drop(&mut self) {
        if self.added_ns > 0 {
            self.times.caught_up_ns.fetch_sub(self.added_ns, Ordering::Relaxed);
        }
    }
}

impl TableTimes {
    pub fn after(last_tick: i64) -> Self {
        Self { last_tick: last_tick.into(), caught_up_ns: 0.into(), next_check_ns: 0.into() }
    }

    pub fn last_tick(&self) -> i64 {
        self.last_tick.load(Ordering::Relaxed)
    }

    /// Takes over a timestamp from before the server's start, which the clock reaches at `caught_up_ns`.
    pub fn continue_after(&self, last_tick: i64, caught_up_ns: i64) {
        self.last_tick.fetch_max(last_tick, Ordering::Relaxed);
        self.caught_up_ns.fetch_max(caught_up_ns, Ordering::Relaxed);
    }

    /// Counts `rows` without timestamps, and says how long they must wait. Each of the `nodes` gets an equal share of
    /// the table's ticks, so the lead is limited without a call between them. Rows that exceed the lead by themselves
    /// wait only until the table has caught up, or they would never pass.
    pub fn admit(&self, rows: usize, nodes: usize, precision: Precision, elapsed_ns: i64) -> Admission<'_> {
        let count = |count: usize| i64::try_from(count).unwrap_or(i64::MAX);
        let row_ns = precision.ns_per_tick().saturating_mul(count(nodes.max(1))).max(STEP_MIN_NS);
        let cost_ns = row_ns.saturating_mul(count(rows));
        let lead_ns = |before: i64| {
            before.saturating_sub(elapsed_ns).max(0).saturating_add(cost_ns).min(2 * LEAD_MAX_NS)
        };
        let add = |before| Some(elapsed_ns.saturating_add(lead_ns(before)));
        let (Ok(before) | Err(before)) =
            self.caught_up_ns.try_update(Ordering::Relaxed, Ordering::Relaxed, add);
        let before_ns = before.saturating_sub(elapsed_ns).max(0);
        Admission {
            wait: Duration::from_nanos((lead_ns(before) - LEAD_MAX_NS).min(before_ns).max(0).unsigned_abs()),
            times: self,
            added_ns: lead_ns(before) - before_ns,
        }
    }

    pub fn is_check_due(&self, elapsed_ns: i64) -> bool {
        elapsed_ns >= self.next_check_ns.load(Ordering::Relaxed)
    }

    /// Starts a new count if the table's real lead has room for it, and returns whether it has.
    pub fn renew(&self, lead_ns: i64, elapsed_ns: i64) -> bool {
        let has_room = lead_ns < BURST_LEAD_MAX_NS;
        if has_room {
            self.caught_up_ns.store(elapsed_ns, Ordering::Relaxed);
        } else {
            self.next_check_ns.store(elapsed_ns.saturating_add(LEAD_MAX_NS), Ordering::Relaxed);
        }
        has_room
    }

    /// Gives each row a timestamp. The caller holds the lane's lock, so they rise in queue order.
    pub fn assign(&self, rows: &mut [Row], precision: Precision, received_ns: i64) {
        let (received, step) =
            (precision.ticks_from_ns(received_ns), precision.ticks_from_ns(STEP_MIN_NS).max(1));
        let mut last = self.last_tick();
        if last > precision.ticks_from_ns(received_ns.saturating_add(GENERATED_AHEAD_MAX_NS)) {
            last = 0;
            self.last_tick.store(last, Ordering::Relaxed);
        }
        for row in rows {
            let next = received.max(last.saturating_add(step));
            row.is_generated = row.tick.is_none();
            // A timestamp from the payload counts if the next assigned one could hit it.
            let tick = *row.tick.get_or_insert(next);
            if tick <= next {
                last = last.max(tick);
            }
        }
        self.last_tick.fetch_max(last, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: i64 = 1_000_000;

    /// The ticks, with generated ones negated.
    fn assign<const N: usize>(times: &TableTimes, received_ms: i64, ticks: [Option<i64>; N]) -> [i64; N] {
        let mut rows = ticks.map(|tick| Row { tick, is_generated: false, cells: Vec::new() });
        times.assign(&mut rows, Precision::Ms, received_ms * MS);
        rows.map(|row| row.tick.unwrap() * if row.is_generated { -1 } else { 1 })
    }

    #[test]
    fn proposals_avoid_the_times_of_payloads_and_leave_a_wrong_clock_behind() {
        let times = TableTimes::after(0);
        assert_eq!(assign(&times, 100, [Some(100), None, Some(900), None]), [100, -101, 900, -102]);
        assert_eq!(assign(&times, 50, [None]), [-103]);
        assert_eq!(assign(&times, 86_400_000, [None]), [-86_400_000]);
        assert_eq!(assign(&times, 200, [None, None]), [-200, -201]);
    }

    #[test]
    fn each_node_waits_once_it_has_used_its_share_of_the_lead() {
        let times = TableTimes::after(0);
        let admit = |rows, elapsed_ms| {
            let admission = times.admit(rows, 3, Precision::Ms, elapsed_ms * MS);
            let wait_ms = admission.wait.as_millis();
            admission.confirm();
            wait_ms
        };
        // Any number of rows may go to an idle table. These give up, and so delay no others.
        assert_eq!(times.admit(30_000, 3, Precision::Ms, 0).wait, Duration::ZERO);
        assert_eq!(
            [admit(20_000, 0), admit(100, 0), admit(100, 600), admit(100_000, 600)],
            [0, 300, 0, 60_000]
        );
    }

    #[test]
    fn an_endless_burst_passes_at_once_up_to_its_limit_and_then_at_the_rate_of_the_clock() {
        for nodes in [1, 3] {
            let (times, mut elapsed_ns, mut last_ns, mut unhindered) = (TableTimes::after(0), 0, 0, 0);
            for _ in 0..2_000 {
                let (admission, lead_ns) =
                    (times.admit(10_000, nodes, Precision::Ms, elapsed_ns), last_ns - elapsed_ns);
                let passes = admission.wait.is_zero()
                    || (times.is_check_due(elapsed_ns) && times.renew(lead_ns, elapsed_ns));
                if !passes {
                    elapsed_ns += i64::try_from(admission.wait.as_nanos()).unwrap();
                }
                admission.confirm();
                last_ns += 10_000 * MS;
                unhindered += if elapsed_ns == 0 { 10_000 } else { 0 };
                let lead_ns = last_ns - elapsed_ns;
                assert!(lead_ns <= BURST_LEAD_MAX_NS + 2 * LEAD_MAX_NS, "nodes={nodes} lead_ns={lead_ns}");
                assert!(elapsed_ns == 0 || lead_ns >= BURST_LEAD_MAX_NS - 2 * LEAD_MAX_NS, "nodes={nodes}");
            }
            assert!(unhindered >= 3_600_000, "nodes={nodes} rows={unhindered}");
        }
    }
}
