//! Writes the plan of an INSERT, COPY or upload.
//!
//! In a table without a declared key, a row never replaces another row of its load. The first load that repeats a key gives
//! the table a hidden one. If the table cannot get it, different rows are refused and identical ones merged.

use std::sync::Arc;

use arrow::array::AsArray as _;
use arrow::datatypes::Int64Type;
use futures::future::BoxFuture;
use model::{Code, Error, HIDDEN_KEY, Result, TableInfo, quote_name};
use query::insert::InsertPlan;
use query::literal::Warnings;

use super::hidden_key;
use super::keyless::{Keyless, changed_meanwhile, hidden_key_schema};
use super::template::run_planning;
use super::written::Written;
use crate::engine::Engine;
use crate::load::{Load, LoadKeys, LoadState};
use crate::session::{Session, StatementContext};

/// Tells whether a retry would get other timestamps.
type IsServerTimed<'a> = &'a (dyn Fn() -> bool + Sync);

impl Engine {
    pub(super) fn write_statement<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        plan: InsertPlan,
        is_server_timed: IsServerTimed<'a>,
    ) -> BoxFuture<'a, Result<Written>> {
        self.write_batch(session, cx, plan, None, is_server_timed)
    }

    /// With the `keys` of the statement's earlier batches, it warns of rows that replace theirs.
    pub(super) fn write_batch<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        mut plan: InsertPlan,
        keys: Option<&'a mut LoadKeys>,
        is_server_timed: IsServerTimed<'a>,
    ) -> BoxFuture<'a, Result<Written>> {
        Box::pin(async move {
            let tables = self.keyless_tables(cx, &mut plan).await?;
            if !tables.is_empty() {
                let load = cx.load.clone().unwrap_or_default();
                return self.write_in_load(session, cx, plan, tables, &load, is_server_timed).await;
            }
            if let Some(keys) = keys {
                keys.record(&self.requests, &mut plan).await?;
            }
            self.write_plan(session, plan, cx.now_ns, is_server_timed).await
        })
    }

    /// `tables` are the [`Self::keyless_tables`] of `plan`.
    pub(super) fn write_in_load<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        plan: InsertPlan,
        mut tables: Vec<Keyless>,
        load: &'a Load,
        is_server_timed: IsServerTimed<'a>,
    ) -> BoxFuture<'a, Result<Written>> {
        Box::pin(async move {
            let load = &mut *load.lock().await;
            load.index(&self.requests).await?;
            // Only a write to one vgroup fails as a whole.
            let may_retry = plan.writes.len() == 1 && tables.iter().any(|table| !table.has_hidden_key());
            let spare = may_retry.then(|| plan.clone());
            let written = self.write_keyless(session, cx, plan, &mut tables, load, is_server_timed).await;
            let (Err(error), Some(plan)) = (&written, spare) else { return written };
            if error.code() == Code::OutcomeUnknown {
                return written;
            }
            // Another session may have given a table its hidden key meanwhile.
            let mut has_changed = false;
            for table in tables.iter_mut().filter(|table| table.may_get_key() && !table.is_rekeying) {
                drop(self.key_checks.lock(table.id()).await);
                if let Ok(Some(new)) = self.rekeyed_table(table).await {
                    self.follow_rekey(session, table, new, load).await?;
                    has_changed = true;
                }
            }
            if !has_changed {
                return written;
            }
            self.write_keyless(session, cx, plan, &mut tables, load, is_server_timed).await
        })
    }

    fn write_keyless<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        mut plan: InsertPlan,
        tables: &'a mut [Keyless],
        load: &'a mut LoadState,
        is_server_timed: IsServerTimed<'a>,
    ) -> BoxFuture<'a, Result<Written>> {
        Box::pin(async move {
            for table in tables.iter_mut().filter(|table| !table.has_hidden_key()) {
                plan.warnings += self.keep_rows_apart(session, table, load).await?;
            }
            let (hidden, plain): (Vec<&Keyless>, Vec<_>) =
                tables.iter().partition(|table| table.has_hidden_key());
            load.identical.begin_write(&self.requests).await?;
            for table in hidden {
                let arrays = table.rows.batches.iter().flatten();
                let bytes = arrays.map(|(_, values)| values.get_buffer_memory_size()).sum();
                run_planning(bytes, || hidden_key::add_rows(&mut plan, table, &mut load.identical))?;
            }
            let guessed =
                plain.iter().copied().filter(|table| cx.is_postgres && table.has_guessed_key()).collect();
            let written = self.write_guarded(session, cx, plan, guessed, is_server_timed).await;
            let written = written.inspect_err(|_| load.identical.cancel_write())?;
            for table in plain {
                for batch in &table.rows.batches {
                    load.add(table.id(), table.keys(batch)?);
                }
            }
            Ok(written)
        })
    }

    /// Gives the table a hidden key if the load repeats a key.
    async fn keep_rows_apart(
        &self,
        session: &Session,
        table: &mut Keyless,
        load: &mut LoadState,
    ) -> Result<Warnings> {
        let repeated = self.repeated_keys(session, table, load).await?;
        let mut warnings = Warnings::default();
        if repeated.has_different || (repeated.identical > 0 && !load.may_resend) || table.rows.merged > 0 {
            match self.rekey_obstacle(session, table) {
                None => {
                    table.is_rekeying = true;
                    self.rekey(session, table).await?;
                    let new = self
                        .rekeyed_table(table)
                        .await?
                        .ok_or_else(|| changed_meanwhile(&table.rows.table))?;
                    self.follow_rekey(session, table, new, load).await?;
                    warnings.has_added_key = true;
                    return Ok(warnings);
                }
                Some(obstacle) if repeated.has_different => return Err(refusal(table, obstacle)),
                Some(_) => {}
            }
        }
        warnings.replaced = repeated.identical;
        warnings.has_corrected = repeated.has_correction;
        Ok(warnings)
    }

    /// The table that now has the name of `table`, if it has a hidden key.
    async fn rekeyed_table(&self, table: &Keyless) -> Result<Option<Arc<TableInfo>>> {
        let current = self.current_table(&table.rows.database, &table.rows.table).await?;
        Ok(current.filter(|current| hidden_key_schema(current).is_some()))
    }

    /// Directs the rows to `new`. Those that the load wrote to the old table count as the first of their identical rows.
    async fn follow_rekey(
        &self,
        session: &Session,
        table: &mut Keyless,
        new: Arc<TableInfo>,
        load: &mut LoadState,
    ) -> Result<()> {
        if load.has_written_to(table.id()) && self.require_read(session, &table.rows.database.name).is_ok() {
            let mut stored = self.select_keyed(session, table, &[HIDDEN_KEY], "").await?;
            while let Some((keys, columns)) = stored.next().await? {
                let hashes = columns.first().and_then(|hashes| hashes.as_primitive_opt::<Int64Type>());
                let hashes = hashes.ok_or_else(|| Error::internal("a query lacks the hidden key"))?.values();
                let own =
                    hashes.iter().enumerate().filter(|(row, _)| load.has_written(table.id(), &keys, *row));
                let own = Vec::from_iter(own.map(|(_, hash)| hash.cast_unsigned()));
                load.identical.number((table.rows.database.id, new.uid), &own);
                load.identical.begin_write(&self.requests).await?;
            }
        }
        table.info = new;
        Ok(())
    }
}

fn refusal(table: &Keyless, obstacle: &str) -> Error {
    let (name, key) = (&table.rows.table, table.rows.schema.key());
    let key = key.map(|key| format!(" and {}", key.name)).unwrap_or_default();
    let what = format!(
        "two different rows of this load have the same time{key}, and {name} cannot get a hidden key to keep both, \
         because {obstacle}"
    );
    Error::text(Code::RowsCollide, what).hint(format!(
        "remove that cause, or create the table again, as pandas does with if_exists=\"replace\"; to keep only the \
         last row of each key, run ALTER TABLE {} COMMENT ''",
        quote_name(name)
    ))
}
