//! Copies a table that a block drops before its COMMIT, and restores it.

use model::{Code, Error, ErrorReason, Result, TableKind, TableUid, Zone, quote_name};
use query::ast::ObjectName;
use vnode::ClaimMode;

use super::super::describe::definitions;
use super::claim::Claim;
use super::{COMMIT_FIRST, DropStep, Kind, Object};
use crate::engine::Engine;
use crate::resolve::Found;
use crate::session::Session;

/// What it takes to create a copied table again.
pub(super) struct Original {
    uid: TableUid,
    is_child: bool,
    create_table: String,
    column_names: String,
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
        self.drop_copy(session, drop_step).await?;
        let copy = self.copy_name(&drop_step.object, "saved");
        drop_step.copy = Some(copy.clone());
        drop_step.original = self.copy_table(session, &drop_step.object, &copy).await?;
        if drop_step.original.is_none() {
            return Ok(None);
        }
        match self.drop_object(&claim.session, &drop_step.object).await {
            // Only after this error is it certain that the table was not dropped.
            Err(error) if error.reason() == Some(ErrorReason::ClaimLost) => {
                drop_step.original = None;
                Err(changed_while_saved(&drop_step.object))
            }
            dropped => dropped,
        }
    }

    fn copy_name(&self, object: &Object, purpose: &str) -> String {
        // This fits a table's name even if each character has four bytes.
        format!("{:.40}_{purpose}_{}", object.name, self.context(None, Zone::UTC).now_ns)
    }

    /// Copies the rows into the new normal table `copy`. `None` if there is no such table.
    async fn copy_table(&self, session: &Session, object: &Object, copy: &str) -> Result<Option<Original>> {
        let Some(Found::Table(found)) = self.find(&object.database, &object.name).await? else {
            return Ok(None);
        };
        let columns = match &found.table.kind {
            TableKind::Normal { schema } => schema.columns.clone(),
            TableKind::Child { stable, .. } => self.stable_of(&found, *stable)?.schema.columns.clone(),
        };
        let column_names = Vec::from_iter(columns.iter().map(|column| quote_name(&column.name))).join(", ");
        let create_table = self.create_table_text(&found, true)?;
        let (target, table) = (quote_name(copy), quote_name(&object.name));
        self.run_in_database_of(
            session,
            object,
            &format!("CREATE TABLE {target} ({})", definitions(&columns)),
        )
        .await?;
        self.run_in_database_of(
            session,
            object,
            &format!("INSERT INTO {target} SELECT {column_names} FROM {table}"),
        )
        .await?;
        let copied = self.count_rows_in_database_of(session, object, copy).await?;
        if self.count_rows_in_database_of(session, object, &object.name).await? != copied {
            return Err(changed_while_saved(object));
        }
        let is_child = found.table.stable().is_some();
        Ok(Some(Original { uid: found.table.uid, is_child, create_table, column_names }))
    }

    async fn count_rows_in_database_of(
        &self,
        session: &Session,
        object: &Object,
        table: &str,
    ) -> Result<u64> {
        let name = ObjectName::new(Some(object.database.as_str()), table);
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
            let (table, copy, columns) = (quote_name(&object.name), quote_name(copy), &original.column_names);
            let insert = format!("INSERT INTO {table} ({columns}) SELECT {columns} FROM {copy}");
            self.run_in_database_of(&claim.session, object, &insert).await?;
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
                let has_rows = self.count_rows_in_database_of(session, object, &object.name).await? > 0;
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
        let copy = self.copy_name(object, "undone");
        if let Err(error) = self.copy_table(session, object, &copy).await {
            self.drop_object(session, &Object::new(Kind::Table, &object.database, &copy)).await?;
            return Err(error);
        }
        Ok(format!("the rows that were written to the new {} are in {copy}", object.name))
    }

    /// Drops the copy. Returns a warning if that fails.
    pub(super) async fn discard_copy(&self, session: &Session, drop_step: &DropStep) -> Option<String> {
        let error = self.drop_copy(session, drop_step).await.err()?;
        Some(format!("the copy {} was not dropped: {error}", drop_step.copy.as_ref()?))
    }

    async fn drop_copy(&self, session: &Session, drop_step: &DropStep) -> Result<()> {
        let Some(copy) = &drop_step.copy else { return Ok(()) };
        self.drop_object(session, &Object::new(Kind::Table, &drop_step.object.database, copy)).await.map(drop)
    }
}

fn changed_while_saved(table: &Object) -> Error {
    Error::not_supported(format!("saving {} for a rollback while its rows change", table.name))
        .hint(COMMIT_FIRST)
}
