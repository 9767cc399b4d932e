//! Groups the files and memtables that overlap in time and must therefore be merged.

use std::collections::VecDeque;
use std::sync::Arc;

use model::{Precision, TableUid};
use query::source::{ScanOrder, TimeRange};

use super::plan::ScanPlan;
use crate::deletions::OwnerDeletions;
use crate::file::DataFile;
use crate::foreground::ForegroundGuard;
use crate::memtable::{Memtable, OwnerSummary};
use crate::rows::{Selection, bucket_range};

/// The files, memtables and deletions of one owner in a snapshot.
#[derive(Debug)]
pub(crate) struct Inputs {
    pub(crate) precision: Precision,
    pub(crate) duration_ticks: i64,
    /// Those in the time range of the scan.
    pub(crate) files: Vec<Arc<DataFile>>,
    /// Each memtable with the first sequence number that the snapshot excludes.
    pub(crate) memtables: Vec<(Arc<Memtable>, u64)>,
    pub(super) deletions: Arc<OwnerDeletions>,
    /// The tick before which the KEEP of some tables hides rows, and the deletions that also hide those.
    pub(super) hiding: Option<(i64, Arc<OwnerDeletions>)>,
    /// Throttles compaction while the scan runs.
    pub(crate) _foreground: ForegroundGuard,
}

impl Inputs {
    /// The deletions for a time range. Where every table keeps its rows, block sums and the other shortcuts stay usable.
    pub(super) fn deletions_in(&self, time: TimeRange) -> Arc<OwnerDeletions> {
        match &self.hiding {
            Some((latest, hiding)) if time.first < *latest => Arc::clone(hiding),
            _ => Arc::clone(&self.deletions),
        }
    }
}

/// The inputs of one merge. A scan's groups are disjoint and ordered by time. A scan ordered by table has a single
/// group.
#[derive(Clone, Debug)]
pub(crate) struct MergeGroup {
    pub(crate) time: TimeRange,
    pub(crate) files: Vec<Arc<DataFile>>,
    pub(crate) memtables: Vec<(Arc<Memtable>, u64)>,
    /// Rows in the group's memtables, including those outside `time`.
    pub(crate) memtable_rows: usize,
}

impl MergeGroup {
    fn at(time: TimeRange) -> Self {
        Self { time, files: Vec::new(), memtables: Vec::new(), memtable_rows: 0 }
    }

    fn add_memtable(&mut self, memtable: &Arc<Memtable>, seq_end: u64, rows: usize) {
        if !self.memtables.iter().any(|(held, _)| Arc::ptr_eq(held, memtable)) {
            self.memtables.push((Arc::clone(memtable), seq_end));
            self.memtable_rows += rows;
        }
    }

    fn same_memtables(&self, other: &Self) -> bool {
        self.memtables.len() == other.memtables.len()
            && self.memtables.iter().all(|(a, _)| other.memtables.iter().any(|(b, _)| Arc::ptr_eq(a, b)))
    }

    pub(crate) fn has_remote_file(&self) -> bool {
        self.files.iter().any(|file| file.is_remote())
    }

    /// The part of the group in `time`, without the inputs that have no rows there.
    pub(crate) fn within(mut self, time: TimeRange, owner: TableUid) -> Self {
        let overlaps = |other: TimeRange| !other.intersect(time).is_empty();
        self.files.retain(|file| overlaps(file.meta.time()));
        self.memtables
            .retain(|(memtable, _)| memtable.summary(owner).is_some_and(|rows| overlaps(rows.time)));
        Self { time, memtable_rows: if self.memtables.is_empty() { 0 } else { self.memtable_rows }, ..self }
    }

    /// About how many rows the inputs have for `tables`, including those outside the time range.
    pub(crate) fn estimated_rows(&self, tables: &Selection) -> u64 {
        let listed = match tables {
            Selection::All(_) => u64::MAX,
            Selection::Listed(tables, _) => tables.len() as u64,
        };
        let in_files: u64 = self
            .files
            .iter()
            .map(|file| {
                let share = listed.min(file.meta.tables);
                u64::try_from(
                    u128::from(file.meta.rows) * u128::from(share) / u128::from(file.meta.tables.max(1)),
                )
                .unwrap_or(u64::MAX)
            })
            .sum();
        in_files.saturating_add(self.memtable_rows as u64)
    }

