//! The state of groups in snapshot mode: their cursors, the schemas that they see, and their hold on the WAL.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::{SchemaVersion, StableInfo, TableKind, TableSchema, TableUid, Version};

use super::{Committed, GroupState, VnodeState};
use crate::record::{SnapshotCursor, SnapshotRecord, SnapshotStep};

/// How long a group holds the WAL without an owner, or without committing what it has read.
pub(crate) const HOLD_IDLE_NS: i64 = 3_600 * 1_000_000_000;

/// In [`SnapshotState::schemas`]: the super table was created after the snapshot's version.
const NOT_CREATED: SchemaVersion = SchemaVersion(0);

/// An unfinished snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotState {
    /// The version that it shows, and from which the WAL follows. Also the group's committed offset.
    pub version: Version,
    /// The committed position.
    pub cursor: SnapshotCursor,
    /// The schema versions at `version` of the super tables and normal tables that have changed since.
    pub schemas: BTreeMap<TableUid, SchemaVersion>,
}

impl GroupState {
    /// The committed offset, or else the start.
    pub(crate) fn resume_point(&self) -> Option<Version> {
        self.committed.as_ref().map(|committed| committed.offset).or(self.start)
    }

    /// Whether the group has never committed, neither here nor before a split. `origin` is that of the vnode.
    pub(crate) fn is_new(&self, origin: Option<Version>) -> bool {
        self.committed.is_none() && (self.start.is_none() || self.start != origin || self.was_new_at_split)
    }

    /// Whether its offset is only the end of a vnode with this `seal`, which a snapshot has left to the children.
    pub(crate) fn has_only_skipped(&self, seal: Option<Version>) -> bool {
        let last = self.committed.as_ref().zip(seal);
        last.is_some_and(|(last, seal)| last.sequence == 0 && last.rows.is_none() && last.offset > seal)
    }

    /// Whether a reader without snapshot mode disregards the offset: its snapshot is unread, or has skipped a sealed vnode.
    pub(crate) fn has_unread_offset(&self, seal: Option<Version>) -> bool {
        match &self.snapshot {
            Some(snapshot) => snapshot.cursor == SnapshotCursor::Start,
            None => self.has_only_skipped(seal),
        }
    }

    /// Whether the record comes from the owner, is no late retry, and fits the group's snapshot.
    pub(crate) fn accepts(&self, record: &SnapshotRecord) -> bool {
        let fits = match &record.step {
            SnapshotStep::Begin => true,
            SnapshotStep::Commit { version, .. } | SnapshotStep::EndEmpty { version } => {
                self.snapshot.as_ref().is_some_and(|snapshot| snapshot.version == *version)
            }
            SnapshotStep::Forget => self.snapshot.is_some(),
            SnapshotStep::ReleaseHold => self.hold_ns.is_some(),
        };
        fits && self.is_owned_by(record.consumer, record.epoch)
            && record.sequence.is_none_or(|sequence| self.is_next_commit(record.consumer, sequence))
    }
}

impl VnodeState {
    pub(super) fn apply_snapshot(&mut self, at: Version, time_ns: i64, record: SnapshotRecord) {
        if !self.groups.get(record.topic, &record.group).is_some_and(|held| held.accepts(&record)) {
            return;
        }
        self.groups.has_had_snapshot = true;
        let is_sealed = self.split.seal.is_some();
        let SnapshotRecord { topic, group, consumer, sequence, step, .. } = record;
        let is_new = self.groups.get(topic, &group).is_some_and(|held| held.is_new(self.split.origin));
        // Only a consumer's commit has a sequence number.
        if sequence.is_some() {
            self.groups.uncommitted.remove(&(topic, group.clone()));
        } else if is_new {
            self.groups.uncommitted.insert((topic, group.clone()));
        }
        let held = self.groups.entry(topic, &group);
        held.had_only_empty_snapshot &= sequence.is_none();
        let last = held.committed.as_ref().filter(|last| last.consumer == consumer);
        let sequence = sequence.or(last.map(|last| last.sequence)).unwrap_or_default();
        match step {
            SnapshotStep::Begin => {
                held.committed = Some(Committed { offset: at, consumer, sequence, rows: None });
                held.start = None;
                // A sealed vnode keeps its rows only for snapshots that began earlier. Its children serve the others.
                if !is_sealed || held.snapshot.is_some() {
                    let (cursor, schemas) = (SnapshotCursor::Start, BTreeMap::new());
                    held.snapshot = Some(SnapshotState { version: at, cursor, schemas });
                    held.hold_ns = Some(time_ns);
                }
            }
            SnapshotStep::Commit { version, cursor } => {
                held.committed = Some(Committed { offset: version, consumer, sequence, rows: None });
                held.hold_ns = Some(time_ns);
                let unfinished = held.snapshot.take().filter(|_| cursor != SnapshotCursor::End);
                held.snapshot = unfinished.map(|snapshot| SnapshotState { cursor, ..snapshot });
            }
            SnapshotStep::EndEmpty { version } => {
                held.committed = Some(Committed { offset: version, consumer, sequence, rows: None });
                (held.snapshot, held.hold_ns) = (None, Some(time_ns));
                // A consumer's commit may have come between the proposal and this record.
                held.had_only_empty_snapshot = sequence == 0;
            }
            SnapshotStep::Forget => (held.committed, held.snapshot, held.hold_ns) = (None, None, None),
            SnapshotStep::ReleaseHold => held.hold_ns = None,
        }
    }

