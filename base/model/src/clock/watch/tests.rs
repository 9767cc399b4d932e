use proptest::prelude::*;

use super::*;
use crate::CLOCK_GRACE;

const SECOND: i64 = 1_000_000_000;
const HOUR: i64 = 3_600 * SECOND;
const DAY: i64 = 24 * HOUR;
const YEAR: i64 = 365 * DAY;
const START: i64 = 50 * YEAR;

struct Machine {
    now: ClockReading,
    watch: ClockWatch,
}

impl Machine {
    fn new() -> Self {
        let now = ClockReading { wall_ns: START, monotonic_ns: 7 };
        Self { now, watch: ClockWatch::new(CLOCK_GRACE, now) }
    }

    fn run(&mut self, for_ns: i64) -> Option<ClockEvent> {
        self.now.monotonic_ns += for_ns;
        self.jump(for_ns)
    }

    fn jump(&mut self, by_ns: i64) -> Option<ClockEvent> {
        self.now.wall_ns += by_ns;
        self.watch.observe(self.now)
    }

    fn restart(&mut self, after_ns: i64) -> Option<ClockEvent> {
        self.now = ClockReading { wall_ns: self.now.wall_ns + after_ns, monotonic_ns: 0 };
        let old = std::mem::replace(&mut self.watch, ClockWatch::new(CLOCK_GRACE, self.now));
        self.watch.resume(Some(old.record))
    }

    /// How far deletion is behind the clock.
    fn delay(&self) -> Option<i64> {
        self.watch.expiry_now_ns().map(|time_ns| self.now.wall_ns - time_ns)
    }
}

#[test]
fn a_jump_in_either_direction_pauses_deletion_for_the_grace_period() {
    for by_ns in [YEAR, -YEAR, 11 * SECOND] {
        let mut machine = Machine::new();
        assert_eq!((machine.run(YEAR), machine.delay()), (None, Some(0)));
        assert_eq!((machine.jump(by_ns), machine.delay()), (Some(ClockEvent::Jumped { by_ns }), None));
        assert_eq!((machine.run(DAY - 1), machine.delay()), (None, None));
        assert_eq!((machine.run(1), machine.delay()), (Some(ClockEvent::Resumed), Some(0)));
    }
}

#[test]
fn time_before_a_jump_is_noticed_does_not_count() {
    let mut machine = Machine::new();
    machine.now.wall_ns += YEAR;
    machine.run(2 * DAY);
    assert_eq!(machine.watch.record().pause_left_ns, DAY);
}

#[test]
fn small_steps_add_up() {
    let mut machine = Machine::new();
    assert_eq!(machine.jump(6 * SECOND), None);
    assert_eq!(machine.jump(6 * SECOND), Some(ClockEvent::Jumped { by_ns: 12 * SECOND }));
}

#[test]
fn the_pause_survives_a_restart_and_downtime_does_not_count() {
    let mut machine = Machine::new();
    machine.jump(YEAR);
    machine.run(HOUR);
    assert_eq!(machine.restart(HOUR), None);
    assert_eq!(machine.watch.record().pause_left_ns, 23 * HOUR);
}

#[test]
fn a_downtime_is_ignored_or_delays_or_pauses_by_its_length() {
    for (down_ns, delay) in
        [(60 * SECOND, Some(0)), (HOUR, Some(HOUR)), (HOUR + 1, None), (YEAR, None), (-11 * SECOND, None)]
    {
        let mut machine = Machine::new();
        assert_eq!(machine.restart(down_ns).is_some(), delay.is_none(), "{down_ns}");
        assert_eq!(machine.delay(), delay, "{down_ns}");
        machine.run(DAY);
        assert_eq!(machine.delay(), Some(0), "{down_ns}");
    }
}

#[test]
fn data_without_a_record_starts_the_pause_and_an_operator_can_end_it() {
    let mut machine = Machine::new();
    assert_eq!((machine.watch.resume(None), machine.delay()), (Some(ClockEvent::Unrecorded), None));
    machine.jump(YEAR);
    assert!(machine.watch.confirm());
    assert_eq!(machine.delay(), Some(0));
    assert!(!machine.watch.confirm());
}

#[test]
fn a_grace_period_of_zero_ends_a_stored_pause_and_starts_none() {
    let mut machine = Machine::new();
    machine.jump(YEAR);
    let old = std::mem::replace(&mut machine.watch, ClockWatch::new(Duration::ZERO, machine.now));
    machine.watch.resume(Some(old.record));
    assert_eq!(machine.delay(), Some(0));
    machine.jump(YEAR);
    assert_eq!(machine.delay(), Some(0));
}

#[test]
fn a_server_that_runs_only_by_day_still_deletes() {
    let mut machine = Machine::new();
    for _ in 0..10 {
        machine.restart(16 * HOUR);
        machine.run(7 * HOUR);
    }
    assert_eq!(machine.delay(), Some(3 * 16 * HOUR));
}

proptest! {
    /// A wrong time is used only after the clock has kept it, or a later one, for a whole grace period.
    #[test]
    fn deletion_never_follows_a_jump_within_its_grace_period(
        steps in prop::collection::vec((-400_i64..400, 0_i64..300, any::<bool>()), 1..80),
    ) {
        let (mut machine, mut running_ns) = (Machine::new(), 0);
        // Each earlier difference between the clock and the running time, and until when it held.
        let mut earlier = Vec::new();
        for (days, minutes, restarts) in steps {
            earlier.push((machine.now.wall_ns - running_ns, running_ns));
            if restarts { machine.restart(days * DAY) } else { machine.jump(days * DAY) };
            machine.run(minutes * MINUTE_NS);
            running_ns += minutes * MINUTE_NS;
            let Some(time_ns) = machine.watch.expiry_now_ns() else { continue };
            prop_assert!(time_ns <= machine.now.wall_ns);
            for (offset_ns, _) in earlier.iter().filter(|(_, until_ns)| running_ns - until_ns < DAY) {
                prop_assert!(time_ns <= running_ns + offset_ns);
            }
        }
    }
}
