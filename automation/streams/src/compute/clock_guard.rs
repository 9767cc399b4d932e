//! Keeps a wrong clock from costing results. KEEP hides rows by the clock, so a stream whose clock is ahead skips recent
//! windows as expired, and one whose source's clock is ahead finds them empty.

use model::{ClockStatus, Code, Error, Result};

/// Follows the clock of the node that runs a stream.
#[derive(Debug, Default)]
pub(super) struct ClockGuard {
    /// Whether a step has run after a large jump forwards.
    has_run_ahead: bool,
}

/// What a stream does before its next step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Continue,
    /// Earlier steps ran by a clock that has since been set back.
    Recompute,
}

impl ClockGuard {
    /// `keep_ms` is the shorter KEEP of the source and the target. An error below half of it spares recent windows.
    ///
    /// # Errors
    /// [`Code::ClockUncertain`] while the nodes disagree by that much, or have yet to compare their clocks after such a
    /// jump. The grace period does not stop the stream: the new time is often right, and rows could expire meanwhile.
    pub fn before_step(&mut self, clock: &ClockStatus, keep_ms: u64) -> Result<Verdict> {
        let is_large = |error_ms: i64| error_ms.unsigned_abs() >= keep_ms / 2;
        if is_large(clock.agreement.offset_ms()) || is_large(clock.unchecked_jump_ms) {
            return Err(Error::with(
                Code::ClockUncertain,
                "the nodes' clocks disagree on which rows are older than KEEP",
            ));
        }
        self.has_run_ahead |= clock.jump_ms > 0 && is_large(clock.jump_ms);
        let was_set_back = clock.jump_ms < 0 && std::mem::take(&mut self.has_run_ahead);
        Ok(if was_set_back { Verdict::Recompute } else { Verdict::Continue })
    }
}

#[cfg(test)]
mod tests {
    use model::ClockAgreement;

    use super::*;

    const KEEP_MS: u64 = 86_400_000;

    #[test]
    fn only_the_correction_of_a_large_jump_recomputes() {
        let mut guard = ClockGuard::default();
        for (jump_ms, verdict) in [
            (0, Verdict::Continue),
            (60_000, Verdict::Continue),
            (-60_000, Verdict::Continue),
            (90_000_000, Verdict::Continue),
            (90_000_000, Verdict::Continue),
            (-90_000_000, Verdict::Recompute),
            (-90_000_000, Verdict::Continue),
        ] {
            let clock = ClockStatus { jump_ms, ..ClockStatus::default() };
            assert_eq!(guard.before_step(&clock, KEEP_MS).unwrap(), verdict, "{clock:?}");
        }
    }

    #[test]
    fn a_stream_waits_while_the_nodes_disagree_by_much() {
        let step = |offset_ms| {
            let clock =
                ClockStatus { agreement: ClockAgreement::Disputed { offset_ms }, ..ClockStatus::default() };
            ClockGuard::default().before_step(&clock, KEEP_MS).map_err(|error| error.code())
        };
        assert_eq!(step(60_000), Ok(Verdict::Continue));
        assert_eq!([step(90_000_000), step(-90_000_000)], [Err(Code::ClockUncertain); 2]);
        let unchecked = ClockStatus { unchecked_jump_ms: -90_000_000, ..ClockStatus::default() };
        assert!(ClockGuard::default().before_step(&unchecked, KEEP_MS).is_err());
    }
}
