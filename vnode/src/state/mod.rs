//! The state of a vnode: a deterministic state machine over the records of its WAL.
//!
//! Applying a record returns no error, because requests are validated before they are proposed. A record that still does
//! not fit the state changes nothing. One that does not decode or breaks an invariant is kept as a fault, which stops the
//! vnode from taking writes.

mod alter;
mod change_ids;
mod checks;
mod dirty;
mod expired;
mod fences;
mod forgotten;
mod generated;
mod group_holds;
mod groups;
mod keep;
mod passed;
mod producers;
mod relation_ends;
mod row_numbers;
mod schemas;
mod snapshots;
mod split;
mod stables;
mod tables;
mod tails;
mod topics;
mod type_guards;

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use model::cold::ColdCollect as _;
use model::{
    ColumnDef, ColumnId, Error, SchemaVersion, StableInfo, TableInfo, TableKind, TableSchema, TableUid,
    TopicId, Version,
};
use query::source::{SelectedTable, TagCondition};
use serde::{Deserialize, Serialize};
use store::{DeleteScope as Hidden, RowBlock, Store};
use stored_types::Protobuf;
use wal::Kind;

use crate::flush_trigger::FlushTrigger;
use crate::record::meta::all_tags;
use crate::record::{
    ChangeHeader, DataRecord, DeleteRecord, DeleteScope, Fence, JumpRecord, MetaRecord, NewTable,
    NewTableKind, OffsetRecord, OrderHeader, OwnerRecord, RecordError, ReservedTime, TopicRecord,
};

pub(crate) use change_ids::{ChangeIds, ChangeOutcome, ChangeStatus, KnownChange};
pub(crate) use checks::{CheckView, Checks};
pub(crate) use dirty::Dirty;
pub(crate) use expired::{ExpiredRows, OwnerLoss};
pub(crate) use fences::Fences;
pub(crate) use forgotten::ForgottenIds;
pub use generated::GENERATED_AHEAD_MAX_NS;
pub(crate) use generated::{GeneratedTimes, TimeSpan, table_key, ticks_of};
pub(crate) use group_holds::GroupHold;
pub use groups::{Committed, GroupKey, GroupPass, GroupState, Groups, RowMark};
pub(crate) use passed::Passed;
pub(crate) use producers::{AppliedWrite, Producers, WriteStatus};
use relation_ends::RelationEnds;
pub use row_numbers::RowNumbers;
pub(crate) use row_numbers::{JUMP_ROWS, RowGap};
pub use schemas::Schemas;
pub(crate) use snapshots::HOLD_IDLE_NS;
pub use snapshots::SnapshotState;
pub(crate) use split::{Seal, SealedGroup, SplitState};
pub use stables::{StableEntry, Stables};
pub(crate) use tables::{DigestScope, DigestSearch, Matching, Packed, TablesLoader, Zone};
pub use tables::{OlderTags, TableAt, TableEntry, TableKey, Tables, TagsAt};
pub(crate) use tails::{Feed, LastMessage, Subject, Tail, TailList, Tails};
pub use topics::Topics;
pub(crate) use type_guards::{TypeGuards, TypeWatch};

/// The version from which the WAL is exempt from retention. The latest request of any consumer wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeepVersion {
    /// Segments with versions from here on are kept until TRIM DATABASE .. WAL.
    pub from: Version,
    /// Receive time of the record that set it, nanoseconds since the epoch.
    pub set_ns: i64,
}

