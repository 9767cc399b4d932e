//! What a DELETE in a transaction block has saved for a rollback.

use std::sync::Arc;

use parking_lot::Mutex;
use query::source::{Relation, TimeRange};

/// Shared by the block and the session that runs its DELETE. Empty if nothing was copied.
pub(crate) type SavedRowsSlot = Arc<Mutex<Option<SavedRows>>>;

/// The rows of one DELETE.
#[derive(Clone)]
pub(crate) struct SavedRows {
    pub(crate) selection: RowSelection,
    /// The name of the table that has them.
    pub(crate) copy: String,
    /// Nothing is deleted before this is set.
    pub(crate) is_complete: bool,
}

/// Some rows of a table or super table.
#[derive(Clone)]
pub(crate) struct RowSelection {
    pub(crate) relation: Relation,
    pub(crate) range: TimeRange,
    /// The names of a super table's children. `None` for all.
    pub(crate) children: Option<Vec<String>>,
}
