//! Sorting and collecting that compile quickly, for code that does not run for each row.
//!
//! The standard library compiles a whole sort for each comparison, and another for each `collect` into a `BTreeMap` or
//! `BTreeSet`. These methods share one sort, or need none. They run a few times more slowly.

use std::cmp::Ordering;

/// Stable sorts of a slice.
pub trait ColdSort<T> {
    /// As [`slice::sort`].
    fn cold_sort(&mut self)
    where
        T: Ord,
    {
        self.cold_sort_by(T::cmp);
    }

    /// As [`slice::sort_by`].
    fn cold_sort_by(&mut self, compare: impl FnMut(&T, &T) -> Ordering);

    /// As [`slice::sort_by_cached_key`].
    fn cold_sort_by_key<K: Ord>(&mut self, key: impl FnMut(&T) -> K);
}

impl<T> ColdSort<T> for [T] {
    fn cold_sort_by(&mut self, mut compare: impl FnMut(&T, &T) -> Ordering) {
        let order = sorted_indices(self.len(), &mut |a, b| compare(&self[a], &self[b]));
        permute(order, &mut |a, b| self.swap(a, b));
    }

    fn cold_sort_by_key<K: Ord>(&mut self, mut key: impl FnMut(&T) -> K) {
        let mut keys = Vec::with_capacity(self.len());
        for item in &*self {
            keys.push(key(item));
        }
        let order = sorted_indices(self.len(), &mut |a, b| keys[a].cmp(&keys[b]));
        permute(order, &mut |a, b| self.swap(a, b));
    }
}

#[inline(never)]
fn sorted_indices(len: usize, compare: &mut dyn FnMut(usize, usize) -> Ordering) -> Vec<usize> {
    let mut order = Vec::from_iter(0..len);
    order.sort_by(|&a, &b| compare(a, b));
    order
}

/// Moves the item at `order[i]` to `i`, one cycle of the permutation at a time.
#[inline(never)]
fn permute(mut order: Vec<usize>, swap: &mut dyn FnMut(usize, usize)) {
    for start in 0..order.len() {
        let mut place = start;
        loop {
            let source = std::mem::replace(&mut order[place], place);
            if source == start {
                break;
            }
            swap(place, source);
            place = source;
        }
    }
}

/// Collects by inserting one item at a time.
pub trait ColdCollect: Iterator + Sized {
    /// As [`Iterator::collect`]. The bound `FromIterator` lets the compiler infer the items of `BTreeSet<_>`.
    fn cold_collect<C: Default + Extend<Self::Item> + FromIterator<Self::Item>>(self) -> C {
        let mut collection = C::default();
        collection.extend(self);
        collection
    }
}

impl<I: Iterator> ColdCollect for I {}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn every_short_list_is_sorted_and_collected_as_by_the_standard_library() {
        const KEYS: usize = 4;
        for len in 0..=6 {
            for digits in 0..KEYS.pow(len) {
                let items = Vec::from_iter((0..len).map(|place| (digits / KEYS.pow(place) % KEYS, place)));
                let (mut expected, mut by, mut by_key, mut whole) =
                    (items.clone(), items.clone(), items.clone(), items.clone());
                expected.sort_by_key(|item| item.0);
                by.cold_sort_by(|a, b| a.0.cmp(&b.0));
                by_key.cold_sort_by_key(|item| item.0);
                whole.cold_sort();
                assert_eq!([&by, &by_key, &whole], [&expected; 3]);

                let map: BTreeMap<_, _> = items.iter().copied().cold_collect();
                assert_eq!(map, items.iter().copied().collect());
            }
        }
    }
}
