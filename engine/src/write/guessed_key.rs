//! Keeps a later load on the PostgreSQL port from overwriting the rows of another device, in a table whose key is a guess.
//!
//! No checked write may come between the check of the stored rows and the write that it allows. The sessions of one node
//! hold a lock on the table. In a cluster, a claim at the vgroup's leader also refuses the write if another node has begun
//! a check, and the check is then repeated. Unchecked writes are ignored: they could just as well replace the row a moment
//! later.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use arrow::array::ArrayRef;
use arrow::util::display::array_value_to_string;
use model::{Code, ColumnDef, Error, ErrorReason, Result, Retry, VgroupOutcomes, quote_name};
use query::insert::{InsertPlan, NormalRows, VgroupWrite};
use rand::RngExt as _;
use routing::layout::divide_block;
use tokio::time::{Instant, sleep};
use vnode::{ClaimMode, Fence, TableDdl};

use super::device_columns::may_name_device;
use super::keyless::{Columns, Keyless, column};
use super::written::Written;
use crate::engine::Engine;
use crate::session::{Session, StatementContext};

/// How often a statement is checked while other nodes check its table.
const ATTEMPTS_MAX: u32 = 40;
const PAUSE_MAX: Duration = Duration::from_secs(2);

impl Engine {
    /// Writes `plan`, unless a row would replace that of another device in one of the `guessed` tables.
    pub(super) async fn write_guarded(
        &self,
        session: &Session,
        cx: &StatementContext,
        plan: InsertPlan,
        mut guessed: Vec<&Keyless>,
        is_server_timed: &(dyn Fn() -> bool + Sync),
    ) -> Result<Written> {
        guessed.retain(|table| {
            table.rows.batches.iter().any(|batch| !device_columns(&table.rows, batch).is_empty())
        });
        guessed.sort_by_key(|table| table.id());
        let mut guards = Vec::with_capacity(guessed.len());
        for table in &guessed {
            guards.push(self.key_checks.lock(table.id()).await);
        }
        guessed.retain(|table| self.require_read(session, &table.rows.database.name).is_ok());
        if !guessed.is_empty() && self.needs_claims(session) {
            return Box::pin(self.write_claimed(session, cx, plan, guessed, is_server_timed)).await;
        }
        self.check_all(session, &guessed).await?;
        self.write_plan(session, plan, cx.now_ns, is_server_timed).await
    }

    /// Runs an INSERT with VALUES as the PostgreSQL port of a cluster does.
    #[cfg(test)]
    pub(crate) async fn insert_claimed(
        &self,
        session: &Session,
        cx: &StatementContext,
        sql: &str,
    ) -> Result<Written> {
        let cx = &StatementContext { is_postgres: true, ..cx.clone() };
        let mut plan = self.bind_insert(session, cx, sql, query::insert::parse_insert).await?;
        let tables = self.keyless_tables(cx, &mut plan).await?;
        self.write_claimed(session, cx, plan, tables.iter().collect(), &|| false).await
    }

    /// A session with a fence holds a claim already.
    fn needs_claims(&self, session: &Session) -> bool {
        session.fence.is_none() && self.cache.metadata().dnodes().count() > 1
    }

    /// Writes a plan whose checks need claims. An error says which vgroups were written, in any attempt.
    async fn write_claimed(
        &self,
        session: &Session,
        cx: &StatementContext,
        mut plan: InsertPlan,
        checks: Vec<&Keyless>,
        is_server_timed: &(dyn Fn() -> bool + Sync),
    ) -> Result<Written> {
        let mut outcomes = VgroupOutcomes::default();
        let ended = self.check_and_write(session, cx, &mut plan.writes, checks, &mut outcomes).await;
        if let Err(error) = ended {
            outcomes.fail(plan.writes.iter().map(|part| part.vgroup), error);
        }
        let retry =
            if outcomes.has_failed() && is_server_timed() { Retry::ServerTimedRows } else { Retry::Rows };
        outcomes.finish(retry)?;
        Ok(Written { rows: plan.affected, warnings: plan.warnings })
    }

    /// Checks and writes each part, until no other node has claimed its tables in between. A part that is written or has
    /// failed moves from `parts` to `outcomes`. It must not be sent again, because topics would deliver its rows twice.
    async fn check_and_write(
        &self,
        session: &Session,
        cx: &StatementContext,
        parts: &mut Vec<VgroupWrite>,
        mut checks: Vec<&Keyless>,
        outcomes: &mut VgroupOutcomes,
    ) -> Result<()> {
        for _ in 0..ATTEMPTS_MAX {
            let start = Instant::now();
            let holder = self.claim_written(session, parts).await?;
            self.check_all(session, &checks).await?;
            // A split ends all claims. A part that is divided even later is refused by both children, so none is half written.
            *parts = self.follow_splits(parts)?;
            let mut started = Vec::with_capacity(parts.len());
            for part in std::mem::take(parts) {
                let write = self.begin_parts(&holder, vec![part.clone()], cx.now_ns).await;
                started.push((part, write));
            }
            for (part, write) in started {
                match async { write?.finish().await }.await {
                    Err(error) if error.reason() == Some(ErrorReason::ClaimLost) => parts.push(part),
                    outcome => outcomes.record(part.vgroup, outcome),
                }
            }
            if parts.is_empty() {
                return Ok(());
            }
            if outcomes.has_failed() {
                break;
            }
            checks.retain(|check| parts.iter().any(|part| check.is_written_by(part)));
            // Back off: a new claim would end the other client's claim before its write has finished.
            let factor = rand::rng().random_range(1.0..4.0_f64);
            sleep(start.elapsed().min(PAUSE_MAX).mul_f64(factor)).await;
        }
        let run = parts.iter().flat_map(|part| &part.blocks).find_map(|block| block.runs.first());
        let checked = checks.first().map(|check| check.rows.table.as_str());
        let table = checked.or(run.map(|run| run.table.name.as_str())).unwrap_or("");
        let what = format!(
            "other clients keep changing {table}, so the rows cannot be checked against its guessed key"
        );
        Err(Error::text(Code::Conflict, what).hint(format!(
            "try again, or load the table through the PostgreSQL port of one node; if its key tells all devices \
             apart, turn this check off with ALTER TABLE {} COMMENT ''",
            quote_name(table)
        )))
    }

