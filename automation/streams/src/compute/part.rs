//! The changes of a piece, by partition.

use std::sync::Arc;

use proto::write::TableName;
use query::source::TimeRange;

use super::children::Children;
use super::piece::Piece;
use super::ranges::RangeSet;
use super::scope::Scope;

/// The changes of one source table, or of all partitions if those are not tables.
#[derive(Clone, Debug)]
pub(super) struct Part {
    /// The source table and its target child.
    pub table: Option<(Arc<str>, Arc<TableName>)>,
    pub dirty: RangeSet,
    /// The keys that are not final.
    pub live: TimeRange,
}

impl Part {
    const fn new(table: Option<(Arc<str>, Arc<TableName>)>, dirty: RangeSet) -> Self {
        Self { table, dirty, live: TimeRange::ALL }
    }

    /// Leaves out tables that have been dropped.
    pub fn list(piece: &Piece, children: &Children) -> Vec<Self> {
        let Some(tables) = &piece.tables else {
            return vec![Self::new(None, RangeSet::of(piece.range))];
        };
        let parts = tables.chunk_by(|left, right| left.0 == right.0).filter_map(|ranges| {
            let (name, _) = ranges.first()?;
            let table = Some((Arc::clone(name), Arc::clone(children.get(name)?)));
            let mut dirty = RangeSet::default();
            ranges.iter().for_each(|(_, range)| dirty.add(*range, 0));
            Some(Self::new(table, dirty))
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
        keys.clip(self.live);
        Scope { keys, live: self.live, dirty: self.dirty.hull(), open_from }
    }

    /// The part for the keys `live`. `None` if it has no change in them.
    pub fn within(mut self, live: TimeRange) -> Option<Self> {
        self.dirty.clip(live);
        (!self.dirty.ranges().is_empty()).then_some(Self { live, ..self })
    }
}
