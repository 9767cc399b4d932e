//! An ordered map whose copies share their memory: a B-tree that copies the path to a changed entry.

use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;

/// The most entries of a leaf, and the most children of a branch.
const WIDTH_MAX: usize = 32;

/// A clone costs O(1), and a change O(log n).
#[derive(Clone)]
pub(super) struct SharedMap<K, V> {
    root: Option<Arc<Node<K, V>>>,
    len: usize,
}

/// No node is empty, and all leaves have the same depth. Nodes are removed when they become empty, and never merged.
#[derive(Clone)]
enum Node<K, V> {
    Leaf(Vec<(K, V)>),
    Branch(Vec<Child<K, V>>),
}

/// A subtree, and a key that separates it from the previous one. The key of a first child is not used.
type Child<K, V> = (K, Arc<Node<K, V>>);

/// What remains to be visited, last first.
struct Cursor<'a, K, V>(Vec<Step<'a, K, V>>);

enum Step<'a, K, V> {
    Node(&'a Node<K, V>),
    Entry(&'a K, &'a V),
}

impl<K: Ord + Clone, V: Clone> SharedMap<K, V> {
    pub const fn len(&self) -> usize {
        self.len
    }

    pub fn get(&self, key: &K) -> Option<&V> {
        let mut node = self.root.as_deref()?;
        loop {
            match node {
                Node::Branch(children) => node = children.get(child_index(children, key))?.1.as_ref(),
                Node::Leaf(entries) => {
                    return entries.get(search(entries, key).ok()?).map(|(_, value)| value);
                }
            }
        }
    }

    /// Returns the value that it replaces.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let mut root = self.root.take().unwrap_or_else(|| Arc::new(Node::Leaf(Vec::new())));
        let node = Arc::make_mut(&mut root);
        let replaced = node.insert(key, value);
        self.len += usize::from(replaced.is_none());
        self.root = Some(match node.split() {
            Some(right) => Arc::new(Node::Branch(vec![(right.0.clone(), root), right])),
            None => root,
        });
        replaced
    }

    pub fn remove(&mut self, key: &K) -> Option<V> {
        self.get(key)?;
        let removed = Arc::make_mut(self.root.as_mut()?).remove(key);
        self.len -= 1;
        while let Some(Node::Branch(children)) = self.root.as_deref()
            && let [(_, only)] = children.as_slice()
        {
            self.root = Some(Arc::clone(only));
        }
        self.root.take_if(|root| root.is_empty());
        removed
    }

    /// In key order.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.cursor()
    }

    /// In key order, from `first` on.
    pub fn iter_from<'a>(&'a self, first: &K) -> impl Iterator<Item = (&'a K, &'a V)> + use<'a, K, V> {
        let mut cursor = self.cursor();
        while let Some(Step::Node(node)) = cursor.0.last() {
            let skipped = match node {
                Node::Branch(children) => child_index(children, first),
                Node::Leaf(entries) => entries.partition_point(|(key, _)| key < first),
            };
            cursor.expand();
            cursor.0.truncate(cursor.0.len() - skipped);
        }
        cursor
    }

    /// Calls `f` in key order with each key whose value is not the same in `older`, and with its old and new value.
    /// Subtrees that the two maps share are skipped.
    pub fn diff(&self, older: &Self, mut f: impl FnMut(&K, Option<&V>, Option<&V>))
    where
        V: PartialEq,
    {
        let (mut old, mut new) = (older.cursor(), self.cursor());
        loop {
            let order = match (old.0.last(), new.0.last()) {
                (None, None) => return,
                (Some(Step::Node(one)), Some(Step::Node(other))) if std::ptr::eq(*one, *other) => {
                    old.0.pop();
                    new.0.pop();
                    continue;
                }
                (Some(Step::Entry(one, _)), Some(Step::Entry(other, _))) => K::cmp(one, other),
                (Some(Step::Entry(..)), None) => Ordering::Less,
                (None, Some(Step::Entry(..))) => Ordering::Greater,
                _ => {
                    // The higher subtree may contain the lower one.
                    if old.height() > new.height() {
                        old.expand()
                    } else {
                        new.expand()
                    }
                    continue;
                }
            };
            let before = if order.is_le() { old.next() } else { None };
            let after = if order.is_ge() { new.next() } else { None };
            let (old_value, new_value) = (before.map(|entry| entry.1), after.map(|entry| entry.1));
            if let Some((key, _)) = before.or(after).filter(|_| old_value != new_value) {
                f(key, old_value, new_value);
            }
        }
    }

    fn cursor(&self) -> Cursor<'_, K, V> {
        Cursor(Vec::from_iter(self.root.as_deref().map(Step::Node)))
    }
}

