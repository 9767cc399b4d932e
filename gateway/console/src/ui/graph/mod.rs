//! Directed graphs, such as rule chains. layout-rs places the nodes, and `assets/graph.css` styles the SVG.

mod columns;
mod links;
mod placement;
#[cfg(test)]
mod tests;

use maud::{Html, html};

use self::columns::{Columns, Route, Slot};
use self::links::{LABEL_LINES_MAX, Link};
use super::{Tone, format};

/// More arrows than this are unreadable, and make the page too large to refresh.
const LINKS_MAX: usize = 2_000;
/// An arrow that points back meets its nodes this far below their middle, apart from the other arrows.
const RETURN_OFFSET: f64 = 18.0;
const ARROWHEAD_LENGTH: f64 = 7.0;

/// A box of a graph.
#[derive(Clone, Debug)]
pub(crate) struct GraphNode {
    pub name: String,
    pub kind: String,
    pub href: String,
    /// Live counts, of which about 30 characters show. It does not affect the layout.
    pub caption: String,
    pub tone: Tone,
    pub is_entry: bool,
    pub is_selected: bool,
}

/// An arrow between two nodes, which are given by position.
#[derive(Clone, Debug)]
pub(crate) struct GraphEdge {
    pub from: usize,
    pub to: usize,
    /// It affects the layout, so it should not hold live counts.
    pub label: String,
    pub tone: Tone,
}

/// Draws a graph from left to right. Equal names and edges give an equal layout.
///
/// Edges between the same two nodes become one arrow. An edge to a node that does not exist is ignored.
pub(crate) fn render(label: &str, nodes: &[GraphNode], edges: &[GraphEdge]) -> Html {
    let mut links = links::merge(edges, nodes.len());
    let total = links.len();
    links.truncate(LINKS_MAX);
    let mut columns = Columns::new(nodes, &links);
    let (width, height) = placement::place(&mut columns);
    let routes = || links.iter().zip(&columns.routes);
    html! {
        div.graph role="region" aria-label=(label) tabindex="0" {
            svg width=(width) height=(height) {
                @for (link, route) in routes() { (arrow(link, route, &columns.slots)) }
                @for (link, route) in routes() {
                    @if let Some(slot) = columns.slots.get(route.label) { (link_label(link, nodes, slot)) }
                }
                @for (node, slot) in nodes.iter().zip(&columns.slots) { (node_box(node, slot)) }
            }
        }
        @if total > LINKS_MAX {
            p.muted { "Showing " (format::count(LINKS_MAX as u64)) " of " (format::count(total as u64)) " connections" }
        }
    }
}

fn node_box(node: &GraphNode, slot: &Slot) -> Html {
    let content = html! {
        a.graph-node.(node.tone.class()).entry[node.is_entry] href=(node.href)
            aria-current=[node.is_selected.then_some("true")]
            title={ (node.name) "\n" (node.kind) "\n" (node.caption) } {
            strong { (node.name) }
            span.graph-kind { (node.kind) }
            span.graph-caption { (node.caption) }
            @if node.is_entry { span.graph-entry { "First" } }
        }
    };
    embed(slot, &content)
}

fn link_label(link: &Link<'_>, nodes: &[GraphNode], slot: &Slot) -> Html {
    if link.labels.is_empty() {
        return html! {};
    }
    let [from, to] = [link.from, link.to].map(|index| nodes.get(index).map_or("", |node| &node.name));
    let all: Vec<&str> = link.labels.iter().map(|edge| edge.label.as_str()).collect();
    let shown = if all.len() > LABEL_LINES_MAX { LABEL_LINES_MAX - 1 } else { all.len() };
    let content = html! {
        div.graph-label title={ (from) " → " (to) ": " (all.join(", ")) } {
            @for edge in link.labels.iter().take(shown) { span.(edge.tone.class()) { (edge.label) } }
            @if shown < all.len() { span.neutral { (all.len() - shown) " more" } }
        }
    };
    embed(slot, &content)
}

/// Text is HTML, so that the browser shortens what does not fit.
fn embed(slot: &Slot, content: &Html) -> Html {
    html! {
        foreignObject x=(slot.left) y=(slot.middle - slot.height / 2.0) width=(slot.width) height=(slot.height) {
            (content)
        }
    }
}

/// A line that runs straight through each slot of its route, and curves between them.
fn arrow(link: &Link<'_>, route: &Route, slots: &[Slot]) -> Html {
    let passed: Vec<&Slot> = route.slots.iter().filter_map(|&index| slots.get(index)).collect();
    let [start, between @ .., end] = passed.as_slice() else { return html! {} };
    let is_loop = link.from == link.to;
    let offset = if route.is_reversed { RETURN_OFFSET } else { 0.0 };
    let mut points = vec![(start.right(), start.middle + offset)];
    if is_loop {
        points.extend(between.iter().map(|label| (label.left + label.width / 2.0, label.middle)));
        points.push((end.right(), end.middle + RETURN_OFFSET));
    } else {
        points
            .extend(between.iter().flat_map(|slot| [(slot.left, slot.middle), (slot.right(), slot.middle)]));
        points.push((end.left, end.middle + offset));
    }
    if route.is_reversed {
        points.reverse();
    }
    let points_back = is_loop || route.is_reversed;
    let length = if points_back { -ARROWHEAD_LENGTH } else { ARROWHEAD_LENGTH };
    let Some((x, y)) = points.pop() else { return html! {} };
    points.push((x - length, y));
    html! {
        g.graph-edge.(link.tone.class()).back[points_back] {
            path d=(curve(&points)) {}
            path.graph-head d={ "M" (x) " " (y) "l" (-length) " -4v8z" } {}
        }
    }
}

/// The path data of a curve that is horizontal at each point.
fn curve(points: &[(f64, f64)]) -> String {
    let start = points.first().map(|(x, y)| format!("M{x} {y}"));
    let steps = points.iter().zip(points.iter().skip(1)).map(|(&(x0, y0), &(x, y))| {
        let half = x0.midpoint(x);
        if y0 == y { format!("H{x}") } else { format!("C{half} {y0} {half} {y} {x} {y}") }
    });
    start.into_iter().chain(steps).collect()
}
