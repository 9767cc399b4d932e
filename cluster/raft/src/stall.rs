//! When a disk counts as stalled, and when its node should leave the leadership to others. No I/O.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// A disk is stalled while a call has been waiting for this long.
const STALL: Duration = Duration::from_secs(5);
/// How long a node stays unfit to lead after a stall.
const PROBATION: Duration = Duration::from_secs(30);
/// A disk is clearly better if its recent waits are shorter by this factor. Equally slow disks never are.
const BETTER_FACTOR: u32 = 2;
/// The longest wait is forgotten this many times slower than time passes, so that it spans the gaps between slow calls.
const FADING_DIVISOR: u32 = 4;

/// How well a node's disk answers. It is sent behind the answer to a heartbeat, so its fields must not change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskHealth {
    /// How long the oldest call has been waiting.
    wait: Duration,
    /// The longest recent wait.
    worst: Duration,
    probation_left: Duration,
    /// The space that is left is not for new rows.
    pub(crate) is_full: bool,
}

impl DiskHealth {
    /// Takes in a sample, `elapsed` after the previous one: the oldest call has been waiting for `wait`.
    pub fn update(&mut self, elapsed: Duration, wait: Duration) {
        self.wait = wait;
        self.worst = self.worst.saturating_sub(elapsed / FADING_DIVISOR).max(wait);
        self.probation_left =
            if wait >= STALL { PROBATION } else { self.probation_left.saturating_sub(elapsed) };
    }

    /// How long the disk has not answered a call, if it is stalled.
    #[must_use]
    pub fn stall(&self) -> Option<Duration> {
        (self.wait >= STALL).then_some(self.wait)
    }

    /// Whether the disk is stalled, or was a short while ago.
    pub(crate) const fn is_suspect(&self) -> bool {
        !self.probation_left.is_zero()
    }

    /// Whether this disk is stalled, and `other` is clearly better.
    pub(crate) fn yields_to(&self, other: &Self) -> bool {
        let is_better = |stall: Duration| other.worst.saturating_mul(BETTER_FACTOR) <= stall;
        other.stall().is_none() && self.stall().is_some_and(is_better)
    }
}

/// This node's disk beside those of its peers.
#[derive(Clone, Debug, Default)]
pub(crate) struct DiskStanding {
    pub(crate) own: DiskHealth,
    /// The nodes that it [yields to](DiskHealth::yields_to).
    pub(crate) better: BTreeSet<u64>,
    /// The peers whose disks are stalled.
    pub(crate) stalled: BTreeSet<u64>,
}

#[cfg(test)]
mod tests {
    use rand::{RngExt as _, SeedableRng as _};
    use rand_chacha::ChaCha8Rng;

    use super::*;

    const STEP: Duration = Duration::from_millis(500);

    /// A disk whose calls each take `steps`, with a pause of `pause` steps between them.
    fn wait_at(step: u32, steps: u32, pause: u32) -> Duration {
        STEP * (step % (steps + pause)).saturating_sub(pause)
    }

    #[test]
    fn equally_slow_disks_never_yield_to_each_other() {
        for seed in 0..200 {
            let mut random = ChaCha8Rng::seed_from_u64(seed);
            let (steps, pause) = (random.random_range(1..200), random.random_range(1..=3));
            let (mut busy, mut idle) = (DiskHealth::default(), DiskHealth::default());
            for step in 0..2_000 {
                busy.update(STEP, wait_at(step, steps, 0));
                idle.update(STEP, wait_at(step, steps, pause));
                assert!(!busy.yields_to(&idle) && !idle.yields_to(&busy), "seed {seed} step {step}");
            }
        }
    }

    #[test]
    fn a_hung_disk_yields_to_a_slow_one_and_stays_suspect_after_it_returns() {
        let (mut hung, mut slow) = (DiskHealth::default(), DiskHealth::default());
        for step in 0..40 {
            hung.update(STEP, STEP * step);
            slow.update(STEP, wait_at(step, 5, 1));
            assert_eq!((hung.yields_to(&slow), slow.is_suspect()), (step >= 10, false), "step {step}");
        }
        for step in 1..=60 {
            hung.update(STEP, Duration::ZERO);
            assert_eq!((hung.stall(), hung.is_suspect()), (None, step < 60));
        }
    }
}
