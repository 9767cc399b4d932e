//! Restores and drops the copies of a block that has ended.
//!
//! It needs only what the mnode lists of a copy, and each step can be repeated. So a crash at any point leaves the same work
//! for the next attempt.

use mnode::{DeletedRange, DroppedTable, SavedCopy, Undo};
use model::{Code, Error, ErrorReason, Result};
use query::plan::DeletePlan;
use query::source::{Relation, RelationKind, TimeRange};
use routing::layout::vgroup_for;
use vnode::{ClaimMode, Fence};

use super::super::row_copies::{Keys, RowCopier, name_and_schema};
use super::claim::Claim;
use super::{Kind, Object};
use crate::engine::Engine;
use crate::execution::outcome::Outcome;
use crate::resolve::Found;
use crate::saved_rows::{BlockId, HeldCopy, RowSelection};
use crate::session::Session;

/// Acts as the server, because the block's user may have been disabled or dropped.
pub(super) struct Ending<'a> {
    engine: &'a Engine,
    session: Session,
    warnings: Vec<String>,
    /// Whether the block's session may still send a DELETE.
    must_fence: bool,
}

impl<'a> Ending<'a> {
    pub(super) fn new(engine: &'a Engine) -> Self {
        Self { engine, session: engine.executor_session(), warnings: Vec::new(), must_fence: false }
    }

    /// Finishes copies whose session is gone. Returns warnings.
    pub(super) async fn finish_abandoned(self, copies: Vec<HeldCopy>) -> Vec<String> {
        Self { must_fence: true, ..self }.finish(copies).await
    }

    /// Drops copies that are no longer needed. Returns warnings.
    pub(super) async fn commit(self, mut copies: Vec<HeldCopy>) -> Vec<String> {
        copies.iter_mut().for_each(|copy| copy.saved.is_committed = true);
        self.finish(copies).await
    }

    /// Restores and drops copies, unless another node has taken them over. Returns warnings.
    pub(super) async fn roll_back(self, mut copies: Vec<HeldCopy>) -> Vec<String> {
        match self.engine.copies.decide(&mut copies, false).await {
            Ok(()) => self.finish(copies).await,
            Err(error) if error.code() == Code::BlockRolledBack => vec![error.message().to_owned()],
            Err(error) => vec![format!("the server will restore the saved rows as soon as it can: {error}")],
        }
    }

    /// Restores those of the copies that are not committed, from the last to the first, and drops all. After a failure that
    /// may pass, it abandons the rest, so that they are tried again in order. Returns warnings.
    async fn finish(mut self, mut copies: Vec<HeldCopy>) -> Vec<String> {
        let mut finished = Vec::new();
        while let Some(mut copy) = copies.pop() {
            let restored = if copy.saved.is_committed { Ok(()) } else { self.restore(&mut copy).await };
            let SavedCopy { database, table, name, .. } = copy.saved.clone();
            let failure = match restored {
                Ok(()) => self
                    .drop_copy(&mut copy)
                    .await
                    .err()
                    .map(|it| (format!("the copy {name} was not dropped"), it)),
                Err(error) => Some((format!("{table} was not restored, and its rows are in {name}"), error)),
            };
            if let Some((what, error)) = failure {
                let is_retried =
                    copy.is_listed && (error.may_retry() || error.reason() == Some(ErrorReason::ClaimLost));
                // Also logged, because the client may have disconnected.
                tracing::warn!(database, is_retried, %error, "{what}");
                self.warnings.push(format!(
                    "{what}{}: {error}",
                    if is_retried { "; the server will try again" } else { "" }
                ));
                if is_retried {
                    break;
                }
            }
            finished.push(copy);
        }
        self.engine.copies.forget(finished).await;
        self.warnings
    }

    /// First records that it is restored, so that a further attempt does not restore it over later changes.
    async fn drop_copy(&self, copy: &mut HeldCopy) -> Result<()> {
        if !copy.saved.is_committed && copy.saved.undo != (Undo::Nothing {}) {
            copy.record(Undo::Nothing {}).await?;
        }
        self.drop_table(&copy.saved.database, &copy.saved.name).await
    }

