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
    /// For COUNT, the times that can be counted without a gap.
    pub intact: TimeRange,
    /// See [`Scope::lost_until`].
    pub lost_until: Option<i64>,
}

impl Part {
    const fn new(table: Option<(Arc<str>, Arc<TableName>)>, dirty: RangeSet) -> Self {
        Self { table, dirty, intact: TimeRange::ALL, lost_until: None }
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
        keys.clip(self.intact);
        Scope {
            changes: self.dirty.clone(),
            lost_until: self.lost_until,
            ..Scope::new(keys, self.dirty.hull(), open_from)
        }
    }
}
