//! The past jumps of a node's clock, and what they say about the receive times that it gave.
//!
//! No record says on which side of a jump the clock was right. The history takes its latest setting to be right, and
//! works backwards from there.

use serde::{Deserialize, Serialize};

use super::CLOCK_TOLERANCE_NS;

const JUMPS_MAX: usize = 64;
/// Two smaller jumps may cancel by chance: a time service makes them to correct drift.
const DRIFT_MAX_NS: i64 = 60_000_000_000;

/// The jumps of the time that a node gives to records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockHistory {
    /// When the node began to keep it. Earlier records may be of a release in which record times never fell.
    pub began_ns: i64,
    /// The latest jumps, oldest first.
    pub jumps: Vec<ClockJump>,
}

/// One jump of a clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockJump {
    /// What the clock showed after it.
    pub to_ns: i64,
    /// Negative if backwards.
    pub by_ns: i64,
    /// It was not measured: a downtime was long enough to hide the correction of the jump before.
    pub is_presumed: bool,
}

/// How a clock differed from its latest setting at some time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockError {
    /// Negative if it was behind.
    pub ahead_ns: i64,
    /// When it jumped next.
    pub until_ns: i64,
    /// Since when it was wrong, if the jumps show that. Otherwise it may still have been right at that time.
    pub since_ns: Option<i64>,
}

impl Default for ClockHistory {
    /// The history of a clock that has always been right.
    fn default() -> Self {
        Self { began_ns: i64::MIN, jumps: Vec::new() }
    }
}

impl ClockHistory {
    /// Adds a measured jump, unless it is within the tolerance.
    pub fn note_jump(&mut self, to_ns: i64, by_ns: i64) {
        if is_large(by_ns) {
            self.push(ClockJump { to_ns, by_ns, is_presumed: false });
        }
    }

    /// Takes in a downtime whose real length is unknown.
    pub fn note_downtime(&mut self, stopped_ns: i64, started_ns: i64) {
        let by_ns = started_ns.saturating_sub(stopped_ns);
        if by_ns < 0 {
            return self.note_jump(started_ns, by_ns);
        }
        let back_ns = self.unreversed_jump().map_or(0, |jump| jump.by_ns.saturating_neg());
        if back_ns > 0 && back_ns <= by_ns.saturating_add(CLOCK_TOLERANCE_NS) {
            self.push(ClockJump { to_ns: started_ns, by_ns: back_ns, is_presumed: true });
        }
    }

    /// The last jump, unless it is small or has returned the clock to an earlier setting. The clock may be wrong since.
    #[must_use]
    pub fn unreversed_jump(&self) -> Option<ClockJump> {
        let mut sum_ns = 0_i64;
        let has_returned = self.jumps.iter().rev().any(|jump| {
            sum_ns = sum_ns.saturating_add(jump.by_ns);
            !is_large(sum_ns)
        });
        self.jumps.last().copied().filter(|last| !has_returned && last.by_ns.saturating_abs() > DRIFT_MAX_NS)
    }

    /// The error of the clock at `time_ns`. `None` if the later jumps cancel, or there is none.
    #[must_use]
    pub fn error_at(&self, time_ns: i64) -> Option<ClockError> {
        // Newest first: each jump, its time by the latest setting, and the error before it.
        let mut later_ns = 0_i64;
        let jumps = Vec::from_iter(self.jumps.iter().rev().map(|jump| {
            let at_ns = jump.to_ns.saturating_add(later_ns);
            later_ns = later_ns.saturating_add(jump.by_ns);
            (jump, at_ns, later_ns.saturating_neg())
        }));
        let later_len = jumps.iter().take_while(|(_, at_ns, _)| *at_ns > time_ns).count();
        let (later, earlier) = jumps.split_at_checked(later_len)?;
        let &(next, until_ns, ahead_ns) = later.last().filter(|(.., ahead_ns)| is_large(*ahead_ns))?;
        let went_wrong = earlier.iter().find(|(.., before_ns)| !is_large(*before_ns));
        let went_wrong_ns =
            went_wrong.filter(|_| ahead_ns.saturating_abs() > DRIFT_MAX_NS).map(|found| found.1);
        let skipped_from_ns = Some(until_ns.saturating_sub(next.by_ns)).filter(|from_ns| *from_ns <= time_ns);
        let since_ns = went_wrong_ns.or(skipped_from_ns).filter(|_| !next.is_presumed);
        Some(ClockError { ahead_ns, until_ns, since_ns })
    }

