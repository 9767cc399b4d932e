//! Reconstructs the ALTER statements between two versions of a schema, for a vnode whose WAL has lost their records.

use model::{ColumnDef, TableSchema};

use crate::record::SchemaChange;

/// The changes from `old` to `new`, as metadata events report them. Never empty.
pub(crate) fn changes(old: &TableSchema, new: &TableSchema) -> Vec<SchemaChange> {
    let mut changes = Vec::new();
    changes
        .extend(only_in(&old.columns, &new.columns).map(|old| SchemaChange::DropColumn { name: old.name }));
    changes.extend(only_in(&old.tags, &new.tags).map(|old| SchemaChange::DropTag { name: old.name }));
    for (old, new) in in_both(&old.columns, &new.columns) {
        if old.data_type != new.data_type {
            changes.push(SchemaChange::ModifyColumn { name: old.name.clone(), data_type: new.data_type });
        }
    }
    for (old, new) in in_both(&old.tags, &new.tags) {
        if old.data_type != new.data_type {
            changes.push(SchemaChange::ModifyTag { name: old.name.clone(), data_type: new.data_type });
        }
        if old.name != new.name {
            changes.push(SchemaChange::RenameTag { name: old.name.clone(), new_name: new.name.clone() });
        }
    }
    let added = only_in(&new.columns, &old.columns);
    changes.extend(added.map(|column| SchemaChange::AddColumn { column, storage_given: false }));
    changes.extend(only_in(&new.tags, &old.tags).map(|tag| SchemaChange::AddTag { tag }));
    if changes.is_empty() {
        changes.push(SchemaChange::Options);
    }
    changes
}

fn only_in(these: &[ColumnDef], others: &[ColumnDef]) -> impl Iterator<Item = ColumnDef> {
    these.iter().filter(|column| find(others, column).is_none()).cloned()
}

fn in_both<'a>(
    old: &'a [ColumnDef],
    new: &'a [ColumnDef],
) -> impl Iterator<Item = (&'a ColumnDef, &'a ColumnDef)> {
    old.iter().filter_map(|old| Some((old, find(new, old)?)))
}

/// Ids ascend, because DDL only appends.
fn find<'a>(all: &'a [ColumnDef], column: &ColumnDef) -> Option<&'a ColumnDef> {
    all.get(all.binary_search_by_key(&column.id, |other| other.id).ok()?)
}
