//! DELETE.

use std::collections::VecDeque;
use std::sync::Arc;

use model::{Code, DatabaseInfo, Error, Result, Retry, VgroupId, VgroupOutcomes};
use query::ast::{Expr, ObjectName};
use query::plan::plan_delete;
use query::source::{Relation, RelationKind, TableFilter, TableListRequest};
use vnode::{DeleteRequest, DeleteTarget};

use super::select::Purpose;
use crate::engine::Engine;
use crate::execution::outcome::Outcome;
use crate::routing::layout::{successors, vgroup_for};
use crate::session::{Session, StatementContext};

impl Engine {
    pub(super) async fn delete(
        &self,
        session: &Session,
        cx: &StatementContext,
        table: &ObjectName,
        filter: Option<&Expr>,
    ) -> Result<Outcome> {
        let database = cx.database_of(table)?;
        self.require_write(session, database)?;
        let relation = self.relation(session, cx, table, Purpose::Delete).await?;
        let plan = plan_delete(filter, &relation, &self.plan_session(session, cx))?;
        if plan.range.is_empty() {
            return Ok(Outcome::Affected(0));
        }
        let Relation { mut database, kind, .. } = relation;
        let mut parts = loop {
            match self.delete_parts(&database, &kind, plan.children.as_ref()).await {
                Ok(parts) => break parts,
                Err(error) => database = self.await_new_layout(&database, error).await?,
            }
        };
        let mut outcomes = VgroupOutcomes::default();
        while let Some(Part { layout, vgroup, target }) = parts.pop_front() {
            let request = DeleteRequest { target: target.clone(), range: plan.range, origin: session.origin };
            let after = match async { self.vnode(vgroup)?.delete(request).await }.await {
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
        outcomes.finish(Retry::Delete).map(Outcome::Affected)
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
}

/// One vgroup's share of a DELETE.
struct Part {
    /// The layout by which it was routed.
    layout: Arc<DatabaseInfo>,
    vgroup: VgroupId,
    target: DeleteTarget,
}
