//! DELETE.

use model::{Error, Result, Retry, VgroupOutcomes};
use query::ast::{Expr, ObjectName};
use query::plan::plan_delete;
use query::source::{Relation, RelationKind, TableListRequest};
use vnode::{DeleteRequest, DeleteTarget};

use super::select::Purpose;
use crate::engine::Engine;
use crate::execution::outcome::Outcome;
use crate::resolve::vgroup_for;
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
        let Relation { database, kind, .. } = relation;
        // Every part is prepared first, so that an offline vgroup refuses the whole statement.
        let mut parts = Vec::new();
        match kind {
            RelationKind::Stable(stable) => {
                for &vgroup in &database.vgroups {
                    let vnode = self.vnode(vgroup)?;
                    let target = match &plan.children {
                        None => DeleteTarget::Stable(stable.uid),
                        Some(children) => {
                            let request =
                                TableListRequest { stable: stable.uid, filter: Some(children.clone()) };
                            let tables = vnode.select_children(request).await?;
                            if tables.is_empty() {
                                continue;
                            }
                            DeleteTarget::Children { stable: stable.uid, tables }
                        }
                    };
                    parts.push((vgroup, vnode, target));
                }
            }
            RelationKind::Child { table, .. } | RelationKind::Normal(table) => {
                let vgroup = vgroup_for(&database, &table.name)?;
                parts.push((vgroup, self.vnode(vgroup)?, DeleteTarget::Table(table.name.clone())));
            }
            RelationKind::System { .. } => return Err(Error::of(model::Code::SystemTable)),
        }
        let mut outcomes = VgroupOutcomes::default();
        for (vgroup, vnode, target) in parts {
            let deleted =
                vnode.delete(DeleteRequest { target, range: plan.range, origin: session.origin }).await;
            outcomes.record(vgroup, deleted.map(|outcome| outcome.affected_rows));
        }
        outcomes.finish(Retry::Delete).map(Outcome::Affected)
    }
}
