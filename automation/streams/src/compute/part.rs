//! The changes of a piece, by partition.

use std::sync::Arc;

use model::Result;
use proto::write::TableName;
use query::stream::Partitioning;

use super::children::Children;
use super::context::Context;
use super::extent::first_keys;
use super::piece::Piece;
use super::ranges::{RangeSet, range};
use super::scope::Scope;

/// The changes of one source table, or of all partitions if those are not tables.
#[derive(Debug)]
pub(super) struct Part {
    /// The source table and its target child.
    pub table: Option<(Arc<str>, Arc<TableName>)>,
    pub dirty: RangeSet,
    /// The first result after those whose source rows have expired. It is a true window start.
    pub first_intact_key: Option<i64>,
}

impl Part {
    /// Leaves out tables that have been dropped.
    pub fn list(piece: &Piece, children: &Children) -> Vec<Self> {
        let Some(tables) = &piece.tables else {
            return vec![Self { table: None, dirty: RangeSet::of(piece.range), first_intact_key: None }];
        };
        let parts = tables.chunk_by(|left, right| left.0 == right.0).filter_map(|ranges| {
            let (name, _) = ranges.first()?;
            let table = Some((Arc::clone(name), Arc::clone(children.get(name)?)));
            let mut dirty = RangeSet::default();
            ranges.iter().for_each(|(_, range)| dirty.add(*range, 0));
            Some(Self { table, dirty, first_intact_key: None })
        });
        parts.collect()
    }

    pub fn table_name(&self) -> Option<&str> {
        self.table.as_ref().map(|(table, _)| &**table)
    }

    pub fn child_name(&self) -> Option<&str> {
        self.table.as_ref().map(|(_, child)| child.name.as_str())
    }

    /// The scope of a run that replaces `keys`.
    pub fn scope(&self, mut keys: RangeSet, open_from: i64) -> Scope {
        keys.clip(range(self.first_intact_key.unwrap_or(i64::MIN), i64::MAX));
        Scope { keys, dirty_from: self.dirty.hull().first, open_from, first_window: None }
    }
}

/// Where the source's KEEP has cut a window, its remaining rows would form a new one and move all COUNT windows. A
/// recomputation therefore begins at the first result that is intact.
pub(super) async fn skip_expired(cx: &Context<'_>, children: &Children, parts: &mut Vec<Part>) -> Result<()> {
    let kept_from = cx.source_kept_from;
    let reaches_expired = |part: &Part| part.dirty.hull().first < kept_from;
    if cx.plan().partitioning() == Partitioning::Other || !parts.iter().any(reaches_expired) {
        return Ok(());
    }
    let names = children.restrict(parts.iter().filter_map(Part::child_name));
    let expired = first_keys(cx, names.as_deref(), range(i64::MIN, kept_from.saturating_sub(1))).await?;
    if expired.is_empty() {
        return Ok(());
    }
    let mut intact = first_keys(cx, names.as_deref(), range(kept_from, i64::MAX)).await?;
    intact.retain(|child, _| expired.contains_key(child) && cx.plan().owns_child(child));
    for part in parts.iter_mut().filter(|part| reaches_expired(part)) {
        part.first_intact_key =
            part.child_name().map_or_else(|| intact.values().min(), |name| intact.get(name)).copied();
        part.dirty.clip(range(part.first_intact_key.unwrap_or(i64::MIN), i64::MAX));
    }
    parts.retain(|part| !part.dirty.ranges().is_empty());
    Ok(())
}
