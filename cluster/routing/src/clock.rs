//! The only place where the engine and the node read the system clock.

mod jumps;

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

pub use jumps::{Boot, JumpRecord};
use model::{
    CLOCK_GRACE, CLOCK_TOLERANCE_NS, Clock, ClockAgreement, ClockEvent, ClockHistory, ClockReading,
    ClockRecord, ClockStatus, ClockWatch,
};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

/// A reading of both clocks is repeated if it took longer than this: the process was stopped in between.
const READING_NS_MAX: i64 = 1_000_000_000;
const READINGS_MAX: usize = 3;
const NS_PER_MS: i64 = 1_000_000;
/// Smaller changes of the measured offset from the majority are noise.
const OFFSET_NOISE_MS: u64 = 500;
/// Heartbeats show a jump within this long, or a leader that gets no answer has stepped down.
const UNCHECKED_NS: i64 = 5_000_000_000;
/// In `majority_origin_ns`: the system clock is used.
const OWN_TIME: i64 = i64::MIN;

/// The system clock, watched for jumps. While a majority of the nodes outvotes it, it shows their time. Tests can advance
/// it and make it jump.
#[derive(Debug)]
pub struct SystemClock {
    source: Source,
    advanced_ns: AtomicI64,
    /// The majority's time at monotonic time 0, or [`OWN_TIME`]. Further jumps of the system clock do not change it.
    majority_origin_ns: AtomicI64,
    /// The last reading of the system clock that was checked for a jump.
    observed_ns: AtomicI64,
    /// Notified when the clock is moved.
    moved: Notify,
    is_held: bool,
    state: Mutex<State>,
}

#[derive(Debug)]
struct Source {
    origin: Origin,
    jumped_ns: AtomicI64,
}

#[derive(Debug)]
enum Origin {
    System(std::time::Instant),
    Simulated { started: tokio::time::Instant, start_ns: i64 },
}

#[derive(Debug)]
struct State {
    watch: ClockWatch,
    agreement: ClockAgreement,
    /// The offset from which `majority_origin_ns` was computed; 0 if it is not set.
    followed_offset_ms: i64,
    /// Whether the data directory was empty at the start.
    is_new: bool,
    last_jump_ns: i64,
    jumps: u64,
    /// Whether other nodes compare their clocks with this one.
    is_compared: bool,
    /// The sum of the jumps that the other nodes may not have noticed, and the monotonic time until which that is so.
    unchecked: (i64, i64),
    /// The jumps of the time that this node uses, which is not always that of the system clock.
    shown: JumpRecord,
    /// That time minus monotonic time, as of its last jump.
    shown_origin_ns: i64,
    /// What the last run has stored.
    earlier: Option<JumpRecord>,
}

impl Default for SystemClock {
    #[expect(clippy::disallowed_methods, reason = "this is the clock that everything else is given")]
    fn default() -> Self {
        Self::new(Origin::System(std::time::Instant::now()))
    }
}

impl SystemClock {
    fn new(origin: Origin) -> Self {
        let source = Source { origin, jumped_ns: AtomicI64::new(0) };
        let now = source.read();
        let watch = ClockWatch::new(CLOCK_GRACE, now);
        let state = Mutex::new(State {
            watch,
            agreement: ClockAgreement::Agreed,
            followed_offset_ms: 0,
            is_new: true,
            last_jump_ns: 0,
            jumps: 0,
            is_compared: false,
            unchecked: (0, 0),
            shown: JumpRecord::start(None, now.wall_ns, source.boot(now.wall_ns)),
            shown_origin_ns: now.wall_ns.saturating_sub(now.monotonic_ns),
            earlier: None,
        });
        let (advanced_ns, majority_origin_ns) = (AtomicI64::new(0), AtomicI64::new(OWN_TIME));
        let observed_ns = AtomicI64::new(now.wall_ns);
        Self {
            source,
            advanced_ns,
            majority_origin_ns,
            observed_ns,
            moved: Notify::new(),
            is_held: false,
            state,
        }
    }

