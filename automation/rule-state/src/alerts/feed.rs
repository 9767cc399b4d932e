//! Reads what has happened to a table in one vgroup, once for all its alerts. The change feed gives the receive times and
//! the changes of tables, and the topics of a [`Cover`] give the rows.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use change_tasks::Cursor;
use engine::Engine;
use model::invariant::Invariant as _;
use model::{Error, Result, Version, VgroupId};
use tokio::sync::Semaphore;
use tokio::time::Instant;
use vnode::changes::{Change, ChangeBatch, ChangeRecord, ChangesRequest};

use super::cover::Cover;
use super::definition::Definition;
use super::rows::Rows;
use super::tables::{Tables, in_other_policies, look_up_tags};
use super::topic_rows::{Fault, RowReader};
use super::uptime::STALL;

/// One read of a vgroup.
pub(super) struct Request {
    /// That of any alert of the table.
    pub definition: Arc<Definition>,
    pub cover: Arc<Cover>,
    pub vgroup: VgroupId,
    pub from: Version,
    /// The read ends with the record that reaches this many rows.
    pub rows_max: u64,
    pub started_ns: i64,
}

/// What a [`Request`] has found.
pub(super) struct Chunk {
    pub vgroup: VgroupId,
    pub from: Version,
    /// Where an alert is afterwards.
    pub end: Cursor,
    /// Retention or truncation has removed unread records.
    pub has_loss: bool,
    /// The vgroup did not answer for a while, as in a failover.
    pub was_stalled: bool,
    /// The records that have no rows.
    pub events: Vec<ChangeRecord>,
    /// The present tags of the tables that those create or change, if an alert needs them.
    pub tags: Tables,
    /// Those of `tags` that are not in the default retention policy.
    pub in_other_policies: BTreeSet<String>,
    cover: Arc<Cover>,
    all: Option<Rows>,
    default_policy: Option<Rows>,
    children: BTreeMap<String, Rows>,
}

impl Request {
    /// It holds one of `readers` while it reads rows.
    pub async fn read(&self, engine: &Engine, readers: &Semaphore) -> Result<Chunk, Fault> {
        let Self { vgroup, from, .. } = *self;
        let (vnode, cover, started) = (engine.vnode(vgroup)?, &*self.cover, Instant::now());
        let (relation, child) = (self.definition.relation, cover.only_child);
        let mut batch =
            vnode.read_changes(ChangesRequest { relation, child, from, gap_ticks: i64::MAX }).await?;
        let was_stalled = started.elapsed() > STALL;
        // An alert may stop after any record, and a position inside padding would read as a loss.
        batch.records.retain(|record| record.changes != [Change::PowerLoss]);
        shorten(&mut batch, self.rows_max);
        let mut reader = RowReader { engine, vnode: &*vnode, records: &batch.records, has_loss: batch.lost };
        let (mut all, mut default_policy, mut children) = (None, None, BTreeMap::new());
        if let Some(versions) = written(&batch.records) {
            let _permit = readers.acquire().await.map_err(Error::internal)?;
            all = reader.read(&cover.all, versions.clone()).await?;
            default_policy = reader.read(&cover.default_policy, versions).await?;
            for (name, versions) in written_children(&batch.records, cover) {
                let sources = cover.children.get(&name).invariant("a written child is in the cover")?;
                children.extend(reader.read(sources, versions).await?.map(|rows| (name, rows)));
            }
        }
        let (has_loss, end) = (reader.has_loss, self.end_of(&batch));
        let events = Vec::from_iter(batch.records.into_iter().filter(|record| !has_rows(record)));
        let names = if cover.needs_tags { tagged_tables(&events) } else { BTreeSet::new() };
        let tags = match names.is_empty() {
            true => Tables::new(),
            false => look_up_tags(engine, &self.definition, &names).await?,
        };
        let (cover, in_other_policies) =
            (Arc::clone(&self.cover), in_other_policies(engine, &self.definition, &tags));
        Ok(Chunk {
            vgroup,
            from,
            end,
            has_loss,
            was_stalled,
            events,
            tags,
            in_other_policies,
            cover,
            all,
            default_policy,
            children,
        })
    }

    fn end_of(&self, batch: &ChangeBatch) -> Cursor {
        let mut end = Cursor::after(batch);
        if end.is_caught_up && !end.is_sealed {
            end.read_until_ns = Some(self.started_ns);
        }
        end
    }
}

impl Chunk {
    /// Whether an alert that is at `next` can go on with it. A loss says nothing about other positions than the first.
    pub fn continues(&self, next: Version) -> bool {
        next == self.from || (!self.has_loss && (self.from..=self.end.next).contains(&next))
    }

    /// The rows for an alert of its cover.
    pub fn rows_of(&self, definition: &Definition) -> Option<&Rows> {
        let name = &definition.alert.table;
        match definition.child.is_some() && self.cover.children.contains_key(name) {
            true => self.children.get(name),
            false if definition.source.reads_default_policy => self.default_policy.as_ref(),
            false => self.all.as_ref(),
        }
    }
}

fn shorten(batch: &mut ChangeBatch, rows_max: u64) {
    let mut rows = 0;
    let last = batch.records.iter().position(|record| {
        for change in &record.changes {
            if let Change::Rows { spacing, .. } = change {
                rows += spacing.rows();
            }
        }
        rows >= rows_max
    });
    let Some(last) = last.filter(|last| last + 1 < batch.records.len()) else { return };
    batch.records.truncate(last + 1);
    if let Some(record) = batch.records.last() {
        (batch.next, batch.read_until_ns) = (record.version.next(), record.received_ns);
    }
}

fn has_rows(record: &ChangeRecord) -> bool {
    record.changes.iter().any(|change| matches!(change, Change::Rows { .. }))
}

/// From the first record with rows to the last.
fn written(records: &[ChangeRecord]) -> Option<RangeInclusive<Version>> {
    let first = records.iter().find(|record| has_rows(record))?;
    Some(first.version..=records.iter().rfind(|record| has_rows(record))?.version)
}

/// The same for each child that has its own topics in `cover`.
fn written_children(records: &[ChangeRecord], cover: &Cover) -> BTreeMap<String, RangeInclusive<Version>> {
    let mut children = BTreeMap::new();
    for ChangeRecord { version, changes, .. } in records {
        for change in changes {
            if let Change::Rows { table, .. } = change
                && cover.children.contains_key(&**table)
            {
                let versions = children.entry(table.to_string()).or_insert(*version..=*version);
                *versions = *versions.start()..=*version;
            }
        }
    }
    children
}

fn tagged_tables(events: &[ChangeRecord]) -> BTreeSet<&str> {
    let changes = events.iter().flat_map(|record| &record.changes);
    let names = changes.filter_map(|change| match change {
        Change::Created(name) | Change::Table { name, dropped: false } => Some(&**name),
        _ => None,
    });
    names.collect()
}
