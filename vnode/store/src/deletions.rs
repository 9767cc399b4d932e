//! Deletions whose rows are still present in memtables or files.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use model::{Result, TableUid, Version};
use query::source::TimeRange;

use super::cut_offs::CutOffs;
use super::manifest::{DeleteScope, FileMeta, Tombstone};
use super::rows::Segment;
use crate::threshold::Threshold;

/// A scan searches a tombstone with more tables instead of indexing it. The expiry of a policy can list most children.
const INDEXED_TABLES_MAX: Threshold<usize> = Threshold { normal: 1_024, in_tests: 1 };

/// All deletions of a vnode. Shared with readers and copied on write.
#[derive(Clone, Debug, Default)]
pub(crate) struct Deletions {
    /// DELETE statements in log order.
    pub(crate) tombstones: Vec<Tombstone>,
    /// Dropped tables by owner, with the version that dropped them. Uids are never reused: all their rows are gone.
    pub(crate) dropped: BTreeMap<TableUid, Arc<BTreeMap<TableUid, Version>>>,
    /// Dropped super and normal tables whose rows a memtable may still hold.
    pub(crate) dropped_owners: BTreeMap<TableUid, Version>,
}

impl Deletions {
    /// Removes deletions that no longer affect any file or memtable. All memtable rows are newer than `since`.
    pub(crate) fn prune<'a, I>(&mut self, since: Version, files_of: impl Fn(TableUid) -> I)
    where
        I: Iterator<Item = &'a FileMeta>,
    {
        self.tombstones.retain(|t| t.version > since || files_of(t.owner).any(|meta| t.affects(meta)));
        self.dropped_owners.retain(|_, version| *version > since);
        for (owner, tables) in &mut self.dropped {
            let needed = |table: TableUid, version: Version| {
                version > since || files_of(*owner).any(|meta| may_hold(meta, *owner, table, version))
            };
            if tables.iter().any(|(table, version)| !needed(*table, *version)) {
                Arc::make_mut(tables).retain(|table, version| needed(*table, *version));
            }
        }
        self.dropped.retain(|_, tables| !tables.is_empty());
    }

    /// Extends each tombstone of an expiry up to version `through` over an earlier one of the same tables, unless the
    /// result `is_costly`. That hides no further row, because everything before its end was past KEEP.
    pub(crate) fn merge_expiries(&mut self, through: Version, is_costly: impl Fn(&Tombstone) -> bool) {
        for mut tombstone in std::mem::take(&mut self.tombstones) {
            if tombstone.forces_compaction
                && tombstone.version <= through
                && let Some(at) = self.tombstones.iter().rposition(|earlier| continues(&tombstone, earlier))
                && let Some(earlier) = self.tombstones.get(at)
            {
                let first_tick = earlier.first_tick.min(tombstone.first_tick);
                let extended = Tombstone { first_tick, ..tombstone.clone() };
                if !is_costly(&extended) {
                    self.tombstones.remove(at);
                    tombstone = extended;
                }
            }
            self.tombstones.push(tombstone);
        }
    }

    /// The deletions up to and including `version`.
    pub(crate) fn until(&self, version: Version) -> Self {
        let dropped = self.dropped.iter().map(|(owner, tables)| {
            let before = tables.iter().filter(|(_, at)| **at <= version).map(|(table, at)| (*table, *at));
            (*owner, Arc::new(before.collect()))
        });
        Self {
            tombstones: self.tombstones.iter().filter(|t| t.version <= version).cloned().collect(),
            dropped: dropped.collect(),
            dropped_owners: self.dropped_owners.clone(),
        }
    }

    /// Whether a DELETE or the drop of a child table is newer than `version`.
    pub(crate) fn has_any_after(&self, version: Version) -> bool {
        self.tombstones.iter().any(|t| t.version > version)
            || self.dropped.values().any(|tables| tables.values().any(|at| *at > version))
    }

    /// Whether any row of the file may be deleted.
    pub(crate) fn affect(&self, file: &FileMeta) -> bool {
        self.tombstones.iter().any(|t| t.affects(file)) || self.dropped_within(file) > 0
    }

    /// Whether the file must be rewritten, however few of its rows are deleted.
    pub(crate) fn force_compaction(&self, file: &FileMeta) -> bool {
        self.tombstones.iter().any(|t| t.forces_compaction && t.affects(file))
    }

    /// Whether one tombstone deletes every row of the file.
    pub(crate) fn cover(&self, file: &FileMeta) -> bool {
        self.tombstones.iter().any(|t| {
            t.scope == DeleteScope::All && t.affects(file) && t.time().intersect(file.time()) == file.time()
        })
    }

    /// Number of dropped tables that a file may hold rows of.
    pub(crate) fn dropped_within(&self, file: &FileMeta) -> u64 {
        let tables = self.dropped.get(&file.owner).into_iter().flat_map(|tables| tables.iter());
        tables.filter(|(table, version)| may_hold(file, file.owner, **table, **version)).count() as u64
    }