/// One vnode's state.
#[derive(Debug)]
pub struct VnodeState {
    /// Super tables and schemas.
    pub stables: Stables,
    /// Child and normal tables.
    pub tables: Tables,
    /// Consumer groups.
    pub groups: Groups,
    /// Topics.
    pub topics: Topics,
    /// The counter of rows.
    pub rows: RowNumbers,
    /// The highest row number that a client can have held at opening, if that is known. Only padding uses it.
    pub(crate) served_bound: Option<u64>,
    pub(crate) store: Store,
    pub(crate) dirty: Dirty,
    pub(crate) split: SplitState,
    pub(crate) producers: Producers,
    pub(crate) change_ids: ChangeIds,
    pub(crate) generated: GeneratedTimes,
    pub(crate) fences: Fences,
    pub(crate) checks: Checks,
    pub(crate) type_guards: TypeGuards,
    pub(crate) passed: Passed,
    pub(crate) expired: ExpiredRows,
    /// Whether checkpoints have `expired`. Those from before format 11 do not.
    pub(crate) stores_expired: bool,
    /// Not replicated.
    pub(crate) tails: Tails,
    /// Whether the checkpoint may have older ones.
    pub(crate) has_unsaved_tails: bool,
    /// The version of the last drop of tables since the vnode was opened. It hides their unread messages.
    pub(crate) last_drop: Version,
    type_watches: Vec<Weak<TypeWatch>>,
    /// Apply requests flushes itself, because a follower has no writers.
    pub(crate) flush_trigger: Arc<FlushTrigger>,
    applied: Version,
    /// Version after the last record of a kind that topics show.
    shown_end: Version,
    pub(crate) relation_ends: RelationEnds,
    received_ns: i64,
    next_table: u64,
    /// Records applied since the vnode was opened, except Raft's own. Within one term, this tells the proposer how many
    /// of its records are still in flight.
    own_records: u64,
    keep: Option<KeepVersion>,
    /// The owner whose latest schema has not been passed to the store yet.
    pending_schema: Option<TableUid>,
    fault: Option<Error>,
}

impl VnodeState {
    /// A state without tables over the rows of `store`; the checkpoint fills it.
    pub(crate) fn new(store: Store, applied: Version, received_ns: i64, next_table: u64) -> Self {
        Self {
            stables: Stables::default(),
            tables: Tables::default(),
            groups: Groups::default(),
            topics: Topics::default(),
            rows: RowNumbers::starting_at(applied.next()),
            served_bound: None,
            store,
            dirty: Dirty::default(),
            split: SplitState::default(),
            producers: Producers::default(),
            change_ids: ChangeIds::default(),
            generated: GeneratedTimes::default(),
            fences: Fences::default(),
            checks: Checks::default(),
            type_guards: TypeGuards::default(),
            passed: Passed::default(),
            expired: ExpiredRows::default(),
            stores_expired: false,
            tails: Tails::default(),
            has_unsaved_tails: false,
            last_drop: Version::ZERO,
            type_watches: Vec::new(),
            flush_trigger: Arc::default(),
            applied,
            shown_end: applied.next(),
            relation_ends: RelationEnds::at(applied.next()),
            received_ns,
            next_table,
            own_records: 0,
            keep: None,
            pending_schema: None,
            fault: None,
        }
    }

    /// Last version applied.
    #[must_use]
    pub const fn applied(&self) -> Version {
        self.applied
    }

    /// Version after the last record of a kind that topics show. Those behind it are commits, owners and the like, which
    /// no consumer waits for.
    #[must_use]
    pub const fn shown_end(&self) -> Version {
        self.shown_end
    }

    pub(crate) const fn restore_shown_end(&mut self, shown_end: Version) {
        self.shown_end = shown_end;
    }

    /// The version from which the WAL is exempt from retention, if a consumer has set one.
    #[must_use]
    pub const fn keep_version(&self) -> Option<KeepVersion> {
        self.keep
    }

    pub(crate) const fn restore_keep_version(&mut self, keep: KeepVersion) {
        self.keep = Some(keep);
    }

    /// Receive time of the last record.
    #[must_use]
    pub const fn received_ns(&self) -> i64 {
        self.received_ns
    }

    /// Number that the next table gets at least.
    #[must_use]
    pub const fn next_table(&self) -> u64 {
        self.next_table
    }

