//! Restores the rows that a DELETE in a block has saved.

use model::{Code, Error, Result};
use query::plan::DeletePlan;

use super::super::row_copies::name_and_schema;
use super::{Kind, Object};
use crate::engine::Engine;
use crate::execution::outcome::Outcome;
use crate::saved_rows::{RowSelection, SavedRows};
use crate::session::Session;

impl Engine {
    /// Writes the rows back and drops their copy. Returns warnings.
    pub(super) async fn undo_delete(&self, session: &Session, saved: &SavedRows) -> Vec<String> {
        let mut warnings = Vec::new();
        if saved.is_complete
            && let Err(error) = self.restore_rows(session, saved, &mut warnings).await
        {
            let (database, copy) = (&saved.selection.relation.database.name, &saved.copy);
            // Also logged, because the client may have disconnected.
            tracing::warn!(%database, copy, %error, "deleted rows were not restored");
            warnings.push(format!("the deleted rows were not restored, and are in {copy}: {error}"));
            return warnings;
        }
        warnings.extend(self.discard_saved_rows(session, saved).await);
        warnings
    }

    /// Drops the copy. Returns a warning if that fails.
    pub(super) async fn discard_saved_rows(&self, session: &Session, saved: &SavedRows) -> Option<String> {
        self.discard_copy(session, &saved.selection.relation.database.name, &saved.copy).await
    }

    /// Rows that were written since stay, unless a restored row replaces them. With a hidden key none would, so the restored
    /// time range is emptied. They may be another client's, so they are copied first.
    async fn restore_rows(
        &self,
        session: &Session,
        saved: &SavedRows,
        warnings: &mut Vec<String>,
    ) -> Result<()> {
        let relation = &saved.selection.relation;
        let (database, (name, _)) = (&relation.database.name, name_and_schema(relation)?);
        // The table may have got a hidden key since.
        let found = self.find(database, name).await?.ok_or_else(|| Error::with(Code::TableNotExist, name))?;
        let written = RowSelection { relation: self.relation_of(found)?.0, ..saved.selection.clone() };
        let undone = self.copy_name(name, "undone");
        match self.copy_rows(session, &written, &undone).await {
            Ok(copied @ 1..) if name_and_schema(&written.relation)?.1.hidden_key().is_some() => {
                let plan = DeletePlan { range: written.range, children: None, if_selected: None };
                if let Outcome::Affected(deleted) | Outcome::Warned { affected: deleted, .. } =
                    self.apply_delete(session, written.relation, plan).await?
                    && deleted > copied
                {
                    let rows = deleted - copied;
                    // The client that wrote them gets no warning.
                    tracing::warn!(%database, table = name, rows, "a rollback deleted rows that had just arrived");
                    warnings
                        .push(format!("rows that arrived during this rollback were deleted: rows={rows}"));
                }
                warnings.push(format!(
                    "the rows that were written to {name} since the DELETE were moved to {undone}"
                ));
            }
            Ok(1..) => warnings
                .push(format!("the rows that were written to {name} since the DELETE are also in {undone}")),
            none => {
                self.drop_object(session, &Object::new(Kind::Table, database, &undone)).await?;
                none?;
            }
        }
        self.write_back(session, relation, &saved.copy).await?;
        warnings.push(format!("the deleted rows of {name} were restored from a copy"));
        Ok(())
    }
}