    /// A clock for tests. The mnode's timer does not run with it: the test calls [`mnode::Mnode::tick`].
    #[must_use]
    pub fn held() -> Self {
        Self { is_held: true, ..Self::default() }
    }

    /// A clock for tests that shows `start_ns` now, and follows the time of the tokio runtime, which may be paused.
    #[must_use]
    pub fn simulated(start_ns: i64) -> Self {
        Self::new(Origin::Simulated { started: tokio::time::Instant::now(), start_ns })
    }

    /// Sets for how long a jump pauses deletion by age.
    #[must_use]
    pub fn with_grace(mut self, grace: Duration) -> Self {
        self.state.get_mut().watch = ClockWatch::new(grace, self.source.read());
        self
    }

    /// Whether it was created by [`Self::held`].
    pub const fn is_held(&self) -> bool {
        self.is_held
    }

    /// Lets real time pass, for tests. It is no jump, and is neither stored nor compared with other nodes.
    pub fn advance_ns(&self, by: i64) {
        let mut state = self.observe();
        self.advanced_ns.fetch_add(by, Ordering::SeqCst);
        let event = state.watch.pass(by);
        state.report(event);
        self.moved.notify_waiters();
    }

    /// Sets the wall clock forward or back while no time passes, for tests.
    pub fn jump_ns(&self, by: i64) {
        self.source.jumped_ns.fetch_add(by, Ordering::SeqCst);
        self.moved.notify_waiters();
    }

    /// Waits until the clock shows `until_ns`, by itself or because it was advanced.
    pub async fn sleep_until(&self, until_ns: i64) {
        loop {
            let mut moved = std::pin::pin!(self.moved.notified());
            // Registered before the clock is read: an advance in between is not missed.
            moved.as_mut().enable();
            let left_ns = until_ns.saturating_sub(self.now_ns());
            let Ok(left_ns @ 1..) = u64::try_from(left_ns) else { return };
            tokio::select! {
                () = tokio::time::sleep(Duration::from_nanos(left_ns)) => {}
                () = moved => {}
            }
        }
    }

    /// The time by which to judge the age of something from `since_ns`. A downtime adds to that age, and a jump does not.
    /// Takes a lock.
    pub fn aging_now_ns(&self, since_ns: i64) -> i64 {
        // Read first, so that the history has any jump before them.
        let (hiding_ns, now_ns) = (self.hiding_now_ns(), self.now_ns());
        let jumped_ns = self.observe().shown.history.jumped_since_ns(since_ns, now_ns);
        hiding_ns.min(now_ns.saturating_sub(jumped_ns))
    }

    /// What the system clock shows, whether it is trusted, and if not, why.
    pub fn status(&self) -> ClockStatus {
        let status = self.observe().status();
        let time_ns = status.time_ns.saturating_add(self.advanced_ns.load(Ordering::SeqCst));
        ClockStatus { time_ns, ..status }
    }

    /// Trusts the clock as it is now. Returns whether that ended a grace period. It does not overrule other nodes.
    pub fn end_grace(&self) -> bool {
        let has_ended = self.observe().watch.confirm();
        if has_ended {
            tracing::info!("the clock is confirmed, and its grace period has ended");
        }
        has_ended
    }

    /// What [`Self::resume`] needs after a restart.
    pub fn record(&self) -> (ClockRecord, JumpRecord) {
        let state = self.observe();
        (state.watch.record().clone(), state.shown.clone())
    }

    /// Continues from the record of an earlier process. `None` if there is data but no record.
    pub fn resume(&self, record: Option<(ClockRecord, JumpRecord)>) {
        let mut state = self.observe();
        let (record, earlier) = record.unzip();
        (state.is_new, state.earlier) = (false, earlier);
        let event = state.watch.resume(record);
        state.report(event);
        self.start_history(&mut state);
    }

