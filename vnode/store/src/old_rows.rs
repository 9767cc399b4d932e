//! Finds out which tables have rows that are past KEEP, without reading rows.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use model::{Code, Error, Result, TableUid, Version};
use query::source::TimeRange;

use super::Store;
use super::cut_offs::CutOffs;
use super::deletions::Deletions;
use super::file::{DataFile, owner_files};
use super::manifest::FileMeta;
use super::memtable::Memtable;
use crate::time_range::{before, covering};

/// The old files of one owner, and the memtables of the same moment. It does not borrow the store.
pub struct OldRows {
    /// The super table or normal table.
    pub owner: TableUid,
    files: Vec<Arc<DataFile>>,
    memtables: Vec<Arc<Memtable>>,
    deletions: Arc<Deletions>,
}

/// What an owner has before its cut-offs.
pub struct ExpiredTimes {
    /// For each table that was asked for, a range that covers those rows.
    pub times: Vec<Option<TimeRange>>,
    /// The names of the old files that have nothing to lose.
    pub clean: BTreeSet<String>,
    /// Whether any file has rows to lose.
    pub is_due: bool,
}

impl OldRows {
    /// Whether an expiry may change a file, other than those that are known to be `clean`.
    pub fn may_expire(&self, cut_offs: &CutOffs, clean: &BTreeSet<String>) -> bool {
        self.files_before(cut_offs.latest()).any(|file| !clean.contains(&file.meta.name))
    }

    /// Whether an expiry removes a whole file.
    pub fn has_expired_file(&self, cut_offs: &CutOffs) -> bool {
        let earliest = cut_offs.earliest();
        self.files.iter().any(|file| file.meta.last_tick_inclusive < earliest)
    }

    /// Reads the table indexes of the files that are not known to be `clean`. `tables` must be sorted. Blocks.
    pub fn expired_times(
        &self,
        tables: &[TableUid],
        cut_offs: &CutOffs,
        clean: &BTreeSet<String>,
        is_stopped: impl Fn() -> bool,
    ) -> Result<ExpiredTimes> {
        let mut found =
            ExpiredTimes { times: vec![None; tables.len()], clean: BTreeSet::new(), is_due: false };
        let (earliest, latest) = (cut_offs.earliest(), cut_offs.latest());
        for file in self.files_before(latest) {
            if is_stopped() {
                return Err(Error::of(Code::ShuttingDown));
            }
            let loses_rows =
                !clean.contains(&file.meta.name) && self.add_file(file, tables, cut_offs, &mut found.times);
            if loses_rows || file.meta.last_tick_inclusive < earliest {
                found.is_due = true;
            } else {
                found.clean.insert(file.meta.name.clone());
            }
        }
        for memtable in self.memtables.iter().filter(|memtable| has_rows_before(memtable, self.owner, latest))
        {
            let in_memory = memtable.table_times(self.owner, tables.iter().copied())?;
            for ((table, time), known) in tables.iter().zip(in_memory).zip(&mut found.times) {
                let expired = time.map(|time| time.intersect(before(cut_offs.of(*table))));
                if let Some(expired) = expired.filter(|expired| !expired.is_empty()) {
                    *known = Some(covering(*known, expired));
                }
            }
        }
        Ok(found)
    }

    /// Adds the expired rows of a file that are not deleted yet. Returns whether there are any.
    fn add_file(
        &self,
        file: &DataFile,
        tables: &[TableUid],
        cut_offs: &CutOffs,
        times: &mut [Option<TimeRange>],
    ) -> bool {
        let (meta, mut has_any) = (&file.meta, false);
        let deletions = self.deletions.of(self.owner, meta.time());
        let mut add = |table: TableUid, time: TimeRange| {
            let Some(known) = tables.binary_search(&table).ok().and_then(|at| times.get_mut(at)) else {
                return;
            };
            deletions.undeleted(
                table,
                meta.last_version,
                time.intersect(before(cut_offs.of(table))),
                |expired| {
                    *known = Some(covering(*known, expired));
                    has_any = true;
                },
            );
        };
        // Unlike opening the file, this keeps nothing in memory.
        match file.salvage_table_index() {
            Ok(index) => index.iter().for_each(|entry| add(entry.table, entry.time)),
            // A damaged file must expire too.
            Err(_) => tables
                .iter()
                .filter(|table| uids(meta).contains(*table))
                .for_each(|table| add(*table, meta.time())),
        }
        has_any
    }

    fn files_before(&self, tick: i64) -> impl Iterator<Item = &Arc<DataFile>> {
        self.files.iter().filter(move |file| file.meta.first_tick < tick)
    }
}

