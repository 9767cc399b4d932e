//! A queue that gives up the items of its busiest sender first.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// The number of nested groups that an item belongs to.
pub(super) const LEVELS: usize = 5;

/// The ids of an item's groups, outermost first. An id is not [`ROOT`], and has the same parent wherever it occurs.
pub(super) type Groups = [u64; LEVELS];

/// The parent of the outermost groups.
const ROOT: u64 = 0;

/// The number of a group's items, and when the last one was added. Of two equal groups, the quieter one is heavier.
type Weight = (usize, Reverse<u64>);

/// Items in nested groups. Each operation takes logarithmic time.
#[derive(Debug)]
pub(super) struct FairQueue<T> {
    /// By innermost group and arrival.
    items: BTreeMap<(u64, u64), T>,
    weights: BTreeMap<u64, Weight>,
    /// Each group behind its parent and its weight.
    ranking: BTreeSet<(u64, Weight, u64)>,
    arrivals: u64,
}

impl<T> Default for FairQueue<T> {
    fn default() -> Self {
        Self { items: BTreeMap::new(), weights: BTreeMap::new(), ranking: BTreeSet::new(), arrivals: 0 }
    }
}

impl<T> FairQueue<T> {
    pub fn len(&self) -> usize {
        self.items.len()
    }

    pub fn push(&mut self, groups: Groups, item: T) {
        self.arrivals += 1;
        let mut parent = ROOT;
        for group in groups {
            let weight = self.weights.entry(group).or_default();
            self.ranking.remove(&(parent, *weight, group));
            *weight = (weight.0 + 1, Reverse(self.arrivals));
            self.ranking.insert((parent, *weight, group));
            parent = group;
        }
        self.items.insert((parent, self.arrivals), item);
    }

    /// Descends into the heaviest group of each level, and removes its oldest item.
    pub fn evict(&mut self) -> Option<T> {
        let mut parent = ROOT;
        for _ in 0..LEVELS {
            let last = (parent, (usize::MAX, Reverse(0)), u64::MAX);
            let (_, (count, latest), group) =
                self.ranking.range(..=last).next_back().copied().filter(|rank| rank.0 == parent)?;
            self.ranking.remove(&(parent, (count, latest), group));
            if count > 1 {
                self.weights.insert(group, (count - 1, latest));
                self.ranking.insert((parent, (count - 1, latest), group));
            } else {
                self.weights.remove(&group);
            }
            parent = group;
        }
        let oldest = *self.items.range((parent, 0)..).next()?.0;
        self.items.remove(&oldest)
    }

    /// In the order of their arrival.
    pub fn into_items(self) -> Vec<T> {
        let mut items = Vec::from_iter(self.items);
        items.sort_unstable_by_key(|((_, arrival), _)| *arrival);
        items.into_iter().map(|(_, item)| item).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The groups of a path whose parts are below 1,000.
    fn groups(path: Groups) -> Groups {
        let mut id = 0;
        path.map(|part| {
            id = id * 1_001 + part + 1;
            id
        })
    }

    fn push_within(queue: &mut FairQueue<u64>, capacity: usize, path: Groups, item: u64) {
        if queue.len() == capacity {
            queue.evict().unwrap();
        }
        queue.push(groups(path), item);
    }

    #[test]
    fn a_flood_evicts_only_its_own_oldest_items() {
        for level in 0..LEVELS {
            let mut queue = FairQueue::default();
            (0..3).for_each(|item| push_within(&mut queue, 10, [0; LEVELS], item));
            for item in 100..1_000 {
                // The flood differs at `level`, and changes its names below that.
                let path = std::array::from_fn(|at| if at > level { item } else { u64::from(at == level) });
                push_within(&mut queue, 10, path, item);
            }
            assert!(queue.weights.len() <= 10 * LEVELS && queue.ranking.len() == queue.weights.len());
            assert_eq!(queue.into_items(), [0, 1, 2, 993, 994, 995, 996, 997, 998, 999], "level {level}");
        }
    }

    #[test]
    fn equal_senders_get_equal_shares_and_nothing_stays_behind() {
        let mut queue = FairQueue::default();
        for sender in 0..4 {
            (0..100).for_each(|_| push_within(&mut queue, 40, [0, sender, 0, 0, 0], sender));
        }
        let mut counts = [0; 4];
        while let Some(sender) = queue.evict() {
            counts[usize::try_from(sender).unwrap()] += 1;
        }
        assert!(counts.iter().all(|count| (9..=11).contains(count)), "{counts:?}");
        assert!(queue.weights.is_empty() && queue.ranking.is_empty() && queue.items.is_empty());
    }
}