impl<K: Ord + Clone, V: Clone> Node<K, V> {
    /// The caller splits the node afterwards.
    fn insert(&mut self, key: K, value: V) -> Option<V> {
        match self {
            Self::Leaf(entries) => match search(entries, &key) {
                Ok(at) => entries.get_mut(at).map(|(_, old)| std::mem::replace(old, value)),
                Err(at) => {
                    entries.reserve_exact(1);
                    entries.insert(at, (key, value));
                    None
                }
            },
            Self::Branch(children) => {
                let at = child_index(children, &key);
                let child = Arc::make_mut(&mut children.get_mut(at)?.1);
                let replaced = child.insert(key, value);
                if let Some(right) = child.split() {
                    children.insert(at + 1, right);
                }
                replaced
            }
        }
    }

    /// Takes away the upper half of a node that is too wide.
    fn split(&mut self) -> Option<Child<K, V>> {
        fn upper_half<K: Clone, T>(items: &mut Vec<(K, T)>) -> Option<(K, Vec<(K, T)>)> {
            let upper = (items.len() > WIDTH_MAX).then(|| items.split_off(WIDTH_MAX / 2))?;
            items.shrink_to_fit();
            let key = upper.first()?.0.clone();
            Some((key, upper))
        }
        match self {
            Self::Leaf(entries) => upper_half(entries).map(|(key, half)| (key, Arc::new(Self::Leaf(half)))),
            Self::Branch(children) => {
                upper_half(children).map(|(key, half)| (key, Arc::new(Self::Branch(half))))
            }
        }
    }

    fn remove(&mut self, key: &K) -> Option<V> {
        match self {
            Self::Leaf(entries) => search(entries, key).ok().map(|at| entries.remove(at).1),
            Self::Branch(children) => {
                let at = child_index(children, key);
                let child = Arc::make_mut(&mut children.get_mut(at)?.1);
                let removed = child.remove(key);
                if child.is_empty() {
                    children.remove(at);
                }
                removed
            }
        }
    }

    fn is_empty(&self) -> bool {
        match self {
            Self::Leaf(entries) => entries.is_empty(),
            Self::Branch(children) => children.is_empty(),
        }
    }
}

fn search<K: Ord, V>(entries: &[(K, V)], key: &K) -> Result<usize, usize> {
    entries.binary_search_by(|(other, _)| other.cmp(key))
}

/// The child that holds `key`, if any does.
fn child_index<K: Ord, V>(children: &[Child<K, V>], key: &K) -> usize {
    children.get(1..).map_or(0, |later| later.partition_point(|(separator, _)| separator <= key))
}

impl<K, V> Cursor<'_, K, V> {
    /// Replaces the next node by its content.
    fn expand(&mut self) {
        match self.0.pop() {
            Some(Step::Node(Node::Leaf(entries))) => {
                self.0.extend(entries.iter().rev().map(|(key, value)| Step::Entry(key, value)));
            }
            Some(Step::Node(Node::Branch(children))) => {
                self.0.extend(children.iter().rev().map(|(_, child)| Step::Node(child.as_ref())));
            }
            entry => self.0.extend(entry),
        }
    }

    /// The levels of the next node, or 0 if no node is next.
    fn height(&self) -> usize {
        let Some(Step::Node(top)) = self.0.last() else { return 0 };
        let levels = std::iter::successors(Some(*top), |node| match *node {
            Node::Branch(children) => children.first().map(|(_, child)| child.as_ref()),
            Node::Leaf(_) => None,
        });
        levels.count()
    }
}