    pub(crate) const fn own_records(&self) -> u64 {
        self.own_records
    }

    /// Why the state is not to be trusted, if it is not.
    #[must_use]
    pub fn fault(&self) -> Option<&Error> {
        self.fault.as_ref().or_else(|| self.tables.fault())
    }

    /// Applies one record.
    pub fn apply_record(&mut self, version: Version, time_ns: i64, kind: Kind, body: &Bytes) {
        self.applied = version;
        if kind.is_for_consumers() {
            self.passed.extend_over_internal(self.shown_end, version);
            self.shown_end = version.next();
            self.groups.close_passes(version);
        }
        if kind == Kind::Meta {
            self.relation_ends.note_all(version.next());
        }
        if matches!(kind, Kind::Offset | Kind::Owner | Kind::Topic) {
            self.groups.changes += 1;
        }
        self.received_ns = time_ns;
        if !matches!(kind, Kind::Membership | Kind::Noop) {
            self.own_records += 1;
        }
        if let Err(error) = self.apply_body(version, time_ns, kind, body) {
            tracing::error!(%version, kind = kind.name(), %error, "record cannot be applied");
            let place = format!("version={version} kind={}: {error}", kind.name());
            self.fault.get_or_insert_with(|| Error::with(Error::from(error).code(), place));
        }
    }

    fn apply_body(
        &mut self,
        version: Version,
        time_ns: i64,
        kind: Kind,
        body: &Bytes,
    ) -> Result<(), RecordError> {
        if matches!(kind, Kind::Meta | Kind::Delete)
            && let Some(ChangeHeader { id, affected_rows }) = ChangeHeader::of(body)?
        {
            self.change_ids.record(id, ChangeOutcome::Applied { version, affected_rows });
        }
        if matches!(kind, Kind::Meta | Kind::Topic | Kind::Owner | Kind::Offset)
            && let Some(OrderHeader { issued_at }) = OrderHeader::of(body)?
        {
            self.fences.raise(Fence::of_orders(issued_at));
        }
        if kind != Kind::Meta {
            self.flush_pending_schema();
        }
        match kind {
            Kind::Data => self.apply_data(version, time_ns, DataRecord::decode(body)?)?,
            Kind::Meta => {
                self.apply_meta(version, time_ns, MetaRecord::decode(body)?)
                    .map_err(RecordError::internal)?;
                self.prune_type_guards();
            }
            Kind::Delete => self.apply_delete(version, DeleteRecord::decode(body)?),
            Kind::Offset => self.apply_offset(version, time_ns, OffsetRecord::decode(body)?),
            Kind::Owner => {
                let record = OwnerRecord::decode(body)?;
                self.groups.set_owner(&record, self.split.origin);
                self.groups.renew_hold(record.topic, &record.group, time_ns);
            }
            Kind::Topic => self.apply_topic(TopicRecord::decode(body)?),
            Kind::Noop if !body.is_empty() => self.rows.skip_to(JumpRecord::decode(body)?.next_row),
            _ => {}
        }
        Ok(())
    }

    fn apply_data(&mut self, version: Version, time_ns: i64, record: DataRecord) -> Result<(), RecordError> {
        let has_times =
            |block: &RowBlock| block.columns.first().is_some_and(|(_, first)| ticks_of(first).is_some());
        if !record.blocks.iter().all(|block| has_times(&block.rows)) {
            return Err(RecordError::Invalid("a block has no timestamp column"));
        }
        let rows = record.blocks.iter().map(|block| block.rows.rows() as u64).sum();
        self.rows.add(version, record.first_row, rows);
        for write in record.writes {
            if let Some(id) = write.id {
                self.producers.record(id, version);
            }
            for table in write.creates {
                self.create_table(version, write.received_ns, table);
            }
        }
        for block in record.blocks {
            if block.is_generated {
                self.note_generated(&block.rows, time_ns).map_err(RecordError::internal)?;
            }
            self.note_misfits(&block.rows);
            self.relation_ends.note_write(block.rows.owner, version.next());
            self.store.apply(version, block.rows).map_err(RecordError::internal)?;
        }
        self.check_memory();
        Ok(())
    }

