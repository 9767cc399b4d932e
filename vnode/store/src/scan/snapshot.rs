//! Point-in-time views of the store.

use std::sync::{Arc, Weak};

use datafusion::physical_plan::SendableRecordBatchStream;
use model::{Error, Precision, Result, TableUid};
use query::source::{LatestRows, Summary, SummedBlocks, SummedScan, TimeRange};

use super::chunk::has_room_for_layouts;
use super::merge_groups::Inputs;
use super::plan::ScanPlan;
use super::scanner::Scan;
use super::stream::{Polling, stream};
use super::summaries::Shared;
use crate::cache::LastRows;
use crate::deletions::Deletions;
use crate::file::{DataFile, owner_files};
use crate::foreground::ForegroundLoad;
use crate::memtable::Memtable;
use crate::rows::{Selection, bucket_of, bucket_range};

/// A consistent view of the rows. Later writes, deletions and flushes are invisible, and its files are not deleted
/// while it exists.
#[derive(Clone, Debug)]
pub struct StoreSnapshot {
    /// Timestamp precision of the database.
    pub precision: Precision,
    pub(crate) duration_ticks: i64,
    pub(crate) foreground: Arc<ForegroundLoad>,
    /// Oldest first.
    pub(crate) memtables: Vec<Arc<Memtable>>,
    /// Blocks from this sequence number on are invisible.
    pub(crate) seq_end: u64,
    pub(crate) files: Arc<Vec<Arc<DataFile>>>,
    pub(crate) deletions: Arc<Deletions>,
}

/// Identifies the files of a snapshot without keeping them.
#[derive(Debug)]
pub struct FileList(Weak<Vec<Arc<DataFile>>>);

impl FileList {
    /// Whether no file was added, removed or moved in between.
    pub fn is_of(&self, snapshot: &StoreSnapshot) -> bool {
        std::ptr::eq(self.0.as_ptr(), Arc::as_ptr(&snapshot.files))
    }
}

impl StoreSnapshot {
    /// Streams the merged rows, one per table and primary key. Nothing is read until the stream is polled, which
    /// requires a tokio runtime. Polling may block on the read of a page.
    #[must_use]
    pub fn scan(&self, plan: ScanPlan) -> SendableRecordBatchStream {
        let inputs = self.inputs(&plan);
        stream(Scan::new(plan, inputs), Polling::MayBlock)
    }

    /// Like [`scan`](Self::scan), but reads files only on blocking threads.
    pub fn scan_without_blocking(&self, plan: ScanPlan) -> SendableRecordBatchStream {
        let inputs = self.inputs(&plan);
        stream(Scan::new(plan, inputs), Polling::NeverBlocks)
    }

    /// Like [`scan`](Self::scan), but may answer `summary` from block sums and the last cache instead of returning
    /// rows. `last` must be as of this snapshot, and must contain every table if the plan selects all tables.
    ///
    /// # Errors
    /// Only internal errors.
    pub fn scan_summed(
        &self,
        plan: ScanPlan,
        summary: &Summary,
        last: Option<LastRows>,
    ) -> Result<SummedScan> {
        let (blocks, latest) = (Arc::default(), Arc::default());
        let scan = self.summing(plan, summary, last, (&blocks, &latest))?;
        Ok(SummedScan { rows: stream(scan, Polling::MayBlock), blocks, latest })
    }

    /// Builds the scan behind [`Self::scan_summed`], with `blocks` and `latest` as its side outputs.
    pub(crate) fn summing(
        &self,
        mut plan: ScanPlan,
        summary: &Summary,
        last: Option<LastRows>,
        (blocks, latest): (&Shared<SummedBlocks>, &Shared<LatestRows>),
    ) -> Result<Scan> {
        let requested =
            summary.latest.as_deref().zip(last.filter(|_| !plan.reads_blob() && plan.filters.is_empty()));
        let hits = match requested {
            Some((requested, last)) => {
                last.lookup(requested, plan.time, plan.cut_offs.as_deref(), &mut plan.tables)?
            }
            None => None,
        };
        if hits.is_some() && matches!(&plan.tables, Selection::Listed(tables, _) if tables.is_empty()) {
            plan.limit = Some(0);
        }
        let inputs = self.inputs(&plan);
        let mut scan = Scan::new(plan, inputs);
        if let Some(summands) = &summary.summands {
            scan.use_block_sums(summands, summary.latest.is_some(), Arc::clone(blocks));
        }
        if let Some(requested) = &summary.latest {
            scan.skip_superseded_rows(requested);
        }
        if let Some(hits) = hits {
            scan.set_cached_rows(hits, Arc::clone(latest));
        }
        Ok(scan)
    }

