//! Finds the variable window of each partition that has expired rows, and can still get more.

use std::collections::HashMap;

use model::Result;
use query::stream::{Segment, StreamPlan, WindowKind};

use super::context::Context;
use super::extent::{Probe, each_segment};
use super::ranges::{before, range};

#[derive(Clone, Copy, Debug)]
pub(super) struct Unfinished {
    /// No earlier window can get a row. It is `i64::MIN` if there is none.
    pub boundary: i64,
    /// The edge if there is no such window.
    pub first_row: i64,
}

/// For the rows before `edge`, by the names of [`each_segment`]. A partition without a window may be left out.
pub(super) async fn find(
    cx: &Context<'_>,
    tables: &[String],
    edge: i64,
) -> Result<HashMap<String, Unfinished>> {
    let plan = cx.plan();
    let mut tails: HashMap<String, Vec<Segment>> = HashMap::new();
    each_segment(cx, Probe::Segments, tables, before(edge), &mut |name, segment| match tails.get_mut(name) {
        Some(tail) => push(plan.window(), tail, segment),
        None => drop(tails.insert(name.to_owned(), vec![segment])),
    })
    .await?;
    let mut found: HashMap<_, _> =
        tails.into_iter().map(|(name, tail)| (name, after(plan, &tail, edge))).collect();
    if plan.window() == WindowKind::Event {
        // Rows between an end and the next start belong to no window.
        let ends = std::mem::take(&mut found);
        each_segment(cx, Probe::EventStarts, tables, before(edge), &mut |name, Segment { time, .. }| {
            if ends.get(name).is_none_or(|end| end.boundary <= time.first) && !found.contains_key(name) {
                found.insert(name.to_owned(), Unfinished { boundary: time.first, first_row: time.first });
            }
        })
        .await?;
        for name in ends.into_keys() {
            found.entry(name).or_insert(Unfinished { boundary: edge, first_row: edge });
        }
    }
    Ok(found)
}

/// Keeps the last two segments, or those up to the first count that is not full.
fn push(kind: WindowKind, tail: &mut Vec<Segment>, segment: Segment) {
    if !matches!(kind, WindowKind::Count { size, .. } if tail.last().is_some_and(|last| last.rows < size)) {
        tail.drain(..tail.len().saturating_sub(1));
        tail.push(segment);
    }
}

fn after(plan: &StreamPlan, tail: &[Segment], edge: i64) -> Unfinished {
    let boundary = match (plan.window(), tail.last()) {
        (WindowKind::Count { size, slide }, Some(last)) if last.rows < size || slide < size => {
            last.time.first
        }
        (WindowKind::Count { .. }, _) => edge,
        _ => plan.reach(range(edge, edge), before(edge), tail).first.unwrap_or(i64::MIN),
    };
    Unfinished { boundary, first_row: tail.last().map_or(edge, |last| last.time.first.max(boundary)) }
}
