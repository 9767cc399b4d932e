//! Gives tables the columns and tags that ingested values need, with one schema change for a whole request.
//!
//! No lock prevents schema changes between the check of the values and the change. A change only says what must exist, and
//! the writer checks its values again afterwards. So it is safe beside writers and DDL on any node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::future::BoxFuture;
use ingest::{FoundStable, NeededSchema, SchemaCache};
use mnode::Database;
use model::{Clock as _, Code, Error, ErrorKind, NeededTable, Result, TableKind, TableSchema, TableUid};
use vnode::{TableChange, TableDdl};

use super::retype::{is_server_fault, retry_if_unchecked};
use crate::engine::Engine;
use crate::session::Session;

/// The super table that holds the measurement or metric `name`.
#[must_use]
pub fn find_stable(database: &Database, name: &str) -> Option<FoundStable> {
    ingest::find_stable(name, &|name| {
        let info = Arc::clone(database.stables.get(name)?);
        Some(FoundStable { folds_names: database.folds_names(&info), info })
    })
}

/// What one table lacks.
struct Extension {
    /// The index of its `NeededSchema` in the request.
    index: usize,
    table: NeededTable,
    /// The table that it was derived from.
    current: Option<(TableUid, Arc<TableSchema>)>,
}

impl Engine {
    /// What the writers of this node remember about schemas.
    pub fn schema_cache(&self) -> &Arc<SchemaCache> {
        &self.schemaless.schemas
    }

