//! Evaluates a topic on one record. Tables and tags are looked up at the record's version, so the output depends only
//! on the topic and the record. The one exception: rows of a table that has since been dropped are left out, unless
//! another reader has already cached them ([`super::result_cache`]).

use std::collections::{HashMap, HashSet};
use std::ops::Range;
use std::sync::Arc;

use arrow_array::RecordBatch;
use bytes::Bytes;
use model::{ColumnId, Result, SchemaVersion, TableUid, Version, invariant};
use parking_lot::RwLock;
use proto::size::batch_bytes;
use query::source::ScanColumn;
use wal::{Kind, Record};

use super::compiled::{Compiled, QueryTopic, Source};
use super::counters::ReadCounters;
use super::rows::{self, RunTable};
use super::{Block, BlockSchema, meta};
use crate::record::{
    BlockHeader, DataHeader, DeleteRecord, MetaRecord, NewTable, NewTableKind, REPLICATED, TopicMeta,
    WriteRecord,
};
use crate::state::VnodeState;

/// Ends the comment of a table in which the server has saved the rows of another. They are no new writes.
pub const COPY_COMMENT: &str = "only topics WITH META deliver its rows";

/// A cache that lets blocks with the same columns share one schema.
pub(super) type BlockSchemas = HashMap<(TableUid, SchemaVersion, Vec<ColumnId>), Arc<BlockSchema>>;

/// A topic's output for one record.
#[derive(Clone, Debug)]
pub(super) enum TopicOutput {
    /// The topic hides the record.
    Nothing,
    /// Events, as JSON; more than one only for a DELETE or a SET TAG.
    Events(Vec<String>),
    /// Writes that have rows or create tables. They are separate in replay mode, and otherwise combined.
    Writes(Vec<WriteOutput>),
    /// The record has rows of the topic, but none is delivered: the topic has only events, or the tables were dropped.
    /// It still ends a batch of events.
    RowsSkipped,
}

/// A topic's output for one write, or for several writes of one record.
#[derive(Clone, Debug, Default)]
pub(super) struct WriteOutput {
    /// When the last of them was received.
    pub(super) received_ns: i64,
    /// Rows by table, for database and stable topics.
    pub(super) blocks: Vec<Block>,
    /// Rows of a query topic.
    pub(super) batches: Vec<RecordBatch>,
    /// The tables that it created. Only for topics with events.
    pub(super) creates: Vec<NewTable>,
    /// Whether it has rows of the topic that are not delivered.
    pub(super) has_skipped_rows: bool,
}

impl WriteOutput {
    pub(super) fn rows(&self) -> usize {
        let batches: usize = self.batches.iter().map(RecordBatch::num_rows).sum();
        self.blocks.iter().map(Block::rows).sum::<usize>() + batches
    }

    /// Bytes of its rows.
    pub(super) fn bytes(&self) -> usize {
        self.blocks.iter().map(Block::bytes).sum::<usize>()
            + self.batches.iter().map(batch_bytes).sum::<usize>()
    }

    fn is_empty(&self) -> bool {
        self.creates.is_empty() && self.rows() == 0
    }
}

/// A topic and the context needed to evaluate it.
pub(super) struct Evaluator<'a> {
    pub(super) topic: &'a Compiled,
    pub(super) state: &'a RwLock<VnodeState>,
    pub(super) exclude_replicated: bool,
    pub(super) excluded_mark: u32,
    /// Whether writes that share a record are evaluated separately.
    pub(super) by_write: bool,
    pub(super) block_schemas: &'a mut BlockSchemas,
    pub(super) counters: &'a ReadCounters,
}

