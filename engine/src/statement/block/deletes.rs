//! Saves the rows that a DELETE in a block is about to remove.

use mnode::{DeletedRange, Undo};
use model::{Result, TableUid};
use query::source::{Relation, RelationKind};
use vnode::Fence;

use super::super::row_copies::{Keys, RowCopier, name_and_schema};
use crate::engine::Engine;
use crate::saved_rows::{RowSelection, SavedRows};
use crate::session::Session;

/// Adds `rows` to the copy of their table, which keeps the first version of each row. Returns their number, unless the copy
/// may have had some of them, and the fence for their DELETE.
pub(in crate::statement) async fn save_rows(
    engine: &Engine,
    session: &Session,
    saved: &SavedRows,
    rows: RowSelection,
) -> Result<(Option<u64>, Fence)> {
    let (relation, range) = (&rows.relation, rows.range);
    let (copier, (table, schema)) =
        (RowCopier::new(engine, session, &relation.database), name_and_schema(relation)?);
    let overlaps = |it: &DeletedRange| it.first <= range.last_inclusive && range.first <= it.last_inclusive;
    let covers = |undo: &Undo| matches!(undo, Undo::Delete { ranges } if ranges.iter().any(overlaps));
    let mut copies = saved.copies.lock().await;
    // Copies are restored from the newest to the oldest, so no newer one may have rows of this table.
    let last = copies.iter().rposition(|(other, _)| shares_rows(other, relation));
    let own = last.filter(|&index| {
        copies.get(index).is_some_and(|(other, copy)| {
            let is_same = uids(other) == uids(relation)
                && other.schema().is_some_and(|it| it.version == schema.version);
            // With a hidden key, a later version of a row has another key, so it would be restored beside the first.
            let would_mix = schema.hidden_key().is_some() && covers(&copy.saved.undo);
            is_same && !would_mix && copy.saved.undo != Undo::Nothing {}
        })
    });
    let index = own.unwrap_or(copies.len());
    if own.is_none() {
        let copy =
            engine.copies.begin(saved.block, &relation.database.name, table, copier.name(table, "saved"));
        // Added first, because the future may be dropped.
        copies.push((relation.clone(), copy));
    }
    let (_, copy) =
        copies.get_mut(index).ok_or_else(|| model::invariant::broken("the copy is in the list"))?;
    if own.is_none() {
        copy.record(Undo::Nothing {}).await?;
        copier.create(relation, &copy.saved.name, saved.block).await?;
    }
    let may_have_rows = covers(&copy.saved.undo);
    let name = copy.saved.name.clone();
    let copied =
        copier.fill(&name, &rows, if may_have_rows { Keys::NotIn(&name) } else { Keys::All }).await?;
    let ranges = vec![DeletedRange { first: range.first, last_inclusive: range.last_inclusive }];
    copy.record(Undo::Delete { ranges }).await?;
    Ok(((!may_have_rows).then_some(copied), copy.fence(0)))
}

/// Whether they are the same table, or a super table and its child.
fn shares_rows(a: &Relation, b: &Relation) -> bool {
    let ((a_stable, a_table), (b_stable, b_table)) = (uids(a), uids(b));
    a_stable == b_stable && (a_table == b_table || a_table.is_none() || b_table.is_none())
}

/// The super table and the table that a relation is, or belongs to.
fn uids(relation: &Relation) -> (Option<TableUid>, Option<TableUid>) {
    match &relation.kind {
        RelationKind::Stable(stable) => (Some(stable.uid), None),
        RelationKind::Child { table, .. } | RelationKind::Normal(table) => (table.stable(), Some(table.uid)),
        RelationKind::System { .. } | RelationKind::View(_) => (None, None),
    }
}