    /// Requests a flush if the memtable exceeds BUFFER or the server is short of memory.
    pub(crate) fn check_memory(&self) {
        if self.store.needs_flush() {
            self.flush_trigger.request();
        }
    }

    fn apply_meta(&mut self, version: Version, time_ns: i64, record: MetaRecord) -> model::Result<()> {
        if !matches!(record, MetaRecord::ChangeColumn(_)) {
            self.flush_pending_schema();
        }
        match record {
            MetaRecord::ChangeColumn(change) => self.change_column(&change),
            MetaRecord::CreateStable(stable) | MetaRecord::AlterStable { stable, .. } => {
                self.preserve_schema(stable.uid);
                self.dirty.stable(stable.uid);
                self.put_schema(stable.uid, &stable.schema);
                self.store.set_schema(stable.uid, &stable.schema);
                self.stables.put(stable);
            }
            MetaRecord::DropStable { uid, .. } => {
                self.last_drop = version;
                self.dirty.stable(uid);
                self.stables.drop(uid, version);
                for child in self.tables.drop_children(uid, version) {
                    self.dirty.table(child);
                }
                self.drop_owner(uid, version);
            }
            MetaRecord::CreateTables(tables) => {
                for table in tables {
                    self.create_table(version, time_ns, table);
                }
            }
            MetaRecord::AlterTable { uid, schema, ttl_days, comment, .. } => {
                self.alter_table(uid, schema, ttl_days, comment);
            }
            MetaRecord::SetTags { uid, tags, schema_version, .. } => {
                self.dirty.table(uid);
                self.tables.set_tags(uid, tags, schema_version, version);
            }
            MetaRecord::SetTagsOfMany { children, .. } => {
                for child in children {
                    self.dirty.table(child.uid);
                    self.tables.set_tags(child.uid, child.tags, child.schema_version, version);
                }
            }
            MetaRecord::DropTables(tables) => {
                self.last_drop = version;
                for table in tables {
                    self.drop_table(table.uid, version)?;
                }
            }
        }
        Ok(())
    }

    fn create_table(&mut self, version: Version, time_ns: i64, table: NewTable) {
        self.next_table = self.next_table.max(table.uid.counter().saturating_add(1));
        // A duplicate arises only if a proposal with an unknown outcome was repeated. The first one wins.
        if self.tables.find(&table.name).is_some() || self.tables.knows(table.uid) {
            return;
        }
        let (kind, tags_schema) = match table.kind {
            NewTableKind::Child { stable, schema_version, tags } => {
                (TableKind::Child { stable, tags }, schema_version)
            }
            NewTableKind::SparseChild { stable, schema_version, tag_count, tags } => {
                (TableKind::Child { stable, tags: all_tags(tag_count, tags) }, schema_version)
            }
            NewTableKind::Normal { schema } => {
                let schema_version = schema.version;
                self.put_schema(table.uid, &schema);
                (TableKind::Normal { schema }, schema_version)
            }
        };
        let info = TableInfo {
            uid: table.uid,
            name: table.name,
            kind,
            create_time_ns: time_ns,
            created_at: version,
            ttl_days: table.ttl_days,
            comment: table.comment,
        };
        self.dirty.table(table.uid);
        let entry = TableEntry {
            info: Arc::new(info),
            tags_schema,
            since: version,
            older: Vec::new(),
            dropped_at: None,
        };
        let owner = entry.owner();
        self.tables.put(entry);
        if let Some(schema) = self.current_schema(owner).cloned() {
            self.store.create_table(owner, table.uid, &schema);
        }
    }

