//! Copies a table that a block drops before its COMMIT, and restores it.

use model::{Code, Error, ErrorReason, Result, TableUid, Zone};
use query::ast::ObjectName;
use query::source::{Relation, TimeRange};
use vnode::ClaimMode;

use super::claim::Claim;
use super::{COMMIT_FIRST, DropStep, Kind, Object};
use crate::engine::Engine;
use crate::resolve::Found;
use crate::saved_rows::RowSelection;
use crate::session::Session;

/// What it takes to create a copied table again.
pub(super) struct Original {
    uid: TableUid,
    is_child: bool,
    create_table: String,
    relation: Relation,
}

impl Engine {
    /// Copies the table and drops it. If another client changes it meanwhile, this fails and the table stays. Returns the
    /// note of the DROP.
    pub(super) async fn save_and_drop(
        &self,
        session: &Session,
        drop_step: &mut DropStep,
    ) -> Result<Option<String>> {
        let claim = self.claim_table(session, &drop_step.object, ClaimMode::Watch).await?;
        let dropped = self.save_and_drop_claimed(session, &claim, drop_step).await;
        self.release_table(&claim, &drop_step.object).await;
        dropped
    }

    /// Each step is recorded before it is taken, because the future may be dropped.
    async fn save_and_drop_claimed(
        &self,
        session: &Session,
        claim: &Claim,
        drop_step: &mut DropStep,
    ) -> Result<Option<String>> {
        if let Some(original) = &drop_step.original {
            let found = self.find(&drop_step.object.database, &drop_step.object.name).await?;
            if !matches!(found, Some(Found::Table(found)) if found.table.uid == original.uid) {
                // An earlier attempt has dropped it.
                return Ok(None);
            }
        }
        drop_step.original = None;
        if let Some(copy) = &drop_step.copy {
            self.drop_object(session, &Object::new(Kind::Table, &drop_step.object.database, copy)).await?;
        }
        let copy = self.copy_name(&drop_step.object.name, "saved");
        drop_step.copy = Some(copy.clone());
        drop_step.original = self.copy_table(session, &drop_step.object, &copy).await?;
        if drop_step.original.is_none() {
            return Ok(None);
        }
        match self.drop_with(&claim.session, &drop_step.object, drop_step.cascades).await {
            // Only after this error is it certain that the table was not dropped.
            Err(error) if error.reason() == Some(ErrorReason::ClaimLost) => {
                drop_step.original = None;
                Err(changed_while_saved(&drop_step.object))
            }
            dropped => dropped,
        }
    }

    /// Copies the rows into the new normal table `copy`. `None` if there is no such table.
    async fn copy_table(&self, session: &Session, object: &Object, copy: &str) -> Result<Option<Original>> {
        let Some(Found::Table(found)) = self.find(&object.database, &object.name).await? else {
            return Ok(None);
        };
        let (uid, is_child) = (found.table.uid, found.table.stable().is_some());
        let create_table = self.create_table_text(&found, true)?;
        let (relation, _) = self.relation_of(Found::Table(found))?;
        let all = RowSelection { relation, range: TimeRange::ALL, children: None };
        let copied = self.copy_rows(session, &all, copy).await?;
        if self.count_rows_of(session, object).await? != copied {
            return Err(changed_while_saved(object));
        }
        Ok(Some(Original { uid, is_child, create_table, relation: all.relation }))
    }

    async fn count_rows_of(&self, session: &Session, table: &Object) -> Result<u64> {
        let name = ObjectName::new(Some(table.database.as_str()), &table.name);
        self.count_rows(session, &self.context(None, Zone::UTC), &name).await
    }

    /// Does nothing without a complete copy. Fails if another client has taken the name, unless its table is empty and
    /// has the same definition. Meanwhile the changes of other clients are refused.
    pub(super) async fn restore_table(
        &self,
        session: &Session,
        drop_step: &DropStep,
        warnings: &mut Vec<String>,
    ) -> Result<()> {
        let (object, Some(copy), Some(original)) = (&drop_step.object, &drop_step.copy, &drop_step.original)
        else {
            return Ok(());
        };
        let claim = self.claim_table(session, object, ClaimMode::Hold).await?;
        let restored = async {
            if !self.prepare_restore(session, &claim, drop_step, original, warnings).await? {
                return Ok(());
            }
            self.write_back(&claim.session, &original.relation, copy).await?;
            warnings.push(format!("table {} was restored from a copy, as a new table", object.name));
            if original.is_child {
                warnings.push(format!(
                    "if a DELETE ran on the super table while {} was dropped, repeat it: it did not delete this table's rows",
                    object.name
                ));
            }
            Ok::<(), Error>(())
        }
        .await;
        self.release_table(&claim, object).await;
        restored
    }

    /// Leaves an empty table with the original's definition. False if the original was never dropped.
    async fn prepare_restore(
        &self,
        session: &Session,
        claim: &Claim,
        drop_step: &DropStep,
        original: &Original,
        warnings: &mut Vec<String>,
    ) -> Result<bool> {
        let object = &drop_step.object;
        let is_missing = match self.find(&object.database, &object.name).await? {
            None => true,
            Some(Found::Table(found)) if found.table.uid == original.uid => return Ok(false),
            Some(Found::Stable { .. }) => {
                return Err(Error::text(Code::TableExists, "a super table has that name"));
            }
            Some(Found::Table(found)) => {
                let has_rows = self.count_rows_of(session, object).await? > 0;
                let must_drop = has_rows || self.create_table_text(&found, true)? != original.create_table;
                if must_drop && !drop_step.is_replaced {
                    return Err(Error::text(Code::TableExists, "another table has that name"));
                }
                if has_rows {
                    warnings.push(self.save_replacement_rows(session, object).await?);
                }
                if must_drop {
                    self.drop_object(&claim.session, object).await?;
                }
                must_drop
            }
        };
        if is_missing {
            self.run_in_database_of(&claim.session, object, &original.create_table).await?;
        }
        Ok(true)
    }

    /// Copies the rows of a replacement table that is rolled back, since other clients may have written some. Returns a
    /// warning.
    async fn save_replacement_rows(&self, session: &Session, object: &Object) -> Result<String> {
        let copy = self.copy_name(&object.name, "undone");
        if let Err(error) = self.copy_table(session, object, &copy).await {
            self.drop_object(session, &Object::new(Kind::Table, &object.database, &copy)).await?;
            return Err(error);
        }
        Ok(format!("the rows that were written to the new {} are in {copy}", object.name))
    }

    /// Drops the copy. Returns a warning if that fails.
    pub(super) async fn discard_copy(&self, session: &Session, database: &str, copy: &str) -> Option<String> {
        let error = self.drop_object(session, &Object::new(Kind::Table, database, copy)).await.err()?;
        Some(format!("the copy {copy} was not dropped: {error}"))
    }

    pub(super) async fn discard_dropped(&self, session: &Session, drop_step: &DropStep) -> Option<String> {
        self.discard_copy(session, &drop_step.object.database, drop_step.copy.as_ref()?).await
    }
}

fn changed_while_saved(table: &Object) -> Error {
    Error::not_supported(format!("saving {} for a rollback while its rows change", table.name))
        .hint(COMMIT_FIRST)
}
