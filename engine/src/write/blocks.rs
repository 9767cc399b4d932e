//! Routes write blocks to their vgroups.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::{BoxFuture, try_join_all};
use mnode::Catalog;
use model::{
    AcceptedTimes, Clock as _, Code, DatabaseInfo, Error, Result, Retry, TableKind, TableSchema, TableUid,
    VgroupId, VgroupOutcomes,
};
use proto::write::WriteBlock;
use query::ast::ObjectName;
use query::insert::{InsertPlan, VgroupWrite};
use routing::PendingWrite;
use routing::layout::{divide_block, divide_write, join_writes};
use vnode::{Ack, Fence, WriteRequest};

use super::written::Written;
use crate::engine::Engine;
use crate::privileges::writable;
use crate::resolve::{Found, FoundTable, Routed};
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
    #[inline(never)]
    pub fn finish(self) -> BoxFuture<'static, Result<u64>> {
        Box::pin(async move { self.outcomes().await.finish(Retry::Rows) })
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
    name: String,
}

impl WriteTarget {
    /// The timestamps that vnodes accept at `now_ns`.
    pub fn times(&self, now_ns: i64) -> AcceptedTimes {
        let options = &self.database.options;
        match self.stable {
            Some(stable) => options.children_times(stable, self.schema.sole_policy(), now_ns),
            None => options
                .accepted_ticks_within(options.table_keep_minutes(None, &self.name, Some("")), now_ns)
                .into(),
        }
    }
}

