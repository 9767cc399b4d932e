//! How far to look for a window boundary.

/// How many times as far as the first each round looks. The round after these has no limit. A new table has no boundary
/// and takes all rounds, so there are few.
const FACTORS: [i64; 5] = [1, 1 << 4, 1 << 8, 1 << 14, 1 << 22];
const DISTANCE_TICKS_MIN: i64 = 16;

/// Follows the length of the windows, so that the first round usually finds the boundary and reads little more.
#[derive(Debug)]
pub(super) struct Search {
    distance_ticks: i64,
}

impl Search {
    pub fn new(distance_ticks: i64) -> Self {
        Self { distance_ticks: distance_ticks.max(DISTANCE_TICKS_MIN) }
    }

    /// The distance of a round, counted from 0. `None` is unlimited.
    pub fn distance(&self, round: usize) -> Option<i64> {
        FACTORS.get(round).map(|factor| self.distance_ticks.saturating_mul(*factor))
    }

    /// The first round that looks as far as `ticks`.
    pub fn round_of(&self, ticks: i64) -> usize {
        FACTORS.partition_point(|factor| self.distance_ticks.saturating_mul(*factor) < ticks)
    }

    /// Takes the distances that the partitions of one piece needed. A few long windows do not widen the search for all.
    pub fn learn(&mut self, mut needed_ticks: Vec<i64>) {
        needed_ticks.sort_unstable();
        if let Some(needed) = needed_ticks.get(needed_ticks.len() * 3 / 4) {
            let decayed = self.distance_ticks - self.distance_ticks / 4;
            *self = Self::new(decayed.max(needed.saturating_mul(2)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_distance_follows_most_partitions() {
        let mut search = Search::new(1_000_000);
        for _ in 0..100 {
            search.learn(vec![40, 50, 50, 50, 50, 50, 50, i64::MAX]);
        }
        assert_eq!([0, 1, 5].map(|round| search.distance(round)), [Some(100), Some(1_600), None]);
    }
}