    /// Call before a super table is created or a schema changes. Unfinished snapshots keep the old definition.
    pub(super) fn preserve_schema(&mut self, owner: TableUid) {
        let before = self.current_schema(owner).map_or(NOT_CREATED, |schema| schema.version);
        let lacks_it = |held: &GroupState| {
            held.snapshot.as_ref().is_some_and(|snapshot| !snapshot.schemas.contains_key(&owner))
        };
        let keys = self.groups.iter().filter(|(_, _, held)| lacks_it(held));
        let keys: Vec<_> = keys.map(|(topic, group, _)| (topic, group.to_owned())).collect();
        for (topic, group) in keys {
            if let Some(snapshot) = &mut self.groups.entry(topic, &group).snapshot {
                snapshot.schemas.insert(owner, before);
            }
        }
    }

    /// The schema that a super table or normal table had at the snapshot's version, also if it is dropped by now.
    pub(crate) fn schema_in(&self, snapshot: &SnapshotState, owner: TableUid) -> Option<Arc<TableSchema>> {
        match (snapshot.schemas.get(&owner), self.stable_info(owner)) {
            (Some(&NOT_CREATED), _) => None,
            (Some(version), _) => self.schema(owner, *version),
            (None, Some(stable)) => Some(Arc::clone(&stable.schema)),
            (None, None) => match &self.tables.entry(owner)?.info.kind {
                TableKind::Normal { schema } => Some(Arc::clone(schema)),
                TableKind::Child { .. } => None,
            },
        }
    }

    /// The super tables at the snapshot's version, in uid order from `first` on.
    pub(crate) fn stables_in<'a>(
        &'a self,
        snapshot: &'a SnapshotState,
        first: TableUid,
    ) -> impl Iterator<Item = StableInfo> + 'a {
        let entries = self.stables.entries_from(first);
        entries.filter(|entry| entry.dropped_at.is_none_or(|at| at > snapshot.version)).filter_map(|entry| {
            let schema = self.schema_in(snapshot, entry.info.uid)?;
            Some(StableInfo { schema, ..StableInfo::clone(&entry.info) })
        })
    }

    /// The FNV-1a hash of the uids and schema versions of the snapshot's super tables.
    pub(crate) fn stables_digest(&self, snapshot: &SnapshotState) -> u64 {
        self.stables_in(snapshot, TableUid(0))
            .flat_map(|stable| [stable.uid.0, u64::from(stable.schema.version.0)])
            .flat_map(u64::to_le_bytes)
            .fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3))
    }

    /// Whether any group has an unfinished snapshot.
    pub(crate) fn has_snapshots(&self) -> bool {
        self.groups.iter().any(|(_, _, held)| held.snapshot.is_some())
    }

    /// The first version that retention must keep for snapshots. A group without an owner counts only if it was active
    /// after `active_after_ns`.
    pub(crate) fn held_from(&self, active_after_ns: i64) -> Option<Version> {
        if !self.groups.has_had_snapshot {
            return None;
        }
        let held_from = |held: &GroupState| {
            let is_active = held.hold_ns? > active_after_ns || held.owner.is_some();
            let from = held.resume_point()?;
            // Otherwise the last segment of a sealed vnode would stay for a group that has nothing left to read.
            let is_drained = self.split.seal.is_some() && held.snapshot.is_none() && from >= self.shown_end;
            (is_active && !is_drained).then_some(from)
        };
        self.groups.iter().filter_map(|(_, _, held)| held_from(held)).min()
    }
}
