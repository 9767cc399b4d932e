//! Gives an alert the values that it lacks from the stored rows. It takes the rows as they are now, also those that the
//! alert has yet to read.

use change_tasks::log_ends;
use engine::Engine;
use mnode::TopicSpec;
use model::invariant::Invariant as _;
use model::{Clock as _, DatabaseId, Error, Result, Value};
use query::stream::value_at;
use query::topic::{TopicDefinition, TopicTable};

use super::checkpoint::Checkpoint;
use super::evaluator::Evaluator;
use super::tables::find_table;
use crate::service::RuleState;

const LAST_VALUES: &str = "SELECT tbname, _rowts, LAST(v) FROM t WHERE _rowts <= ? GROUP BY tbname";
const LAST_VALUE: &str =
    "SELECT tbname, _rowts, LAST(v) FROM t WHERE _rowts <= ? AND tbname = ? GROUP BY tbname";
/// Up to this many tables get a query each, because the last values of the others may be in the cold store.
const QUERIES_MAX: usize = 16;

impl RuleState {
    /// Makes a new alert start with the next write, from the stored values of its table.
    pub(super) async fn save_first_checkpoint(&self, spec: &TopicSpec) -> Result<()> {
        let definition: TopicDefinition = serde_json::from_str(&spec.definition).map_err(Error::internal)?;
        let alert = definition.alert.as_ref().invariant("the topic of an alert has an alert")?;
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
    let found = find_table(engine, database, evaluator.definition()).await?;
    for ((id, until_ticks), tables) in evaluator.wanted_seeds().clone() {
        let Some((table, schema)) = &found else { break };
        let Some((_, column)) = schema.column_by_id(id) else { continue };
        let until = Value::Int(until_ticks);
        let queries = match tables.as_ref().filter(|names| names.len() <= QUERIES_MAX) {
            Some(names) => Vec::from_iter(
                names.iter().map(|name| (LAST_VALUE, vec![until.clone(), Value::Text(name.clone())])),
            ),
            None => vec![(LAST_VALUES, vec![until])],
        };
        for (sql, parameters) in queries {
            let mut rows = engine.select_column(sql, table.clone(), &column.name, parameters).await?;
            while let Some(batch) = rows.next().await {
                let batch = batch?;
                let [names, times, values] = batch.columns() else {
                    return Err(Error::internal("the last values of a table have other columns"));
                };
                for row in 0..batch.num_rows() {
                    let [name, time, value] = [names, times, values].map(|it| value_at(it.as_ref(), row));
                    if let (Value::Text(name), Value::Timestamp(ticks), value) = (name?, time?, value?)
                        && !value.is_null()
                        && tables.as_ref().is_none_or(|names| names.contains(&name))
                    {
                        evaluator.seed(&name, id, (ticks, value));
                    }
                }
            }
        }
    }
    evaluator.note_seeded();
    Ok(())
}
