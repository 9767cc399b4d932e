//! KEEP of super tables and tables. The mnode stores it for all of them, so it is set after the statement's other work.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::BoxFuture;
use model::{ErrorKind, KeepChange, Result, quote_name};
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
    /// The tables that CREATE found with another KEEP than it names.
    unchanged: Vec<String>,
}

impl KeepPlan {
    /// IF NOT EXISTS never sets a KEEP, which would delete rows. So it must say when one is missing, as after a CREATE that
    /// failed halfway.
    pub(super) fn note(&self) -> Option<String> {
        let (first, others) = self.unchanged.split_first()?;
        let more = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
        Some(format!(
            "CREATE does not change the KEEP of {}{more}, which existed: use ALTER TABLE .. KEEP",
            quote_name(first)
        ))
    }
}

/// The KEEP that a super table or table has itself, or 0.
fn own_keep(found: &Found) -> u64 {
    let own = match found {
        Found::Stable { database, stable } => database.options.table_keeps.of_stable(stable.uid),
        Found::Table(FoundTable { database, table, .. }) => {
            database.options.table_keeps.of_table(table.stable(), &table.name, table.uid)
        }
    };
    own.unwrap_or(0)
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
                // The statement reports this error when it runs.
                let Ok(database) = database else { return Ok(KeepPlan::default()) };
                if let Some(value) = minutes {
                    database.check_table_keep(value)?;
                    if !is_alter {
                        let existing = self.find(&database.info.name, &name.name).await?;
                        if existing.as_ref().is_some_and(|found| own_keep(found) != value) {
                            plan.unchanged.push(name.name.clone());
                        }
                        minutes = (existing.is_none() && value > 0).then_some(value);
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
            // After an "exists" error, the table was created by another statement, so its KEEP must not change.
            if outcome
                .as_ref()
                .is_err_and(|error| plan.is_alter || matches!(error.code().kind(), ErrorKind::Exists))
            {
                return outcome;
            }
            let mut applied = Ok(());
            for (database, tables) in plan.tables {
                let set = self.set_keeps(session, database, tables).await;
                applied = applied.and(set);
            }
            if plan.is_alter {
                return applied;
            }
            outcome.and(applied.map_err(|error| {
                error
                    .about("(the tables are created or dropped, but their KEEP may not be)")
                    .hint("after CREATE, set it with ALTER TABLE .. KEEP; repeat a DROP with IF EXISTS")
            }))
        })
    }

    /// If a vgroup does not answer, the tables of the other vgroups are still changed.
    async fn set_keeps(
        &self,
        session: &Session,
        database: String,
        tables: Vec<(String, Option<u64>)>,
    ) -> Result<()> {
        let (catalog, mut changes) = (self.cache.catalog(), Vec::new());
        let info = &catalog.database(&database)?.info;
        let (keeps, mut lookups, mut failed_vgroups) = (&info.options.table_keeps, Ok(()), BTreeSet::new());
        for (name, minutes) in tables {
            let vgroup = info.vgroup_of(&name);
            if failed_vgroups.contains(&vgroup) {
                continue;
            }
            let found = match self.find(&database, &name).await {
                Ok(found) => found,
                Err(error) => {
                    failed_vgroups.insert(vgroup);
                    lookups = Err(error);
                    continue;
                }
            };
            let found = found.map(|found| match found {
                Found::Stable { stable, .. } => (stable.uid, Some(stable.uid)),
                Found::Table(FoundTable { table, .. }) => (table.uid, table.stable()),
            });
            changes
                .extend(keeps.removals(&name).into_iter().filter(|old| found != Some((old.uid, old.stable))));
            if let (Some((uid, stable)), Some(minutes)) = (found, minutes) {
                changes.push(KeepChange { uid, name, stable, minutes });
            }
        }
        if !changes.is_empty() {
            self.change_metadata(session, MetadataChange::SetTableKeeps { database, changes }).await?;
        }
        lookups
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