    /// Continues the history of the last run with the time that this node uses now.
    fn start_history(&self, state: &mut State) {
        let now = self.source.read();
        state.shown_origin_ns = self.shown_origin_ns(now);
        let shown_ns = state.shown_origin_ns.saturating_add(now.monotonic_ns);
        state.shown = JumpRecord::start(state.earlier.as_ref(), shown_ns, self.source.boot(shown_ns));
    }

    fn shown_origin_ns(&self, now: ClockReading) -> i64 {
        match self.majority_origin_ns.load(Ordering::SeqCst) {
            OWN_TIME => now.wall_ns.saturating_sub(now.monotonic_ns),
            origin_ns => origin_ns,
        }
    }

    /// Switches to the majority's time when the system clock is outvoted, and back when it agrees again. Otherwise this
    /// node would give rows timestamps that are past KEEP, refuse current rows, and hide stored ones.
    fn follow(&self, state: &mut State) {
        let origin_ns = match state.agreement {
            ClockAgreement::Agreed if state.followed_offset_ms != 0 => OWN_TIME,
            // An unchanged offset may have been measured before another jump of the system clock.
            ClockAgreement::Outvoted { offset_ms }
                if offset_ms.abs_diff(state.followed_offset_ms) > OFFSET_NOISE_MS =>
            {
                let now = self.source.read();
                let majority_ns = now.wall_ns.saturating_sub(offset_ms.saturating_mul(NS_PER_MS));
                majority_ns.saturating_sub(now.monotonic_ns)
            }
            _ => return,
        };
        state.followed_offset_ms = state.agreement.offset_ms();
        self.majority_origin_ns.store(origin_ns, Ordering::SeqCst);
        self.moved.notify_waiters();
    }

    /// The state, brought up to date. The clocks are read under the lock, so that the readings arrive in order.
    fn observe(&self) -> MutexGuard<'_, State> {
        let mut state = self.state.lock();
        let now = self.source.read();
        self.observed_ns.store(now.wall_ns, Ordering::Relaxed);
        if now.monotonic_ns >= state.unchecked.1 {
            state.unchecked.0 = 0;
        }
        let event = state.watch.observe(now);
        state.report(event);
        let origin_ns = self.shown_origin_ns(now);
        let (shown_ns, by_ns) =
            (origin_ns.saturating_add(now.monotonic_ns), origin_ns.saturating_sub(state.shown_origin_ns));
        state.shown.time_ns = shown_ns;
        if by_ns.saturating_abs() > CLOCK_TOLERANCE_NS {
            state.shown_origin_ns = origin_ns;
            state.shown.note(shown_ns, by_ns, self.source.boot(shown_ns));
            state.unchecked =
                (state.unchecked.0.saturating_add(by_ns), now.monotonic_ns.saturating_add(UNCHECKED_NS));
        }
        state
    }
}

impl Clock for SystemClock {
    fn now_ns(&self) -> i64 {
        let now_ns = match self.majority_origin_ns.load(Ordering::SeqCst) {
            OWN_TIME => {
                let wall_ns = self.source.wall_ns();
                // The history must date a jump no later than the first record that gets the new time.
                if wall_ns.abs_diff(self.observed_ns.load(Ordering::Relaxed))
                    > CLOCK_TOLERANCE_NS.unsigned_abs()
                {
                    drop(self.observe());
                }
                wall_ns
            }
            origin_ns => origin_ns.saturating_add(self.source.monotonic_ns()),
        };
        now_ns.saturating_add(self.advanced_ns.load(Ordering::SeqCst))
    }

    fn expiry_now_ns(&self) -> Option<i64> {
        let state = self.observe();
        let time_ns = state.watch.expiry_now_ns().filter(|_| state.agreement == ClockAgreement::Agreed)?;
        Some(time_ns.saturating_add(self.advanced_ns.load(Ordering::SeqCst)))
    }

