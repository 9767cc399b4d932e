//! Series whose table has other tags than its name stands for, as after SET TAG, RENAME TAG or DROP TAG.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::{ColumnDef, StableInfo, TableInfo, TableKind, TableUid, Value};

use super::point::PointError;
use super::series::is_series_name;
use crate::identity::tag_text;
use crate::rejected::RejectedValue;

/// Whether `tag` may have been dropped and added again. Ids count from 1 and are not reused, so a drop leaves a gap.
fn follows_drop(stable: &StableInfo, tag: &ColumnDef) -> bool {
    let all = stable.schema.columns.iter().chain(&stable.schema.tags);
    all.filter(|other| other.id.0 <= tag.id.0).count() < usize::from(tag.id.0)
}

/// Tags that points have, and that are NULL in their table.
#[derive(Debug)]
pub struct MissingTags {
    /// The table.
    pub table: String,
    /// Its uid.
    pub uid: TableUid,
    /// By stored name.
    pub values: BTreeMap<String, Value>,
    /// For the rejected log, each with the position of its tag.
    notes: Vec<(usize, PointError)>,
}

impl MissingTags {
    pub(super) fn none(table: &TableInfo) -> Self {
        Self { table: table.name.clone(), uid: table.uid, values: BTreeMap::new(), notes: Vec::new() }
    }

    /// What `table` lacks of the `tags` of the series at `offset`.
    ///
    /// The table's vnode keeps what SET TAG has made NULL. Two kinds of tags are not even offered to it, and only go to `unset`:
    /// - A tag that named the table, and was not dropped since. SQL has set it to NULL, or has renamed it.
    /// - A value that the table has in a tag that the series lacks. It was renamed, and with both names, the table would no
    ///   longer have the tags of the points that use the new one.
    pub(super) fn of(
        stable: &StableInfo,
        table: &TableInfo,
        tags: &[(usize, Value)],
        offset: usize,
        unset: &mut Vec<PointError>,
    ) -> Option<Self> {
        let TableKind::Child { tags: stored, .. } = &table.kind else { return None };
        let is_given = |position: usize| tags.iter().any(|(given, _)| *given == position);
        let mut missing = None;
        for (position, value) in tags {
            if let Some(tag) = stable.schema.tags.get(*position)
                && !value.is_null()
                && stored.get(*position).is_none_or(Value::is_null)
            {
                let text = tag_text(value);
                let note = RejectedValue::unset_tag(&table.name, &tag.name, &text);
                let note = PointError::of_value(note, offset).in_table(&stable.name);
                let is_cleared = is_series_name(stable, &table.name) && !follows_drop(stable, tag);
                if is_cleared
                    || stored
                        .iter()
                        .enumerate()
                        .any(|(other, held)| !is_given(other) && tag_text(held) == text)
                {
                    unset.push(note);
                } else {
                    let missing = missing.get_or_insert_with(|| Self::none(table));
                    missing.values.insert(tag.name.clone(), value.clone());
                    missing.notes.push((*position, note));
                }
            }
        }
        missing
    }

    /// The notes of the tags that are still NULL in `table`, which was looked up after the attempt to set them.
    #[must_use]
    pub fn still_unset(&self, table: &TableInfo) -> Vec<PointError> {
        let TableKind::Child { tags, .. } = &table.kind else { return Vec::new() };
        let unset = self.notes.iter().filter(|(position, _)| tags.get(*position).is_none_or(Value::is_null));
        unset.map(|(_, note)| note.clone()).collect()
    }

    /// Adds those of a later series of the same table. The first value of a tag stays.
    pub(super) fn add(&mut self, later: Self) {
        for (name, value) in later.values {
            self.values.entry(name).or_insert(value);
        }
        self.notes.extend(later.notes);
    }
}

/// A table that the client has named, and that was missing at the lookup. A concurrent request may create it first, with
/// other tags, so it is looked up again after the write.
#[derive(Debug)]
pub struct NewTable {
    /// Its name.
    pub name: String,
    pub(super) stable: Arc<StableInfo>,
    /// Of the first series, with their positions in the schema.
    pub(super) tags: Vec<(usize, Value)>,
    /// The position of that series in the request.
    pub(super) offset: usize,
}

impl NewTable {
    /// The tags to set in `found`, which was looked up after the write. Those that must stay NULL go to `unset`.
    pub fn missing_tags(&self, found: &TableInfo, unset: &mut Vec<PointError>) -> Option<MissingTags> {
        match &found.kind {
            TableKind::Child { stable, .. } if *stable == self.stable.uid => {
                MissingTags::of(&self.stable, found, &self.tags, self.offset, unset)
            }
            _ => None,
        }
    }
}
