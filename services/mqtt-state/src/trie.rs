//! An index of topic filters. The cost of a match depends on the depth of the topic, not on the number of filters.

use std::collections::HashMap;

use model::mqtt::Filter;

const ROOT: usize = 0;

/// Values by topic filter. A filter may have several values.
#[derive(Debug)]
pub struct FilterTrie<T> {
    /// Nodes refer to each other by index, so that no operation recurses, not even `drop`.
    nodes: Vec<Node<T>>,
    /// The indexes of unused nodes.
    free: Vec<usize>,
}

#[derive(Debug)]
struct Node<T> {
    /// By level, including `+` and `#`.
    children: HashMap<Box<str>, usize>,
    values: Vec<T>,
}

impl<T> Node<T> {
    fn new() -> Self {
        Self { children: HashMap::new(), values: Vec::new() }
    }

    fn is_empty(&self) -> bool {
        self.children.is_empty() && self.values.is_empty()
    }
}

impl<T> Default for FilterTrie<T> {
    fn default() -> Self {
        Self { nodes: vec![Node::new()], free: Vec::new() }
    }
}

impl<T> FilterTrie<T> {
    /// Adds a value to those of `filter`.
    pub fn insert(&mut self, filter: &Filter, value: T) {
        let mut at = ROOT;
        for level in filter.as_str().split('/') {
            at = self.child(at, level).unwrap_or_else(|| self.add_child(at, level));
        }
        if let Some(node) = self.nodes.get_mut(at) {
            node.values.push(value);
        }
    }

    /// Removes the values of `filter` for which `is_it` returns true.
    pub fn remove(&mut self, filter: &Filter, is_it: impl Fn(&T) -> bool) {
        let mut path = Vec::new();
        let mut at = ROOT;
        for level in filter.as_str().split('/') {
            let Some(child) = self.child(at, level) else { return };
            path.push((at, level));
            at = child;
        }
        if let Some(node) = self.nodes.get_mut(at) {
            node.values.retain(|value| !is_it(value));
        }
        for (parent, level) in path.into_iter().rev() {
            let Some(node) = self.nodes.get_mut(at).filter(|node| node.is_empty()) else { return };
            *node = Node::new();
            self.free.push(at);
            if let Some(node) = self.nodes.get_mut(parent) {
                node.children.remove(level);
            }
            at = parent;
        }
    }

    /// Calls `f` once for each value whose filter matches the topic name, in no particular order.
    pub fn for_each_match(&self, topic: &str, mut f: impl FnMut(&T)) {
        if self.is_empty() {
            return;
        }
        // Each entry is a node and the levels that remain to be matched below it.
        let mut next = Some((ROOT, Some(topic)));
        let mut postponed = Vec::new();
        while let Some((at, rest)) = next.take().or_else(|| postponed.pop()) {
            let allows_wildcards = at != ROOT || !topic.starts_with('$');
            let wildcard = |level| self.child(at, level).filter(|_| allows_wildcards);
            if let Some(all) = wildcard("#") {
                self.values(all).iter().for_each(&mut f);
            }
            let Some(rest) = rest else {
                self.values(at).iter().for_each(&mut f);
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

    /// Whether it holds no value.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.nodes.get(ROOT).is_none_or(Node::is_empty)
    }

    fn values(&self, at: usize) -> &[T] {
        self.nodes.get(at).map_or(&[], |node| &node.values)
    }

    fn child(&self, parent: usize, level: &str) -> Option<usize> {
        self.nodes.get(parent)?.children.get(level).copied()
    }

    fn add_child(&mut self, parent: usize, level: &str) -> usize {
        let child = self.free.pop().unwrap_or(self.nodes.len());
        if child == self.nodes.len() {
            self.nodes.push(Node::new());
        }
        if let Some(node) = self.nodes.get_mut(parent) {
            node.children.insert(level.into(), child);
        }
        child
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
        assert_eq!(trie.free.len() + 1, trie.nodes.len());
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
