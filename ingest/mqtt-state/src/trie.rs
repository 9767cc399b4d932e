//! Indexes of topic filters. The cost of a match depends on the depth of the topic, not on the number of filters.

use std::hash::{BuildHasher as _, RandomState};

use hashbrown::HashTable;
use model::mqtt::Filter;

const ROOT: usize = 0;

/// Values by topic filter. A filter may have several values.
#[derive(Debug)]
pub struct FilterTrie<T>(FilterMap<Vec<T>>);

/// One value for each topic filter.
#[derive(Debug)]
pub(crate) struct FilterMap<V> {
    /// Nodes refer to each other by index, so that no operation recurses, not even `drop`.
    nodes: Vec<Node<V>>,
    /// The indexes of unused nodes.
    free: Vec<usize>,
    /// Finds a node by its parent and its level. Most nodes have one child, so a table for each would waste memory.
    edges: HashTable<usize>,
    hasher: RandomState,
}

#[derive(Debug)]
struct Node<V> {
    parent: usize,
    level: Box<str>,
    /// The number of children of each [`Kind`], which saves most lookups.
    children: [u32; 3],
    value: Option<V>,
}

#[derive(Clone, Copy)]
enum Kind {
    Name,
    SingleLevel,
    MultiLevel,
}

impl<T> Default for FilterTrie<T> {
    fn default() -> Self {
        Self(FilterMap::default())
    }
}

impl<T> FilterTrie<T> {
    /// Adds a value to those of `filter`.
    pub fn insert(&mut self, filter: &Filter, value: T) {
        self.0.update(filter, |values| {
            let mut values = values.unwrap_or_else(|| Vec::with_capacity(1));
            values.push(value);
            Some(values)
        });
    }

    /// Removes the values of `filter` for which `is_match` returns true.
    pub fn remove(&mut self, filter: &Filter, is_match: impl Fn(&T) -> bool) {
        self.0.update(filter, |values| {
            let mut values = values?;
            values.retain(|value| !is_match(value));
            (!values.is_empty()).then_some(values)
        });
    }

    /// Calls `f` once for each value whose filter matches the topic name, in no particular order.
    pub fn for_each_match<'a>(&'a self, topic: &str, mut f: impl FnMut(&'a T)) {
        self.0.for_each_match(topic, |values| values.iter().for_each(&mut f));
    }

    /// Whether it holds no value.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.edges.is_empty()
    }
}

impl<V> Default for FilterMap<V> {
    fn default() -> Self {
        let nodes = vec![Node::new(ROOT, "")];
        Self { nodes, free: Vec::new(), edges: HashTable::new(), hasher: RandomState::new() }
    }
}

impl<V> FilterMap<V> {
    /// Adds, replaces or removes the value of `filter`.
    pub fn update(&mut self, filter: &Filter, change: impl FnOnce(Option<V>) -> Option<V>) {
        let mut at = ROOT;
        for level in filter.as_str().split('/') {
            at = self.child(at, level).unwrap_or_else(|| self.add_child(at, level));
        }
        if let Some(node) = self.nodes.get_mut(at) {
            node.value = change(node.value.take());
        }
        while let Some(parent) = self.remove_if_unused(at) {
            at = parent;
        }
    }

    /// Calls `f` once for each value whose filter matches the topic name, in no particular order.
    pub fn for_each_match<'a>(&'a self, topic: &str, mut f: impl FnMut(&'a V)) {
        if self.edges.is_empty() {
            return;
        }
        // Each entry is a node and the levels that remain to be matched below it.
        let mut next = Some((ROOT, Some(topic)));
        let mut postponed = Vec::new();
        while let Some((at, rest)) = next.take().or_else(|| postponed.pop()) {
            let allows_wildcards = at != ROOT || !topic.starts_with('$');
            let wildcard = |level| self.child(at, level).filter(|_| allows_wildcards);
            if let Some(value) = wildcard("#").and_then(|all| self.value(all)) {
                f(value);
            }
            let Some(rest) = rest else {
                self.value(at).into_iter().for_each(&mut f);
                continue;
            };
            let (level, rest) =
                rest.split_once('/').map_or((rest, None), |(level, rest)| (level, Some(rest)));
            let mut children =
                [self.child(at, level), wildcard("+")].into_iter().flatten().map(|child| (child, rest));
            next = children.next();
            postponed.extend(children);
        }
    }

