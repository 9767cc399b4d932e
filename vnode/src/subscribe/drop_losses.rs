//! Counts the unread rows that each group loses if tables are dropped. Topics deliver no rows of a dropped table.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use model::{Result, ServiceReader, TableUid, TopicId, Version};
use query::source::ScanColumn;
use query::topic::Failures;
use stored_types::pb::calls as pb;
use stored_types::{HasMessage, message};
use wal::{Kind, Record};

use super::compiled::{Compiled, Source, TopicCache};
use super::counters::ReadCounters;
use super::evaluate::{BlockSchemas, Evaluator};
use super::read_tracker::ReadTracker;
use super::rows;
use super::wal_error::of_wal;
use crate::record::{BlockHeader, DataHeader, TopicMeta};
use crate::replica::Replica;
use crate::state::{GroupState, Subject, VnodeState};

/// What dropping some tables costs the groups of one vgroup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DropLosses {
    /// The child, normal and super tables.
    pub tables: Vec<TableUid>,
    /// The groups that lose rows, or may.
    pub groups: Vec<GroupLoss>,
}

/// What one group loses of one topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupLoss {
    /// The topic.
    pub topic: TopicId,
    /// The group's name.
    pub group: String,
    /// Unread rows that the topic would have delivered.
    pub rows: u64,
    /// Set if the search did not finish, or the group reads a snapshot or has no known position.
    pub may_lose_more: bool,
}

message!(DropLosses = pb::DropLosses { tables, groups });
message!(GroupLoss = pb::GroupLoss { topic, group, rows, may_lose_more });

impl HasMessage for DropLosses {
    type Message = pb::DropLosses;
}

/// The search of one vnode's WAL for the rows of tables that are about to be dropped.
pub(crate) struct LossSearch {
    replica: Arc<Replica>,
    /// A super table stands for its children.
    tables: BTreeSet<TableUid>,
    /// Those that can show such rows, and have a group that is behind.
    topics: Vec<TopicGroups>,
    end: Version,
}

struct TopicGroups {
    id: TopicId,
    topic: Arc<Compiled>,
    groups: Vec<Tally>,
}

/// A group's position, and the rows found from there on.
struct Tally {
    group: String,
    /// `None` if it has a member that has neither read nor committed.
    from: Option<Version>,
    /// The committed row, which may be inside the record at `from`.
    row: Option<u64>,
    is_in_snapshot: bool,
    /// Whether a member may be past `from`. A Kafka fetch names no group.
    may_be_ahead: bool,
    rows: u64,
}

impl LossSearch {
    /// Notes the position of each group. Names that this vnode lacks are ignored. Does no I/O.
    pub(crate) fn new(
        replica: &Arc<Replica>,
        cache: &TopicCache,
        tracker: &ReadTracker,
        names: &[String],
    ) -> Self {
        let services =
            replica.services.source.as_ref().map_or_else(Vec::new, |it| it.readers(replica.vgroup));
        let state = replica.state.read();
        let (mut tables, mut owners) = (BTreeSet::new(), BTreeSet::new());
        for name in names {
            let table = state.tables.find(name).map(|key| (key.uid, key.stable.unwrap_or(key.uid)));
            if let Some((uid, owner)) = table.or_else(|| state.stables.named(name).map(|it| (it.uid, it.uid)))
            {
                tables.insert(uid);
                owners.insert(owner);
            }
        }
        let (end, mut topics) = (state.shown_end(), Vec::new());
        for definition in state.topics.iter() {
            // Readers report a topic that does not compile.
            let Ok(topic) = cache.get(definition, |owner| state.current_schema(owner).cloned()) else {
                continue;
            };
            if topic.has_table(&state) && can_show(&topic, &tables, &owners) {
                let mut groups = tallies(&state, tracker, &services, definition.id);
                groups.retain(|tally| tally.is_in_snapshot || tally.from < Some(end));
                if !groups.is_empty() {
                    topics.push(TopicGroups { id: definition.id, topic, groups });
                }
            }
        }
        Self { replica: Arc::clone(replica), tables, topics, end }
    }

    /// Reads the WAL for about `budget_ns`. Blocks.
    pub(crate) fn run(mut self, budget_ns: i64) -> DropLosses {
        let deadline_ns = self.replica.clock.now_ns().saturating_add(budget_ns);
        let is_complete = self.scan(deadline_ns).unwrap_or_else(|error| {
            tracing::debug!(vgroup = %self.replica.vgroup, %error, "cannot count the unread rows of a table");
            false
        });
        let mut groups = Vec::new();
        for TopicGroups { id, groups: tallies, .. } in self.topics {
            for Tally { group, is_in_snapshot, may_be_ahead, rows, .. } in tallies {
                let may_lose_more = !is_complete || is_in_snapshot || (may_be_ahead && rows > 0);
                let rows = if may_be_ahead { 0 } else { rows };
                if rows > 0 || may_lose_more {
                    groups.push(GroupLoss { topic: id, group, rows, may_lose_more });
                }
            }
        }
        DropLosses { tables: Vec::from_iter(self.tables), groups }
    }

    /// Returns whether it has reached the end.
    fn scan(&mut self, deadline_ns: i64) -> Result<bool> {
        let positions = self.topics.iter().flat_map(|topic| &topic.groups).map(|tally| tally.from);
        let Some(lowest) = positions.min() else { return Ok(true) };
        let wal = self.replica.group.log();
        let mut at = lowest.unwrap_or_default().max(wal.first_version());
        let mut reader = wal.reader(at);
        while at < self.end {
            if self.replica.clock.now_ns() >= deadline_ns {
                return Ok(false);
            }
            reader.seek(at);
            let Some(record) = reader.next().map_err(of_wal)? else { break };
            if record.kind == Kind::Data {
                self.count(&record)?;
            }
            at = wal.padding_at(record.version).map_or(record.version.next(), |padding| padding.end);
        }
        Ok(true)
    }