    fn alter_table(
        &mut self,
        uid: TableUid,
        new_schema: Option<Arc<TableSchema>>,
        new_ttl_days: u32,
        new_comment: Option<String>,
    ) {
        self.dirty.table(uid);
        if let Some(schema) = &new_schema {
            self.preserve_schema(uid);
            self.store.set_schema(uid, schema);
            self.put_schema(uid, schema);
        }
        self.tables.change_info(uid, |info| {
            info.ttl_days = new_ttl_days;
            info.comment = new_comment;
            if let (TableKind::Normal { schema }, Some(new)) = (&mut info.kind, new_schema) {
                *schema = new;
            }
        });
    }

    fn drop_table(&mut self, uid: TableUid, version: Version) -> model::Result<()> {
        self.dirty.table(uid);
        match self.tables.drop(uid, version) {
            Some(owner) if owner == uid => self.drop_owner(uid, version),
            Some(owner) => self.store.drop_table(owner, uid, version)?,
            None => {}
        }
        Ok(())
    }

    fn drop_owner(&mut self, owner: TableUid, version: Version) {
        self.store.drop_owner(owner, version);
        self.expired.owners.remove(&owner);
    }

    fn apply_delete(&mut self, version: Version, record: DeleteRecord) {
        let range = record.range();
        // A DELETE that names one child has the scope `Tables`, so `Whole` always means all rows of the owner.
        let scope = match record.scope {
            DeleteScope::Whole { .. } => Hidden::All,
            DeleteScope::Tables(tables) => Hidden::Tables(tables.iter().map(|table| table.uid).collect()),
        };
        self.relation_ends.note_write(record.owner, version.next());
        self.store.delete(version, record.owner, scope, range);
    }

    fn apply_offset(&mut self, version: Version, time_ns: i64, record: OffsetRecord) {
        match record {
            OffsetRecord::Commit { topic, group, offset, consumer, epoch, sequence } => {
                self.groups.commit(
                    topic,
                    &group,
                    epoch,
                    Committed { offset, consumer, sequence, rows: None },
                );
            }
            OffsetRecord::CommitRow { topic, group, offset, consumer, epoch, sequence, row, metadata } => {
                let rows = Some(RowMark { row: Some(row), metadata });
                self.groups.commit(topic, &group, epoch, Committed { offset, consumer, sequence, rows });
                self.groups.release_hold_at(topic, &group, self.shown_end);
            }
            OffsetRecord::Start { topic, group, at } => self.groups.start(topic, &group, at),
            OffsetRecord::OwnerLost(Protobuf(lost)) => {
                self.groups.lose_owner(&lost);
                self.groups.renew_hold(lost.topic, &lost.group, time_ns);
            }
            OffsetRecord::Pass { topic, group, from, to } => self.groups.pass(topic, &group, from..to),
            OffsetRecord::PassGroups(passes) => self.apply_group_passes(passes),
            OffsetRecord::DropGroup { topic, group } => self.groups.drop_group(topic, &group),
            OffsetRecord::Keep { from } => self.keep = Some(KeepVersion { from, set_ns: time_ns }),
            OffsetRecord::Snapshot(record) => self.apply_snapshot(version, time_ns, record),
            OffsetRecord::Fence(fence) => self.fences.raise(fence),
            OffsetRecord::StreamFence(fence) => self.fences.raise_sparing_orders(fence),
            OffsetRecord::Superseded(attempt) => {
                self.change_ids.record(attempt.id, ChangeOutcome::Superseded { by: attempt.number });
            }
            OffsetRecord::Reserved(times) => {
                for ReservedTime { table, first_ns, last_ns } in times {
                    self.generated.record(table, TimeSpan { first_ns, last_ns }, time_ns);
                }
            }
            OffsetRecord::Expire { first_kept } => {
                self.store.expire(version, first_kept);
                self.expired.note_cut_off(first_kept);
            }
            OffsetRecord::ExpireTables(owners) => self.apply_expiry(version, owners),
            OffsetRecord::Discard(discard) => self.store.discard_files(version, &discard),
            OffsetRecord::TypeGuards(checks) => self.type_guards = TypeGuards { checks },
            OffsetRecord::Passed(ranges) => self.passed = Passed { ranges },
            OffsetRecord::Check => self.apply_check(version),
            OffsetRecord::Seal { term } => self.apply_seal(raft::LogPosition { version, term }),
        }
    }