    fn value(&self, at: usize) -> Option<&V> {
        self.nodes.get(at)?.value.as_ref()
    }

    fn child(&self, parent: usize, level: &str) -> Option<usize> {
        if self.nodes.get(parent)?.children[Kind::of(level) as usize] == 0 {
            return None;
        }
        let is_match = |at: &usize| self.nodes.get(*at).is_some_and(|node| node.edge() == (parent, level));
        self.edges.find(self.hasher.hash_one((parent, level)), is_match).copied()
    }

    fn add_child(&mut self, parent: usize, level: &str) -> usize {
        let Self { nodes, free, edges, hasher } = self;
        let child = free.pop().unwrap_or(nodes.len());
        match nodes.get_mut(child) {
            Some(unused) => *unused = Node::new(parent, level),
            None => nodes.push(Node::new(parent, level)),
        }
        if let Some(node) = nodes.get_mut(parent) {
            node.children[Kind::of(level) as usize] += 1;
        }
        let hash = |at: &usize| nodes.get(*at).map_or(0, |node| hasher.hash_one(node.edge()));
        edges.insert_unique(hash(&child), child, hash);
        child
    }

    /// Removes a node without a value and children, and returns its parent.
    fn remove_if_unused(&mut self, at: usize) -> Option<usize> {
        let node = self.nodes.get_mut(at)?;
        if at == ROOT || node.value.is_some() || node.children != [0; 3] {
            return None;
        }
        let removed = std::mem::replace(node, Node::new(ROOT, ""));
        let hash = self.hasher.hash_one(removed.edge());
        self.edges.find_entry(hash, |other| *other == at).ok()?.remove();
        self.free.push(at);
        self.nodes.get_mut(removed.parent)?.children[Kind::of(&removed.level) as usize] -= 1;
        Some(removed.parent)
    }
}

impl<V> Node<V> {
    fn new(parent: usize, level: &str) -> Self {
        Self { parent, level: level.into(), children: [0; 3], value: None }
    }

    fn edge(&self) -> (usize, &str) {
        (self.parent, &self.level)
    }
}

impl Kind {
    fn of(level: &str) -> Self {
        match level {
            "+" => Self::SingleLevel,
            "#" => Self::MultiLevel,
            _ => Self::Name,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every sequence of one to three of the levels.
    fn paths(levels: &[&str]) -> Vec<String> {
        let mut all: Vec<String> = levels.iter().map(ToString::to_string).collect();
        for first in levels {
            for second in levels {
                all.push(format!("{first}/{second}"));
                all.extend(levels.iter().map(|third| format!("{first}/{second}/{third}")));
            }
        }
        all
    }

    #[test]
    fn the_trie_agrees_with_single_filters_while_they_are_removed() {
        let mut filters: Vec<Filter> =
            paths(&["a", "$b", "", "+", "#"]).iter().flat_map(|text| text.parse()).collect();
        filters.sort();
        let mut trie = FilterTrie::default();
        for filter in &filters {
            trie.insert(filter, filter.clone());
        }
        while !filters.is_empty() {
            for topic in paths(&["a", "$b", "", "c"]) {
                let mut found = Vec::new();
                trie.for_each_match(&topic, |filter| found.push(filter.clone()));
                found.sort();
                assert!(found.iter().eq(filters.iter().filter(|filter| filter.matches(&topic))), "{topic}");
            }
            trie.remove(&filters.remove(filters.len() / 3), |_| true);
        }
        assert!(trie.is_empty());
        assert_eq!(trie.0.free.len() + 1, trie.0.nodes.len());
    }

    #[test]
    fn the_deepest_filter_does_not_overflow_the_stack() {
        let topic = "/".repeat(65_535);
        let filter: Filter = topic.parse().unwrap();
        let mut trie = FilterTrie::default();
        trie.insert(&filter, 1);
        trie.insert(&filter, 2);
        trie.remove(&filter, |value| *value == 1);
        let mut found = Vec::new();
        trie.for_each_match(&topic, |value| found.push(*value));
        assert_eq!(found, [2]);
    }
}