    /// Splits the time range into parts of about `rows_max` rows, assuming a uniform distribution.
    pub(crate) fn split(self, rows_max: u64, tables: &Selection) -> Vec<Self> {
        let rows = self.estimated_rows(tables);
        let (first, last) = (i128::from(self.time.first), i128::from(self.time.last_inclusive));
        let parts = i128::from(rows.div_ceil(rows_max.max(1)).max(1)).min(last - first + 1);
        let width = (last - first + 1) / parts.max(1);
        let narrow = |ticks: i128| i64::try_from(ticks).unwrap_or(i64::MAX);
        (0..parts)
            .map(|part| {
                let from = first + part * width;
                let to = if part + 1 == parts { last } else { from + width - 1 };
                Self { time: TimeRange { first: narrow(from), last_inclusive: narrow(to) }, ..self.clone() }
            })
            .collect()
    }
}

/// The groups of a scan in order of time.
pub(crate) fn groups(plan: &ScanPlan, inputs: &Inputs) -> VecDeque<MergeGroup> {
    if plan.time.is_empty() || plan.limit == Some(0) {
        return VecDeque::new();
    }
    let mut items = Vec::new();
    for file in &inputs.files {
        let time = file.meta.time().intersect(plan.time);
        if !time.is_empty() && may_hold(file, &plan.tables) {
            let mut item = MergeGroup::at(time);
            item.files.push(Arc::clone(file));
            items.push(item);
        }
    }
    for (memtable, seq_end) in &inputs.memtables {
        let Some(summary) = memtable.summary(plan.owner) else { continue };
        for time in memtable_times(&summary, plan.time, inputs.duration_ticks) {
            let mut item = MergeGroup::at(time);
            item.add_memtable(memtable, *seq_end, summary.rows);
            items.push(item);
        }
    }
    if plan.order == ScanOrder::TableTime && !plan.tables.is_single() {
        return one_group(items);
    }
    items.sort_by_key(|item| item.time.first);
    let mut groups: VecDeque<MergeGroup> = VecDeque::new();
    for item in items {
        match groups.back_mut() {
            // Consecutive ranges of the same memtables share a group if no file lies between them.
            Some(last)
                if item.time.first <= last.time.last_inclusive
                    || (item.files.is_empty() && last.files.is_empty() && item.same_memtables(last)) =>
            {
                join(last, item);
            }
            _ => groups.push_back(item),
        }
    }
    groups
}

fn one_group(items: Vec<MergeGroup>) -> VecDeque<MergeGroup> {
    let mut items = items.into_iter();
    let Some(mut all) = items.next() else { return VecDeque::new() };
    items.for_each(|item| join(&mut all, item));
    VecDeque::from([all])
}

fn join(group: &mut MergeGroup, item: MergeGroup) {
    group.time.first = group.time.first.min(item.time.first);
    group.time.last_inclusive = group.time.last_inclusive.max(item.time.last_inclusive);
    group.files.extend(item.files);
    for (memtable, seq_end) in item.memtables {
        group.add_memtable(&memtable, seq_end, item.memtable_rows);
    }
}

/// The time ranges of the memtable's buckets, clipped to `requested`.
fn memtable_times(
    summary: &OwnerSummary,
    requested: TimeRange,
    duration_ticks: i64,
) -> impl Iterator<Item = TimeRange> {
    let within = summary.time.intersect(requested);
    let buckets = summary.buckets.iter();
    buckets
        .map(move |bucket| bucket_range(*bucket, duration_ticks).intersect(within))
        .filter(|range| !range.is_empty())
}

fn may_hold(file: &DataFile, tables: &Selection) -> bool {
    tables
        .listed_from(file.meta.first_table)
        .is_none_or(|listed| listed.first().is_some_and(|table| *table <= file.meta.last_table))
}