    fn hiding_now_ns(&self) -> i64 {
        let state = self.observe();
        let ahead_ns = match state.agreement {
            _ if state.followed_offset_ms != 0 => 0,
            ClockAgreement::Disputed { offset_ms } => {
                offset_ms.saturating_mul(NS_PER_MS).max(state.unchecked_jump_ns())
            }
            _ => state.unchecked_jump_ns(),
        };
        let time_ns = state.shown.time_ns.saturating_sub(ahead_ns.max(0));
        time_ns.saturating_add(self.advanced_ns.load(Ordering::SeqCst))
    }

    fn history(&self) -> ClockHistory {
        self.observe().shown.history.clone()
    }
}

impl raft::ComparedClock for SystemClock {
    fn reading_ns(&self) -> i64 {
        self.source.wall_ns()
    }

    fn grace_left_ns(&self) -> i64 {
        self.observe().watch.record().pause_left_ns
    }

    /// A new node has no past to judge its clock by, and would delete the data that the others are keeping.
    fn hear_of_grace(&self, left_ns: i64) {
        let mut state = self.observe();
        if state.is_new && state.watch.pause_for(left_ns) {
            let grace_left_ms = left_ns / NS_PER_MS;
            tracing::warn!(
                grace_left_ms,
                "deletion by age is paused on another node, and so on this new one"
            );
        }
    }

    fn set_agreement(&self, agreement: ClockAgreement) {
        let mut state = self.observe();
        state.is_compared = true;
        let before = std::mem::replace(&mut state.agreement, agreement);
        self.follow(&mut state);
        // A node that is outvoted from its start on has given its own time to next to nothing.
        if before == ClockAgreement::Unchecked && state.followed_offset_ms != 0 {
            self.start_history(&mut state);
        }
        drop(state);
        if std::mem::discriminant(&before) == std::mem::discriminant(&agreement) {
            return;
        }
        let offset_ms = agreement.offset_ms();
        if offset_ms != 0 {
            tracing::warn!(offset_ms, "{}", ClockStatus { agreement, ..ClockStatus::default() }.note());
        } else if before.offset_ms() != 0 {
            tracing::info!("the clock no longer differs from those of the other nodes");
        }
    }
}

impl State {
    fn status(&self) -> ClockStatus {
        let record = self.watch.record();
        ClockStatus {
            time_ns: record.wall_ns,
            grace_left_ms: record.pause_left_ns.unsigned_abs().div_ceil(NS_PER_MS.unsigned_abs()),
            jump_ms: self.last_jump_ns / NS_PER_MS,
            jumps: self.jumps,
            agreement: self.agreement,
            unchecked_jump_ms: self.unchecked_jump_ns() / NS_PER_MS,
        }
    }

    fn unchecked_jump_ns(&self) -> i64 {
        match self.agreement {
            _ if !self.is_compared || self.followed_offset_ms != 0 => 0,
            // This includes a jump across the restart.
            ClockAgreement::Unchecked => self.last_jump_ns,
            _ => self.unchecked.0,
        }
    }

    fn report(&mut self, event: Option<ClockEvent>) {
        let (what, by_ns) = match event {
            None => return,
            Some(ClockEvent::Resumed) => return tracing::info!("the grace period of the clock has ended"),
            Some(ClockEvent::Jumped { by_ns }) => ("the system clock has jumped", Some(by_ns)),
            Some(ClockEvent::Restarted { by_ns }) => (
                "the system clock has jumped since the last run, or the server was down for long",
                Some(by_ns),
            ),
            Some(ClockEvent::Unrecorded) => ("the data directory has no record of the system clock", None),
        };
        if let Some(by_ns) = by_ns {
            (self.last_jump_ns, self.jumps) = (by_ns, self.jumps + 1);
        }
        let (jump_ms, grace_left_ms) = (by_ns.map(|by_ns| by_ns / NS_PER_MS), self.status().grace_left_ms);
        if grace_left_ms == 0 {
            tracing::warn!(jump_ms, "{what}");
        } else {
            tracing::warn!(
                jump_ms,
                grace_left_ms,
                "{what}: deletion by age is paused; if the time is right, run CONFIRM CLOCK"
            );
        }
    }
}

