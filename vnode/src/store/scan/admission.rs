//! Decides which reads of a query may fill the cache of decoded blocks.

use std::ops::Range;

use query::memory::QueryMemory;
use query::source::TimeRange;

use crate::store::file::{Admission, Caching, OpenFile, RowRange, uncached_bytes};

/// What a query may add to the cache of rows that are read for the first time, unless the cache welcomes more. Touching
/// new memory costs more than decoding, and many rows are never read again.
const FIRST_READ_BYTES_MAX: u64 = 1 << 20;
/// A read of less than 1/n of a file's time may need only a few rows of each block.
const SPARSE_DIVISOR: u64 = 4;

/// Admits the columns of one scan of `rows`, each on its own.
#[derive(Debug)]
pub(super) struct ScanAdmission {
    pub(super) rows: Vec<Range<u64>>,
    pub(super) is_sparse: bool,
    pub(super) memory: QueryMemory,
}

impl Admission for ScanAdmission {
    fn caching(&self, file: &OpenFile, leaf: usize) -> Caching {
        caching(file, &[leaf], &self.rows, self.is_sparse, &self.memory)
    }
}

/// Whether a read of `wanted`, from a file that has rows in `all`, is sparse.
pub(super) fn is_sparse(wanted: TimeRange, all: TimeRange) -> bool {
    let ticks = |time: TimeRange| time.last_inclusive.abs_diff(time.first);
    ticks(wanted.intersect(all)) < ticks(all) / SPARSE_DIVISOR
}

/// How a query reads `rows` of `leaves`. It fills the cache until it has used its allowance, and then only uses hits.
/// Filling costs a sparse read many times what its rows do, so a large one must repeat first.
pub(super) fn caching(
    file: &OpenFile,
    leaves: &[usize],
    rows: &[Range<u64>],
    is_sparse: bool,
    memory: &QueryMemory,
) -> Caching {
    let bytes = leaves.iter().map(|leaf| uncached_bytes(file, *leaf, rows)).fold(0, u64::saturating_add);
    if bytes == 0 {
        return Caching::Fill;
    }
    let is_repeated = file.history.record(leaves, rows);
    if is_repeated && bytes > FIRST_READ_BYTES_MAX {
        file.cache.expect_repeats();
    }
    let is_wanted = is_repeated || (!is_sparse && file.cache.welcomes_first_read(bytes));
    let allowance = if is_wanted { u64::MAX } else { FIRST_READ_BYTES_MAX };
    match memory.admit_to_cache(bytes, allowance.min(file.cache.fill_bytes_max())) {
        true => Caching::Fill,
        false => Caching::Read,
    }
}

/// The rows of sorted `ranges`, with adjacent ranges joined.
pub(super) fn joined<'a>(ranges: impl IntoIterator<Item = &'a RowRange>) -> Vec<Range<u64>> {
    let mut joined: Vec<Range<u64>> = Vec::new();
    for RowRange { rows, .. } in ranges {
        match joined.last_mut() {
            Some(last) if last.end == rows.start => last.end = rows.end,
            _ => joined.push(rows.clone()),
        }
    }
    joined
}
