//! Rows on their way to the shards: INSERT text, lines and columnar writes, one path from the blocks on.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use model::{
    Clock as _, Code, DatabaseInfo, Error, Result, Retry, TableKind, TableSchema, TableUid, VgroupId,
    VgroupOutcomes,
};
use proto::write::WriteBlock;
use query::ast::ObjectName;
use query::insert::InsertPlan;
use vnode::WriteRequest;

use crate::engine::Engine;
use crate::privileges::writable;
use crate::resolve::{Found, FoundTable};
use crate::routing::PendingWrite;
use crate::session::Session;

/// A write that stands in its shards' queues, in order; [`StartedWrite::finish`] waits for it.
pub struct StartedWrite {
    pending: Vec<(VgroupId, PendingWrite)>,
    /// Has the parts that could not be queued.
    outcomes: VgroupOutcomes,
}

impl StartedWrite {
    /// Waits until all of it is written, as durable as the database's WAL level says; answers the rows.
    ///
    /// # Errors
    /// The first failure, which says so if other vgroups were written.
    pub async fn finish(self) -> Result<u64> {
        self.outcomes().await.finish(Retry::Rows)
    }

    async fn outcomes(mut self) -> VgroupOutcomes {
        for (vgroup, pending) in self.pending {
            self.outcomes.record(vgroup, pending.await.map(|outcome| outcome.affected_rows));
        }
        self.outcomes
    }
}

/// What a columnar writer must know of its table.
#[derive(Debug)]
pub struct WriteTarget {
    /// Database.
    pub database: Arc<DatabaseInfo>,
    /// The super table; `None` for a normal table.
    pub stable: Option<TableUid>,
    /// Columns and tags.
    pub schema: Arc<TableSchema>,
}

impl WriteTarget {
    /// Ticks that a row may carry at `now_ns`, as the shards check it.
    pub fn times(&self, now_ns: i64) -> RangeInclusive<i64> {
        self.database.options.accepted_ticks(now_ns)
    }
}

impl Engine {
    /// Hands blocks to their shards. When this answers, their order against later writes is fixed.
    ///
    /// # Errors
    /// A shard that is off-line: nothing is written then. What a shard refuses is reported by [`StartedWrite::finish`].
    pub async fn start_write(
        &self,
        session: &Session,
        database: &str,
        blocks: Vec<(VgroupId, WriteBlock)>,
    ) -> Result<StartedWrite> {
        let info = Arc::clone(&writable(&self.cache.metadata(), &session.user, database)?.info);
        let mut by_vgroup: BTreeMap<VgroupId, Vec<WriteBlock>> = BTreeMap::new();
        for (vgroup, block) in blocks {
            if !info.vgroups.contains(&vgroup) {
                return Err(Error::with(Code::InvalidVgroup, format!("vgroup={vgroup} database={database}"))
                    .hint("ask for the database's vgroups again"));
            }
            by_vgroup.entry(vgroup).or_default().push(block);
        }
        self.begin_parts(session, by_vgroup.into_iter().collect(), self.clock.now_ns()).await
    }

    /// Hands the parts of one write to their shards, which all judge times as of `as_of_ns`. Every shard is looked up
    /// before the first of them gets anything.
    async fn begin_parts(
        &self,
        session: &Session,
        parts: Vec<(VgroupId, Vec<WriteBlock>)>,
        as_of_ns: i64,
    ) -> Result<StartedWrite> {
        let shards = parts.iter().map(|(vgroup, _)| self.vnode(*vgroup)).collect::<Result<Vec<_>>>()?;
        let mut pending = Vec::with_capacity(parts.len());
        let mut outcomes = VgroupOutcomes::default();
        let mut parts = shards.into_iter().zip(parts);
        while let Some((shard, (vgroup, blocks))) = parts.next() {
            let replicated = session.origin.is_replication();
            let request = WriteRequest { blocks, replicated, as_of_ns: Some(as_of_ns) };
            match shard.begin_write(request).await {
                Ok(write) => pending.push((vgroup, write)),
                Err(error) => {
                    outcomes.fail(parts.by_ref().map(|(_, (unsent, _))| unsent).chain([vgroup]), error)
                }
            }
        }
        Ok(StartedWrite { pending, outcomes })
    }

    /// What a columnar writer must know of `database.table`.
    ///
    /// # Errors
    /// [`Code::TableNotExist`]; for a child table too: rows of children are written through their super table.
    pub async fn write_target(&self, session: &Session, database: &str, table: &str) -> Result<WriteTarget> {
        self.require_write(session, database)?;
        match self.find(database, table).await? {
            Some(Found::Stable { database, stable }) => {
                Ok(WriteTarget { database, stable: Some(stable.uid), schema: Arc::clone(&stable.schema) })
            }
            Some(Found::Table(FoundTable { database, table, .. })) => match &table.kind {
                TableKind::Normal { schema } => {
                    Ok(WriteTarget { database, stable: None, schema: Arc::clone(schema) })
                }
                TableKind::Child { .. } => Err(Error::with(Code::TableNotExist, &table.name)
                    .hint("write to its super table, naming the child")),
            },
            None => Err(self.no_such_table(database, &ObjectName::new(Some(database), table)).await),
        }
    }

    /// Writes what was planned at `as_of_ns`, one write a vgroup; answers the rows. `is_server_timed` is asked after a
    /// failure whether some timestamps came from the clock.
    pub(super) async fn write_plan(
        &self,
        session: &Session,
        plan: InsertPlan,
        as_of_ns: i64,
        is_server_timed: impl FnOnce() -> bool,
    ) -> Result<u64> {
        let parts = plan.writes.into_iter().map(|write| (write.vgroup, write.blocks)).collect();
        let outcomes = self.begin_parts(session, parts, as_of_ns).await?.outcomes().await;
        let retry =
            if outcomes.has_failed() && is_server_timed() { Retry::ServerTimedRows } else { Retry::Rows };
        outcomes.finish(retry)?;
        Ok(plan.affected)
    }
}
