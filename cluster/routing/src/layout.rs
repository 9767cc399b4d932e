//! Follows a database's layout through SPLIT VGROUP.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use arrow::array::{BooleanArray, BooleanBufferBuilder};
use arrow::compute::FilterBuilder;
use futures::future::{BoxFuture, join_all};
use model::{Code, DatabaseId, DatabaseInfo, Error, Result, Version, VgroupId};
use proto::write::{TableRun, WriteBlock};
use vnode::{WriteOutcome, WriteRequest};

use crate::catalog_cache::CatalogCache;
use crate::vnode_client::PendingWrite;

/// How long a request waits between the seal of a vgroup and the switch to its children.
const SPLIT_WAIT_MAX: Duration = Duration::from_secs(10);

impl CatalogCache {
    /// The current layout and options of a database.
    pub fn layout(&self, database: DatabaseId) -> Result<Arc<DatabaseInfo>> {
        let catalog = self.catalog();
        let found = catalog.database_by_id(database).ok_or_else(|| Error::of(Code::DatabaseDropping))?;
        Ok(Arc::clone(&found.info))
    }

    /// The layout with which to retry a request that was routed by `used` and failed with `error`.
    ///
    /// # Errors
    /// `error`, unless a split explains it and has finished in time.
    #[inline(never)]
    pub fn await_new_layout<'a>(
        &'a self,
        used: &'a DatabaseInfo,
        error: Error,
    ) -> BoxFuture<'a, Result<Arc<DatabaseInfo>>> {
        Box::pin(async move {
            let is_new = |layout: &DatabaseInfo| layout.vgroups != used.vgroups;
            match error.code() {
                Code::VgroupSplit => self.await_layout(used.id, &is_new).await?.ok_or(error),
                // The parent is deleted once no consumer needs it.
                Code::InvalidVgroup | Code::DatabaseDropping => {
                    self.layout(used.id).ok().filter(|layout| is_new(layout)).ok_or(error)
                }
                _ => Err(error),
            }
        })
    }

    /// Waits for a layout that satisfies `is_wanted`. `None` after a timeout.
    #[inline(never)]
    pub fn await_layout<'a>(
        &'a self,
        database: DatabaseId,
        is_wanted: &'a (dyn Fn(&DatabaseInfo) -> bool + Sync),
    ) -> BoxFuture<'a, Result<Option<Arc<DatabaseInfo>>>> {
        Box::pin(async move {
            let mut cache = self.clone();
            let wait = async {
                loop {
                    cache.take_change();
                    let layout = cache.layout(database)?;
                    if is_wanted(&layout) {
                        return Ok(layout);
                    }
                    cache.changed().await?;
                }
            };
            tokio::time::timeout(SPLIT_WAIT_MAX, wait).await.ok().transpose()
        })
    }
}

/// The vgroup that a table of this name belongs to, whether or not it exists.
pub fn vgroup_for(database: &DatabaseInfo, table: &str) -> Result<VgroupId> {
    database
        .vgroup_of(table)
        .ok_or_else(|| Error::internal(format!("database {} has no vgroups", database.name)))
}

/// The vgroups of `after` that hold the tables which `vgroup` held in `before`.
pub fn successors(before: &DatabaseInfo, after: &DatabaseInfo, vgroup: VgroupId) -> BTreeSet<VgroupId> {
    let slots = before.slots().iter().cycle().zip(after.slots());
    slots.filter(|(old, _)| **old == vgroup).map(|(_, new)| *new).collect()
}

/// Divides a write among the vgroups that hold its tables.
pub fn divide_write(
    layout: &DatabaseInfo,
    request: &WriteRequest,
) -> Result<Vec<(VgroupId, Arc<WriteRequest>)>> {
    let WriteRequest { replicated, mark, as_of_ns, ref new_children, fence, .. } = *request;
    let new_part = || WriteRequest {
        blocks: Vec::new(),
        replicated,
        mark,
        as_of_ns,
        new_children: new_children.clone(),
        fence,
        generated: Vec::new(),
        // Its sender would ask only the parent for the fsync.
        ack: vnode::Ack::Durable,
    };
    let mut parts: BTreeMap<VgroupId, WriteRequest> = BTreeMap::new();
    for (index, block) in request.blocks.iter().enumerate() {
        let mut shares = BTreeMap::new();
        divide_block(layout, block, &mut shares)?;
        for (vgroup, blocks) in shares {
            let part = parts.entry(vgroup).or_insert_with(new_part);
            if request.is_generated(index) {
                part.generated.extend(part.blocks.len()..part.blocks.len() + blocks.len());
            }
            part.blocks.extend(blocks);
        }
    }
    Ok(parts.into_iter().map(|(vgroup, part)| (vgroup, Arc::new(part))).collect())
}

/// Adds the rows of `block`, which may come straight from a client, to the vgroups that hold their tables.
pub fn divide_block(
    layout: &DatabaseInfo,
    block: &WriteBlock,
    parts: &mut BTreeMap<VgroupId, Vec<WriteBlock>>,
) -> Result<()> {
    let rows = block.rows();
    if !block.runs.is_sorted_by(|a, b| a.end < b.end)
        || block.runs.last().is_none_or(|run| run.end as usize != rows)
        || block.columns.iter().any(|(_, column)| column.len() != rows)
    {
        return Err(Error::with(Code::BadRequest, "the runs of a block must cover its rows in order"));
    }
    let mut shares: BTreeMap<VgroupId, (Vec<TableRun>, BooleanBufferBuilder)> = BTreeMap::new();
    let mut start = 0;
    for TableRun { table, end } in &block.runs {
        let share = shares.entry(vgroup_for(layout, &table.name)?);
        let (runs, mask) = share.or_insert_with(|| (Vec::new(), BooleanBufferBuilder::new(0)));
        mask.resize(start as usize);
        mask.append_n((end - start) as usize, true);
        let share_end = runs.last().map_or(0, |run| run.end) + (end - start);
        runs.push(TableRun { table: Arc::clone(table), end: share_end });
        start = *end;
    }
    for (vgroup, (runs, mut mask)) in shares {
        mask.resize(rows);
        let filter = FilterBuilder::new(&BooleanArray::new(mask.finish(), None)).optimize().build();
        let columns = block.columns.iter().map(|(id, column)| filter.filter(column).map(|rows| (*id, rows)));
        let columns = columns.collect::<Result<_, _>>().map_err(Error::internal)?;
        parts.entry(vgroup).or_default().push(WriteBlock { stable: block.stable, columns, runs });
    }
    Ok(())
}

/// Waits for all parts of a divided write. It fails if one of them does.
pub fn join_writes(parts: Vec<PendingWrite>) -> PendingWrite {
    Box::pin(async move {
        let mut total = WriteOutcome { version: Version::ZERO, affected_rows: 0 };
        let outcomes = join_all(parts).await;
        let has_written = outcomes.iter().any(Result::is_ok);
        for part in outcomes {
            let WriteOutcome { version, affected_rows } =
                part.map_err(|error| if has_written { error.after_partial_write() } else { error })?;
            total = WriteOutcome { version, affected_rows: total.affected_rows + affected_rows };
        }
        Ok(total)
    })
}
