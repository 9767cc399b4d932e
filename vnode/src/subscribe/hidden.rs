//! The ranges of the WAL in which a topic shows nothing. All groups of a topic share them, so each record is checked once.

use std::collections::BTreeMap;
use std::ops::Range;

use model::{TopicId, Version};

/// The least recently used range of a topic is forgotten beyond this number. Each group needs about one.
const RANGES_MAX: usize = 2_048;

/// A record that the topic shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Shown {
    pub received_ns: i64,
    /// The vnode's number of tables at the time of the check. Dropping a table hides its rows.
    pub tables: usize,
}

/// The end of a hidden range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Boundary {
    pub next: Version,
    /// The record at `next`, unless that is yet to be checked.
    pub shown: Option<Shown>,
}

#[derive(Debug, Default)]
pub(super) struct HiddenRanges {
    /// By their first version, each with the value of `uses` at its last use. They do not overlap.
    topics: BTreeMap<TopicId, BTreeMap<Version, (Boundary, u64)>>,
    uses: u64,
    /// Rises whenever a topic's definition may have changed.
    generation: u64,
}

impl HiddenRanges {
    pub const fn generation(&self) -> u64 {
        self.generation
    }

    /// The end of the range that reaches `position`, or else `position`.
    pub fn skip(&mut self, topic: TopicId, position: Version) -> Boundary {
        let before = self.topics.get_mut(&topic).and_then(|ranges| ranges.range_mut(..=position).next_back());
        match before {
            Some((_, (boundary, used))) if boundary.next >= position => {
                self.uses += 1;
                *used = self.uses;
                *boundary
            }
            _ => Boundary { next: position, shown: None },
        }
    }

    /// Adds the result of a check that began in `generation`.
    pub fn add(&mut self, generation: u64, topic: TopicId, hidden: Range<Version>, shown: Option<Shown>) {
        if generation != self.generation {
            return;
        }
        let ranges = self.topics.entry(topic).or_default();
        let (mut first, mut boundary) = (hidden.start, Boundary { next: hidden.end, shown });
        while let Some((&start, &(known, _))) = ranges.range(..=hidden.end).next_back()
            && known.next >= first
        {
            ranges.remove(&start);
            first = first.min(start);
            if known.next > boundary.next {
                boundary = known;
            }
        }
        self.uses += 1;
        ranges.insert(first, (boundary, self.uses));
        if ranges.len() > RANGES_MAX
            && let Some((&oldest, _)) = ranges.iter().min_by_key(|(_, (_, used))| *used)
        {
            ranges.remove(&oldest);
        }
    }

    /// The topic was dropped or reloaded.
    pub fn forget(&mut self, topic: TopicId) {
        self.generation += 1;
        self.topics.remove(&topic);
    }

    pub fn clear(&mut self) {
        self.generation += 1;
        self.topics.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const T: TopicId = TopicId(1);

    fn add(ranges: &mut HiddenRanges, first: u64, next: u64) {
        ranges.add(ranges.generation(), T, Version(first)..Version(next), None);
    }

    #[test]
    fn ranges_that_touch_are_joined() {
        let mut ranges = HiddenRanges::default();
        for (first, next) in [(10, 20), (30, 40), (50, 60), (20, 35)] {
            add(&mut ranges, first, next);
        }
        assert_eq!([9, 10, 40, 41, 55].map(|at| ranges.skip(T, Version(at)).next.0), [9, 40, 40, 41, 60]);
    }

    #[test]
    fn a_check_that_a_reload_has_overtaken_is_dropped() {
        let mut ranges = HiddenRanges::default();
        let generation = ranges.generation();
        ranges.forget(T);
        ranges.add(generation, T, Version(1)..Version(9), None);
        assert_eq!(ranges.skip(T, Version(1)).next, Version(1));
    }

    #[test]
    fn a_range_in_use_outlives_newer_ones() {
        let mut ranges = HiddenRanges::default();
        add(&mut ranges, 0, 5);
        for index in 1..2 * RANGES_MAX as u64 {
            add(&mut ranges, index * 10, index * 10 + 5);
            assert_eq!(ranges.skip(T, Version(0)).next, Version(5));
        }
        assert_eq!(ranges.topics[&T].len(), RANGES_MAX);
    }
}