impl Source {
    #[expect(clippy::disallowed_methods, reason = "this is the clock that everything else is given")]
    fn wall_ns(&self) -> i64 {
        let wall_ns = match self.origin {
            // A system clock before 1970 reads as the epoch: nothing stored is that old.
            Origin::System(_) => nanos(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()),
            Origin::Simulated { start_ns, .. } => start_ns.saturating_add(self.monotonic_ns()),
        };
        wall_ns.saturating_add(self.jumped_ns.load(Ordering::SeqCst))
    }

    fn boot(&self, now_ns: i64) -> Option<Boot> {
        if matches!(self.origin, Origin::System(_)) { Boot::read(now_ns) } else { None }
    }

    fn monotonic_ns(&self) -> i64 {
        nanos(match self.origin {
            Origin::System(started) => started.elapsed(),
            Origin::Simulated { started, .. } => started.elapsed(),
        })
    }

    fn read(&self) -> ClockReading {
        let read = || ClockReading { monotonic_ns: self.monotonic_ns(), wall_ns: self.wall_ns() };
        let is_prompt = |reading: &ClockReading| self.monotonic_ns() - reading.monotonic_ns <= READING_NS_MAX;
        std::iter::repeat_with(read).take(READINGS_MAX).find(is_prompt).unwrap_or_else(read)
    }
}