    /// Divides the parts whose vgroup has been split since they were routed.
    fn follow_splits(&self, parts: &[VgroupWrite]) -> Result<Vec<VgroupWrite>> {
        let mut routed = Vec::with_capacity(parts.len());
        for part in parts {
            let layout = self.cache.layout(part.database.id)?;
            if layout.vgroups.contains(&part.vgroup) {
                routed.push(part.clone());
                continue;
            }
            let mut shares = BTreeMap::new();
            for block in &part.blocks {
                divide_block(&layout, block, &mut shares)?;
            }
            for (vgroup, blocks) in shares {
                routed.push(VgroupWrite { database: Arc::clone(&layout), vgroup, blocks });
            }
        }
        Ok(routed)
    }

    /// Returns a session whose writes are refused once another client has claimed their table. It needs a claim on each
    /// table that it writes. These claims block no other writer and end with the next one, so they are not released.
    async fn claim_written(&self, session: &Session, writes: &[VgroupWrite]) -> Result<Session> {
        let mut tables = BTreeMap::new();
        for write in writes {
            for block in &write.blocks {
                for run in &block.runs {
                    let name: &str = &run.table.name;
                    tables.insert((write.database.id, name), &write.database);
                }
            }
        }
        let holder = rand::rng().random::<u64>();
        for ((_, name), database) in tables {
            let claim = TableDdl::Claim { name: name.to_owned(), holder, mode: ClaimMode::Turn };
            self.define_table(session, Arc::clone(database), name, claim).await?;
        }
        let mut session = session.clone();
        session.fence = Some(Fence::of_claim(holder));
        Ok(session)
    }

    async fn check_all(&self, session: &Session, checks: &[&Keyless]) -> Result<()> {
        for table in checks {
            for batch in &table.rows.batches {
                let (definitions, written): (Vec<_>, Vec<_>) =
                    device_columns(&table.rows, batch).into_iter().unzip();
                let keys = table.keys(batch)?;
                if definitions.is_empty() || keys.len() == 0 {
                    continue;
                }
                let mut stored =
                    self.stored_rows(session, table, &keys, (0..keys.len()).collect(), &definitions).await?;
                while let Some(found) = stored.next().await? {
                    for ((definition, new), old) in definitions.iter().zip(&written).zip(&found.columns) {
                        for &(stored_row, row) in &found.pairs {
                            compare(&table.rows, definition, (old, stored_row), (new, row))?;
                        }
                    }
                }
            }
        }
        Ok(())
    }
}

/// The columns outside the key that may name a device, and the values that `batch` writes to them.
fn device_columns<'a>(rows: &'a NormalRows, batch: &'a Columns) -> Vec<(&'a ColumnDef, &'a ArrayRef)> {
    let all = &rows.schema.columns;
    let devices = all.iter().enumerate().filter(|(at, column)| !column.is_key && may_name_device(all, *at));
    devices.filter_map(|(_, definition)| Some((definition, column(batch, definition.id)?))).collect()
}

/// Refuses two values of `device_column` for one key. NULL names no device.
fn compare(
    rows: &NormalRows,
    device_column: &ColumnDef,
    old: (&ArrayRef, usize),
    new: (&ArrayRef, usize),
) -> Result<()> {
    let text =
        |(values, row): (&ArrayRef, usize)| array_value_to_string(values, row).map_err(Error::internal);
    let (old, new) = (text(old)?, text(new)?);
    if old == new || old.is_empty() || new.is_empty() {
        return Ok(());
    }
    let (table, device_column, key) =
        (&rows.table, &device_column.name, rows.schema.key().map(|key| key.name.as_str()));
    let key = key.map(|key| format!(" and {key}")).unwrap_or_default();
    let what =
        format!("a row of {table} would replace one with the same time{key}, but another {device_column}");
    let quoted = quote_name(table);
    Err(Error::text(Code::RowsCollide, what).hint(format!(
        "send all devices in one load, as with pd.concat(frames) and if_exists=\"replace\", or use a super table; if \
         {device_column} does not identify a device, turn this check off with ALTER TABLE {quoted} COMMENT ''"
    )))
}
