//! Splits the children of a super table into parts, which a query scans on different cores.

use std::fmt;
use std::sync::{Arc, OnceLock};

use datafusion::physical_plan::SendableRecordBatchStream;
use model::{ColumnId, Error, Result, TableUid};
use query::source::{
    RelationSize, ScanRequest, Summary, SummedScan, TableBatches, TableChunks, TableFilter, TableListRequest,
    VnodeSource,
};
use store::{ScanPlan, Selection, StoreSnapshot};

use super::frozen::FrozenScan;
use super::planner::{ScanPlanner, StableSize};

/// The fewest rows that are worth a part of their own.
const PART_ROWS_MIN: u64 = 500_000;
/// Each part lists the tables, which must cost little beside reading their rows.
const TABLE_ROWS_MIN: u64 = 256;
/// Without chunks, a whole scan reads memtables faster than its parts do. Files must then hold this many times their rows.
const FILE_ROWS_PER_MEMTABLE_ROW_MIN: u64 = 4;

impl StableSize {
    /// The share of one of `parts`.
    pub(crate) fn share(self, parts: usize) -> RelationSize {
        let parts = parts.max(1) as u64;
        RelationSize { tables: self.tables / parts, rows: (self.file_rows + self.memtable_rows) / parts }
    }

    /// The number of parts that pays off, from 1 to `parts_max`.
    pub(crate) fn parts(self, parts_max: usize) -> usize {
        let Self { tables, file_rows, memtable_rows, can_regroup } = self;
        let rows = file_rows + memtable_rows;
        let is_divisible = can_regroup || file_rows / FILE_ROWS_PER_MEMTABLE_ROW_MIN >= memtable_rows;
        if rows / TABLE_ROWS_MIN < tables || !is_divisible {
            return 1;
        }
        let parts = usize::try_from(tables.min(rows / PART_ROWS_MIN)).unwrap_or(usize::MAX);
        parts.min(parts_max).max(1)
    }
}

/// `count` sources for one statement. Each table belongs to exactly one of them.
pub(crate) fn split(planner: &ScanPlanner, count: usize) -> Vec<Arc<dyn VnodeSource>> {
    let division = Arc::new(OnceLock::new());
    let part = |index| Part { planner: planner.clone(), index, count, division: Arc::clone(&division) };
    (0..count).map(|index| Arc::new(part(index)) as _).collect()
}

/// What the first scan fixes for all parts.
struct Division {
    /// One snapshot, so that a write to tables of several parts shows in all of them or in none.
    snapshot: StoreSnapshot,
    /// The first uid of each part but the first. Parts past the end are empty.
    starts: Vec<TableUid>,
}

impl Division {
    fn part_of(&self, table: TableUid) -> usize {
        self.starts.partition_point(|start| *start <= table)
    }
}

struct Part {
    planner: ScanPlanner,
    index: usize,
    count: usize,
    division: Arc<OnceLock<Division>>,
}

impl Part {
    /// Plans this part's share of `request`.
    fn plan(&self, mut request: ScanRequest) -> Result<(&Division, ScanPlan)> {
        // Any filter makes the planner list the tables.
        request.table_filter.get_or_insert_with(TableFilter::all);
        let mut retry = self.division.get().is_none().then(|| request.clone());
        let (snapshot, mut plan, _) = self.planner.plan_scan(request, false)?;
        let Selection::Listed(tables, directory) = plan.tables else {
            return Err(Error::internal("a part of a scan has no list of tables"));
        };
        let division = self.division.get_or_init(|| {
            retry = None;
            let starts = (1..self.count).filter_map(|part| tables.get(part * tables.len() / self.count));
            Division { snapshot, starts: starts.copied().collect() }
        });
        if let Some(request) = retry {
            // Another part fixed the snapshot meanwhile, so it may have tables that are newer than this list.
            return self.plan(request);
        }
        let is_own = |table: &TableUid| division.part_of(*table) == self.index;
        plan.tables = Selection::listed(tables.iter().copied().filter(is_own).collect(), directory);
        Ok((division, plan))
    }

    /// The first part takes a request that is not divided, and the others get it with a limit of no rows.
    fn undivided(&self, request: ScanRequest) -> ScanRequest {
        if self.index == 0 { request } else { ScanRequest { limit: Some(0), table_filter: None, ..request } }
    }
}

/// A scan with a limit is short, and undivided it returns the same rows each time, which paging relies on. Without
/// filters, the first N rows of each part cost as much as those of the whole.
fn is_divided(request: &ScanRequest) -> bool {
    request.limit.is_none() && (request.top.is_none() || !request.row_filters.is_empty())
}

impl VnodeSource for Part {
    fn scan(&self, request: ScanRequest) -> Result<SendableRecordBatchStream> {
        if !is_divided(&request) {
            return self.planner.scan(self.undivided(request));
        }
        let (division, plan) = self.plan(request)?;
        Ok(division.snapshot.scan(plan))
    }

    fn scan_summed(&self, request: ScanRequest, summary: &Summary) -> Result<SummedScan> {
        // The last cache is valid only with a snapshot of the same moment.
        if !is_divided(&request) || summary.latest.is_some() {
            let summary = if self.index == 0 { summary } else { &Summary::default() };
            return self.planner.scan_summed(self.undivided(request), summary);
        }
        let (division, plan) = self.plan(request)?;
        division.snapshot.scan_summed(plan, summary, None)
    }

    fn size(&self, relation: TableUid) -> Option<RelationSize> {
        Some(self.planner.size(relation).share(self.count))
    }

    fn frozen(&self, request: ScanRequest, tag_ids: &[ColumnId]) -> Result<Option<Arc<dyn VnodeSource>>> {
        let (division, plan) = self.plan(request.clone())?;
        let is_own = |table: TableUid| division.part_of(table) == self.index;
        FrozenScan::source(&self.planner, request, tag_ids, division.snapshot.clone(), plan, &is_own)
    }

    fn tables(&self, request: TableListRequest) -> Result<TableChunks> {
        if self.index == 0 { self.planner.tables(request) } else { Ok(Box::new(std::iter::empty())) }
    }

    fn table_batches(&self, request: &ScanRequest) -> Result<Option<TableBatches>> {
        if self.index == 0 { self.planner.table_batches(request) } else { Ok(None) }
    }
}

impl fmt::Debug for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "part {} of {}", self.index + 1, self.count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_large_tables_are_split() {
        let parts = |tables, file_rows, memtable_rows| {
            StableSize { tables, file_rows, memtable_rows, can_regroup: true }.parts(8)
        };
        assert_eq!(parts(2_000, 50_000_000, 0), 8);
        assert_eq!(parts(2_000, 1_600_000, 1_000), 3);
        assert_eq!(parts(2, 50_000_000, 0), 2);
        assert_eq!(parts(2_000, 900_000, 0), 1);
        assert_eq!(parts(1_000_000, 50_000_000, 0), 1);
        assert_eq!(parts(2_000, 0, 2_000_000), 4);
        assert_eq!(parts(0, 0, 0), 1);
        let size = StableSize { tables: 2_000, file_rows: 5_000_000, memtable_rows: 0, can_regroup: false };
        assert_eq!(
            [1_000, 2_000_000].map(|memtable_rows| StableSize { memtable_rows, ..size }.parts(8)),
            [8, 1]
        );
    }
}
