//! Decides which reads of a query may fill the cache of decoded blocks.

use std::ops::Range;

use query::memory::QueryMemory;

use crate::store::file::{Admission, Caching, OpenFile, RowRange, uncached_bytes};

/// What a query may add to the cache of rows that are read for the first time. Touching new memory costs more than
/// decoding, and many rows are never read again.
const FIRST_READ_BYTES_MAX: u64 = 1 << 20;

/// Admits the columns of one scan of `rows`, each on its own.
#[derive(Debug)]
pub(super) struct ScanAdmission {
    pub(super) rows: Vec<Range<u64>>,
    pub(super) memory: QueryMemory,
}

impl Admission for ScanAdmission {
    fn caching(&self, file: &OpenFile, leaf: usize) -> Caching {
        caching(file, &[leaf], &self.rows, &self.memory)
    }
}

/// How a query reads `rows` of `leaves`. It fills the cache until it has used its allowance, and then only uses hits.
pub(super) fn caching(
    file: &OpenFile,
    leaves: &[usize],
    rows: &[Range<u64>],
    memory: &QueryMemory,
) -> Caching {
    let bytes = leaves.iter().map(|leaf| uncached_bytes(file, *leaf, rows)).fold(0, u64::saturating_add);
    if bytes == 0 {
        return Caching::Fill;
    }
    let allowance = if file.history.record(leaves, rows) { u64::MAX } else { FIRST_READ_BYTES_MAX };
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
