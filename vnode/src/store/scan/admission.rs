//! Decides which reads of a query may fill the cache of decoded blocks.

use std::ops::Range;

use query::memory::QueryMemory;
use query::source::TimeRange;

use crate::store::file::{Admission, Caching, LastRead, OpenFile, RowRange, uncached_bytes};

/// What a query may add to the cache of rows that are read for the first time, unless the cache welcomes more. Touching
/// new memory costs more than decoding, and many rows are never read again.
const FIRST_READ_BYTES_MAX: u64 = 1 << 20;
/// While the cache has room, a query may use 1/n of its allowance for rows that are not known to stay until their next read.
const SPECULATIVE_DIVISOR: u64 = 4;
/// Otherwise it may use 1/n for rows that were read long ago, so that large scans do not keep small ones out of the cache.
const DISTANT_DIVISOR: u64 = 32;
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
/// Filling costs a sparse read many times what its rows do, so a large one must repeat first. The whole allowance is only
/// for rows that repeat so soon that the cache can keep them. A scan that is larger than the cache never gets it.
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
    let last_read = file.history.record(leaves, rows, file.cache.record_miss(bytes));
    if last_read != LastRead::Never && bytes > FIRST_READ_BYTES_MAX {
        file.cache.expect_repeats();
    }
    let whole = file.cache.fill_bytes_max();
    let allowance = match last_read {
        LastRead::Recent => whole,
        _ if !is_sparse && file.cache.welcomes_first_read(bytes) => whole / SPECULATIVE_DIVISOR,
        LastRead::Distant => whole / DISTANT_DIVISOR,
        LastRead::Never => 0,
    };
    match memory.admit_to_cache(bytes, allowance.max(FIRST_READ_BYTES_MAX).min(whole)) {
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
