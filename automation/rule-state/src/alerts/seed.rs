//! Gives an alert what its table has stored: the schema, and the last value of each column.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use engine::Engine;
use mnode::TopicSpec;
use model::{Clock as _, DatabaseId, Error, Result, TableKind, TableSchema, Value, Version, VgroupId};
use query::ast::ObjectName;
use query::stream::value_at;
use query::topic::{TopicDefinition, TopicTable};

use super::checkpoint::Checkpoint;
use super::cover::Need;
use super::evaluator::Evaluator;
use super::feed::log_ends;
use super::recall::{Recall, Recalled};
use super::unread::Unread;
use crate::service::RuleState;

const LAST_VALUES: &str = "SELECT tbname, _rowts, LAST(v) FROM t WHERE _rowts <= ? GROUP BY tbname";
const LAST_VALUE: &str =
    "SELECT tbname, _rowts, LAST(v) FROM t WHERE _rowts <= ? AND tbname = ? GROUP BY tbname";
const LAST_ROWS: &str = "SELECT tbname, _rowts, LAST(v) FROM t GROUP BY tbname";
const VALUES_BETWEEN: &str =
    "SELECT tbname, _rowts, v FROM t WHERE _rowts >= ? AND _rowts < ? AND tbname = ?";
/// How often a value is looked up while writes of older rows keep taking its place.
const LOOKUPS_MAX: usize = 3;

/// A value and its timestamp for each table.
type Values = BTreeMap<String, (i64, Value)>;

/// Why the values of a table may not be those that the alert would have had without a backlog.
pub(super) enum Uncertainty {
    /// A value that remained after a DELETE was not found, and a late row or an older value may now count.
    Deleted(String),
    /// The same for the value of a new column, which unread statements have overwritten or deleted.
    Added(String),
    /// A value may be from a row that the alert has yet to read. It makes no row late, and rows with only other columns are
    /// judged with it.
    Unread(String),
}

impl Uncertainty {
    pub fn warning(&self) -> String {
        match self {
            Self::Deleted(table) => format!(
                "it was behind a DELETE in table {table}, and could not find the latest value that remained, \
                 so it may have used a late row or an older value; check the alarms of the tables with deleted rows"
            ),
            Self::Added(table) => format!(
                "it was behind when it looked up the stored values of table {table}, and some may have been \
                 deleted or overwritten, so it may have used a late row or an older value; check the alarms that were \
                 raised or cleared while it caught up"
            ),
            Self::Unread(table) => format!(
                "it was far behind when it looked up a stored value of table {table}, so it may have used a \
                 late row, or that value for rows that arrived earlier; check the alarms that were raised or cleared \
                 while it caught up"
            ),
        }
    }
}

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
        seed(&self.engine, layout.id, offsets.clone(), None, &mut evaluator).await?;
        let bytes = evaluator.checkpoint(&offsets, now_ns)?;
        self.save_checkpoint(alert.id, &bytes).await
    }
}

/// Gives `evaluator` the stored values that it lacks, if any. It leaves out those of the rows from `offsets` on, which
/// would make the rows before them late. With `need`, it [recalls](Recall) the values that the changes from `offsets` on
/// have removed.
pub(super) async fn seed(
    engine: &Engine,
    database: DatabaseId,
    offsets: BTreeMap<VgroupId, Version>,
    need: Option<&Need>,
    evaluator: &mut Evaluator,
) -> Result<Option<Uncertainty>> {
    // Storage also has the unread rows, so looking up the newest rows first makes each of them count as a possible overwrite.
    // A condition on one column avoids those false warnings: each row with a value that it has read was a reading or late,
    // and a checkpoint of 0.3.0 has the last reading.
    if evaluator.has_several_columns() {
        seed_newest_rows(engine, database, evaluator).await?;
    }
    let uncertainty = seed_values(engine, database, offsets, need, evaluator).await?;
    seed_newest_rows(engine, database, evaluator).await?;
    Ok(uncertainty)
}

async fn seed_newest_rows(engine: &Engine, database: DatabaseId, evaluator: &mut Evaluator) -> Result<()> {
    if !evaluator.needs_newest_rows() {
        return Ok(());
    }
    let mut rows = Values::new();
    if let Some((table, schema)) = &find_table(engine, database, evaluator.definition()).await?
        && let Some(time) = schema.columns.first()
    {
        rows = Stored { engine, table, column: &time.name }.last(LAST_ROWS, Vec::new(), None).await?;
    }
    evaluator.seed_newest_rows(rows.iter().map(|(name, (ticks, _))| (name.as_str(), *ticks)));
    Ok(())
}

