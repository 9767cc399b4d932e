//! Creates and extends many super tables of a database with one command.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::{
    ColumnEdit, DefinedStable, NeededColumn, NeededTable, Origin, Result, StableInfo, TableSchema, limits,
};

use super::alter::new_schema;
use super::{Command, Database, Event, IntentKind, MnodeState};
use crate::spec::ColumnSpec;
use crate::vnode_control::StableDdl;

/// What meets a need.
enum Step<'a> {
    Create(TableSchema),
    Extend(&'a StableInfo, Vec<ColumnEdit>),
}

impl Database {
    /// Checks that a need is met or can be met.
    ///
    /// # Errors
    /// Those of CREATE STABLE and ALTER STABLE.
    pub fn check_need(&self, table: &NeededTable) -> Result<()> {
        self.step(table).map(drop)
    }

    /// `None` if there is nothing to do.
    fn step(&self, table: &NeededTable) -> Result<Option<Step<'_>>> {
        if !table.is_new {
            let stable = self.stable(&table.name)?;
            let edits = stable.schema.edits_for(&table.columns, &table.tags)?;
            return Ok((!edits.is_empty()).then(|| Step::Extend(stable, edits)));
        }
        if self.stables.contains_key(&table.name) {
            return Ok(None);
        }
        limits::check_table_name(&table.name)?;
        let spec = |needed: &NeededColumn| ColumnSpec::new(&needed.name, needed.data_type);
        let specs = |all: &[NeededColumn]| Vec::from_iter(all.iter().map(spec));
        let schema = new_schema(&specs(&table.columns), &specs(&table.tags))?;
        self.check_room_for_stable(&table.name)?;
        Ok(Some(Step::Create(schema)))
    }

    /// The needs that change something and are not refused, each table once.
    fn steps<'a>(&'a self, tables: &'a [NeededTable]) -> Vec<(&'a NeededTable, Step<'a>)> {
        let mut names = BTreeSet::new();
        let distinct = tables.iter().filter(|table| names.insert(table.name.as_str()));
        let steps = distinct.filter_map(|table| Some((table, self.step(table).ok()??)));
        steps.take(if self.info.options.single_stable { 1 } else { usize::MAX }).collect()
    }
}

impl MnodeState {
    /// The command for those `tables` that change now. A refused need is never logged, because a later release might
    /// accept it on replay.
    pub(crate) fn plan_extension(
        &self,
        by: &str,
        database: &str,
        tables: &[NeededTable],
    ) -> Result<Option<Command>> {
        let steps = self.writable_database(by, database)?.steps(tables);
        let tables = Vec::from_iter(steps.into_iter().map(|(table, _)| table.clone()));
        Ok((!tables.is_empty()).then(|| Command::ExtendStables {
            by: by.into(),
            database: database.into(),
            tables,
        }))
    }

    pub(super) fn check_extend_stables(
        &self,
        by: &str,
        database: &str,
        tables: &[NeededTable],
    ) -> Result<()> {
        let id = self.writable_database(by, database)?.info.id;
        if tables.iter().any(|table| !table.is_new) {
            self.check_database_has_no_queue(database)?;
        }
        self.check_free(id)?;
        self.check_stable_ids(tables.len())
    }

    pub(super) fn apply_extend_stables(
        &mut self,
        database: &str,
        tables: &[NeededTable],
        origin: Origin,
        time_ns: i64,
    ) -> Vec<Event> {
        let Ok(database) = self.catalog.database(database).cloned() else { return Vec::new() };
        let (mut stables, mut events) = (Vec::new(), Vec::new());
        for (table, step) in database.steps(tables) {
            let (stable, edits) = match step {
                Step::Create(schema) => {
                    let Some(uid) = self.issue_stable() else { continue };
                    events.extend(self.note_exact_stable(database.info.id, uid));
                    let (name, schema) = (table.name.clone(), Arc::new(schema));
                    (StableInfo { uid, name, schema, create_time_ns: time_ns, comment: None }, Vec::new())
                }
                Step::Extend(stable, edits) => {
                    (StableInfo { schema: Arc::new(stable.schema.edited(&edits)), ..stable.clone() }, edits)
                }
            };
            stables.push(DefinedStable { stable: Arc::new(stable), edits });
        }
        if stables.is_empty() {
            return vec![Event::Unchanged];
        }
        let kind = IntentKind::stable(StableDdl::Define { stables }, origin);
        events.extend(self.log_intent(database.info.id, kind, time_ns));
        events
    }
}

#[cfg(test)]
mod tests;
