//! Every schema that rows in the WAL or in files may have, in space that is linear in the changes.
//!
//! Only an owner's latest schema is whole. An older one holds the columns and tags that the next version has modified or
//! dropped. Its others are those of later versions whose ids are below its `next_column_id`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use model::{ColumnDef, ColumnId, SchemaVersion, TableSchema, TableUid};

use crate::record::SchemaStep;

const FIRST: SchemaVersion = SchemaVersion(0);
const LAST: SchemaVersion = SchemaVersion(u32::MAX);

type Key = (TableUid, SchemaVersion);

/// The schemas of super tables and normal tables.
#[derive(Debug, Default)]
pub struct Schemas {
    versions: BTreeMap<Key, Arc<TableSchema>>,
    /// The columns that older versions hold.
    older_columns: BTreeSet<(TableUid, ColumnId, SchemaVersion)>,
    /// The older versions that hold tags.
    older_tags: BTreeSet<Key>,
}

impl Schemas {
    /// The whole schema that `owner` had at `version`. An older one is rebuilt.
    #[must_use]
    pub fn get(&self, owner: TableUid, version: SchemaVersion) -> Option<Arc<TableSchema>> {
        let (stored, latest) = (self.stored(owner, version)?, self.latest(owner)?);
        if version == latest.version {
            return Some(Arc::clone(latest));
        }
        let later = self.versions.range(since(owner, version)).map(|(_, schema)| &schema.columns[..]);
        Some(Arc::new(TableSchema {
            columns: overlay(later, stored.next_column_id).into_iter().cloned().collect(),
            tags: self.tags(owner, version)?.into_iter().cloned().collect(),
            version,
            next_column_id: stored.next_column_id,
        }))
    }

    /// A data column as it was at `version`.
    #[must_use]
    pub fn column(&self, owner: TableUid, version: SchemaVersion, id: ColumnId) -> Option<&ColumnDef> {
        let stored = self.stored(owner, version)?;
        let holder = match self.older_columns.range((owner, id, version)..=(owner, id, LAST)).next() {
            Some((_, _, until)) => self.stored(owner, *until)?,
            None => self.latest(owner)?,
        };
        let has_it = holder.version == version || id < stored.next_column_id;
        holder.column_by_id(id).filter(|_| has_it).map(|(_, column)| column)
    }

    /// The tags as they were at `version`, in order.
    #[must_use]
    pub fn tags(&self, owner: TableUid, version: SchemaVersion) -> Option<Vec<&ColumnDef>> {
        let (stored, latest) = (self.stored(owner, version)?, self.latest(owner)?);
        if version == latest.version {
            return Some(latest.tags.iter().collect());
        }
        let older = self.older_tags.range(since(owner, version)).filter_map(|key| self.versions.get(key));
        Some(overlay(older.chain([latest]).map(|schema| &schema.tags[..]), stored.next_column_id))
    }

    /// What is held of a version, and what a checkpoint stores of it.
    pub(crate) fn stored(&self, owner: TableUid, version: SchemaVersion) -> Option<&Arc<TableSchema>> {
        self.versions.get(&(owner, version))
    }

    fn latest(&self, owner: TableUid) -> Option<&Arc<TableSchema>> {
        self.versions.range(since(owner, FIRST)).next_back().map(|(_, schema)| schema)
    }

    /// Owner and version of every schema.
    pub(crate) fn keys(&self) -> impl Iterator<Item = Key> {
        self.versions.keys().copied()
    }

    /// Takes in an owner's latest schema, or the next one of a checkpoint. Returns the version that it supersedes.
    pub(crate) fn put(&mut self, owner: TableUid, schema: Arc<TableSchema>) -> Option<SchemaVersion> {
        let older =
            self.latest(owner).filter(|latest| latest.version < schema.version).map(|latest| TableSchema {
                columns: differing(&latest.columns, &schema.columns),
                tags: differing(&latest.tags, &schema.tags),
                version: latest.version,
                next_column_id: latest.next_column_id,
            });
        self.versions.insert((owner, schema.version), schema);
        older.map(|older| self.put_older(owner, older))
    }

    /// Changes an owner's latest schema, `current`. That is copied only if a reader holds it.
    pub(super) fn advance(&mut self, owner: TableUid, current: &mut Arc<TableSchema>, step: &SchemaStep) {
        let (version, next_column_id) = (current.version, current.next_column_id);
        self.versions.remove(&(owner, version));
        let before = Vec::from_iter(step.apply(Arc::make_mut(current)));
        let (columns, tags) = if step.is_of_tag() { (Vec::new(), before) } else { (before, Vec::new()) };
        self.put_older(owner, TableSchema { version, columns, tags, next_column_id });
        self.versions.insert((owner, current.version), Arc::clone(current));
    }