async fn seed_values(
    engine: &Engine,
    database: DatabaseId,
    offsets: BTreeMap<VgroupId, Version>,
    need: Option<&Need>,
    evaluator: &mut Evaluator,
) -> Result<Option<Uncertainty>> {
    if !evaluator.needs_seed() {
        return Ok(None);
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
    let mut unread = Unread::new(evaluator.definition(), offsets.clone(), until_ticks);
    let (mut uncertainty, has_several) = (None, evaluator.has_several_columns());
    for id in columns {
        let Some((table, schema)) = &found else { break };
        let Some((_, column)) = schema.column_by_id(id) else { continue };
        let (stored, mut open) = (Stored { engine, table, column: &column.name }, Values::new());
        for (sql, parameters) in &queries {
            open.extend(stored.last(sql, parameters.clone(), None).await?);
        }
        let (deleted, mut read) = (BTreeSet::from_iter(evaluator.tables_with_deleted(id)), Values::new());
        // Unread statements may have removed the values that these tables need.
        let mut sought = deleted.clone();
        if let Some(known) = evaluator.tables_with_added(id) {
            sought.extend(known.into_iter().chain(open.keys().cloned()));
        }
        for lookup in 1..=LOOKUPS_MAX {
            // The log is read after the storage, so it has every row that the queries have found.
            let layout = engine.cache().layout(database)?;
            let names = Vec::from_iter(open.keys().chain(&sought).cloned());
            if !evaluator.is_first() && !unread.catch_up(engine, &layout, &names).await? {
                break;
            }
            for (name, (ticks, value)) in std::mem::take(&mut open) {
                if !unread.contains(&name, ticks) {
                    read.insert(name, (ticks, value));
                } else if lookup == LOOKUPS_MAX {
                    open.insert(name, (ticks, value));
                } else {
                    open.extend(stored.last_read_before(&name, ticks, &unread).await?);
                }
            }
        }
        let mut to_search = BTreeMap::new();
        for name in sought {
            if open.contains_key(&name)
                || unread.may_hide_newer(&name, read.get(&name).map(|(ticks, _)| *ticks))
            {
                let recalled = Recalled::new(read.get(&name).cloned());
                to_search.insert(name, recalled);
            }
        }
        if let Some(need) = need.filter(|_| !to_search.is_empty()) {
            let layout = engine.cache().layout(database)?;
            let recall = Recall { engine, layout: &layout, need, column: id, until_ticks };
            for (name, recalled) in Box::pin(recall.search(&offsets, to_search)).await {
                let known = recalled.ticks();
                let matters = open.contains_key(&name)
                    || unread.may_be_late(&name, known)
                    || (has_several && unread.may_use_older(&name, known));
                if recalled.is_certain {
                    open.remove(&name);
                } else if matters && deleted.contains(&name) {
                    uncertainty = Some(Uncertainty::Deleted(name.clone()));
                } else if matters && unread.may_have_removed(&name, known, evaluator.newest_row(&name)) {
                    uncertainty = Some(Uncertainty::Added(name.clone()));
                }
                read.extend(recalled.value.map(|value| (name, value)));
            }
        }
        for (name, value) in read {
            evaluator.seed(&name, id, value);
        }
        for (name, value) in open {
            if evaluator.seed_unproven(&name, id, value) && uncertainty.is_none() {
                uncertainty = Some(Uncertainty::Unread(name));
            }
        }
    }
    evaluator.note_seeded();
    Ok(uncertainty)
}

/// The stored values of one column.
struct Stored<'a> {
    engine: &'a Engine,
    table: &'a ObjectName,
    column: &'a str,
}

impl Stored<'_> {
    /// The last value of the table `name` before `ticks` that is not `unread`, if it has one.
    async fn last_read_before(&self, name: &str, ticks: i64, unread: &Unread) -> Result<Values> {
        let (first, name) = (unread.first(name).unwrap_or(ticks), Value::Text(name.to_owned()));
        let between = vec![Value::Int(first), Value::Int(ticks), name.clone()];
        let found = self.last(VALUES_BETWEEN, between, Some(unread)).await?;
        if !found.is_empty() {
            return Ok(found);
        }
        self.last(LAST_VALUE, vec![Value::Int(first.saturating_sub(1)), name], None).await
    }

    /// The last value of each table among the rows of `sql` that are not `skipped`.
    async fn last(&self, sql: &str, parameters: Vec<Value>, skipped: Option<&Unread>) -> Result<Values> {
        let mut rows = self.engine.select_column(sql, self.table.clone(), self.column, parameters).await?;
        let mut last = Values::new();
        while let Some(batch) = rows.next().await {
            let batch = batch?;
            let [names, times, values] = batch.columns() else {
                return Err(Error::internal("the last values of a table have other columns"));
            };
            for row in 0..batch.num_rows() {
                let [name, time, value] = [names, times, values].map(|array| value_at(array.as_ref(), row));
                if let (Value::Text(name), Value::Timestamp(ticks), value) = (name?, time?, value?)
                    && !value.is_null()
                    && !skipped.is_some_and(|skipped| skipped.contains(&name, ticks))
                    && last.get(&name).is_none_or(|(known, _)| *known < ticks)
                {
                    last.insert(name, (ticks, value));
                }
            }
        }
        Ok(last)
    }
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
