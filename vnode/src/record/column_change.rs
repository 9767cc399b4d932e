//! A change of one column or tag. It holds no whole schema, so the WAL grows linearly with a table's columns.

use model::{ColumnDef, ColumnEdit, SchemaVersion, TableSchema, TableUid};
use serde::{Deserialize, Serialize};

use super::SchemaChange;

/// The step from one version of a schema to the next.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ColumnChange {
    /// The super table or normal table.
    pub owner: TableUid,
    /// Its name.
    pub name: String,
    /// Whether it is a super table.
    pub is_stable: bool,
    /// The schema's version afterwards. If the vnode is not at the one before, the record is only an event.
    pub version: SchemaVersion,
    /// What changed.
    pub step: SchemaStep,
    /// Whether the next record is expected to change the same table.
    pub has_more: bool,
}

/// What a change does to a schema.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SchemaStep {
    /// The change, as its event shows it.
    pub change: SchemaChange,
    /// The column or tag afterwards, unless it was added or dropped.
    pub modified: Option<ColumnDef>,
}

impl SchemaStep {
    /// The step of a `change` that has led to the schema `after`.
    pub(crate) fn leading_to(after: &TableSchema, change: SchemaChange) -> Self {
        let modified = match &change {
            SchemaChange::ModifyColumn { name, .. }
            | SchemaChange::Storage { name, .. }
            | SchemaChange::RenameColumn { new_name: name, .. } => after.column(name),
            SchemaChange::ModifyTag { name, .. } | SchemaChange::RenameTag { new_name: name, .. } => {
                after.tag(name)
            }
            _ => None,
        };
        Self { modified: modified.map(|(_, column)| column.clone()), change }
    }

    /// Whether it concerns a tag.
    pub(crate) const fn is_of_tag(&self) -> bool {
        use SchemaChange::{AddTag, DropTag, ModifyTag, RenameTag};
        matches!(self.change, AddTag { .. } | DropTag { .. } | ModifyTag { .. } | RenameTag { .. })
    }

    /// Takes the step, and returns the column or tag that it has modified or dropped.
    pub(crate) fn apply(&self, schema: &mut TableSchema) -> Option<ColumnDef> {
        let is_tag = self.is_of_tag();
        schema.version = SchemaVersion(schema.version.0.saturating_add(1));
        match &self.change {
            SchemaChange::AddColumn { column, .. } | SchemaChange::AddTag { tag: column } => {
                schema.append(column.clone(), is_tag);
                None
            }
            SchemaChange::DropColumn { name } | SchemaChange::DropTag { name } => {
                let all = if is_tag { &mut schema.tags } else { &mut schema.columns };
                let at = all.iter().position(|column| column.name == *name)?;
                Some(all.remove(at))
            }
            _ => schema.replace(self.modified.clone()?, is_tag),
        }
    }
}

impl From<ColumnEdit> for SchemaStep {
    fn from(ColumnEdit { column, is_tag, is_new }: ColumnEdit) -> Self {
        if is_new {
            let change = if is_tag {
                SchemaChange::AddTag { tag: column }
            } else {
                SchemaChange::AddColumn { column, storage_given: false }
            };
            return Self { change, modified: None };
        }
        let (name, data_type) = (column.name.clone(), column.data_type);
        let change = if is_tag {
            SchemaChange::ModifyTag { name, data_type }
        } else {
            SchemaChange::ModifyColumn { name, data_type }
        };
        Self { change, modified: Some(column) }
    }
}
