//! Seeded choices for the model tests. The tests of `automation/streams` include this file too.

use std::ops::Range;

/// SplitMix64. The first state is the seed.
pub(super) struct Random(pub u64);

impl Random {
    pub fn within(&mut self, range: Range<i64>) -> i64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        range.start + i64::try_from((mixed ^ (mixed >> 31)) % range.end.abs_diff(range.start)).unwrap()
    }

    pub fn index(&mut self, len: usize) -> usize {
        usize::try_from(self.within(0..i64::try_from(len).unwrap())).unwrap()
    }
}

/// The seed in the environment variable `name`, or as many as its plural says. The default is seed 0.
pub(super) fn seeds(name: &str) -> Range<u64> {
    let variable = |name: &str| std::env::var(name).ok().map(|value| value.parse::<u64>().unwrap());
    variable(name).map_or(0..variable(&format!("{name}S")).unwrap_or(1), |seed| seed..seed + 1)
}
