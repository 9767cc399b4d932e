//! Merges parallel edges.

use std::collections::{BTreeMap, BTreeSet};

use super::{GraphEdge, Tone};

/// An arrow shows this many lines of labels. Its tooltip has all of them.
pub(super) const LABEL_LINES_MAX: usize = 4;

/// All edges from one node to another.
pub(super) struct Link<'a> {
    pub from: usize,
    pub to: usize,
    /// One edge for each distinct label that is not empty.
    pub labels: Vec<&'a GraphEdge>,
    /// The tone of the edges if they agree.
    pub tone: Tone,
}

/// The links between `node_count` nodes, in the order of their first edges.
pub(super) fn merge(edges: &[GraphEdge], node_count: usize) -> Vec<Link<'_>> {
    let mut links = Vec::new();
    let mut indexes = BTreeMap::new();
    let mut labels = BTreeSet::new();
    for edge in edges.iter().filter(|edge| edge.from.max(edge.to) < node_count) {
        let index = *indexes.entry((edge.from, edge.to)).or_insert_with(|| {
            links.push(Link { from: edge.from, to: edge.to, labels: Vec::new(), tone: edge.tone });
            links.len() - 1
        });
        let Some(link) = links.get_mut(index) else { continue };
        if link.tone != edge.tone {
            link.tone = Tone::Neutral;
        }
        if !edge.label.is_empty() && labels.insert((index, &edge.label)) {
            link.labels.push(edge);
        }
    }
    links
}
