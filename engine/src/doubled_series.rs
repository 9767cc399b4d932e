//! Refuses a stream whose target already holds one of its series.
//!
//! Other writers take the table that has their tags. A stream cannot, because a recomputation would delete its rows.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::BoxFuture;
use ingest::identity::tag_text;
use model::tag_digest::is_absent;
use model::{Code, DatabaseInfo, Error, Result, StableInfo, TableInfo, TableUid};
use query::ast::ObjectName;
use query::source::{Relation, RelationKind, TableListRequest};
use query::stream::{FittedPlan, TagOrigin, is_stream_child};

use crate::engine::Engine;
use crate::series_search::tags_of;

/// The value that a source table gives a tag of the target.
#[derive(Clone, Copy)]
enum SourceValue {
    Name,
    Tag(usize),
}

impl Engine {
    /// Checks that no child of the super table `target` has rows and tags that the stream `plan` would write again.
    ///
    /// # Errors
    /// [`Code::StreamTargetInvalid`], or the reason why the tables cannot be listed.
    #[inline(never)]
    pub fn check_no_doubled_series<'a>(
        &'a self,
        source: &'a Relation,
        database: &'a Arc<DatabaseInfo>,
        target: TableUid,
        plan: &'a FittedPlan,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let catalog = self.cache.catalog();
            let Some(target) = catalog.database(&database.name)?.stable_by_uid(target) else { return Ok(()) };
            let mut children = self.all_children(database, target).await?;
            children
                .retain(|child| !plan.owns_child(&child.name) && !is_stream_child(&target.name, &child.name));
            if children.is_empty() {
                return Ok(());
            }
            let (origins, tables) = (plan.tag_origins(), self.source_tables(source).await?);
            let copied = copied_tags(&origins, source);
            let of_source = |table: &Arc<TableInfo>| {
                Vec::from_iter(copied.iter().map(|(_, value)| match value {
                    SourceValue::Name => table.name.clone(),
                    SourceValue::Tag(position) => text_at(table, *position),
                }))
            };
            let written = BTreeSet::from_iter(tables.iter().map(of_source));
            for child in children {
                let is_doubled = if copied.is_empty() {
                    may_be_computed(&origins, &child)
                } else {
                    written.contains(&Vec::from_iter(
                        copied.iter().map(|(position, _)| text_at(&child, *position)),
                    ))
                };
                if is_doubled && self.has_any_row(database, &child).await? {
                    return Err(refusal(target, &child));
                }
            }
            Ok(())
        })
    }

    async fn all_children(
        &self,
        database: &Arc<DatabaseInfo>,
        stable: &StableInfo,
    ) -> Result<Vec<Arc<TableInfo>>> {
        self.list_children(database, TableListRequest { stable: stable.uid, filter: None }).await
    }

    async fn source_tables(&self, source: &Relation) -> Result<Vec<Arc<TableInfo>>> {
        match &source.kind {
            RelationKind::Stable(stable) => self.all_children(&source.database, stable).await,
            RelationKind::Child { table, .. } | RelationKind::Normal(table) => Ok(vec![Arc::clone(table)]),
            RelationKind::System { .. } | RelationKind::View(_) => Ok(Vec::new()),
        }
    }

    async fn has_any_row(&self, database: &DatabaseInfo, child: &TableInfo) -> Result<bool> {
        let name = ObjectName::new(Some(&database.name), &child.name);
        let rows = self.select_as_system("SELECT _rowts FROM t LIMIT 1", name, Vec::new()).await?;
        Ok(rows.collect().await?.iter().any(|batch| batch.num_rows() > 0))
    }
}

/// The positions of the target's tags that are copied from the source table.
fn copied_tags(origins: &[TagOrigin<'_>], source: &Relation) -> Vec<(usize, SourceValue)> {
    let value = |origin: &TagOrigin<'_>| match origin {
        TagOrigin::TableName => Some(SourceValue::Name),
        TagOrigin::Named(name) => Some(SourceValue::Tag(source.schema()?.tag(name)?.0)),
        TagOrigin::Unset | TagOrigin::GroupId | TagOrigin::Computed => None,
    };
    origins.iter().enumerate().filter_map(|(position, origin)| Some((position, value(origin)?))).collect()
}

/// Whether a stream that copies no tag could give a child these tags. Values that come from its rows can be anything.
fn may_be_computed(origins: &[TagOrigin<'_>], child: &TableInfo) -> bool {
    let is_computed = |origin: &TagOrigin<'_>| matches!(origin, TagOrigin::Named(_) | TagOrigin::Computed);
    let mut tags = origins.iter().zip(tags_of(child));
    if origins.iter().any(is_computed) {
        tags.all(|(origin, value)| !is_computed(origin) || !is_absent(value))
    } else {
        tags.all(|(origin, value)| *origin == TagOrigin::Unset && is_absent(value))
    }
}

fn text_at(table: &TableInfo, position: usize) -> String {
    tags_of(table).get(position).map(tag_text).unwrap_or_default()
}

fn refusal(target: &StableInfo, child: &TableInfo) -> Error {
    let detail =
        format!("the stream would double a series that {} already holds: table={}", target.name, child.name);
    Error::with(Code::StreamTargetInvalid, detail)
        .hint("write INTO a new super table, and use FILL_HISTORY 1 to process the stored rows")
}