fn nanos(duration: Duration) -> i64 {
    i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use raft::ComparedClock as _;

    use super::*;

    const DAY_NS: i64 = 86_400_000_000_000;

    #[tokio::test(start_paused = true)]
    async fn the_first_reading_after_a_jump_is_already_withheld() {
        let clock = SystemClock::simulated(DAY_NS);
        clock.jump_ns(365 * DAY_NS);
        assert_eq!((clock.expiry_now_ns(), clock.now_ns()), (None, 366 * DAY_NS));
        let status = clock.status();
        assert_eq!((status.jumps, status.grace_left_ms), (1, 86_400_000));
        assert!(status.note().contains("CONFIRM CLOCK"));
        tokio::time::sleep(CLOCK_GRACE).await;
        assert_eq!(clock.expiry_now_ns(), Some(367 * DAY_NS));
    }

    #[tokio::test(start_paused = true)]
    async fn the_history_has_the_jumps_of_the_time_that_the_node_uses() {
        let jumps = |clock: &SystemClock| Vec::from_iter(clock.history().jumps.iter().map(|jump| jump.by_ns));
        let outvoted = ClockAgreement::Outvoted { offset_ms: 86_400_000 };
        let clock = SystemClock::simulated(DAY_NS);
        clock.jump_ns(DAY_NS);
        clock.set_agreement(outvoted);
        assert_eq!(jumps(&clock), [DAY_NS, -DAY_NS]);

        let restarted = SystemClock::simulated(2 * DAY_NS);
        restarted.resume(Some(clock.record()));
        restarted.set_agreement(ClockAgreement::Unchecked);
        restarted.set_agreement(outvoted);
        restarted.jump_ns(-DAY_NS);
        restarted.set_agreement(ClockAgreement::Agreed);
        assert_eq!(jumps(&restarted), [DAY_NS, -DAY_NS], "it has used the majority's time all along");
    }

    #[tokio::test(start_paused = true)]
    async fn a_jump_is_dated_by_the_first_use_of_the_new_time() {
        let clock = SystemClock::simulated(0);
        clock.jump_ns(DAY_NS);
        let used_ns = clock.now_ns();
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(clock.history().jumps[0].to_ns, used_ns);
    }

    #[tokio::test(start_paused = true)]
    async fn in_a_cluster_a_clock_that_is_ahead_hides_rows_only_once_it_is_undisputed() {
        let (single, member) = (SystemClock::simulated(0), SystemClock::simulated(0));
        member.set_agreement(ClockAgreement::Agreed);
        single.jump_ns(DAY_NS);
        member.jump_ns(DAY_NS);
        assert_eq!(
            (single.hiding_now_ns(), member.hiding_now_ns()),
            (DAY_NS, 0),
            "before the next heartbeat"
        );
        assert_eq!(member.status().unchecked_jump_ms, 86_400_000);
        member.set_agreement(ClockAgreement::Disputed { offset_ms: 86_400_000 });
        tokio::time::sleep(Duration::from_nanos(UNCHECKED_NS.unsigned_abs())).await;
        assert_eq!(member.hiding_now_ns(), UNCHECKED_NS);
        for agreement in [ClockAgreement::Disputed { offset_ms: -60_000 }, ClockAgreement::Agreed] {
            member.set_agreement(agreement);
            assert_eq!(member.hiding_now_ns(), DAY_NS + UNCHECKED_NS);
        }

        let restarted = SystemClock::simulated(9 * DAY_NS);
        restarted.resume(Some(member.record()));
        restarted.set_agreement(ClockAgreement::Unchecked);
        assert_eq!(restarted.hiding_now_ns(), DAY_NS + UNCHECKED_NS);
    }

    #[tokio::test(start_paused = true)]
    async fn an_outvoted_clock_shows_the_time_of_the_majority_through_further_jumps() {
        let clock = SystemClock::simulated(10 * DAY_NS);
        let outvoted = |days: i64| ClockAgreement::Outvoted { offset_ms: days * 86_400_000 };
        clock.jump_ns(-DAY_NS);
        clock.set_agreement(outvoted(-1));
        assert_eq!((clock.now_ns(), clock.status().time_ns), (10 * DAY_NS, 9 * DAY_NS));
        clock.jump_ns(3 * DAY_NS);
        for agreement in [outvoted(-1), ClockAgreement::Disputed { offset_ms: 172_800_000 }, outvoted(2)] {
            clock.set_agreement(agreement);
            assert_eq!(clock.now_ns(), 10 * DAY_NS, "{agreement:?}");
        }
        clock.set_agreement(ClockAgreement::Agreed);
        assert_eq!(clock.now_ns(), 12 * DAY_NS);
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_new_node_takes_over_the_grace_period_of_a_peer() {
        let (new, old) = (SystemClock::simulated(0), SystemClock::simulated(0));
        old.resume(Some((ClockRecord::default(), JumpRecord::default())));
        new.hear_of_grace(DAY_NS / 2);
        old.hear_of_grace(DAY_NS / 2);
        assert_eq!((new.grace_left_ns(), old.grace_left_ns()), (DAY_NS / 2, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn a_long_downtime_adds_to_an_age_and_a_jump_does_not() {
        let restarted = SystemClock::simulated(3 * DAY_NS);
        restarted.resume(Some(SystemClock::simulated(DAY_NS).record()));
        assert_eq!((restarted.expiry_now_ns(), restarted.aging_now_ns(DAY_NS)), (None, 3 * DAY_NS));
        restarted.jump_ns(9 * DAY_NS);
        assert_eq!([1, 12].map(|days| restarted.aging_now_ns(days * DAY_NS) / DAY_NS), [3, 12]);
    }

    #[tokio::test(start_paused = true)]
    async fn an_advance_is_real_time() {
        let clock = SystemClock::simulated(0);
        clock.advance_ns(DAY_NS);
        assert_eq!(clock.expiry_now_ns(), Some(DAY_NS));
        clock.jump_ns(DAY_NS);
        clock.advance_ns(DAY_NS);
        assert_eq!(clock.expiry_now_ns(), Some(3 * DAY_NS));
    }

    #[tokio::test(start_paused = true)]
    async fn an_operator_ends_the_grace_period_but_does_not_overrule_other_nodes() {
        let clock = SystemClock::simulated(0);
        clock.jump_ns(DAY_NS);
        clock.set_agreement(ClockAgreement::Outvoted { offset_ms: 86_400_000 });
        assert!(clock.end_grace());
        assert_eq!(clock.expiry_now_ns(), None);
        clock.set_agreement(ClockAgreement::Agreed);
        assert_eq!(clock.expiry_now_ns(), Some(DAY_NS));
    }
}
