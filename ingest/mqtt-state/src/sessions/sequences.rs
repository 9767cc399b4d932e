//! A set of message sequences.

use std::ops::Range;

use serde::{Deserialize, Serialize};

/// Ascending ranges, none of them empty. There are few, because most messages are acknowledged in order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Sequences(Vec<Range<u64>>);

impl Sequences {
    pub fn of(mut sequences: Vec<u64>) -> Self {
        sequences.sort_unstable();
        sequences.dedup();
        let mut set = Self::default();
        sequences.into_iter().for_each(|sequence| set.push(sequence));
        set
    }

    pub fn ranges(&self) -> &[Range<u64>] {
        &self.0
    }

    /// Whether decoded ranges are in order and below `end`.
    pub fn is_valid(&self, end: u64) -> bool {
        self.0.iter().all(|range| range.start < range.end && range.end <= end)
            && self.0.is_sorted_by(|a, b| a.end <= b.start)
    }

    pub fn len(&self) -> u64 {
        self.count_from(0)
    }

    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Behind the highest member, or 0.
    pub fn end(&self) -> u64 {
        self.0.last().map_or(0, |last| last.end)
    }

    pub fn count_from(&self, first: u64) -> u64 {
        self.ranges_from(first).map(|range| range.end - range.start).sum()
    }

    /// The lowest member that is at least `first`.
    pub fn next_from(&self, first: u64) -> Option<u64> {
        self.ranges_from(first).next().map(|range| range.start)
    }

    pub fn contains(&self, sequence: u64) -> bool {
        self.next_from(sequence) == Some(sequence)
    }

    pub fn intersects(&self, sequences: Range<u64>) -> bool {
        self.next_from(sequences.start).is_some_and(|first| first < sequences.end)
    }

    /// Adds a sequence that is above all members.
    pub fn push(&mut self, sequence: u64) {
        let end = sequence.saturating_add(1);
        match self.0.last_mut() {
            Some(last) if last.end == sequence => last.end = end,
            _ => {
                // There may be 100,000 sets with one range each.
                self.0.reserve_exact(usize::from(self.0.is_empty()));
                self.0.push(sequence..end);
            }
        }
    }

    pub fn remove(&mut self, removed: Range<u64>) {
        let first = self.0.partition_point(|range| range.end <= removed.start);
        let end = self.0.partition_point(|range| range.start < removed.end);
        let hit = self.0.get(first..end).filter(|_| !removed.is_empty()).unwrap_or_default();
        let (Some(lowest), Some(highest)) = (hit.first(), hit.last()) else { return };
        let rest = [lowest.start..removed.start, removed.end..highest.end];
        self.0.splice(first..end, rest.into_iter().filter(|range| !range.is_empty()));
    }

    /// Removes the `count` lowest members that are at least `first`.
    pub fn remove_lowest(&mut self, first: u64, mut count: u64) {
        let mut end = first;
        for range in self.ranges_from(first) {
            if count == 0 {
                break;
            }
            let taken = count.min(range.end - range.start);
            (end, count) = (range.start + taken, count - taken);
        }
        self.remove(first..end);
    }

    /// Removes and returns the members that `other` has too.
    pub fn extract(&mut self, other: &Self) -> Self {
        let mut taken = Vec::new();
        for wanted in &other.0 {
            let found = self.ranges_from(wanted.start).take_while(|range| range.start < wanted.end);
            taken.extend(found.map(|range| range.start..range.end.min(wanted.end)));
            self.remove(wanted.clone());
        }
        Self(taken)
    }

    /// Adds sequences of which none is a member.
    pub fn merge(&mut self, other: Self) {
        if other.is_empty() {
            return;
        }
        self.0.extend(other.0);
        self.0.sort_unstable_by_key(|range| range.start);
        self.0.dedup_by(|next, previous| {
            let is_adjacent = previous.end == next.start;
            if is_adjacent {
                previous.end = next.end;
            }
            is_adjacent
        });
    }

    fn ranges_from(&self, first: u64) -> impl Iterator<Item = Range<u64>> {
        let skipped = self.0.partition_point(|range| range.end <= first);
        self.0.iter().skip(skipped).map(move |range| range.start.max(first)..range.end)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

    use super::*;

    #[test]
    fn ranges_agree_with_a_set_of_numbers() {
        let mut random = StdRng::seed_from_u64(1);
        let (mut set, mut model, mut next) = (Sequences::default(), BTreeSet::new(), 0_u64);
        for _ in 0..3_000 {
            let (at, count) = (next.saturating_sub(random.random_range(0..40)), random.random_range(0..6));
            match random.random_range(0..8) {
                0 => {
                    set.remove(at..at + count);
                    model.retain(|member| !(at..at + count).contains(member));
                }
                1 => {
                    set.remove_lowest(at, count);
                    for _ in 0..count {
                        let lowest = model.range(at..).next().copied();
                        model.retain(|member| Some(*member) != lowest);
                    }
                }
                _ => {
                    set.push(next);
                    model.insert(next);
                    next += 1;
                }
            }
            let (whole, wanted) = (set.clone(), vec![at, at + 1, at + 3 + count]);
            let taken = set.extract(&Sequences::of(wanted.clone()));
            assert_eq!(
                taken,
                Sequences::of(Vec::from_iter(wanted.into_iter().filter(|it| model.contains(it))))
            );
            assert_eq!(set.len() + taken.len(), whole.len());
            set.merge(taken);
            assert_eq!(set, whole);
            assert!(set.is_valid(next));
            assert_eq!(set.next_from(at), model.range(at..).next().copied());
            assert_eq!(set.count_from(at), model.range(at..).count() as u64);
        }
        assert_eq!(set, Sequences::of(Vec::from_iter(model)));
    }
}
