//! Keeps the target's children in order after a key of their source tables has changed.

use std::collections::BTreeSet;
use std::sync::Arc;

use engine::StatementContext;
use model::{Result, TableKind, quote_name, quote_text};
use proto::write::TableName;
use query::ast::{DropTable, ObjectName, Statement};
use query::parser::parse_query;
use query::source::{ScanBounds, TimeRange};
use query::stream::{Partitioning, TagOrigin};
use vnode::{TableChange, TableDdl};

use super::children::Children;
use super::context::{Context, NAMES_MAX, names_of};
use super::extent::target_children;

/// Drops the children whose results have all moved. Call it when no work is left.
pub(super) async fn drop_emptied(cx: &Context<'_>, children: &mut Children) -> Result<()> {
    if !cx.plan().reads_tags() {
        return Ok(());
    }
    let mut names = if cx.plan().partitioning() == Partitioning::PerTable {
        children.all_formers()
    } else {
        target_children(cx).await?.into_iter().map(|(name, _)| name).collect()
    };
    // A stream on one of them would fail.
    for reader in cx.engine.metadata().streams() {
        if reader.source_parent == Some(cx.target_uid) {
            names.remove(&reader.source_table);
        }
    }
    for names in Vec::from_iter(names).chunks(NAMES_MAX) {
        let empty = without_rows(cx, names).await?;
        if empty.is_empty() {
            continue;
        }
        let table = |name: &&str| DropTable {
            if_exists: true,
            name: ObjectName::new(Some(&cx.target_database.name), *name),
            cascades: false,
        };
        let statement = Statement::DropTables(empty.iter().map(table).collect());
        cx.engine.define(&cx.session, &cx.statement, statement).await?;
        children.forget_formers(&empty);
    }
    Ok(())
}

async fn without_rows<'n>(cx: &Context<'_>, names: &'n [String]) -> Result<BTreeSet<&'n str>> {
    let sql = format!(
        "SELECT tbname FROM {}.{} WHERE tbname IN ({}) GROUP BY tbname HAVING COUNT(*) > 0",
        quote_name(&cx.target_database.name),
        quote_name(&cx.definition.target.name),
        Vec::from_iter(names.iter().map(|name| quote_text(name))).join(", ")
    );
    let mut empty = BTreeSet::from_iter(names.iter().map(String::as_str));
    // The rows that KEEP hides count, because a longer KEEP shows them again.
    let stored = Some(Arc::new(ScanBounds::within(TimeRange::ALL)));
    let statement = StatementContext { reads_all_policies: true, ..cx.statement.clone() };
    let mut result = cx.engine.select_within(&cx.session, &statement, parse_query(&sql)?, stored).await?;
    while let Some(batch) = result.query.next().await.transpose()? {
        for name in names_of(batch.columns().first())?.iter().flatten() {
            empty.remove(name);
        }
    }
    Ok(empty)
}

/// Gives children that are about to get results the tags of their keys. A user may have renamed the final results of a
/// key that is now in use again.
pub(super) async fn restore_keys(cx: &Context<'_>, children: &[&Arc<TableName>]) -> Result<()> {
    let plan = cx.plan();
    let may_return = plan.partitioning() != Partitioning::PerTable || cx.has_table_change || cx.is_pass;
    if children.is_empty() || !may_return || !plan.reads_tags() || cx.horizons.all().is_empty() {
        return Ok(());
    }
    let names = Vec::from_iter(children.iter().map(|child| (cx.target_database.id, child.name.as_str())));
    let origins = plan.tag_origins();
    for (child, stored) in children.iter().zip(cx.engine.lookup_tables(&names).await?) {
        let (Some(stored), Some(keys)) = (stored, &child.create_tags) else { continue };
        let TableKind::Child { stable, tags } = &stored.kind else { continue };
        let defined = cx.definition.target_schema.tags.iter().zip(&origins);
        let changes = Vec::from_iter(
            defined
                .zip(keys.iter().zip(tags.iter()))
                .filter(|((_, origin), (key, tag))| matches!(origin, TagOrigin::Named(_)) && key != tag)
                .map(|((def, _), (key, _))| (def.name.clone(), key.clone())),
        );
        if *stable == cx.target_uid && !changes.is_empty() {
            cx.engine.require_write(&cx.session, &cx.target_database.name)?;
            let ddl = TableDdl::Alter { name: child.name.clone(), change: TableChange::SetTags(changes) };
            cx.engine.define_table(&cx.session, Arc::clone(&cx.target_database), &child.name, ddl).await?;
        }
    }
    Ok(())
}