    /// Creates and extends the tables of `needs`, and returns a result for each. After `Ok`, the writer must check its values
    /// again: the table has changed, or the [cache](Self::schema_cache) now rejects a value. `Err` refuses that table.
    ///
    /// # Errors
    /// Those that concern the whole request, such as a missing privilege or an offline vgroup.
    #[inline(never)]
    pub fn extend_schemas<'a>(
        &'a self,
        session: &'a Session,
        database: &'a str,
        needs: &'a [&NeededSchema],
    ) -> BoxFuture<'a, Result<Vec<Result<()>>>> {
        Box::pin(async move {
            let mut results = vec![Ok(()); needs.len()];
            if !needs.iter().any(|need| need.is_changed()) {
                return Ok(results);
            }
            self.require_write(session, database)?;
            let _ddl_lock = self.schemaless.lock_ddl(database).await;
            let found = Arc::clone(self.cache.catalog().database(database)?);
            let extensions = self.extensions(&found, needs, &mut results).await?;
            // A refused widening may reject a point, and with it the whole request, which must then change no schema.
            if !self.prepare_widening(session, database, &extensions).await? {
                return Ok(results);
            }
            let (normal, stables): (Vec<_>, Vec<_>) =
                extensions.into_iter().partition(|it| needs[it.index].is_normal());
            self.extend_stables(session, database, stables, &mut results).await?;
            for Extension { index, table: NeededTable { name, columns, .. }, .. } in normal {
                let ddl = TableDdl::Alter { name: name.clone(), change: TableChange::Extend(columns) };
                if let Err(error) = self.define_table(session, Arc::clone(&found.info), &name, ddl).await {
                    results[index] = refusal(error)?;
                }
            }
            Ok(results)
        })
    }

    /// Compares the needs with the current tables. A table that is needed twice is extended for its first need.
    async fn extensions(
        &self,
        database: &Database,
        needs: &[&NeededSchema],
        results: &mut [Result<()>],
    ) -> Result<Vec<Extension>> {
        let (mut names, mut extensions, mut in_vnodes) = (BTreeSet::new(), Vec::new(), Vec::new());
        let mut extend = |index: usize, current: Option<(TableUid, Arc<TableSchema>)>| {
            let table = needs[index].changes(current.as_ref().map(|(uid, schema)| (*uid, &**schema)));
            extensions.extend(table.map(|table| Extension { index, table, current }));
        };
        for (index, need) in needs.iter().enumerate() {
            if !need.is_changed() || !names.insert(need.name()) {
                continue;
            }
            match database.stables.get(need.name()).filter(|_| !need.is_normal()) {
                Some(stable) => extend(index, Some((stable.uid, Arc::clone(&stable.schema)))),
                None => in_vnodes.push(index),
            }
        }
        // The mnode knows neither normal tables, nor whether a child table has the name of a new super table.
        let asked = Vec::from_iter(in_vnodes.iter().map(|index| (database.info.id, needs[*index].name())));
        for (index, table) in in_vnodes.into_iter().zip(self.lookup_tables(&asked).await?) {
            let Some(table) = table else {
                extend(index, None);
                continue;
            };
            match &table.kind {
                TableKind::Normal { schema } if needs[index].is_normal() => {
                    extend(index, Some((table.uid, Arc::clone(schema))));
                }
                _ if needs[index].is_normal() => {}
                _ => {
                    let hint = "a child or normal table has the name of the super table: drop it, or use another name";
                    results[index] = Err(Error::with(Code::TableExists, &table.name).hint(hint));
                }
            }
        }
        Ok(extensions)
    }

    /// Whether every column may get its wider number type. Refusals are recorded in the schema cache.
    async fn prepare_widening(
        &self,
        session: &Session,
        database: &str,
        extensions: &[Extension],
    ) -> Result<bool> {
        let mut are_allowed = true;
        for Extension { table, current, .. } in extensions {
            let widened = table.columns.iter().filter(|column| column.replaces.is_some());
            let widened = Vec::from_iter(widened.map(|column| (column.name.as_str(), column.data_type)));
            let Some((uid, schema)) = current.as_ref().filter(|_| !widened.is_empty()) else { continue };
            let answers = match self.prepare_retypes(session, database, &table.name, &widened).await {
                Ok(answers) => answers,
                Err(error) => match refusal(error)? {
                    Ok(()) => return Ok(false),
                    Err(error) => vec![Err(error); widened.len()],
                },
            };
            let refused =
                widened.iter().zip(answers).filter_map(|((name, _), answer)| Some((*name, answer.err()?)));
            let mut refused = BTreeMap::from_iter(refused);
            are_allowed &= refused.is_empty();
            for column in &schema.columns {
                if let Some(reason) = refused.remove(column.name.as_str()) {
                    self.schema_cache().refuse(*uid, column, reason, self.clock.now_ns());
                }
            }
        }
        Ok(are_allowed)
    }

    async fn extend_stables(
        &self,
        session: &Session,
        database: &str,
        extensions: Vec<Extension>,
        results: &mut [Result<()>],
    ) -> Result<()> {
        if extensions.is_empty() {
            return Ok(());
        }
        let tables = extensions.iter().map(|extension| extension.table.clone()).collect();
        let answers = self.mnode.extend_stables(&session.user, session.origin, database, tables).await;
        let answers = match answers.map_err(retry_if_unchecked) {
            Err(error) if is_concurrent_change(&error) => return Ok(()),
            answers => answers?,
        };
        let catalog = self.cache.catalog();
        let stables = &catalog.database(database)?.stables;
        for (Extension { index, table, current }, answer) in extensions.into_iter().zip(answers) {
            // If another client has changed the table, the next check finds the single values that no longer fit.
            let now = stables.get(&table.name).map(|stable| (stable.uid, stable.schema.version));
            if let Err(error) = answer
                && now == current.map(|(uid, schema)| (uid, schema.version))
            {
                results[index] = refusal(error)?;
            }
        }
        Ok(())
    }
}

/// The result of a table whose change has failed, or the error of the whole request.
fn refusal(error: Error) -> Result<Result<()>> {
    let error = retry_if_unchecked(error);
    if is_concurrent_change(&error) {
        Ok(Ok(()))
    } else if is_server_fault(&error) || error.code().kind() == ErrorKind::Denied {
        Err(error)
    } else {
        Ok(Err(error))
    }
}

/// Whether a schema change failed because of a concurrent write, concurrent DDL or a failover. The next check shows what is
/// still needed.
fn is_concurrent_change(error: &Error) -> bool {
    use Code::{InvalidColumn, LossyTypeChange, OutcomeUnknown, StableNotExist, TableNotExist};
    matches!(error.code(), InvalidColumn | LossyTypeChange | OutcomeUnknown | StableNotExist | TableNotExist)
}
