//! Asks the vgroups about the tables that an alert watches.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use engine::Engine;
use model::invariant::Invariant as _;
use model::{
    ColumnId, DataType, DatabaseId, Result, StableInfo, TableInfo, TableKind, TableSchema, TableUid, Value,
};
use query::ast::ObjectName;
use query::topic::{TopicColumn, TopicDefinition, TopicTable};

use super::definition::Definition;
use super::evaluator::Evaluator;

const LIST_PAGE: usize = 10_000;
/// The catalog stays behind for long only while a vgroup is offline.
const CATALOG_POLLS_MAX: u32 = 50;
const CATALOG_POLL: Duration = Duration::from_millis(20);

/// Tables by name, with their tags.
pub(super) type Tables = BTreeMap<String, Vec<(ColumnId, Value)>>;

/// The name and the schema of the alert's table. `None` if it was dropped.
pub(super) async fn find_table(
    engine: &Engine,
    database: DatabaseId,
    definition: &TopicDefinition,
) -> Result<Option<(ObjectName, Arc<TableSchema>)>> {
    let table = definition.alert.as_ref().invariant("the topic of an alert has an alert")?.table.as_str();
    let found = engine.cache().catalog().database_by_id(database).cloned();
    let Some(found) = found else { return Ok(None) };
    let mut schema = found.stable_by_uid(definition.relation).map(|stable| Arc::clone(&stable.schema));
    if definition.kind != TopicTable::Stable {
        let (names, uid) = ([(database, table)], definition.child.unwrap_or(definition.relation));
        let info = engine.lookup_tables(&names).await?.pop().flatten().filter(|info| info.uid == uid);
        schema = info.and_then(|info| match &info.kind {
            TableKind::Normal { schema } => Some(Arc::clone(schema)),
            TableKind::Child { .. } => schema,
        });
    }
    Ok(schema.map(|schema| (ObjectName::new(Some(&found.info.name), table), schema)))
}

/// The super table of an alert on that or on a child.
fn stable_of(engine: &Engine, definition: &Definition) -> Option<Arc<StableInfo>> {
    let catalog = engine.cache().catalog();
    catalog.database_by_id(definition.topic.database)?.stable_by_uid(definition.relation).cloned()
}

/// Those of `names` that are children of the alert's super table.
pub(super) async fn look_up_tags(
    engine: &Engine,
    definition: &Definition,
    names: &BTreeSet<&str>,
) -> Result<Tables> {
    let names = Vec::from_iter(names.iter().map(|name| (definition.topic.database, *name)));
    let found = engine.lookup_tables(&names).await?;
    let stable = stable_of(engine, definition);
    Ok(found.iter().flatten().filter_map(|table| child(definition, table, stable.as_deref())).collect())
}

/// Those of `tables`, which have their tags, that are in another retention policy than the default one.
pub(super) fn in_other_policies(
    engine: &Engine,
    definition: &Definition,
    tables: &Tables,
) -> BTreeSet<String> {
    let catalog = engine.cache().catalog();
    let Some(database) = catalog.database_by_id(definition.topic.database) else { return BTreeSet::new() };
    let stable = database.stable_by_uid(definition.relation);
    let Some(tag) = stable.and_then(|stable| stable.schema.policy_tag()) else { return BTreeSet::new() };
    let read = ["", database.info.options.default_policy_name()];
    let is_other = |(id, value): &(ColumnId, Value)| {
        *id == tag.id && matches!(value, Value::Text(policy) if !read.contains(&policy.as_str()))
    };
    tables.iter().filter(|(_, tags)| tags.iter().any(is_other)).map(|(name, _)| name.clone()).collect()
}

/// All tables that the alert can watch. Their tags are empty unless it `needs_tags`.
pub(super) async fn list_tables(
    engine: &Engine,
    definition: &Definition,
    needs_tags: bool,
) -> Result<Tables> {
    let name = &definition.alert.table;
    if !definition.is_on_stable {
        return match needs_tags && definition.child.is_some() {
            true => look_up_tags(engine, definition, &BTreeSet::from([name.as_str()])).await,
            false => Ok(Tables::from([(name.clone(), Vec::new())])),
        };
    }
    let layout = engine.cache().layout(definition.topic.database)?;
    let (stable, mut tables) = (stable_of(engine, definition).filter(|_| needs_tags), Tables::new());
    for &vgroup in &layout.vgroups {
        let (vnode, mut first) = (engine.vnode(vgroup)?, Some(TableUid::default()));
        while let Some(from) = first {
            let page = vnode.list_tables(from, LIST_PAGE).await?;
            first = page.last().map(|last| TableUid(last.uid.0.saturating_add(1)));
            tables.extend(page.iter().filter_map(|table| child(definition, table, stable.as_deref())));
        }
    }
    if definition.source.reads_default_policy {
        let others = in_other_policies(engine, definition, &tables);
        tables.retain(|name, _| !others.contains(name));
    }
    Ok(tables)
}