    async fn restore(&mut self, copy: &mut HeldCopy) -> Result<()> {
        let SavedCopy { database, table, name, undo, .. } = copy.saved.clone();
        if undo == (Undo::Nothing {}) {
            return Ok(());
        }
        // An earlier attempt has finished it, or its database was dropped.
        let Some(rows) = self.relation(&database, &name).await? else { return Ok(()) };
        let object = Object::new(Kind::Table, &database, &table);
        match undo {
            Undo::Nothing {} => Ok(()),
            Undo::Delete { ranges } => self.restore_rows(&object, &rows, &ranges, copy).await,
            Undo::Drop(dropped) => {
                let claim = self.engine.claim_table(&self.session, &object, ClaimMode::Hold).await?;
                let restored = self.restore_table(&object, &rows, &claim, copy, dropped).await;
                self.engine.release_table(&claim, &object).await;
                restored
            }
            Undo::Rekey {} => {
                // This ends the claim of a replacement that may still be on its way.
                let claim = self.engine.claim_table(&self.session, &object, ClaimMode::Hold).await?;
                self.engine.release_table(&claim, &object).await;
                let cx = self.engine.context(Some(database), model::Zone::UTC);
                self.engine.finish_rekey(&self.session, &cx, &rows.database, &table, &name).await
            }
        }
    }

    /// Rows that were written since stay, unless a restored row replaces them. With a hidden key none would, so the deleted
    /// ranges are emptied. Either may be another client's rows, so they are copied first.
    async fn restore_rows(
        &mut self,
        table: &Object,
        copy: &Relation,
        ranges: &[DeletedRange],
        held: &HeldCopy,
    ) -> Result<()> {
        let Object { database, name, .. } = table;
        let target =
            self.relation(database, name).await?.ok_or_else(|| Error::with(Code::TableNotExist, name))?;
        if self.must_fence {
            self.fence(&target, held.fence(1)).await?;
        }
        let copier = RowCopier::new(self.engine, &self.session, &target.database);
        let has_hidden_key = name_and_schema(&target)?.1.hidden_key().is_some();
        let ranges =
            ranges.iter().map(|range| TimeRange { first: range.first, last_inclusive: range.last_inclusive });
        let (ranges, keys) = if has_hidden_key {
            (Vec::from_iter(ranges), Keys::All)
        } else {
            let hull = ranges.reduce(|a, b| TimeRange {
                first: a.first.min(b.first),
                last_inclusive: a.last_inclusive.max(b.last_inclusive),
            });
            (Vec::from_iter(hull), Keys::In(name_and_schema(copy)?.0))
        };
        if let Some((undone, copied)) = self.set_aside(&target, &ranges, keys, held.block).await? {
            if has_hidden_key {
                self.empty_ranges(&target, &ranges, copied).await?;
            }
            let verb = if has_hidden_key { "were moved to" } else { "and that the rollback replaced are in" };
            self.warnings
                .push(format!("the rows that were written to {name} since the DELETE {verb} {undone}"));
        }
        copier.write_back(copy, &target).await?;
        self.warnings.push(format!("the deleted rows of {name} were restored from a copy"));
        Ok(())
    }

    async fn fence(&self, table: &Relation, fence: Fence) -> Result<()> {
        let vgroups = match table.kind {
            RelationKind::Stable(_) => Vec::from_iter(table.database.vgroups.iter().copied()),
            _ => vec![vgroup_for(&table.database, name_and_schema(table)?.0)?],
        };
        for vgroup in vgroups {
            self.engine.router.route(vgroup)?.fence(fence).await?;
        }
        Ok(())
    }

    /// `copied` rows of those ranges have been set aside.
    async fn empty_ranges(&mut self, table: &Relation, ranges: &[TimeRange], copied: u64) -> Result<()> {
        let mut deleted = 0;
        for &range in ranges {
            let plan = DeletePlan { range, children: None, if_selected: None };
            if let Outcome::Affected(rows) | Outcome::Warned { affected: rows, .. } =
                self.engine.apply_delete(&self.session, table.clone(), plan).await?
            {
                deleted += rows;
            }
        }
        if let rows @ 1.. = deleted.saturating_sub(copied) {
            let (database, table) = (&table.database.name, name_and_schema(table)?.0);
            // The client that wrote them gets no warning.
            tracing::warn!(%database, table, rows, "a rollback deleted rows that had just arrived");
            self.warnings.push(format!("rows that arrived during this rollback were deleted: rows={rows}"));
        }
        Ok(())
    }