impl Store {
    /// Each owner that has files with rows before `tick`, in uid order.
    pub fn old_rows(&self, tick: i64) -> Vec<OldRows> {
        let mut owners: BTreeMap<TableUid, Vec<Arc<DataFile>>> = BTreeMap::new();
        for file in self.files.iter().filter(|file| file.meta.first_tick < tick) {
            owners.entry(file.meta.owner).or_default().push(Arc::clone(file));
        }
        let old_rows = |(owner, files): (TableUid, Vec<Arc<DataFile>>)| OldRows {
            owner,
            files,
            memtables: self.memtables().cloned().collect(),
            deletions: Arc::clone(&self.deletions),
        };
        owners.into_iter().map(old_rows).collect()
    }

    /// The same for one owner, even if it has no such file.
    pub fn old_rows_of(&self, owner: TableUid) -> OldRows {
        let (files, memtables) =
            (owner_files(&self.files, owner).to_vec(), self.memtables().cloned().collect());
        OldRows { owner, files, memtables, deletions: Arc::clone(&self.deletions) }
    }

    /// Those of some owners that may have got a row before its table's cut-off since `version`.
    pub fn owners_written_before(
        &self,
        cut_offs: &BTreeMap<TableUid, &CutOffs>,
        version: Version,
    ) -> BTreeSet<TableUid> {
        let is_written = |meta: &&FileMeta| {
            meta.last_version > version
                && cut_offs.get(&meta.owner).is_some_and(|of_owner| meta.first_tick < of_owner.latest())
        };
        let mut owners: BTreeSet<TableUid> =
            self.files.iter().map(|file| &file.meta).filter(is_written).map(|meta| meta.owner).collect();
        for (&owner, &of_owner) in cut_offs {
            if self.memtables().any(|memtable| memtable.has_expired_row_after(owner, version, of_owner)) {
                owners.insert(owner);
            }
        }
        owners
    }

    /// For each file with an owner's rows before `tick`: the tables that it may hold, and its earliest time.
    pub fn starts_before(&self, owner: TableUid, tick: i64) -> Vec<(RangeInclusive<TableUid>, i64)> {
        let files = owner_files(&self.files, owner).iter().map(|file| &file.meta);
        files.filter(|meta| meta.first_tick < tick).map(|meta| (uids(meta), meta.first_tick)).collect()
    }

    /// Covers the rows that some tables of an owner have before their cut-offs. It does no I/O, so it includes the times of
    /// each file that may hold one of them.
    pub fn time_before(
        &self,
        owner: TableUid,
        tables: &[TableUid],
        cut_offs: &CutOffs,
    ) -> Result<Option<TimeRange>> {
        let (latest, mut all) = (cut_offs.latest(), None::<TimeRange>);
        let mut add = |table: TableUid, time: TimeRange| {
            let old = time.intersect(before(cut_offs.of(table)));
            if !old.is_empty() {
                all = Some(covering(all, old));
            }
        };
        let files = owner_files(&self.files, owner).iter().map(|file| &file.meta);
        for meta in files.filter(|meta| meta.first_tick < latest) {
            for table in tables.iter().filter(|table| uids(meta).contains(*table)) {
                add(*table, meta.time());
            }
        }
        for memtable in self.memtables().filter(|memtable| has_rows_before(memtable, owner, latest)) {
            for (table, time) in tables.iter().zip(memtable.table_times(owner, tables.iter().copied())?) {
                if let Some(time) = time {
                    add(*table, time);
                }
            }
        }
        Ok(all)
    }

    /// Whether a memtable may have a row before `tick`, of one table or of any table of the owner.
    pub fn has_unflushed_before(&self, owner: TableUid, table: Option<TableUid>, tick: i64) -> bool {
        self.memtables().filter(|memtable| has_rows_before(memtable, owner, tick)).any(|memtable| {
            let times = table.and_then(|table| memtable.table_times(owner, [table].into_iter()).ok());
            times.is_none_or(|times| times.iter().flatten().any(|time| time.first < tick))
        })
    }

    /// The earliest time in any file.
    pub fn first_file_tick(&self) -> Option<i64> {
        self.files.iter().map(|file| file.meta.first_tick).min()
    }
}

fn has_rows_before(memtable: &Memtable, owner: TableUid, tick: i64) -> bool {
    memtable.summary(owner).is_some_and(|rows| rows.time.first < tick)
}

fn uids(meta: &FileMeta) -> RangeInclusive<TableUid> {
    meta.first_table..=meta.last_table
}