/// Gives `evaluator` the present columns of its table. Returns what was dropped of those that it reads, or `None` if the
/// table was.
pub(super) async fn follow_schema(
    engine: &Engine,
    definition: &Definition,
    evaluator: &mut Evaluator,
) -> Result<Option<Vec<String>>> {
    let mut polls = 0;
    loop {
        // The catalog is read first, because it shows a change only after every vnode has applied it.
        let found = find_table(engine, definition.topic.database, &definition.source).await?;
        let Some(changes) = column_changes(engine, definition).await? else { return Ok(None) };
        if let Some((_, listed)) = found {
            let schema = changes.applied_to(&listed, &definition.source.columns);
            // Stored values are read with the catalog's types.
            if schema != *listed && polls < CATALOG_POLLS_MAX {
                polls += 1;
                tokio::time::sleep(CATALOG_POLL).await;
                continue;
            }
            evaluator.set_schema(&schema)?;
        }
        return Ok(Some(Vec::from_iter(changes.dropped)));
    }
}

/// What the vgroups report of the columns that an alert reads, by the names in its definition.
#[derive(Default)]
struct ColumnChanges {
    dropped: BTreeSet<String>,
    /// During a change, the vgroups can report different types.
    types: Vec<(String, DataType)>,
}

impl ColumnChanges {
    /// `listed` with the changes that it does not show yet. `known` are the columns of the definition.
    fn applied_to(&self, listed: &TableSchema, known: &[TopicColumn]) -> TableSchema {
        let mut schema = listed.clone();
        schema.columns.retain_mut(|column| {
            let Some(known) = known.iter().find(|known| known.id == column.id) else { return true };
            let from = column.data_type;
            let newer = self.types.iter().find(|(name, to)| *name == known.name && from.was_changed_to(*to));
            column.data_type = newer.map_or(from, |(_, to)| *to);
            !self.dropped.contains(&known.name)
        });
        schema
    }
}

/// `None` if the alert's table was dropped. A vgroup that is offline is not asked.
async fn column_changes(engine: &Engine, definition: &Definition) -> Result<Option<ColumnChanges>> {
    let layout = engine.cache().layout(definition.topic.database)?;
    let mut changes = ColumnChanges::default();
    for vgroup in definition.vgroups(&layout) {
        let Ok(vnode) = engine.vnode(vgroup) else { continue };
        for source in vnode.topic_sources(&[definition.topic.id]).await? {
            if !source.has_table {
                return Ok(None);
            }
            changes.dropped.extend(source.dropped_columns);
            // The topic delivers the table's name and a verdict first.
            changes.types.extend(source.retyped_columns.into_iter().flatten().skip(2));
        }
    }
    Ok(Some(changes))
}

/// The name of a child of the alert's super table, and with `stable` its tags.
fn child(
    definition: &Definition,
    table: &TableInfo,
    stable: Option<&StableInfo>,
) -> Option<(String, Vec<(ColumnId, Value)>)> {
    let TableKind::Child { stable: uid, tags } = &table.kind else { return None };
    let ids = stable.into_iter().flat_map(|stable| &stable.schema.tags).map(|tag| tag.id);
    (*uid == definition.relation).then(|| (table.name.clone(), ids.zip(tags.iter().cloned()).collect()))
}

#[cfg(test)]
mod tests {
    use DataType::{Double, Int, Timestamp, Varchar};

    use super::*;

    #[test]
    fn one_vgroup_that_is_ahead_of_the_catalog_decides() {
        let columns = [("ts", Timestamp), ("a", Varchar(20)), ("b", Int), ("c", Int)];
        let listed = TableSchema::new(columns.map(|(name, of)| (name.to_owned(), of)).into(), Vec::new());
        let known = Vec::from_iter(listed.columns.iter().map(|column| TopicColumn {
            name: column.name.clone(),
            id: column.id,
            data_type: column.data_type,
            is_tag: false,
        }));
        let types = [("a", Varchar(9)), ("c", Int), ("a", Double)].map(|(name, of)| (name.to_owned(), of));
        let changes = ColumnChanges { dropped: BTreeSet::from(["b".to_owned()]), types: types.into() };
        let schema = changes.applied_to(&listed, &known);
        let types = Vec::from_iter(schema.columns.iter().map(|column| column.data_type));
        assert_eq!(types, [Timestamp, Double, Int]);
        assert_eq!(ColumnChanges::default().applied_to(&listed, &known), listed);
    }
}
