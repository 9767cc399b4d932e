//! Keeps the values of a column within its next type, from the check of the stored rows until the change.
//!
//! A *watch* covers the check itself: it notes the writes that the check's snapshot lacks. A *guard* covers the wait for the
//! other vgroups of a super table. It is in the WAL, so that the next leader also refuses such writes.

use std::sync::{Arc, OnceLock, Weak};

use arrow_array::ArrayRef;
use model::{Code, ColumnId, Error, Result, TableUid, TypeCheck};
use store::RowBlock;
use store::conversion::fit;

use super::VnodeState;

/// The changes of super tables that this vnode's rows are known to survive, and that it has yet to apply.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct TypeGuards {
    pub(crate) checks: Vec<TypeCheck>,
}

impl TypeGuards {
    /// Fails if a write has a value that a pending change would not keep.
    pub(crate) fn admit(&self, owner: TableUid, columns: &[(ColumnId, ArrayRef)]) -> Result<()> {
        let check = self.checks.iter().find(|check| check.owner == owner);
        match check.and_then(|check| first_misfit(check, columns)) {
            Some(id) => Err(Error::with(
                Code::TypeChanged,
                format_args!("a value does not fit the new type: column_id={id}"),
            )),
            None => Ok(()),
        }
    }
}

/// Notes the first applied value that does not fit, for as long as the watch is held.
#[derive(Debug)]
pub(crate) struct TypeWatch {
    pub(crate) check: TypeCheck,
    pub(crate) misfit: OnceLock<ColumnId>,
}

impl VnodeState {
    /// Starts to watch the writes that are applied from now on.
    pub(crate) fn watch_types(&mut self, check: TypeCheck) -> Arc<TypeWatch> {
        let watch = Arc::new(TypeWatch { check, misfit: OnceLock::new() });
        self.type_watches.retain(|watch| watch.strong_count() > 0);
        self.type_watches.push(Arc::downgrade(&watch));
        watch
    }

    pub(super) fn note_misfits(&mut self, block: &RowBlock) {
        self.type_watches.retain(|watch| {
            let Some(watch) = Weak::upgrade(watch) else { return false };
            if watch.check.owner == block.owner
                && let Some(column) = first_misfit(&watch.check, &block.columns)
            {
                watch.misfit.get_or_init(|| column);
            }
            true
        });
    }

    /// Whether the table exists, and some column has yet to get its new type.
    pub(crate) fn is_pending(&self, check: &TypeCheck) -> bool {
        let Some(schema) = self.current_schema(check.owner) else { return false };
        let mut columns = check.columns.iter();
        columns.any(|(id, to)| schema.column_by_id(*id).is_some_and(|(_, it)| it.data_type.can_become(*to)))
    }

    /// Ends the guards whose change has been applied.
    pub(super) fn prune_type_guards(&mut self) {
        let mut checks = std::mem::take(&mut self.type_guards.checks);
        checks.retain(|check| self.is_pending(check));
        self.type_guards.checks = checks;
    }
}

/// Values that cannot be converted do not fit either.
fn first_misfit(check: &TypeCheck, columns: &[(ColumnId, ArrayRef)]) -> Option<ColumnId> {
    let misfits = |(id, values): &&(ColumnId, ArrayRef)| {
        check.columns.get(id).is_some_and(|to| !fit(values, *to).unwrap_or(false))
    };
    columns.iter().find(misfits).map(|(id, _)| *id)
}