    fn count(&mut self, record: &Record) -> Result<()> {
        let (header, version) = (DataHeader::decode(&record.body)?, record.version);
        let mut next_row = header.first_row;
        for block in &header.blocks {
            let first_row = next_row;
            next_row = next_row.map(|row| row.saturating_add(block.row_count().into()));
            let is_dropped =
                |table: TableUid| self.tables.contains(&table) || self.tables.contains(&block.owner);
            if !block.runs.iter().any(|run| is_dropped(run.table)) {
                continue;
            }
            for TopicGroups { topic, groups, .. } in &mut self.topics {
                let shown = shown_rows(&self.replica, topic, version, block, &record.body, &is_dropped)?;
                for tally in groups.iter_mut().filter(|tally| tally.from <= Some(version)) {
                    let read = tally.row.zip(first_row).map_or(0, |(row, first)| row.saturating_sub(first));
                    let unread = shown.len() - shown.partition_point(|at| u64::from(*at) < read);
                    tally.rows += unread as u64;
                }
            }
        }
        Ok(())
    }
}

/// Whether the topic reads one of `tables`. `owners` has the super table of each, or the table itself.
fn can_show(topic: &Compiled, tables: &BTreeSet<TableUid>, owners: &BTreeSet<TableUid>) -> bool {
    topic.meta != TopicMeta::Only
        && match &topic.source {
            Source::Query(query) => {
                let owner = query.owner();
                tables.contains(&owner)
                    || (owners.contains(&owner) && tables.iter().any(|table| query.reads(*table)))
            }
            Source::Stable { stable, .. } => owners.contains(stable),
            Source::Database => !tables.is_empty(),
        }
}

/// The groups of a topic that have a position or a member.
fn tallies(
    state: &VnodeState,
    tracker: &ReadTracker,
    services: &[ServiceReader],
    topic: TopicId,
) -> Vec<Tally> {
    // An integration or a queue has its start in the metadata, also if this vnode has yet to hear of its group.
    let mut starts: BTreeMap<&String, Option<Version>> = BTreeMap::new();
    for (group, _) in state.groups.of_topic(topic) {
        starts.insert(group, None);
    }
    for service in services {
        if let ServiceReader::Group { topic: of, group, start } = service
            && *of == topic
        {
            starts.insert(group, Some(*start));
        }
    }
    let unknown = GroupState::default();
    let tally = |(group, start): (&String, Option<Version>)| {
        let held = state.groups.get(topic, group).unwrap_or(&unknown);
        let delivered = held.owner.and_then(|_| tracker.delivered_to(&(topic, group.clone())));
        let row = held.committed.as_ref().and_then(|committed| committed.row());
        // The offset of a quiet topic's group can be far behind, although it has nothing to read.
        let from = held.resume_point().max(start).max(delivered);
        let from = from.map(|from| state.unread_from(Subject::Topic(topic), from, row));
        let is_in_snapshot = held.snapshot.is_some();
        (from.is_some() || held.owner.is_some()).then(|| Tally {
            group: group.clone(),
            from,
            row,
            is_in_snapshot,
            may_be_ahead: from.is_none() || (row.is_some() && held.owner.is_some()),
            rows: 0,
        })
    };
    starts.into_iter().filter_map(tally).collect()
}

/// The rows of a block that the topic shows and whose table `is_dropped`, in ascending order.
fn shown_rows(
    replica: &Replica,
    topic: &Compiled,
    version: Version,
    block: &BlockHeader,
    body: &Bytes,
    is_dropped: &dyn Fn(TableUid) -> bool,
) -> Result<Vec<u32>> {
    let evaluator = Evaluator {
        topic,
        state: &replica.state,
        exclude_replicated: false,
        excluded_mark: 0,
        by_write: false,
        block_schemas: &mut BlockSchemas::new(),
        counters: &ReadCounters::default(),
    };
    if !evaluator.reads_owner(block.owner) {
        return Ok(Vec::new());
    }
    let uids = Vec::from_iter(block.runs.iter().map(|run| run.table).filter(|uid| is_dropped(*uid)));
    let mut found = rows::live_tables_at(&replica.state.read(), version, &uids).into_iter();
    let tables = Vec::from_iter(
        block.runs.iter().map(|run| if is_dropped(run.table) { found.next().flatten() } else { None }),
    );
    let is_read: Vec<bool> = match &topic.source {
        Source::Query(query) => {
            block.runs.iter().zip(&tables).map(|(run, it)| it.is_some() && query.reads(run.table)).collect()
        }
        Source::Stable { stable, .. } => evaluator.passes(*stable, &tables)?,
        Source::Database => tables.iter().map(Option::is_some).collect(),
    };
    let (mut read, mut start) = (Vec::new(), 0_u32);
    for (run, is_read) in block.runs.iter().zip(is_read) {
        if is_read {
            read.extend(start..run.end);
        }
        start = run.end;
    }
    match &topic.source {
        Source::Query(query) if !read.is_empty() => {
            let decoded =
                block.rows_of(body, |id| query.topic.required().contains(&ScanColumn::Column(id)))?;
            let input = rows::query_input(&query.topic, &decoded, &tables, |uid| query.reads(uid))?;
            // No consumer gets these rows, so their failures are not reported.
            let (_, passed) = query.topic.evaluate_with_positions(&input, &mut Failures::default())?;
            Ok(passed.into_iter().filter_map(|at| read.get(at).copied()).collect())
        }
        _ => Ok(read),
    }
}
