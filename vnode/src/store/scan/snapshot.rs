//! What a reader holds.

use std::sync::Arc;

use datafusion::physical_plan::SendableRecordBatchStream;
use model::{Error, Precision, TableUid};
use parking_lot::Mutex;
use query::source::{LatestRows, Summary, SummedBlocks, SummedScan, TimeRange};

use super::merge_groups::Inputs;
use super::plan::ScanPlan;
use super::scanner::Scan;
use super::stream::stream;
use crate::store::cache::LastRows;
use crate::store::deletions::Deletions;
use crate::store::file::DataFile;
use crate::store::foreground::ForegroundLoad;
use crate::store::manifest::FileMeta;
use crate::store::memtable::Memtable;
use crate::store::rows::Selection;

/// Filled while a scan goes on.
pub(crate) type Shared<T> = Arc<Mutex<Vec<T>>>;

/// The rows of one moment: later writes, deletions and flushes do not show, and no file that it reads is removed under
/// it.
#[derive(Clone, Debug)]
pub struct StoreSnapshot {
    pub(crate) precision: Precision,
    pub(crate) duration_ticks: i64,
    pub(crate) foreground: Arc<ForegroundLoad>,
    /// Oldest first.
    pub(crate) memtables: Vec<Arc<Memtable>>,
    /// Blocks from this number on came later.
    pub(crate) seq_end: u64,
    pub(crate) files: Arc<Vec<Arc<DataFile>>>,
    pub(crate) deletions: Arc<Deletions>,
}

impl StoreSnapshot {
    /// Rows as they are after all writes and deletions: one for each table, timestamp and composite key. Nothing is read before the
    /// stream is polled, which has to happen within a tokio runtime.
    #[must_use]
    pub fn scan(&self, plan: ScanPlan) -> SendableRecordBatchStream {
        let inputs = self.inputs(&plan);
        stream(Scan::new(plan, inputs))
    }

    /// As [`scan`](Self::scan), but what `summary` says need not be among the rows. `last` is what the last cache holds of
    /// this moment; where the plan reads all tables, it holds them all.
    #[must_use]
    pub fn scan_summed(&self, plan: ScanPlan, summary: &Summary, last: Option<LastRows>) -> SummedScan {
        let (blocks, latest) = (Arc::default(), Arc::default());
        let scan = self.summing(plan, summary, last, (&blocks, &latest));
        SummedScan { rows: stream(scan), blocks, latest }
    }

    /// The scan itself, which puts there what is not among its rows.
    pub(crate) fn summing(
        &self,
        mut plan: ScanPlan,
        summary: &Summary,
        last: Option<LastRows>,
        (blocks, latest): (&Shared<SummedBlocks>, &Shared<LatestRows>),
    ) -> Scan {
        let requested = summary.latest.as_deref().zip(last);
        let hits =
            requested.and_then(|(requested, last)| last.lookup(requested, plan.time, &mut plan.tables));
        if hits.is_some() && matches!(&plan.tables, Selection::Listed(tables, _) if tables.is_empty()) {
            plan.limit = Some(0);
        }
        let inputs = self.inputs(&plan);
        let mut scan = Scan::new(plan, inputs);
        if let Some(summands) = &summary.summands {
            scan.use_block_sums(summands, summary.latest.is_some(), Arc::clone(blocks));
        }
        if let Some(hits) = hits {
            scan.set_cached_rows(hits, Arc::clone(latest));
        }
        scan
    }

    /// From the earliest to the latest timestamp that an owner's rows may have; empty if it has none.
    pub(crate) fn time(&self, owner: TableUid) -> TimeRange {
        let files = self.files.iter().map(|file| &file.meta);
        let in_files = files.filter(|meta| meta.owner == owner).map(FileMeta::time);
        let in_memory = self.memtables.iter().filter_map(|memtable| memtable.summary(owner));
        let times = in_files.chain(in_memory.map(|summary| summary.time));
        times.fold(TimeRange { first: i64::MAX, last_inclusive: i64::MIN }, |all, time| TimeRange {
            first: all.first.min(time.first),
            last_inclusive: all.last_inclusive.max(time.last_inclusive),
        })
    }

    /// Reads every file whole and gives what is wrong, one error a file. Blocks on the disk, for long.
    #[must_use]
    pub fn verify(&self) -> Vec<Error> {
        self.files.iter().filter_map(|file| file.verify().err()).collect()
    }

    pub(crate) fn inputs(&self, plan: &ScanPlan) -> Inputs {
        let dropped = self.deletions.dropped_owners.contains_key(&plan.owner);
        let (files, memtables) = if dropped {
            (Vec::new(), Vec::new())
        } else {
            let files = self.files.iter().filter(|file| file.meta.owner == plan.owner).cloned().collect();
            (files, self.memtables.iter().map(|memtable| (Arc::clone(memtable), self.seq_end)).collect())
        };
        Inputs {
            precision: self.precision,
            duration_ticks: self.duration_ticks,
            files,
            memtables,
            deletions: Arc::new(self.deletions.of(plan.owner, plan.time)),
            _foreground: self.foreground.enter(),
        }
    }
}
