//! Decides which retention policies a query reads. A rollup often has the measurement and the fields of its readings.

use std::sync::Arc;

use futures::future::BoxFuture;
use model::{Feature, Result, TableUid};
use query::ast::{ObjectName, Query};
use query::parser::parse_query;
use query::plan::{Relations, relations_named};
use query::source::{Relation, RelationKind};

use super::Purpose;
use crate::engine::Engine;
use crate::session::{Session, StatementContext};

/// The retention policies that a query reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Policies {
    All,
    /// The default one, and the series without `_rp`.
    Default,
    /// The same, unless the query [chooses](Query::chooses_policies) by itself.
    ByQuery,
}

impl Policies {
    pub(super) const fn of(cx: &StatementContext) -> Self {
        if cx.reads_all_policies { Self::All } else { Self::ByQuery }
    }

    /// Limits the super tables of `query`, but not those of its views. Call [`lift_where_empty`] before it runs.
    pub(super) fn limit(self, query: &Query, relations: &mut Relations) {
        if self == Self::All {
            return;
        }
        let stables = Vec::from_iter(relations.known.iter().filter_map(|(_, table)| with_policies(table)));
        if !stables.is_empty() && (self == Self::Default || !query.chooses_policies()) {
            relations.in_default_policy = stables;
        }
    }
}

/// Whether a super table of `relations`, or of their views, is limited to the default policy.
pub(super) fn is_limited(relations: &Relations) -> bool {
    let is_limited_view =
        |table: &Relation| matches!(&table.kind, RelationKind::View(view) if is_limited(&view.relations));
    !relations.in_default_policy.is_empty() || relations.known.iter().any(|(_, table)| is_limited_view(table))
}

/// Lets the query read all policies of each super table that has no series in the default one.
pub(super) fn lift_where_empty<'a>(
    engine: &'a Engine,
    session: &'a Session,
    cx: &'a StatementContext,
    relations: &'a mut Relations,
) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        let Relations { known, in_default_policy } = relations;
        for (_, table) in known {
            if let RelationKind::View(view) = &mut table.kind {
                if is_limited(&view.relations) {
                    lift_where_empty(engine, session, cx, &mut Arc::make_mut(view).relations).await?;
                }
            } else if let Some(stable) = with_policies(table)
                && in_default_policy.contains(&stable)
                && !has_series(engine, session, cx, table, Policies::Default).await?
            {
                in_default_policy.retain(|other| *other != stable);
            }
        }
        Ok(())
    })
}

/// Whether the new topic or alert with `query` on `table` reads only the default policy. A vnode evaluates it, and does not
/// know the series of the others, so this is decided once.
pub(crate) async fn is_topic_limited(
    engine: &Engine,
    session: &Session,
    cx: &StatementContext,
    query: &Query,
    table: &Relation,
) -> Result<bool> {
    if !matches!(table.kind, RelationKind::Stable(_))
        || !engine.metadata().level().has(Feature::DefaultPolicy)
        || query.chooses_policies()
    {
        return Ok(false);
    }
    if with_policies(table).is_none() {
        return Ok(true);
    }
    let name = ObjectName::new(Some(table.database.name.as_str()), table.name());
    let table = engine.relation(session, cx, &name, Purpose::Read).await?;
    Ok(has_series(engine, session, cx, &table, Policies::Default).await?
        || !has_series(engine, session, cx, &table, Policies::All).await?)
}

/// The uid of a super table that has the tag `_rp`.
fn with_policies(table: &Relation) -> Option<TableUid> {
    let RelationKind::Stable(stable) = &table.kind else { return None };
    stable.schema.policy_tag().map(|_| stable.uid)
}

async fn has_series(
    engine: &Engine,
    session: &Session,
    cx: &StatementContext,
    stable: &Relation,
    policies: Policies,
) -> Result<bool> {
    let (query, mut relations) = (parse_query("SELECT TAGS tbname FROM t LIMIT 1")?, Relations::new());
    for name in relations_named(&query) {
        relations.insert(name, stable.clone());
    }
    policies.limit(&query, &mut relations);
    let batches = engine.select_from(session, cx, query, relations).await?.query.collect().await?;
    Ok(batches.iter().any(|batch| batch.num_rows() > 0))
}