    /// The deletions of one owner within a time range.
    pub(crate) fn of(&self, owner: TableUid, time: TimeRange) -> OwnerDeletions {
        let mut found = OwnerDeletions::default();
        for tombstone in self.tombstones.iter().filter(|t| t.owner == owner) {
            let range = tombstone.time().intersect(time);
            if range.is_empty() {
                continue;
            }
            let cut = DeletedRange { version: tombstone.version, range };
            found.newest = found.newest.max(tombstone.version);
            match &tombstone.scope {
                DeleteScope::All => found.all.push(cut),
                DeleteScope::Tables(tables) if tables.len() > INDEXED_TABLES_MAX.get() => {
                    found.of_many.push((Arc::clone(tables), cut));
                }
                DeleteScope::Tables(tables) => {
                    for table in tables.iter() {
                        found.by_table.entry(*table).or_default().push(cut);
                    }
                }
            }
        }
        found.dropped = self.dropped.get(&owner).cloned().unwrap_or_default();
        found
    }
}

/// Whether `earlier` is from an expiry of older rows, of some or all of the tables of `later`.
fn continues(later: &Tombstone, earlier: &Tombstone) -> bool {
    let (DeleteScope::Tables(tables), DeleteScope::Tables(earlier_tables)) = (&later.scope, &earlier.scope)
    else {
        return false;
    };
    earlier.forces_compaction
        && earlier.owner == later.owner
        && earlier.version < later.version
        && earlier.last_tick_inclusive <= later.last_tick_inclusive
        && earlier_tables.iter().all(|table| tables.binary_search(table).is_ok())
}

/// Whether a file may contain rows of a table dropped at `version`. Files written after the drop omit them.
fn may_hold(file: &FileMeta, owner: TableUid, table: TableUid, version: Version) -> bool {
    file.owner == owner
        && version > file.last_version
        && (file.first_table..=file.last_table).contains(&table)
}

/// A time range in which rows older than `version` are deleted.
#[derive(Clone, Copy, Debug)]
struct DeletedRange {
    version: Version,
    range: TimeRange,
}

/// The deletions of one owner, indexed by table.
#[derive(Debug, Default)]
pub(crate) struct OwnerDeletions {
    all: Vec<DeletedRange>,
    by_table: HashMap<TableUid, Vec<DeletedRange>>,
    /// Each with its sorted tables.
    of_many: Vec<(Arc<[TableUid]>, DeletedRange)>,
    dropped: Arc<BTreeMap<TableUid, Version>>,
    newest: Version,
    /// Hides rows of every version.
    cut_offs: Option<Arc<CutOffs>>,
}

impl OwnerDeletions {
    /// Also treats the rows before each table's cut-off as deleted.
    pub(crate) fn hiding(self, cut_offs: Arc<CutOffs>) -> Self {
        Self { newest: Version(u64::MAX), cut_offs: Some(cut_offs), ..self }
    }

    pub(crate) fn is_dropped(&self, table: TableUid) -> bool {
        self.dropped.contains_key(&table)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.all.is_empty()
            && self.by_table.is_empty()
            && self.of_many.is_empty()
            && self.dropped.is_empty()
            && self.cut_offs.is_none()
    }

    /// Whether no tombstone is newer than `version`.
    pub(crate) fn none_after(&self, version: Version) -> bool {
        self.newest <= version
    }

    /// Whether some of a table's rows of `version` within `time` may be deleted.
    pub(crate) fn hide_any(&self, table: TableUid, version: Version, time: TimeRange) -> bool {
        let mut is_whole = self.none_after(version);
        if !is_whole {
            self.undeleted(table, version, time, |part| is_whole |= part == time);
        }
        !is_whole
    }

    /// Whether all of a table's rows of `version` within `time` are deleted.
    pub(crate) fn hide_all(&self, table: TableUid, version: Version, time: TimeRange) -> bool {
        let mut has_part = self.none_after(version);
        if !has_part {
            self.undeleted(table, version, time, |_| has_part = true);
        }
        !has_part
    }

    /// Appends the undeleted parts of `segment`, whose rows reflect the WAL up to `version`.
    pub(crate) fn cut(
        &self,
        table: TableUid,
        version: Version,
        segment: Segment,
        into: &mut Vec<Segment>,
    ) -> Result<()> {
        if self.none_after(version) {
            into.push(segment);
            return Ok(());
        }
        let mut outcome = Ok(());
        self.undeleted(table, version, TimeRange::ALL, |time| {
            match segment.clone().clip(time.first, time.last_inclusive) {
                Ok(part) => into.extend(part),
                Err(error) => outcome = Err(error),
            }
        });
        outcome
    }

    /// Calls `keep` with each part of `time`, in order, in which a table's rows of `version` are not deleted.
    pub(crate) fn undeleted(
        &self,
        table: TableUid,
        version: Version,
        mut time: TimeRange,
        mut keep: impl FnMut(TimeRange),
    ) {
        if let Some(cut_offs) = &self.cut_offs {
            time.first = time.first.max(cut_offs.of(table));
        }
        let of_many = self.of_many.iter().filter(|(tables, _)| tables.binary_search(&table).is_ok());
        let cuts = self.all.iter().chain(self.by_table.get(&table).into_iter().flatten());
        let cuts = cuts.chain(of_many.map(|(_, cut)| cut));
        let mut hidden: Vec<TimeRange> =
            cuts.filter(|cut| cut.version > version).map(|cut| cut.range).collect();
        hidden.sort_by_key(|range| range.first);
        for range in hidden {
            if time.first < range.first && !time.is_empty() {
                keep(TimeRange { last_inclusive: time.last_inclusive.min(range.first - 1), ..time });
            }
            let Some(next) = range.last_inclusive.checked_add(1) else { return };
            time.first = time.first.max(next);
        }
        if !time.is_empty() {
            keep(time);
        }
    }
}