    fn apply_topic(&mut self, record: TopicRecord) {
        match record {
            TopicRecord::Create(definition) | TopicRecord::Reload(definition) => self.topics.put(definition),
            TopicRecord::Drop(id) => {
                self.topics.drop(id);
                self.groups.drop_topic(id);
                self.tails.topics.remove(&id);
            }
        }
    }

    /// Forgets what only records before `first`, the first version kept, needed.
    pub(crate) fn prune(&mut self, first: Version) {
        self.prune_tails(first);
        let first = self.checks.oldest().map_or(first, |oldest| oldest.min(first));
        for uid in self.stables.prune(first) {
            self.dirty.owner_gone(uid);
        }
        let pruned = self.tables.prune(first);
        for uid in pruned.gone {
            self.dirty.table(uid);
            // The rows of a dropped normal table are never read from files, so its schemas can go with it.
            self.stables.schemas.forget(uid);
            self.dirty.owner_gone(uid);
        }
        for uid in pruned.changed {
            self.dirty.table(uid);
        }
    }

    /// The schema in force of a super table or normal table that exists.
    #[must_use]
    pub fn current_schema(&self, owner: TableUid) -> Option<&Arc<TableSchema>> {
        if let Some(stable) = self.stables.get(owner) {
            return Some(&stable.schema);
        }
        self.tables.normal_schema(owner)
    }

    /// A table as it is now, its tags in the order of its super table's current schema.
    #[must_use]
    pub fn table_info(&self, entry: &TableEntry) -> Arc<TableInfo> {
        let TableKind::Child { stable, tags } = &entry.info.kind else { return Arc::clone(&entry.info) };
        let Some(current) = self.stables.entry(*stable) else { return Arc::clone(&entry.info) };
        if entry.tags_schema >= current.tags_since {
            return Arc::clone(&entry.info);
        }
        let mut info = TableInfo::clone(&entry.info);
        let tags = self.stables.arrange(*stable, tags, entry.tags_schema, current.info.schema.version);
        info.kind = TableKind::Child { stable: *stable, tags };
        Arc::new(info)
    }

    /// A table as it was at `version`, its tags in the order of its super table's schema `schema`; `None` where it did not
    /// exist then.
    pub(crate) fn table_at(
        &self,
        uid: TableUid,
        version: Version,
        schema: SchemaVersion,
    ) -> Option<SelectedTable> {
        let TableAt { name, stable, tags, dropped_at } = self.tables.at(uid, version)?;
        if dropped_at.is_some_and(|at| at <= version) {
            return None;
        }
        let tags = match stable {
            Some(stable) if tags.schema != schema => {
                self.stables.arrange(stable, &tags.values, tags.schema, schema)
            }
            _ => tags.values,
        };
        Some(SelectedTable { uid, name, tags })
    }

    /// A zone of a super table's children, with an index of each tag in `conditions`. See [`Tables::zone`].
    pub(crate) fn zone(
        &self,
        stable: TableUid,
        at: usize,
        conditions: &[TagCondition],
    ) -> model::Result<Option<Arc<Zone>>> {
        self.tables.zone(stable, at, conditions, |version, tag| self.tag_place(stable, version, tag))
    }

    /// The position of a tag in a version of a super table's schema.
    fn tag_place(&self, stable: TableUid, version: SchemaVersion, tag: ColumnId) -> Option<usize> {
        match self.stables.entry(stable).filter(|entry| version >= entry.tags_since) {
            Some(entry) => entry.info.schema.tag_by_id(tag).map(|(at, _)| at),
            None => self.tags_at(stable, version)?.iter().position(|known| known.id == tag),
        }
    }

