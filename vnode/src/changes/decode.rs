//! Turns one WAL record into changes. Of the rows, only the timestamps are decoded.

use std::collections::hash_map::Entry;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use model::invariant::Invariant as _;
use model::{Error, Result, TableUid};
use parking_lot::RwLock;
use query::source::TimeRange;
use wal::Kind;

use super::{Change, ChangesRequest, Spacing};
use crate::propose::ticks;
use crate::record::{
    BlockHeader, DataHeader, DeleteRecord, DeleteScope, MetaRecord, NewTableKind, TagChange,
};
use crate::replica::Replica;
use crate::state::VnodeState;

/// A record with more ranges is divided at larger gaps, so that its changes fit in a message between dnodes.
const RANGES_MAX: usize = 131_072;

/// Decodes the records of one read.
pub(super) struct Decoder<'a> {
    request: &'a ChangesRequest,
    state: &'a RwLock<VnodeState>,
    names: HashMap<TableUid, Arc<str>>,
    has_missed_table: bool,
}

impl<'a> Decoder<'a> {
    pub(super) fn new(request: &'a ChangesRequest, replica: &'a Replica) -> Self {
        Self { request, state: &replica.state, names: HashMap::new(), has_missed_table: false }
    }

    /// Whether rows were left out because their table is unknown. The state forgets a dropped table once retention has
    /// deleted its records, which can happen during a read.
    pub(super) const fn has_missed_table(&self) -> bool {
        self.has_missed_table
    }

    /// The changes of the requested relation.
    pub(super) fn changes(&mut self, kind: Kind, body: &Bytes) -> Result<Vec<Change>> {
        Ok(match kind {
            Kind::Data => self.rows(body)?,
            Kind::Delete => self.deletes(DeleteRecord::decode(body)?),
            Kind::Meta => self.table_changes(MetaRecord::decode(body)?),
            _ => Vec::new(),
        })
    }

    fn rows(&mut self, body: &Bytes) -> Result<Vec<Change>> {
        let blocks = DataHeader::decode(body)?.blocks;
        let mut gap = self.request.gap_ticks.max(0).unsigned_abs();
        loop {
            let mut changes = Vec::new();
            for block in &blocks {
                let start = changes.len();
                self.add_rows(block, body, gap, &mut changes)?;
                let added = changes.len() - start;
                if block.is_generated && added > 0 {
                    changes.insert(start, Change::Generated(added));
                }
            }
            if changes.len() <= RANGES_MAX || gap == u64::MAX {
                return Ok(changes);
            }
            gap = gap.max(1).saturating_mul(256);
        }
    }

    fn follows(&self, owner: TableUid, table: TableUid) -> bool {
        owner == self.request.relation && self.request.child.is_none_or(|child| child == table)
    }

    fn add_rows(
        &mut self,
        block: &BlockHeader,
        body: &Bytes,
        gap: u64,
        changes: &mut Vec<Change>,
    ) -> Result<()> {
        if block.owner != self.request.relation
            || !block.runs.iter().any(|run| self.follows(block.owner, run.table))
        {
            return Ok(());
        }
        let rows = block.rows_of(body, |column| block.columns.first() == Some(&column))?;
        let times = rows.columns.first().and_then(|(_, column)| ticks(column));
        let times = times.ok_or_else(|| Error::internal("a block in the WAL has no timestamps"))?;
        let mut start = 0;
        for run in &block.runs {
            let end = run.end as usize;
            let run_times = times
                .get(std::mem::replace(&mut start, end)..end)
                .invariant("a run lies within its block")?;
            if !self.follows(block.owner, run.table) {
                continue;
            }
            match self.name(run.table) {
                Some(table) => changes.extend(ranges(run_times, gap).map(|(time, spacing)| Change::Rows {
                    table: Arc::clone(table),
                    time,
                    spacing,
                })),
                None => self.has_missed_table = true,
            }
        }
        Ok(())
    }

    fn name(&mut self, table: TableUid) -> Option<&Arc<str>> {
        Some(match self.names.entry(table) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(self.state.read().tables.name(table)?.into()),
        })
    }

    fn deletes(&self, record: DeleteRecord) -> Vec<Change> {
        let (owner, time) = (record.owner, record.range());
        if owner != self.request.relation {
            return Vec::new();
        }
        match record.scope {
            DeleteScope::Whole { name } => {
                let is_normal = self.state.read().tables.knows(owner);
                vec![Change::Deleted { table: is_normal.then(|| name.into()), time }]
            }
            DeleteScope::Tables(tables) => tables
                .into_iter()
                .filter(|table| self.follows(owner, table.uid))
                .map(|table| Change::Deleted { table: Some(table.name.into()), time })
                .collect(),
        }
    }

    /// `children` has the name and the changes of each child.
    fn tag_changes(&self, children: Vec<(String, Vec<TagChange>)>) -> Vec<Change> {
        let (mut changes, mut tags) = (Vec::new(), BTreeSet::new());
        for (name, changed) in children {
            changes.push(Change::Table { name: name.into(), dropped: false });
            tags.extend(changed.into_iter().map(|tag| tag.name));
        }
        if !tags.is_empty() {
            changes.insert(0, Change::Tags(Vec::from_iter(tags)));
        }
        changes
    }

    fn table_changes(&self, record: MetaRecord) -> Vec<Change> {
        let relation = self.request.relation;
        match record {
            MetaRecord::AlterStable { stable, .. } if stable.uid == relation => vec![Change::Schema],
            MetaRecord::ChangeColumn(change) if change.owner == relation => vec![Change::Schema],
            MetaRecord::DropStable { uid, .. } | MetaRecord::AlterTable { uid, schema: Some(_), .. }
                if uid == relation =>
            {
                vec![Change::Schema]
            }
            MetaRecord::SetTags { uid, name, stable, changes, .. } if self.follows(stable, uid) => {
                self.tag_changes(vec![(name, changes)])
            }
            MetaRecord::SetTagsOfMany { children, .. } => {
                let followed = children.into_iter().filter(|child| self.follows(child.stable, child.uid));
                self.tag_changes(followed.map(|child| (child.name, child.changes)).collect())
            }
            MetaRecord::CreateTables(tables) => tables
                .into_iter()
                .filter(|table| match table.kind {
                    NewTableKind::Child { stable, .. } | NewTableKind::SparseChild { stable, .. } => {
                        self.follows(stable, table.uid)
                    }
                    NewTableKind::Normal { .. } => false,
                })
                .map(|table| Change::Created(table.name.into()))
                .collect(),
            MetaRecord::DropTables(tables) => tables
                .into_iter()
                .filter(|table| self.follows(table.stable.unwrap_or(table.uid), table.uid))
                .map(|table| Change::Table { name: table.name.into(), dropped: true })
                .collect(),
            _ => Vec::new(),
        }
    }
}

/// Divides ascending timestamps wherever two neighbours are more than `gap` apart.
fn ranges(times: &[i64], gap: u64) -> impl Iterator<Item = (TimeRange, Spacing)> {
    times.chunk_by(move |earlier, later| earlier.abs_diff(*later) <= gap).filter_map(|chunk| {
        Some((TimeRange { first: *chunk.first()?, last_inclusive: *chunk.last()? }, Spacing::of(chunk)))
    })
}
