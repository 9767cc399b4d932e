//! Decides which reads of a query may fill the cache of decoded blocks.

use std::ops::Range;

use query::memory::QueryMemory;
use query::source::TimeRange;

use crate::file::{Admission, Caching, LastRead, OpenFile, RowRange, uncached_bytes};

/// What a query may add to the cache of rows that are read for the first time, unless the cache admits first reads.
/// Touching new memory costs more than decoding, and many rows are never read again.
const FIRST_READ_BYTES_MAX: u64 = 1 << 20;
/// While the cache has room, a query may use 1/n of its allowance for rows that are read for the first time.
const SPECULATIVE_DIVISOR: u64 = 4;
/// It may use 1/n for rows whose last read is not recent. That slows no run much, and large scans do not keep small ones
/// out of the cache.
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
/// for rows that repeat so soon that one run can cache all that is read in between.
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
    if last_read == LastRead::Recent && bytes > FIRST_READ_BYTES_MAX {
        file.cache.expect_repeats();
    }
    let may_speculate = !is_sparse && file.cache.admits_first_read(bytes);
    match memory
        .admit_to_cache(bytes, allowance(last_read, bytes, may_speculate, file.cache.fill_bytes_max()))
    {
        true => Caching::Fill,
        false => Caching::Read,
    }
}

/// How much of its `whole` allowance a query may have used once it has added a read of `bytes`.
fn allowance(last_read: LastRead, bytes: u64, may_speculate: bool, whole: u64) -> u64 {
    let allowance = match last_read {
        LastRead::Recent => whole,
        // Each run of the query may add one read, however large, so the whole scan is eventually cached.
        LastRead::Earlier => (whole / DISTANT_DIVISOR).max(bytes),
        LastRead::Distant => whole / DISTANT_DIVISOR,
        LastRead::Never if may_speculate => whole / SPECULATIVE_DIVISOR,
        LastRead::Never => 0,
    };
    allowance.max(FIRST_READ_BYTES_MAX).min(whole)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scan_that_one_run_cannot_cache_adds_little() {
        use LastRead::{Distant, Earlier, Never, Recent};
        let mebibytes = |read: u64, may_speculate: bool| {
            [Never, Distant, Earlier, Recent]
                .map(|last| allowance(last, read << 20, may_speculate, 640 << 20) >> 20)
        };
        assert_eq!(mebibytes(5, false), [1, 20, 20, 640]);
        assert_eq!(mebibytes(5, true), [160, 20, 20, 640]);
        assert_eq!(mebibytes(50, false), [1, 20, 50, 640]);
        assert_eq!(mebibytes(700, false), [1, 20, 640, 640]);
    }
}