    /// The super table with this uid as messages name it, also a dropped one.
    #[must_use]
    pub fn stable_info(&self, uid: TableUid) -> Option<&Arc<StableInfo>> {
        self.stables.entry(uid).map(|entry| &entry.info)
    }

    /// A schema that rows have. An older one is rebuilt, in time that grows with its columns.
    #[must_use]
    pub fn schema(&self, owner: TableUid, version: SchemaVersion) -> Option<Arc<TableSchema>> {
        self.stables.schemas.get(owner, version)
    }

    /// One data column of such a schema.
    #[must_use]
    pub fn column_at(&self, owner: TableUid, version: SchemaVersion, id: ColumnId) -> Option<&ColumnDef> {
        self.stables.schemas.column(owner, version, id)
    }

    /// The tags of such a schema.
    #[must_use]
    pub fn tags_at(&self, stable: TableUid, version: SchemaVersion) -> Option<Vec<&ColumnDef>> {
        self.stables.schemas.tags(stable, version)
    }

    /// Whether a topic exists.
    #[must_use]
    pub fn has_topic(&self, id: TopicId) -> bool {
        self.topics.get(id).is_some()
    }
}

impl raft::StateMachine for VnodeState {
    fn apply(&mut self, record: &raft::Committed) {
        debug_assert!(record.version >= self.applied, "applied={} version={}", self.applied, record.version);
        self.apply_record(record.version, record.time_ns, record.kind, &record.body);
    }

    fn is_full(&self) -> bool {
        let is_full = self.store.is_full();
        if is_full && self.store.memtable_rows() > 0 {
            self.flush_trigger.request();
        }
        is_full
    }

    /// Makes the row numbers jump past those that clients may hold. Without `served_bound`, they must also pass any earlier
    /// jumps that a repair has discarded.
    fn padding_note(&self, terms: u64) -> Bytes {
        self.jump_by(match self.served_bound {
            Some(bound) => bound.saturating_sub(self.rows.next()),
            None => JUMP_ROWS.saturating_mul(terms),
        })
    }
}

impl VnodeState {
    /// Every key, for a checkpoint that does not build on an earlier one.
    pub(crate) fn all_keys(&self) -> Dirty {
        Dirty { tables: self.tables.uids().collect(), ..self.keys_without_tables() }
    }

    /// As [`all_keys`](Self::all_keys), without the child and normal tables.
    pub(crate) fn keys_without_tables(&self) -> Dirty {
        Dirty {
            tables: BTreeSet::new(),
            stables: self.stables.uids().cold_collect(),
            schemas: self.stables.schemas.keys().cold_collect(),
            gone: BTreeSet::new(),
            groups: self.groups.keys().cold_collect(),
            topics: self.topics.iter().map(|topic| topic.id).cold_collect(),
        }
    }

    /// Takes the keys of what changed since this was called last. If the checkpoint is then not stored, give them back
    /// with [`still_dirty`](Self::still_dirty).
    pub(crate) fn take_dirty(&mut self) -> Dirty {
        let mut dirty = std::mem::take(&mut self.dirty);
        dirty.groups = std::mem::take(&mut self.groups.dirty);
        dirty.topics = std::mem::take(&mut self.topics.dirty);
        dirty
    }

    /// Marks the keys as changed again, after their checkpoint has failed.
    pub(crate) fn still_dirty(&mut self, dirty: Dirty) {
        self.dirty.tables.extend(dirty.tables);
        self.dirty.stables.extend(dirty.stables);
        self.dirty.schemas.extend(dirty.schemas);
        self.dirty.gone.extend(dirty.gone);
        self.groups.dirty.extend(dirty.groups);
        self.topics.dirty.extend(dirty.topics);
    }
}
