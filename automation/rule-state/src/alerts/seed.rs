//! Gives an alert what its table has stored: the schema, and the last value of each column.

use std::sync::Arc;

use engine::Engine;
use mnode::TopicSpec;
use model::{Clock as _, DatabaseId, Error, Result, TableKind, TableSchema, Value};
use query::ast::ObjectName;
use query::stream::value_at;
use query::topic::{TopicDefinition, TopicTable};

use super::checkpoint::Checkpoint;
use super::evaluator::Evaluator;
use super::feed::log_ends;
use crate::service::RuleState;

const LAST_VALUES: &str = "SELECT tbname, _rowts, LAST(v) FROM t WHERE _rowts <= ? GROUP BY tbname";
const LAST_VALUE: &str =
    "SELECT tbname, _rowts, LAST(v) FROM t WHERE _rowts <= ? AND tbname = ? GROUP BY tbname";

impl RuleState {
    /// Makes a new alert start with the next write, from the stored values of its table.
    pub(super) async fn save_first_checkpoint(&self, spec: &TopicSpec) -> Result<()> {
        let definition: TopicDefinition = serde_json::from_str(&spec.definition).map_err(Error::internal)?;
        let alert = definition.alert.as_ref().ok_or_else(no_alert)?;
        let layout = self.engine.cache().catalog().database(&spec.database)?.info.clone();
        let vgroups = match definition.kind {
            TopicTable::Stable => layout.vgroups.clone(),
            TopicTable::Child | TopicTable::Normal => Vec::from_iter(layout.vgroup_of(&alert.table)),
        };
        // The offsets come first, so that each row is stored by then or is read later.
        let offsets = log_ends(&self.engine, vgroups).await?;
        let now_ns = self.engine.clock().now_ns();
        let stored = Checkpoint::empty(offsets.clone(), now_ns);
        let mut evaluator = Evaluator::new(&definition, stored, Vec::new(), now_ns)?;
        seed(&self.engine, layout.id, &mut evaluator).await?;
        let bytes = evaluator.checkpoint(&offsets, now_ns)?;
        self.save_checkpoint(alert.id, &bytes).await
    }
}

/// Gives `evaluator` the stored values that it lacks, if any.
pub(super) async fn seed(engine: &Engine, database: DatabaseId, evaluator: &mut Evaluator) -> Result<()> {
    if !evaluator.needs_seed() {
        return Ok(());
    }
    let (columns, until_ticks) = evaluator.wanted_seeds();
    let found = find_table(engine, database, evaluator.definition()).await?;
    let until = Value::Int(until_ticks);
    let queries = match evaluator.wanted_tables() {
        Some(names) => Vec::from_iter(
            names.iter().map(|name| (LAST_VALUE, vec![until.clone(), Value::Text(name.clone())])),
        ),
        None => vec![(LAST_VALUES, vec![until])],
    };
    let reads = Vec::from_iter(columns.iter().flat_map(|id| queries.iter().map(move |query| (*id, query))));
    for (id, (sql, values)) in reads {
        let Some((table, schema)) = &found else { break };
        let Some((_, column)) = schema.column_by_id(id) else { continue };
        let mut rows = engine.select_column(sql, table.clone(), &column.name, values.clone()).await?;
        while let Some(batch) = rows.next().await {
            let batch = batch?;
            let [names, times, values] = batch.columns() else {
                return Err(Error::internal("the last values of a table have other columns"));
            };
            for row in 0..batch.num_rows() {
                let [name, time, value] = [names, times, values].map(|array| value_at(array.as_ref(), row));
                if let (Value::Text(name), Value::Timestamp(ticks), value) = (name?, time?, value?)
                    && !value.is_null()
                {
                    evaluator.seed(&name, id, (ticks, value));
                }
            }
        }
    }
    evaluator.note_seeded();
    Ok(())
}

/// `None` if the alert's table was dropped.
pub(super) async fn find_table(
    engine: &Engine,
    database: DatabaseId,
    definition: &TopicDefinition,
) -> Result<Option<(ObjectName, Arc<TableSchema>)>> {
    let table = definition.alert.as_ref().ok_or_else(no_alert)?.table.as_str();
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

fn no_alert() -> Error {
    Error::internal("the topic of an alert has no alert")
}