impl Engine {
    /// Queues blocks in their vgroups. When this returns, no later write can overtake them.
    ///
    /// # Errors
    /// If the user lacks WRITE or a vgroup is offline; nothing is written then. [`StartedWrite::finish`] reports
    /// rejected rows.
    #[inline(never)]
    pub fn start_write<'a>(
        &'a self,
        session: &'a Session,
        database: &'a str,
        blocks: Vec<(VgroupId, WriteBlock)>,
    ) -> BoxFuture<'a, Result<StartedWrite>> {
        Box::pin(self.cache.guard(async move {
            let metadata = self.cache.metadata();
            let info = &writable(&metadata, &session.user, database)?.info;
            let mut by_vgroup: BTreeMap<VgroupId, Vec<WriteBlock>> = BTreeMap::new();
            for (vgroup, block) in blocks {
                if info.vgroups.contains(&vgroup) {
                    by_vgroup.entry(vgroup).or_default().push(block);
                } else if may_be_split(metadata.catalog(), info, vgroup) {
                    divide_block(info, &block, &mut by_vgroup)?;
                } else {
                    return Err(Error::with(
                        Code::InvalidVgroup,
                        format!("vgroup={vgroup} database={database}"),
                    )
                    .hint("the database may have been recreated: create a new writer"));
                }
            }
            let parts = by_vgroup.into_iter();
            let parts =
                parts.map(|(vgroup, blocks)| VgroupWrite { database: Arc::clone(info), vgroup, blocks });
            self.begin_parts(session, parts.collect(), self.clock.now_ns()).await
        }))
    }

    /// Routes all parts before it queues the first. Every vgroup checks timestamps against the same `as_of_ns`.
    pub(super) async fn begin_parts(
        &self,
        session: &Session,
        parts: Vec<VgroupWrite>,
        as_of_ns: i64,
    ) -> Result<StartedWrite> {
        let vnodes = parts.iter().map(|part| self.route_part(&part.database, part.vgroup));
        let vnodes = vnodes.collect::<Result<Vec<_>>>()?;
        let mut pending = Vec::with_capacity(parts.len());
        let mut outcomes = VgroupOutcomes::default();
        let mut parts = vnodes.into_iter().zip(parts);
        while let Some((vnode, VgroupWrite { database, vgroup, blocks })) = parts.next() {
            let replicated = session.origin.is_replication();
            let (as_of_ns, fence) = (Some(as_of_ns), session.fence);
            let generated = if session.generates_times { (0..blocks.len()).collect() } else { Vec::new() };
            let begin = async {
                let ack = match &vnode {
                    Ok(vnode) => session.ack(&database, vgroup, &**vnode).await?,
                    Err(_) => Ack::Durable,
                };
                let request = WriteRequest {
                    blocks,
                    replicated,
                    as_of_ns,
                    fence,
                    generated,
                    ack,
                    ..WriteRequest::default()
                };
                self.begin_part(&database, vnode, Arc::new(request)).await
            };
            match begin.await {
                Ok(write) => pending.push((vgroup, write)),
                Err(error) => {
                    outcomes.fail(parts.by_ref().map(|(_, unsent)| unsent.vgroup).chain([vgroup]), error)
                }
            }
        }
        Ok(StartedWrite { pending, outcomes })
    }

    /// Queues a write that was routed by `layout`. If its vgroup has been split, it is queued in the children before
    /// this returns, so the caller's next write cannot overtake it.
    #[inline(never)]
    pub fn begin_part<'a>(
        &'a self,
        layout: &'a DatabaseInfo,
        vnode: Routed,
        request: Arc<WriteRequest>,
    ) -> BoxFuture<'a, Result<PendingWrite>> {
        Box::pin(async move {
            let layout = match async { vnode?.begin_write(Arc::clone(&request)).await }.await {
                Ok(pending) => return Ok(pending),
                Err(error) => self.await_new_layout(layout, error).await?,
            };
            let mut pending = Vec::new();
            for (vgroup, part) in divide_write(&layout, &request)? {
                let begun = self.begin_part(&layout, self.vnode(vgroup), part).await;
                pending.push(begun.unwrap_or_else(|error| Box::pin(std::future::ready(Err(error)))));
            }
            Ok(join_writes(pending))
        })
    }

    /// Makes the answered changes of a database durable at every `WAL_LEVEL`. Returns the layout whose vgroups it has synced,
    /// which is newer after a split.
    ///
    /// # Errors
    /// A vgroup is offline or cannot sync.
    #[inline(never)]
    pub fn sync_database(&self, mut layout: Arc<DatabaseInfo>) -> BoxFuture<'_, Result<Arc<DatabaseInfo>>> {
        Box::pin(async move {
            loop {
                let sync = |vgroup| async move { self.vnode(vgroup)?.fence(Fence::SYNC).await };
                let syncs = Vec::from_iter(layout.vgroups.iter().copied().map(sync));
                match try_join_all(syncs).await {
                    Ok(_) => return Ok(layout),
                    Err(error) => layout = self.await_new_layout(&layout, error).await?,
                }
            }
        })
    }

    /// Describes `database.table` to a columnar writer.
    ///
    /// # Errors
    /// [`Code::TableNotExist`], also for a child table: its rows are written through the super table.
    #[inline(never)]
    pub fn write_target<'a>(
        &'a self,
        session: &'a Session,
        database: &'a str,
        table: &'a str,
    ) -> BoxFuture<'a, Result<WriteTarget>> {
        Box::pin(self.cache.guard(async move {
            self.require_write(session, database)?;
            match self.find(database, table).await? {
                Some(Found::Stable { database, stable }) => Ok(WriteTarget {
                    database,
                    stable: Some(stable.uid),
                    schema: Arc::clone(&stable.schema),
                    name: stable.name.clone(),
                }),
                Some(Found::Table(FoundTable { database, table, .. })) => match &table.kind {
                    TableKind::Normal { schema } => Ok(WriteTarget {
                        database,
                        stable: None,
                        schema: Arc::clone(schema),
                        name: table.name.clone(),
                    }),
                    TableKind::Child { .. } => Err(Error::with(Code::TableNotExist, &table.name)
                        .hint("write to its super table, naming the child")),
                },
                None => Err(self.no_such_table(database, &ObjectName::new(Some(database), table)).await),
            }
        }))
    }

    /// Writes a plan made at `as_of_ns`. After a failure, `is_server_timed` tells
    /// whether a retry would get other timestamps.
    #[inline(never)]
    pub fn write_plan<'a>(
        &'a self,
        session: &'a Session,
        plan: InsertPlan,
        as_of_ns: i64,
        is_server_timed: &'a (dyn Fn() -> bool + Sync),
    ) -> BoxFuture<'a, Result<Written>> {
        Box::pin(async move {
            let outcomes = self.begin_parts(session, plan.writes, as_of_ns).await?.outcomes().await;
            let retry =
                if outcomes.has_failed() && is_server_timed() { Retry::ServerTimedRows } else { Retry::Rows };
            outcomes.finish(retry)?;
            Ok(Written { rows: plan.affected, warnings: plan.warnings })
        })
    }
}

/// Whether a writer that names `vgroup`, which is not live in `database`, can have been opened before a split. A parent
/// is forgotten after its WAL has expired, and the writer may outlive it.
fn may_be_split(catalog: &Catalog, database: &DatabaseInfo, vgroup: VgroupId) -> bool {
    database.is_retired(vgroup)
        || (!database.splits.slots.is_empty()
            && database.vgroups.last().is_some_and(|newest| vgroup < *newest)
            && catalog.database_of(vgroup).is_none())
}