impl<'a, K, V> Iterator for Cursor<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Step::Entry(key, value) = *self.0.last()? {
                self.0.pop();
                return Some((key, value));
            }
            self.expand();
        }
    }
}

impl<K, V> Default for SharedMap<K, V> {
    fn default() -> Self {
        Self { root: None, len: 0 }
    }
}

impl<K: Ord + Clone, V: Clone + PartialEq> PartialEq for SharedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        let mut is_equal = self.len == other.len;
        if is_equal {
            self.diff(other, |_, _, _| is_equal = false);
        }
        is_equal
    }
}

impl<K: Ord + Clone, V: Clone + Eq> Eq for SharedMap<K, V> {}

impl<K: Ord + Clone + fmt::Debug, V: Clone + fmt::Debug> fmt::Debug for SharedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::collections::{BTreeMap, BTreeSet};

    use rand::rngs::StdRng;
    use rand::{Rng as _, SeedableRng as _};

    use super::*;

    #[test]
    fn it_agrees_with_a_btree_map_while_it_grows_and_shrinks() {
        let mut random = StdRng::seed_from_u64(7);
        let (mut map, mut model) = (SharedMap::default(), BTreeMap::new());
        for round in 0..60 {
            let (older, older_model) = (map.clone(), model.clone());
            for _ in 0..random.random_range(0..400) {
                let (key, value) = (random.random_range(0..3_000_u32), random.random_range(0..3_u8));
                if round < 25 {
                    assert_eq!(map.insert(key, value), model.insert(key, value));
                } else {
                    let key = model.range(key..).chain(&model).next().map_or(key, |(key, _)| *key);
                    assert_eq!(map.remove(&key), model.remove(&key));
                }
            }
            assert!(map.iter().eq(&model) && older.iter().eq(&older_model), "round {round}");
            assert_eq!((map.len(), map == older), (model.len(), model == older_model));
            for first in (0..3_100).step_by(97) {
                assert_eq!(map.get(&first), model.get(&first));
                assert!(map.iter_from(&first).take(40).eq(model.range(first..).take(40)), "{first}");
            }
            let mut changes = Vec::new();
            map.diff(&older, |key, old, new| changes.push((*key, old.copied(), new.copied())));
            let keys = BTreeSet::from_iter(model.keys().chain(older_model.keys()));
            let all =
                keys.into_iter().map(|key| (*key, older_model.get(key).copied(), model.get(key).copied()));
            assert_eq!(changes, Vec::from_iter(all.filter(|(_, old, new)| old != new)));
        }
        assert!(map.root.is_none());
    }

    #[test]
    fn a_change_and_its_diff_touch_few_entries() {
        struct Counted<'a>(&'a Cell<usize>);
        impl Clone for Counted<'_> {
            fn clone(&self) -> Self {
                self.0.set(self.0.get() + 1);
                Self(self.0)
            }
        }
        impl PartialEq for Counted<'_> {
            fn eq(&self, _: &Self) -> bool {
                self.0.set(self.0.get() + 1);
                true
            }
        }
        let touched = Cell::new(0);
        let mut map = SharedMap::default();
        for key in 0..20_000 {
            map.insert(key, Counted(&touched));
        }
        // These remove whole leaves and branches, and split others.
        for key in (0..600).chain(10_000..10_100).chain(20_000..20_600) {
            let (older, mut changes) = (map.clone(), 0);
            touched.set(0);
            if map.remove(&key).is_none() {
                map.insert(key, Counted(&touched));
            }
            map.diff(&older, |_, _, _| changes += 1);
            assert!(changes == 1 && touched.get() <= 4 * WIDTH_MAX, "{key}: {}", touched.get());
        }
    }
}