impl Evaluator<'_> {
    /// Returns the topic's output for a record.
    pub(super) fn evaluate(&mut self, record: &Record) -> Result<TopicOutput> {
        let (version, body) = (record.version, &record.body);
        // A Data record has a flag for each of its writes instead.
        if self.exclude_replicated && record.kind != Kind::Data && record.flags & REPLICATED != 0 {
            return Ok(TopicOutput::Nothing);
        }
        match record.kind {
            Kind::Data => self.data(version, body),
            Kind::Meta if self.topic.meta != TopicMeta::Without => {
                self.meta(version, MetaRecord::decode(body)?)
            }
            Kind::Delete if self.topic.meta == TopicMeta::With => {
                let record = DeleteRecord::decode(body)?;
                let is_shown = match &self.topic.source {
                    Source::Database => true,
                    Source::Stable { stable, .. } => record.owner == *stable,
                    Source::Query(_) => false,
                };
                Ok(if is_shown { TopicOutput::Events(meta::delete(&record)) } else { TopicOutput::Nothing })
            }
            _ => Ok(TopicOutput::Nothing),
        }
    }

    fn meta(&self, version: Version, record: MetaRecord) -> Result<TopicOutput> {
        let record = match &self.topic.source {
            Source::Query(_) => return Ok(TopicOutput::Nothing),
            Source::Database => Some(record),
            Source::Stable { stable, .. } => self.filter_for_stable(version, *stable, record)?,
        };
        let events = record.map(|record| meta::events(&self.state.read(), &record)).unwrap_or_default();
        Ok(if events.is_empty() { TopicOutput::Nothing } else { TopicOutput::Events(events) })
    }

    /// The part of a record that a super table topic shows: changes of its super table and of matching children.
    fn filter_for_stable(
        &self,
        version: Version,
        of: TableUid,
        record: MetaRecord,
    ) -> Result<Option<MetaRecord>> {
        Ok(match record {
            MetaRecord::CreateStable(ref stable) | MetaRecord::AlterStable { ref stable, .. } => {
                (stable.uid == of).then_some(record)
            }
            MetaRecord::ChangeColumn(ref change) => (change.owner == of).then_some(record),
            MetaRecord::DropStable { uid, .. } => (uid == of).then_some(record),
            MetaRecord::CreateTables(tables) => {
                let tables = self.matching(version, of, tables, |table| table.uid)?;
                (!tables.is_empty()).then_some(MetaRecord::CreateTables(tables))
            }
            MetaRecord::SetTags { uid, stable, .. } if stable == of => {
                let matches = !self.matching(version, of, vec![uid], |uid| *uid)?.is_empty();
                matches.then_some(record)
            }
            MetaRecord::AlterTable { uid, .. } => {
                let matches = !self.matching(version, of, vec![uid], |uid| *uid)?.is_empty();
                matches.then_some(record)
            }
            MetaRecord::SetTags { .. } => None,
            MetaRecord::SetTagsOfMany { children, using } => {
                let children = self.matching(version, of, children, |child| child.uid)?;
                Some(MetaRecord::SetTagsOfMany { children, using })
            }
            MetaRecord::DropTables(tables) => {
                let tables = self.matching(version, of, tables, |table| table.uid)?;
                (!tables.is_empty()).then_some(MetaRecord::DropTables(tables))
            }
        })
    }

    /// Keeps the items that are children of `of` and match the topic's filter, with their tags as of `version`.
    fn matching<T>(
        &self,
        version: Version,
        of: TableUid,
        items: Vec<T>,
        uid: impl Fn(&T) -> TableUid,
    ) -> Result<Vec<T>> {
        let uids: Vec<_> = items.iter().map(uid).collect();
        let tables = rows::tables_at(&self.state.read(), version, &uids);
        let passes = self.passes(of, &tables)?;
        Ok(items.into_iter().zip(passes).filter(|(_, passes)| *passes).map(|(item, _)| item).collect())
    }

    /// Which of the tables are children of `of` that the topic shows.
    pub(super) fn passes(&self, of: TableUid, tables: &[Option<RunTable>]) -> Result<Vec<bool>> {
        let is_child = |table: &Option<RunTable>| table.as_ref().is_some_and(|table| table.owner == of);
        let Source::Stable { filter: Some(filter), .. } = &self.topic.source else {
            return Ok(tables.iter().map(is_child).collect());
        };
        let children: Vec<&RunTable> = tables.iter().flatten().filter(|table| table.owner == of).collect();
        if children.is_empty() {
            return Ok(vec![false; tables.len()]);
        }
        let batch = rows::label_batch(&children, filter.required(), &filter.schema())?;
        let verdict = self.topic.failures.record(|failures| filter.matches(&batch, failures))?;
        invariant::ensure(verdict.len() == children.len(), "a filter has a result for each table")?;
        let mut verdicts = verdict.iter();
        Ok(tables.iter().map(|table| is_child(table) && verdicts.next().flatten() == Some(true)).collect())
    }

    fn data(&mut self, version: Version, body: &Bytes) -> Result<TopicOutput> {
        let header = DataHeader::decode(body)?;
        let mut shown = Vec::new();
        let mut has_skipped_rows = false;
        for writes in self.visible_writes(&header) {
            let write = self.writes(version, &header, writes, body)?;
            has_skipped_rows |= write.has_skipped_rows;
            if !write.is_empty() {
                shown.push(write);
            }
        }
        Ok(match shown.is_empty() {
            false => TopicOutput::Writes(shown),
            true if has_skipped_rows => TopicOutput::RowsSkipped,
            true => TopicOutput::Nothing,
        })
    }

    /// The ranges of writes that pass the reader's exclusions. They form one range if possible, because rows are
    /// evaluated a block at a time.
    #[expect(clippy::single_range_in_vec_init, reason = "all writes are one part")]
    fn visible_writes(&self, header: &DataHeader) -> Vec<Range<u32>> {
        let is_shown = |write: &WriteRecord| {
            !(write.replicated && self.exclude_replicated)
                && (write.mark == 0 || write.mark != self.excluded_mark)
        };
        if !self.by_write && header.writes.iter().all(is_shown) {
            return vec![0..u32::MAX];
        }
        let shown = (0_u32..).zip(&header.writes).filter(|(_, write)| is_shown(write));
        shown.map(|(at, _)| at..at.saturating_add(1)).collect()
    }

    fn writes(
        &mut self,
        version: Version,
        header: &DataHeader,
        writes: Range<u32>,
        body: &Bytes,
    ) -> Result<WriteOutput> {
        let mut shown = WriteOutput::default();
        let mut created = HashSet::new();
        for (_, write) in (0_u32..).zip(&header.writes).filter(|(at, _)| writes.contains(at)) {
            shown.received_ns = shown.received_ns.max(write.received_ns);
            created.extend(write.creates.iter().map(|table| table.uid));
            if self.topic.meta != TopicMeta::Without {
                shown.creates.extend(self.shown_creates(version, write.creates.clone())?);
            }
        }
        let mut blocks = header.blocks.iter().filter_map(|block| block.of_writes(writes.clone()));
        if self.topic.meta == TopicMeta::Only {
            shown.has_skipped_rows = blocks.any(|header| self.reads_owner(header.owner));
            return Ok(shown);
        }
        // Rows of tables that the write created come before rows of existing tables.
        let mut created_blocks = Vec::new();
        for header in blocks {
            if !self.reads_owner(header.owner) {
                self.counters.skipped();
                continue;
            }
            if let Source::Query(query) = &self.topic.source {
                self.select(query, version, &header, body, &mut shown)?;
                continue;
            }
            let [new, existing] = self.parts(version, &header, &created, &mut shown.has_skipped_rows)?;
            if new.is_empty() && existing.is_empty() {
                self.counters.skipped();
            }
            created_blocks.extend(self.rows_of(new, &header, body)?);
            shown.blocks.extend(self.rows_of(existing, &header, body)?);
        }
        if !created_blocks.is_empty() {
            created_blocks.append(&mut shown.blocks);
            shown.blocks = created_blocks;
        }
        Ok(shown)
    }

    /// Runs the topic's query on a block.
    fn select(
        &self,
        query: &QueryTopic,
        version: Version,
        header: &BlockHeader,
        body: &Bytes,
        shown: &mut WriteOutput,
    ) -> Result<()> {
        let decode = || {
            let block = header.rows_of(body, |id| query.topic.required().contains(&ScanColumn::Column(id)));
            block.inspect(|block| self.counters.decoded(block.columns.len()))
        };
        let reads_all = |state: &VnodeState| {
            header.runs.iter().all(|run| query.reads(run.table) && state.tables.exists(run.table))
        };
        // With few rows for each table, decoding the tags would take most of the time.
        let input = if !rows::reads_labels(&query.topic) && reads_all(&self.state.read()) {
            rows::unlabeled_input(&query.topic, &decode()?)?
        } else {
            let uids: Vec<_> = header.runs.iter().map(|run| run.table).collect();
            let tables = rows::live_tables_at(&self.state.read(), version, &uids);
            shown.has_skipped_rows |= tables.iter().any(Option::is_none);
            if !uids.iter().zip(&tables).any(|(uid, table)| table.is_some() && query.reads(*uid)) {
                self.counters.skipped();
                return Ok(());
            }
            rows::query_input(&query.topic, &decode()?, &tables, |uid| query.reads(uid))?
        };
        let batch = self.topic.failures.record(|failures| query.topic.evaluate(&input, failures))?;
        if batch.num_rows() > 0 {
            shown.batches.push(batch);
        }
        Ok(())
    }

    pub(super) fn reads_owner(&self, owner: TableUid) -> bool {
        match &self.topic.source {
            Source::Query(query) => query.owner() == owner,
            Source::Stable { stable, .. } => *stable == owner,
            // A replica needs the copy, which may outlive the rows of its table.
            Source::Database => self.topic.meta != TopicMeta::Without || !self.is_copy(owner),
        }
    }

    fn is_copy(&self, owner: TableUid) -> bool {
        let state = self.state.read();
        let table = state.tables.entry(owner);
        table.is_some_and(|table| {
            table.info.comment.as_deref().is_some_and(|text| text.ends_with(COPY_COMMENT))
        })
    }

    fn shown_creates(&self, version: Version, creates: Vec<NewTable>) -> Result<Vec<NewTable>> {
        match &self.topic.source {
            Source::Query(_) => Ok(Vec::new()),
            Source::Database => Ok(creates),
            Source::Stable { stable, .. } => {
                let of = *stable;
                let is_of = |table: &NewTable| match table.kind {
                    NewTableKind::Child { stable, .. } | NewTableKind::SparseChild { stable, .. } => {
                        stable == of
                    }
                    NewTableKind::Normal { .. } => false,
                };
                let creates: Vec<_> = creates.into_iter().filter(is_of).collect();
                self.matching(version, of, creates, |table| table.uid)
            }
        }
    }
}
