//! Gives each slot its position.
//!
//! layout-rs reduces crossings and aligns each node with its predecessors. Both take cubic time, so each has a size
//! limit. It is given a ranked graph of plain boxes, because its handling of labels can break its own assertions.

use layout::adt::dag::NodeHandle;
use layout::core::base::Orientation;
use layout::core::geometry::{Point, Position};
use layout::core::style::StyleAttr;
use layout::std_shapes::shapes::{Element, ShapeKind};
use layout::topo::layout::VisualGraph;
use layout::topo::optimizer::EdgeCrossOptimizer;
use layout::topo::placer::Placer;
use model::cold::ColdSort as _;

use super::columns::{Columns, Slot};

/// Crossings are reduced up to this product of the number of slots and the length of the longest column.
const REORDER_COST_MAX: usize = 2_500;
const MARGIN: f64 = 16.0;
const ROW_GAP: f64 = 16.0;
const COLUMN_GAP_MIN: f64 = 22.0;
const COLUMN_GAP_MAX: f64 = 90.0;

/// Sets the position and the final width of each slot, and returns the width and height of the whole.
pub(super) fn place(columns: &mut Columns) -> (f64, f64) {
    if columns.is_routed && !columns.routes.is_empty() {
        align(columns);
    } else {
        stack(columns);
    }
    let top =
        columns.slots.iter().map(|slot| slot.middle - slot.height / 2.0).reduce(f64::min).unwrap_or(0.0);
    columns.slots.iter_mut().for_each(|slot| slot.middle = (slot.middle - top + MARGIN).round());
    spread(columns);
    let extent = |end: fn(&Slot) -> f64| columns.slots.iter().map(end).fold(0.0, f64::max) + MARGIN;
    (extent(Slot::right), extent(|slot| slot.middle + slot.height / 2.0))
}

/// Sets the vertical positions with layout-rs. Its rows are the columns here, so its `x` is the height.
fn align(columns: &mut Columns) {
    let mut graph = VisualGraph::new(Orientation::TopToBottom);
    graph.dag.set_validate(false);
    for slot in &columns.slots {
        let size = Point::new(slot.height + ROW_GAP, 1.0);
        let mut element =
            Element::create(ShapeKind::None, StyleAttr::simple(), Orientation::TopToBottom, size);
        element.pos = Position::new(Point::zero(), size, Point::zero(), Point::zero());
        graph.add_node(element);
    }
    let column = |index: usize| columns.slots.get(index).map(|slot| slot.column);
    for route in &columns.routes {
        // The second half of a loop points back, and is left out.
        for (&from, &to) in route.slots.iter().zip(route.slots.iter().skip(1)) {
            if column(from) < column(to) {
                graph.dag.add_edge(from.into(), to.into());
            }
        }
    }
    let handles = |column: &Vec<usize>| column.iter().copied().map(NodeHandle::from).collect();
    *graph.dag.ranks_mut() = columns.order.iter().map(handles).collect();
    if columns.slots.len() * columns.order.iter().map(Vec::len).max().unwrap_or(0) <= REORDER_COST_MAX {
        EdgeCrossOptimizer::new(&mut graph.dag).optimize();
        // Unconnected nodes go back to the bottom.
        let mut first = graph.dag.row(0).clone();
        first.cold_sort_by_key(|&node| graph.succ(node).is_empty().then_some(node));
        *graph.dag.row_mut(0) = first;
    }
    Placer::new(&mut graph).layout(false);
    for (index, slot) in columns.slots.iter_mut().enumerate() {
        slot.middle = graph.pos(index.into()).center().x;
    }
}

/// Sets the vertical positions in linear time: each column starts at the top.
fn stack(columns: &mut Columns) {
    for column in &columns.order {
        let mut top = 0.0;
        for &index in column {
            let Some(slot) = columns.slots.get_mut(index) else { continue };
            slot.middle = top + slot.height / 2.0;
            top += slot.height + ROW_GAP;
        }
    }
}

/// Sets the horizontal positions. A gap is wider where arrows climb further.
fn spread(columns: &mut Columns) {
    let mut gaps = vec![COLUMN_GAP_MIN; columns.order.len()];
    for route in &columns.routes {
        let slots = || route.slots.iter().filter_map(|&index| columns.slots.get(index));
        for (from, to) in slots().zip(slots().skip(1)) {
            let wanted = ((from.middle - to.middle).abs() / 4.0).round().min(COLUMN_GAP_MAX);
            gaps.get_mut(from.column.min(to.column)).into_iter().for_each(|gap| *gap = gap.max(wanted));
        }
    }
    let mut left = MARGIN;
    for (column, gap) in columns.order.iter().zip(gaps) {
        let widths = column.iter().filter_map(|&index| columns.slots.get(index)).map(|slot| slot.width);
        let width = widths.fold(0.0, f64::max);
        for &index in column {
            let Some(slot) = columns.slots.get_mut(index) else { continue };
            (slot.left, slot.width) = (left, width);
        }
        left += width + gap;
    }
}
