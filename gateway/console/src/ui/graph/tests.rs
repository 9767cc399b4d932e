use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;

fn nodes(count: usize) -> Vec<GraphNode> {
    let node = |index| GraphNode {
        name: format!("node {index}"),
        kind: "script".to_owned(),
        href: format!("?node={index}"),
        caption: String::new(),
        tone: Tone::Neutral,
        is_entry: index == 0,
        is_selected: false,
    };
    (0..count).map(node).collect()
}

fn edge(from: usize, to: usize, label: &str) -> GraphEdge {
    GraphEdge { from, to, label: label.to_owned(), tone: Tone::Neutral }
}

/// Lays a graph out, and checks that its slots are inside the picture and apart, and that routes run to the right.
fn checked_layout(count: usize, edges: &[GraphEdge]) -> Columns {
    let links = links::merge(edges, count);
    let mut columns = Columns::new(&nodes(count), &links);
    let (width, height) = placement::place(&mut columns);
    for column in &columns.order {
        let mut slots: Vec<&Slot> = column.iter().map(|&index| &columns.slots[index]).collect();
        slots.sort_by(|a, b| a.middle.total_cmp(&b.middle));
        let mut bottom = 0.0;
        for slot in slots {
            assert!(slot.middle - slot.height / 2.0 > bottom, "{slot:?}");
            bottom = slot.middle + slot.height / 2.0;
            assert!(slot.left > 0.0 && slot.right() < width && bottom < height, "{slot:?}");
        }
    }
    for (link, route) in links.iter().zip(&columns.routes).filter(|(link, _)| link.from != link.to) {
        assert_eq!(route.slots[0], if route.is_reversed { link.to } else { link.from });
        assert!(route.slots.is_sorted_by(|&a, &b| columns.slots[a].right() < columns.slots[b].left));
    }
    columns
}

#[test]
fn parallel_edges_become_one_arrow_with_each_label_once() {
    let edges = [edge(0, 1, "True"), edge(0, 1, "False"), edge(0, 1, "True"), edge(0, 9, "Dangling")];
    let markup = render("chain", &nodes(2), &edges).into_string();
    assert_eq!(markup.matches("graph-edge").count(), 1);
    assert!(markup.contains("node 0 → node 1: True, False\""), "{markup}");
    assert_eq!(markup.matches(">First<").count(), 1);
}

#[test]
fn a_cycle_starts_at_the_entry() {
    let columns =
        checked_layout(3, &[edge(2, 0, "Retry"), edge(1, 2, ""), edge(0, 1, ""), edge(1, 1, "Again")]);
    assert_eq!(columns.slots[..3].iter().map(|slot| slot.column).collect::<Vec<_>>(), [0, 2, 4]);
    let reversed: Vec<bool> = columns.routes.iter().map(|route| route.is_reversed).collect();
    assert_eq!(reversed, [true, false, false, false]);
}

#[test]
fn a_row_of_diamonds_is_laid_out() {
    let diamond =
        |n| [(n, n + 1), (n, n + 2), (n + 1, n + 3), (n + 2, n + 3)].map(|(a, b)| edge(a, b, "Success"));
    let edges: Vec<_> = (0..70).flat_map(|index| diamond(3 * index)).collect();
    assert!(checked_layout(211, &edges).is_routed);
}

#[test]
fn the_largest_chain_is_drawn_in_part_and_says_so() {
    let edges: Vec<_> =
        (0..10_000).map(|n| edge(n % 1_000, (n + 1 + n / 1_000 * 97) % 1_000, "Success")).collect();
    assert!(!checked_layout(1_000, &edges).is_routed);
    let markup = render("chain", &nodes(1_000), &edges).into_string();
    assert_eq!(markup.matches("graph-node").count(), 1_000);
    assert!(markup.contains("Showing 2,000 of 10,000 connections"));
}

#[test]
fn names_stay_text_and_captions_do_not_move_nodes() {
    let mut nodes = nodes(2);
    nodes[0].name = "<img src=x>".to_owned();
    let edges = [edge(0, 1, "\"><img src=x>")];
    let before = render("<img>", &nodes, &edges).into_string();
    assert!(!before.contains("<img") && !before.contains("style"));
    nodes[1].caption = "9".repeat(80);
    assert_eq!(render("<img>", &nodes, &edges).into_string().replace(&nodes[1].caption, ""), before);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, rng_seed: RngSeed::Fixed(22), ..ProptestConfig::default() })]

    #[test]
    fn no_graph_has_overlapping_slots(
        count in 0..30_usize,
        ends in prop::collection::vec((0..30_usize, 0..30_usize, 0..8_usize), 0..50),
    ) {
        let node = |index: usize| index % (count + 1);
        let edges: Vec<_> = ends.iter().map(|&(a, b, label)| edge(node(a), node(b), &"Ab".repeat(label))).collect();
        checked_layout(count, &edges);
        prop_assert_eq!(render("", &nodes(count), &edges).into_string().matches("graph-node").count(), count);
    }
}
