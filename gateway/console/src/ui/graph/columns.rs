//! Assigns nodes to the even columns, and the labels of arrows to the odd ones.
//!
//! layout-rs can do this too, but its cycle check is recursive and takes exponential time on a row of diamonds.

use std::collections::BTreeMap;

use model::cold::ColdSort as _;

use super::GraphNode;
use super::links::{LABEL_LINES_MAX, Link};

/// With more slots than this, arrows get none in the columns that they cross, and may pass behind nodes.
pub(super) const ROUTED_SLOTS_MAX: usize = 500;
const NODE_HEIGHT: f64 = 66.0;
const LABEL_LINE_HEIGHT: f64 = 16.0;

/// The room for a node, for a label, or for an arrow that crosses a column. In pixels.
#[derive(Clone, Debug, Default)]
pub(super) struct Slot {
    pub column: usize,
    pub left: f64,
    pub middle: f64,
    pub width: f64,
    pub height: f64,
}

impl Slot {
    pub fn right(&self) -> f64 {
        self.left + self.width
    }
}

/// The way of one link.
pub(super) struct Route {
    /// The slots that it passes, from its left node to its right one.
    pub slots: Vec<usize>,
    pub label: usize,
    /// Whether it closes a cycle, and so points to the left.
    pub is_reversed: bool,
}

/// A graph whose slots have sizes and columns, but no positions yet.
pub(super) struct Columns {
    /// The nodes come first, in their order.
    pub slots: Vec<Slot>,
    /// One for each link, in their order.
    pub routes: Vec<Route>,
    /// The slots of each column from the top, in an order in which the arrows of a tree do not cross.
    pub order: Vec<Vec<usize>>,
    /// Whether each route has a slot in every column that it crosses.
    pub is_routed: bool,
}

/// Where a depth-first search from the entry finds a node.
#[derive(Clone, Copy, Default)]
struct Visit {
    entered: usize,
    left: usize,
    column: usize,
}

impl Columns {
    pub fn new(nodes: &[GraphNode], links: &[Link<'_>]) -> Self {
        let visits = assign_columns(search(nodes, links), links);
        let visit = |node: usize| visits.get(node).copied().unwrap_or_default();
        let crossed = |link: &Link<'_>| visit(link.from).column.abs_diff(visit(link.to).column).max(2) - 1;
        let is_routed = nodes.len() + links.iter().map(crossed).sum::<usize>() <= ROUTED_SLOTS_MAX;

        let mut slots: Vec<Slot> =
            nodes.iter().zip(&visits).map(|(node, at)| node_slot(node, at.column)).collect();
        let mut sort_keys: Vec<usize> = visits.iter().map(|visit| visit.entered).collect();
        let mut routes = Vec::new();
        for link in links {
            let is_reversed = visit(link.from).column > visit(link.to).column;
            let (start, end) = if is_reversed { (link.to, link.from) } else { (link.from, link.to) };
            let (label, column) = (slots.len(), visit(start).column + 1);
            slots.push(label_slot(link, column));
            if is_routed {
                slots
                    .extend((column + 1..visit(end).column).map(|column| Slot { column, ..Slot::default() }));
            }
            sort_keys.resize(slots.len(), visit(start).entered);
            let slots = [start].into_iter().chain(label..slots.len()).chain([end]).collect();
            routes.push(Route { slots, label, is_reversed });
        }

        let mut order = vec![Vec::new(); slots.iter().map(|slot| slot.column + 1).max().unwrap_or(0)];
        for (index, slot) in slots.iter().enumerate() {
            order.get_mut(slot.column).into_iter().for_each(|column| column.push(index));
        }
        order.iter_mut().for_each(|column| column.cold_sort_by_key(|&index| sort_keys.get(index)));
        Self { slots, routes, order, is_routed }
    }
}

/// Searches from the entry, then from the nodes that nothing points to, then from the rest.
fn search(nodes: &[GraphNode], links: &[Link<'_>]) -> Vec<Visit> {
    let mut successors: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
    let mut is_target = vec![false; nodes.len()];
    for link in links {
        successors.entry(link.from).or_default().push(link.to);
        is_target.get_mut(link.to).into_iter().for_each(|flag| *flag = true);
    }
    let mut roots: Vec<_> = nodes.iter().zip(is_target).enumerate().collect();
    roots.cold_sort_by_key(|&(index, (node, is_target))| {
        (!node.is_entry, is_target, !successors.contains_key(&index))
    });

    let mut visits = vec![Visit::default(); nodes.len()];
    let mut stack: Vec<(usize, bool)> = roots.iter().rev().map(|&(index, _)| (index, false)).collect();
    let mut clock = 0;
    while let Some((node, is_leaving)) = stack.pop() {
        let Some(visit) = visits.get_mut(node) else { continue };
        clock += 1;
        if is_leaving {
            visit.left = clock;
        } else if visit.entered == 0 {
            visit.entered = clock;
            stack.push((node, true));
            stack.extend(successors.get(&node).into_iter().flatten().rev().map(|&next| (next, false)));
        }
    }
    visits
}

/// Puts each node two columns after its last predecessor, not counting the links that close cycles.
fn assign_columns(mut visits: Vec<Visit>, links: &[Link<'_>]) -> Vec<Visit> {
    // The search leaves a node after all that it leads to, except through a link that closes a cycle.
    let left = |node: usize| visits.get(node).map(|visit| visit.left);
    let mut forward: Vec<_> = links.iter().filter(|link| left(link.from) > left(link.to)).collect();
    forward.cold_sort_by_key(|link| std::cmp::Reverse(left(link.from)));
    for link in forward {
        if let Ok([from, to]) = visits.get_disjoint_mut([link.from, link.to]) {
            to.column = to.column.max(from.column + 2);
        }
    }
    visits
}

fn node_slot(node: &GraphNode, column: usize) -> Slot {
    let width = (text_width(&node.name, 13.0).max(text_width(&node.kind, 11.5)) + 24.0).clamp(176.0, 248.0);
    Slot { column, width, height: NODE_HEIGHT, ..Slot::default() }
}

fn label_slot(link: &Link<'_>, column: usize) -> Slot {
    let widths = link.labels.iter().map(|edge| (text_width(&edge.label, 11.0) + 16.0).min(168.0));
    let lines = link.labels.len().min(LABEL_LINES_MAX) as f64;
    Slot {
        column,
        width: widths.fold(0.0, f64::max),
        height: lines * LABEL_LINE_HEIGHT + 4.0,
        ..Slot::default()
    }
}

/// An estimate, because the browser chooses the font.
fn text_width(text: &str, font_size: f64) -> f64 {
    let ems = |character: char| match character {
        '\u{2e80}'.. => 1.0,
        'A'..='Z' | 'm' | 'w' => 0.76,
        ' ' | 'i' | 'l' => 0.32,
        _ => 0.58,
    };
    (text.chars().map(ems).sum::<f64>() * font_size).ceil()
}
