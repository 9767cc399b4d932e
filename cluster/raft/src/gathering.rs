//! Decides how long an fsync waits for more writers. It does no I/O, and is given the time.
//!
//! Writers that an fsync has answered usually send their next writes at once. If the first of them started the next fsync,
//! the others would wait for two. So that fsync waits until as many writers have arrived as were answered, but at most
//! for a quarter of the last one's duration. A lone writer therefore never waits.
//!
//! On a fast disk, that is less than a writer's round trip. An fsync that only commits wait for would then delay the next write.
//! So it waits a little longer.

use std::time::Duration;

use tokio::time::Instant;

/// The longest wait, so that one stalled fsync does not delay the next.
const WAIT_MAX: Duration = Duration::from_millis(25);
/// Commits wait at least this long after the writers were answered.
const COMMIT_WAIT_MIN: Duration = Duration::from_millis(1);

#[derive(Debug, Default)]
pub(crate) struct Gathering {
    /// The writers that were answered and have not returned.
    missing: u32,
    /// When they were answered, and how long other writers wait for them.
    wait: Option<(Instant, Duration)>,
}

impl Gathering {
    /// An fsync that took `duration` has answered this many writers.
    pub(crate) fn answered(&mut self, writers: u32, duration: Duration, now: Instant) {
        if writers > 0 {
            *self = Self { missing: writers, wait: Some((now, (duration / 4).min(WAIT_MAX))) };
        }
    }

    /// This many writers have begun to wait for an fsync.
    pub(crate) const fn arrived(&mut self, writers: u32) {
        self.missing = self.missing.saturating_sub(writers);
    }

    /// How much longer the next fsync waits, unless writers arrive.
    pub(crate) fn remaining(&self, has_writers: bool, now: Instant) -> Option<Duration> {
        let (since, wait) = self.wait.filter(|_| self.missing > 0)?;
        let deadline = since + if has_writers { wait } else { wait.max(COMMIT_WAIT_MIN) };
        (now < deadline).then(|| deadline - now)
    }
}

#[cfg(test)]
mod tests {
    use rand::{RngExt as _, SeedableRng as _};
    use rand_chacha::ChaCha8Rng;

    use super::*;

    const FSYNC: Duration = Duration::from_millis(20);
    const FSYNCS: u32 = 200;

    /// Runs clients that each send their next request up to 2 ms after their answer. One with weight 0 commits. Returns the
    /// writes for each fsync, and the longest time that an fsync has waited.
    fn simulate(weights: &[u32], seed: u64) -> (f64, Duration) {
        let (mut rng, mut gathering) = (ChaCha8Rng::seed_from_u64(seed), Gathering::default());
        let mut pause = || Duration::from_micros(rng.random_range(50..2_000));
        let mut now = Instant::now();
        let mut sending = Vec::from_iter(weights.iter().map(|weight| (now + pause(), *weight)));
        let (mut waiting, mut writes, mut longest) = (Vec::new(), 0, Duration::ZERO);
        for _ in 0..FSYNCS {
            sending.sort_unstable_by(|a, b| b.cmp(a));
            let mut due = (!waiting.is_empty()).then_some(now);
            // Without a waiter, no fsync is due.
            while let Some((at, weight)) = sending.pop_if(|(at, _)| {
                due.is_none() || *at <= now + gathering.remaining(true, now).unwrap_or_default()
            }) {
                now = now.max(at);
                due = due.or(Some(now));
                gathering.arrived(weight);
                waiting.push(weight);
            }
            now += gathering.remaining(true, now).unwrap_or_default();
            longest = longest.max(now - due.unwrap());
            now += FSYNC;
            let answered = std::mem::take(&mut waiting);
            for (_, weight) in sending.extract_if(.., |(at, _)| *at <= now) {
                gathering.arrived(weight);
                waiting.push(weight);
            }
            gathering.answered(answered.iter().sum(), FSYNC, now);
            writes += answered.iter().sum::<u32>();
            sending.extend(answered.into_iter().map(|weight| (now + pause(), weight)));
        }
        (f64::from(writes) / f64::from(FSYNCS), longest)
    }

    #[test]
    fn a_lone_writer_or_committer_never_waits() {
        for seed in 0..20 {
            assert_eq!(simulate(&[1], seed), (1.0, Duration::ZERO), "seed {seed}");
            assert_eq!(simulate(&[0], seed).1, Duration::ZERO, "seed {seed}");
        }
    }

    #[test]
    fn writers_share_nearly_every_fsync() {
        for (weights, writes_min) in [(&[1; 16][..], 15.5), (&[1, 0], 0.98), (&[50, 1, 30, 0], 79.0)] {
            for seed in 0..20 {
                let (writes, longest) = simulate(weights, seed);
                assert!(writes >= writes_min && longest <= FSYNC / 4, "{weights:?}, seed {seed}: {writes}");
            }
        }
    }

    #[test]
    fn on_a_fast_disk_a_commit_waits_for_the_writer_and_not_the_reverse() {
        let (mut gathering, answered) = (Gathering::default(), Instant::now());
        gathering.answered(2, Duration::from_micros(100), answered);
        let now = answered + COMMIT_WAIT_MIN / 2;
        assert_eq!(gathering.remaining(false, now), Some(COMMIT_WAIT_MIN / 2));
        assert_eq!(gathering.remaining(true, now), None);
        assert_eq!(gathering.remaining(false, answered + COMMIT_WAIT_MIN), None);
    }

    #[test]
    fn writers_that_have_left_cost_one_bounded_wait() {
        let (mut gathering, now) = (Gathering::default(), Instant::now());
        gathering.answered(16, Duration::from_mins(1), now);
        gathering.arrived(1);
        assert_eq!(gathering.remaining(true, now), Some(WAIT_MAX));
        assert_eq!(gathering.remaining(true, now + WAIT_MAX), None);
        gathering.answered(1, FSYNC, now);
        gathering.arrived(1);
        assert_eq!(gathering.remaining(true, now), None);
    }
}
