//! DELETE.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use futures::future::BoxFuture;
use model::{Code, DatabaseInfo, Error, Result, Retry, TableUid, VgroupId, VgroupOutcomes};
use query::ast::{Expr, ObjectName};
use query::plan::{DeletePlan, plan_delete};
use query::source::{Relation, RelationKind, TableFilter, TableListRequest, TimeRange};
use routing::layout::{successors, vgroup_for};
use vnode::{DeleteRequest, DeleteTarget};

use crate::engine::Engine;
use crate::execution::outcome::Outcome;
use crate::select::Purpose;
use crate::session::{Session, StatementContext};

/// An instant at which no row can be stored. As in TDengine, a DELETE from a child gives its consumers an event even if
/// the condition on tags is false.
const NO_ROWS: TimeRange = TimeRange { first: i64::MIN, last_inclusive: i64::MIN };

impl Engine {
    /// Runs a TRUNCATE, or a DELETE that the server has built as a syntax tree.
    pub(crate) fn delete<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        table: &'a ObjectName,
        filter: Option<&'a Expr>,
    ) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(async move {
            let database = cx.database_of(table)?;
            self.require_write(session, database)?;
            let relation = self.relation(session, cx, table, Purpose::Delete).await?;
            let plan = plan_delete(filter, &relation, &self.plan_session(session, cx))?;
            self.apply_delete(session, relation, plan).await
        })
    }

    pub(super) fn apply_delete<'a>(
        &'a self,
        session: &'a Session,
        relation: Relation,
        plan: DeletePlan,
    ) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(async move {
            if plan.range.is_empty() {
                return Ok(Outcome::Affected(0));
            }
            let (mut database, kind) = (Arc::clone(&relation.database), &relation.kind);
            let (parts, is_selected) = loop {
                let filter = plan.children.as_ref();
                let prepared = async {
                    let is_selected = self.is_selected(&database, kind, filter).await?;
                    Ok((self.delete_parts(&database, kind, filter).await?, is_selected))
                };
                match prepared.await {
                    Ok(prepared) => break prepared,
                    Err(error) => database = self.await_new_layout(&database, error).await?,
                }
            };
            let range = match plan.if_selected {
                _ if !is_selected => NO_ROWS,
                Some(refusal) => return Err(refusal),
                None => plan.range,
            };
            let affected = self.send_deletes(session, parts, range).await?;
            let note = if affected > 0 { self.delete_results_note(session, &relation) } else { None };
            Ok(note.map_or(Outcome::Affected(affected), |note| Outcome::Warned { affected, note }))
        })
    }

    /// Deletes `range` from the named children of `stable`, with one record for each vgroup. Other names are ignored.
    /// Returns the number of rows.
    #[inline(never)]
    pub fn delete_from_children<'a>(
        &'a self,
        session: &'a Session,
        layout: &'a Arc<DatabaseInfo>,
        stable: TableUid,
        names: &'a [&str],
        range: TimeRange,
    ) -> BoxFuture<'a, Result<u64>> {
        Box::pin(async move {
            self.require_write(session, &layout.name)?;
            let names = Vec::from_iter(names.iter().map(|&name| (layout.id, name)));
            let mut by_vgroup: BTreeMap<VgroupId, Vec<TableUid>> = BTreeMap::new();
            let tables = self.lookup_tables(&names).await?;
            let layout = self.cache.layout(layout.id)?;
            for table in tables.iter().flatten() {
                by_vgroup.entry(vgroup_for(&layout, &table.name)?).or_default().push(table.uid);
            }
            let parts = by_vgroup.into_iter().map(|(vgroup, tables)| Part {
                layout: Arc::clone(&layout),
                vgroup,
                target: DeleteTarget::Children { stable, tables },
            });
            self.send_deletes(session, parts.collect(), range).await
        })
    }

    async fn send_deletes(
        &self,
        session: &Session,
        mut parts: VecDeque<Part>,
        range: TimeRange,
    ) -> Result<u64> {
        let mut outcomes = VgroupOutcomes::default();
        while let Some(Part { layout, vgroup, target }) = parts.pop_front() {
            let delete = async {
                let (vnode, target) = (self.vnode(vgroup)?, target.clone());
                let ack = session.ack(&layout, vgroup, &*vnode).await?;
                vnode
                    .delete(DeleteRequest {
                        target,
                        range,
                        origin: session.origin,
                        fence: session.fence,
                        ack,
                    })
                    .await
            };
            let after = match delete.await {
                Ok(outcome) => {
                    outcomes.record(vgroup, Ok(outcome.affected_rows));
                    continue;
                }
                Err(error) => self.await_new_layout(&layout, error).await,
            };
            let part =
                |after: &Arc<_>, vgroup| Part { layout: Arc::clone(after), vgroup, target: target.clone() };
            match (after, &target) {
                (Err(error), _) => outcomes.fail([vgroup], error),
                (Ok(after), DeleteTarget::Table(name)) => {
                    parts.push_back(part(&after, vgroup_for(&after, name)?))
                }
                // Tables keep their uids in a split, and a vnode ignores those that it does not have.
                (Ok(after), _) => parts
                    .extend(successors(&layout, &after, vgroup).into_iter().map(|child| part(&after, child))),
            }
        }
        outcomes.finish(Retry::Delete)
    }

    /// Prepares every part before any is sent, so that an offline vgroup refuses the whole statement.
    async fn delete_parts(
        &self,
        layout: &Arc<DatabaseInfo>,
        kind: &RelationKind,
        filter: Option<&TableFilter>,
    ) -> Result<VecDeque<Part>> {
        let part = |vgroup, target| Part { layout: Arc::clone(layout), vgroup, target };
        let stable = match kind {
            RelationKind::Stable(stable) => stable.uid,
            RelationKind::Child { table, .. } | RelationKind::Normal(table) => {
                let target = DeleteTarget::Table(table.name.clone());
                return Ok([part(vgroup_for(layout, &table.name)?, target)].into());
            }
            RelationKind::System { .. } => return Err(Error::of(Code::SystemTable)),
            RelationKind::View(view) => return Err(Error::with(Code::NotATable, &view.name)),
        };
        let mut parts = VecDeque::new();
        for &vgroup in &layout.vgroups {
            let vnode = self.vnode(vgroup)?;
            if filter.is_none() {
                parts.push_back(part(vgroup, DeleteTarget::Stable(stable)));
                continue;
            }
            let tables = vnode.select_children(TableListRequest { stable, filter: filter.cloned() }).await?;
            if !tables.is_empty() {
                parts.push_back(part(vgroup, DeleteTarget::Children { stable, tables }));
            }
        }
        Ok(parts)
    }

    /// The names of the children of a super table that `filter` selects. `None` if all rows of `relation` are meant.
    pub(super) async fn selected_children(
        &self,
        relation: &Relation,
        filter: Option<&TableFilter>,
    ) -> Result<Option<Vec<String>>> {
        let (RelationKind::Stable(stable), Some(filter)) = (&relation.kind, filter) else { return Ok(None) };
        let request = TableListRequest { stable: stable.uid, filter: Some(filter.clone()) };
        let children = self.list_children(&relation.database, request).await?;
        Ok(Some(children.iter().map(|child| child.name.clone()).collect()))
    }

    /// False if `kind` is one child, and `filter` does not hold for its tags and name.
    async fn is_selected(
        &self,
        layout: &DatabaseInfo,
        kind: &RelationKind,
        filter: Option<&TableFilter>,
    ) -> Result<bool> {
        let (RelationKind::Child { table: child, stable }, Some(filter)) = (kind, filter) else {
            return Ok(true);
        };
        let stable = stable.uid;
        let filter = Some(TableFilter { names: Some(vec![child.name.clone()]), ..filter.clone() });
        let vnode = self.vnode(vgroup_for(layout, &child.name)?)?;
        Ok(vnode.select_children(TableListRequest { stable, filter }).await?.contains(&child.uid))
    }
}

/// One vgroup's share of a DELETE.
struct Part {
    /// The layout by which it was routed.
    layout: Arc<DatabaseInfo>,
    vgroup: VgroupId,
    target: DeleteTarget,
}