    /// Copies rows that the rollback is about to destroy. Returns the new table's name and their number, if there are any.
    async fn set_aside(
        &self,
        table: &Relation,
        ranges: &[TimeRange],
        keys: Keys<'_>,
        block: BlockId,
    ) -> Result<Option<(String, u64)>> {
        let copier = RowCopier::new(self.engine, &self.session, &table.database);
        let undone = copier.name(name_and_schema(table)?.0, "undone");
        let copying = async {
            copier.create(table, &undone, block).await?;
            let mut copied = 0;
            for &range in ranges {
                copied += copier
                    .fill(&undone, &RowSelection { relation: table.clone(), range, children: None }, keys)
                    .await?;
            }
            Ok(copied)
        };
        match copying.await {
            Ok(copied @ 1..) => Ok(Some((undone, copied))),
            none => {
                self.drop_table(&table.database.name, &undone).await?;
                none.map(|_| None)
            }
        }
    }

    /// Fails if another client has taken the name, unless its table is empty and has the same definition. Meanwhile `claim`
    /// refuses the changes of other clients.
    async fn restore_table(
        &mut self,
        table: &Object,
        rows: &Relation,
        claim: &Claim,
        copy: &mut HeldCopy,
        dropped: DroppedTable,
    ) -> Result<()> {
        let (engine, Object { database, name, .. }) = (self.engine, table);
        let is_missing = match engine.find(database, name).await? {
            None => true,
            Some(Found::Table(found)) if found.table.uid == dropped.uid => return Ok(()),
            Some(Found::Stable { .. }) => {
                return Err(Error::text(Code::TableExists, "a super table has that name"));
            }
            Some(Found::Table(found)) => {
                let has_rows = engine.count_rows_of(&self.session, table).await? > 0;
                let must_drop = has_rows || engine.create_table_text(&found, true)? != dropped.create_table;
                if must_drop && !dropped.is_replaced {
                    return Err(Error::text(Code::TableExists, "another table has that name"));
                }
                // Other clients may have written some of its rows.
                let (replacement, _) = engine.relation_of(Found::Table(found))?;
                if has_rows
                    && let Some((undone, _)) =
                        self.set_aside(&replacement, &[TimeRange::ALL], Keys::All, copy.block).await?
                {
                    self.warnings
                        .push(format!("the rows that were written to the new {name} are in {undone}"));
                }
                if must_drop {
                    engine.drop_object(&claim.session, table).await?;
                }
                must_drop
            }
        };
        if !dropped.is_replaced {
            // A further attempt must not take the half-restored table for another client's.
            copy.record(Undo::Drop(DroppedTable { is_replaced: true, ..dropped.clone() })).await?;
        }
        if is_missing {
            engine.run_in_database_of(&claim.session, table, &dropped.create_table).await?;
        }
        let target =
            self.relation(database, name).await?.ok_or_else(|| Error::with(Code::TableNotExist, name))?;
        RowCopier::new(engine, &claim.session, &target.database).write_back(rows, &target).await?;
        self.warnings.push(format!("table {name} was restored from a copy, as a new table"));
        if dropped.is_child {
            self.warnings.push(format!(
                "if a DELETE ran on the super table while {name} was dropped, repeat it: it did not delete this table's rows"
            ));
        }
        Ok(())
    }

    async fn relation(&self, database: &str, name: &str) -> Result<Option<Relation>> {
        match self.engine.cache.guard(self.engine.find(database, name)).await {
            Err(error) if error.code() == Code::DatabaseNotExist => Ok(None),
            found => found?.map(|found| Ok(self.engine.relation_of(found)?.0)).transpose(),
        }
    }

    async fn drop_table(&self, database: &str, name: &str) -> Result<()> {
        self.engine.drop_object(&self.session, &Object::new(Kind::Table, database, name)).await.map(drop)
    }
}
