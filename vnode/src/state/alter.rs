//! Applies changes of schemas.

use std::sync::Arc;

use model::{TableSchema, TableUid};

use super::VnodeState;
use crate::record::{ColumnChange, SchemaChange};

impl VnodeState {
    /// Takes in the whole schema of a super table or normal table.
    pub(super) fn put_schema(&mut self, owner: TableUid, schema: &Arc<TableSchema>) {
        self.dirty.schema(owner, schema.version);
        if let Some(superseded) = self.stables.schemas.put(owner, Arc::clone(schema)) {
            self.dirty.schema(owner, superseded);
        }
    }

    pub(super) fn change_column(&mut self, record: &ColumnChange) {
        let ColumnChange { owner, version, ref step, .. } = *record;
        let Some(before) =
            self.current_schema(owner).filter(|it| it.version.0.checked_add(1) == Some(version.0))
        else {
            return;
        };
        // After these changes, the store can keep the old schema until rows of the new one arrive.
        let may_wait = match (&step.change, &step.modified) {
            (SchemaChange::AddColumn { .. }, _) => true,
            (SchemaChange::ModifyColumn { .. }, Some(after)) => {
                before.column_by_id(after.id).is_some_and(|(_, old)| old.data_type.widens_to(after.data_type))
            }
            _ => step.is_of_tag(),
        };
        let superseded = before.version;
        if self.pending_schema != Some(owner) {
            self.flush_pending_schema();
        }
        self.preserve_schema(owner);
        self.dirty.schema(owner, superseded);
        self.dirty.schema(owner, version);
        if let Some(schema) = self.tables.normal_schema_mut(owner) {
            self.stables.schemas.advance(owner, schema, step);
            self.dirty.table(owner);
        } else {
            self.stables.advance(owner, step);
            self.dirty.stable(owner);
        }
        self.pending_schema = Some(owner);
        if !(record.has_more && may_wait) {
            self.flush_pending_schema();
        }
    }

    /// Passes the pending schema to the store. That rewrites the last cache, so consecutive changes do it only once.
    pub(super) fn flush_pending_schema(&mut self) {
        if let Some(owner) = self.pending_schema.take()
            && let Some(schema) = self.current_schema(owner).cloned()
        {
            self.store.set_schema(owner, &schema);
        }
    }
}
