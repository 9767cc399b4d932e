//! What one checkpoint writes: the header, and the entries that have changed since the previous checkpoint.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::{SchemaVersion, TableSchema, TableUid, TopicId, Version, VgroupId};
use store::Manifest;

use crate::record::TopicDefinition;
use crate::state::{
    ChangeIds, Dirty, ExpiredRows, Fences, GeneratedTimes, GroupKey, GroupState, KeepVersion, Packed, Passed,
    Producers, RowNumbers, SplitState, StableEntry, Tails, TypeGuards, VnodeState,
};

/// Small and written with every checkpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    /// The vgroup, so that a file that was copied from another one is refused.
    pub(crate) vgroup: VgroupId,
    /// Where the replay begins.
    pub(crate) raft: raft::Checkpoint,
    /// Data files.
    pub(crate) manifest: Manifest,
    /// Receive time of the last record.
    pub(crate) received_ns: i64,
    /// Number that the next table gets.
    pub(crate) next_table: u64,
}

impl Header {
    /// The last version that the checkpoint holds.
    pub(crate) fn applied(&self) -> Option<Version> {
        self.raft.applied.map(|applied| applied.version)
    }
}

/// WAL positions at the time of the checkpoint.
#[derive(Clone, Debug)]
pub(crate) struct Marks {
    /// Version after the last record of a kind that topics show.
    pub(crate) shown_end: Version,
    /// The version from which the WAL is exempt from retention.
    pub(crate) keep: Option<KeepVersion>,
    pub(crate) rows: RowNumbers,
}

/// Entries by key; `None` for one that is gone.
type Changes<K, V> = Vec<(K, Option<V>)>;

/// Child and normal tables that changed: there may be a million.
#[derive(Debug, Default)]
pub(crate) struct ChangedTables {
    /// In their in-memory encoding: they are converted after the lock on the state is released.
    pub(crate) held: Packed,
    /// Those that are gone.
    pub(crate) gone: Vec<TableUid>,
}

impl ChangedTables {
    fn of(state: &VnodeState, changed: &BTreeSet<TableUid>) -> Self {
        let mut tables = Self::default();
        for uid in changed {
            match state.tables.packed(*uid) {
                Some(bytes) => tables.held.insert(*uid, &bytes),
                None => tables.gone.push(*uid),
            }
        }
        tables
    }
}

/// What changed.
#[derive(Debug, Default)]
pub(crate) struct Snapshot {
    /// `None` leaves those of the checkpoint before.
    pub(crate) marks: Option<Marks>,
    /// The default leaves that of the checkpoint before.
    pub(crate) split: SplitState,
    /// The default leaves those of the checkpoint before.
    pub(crate) producers: Producers,
    /// The default leaves those of the checkpoint before.
    pub(crate) change_ids: ChangeIds,
    /// The default leaves those of the checkpoint before.
    pub(crate) generated: GeneratedTimes,
    /// The default leaves those of the checkpoint before.
    pub(crate) fences: Fences,
    /// `None` leaves those of the checkpoint before.
    pub(crate) type_guards: Option<TypeGuards>,
    /// The default leaves those of the checkpoint before, which stay true.
    pub(crate) passed: Passed,
    /// `None` leaves those of the checkpoint before.
    pub(crate) tails: Option<Tails>,
    /// `None` leaves those of the checkpoint before.
    pub(crate) expired: Option<ExpiredRows>,
    pub(crate) tables: ChangedTables,
    pub(crate) stables: Changes<TableUid, StableEntry>,
    pub(crate) schemas: Changes<(TableUid, SchemaVersion), Arc<TableSchema>>,
    /// Owners of which no schema is kept.
    pub(crate) gone: Vec<TableUid>,
    pub(crate) groups: Changes<GroupKey, GroupState>,
    pub(crate) topics: Changes<TopicId, Arc<TopicDefinition>>,
}

impl Snapshot {
    /// The whole state.
    pub(crate) fn complete(state: &VnodeState) -> Self {
        let tables = ChangedTables { held: state.tables.all_packed(), gone: Vec::new() };
        Self { tables, ..Self::of(state, &state.keys_without_tables()) }
    }

    /// The current values of the keys in `dirty`.
    pub(crate) fn of(state: &VnodeState, dirty: &Dirty) -> Self {
        let schema =
            |key: &(TableUid, SchemaVersion)| (*key, state.stables.schemas.stored(key.0, key.1).cloned());
        let group = |key: &GroupKey| (key.clone(), state.groups.get(key.0, &key.1).cloned());
        Self {
            marks: Some(Marks {
                shown_end: state.shown_end(),
                keep: state.keep_version(),
                rows: state.rows.clone(),
            }),
            split: state.split.clone(),
            producers: state.producers.clone(),
            change_ids: state.change_ids.clone(),
            generated: state.generated.clone(),
            fences: state.fences.clone(),
            type_guards: Some(state.type_guards.clone()),
            passed: state.passed.clone(),
            tails: Some(state.stored_tails()),
            expired: state.stored_expired(),
            tables: ChangedTables::of(state, &dirty.tables),
            stables: dirty.stables.iter().map(|uid| (*uid, state.stables.entry(*uid).cloned())).collect(),
            schemas: dirty.schemas.iter().map(schema).collect(),
            gone: dirty.gone.iter().copied().collect(),
            groups: dirty.groups.iter().map(group).collect(),
            topics: dirty.topics.iter().map(|id| (*id, state.topics.get(*id).cloned())).collect(),
        }
    }
}