    fn put_older(&mut self, owner: TableUid, older: TableSchema) -> SchemaVersion {
        let version = older.version;
        self.older_columns.extend(older.columns.iter().map(|column| (owner, column.id, version)));
        if !older.tags.is_empty() {
            self.older_tags.insert((owner, version));
        }
        self.versions.insert((owner, version), Arc::new(older));
        version
    }

    pub(super) fn forget(&mut self, owner: TableUid) {
        for key in Vec::from_iter(self.versions.range(since(owner, FIRST)).map(|(key, _)| *key)) {
            self.older_tags.remove(&key);
            for column in self.versions.remove(&key).iter().flat_map(|schema| &schema.columns) {
                self.older_columns.remove(&(owner, column.id, key.1));
            }
        }
    }
}

fn since(owner: TableUid, version: SchemaVersion) -> RangeInclusive<Key> {
    (owner, version)..=(owner, LAST)
}

/// The columns with ids below `next`, each as the first of the `versions` that holds it has it.
fn overlay<'a>(versions: impl Iterator<Item = &'a [ColumnDef]>, next: ColumnId) -> Vec<&'a ColumnDef> {
    let mut columns = Vec::from_iter(versions.flatten().filter(|column| column.id < next));
    // A stable sort, which keeps the first of each id in front.
    columns.sort_by_key(|column| column.id);
    columns.dedup_by_key(|column| column.id);
    columns
}

/// Those of `before` that `after` does not hold unchanged.
fn differing(before: &[ColumnDef], after: &[ColumnDef]) -> Vec<ColumnDef> {
    let found = |id| after.get(after.binary_search_by_key(&id, |column| column.id).ok()?);
    before.iter().filter(|column| found(column.id) != Some(*column)).cloned().collect()
}

#[cfg(test)]
mod tests {
    use model::DataType;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;
    use crate::record::SchemaChange;

    const OWNER: TableUid = TableUid(7);

    /// Adds, modifies or drops a column or tag.
    fn step(schema: &TableSchema, (kind, is_tag, pick): (u8, bool, usize)) -> SchemaStep {
        let all = if is_tag { &schema.tags } else { &schema.columns };
        let Some(column) = all.get(pick % (all.len() + 1)).filter(|_| kind > 0).cloned() else {
            let id = schema.next_column_id;
            let column = ColumnDef::column(id, format!("c{}", id.0), DataType::Varchar(1));
            return model::ColumnEdit { column, is_tag, is_new: true }.into();
        };
        if kind == 1 {
            let name = column.name;
            let change =
                if is_tag { SchemaChange::DropTag { name } } else { SchemaChange::DropColumn { name } };
            return SchemaStep { change, modified: None };
        }
        let column = ColumnDef { data_type: DataType::Varchar(kind.into()), ..column };
        model::ColumnEdit { column, is_tag, is_new: false }.into()
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Default::default() })]

        #[test]
        fn every_version_reads_as_it_was(picks in prop::collection::vec((0_u8..4, any::<bool>(), 0_usize..99), 0..40)) {
            let mut current = Arc::new(TableSchema::new(vec![("ts".into(), DataType::Timestamp)], vec![]));
            let (mut stepped, mut whole, mut loaded) = <(Schemas, Schemas, Schemas)>::default();
            let mut expected = vec![Arc::clone(&current)];
            stepped.put(OWNER, Arc::clone(&current));
            for pick in picks {
                let step = step(&current, pick);
                stepped.advance(OWNER, &mut current, &step);
                expected.push(Arc::clone(&current));
            }
            for schema in &expected {
                whole.put(OWNER, Arc::clone(schema));
                loaded.put(OWNER, Arc::clone(stepped.stored(OWNER, schema.version).unwrap()));
            }
            for mut schemas in [stepped, whole, loaded] {
                for schema in &expected {
                    prop_assert_eq!(&schemas.get(OWNER, schema.version).unwrap(), schema);
                    for id in (0..=current.next_column_id.0).map(ColumnId) {
                        let column = schema.column_by_id(id).map(|(_, column)| column);
                        prop_assert_eq!(schemas.column(OWNER, schema.version, id), column);
                    }
                }
                let held: usize = schemas.versions.values().map(|it| it.columns.len() + it.tags.len()).sum();
                prop_assert!(held <= expected.len());
                schemas.forget(OWNER);
                prop_assert_eq!(format!("{schemas:?}"), format!("{:?}", Schemas::default()));
            }
        }
    }
}
