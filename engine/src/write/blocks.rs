//! Routes write blocks to their vgroups.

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

/// A write that is queued in its vgroups. [`StartedWrite::finish`] waits for it.
pub struct StartedWrite {
    pending: Vec<(VgroupId, PendingWrite)>,
    /// Has the parts that could not be queued.
    outcomes: VgroupOutcomes,
}

impl StartedWrite {
    /// Waits until the write is as durable as `WAL_LEVEL` requires, and returns the number of rows.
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

/// The schema and placement that a columnar writer needs.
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
    /// The timestamps that vnodes accept at `now_ns`.
    pub fn times(&self, now_ns: i64) -> RangeInclusive<i64> {
        self.database.options.accepted_ticks(now_ns)
    }
}

impl Engine {
    /// Queues blocks in their vgroups. When this returns, no later write can overtake them.
    ///
    /// # Errors
    /// If the user lacks WRITE or a vgroup is offline; nothing is written then. [`StartedWrite::finish`] reports
    /// rejected rows.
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
                    .hint("the database may have been recreated: create a new writer"));
            }
            by_vgroup.entry(vgroup).or_default().push(block);
        }
        self.begin_parts(session, by_vgroup.into_iter().collect(), self.clock.now_ns()).await
    }

    /// Routes all parts before it queues the first. Every vgroup checks timestamps against the same `as_of_ns`.
    async fn begin_parts(
        &self,
        session: &Session,
        parts: Vec<(VgroupId, Vec<WriteBlock>)>,
        as_of_ns: i64,
    ) -> Result<StartedWrite> {
        let vnodes = parts.iter().map(|(vgroup, _)| self.vnode(*vgroup)).collect::<Result<Vec<_>>>()?;
        let mut pending = Vec::with_capacity(parts.len());
        let mut outcomes = VgroupOutcomes::default();
        let mut parts = vnodes.into_iter().zip(parts);
        while let Some((vnode, (vgroup, blocks))) = parts.next() {
            let replicated = session.origin.is_replication();
            let request =
                WriteRequest { blocks, replicated, as_of_ns: Some(as_of_ns), ..WriteRequest::default() };
            match vnode.begin_write(request).await {
                Ok(write) => pending.push((vgroup, write)),
                Err(error) => {
                    outcomes.fail(parts.by_ref().map(|(_, (unsent, _))| unsent).chain([vgroup]), error)
                }
            }
        }
        Ok(StartedWrite { pending, outcomes })
    }

    /// Describes `database.table` to a columnar writer.
    ///
    /// # Errors
    /// [`Code::TableNotExist`], also for a child table: its rows are written through the super table.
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

    /// Writes a plan made at `as_of_ns` and returns the number of rows. After a failure, `is_server_timed` tells
    /// whether a retry would get other timestamps.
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
