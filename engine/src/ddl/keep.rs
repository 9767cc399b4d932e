//! KEEP of super tables and tables. The mnode stores it for all of them, so it is set after the statement's other work.

use std::collections::BTreeMap;

use futures::future::BoxFuture;
use model::{ErrorKind, Feature, KeepChange, Result};
use query::ast::{AlterTable, ObjectName, Statement};
use routing::MetadataChange;

use crate::engine::Engine;
use crate::privileges::writable;
use crate::resolve::{Found, FoundTable};
use crate::session::{Session, StatementContext};

/// What a statement may change of the KEEP of tables.
#[derive(Default)]
pub(super) struct KeepPlan {
    /// By database: the names, with their new KEEP. Without one, only the entries of dropped tables are removed.
    tables: BTreeMap<String, Vec<(String, Option<u64>)>>,
    is_alter: bool,
}

impl Engine {
    /// Checks every KEEP in a statement, before anything is created or changed.
    pub(super) fn plan_keeps<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        statement: &'a Statement,
    ) -> BoxFuture<'a, Result<KeepPlan>> {
        Box::pin(async move {
            let is_alter = matches!(statement, Statement::AlterTable { .. });
            let (mut plan, metadata) = (KeepPlan { is_alter, ..KeepPlan::default() }, self.cache.metadata());
            for (name, mut minutes) in named_tables(statement) {
                let database = cx.database_of(name).and_then(|name| writable(&metadata, &session.user, name));
                // The statement itself reports that.
                let Ok(database) = database else { return Ok(KeepPlan::default()) };
                if let Some(value) = minutes {
                    metadata.level().require(Feature::TableKeep)?;
                    database.check_table_keep(value)?;
                    // CREATE changes nothing of a table that exists.
                    if !is_alter
                        && (value == 0 || self.find(&database.info.name, &name.name).await?.is_some())
                    {
                        minutes = None;
                    }
                }
                let keeps = &database.info.options.table_keeps;
                if minutes.is_some() || !keeps.removals(&name.name).is_empty() {
                    plan.tables
                        .entry(database.info.name.clone())
                        .or_default()
                        .push((name.name.clone(), minutes));
                }
            }
            if matches!(statement, Statement::CreateTable { .. } | Statement::CreateChildren(_)) {
                for (name, tables) in &plan.tables {
                    let database = metadata.catalog().database(name)?;
                    let added = tables.iter().filter(|(_, minutes)| minutes.is_some()).count();
                    database
                        .check_table_keep_count(database.info.options.table_keeps.table_count() + added)?;
                }
            }
            Ok(plan)
        })
    }

    /// Carries out a plan, given the outcome of its statement. A CREATE or DROP that failed may have succeeded in some
    /// vgroups.
    pub(super) fn apply_keeps<'a>(
        &'a self,
        session: &'a Session,
        plan: KeepPlan,
        outcome: Result<()>,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            // A table that exists unexpectedly is that of another statement.
            if outcome
                .as_ref()
                .is_err_and(|error| plan.is_alter || matches!(error.code().kind(), ErrorKind::Exists))
            {
                return outcome;
            }
            for (database, tables) in plan.tables {
                if let Err(error) = self.set_keeps(session, database, tables).await {
                    let error = error.about("(the tables are changed, but their KEEP may not be)");
                    return outcome.and(Err(error));
                }
            }
            outcome
        })
    }

    async fn set_keeps(
        &self,
        session: &Session,
        database: String,
        tables: Vec<(String, Option<u64>)>,
    ) -> Result<()> {
        let (catalog, mut changes) = (self.cache.catalog(), Vec::new());
        let keeps = &catalog.database(&database)?.info.options.table_keeps;
        for (name, minutes) in tables {
            let found = self.find(&database, &name).await?.map(|found| match found {
                Found::Stable { stable, .. } => (stable.uid, Some(stable.uid)),
                Found::Table(FoundTable { table, .. }) => (table.uid, table.stable()),
            });
            changes
                .extend(keeps.removals(&name).into_iter().filter(|old| found != Some((old.uid, old.stable))));
            if let (Some((uid, stable)), Some(minutes)) = (found, minutes) {
                changes.push(KeepChange { uid, name, stable, minutes });
            }
        }
        if changes.is_empty() {
            return Ok(());
        }
        self.change_metadata(session, MetadataChange::SetTableKeeps { database, changes }).await
    }
}

/// The super tables and tables that a statement creates, drops or gives options, each with its KEEP.
fn named_tables(statement: &Statement) -> Vec<(&ObjectName, Option<u64>)> {
    match statement {
        Statement::CreateStable { name, options, .. }
        | Statement::CreateTable { name, options, .. }
        | Statement::AlterTable { name, change: AlterTable::Options(options), .. } => {
            vec![(name, options.keep_minutes)]
        }
        Statement::CreateChildren(children) => {
            children.iter().map(|child| (&child.name, child.options.keep_minutes)).collect()
        }
        Statement::DropTables(tables) => tables.iter().map(|table| (&table.name, None)).collect(),
        _ => Vec::new(),
    }
}
