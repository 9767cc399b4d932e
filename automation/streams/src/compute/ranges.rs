//! Sets of time ranges.

use query::source::TimeRange;

/// A set with more ranges joins the closest ones, until half as many remain.
const RANGES_MAX: usize = 64;

pub(super) const NONE: TimeRange = range(i64::MAX, i64::MIN);

pub(super) const fn range(first: i64, last_inclusive: i64) -> TimeRange {
    TimeRange { first, last_inclusive }
}

/// The times before `next`.
pub(super) const fn before(next: i64) -> TimeRange {
    if next == i64::MIN { NONE } else { range(i64::MIN, next - 1) }
}

/// The smallest range that contains all of `ranges`. It is empty if there are none.
pub(super) fn hull(ranges: impl IntoIterator<Item = TimeRange>) -> TimeRange {
    ranges
        .into_iter()
        .filter(|next| !next.is_empty())
        .fold(NONE, |all, next| range(all.first.min(next.first), all.last_inclusive.max(next.last_inclusive)))
}

/// The times after `earlier`, or all if that is empty.
pub(super) const fn after(earlier: TimeRange) -> TimeRange {
    if earlier.is_empty() {
        TimeRange::ALL
    } else {
        range(earlier.last_inclusive.saturating_add(1), i64::MAX)
    }
}

/// Ascending ranges that neither overlap nor touch. To stay small, the set may grow by times that were never added.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct RangeSet(Vec<TimeRange>);

impl RangeSet {
    pub fn of(only: TimeRange) -> Self {
        Self(if only.is_empty() { Vec::new() } else { vec![only] })
    }

    pub fn ranges(&self) -> &[TimeRange] {
        &self.0
    }

    pub fn hull(&self) -> TimeRange {
        hull(self.0.iter().copied())
    }

    /// Whether every time of `wanted` is in the set.
    pub fn covers(&self, wanted: TimeRange) -> bool {
        let index = self.0.partition_point(|known| known.last_inclusive < wanted.last_inclusive);
        self.0.get(index).is_some_and(|known| known.first <= wanted.first)
    }

    pub fn contains(&self, ticks: i64) -> bool {
        self.covers(range(ticks, ticks))
    }

    /// Adds `new`, and joins it with the ranges that are at most `gap_ticks` away.
    pub fn add(&mut self, new: TimeRange, gap_ticks: i64) {
        self.join(new, gap_ticks.max(1));
        if self.0.len() > RANGES_MAX {
            self.coarsen();
        }
    }

    /// Adds `new` and no other time, however large the set gets.
    pub fn insert(&mut self, new: TimeRange) {
        self.join(new, 1);
    }

    pub fn overlaps(&self, wanted: TimeRange) -> bool {
        let index = self.0.partition_point(|known| known.last_inclusive < wanted.first);
        self.0.get(index).is_some_and(|known| known.first <= wanted.last_inclusive)
    }

    pub fn remove(&mut self, gone: TimeRange) {
        let start = self.0.partition_point(|known| known.last_inclusive < gone.first);
        let end = self.0.partition_point(|known| known.first <= gone.last_inclusive).max(start);
        let all = hull(self.0.drain(start..end));
        let later = gone.last_inclusive.checked_add(1).map_or(NONE, |first| range(first, i64::MAX));
        let rests = [before(gone.first), later].map(|side| all.intersect(side));
        self.0.splice(start..start, rests.into_iter().filter(|rest| !rest.is_empty()));
    }

    fn join(&mut self, new: TimeRange, gap: i64) {
        if new.is_empty() {
            return;
        }
        let start = self.0.partition_point(|known| known.last_inclusive.saturating_add(gap) < new.first);
        let end = self.0.partition_point(|known| known.first <= new.last_inclusive.saturating_add(gap));
        if let Some([only]) = self.0.get_mut(start..end) {
            *only = hull([*only, new]);
            return;
        }
        let joined = hull(self.0.drain(start..end).chain([new]));
        self.0.insert(start, joined);
    }

    fn coarsen(&mut self) {
        let pairs = self.0.iter().zip(self.0.iter().skip(1));
        let mut gaps = Vec::from_iter(pairs.map(|(left, right)| right.first.abs_diff(left.last_inclusive)));
        gaps.sort_unstable();
        let median = gaps.get(gaps.len() / 2).copied().unwrap_or_default();
        self.0.dedup_by(|right, left| {
            let is_close = right.first.abs_diff(left.last_inclusive) <= median;
            if is_close {
                left.last_inclusive = right.last_inclusive;
            }
            is_close
        });
    }

    /// Removes the times outside `bounds`.
    pub fn clip(&mut self, bounds: TimeRange) {
        self.0.retain_mut(|known| {
            *known = known.intersect(bounds);
            !known.is_empty()
        });
    }

    /// Removes the times up to `last_inclusive`, and passes them to `take`.
    pub fn take_until(&mut self, last_inclusive: i64, take: impl FnMut(TimeRange)) {
        let taken = self.0.iter().map(|known| known.intersect(range(i64::MIN, last_inclusive)));
        taken.take_while(|taken| !taken.is_empty()).for_each(take);
        match last_inclusive.checked_add(1) {
            Some(first) => self.clip(range(first, i64::MAX)),
            None => self.0.clear(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_within_the_gap_are_joined() {
        let mut set = RangeSet::default();
        for time in [100, 0, 50, 10] {
            set.add(range(time, time), 10);
        }
        assert_eq!(set.ranges(), [range(0, 10), range(50, 50), range(100, 100)]);
        assert!(set.covers(range(3, 10)) && !set.covers(range(10, 50)) && !set.contains(101));

        set.add(range(55, i64::MAX), 10);
        let mut taken = Vec::new();
        set.take_until(60, |part| taken.push(part));
        assert_eq!(taken, [range(0, 10), range(50, 60)]);
        assert_eq!(set.ranges(), [range(61, i64::MAX)]);
    }

    #[test]
    fn a_removed_range_divides_those_around_it() {
        let mut set = RangeSet::of(range(0, 10));
        set.insert(range(20, 30));
        set.remove(range(5, 5));
        set.remove(range(9, 25));
        set.remove(range(40, i64::MAX));
        assert_eq!(set.ranges(), [range(0, 4), range(6, 8), range(26, 30)]);
        assert!(set.overlaps(range(8, 20)) && !set.overlaps(range(9, 25)));
    }

    #[test]
    fn a_full_set_loses_no_time() {
        let mut set = RangeSet::default();
        let times = Vec::from_iter((0..1_000_i64).map(|index| index * index * 7_919 % 1_000_003));
        for &time in &times {
            set.add(range(time, time), 0);
        }
        assert!(set.ranges().len() <= RANGES_MAX);
        assert!(times.iter().all(|&time| set.contains(time)));
    }
}
