//! Copies a table that a block drops before its COMMIT.

use mnode::{DroppedTable, Undo};
use model::{Error, ErrorReason, Result, Zone};
use query::ast::ObjectName;
use query::source::TimeRange;
use vnode::ClaimMode;

use super::super::row_copies::{Keys, RowCopier};
use super::claim::Claim;
use super::ending::Ending;
use super::{COMMIT_FIRST, DropStep, Object};
use crate::engine::Engine;
use crate::resolve::Found;
use crate::saved_rows::{BlockId, RowSelection};
use crate::session::Session;

impl DropStep {
    /// Set once its copy is complete.
    pub(super) fn dropped(&self) -> Option<&DroppedTable> {
        match &self.copy.as_ref()?.saved.undo {
            Undo::Drop(dropped) => Some(dropped),
            _ => None,
        }
    }
}

impl Engine {
    /// Copies the table and drops it. If another client changes it meanwhile, this fails and the table stays. Returns the
    /// note of the DROP.
    pub(super) async fn save_and_drop(
        &self,
        session: &Session,
        block: BlockId,
        drop_step: &mut DropStep,
    ) -> Result<Option<String>> {
        let claim = self.claim_table(session, &drop_step.object, ClaimMode::Watch).await?;
        let dropped = self.save_and_drop_claimed(session, &claim, block, drop_step).await;
        self.release_table(&claim, &drop_step.object).await;
        dropped
    }

    /// Each step is recorded before it is taken, because the future may be dropped.
    async fn save_and_drop_claimed(
        &self,
        session: &Session,
        claim: &Claim,
        block: BlockId,
        drop_step: &mut DropStep,
    ) -> Result<Option<String>> {
        let found = self.find(&drop_step.object.database, &drop_step.object.name).await?;
        let found = match (found, drop_step.dropped()) {
            (Some(Found::Table(found)), earlier) if earlier.is_none_or(|it| it.uid == found.table.uid) => {
                found
            }
            // Another client or an earlier attempt has dropped it.
            _ => return Ok(None),
        };
        let DropStep { object, cascades, copy, .. } = drop_step;
        if let Some(earlier) = copy.take() {
            Ending::new(self).commit(vec![earlier]).await;
        }
        let (uid, is_child) = (found.table.uid, found.table.stable().is_some());
        let dropped = DroppedTable {
            uid,
            is_child,
            create_table: self.create_table_text(&found, true)?,
            is_replaced: false,
        };
        let copier = RowCopier::new(self, session, &found.database);
        let name = copier.name(&object.name, "saved");
        let copy = copy.insert(self.copies.begin(block, &object.database, &object.name, name.clone()));
        copy.record(Undo::Nothing {}).await?;
        let all = RowSelection {
            relation: self.relation_of(Found::Table(found))?.0,
            range: TimeRange::ALL,
            children: None,
        };
        copier.create(&all.relation, &name, block).await?;
        if copier.fill(&name, &all, Keys::All).await? != self.count_rows_of(session, object).await? {
            return Err(changed_while_saved(object));
        }
        copy.record(Undo::Drop(dropped)).await?;
        match self.drop_with(&claim.session, object, *cascades).await {
            // Only after this error is it certain that the table was not dropped.
            Err(error) if error.reason() == Some(ErrorReason::ClaimLost) => {
                copy.record(Undo::Nothing {}).await?;
                Err(changed_while_saved(object))
            }
            dropped => dropped,
        }
    }

    pub(super) async fn count_rows_of(&self, session: &Session, table: &Object) -> Result<u64> {
        let name = ObjectName::new(Some(table.database.as_str()), &table.name);
        self.count_rows(session, &self.context(None, Zone::UTC), &name).await
    }
}

fn changed_while_saved(table: &Object) -> Error {
    Error::not_supported(format!("saving {} for a rollback while its rows change", table.name))
        .hint(COMMIT_FIRST)
}
