//! Tells whoever raises REPLICA that the rows in the cold store get no further copy.

use std::sync::Arc;

use model::{DatabaseChange, DatabaseInfo, quote_name};
use query::ast::Statement;

use crate::engine::Engine;

impl Engine {
    /// The database whose REPLICA `statement` raises. Call it before the statement runs.
    pub(super) fn gaining_replicas(&self, statement: &Statement) -> Option<Arc<DatabaseInfo>> {
        let Statement::AlterDatabase { name, changes } = statement else { return None };
        let info = Arc::clone(&self.cache.catalog().database(name).ok()?.info);
        let raises = |change: &DatabaseChange| matches!(change, DatabaseChange::Replica(count) if *count > info.options.replica);
        changes.iter().any(raises).then_some(info)
    }

    /// `None` if no vgroup of the database reports a remote file.
    pub(super) async fn shared_objects_note(&self, info: &DatabaseInfo) -> Option<String> {
        let statuses = self.statuses(&info.vgroups).await;
        let files: usize = statuses.iter().flatten().map(|status| status.counts.remote_files).sum();
        (files > 0).then(|| {
            format!(
                "the new replicas share the objects in the cold store, so a lost object is lost on all of them: \
                 remote_files={files}; keep backups of {}",
                quote_name(&info.name)
            )
        })
    }
}