    /// The sum of the measured jumps since the clock last showed `shown_ns`, or 0 if it never did. It now shows `now_ns`.
    #[must_use]
    pub fn jumped_since_ns(&self, shown_ns: i64, now_ns: i64) -> i64 {
        let is_ordered =
            |first_ns: i64, second_ns: i64| first_ns.saturating_sub(second_ns) <= CLOCK_TOLERANCE_NS;
        let (mut jumped_ns, mut until_ns) = (0_i64, now_ns);
        for jump in self.jumps.iter().rev().filter(|jump| !jump.is_presumed) {
            if is_ordered(jump.to_ns, shown_ns) && is_ordered(shown_ns, until_ns) {
                break;
            }
            jumped_ns = jumped_ns.saturating_add(jump.by_ns);
            until_ns = jump.to_ns.saturating_sub(jump.by_ns);
        }
        if is_ordered(shown_ns, until_ns) { jumped_ns } else { 0 }
    }

    fn push(&mut self, jump: ClockJump) {
        self.jumps.push(jump);
        self.jumps.drain(..self.jumps.len().saturating_sub(JUMPS_MAX));
    }
}

const fn is_large(difference_ns: i64) -> bool {
    difference_ns.saturating_abs() > CLOCK_TOLERANCE_NS
}

#[cfg(test)]
mod tests {
    use super::*;

    const S: i64 = 1_000_000_000;

    /// Each jump is what the clock showed after it, and its size.
    fn history(jumps_s: &[(i64, i64)]) -> ClockHistory {
        let mut history = ClockHistory::default();
        for (to_s, by_s) in jumps_s {
            history.note_jump(to_s * S, by_s * S);
        }
        history
    }

    /// By how much the clock was ahead, and since when.
    fn error(history: &ClockHistory, time_s: i64) -> Option<(i64, Option<i64>)> {
        history.error_at(time_s * S).map(|error| (error.ahead_ns / S, error.since_ns.map(|ns| ns / S)))
    }

    #[test]
    fn a_clock_is_wrong_for_all_the_time_between_a_jump_and_its_reversal() {
        for ahead_s in [-100, 100, 50_000] {
            let history = history(&[(1_000 + ahead_s, ahead_s), (5_000, -ahead_s)]);
            let wrong = Some((ahead_s, Some(1_000)));
            let errors = [999, 1_000, 3_000, 4_999, 5_000].map(|time_s| error(&history, time_s));
            assert_eq!(errors, [None, wrong, wrong, wrong, None], "{ahead_s}");
            assert_eq!(history.unreversed_jump(), None);
        }
    }

    #[test]
    fn every_jump_forwards_leaves_out_times_and_puts_earlier_ones_in_doubt() {
        let history = history(&[(1_000, 100), (5_000, 200)]);
        let errors = [500, 1_150, 3_000, 4_900, 5_000].map(|time_s| error(&history, time_s));
        let expected = [(-300, None), (-300, Some(1_100)), (-200, None), (-200, Some(4_800))].map(Some);
        assert_eq!((&errors[..4], errors[4]), (&expected[..], None));
        assert_eq!(history.unreversed_jump().map(|jump| jump.by_ns), Some(200 * S));
    }

    #[test]
    fn corrections_of_drift_that_cancel_prove_nothing() {
        assert_eq!(error(&history(&[(1_000, -20), (5_000, 15)]), 3_000), Some((-15, None)));
        assert_eq!(history(&[(1_000, 10), (2_000, -10)]).jumps, []);
    }

    #[test]
    fn a_downtime_may_hide_the_correction_of_a_clock_that_was_set_back() {
        let mut history = history(&[]);
        history.note_downtime(0, 1_500 * S);
        history.note_downtime(2_000 * S, 1_000 * S);
        history.note_downtime(3_000 * S, 3_500 * S);
        assert_eq!(error(&history, 2_500), None, "too short");
        history.note_downtime(4_000 * S, 9_000 * S);
        history.note_downtime(10_000 * S, 20_000 * S);
        assert_eq!([2_500, 8_500].map(|time_s| error(&history, time_s)), [Some((-1_000, None)); 2]);
        assert_eq!([1_500, 9_500].map(|time_s| error(&history, time_s)), [None; 2]);
    }

    #[test]
    fn only_the_measured_jumps_after_a_time_are_summed() {
        // The clock has shown up to 1,000, then 9,000 to 9,500, then 2,000 to 2,500, and has been down since.
        let mut history = history(&[(9_000, 8_000), (2_000, -7_500)]);
        history.note_downtime(2_500 * S, 50_000 * S);
        let jumped = |shown_s: i64, now_s: i64| history.jumped_since_ns(shown_s * S, now_s * S) / S;
        assert_eq!([900, 1_500, 2_100, 9_100].map(|shown_s| jumped(shown_s, 2_500)), [500, 0, 0, -7_500]);
        assert_eq!([900, 2_100].map(|shown_s| jumped(shown_s, 50_000)), [500, 0]);
    }

    #[test]
    fn only_the_latest_jumps_are_kept() {
        let history = history(&Vec::from_iter((0..100).map(|index| (index * 1_000, 100))));
        assert_eq!((history.jumps.len(), history.jumps[0].to_ns), (JUMPS_MAX, 36_000 * S));
    }
}