    /// An owner's files, oldest generation first.
    pub fn files_of(&self, owner: TableUid) -> &[Arc<DataFile>] {
        owner_files(&self.files, owner)
    }

    /// The rows that an owner has in memtables, including overwritten and deleted ones.
    #[must_use]
    pub fn memtable_rows(&self, owner: TableUid) -> u64 {
        let summaries = self.memtables.iter().filter_map(|memtable| memtable.summary(owner));
        summaries.map(|summary| summary.rows as u64).sum()
    }

    /// Leaves out the files that are known to be damaged or lost.
    pub fn skip_damaged_files(&mut self) {
        let intact = self.files.iter().filter(|file| file.damage().is_none() && file.lost().is_none());
        self.files = Arc::new(intact.cloned().collect());
    }

    /// Identifies its files.
    pub fn file_list(&self) -> FileList {
        FileList(Arc::downgrade(&self.files))
    }

    /// Whether some rows of an owner are in the cold tier.
    pub fn has_remote_files(&self, owner: TableUid) -> bool {
        self.files_of(owner).iter().any(|file| file.is_remote())
    }

    /// The last tick of the earliest time bucket in which an owner may have remote rows from `first` on.
    pub fn end_of_remote_bucket(&self, owner: TableUid, first: i64) -> Option<i64> {
        let files = self.files_of(owner).iter();
        let remote = files.filter(|file| file.is_remote() && file.meta.last_tick_inclusive >= first);
        let tick = remote.map(|file| file.meta.first_tick).min()?.max(first);
        Some(bucket_range(bucket_of(tick, self.duration_ticks), self.duration_ticks).last_inclusive)
    }

    /// Bounds on the timestamps of an owner's rows; empty if it has none.
    pub fn time(&self, owner: TableUid) -> TimeRange {
        let in_files = self.files_of(owner).iter().map(|file| file.meta.time());
        let in_memory = self.memtables.iter().filter_map(|memtable| memtable.summary(owner));
        let times = in_files.chain(in_memory.map(|summary| summary.time));
        times.fold(TimeRange { first: i64::MAX, last_inclusive: i64::MIN }, |all, time| TimeRange {
            first: all.first.min(time.first),
            last_inclusive: all.last_inclusive.max(time.last_inclusive),
        })
    }

    /// Whether the page cache is large enough for scans to regroup an owner's memtables by table.
    pub fn can_regroup(&self, owner: TableUid) -> bool {
        self.memtables.iter().all(|memtable| {
            memtable.summary(owner).is_none_or(|summary| has_room_for_layouts(memtable, &summary))
        })
    }

    /// Verifies every file in full and returns one error per failed file. Blocks.
    #[must_use]
    pub fn verify(&self) -> Vec<Error> {
        self.files.iter().filter_map(|file| file.verify().err()).collect()
    }

    pub(crate) fn inputs(&self, plan: &ScanPlan) -> Inputs {
        let dropped = self.deletions.dropped_owners.contains_key(&plan.owner);
        let (files, memtables) = if dropped {
            (Vec::new(), Vec::new())
        } else {
            let files = self.files_of(plan.owner).iter();
            let files =
                files.filter(|file| !file.meta.time().intersect(plan.time).is_empty()).cloned().collect();
            (files, self.memtables.iter().map(|memtable| (Arc::clone(memtable), self.seq_end)).collect())
        };
        Inputs {
            precision: self.precision,
            duration_ticks: self.duration_ticks,
            files,
            memtables,
            deletions: Arc::new(self.deletions.of(plan.owner, plan.time)),
            hiding: plan.cut_offs.as_ref().map(|cut_offs| {
                let deletions = self.deletions.of(plan.owner, plan.time).hiding(Arc::clone(cut_offs));
                (cut_offs.latest(), Arc::new(deletions))
            }),
            _foreground: self.foreground.enter(),
        }
    }
}
