//! Requests the pages of a remote file before a scan decodes them, for all its columns together.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use model::Result;

use super::chunk::Chunk;
use super::column_reader::{BLOCK_ROWS, block_of};
use super::data_file::OpenFile;
use crate::cold::RemoteReader;
use crate::format::page_statistics::push_span;

/// A window is counted in aligned units of this size, because the cold tier fetches whole blocks.
const UNIT_BYTES: u64 = 256 << 10;
/// The window of a reader that never sets one, such as a compaction.
const DEFAULT_WINDOW_BYTES: u64 = 8 << 20;
/// The decoded rows of a stretch take about 1/n of the window.
const STRETCH_DIVISOR: u64 = 4;
/// The window is refilled once 1/n of it is free. Stretches that are requested together share their requests.
const REFILL_DIVISOR: u64 = 4;
/// A smaller window has stretches of one block, of at most this decoded size.
const SMALL_WINDOW_BYTES: u64 = 1 << 20;
const STRETCH_ROWS_MAX: u64 = 16 * BLOCK_ROWS;
/// However small the window is, the current stretch and the next one are requested.
const STRETCHES_MIN: usize = 2;
/// Bounds the work for columns that compress to almost nothing.
const STRETCHES_MAX: usize = 256;

/// Slides a window over the selected rows of one file.
#[derive(Debug)]
pub(crate) struct ReadAhead {
    file: Arc<OpenFile>,
    leaves: Vec<usize>,
    /// Decoded bytes of a row, at least 1.
    row_bytes: u64,
    /// The rows that are not requested yet, in file order.
    rows: VecDeque<Range<u64>>,
    /// What is requested and not read yet.
    stretches: VecDeque<Stretch>,
    /// The part of the window that `stretches` use.
    used: u64,
    window: u64,
    /// The units that a stretch has counted.
    units: BTreeSet<u64>,
    /// The block cache's count of evictions, at a time when it had all the rows.
    cached_at: Option<u64>,
}

/// Neighboring rows that are requested together.
#[derive(Debug)]
struct Stretch {
    end_row: u64,
    /// The bytes of its pages.
    pages: Vec<Range<u64>>,
    used: u64,
    is_renewed: bool,
}

impl ReadAhead {
    /// For the `leaves` of the sorted `rows`. Makes no request.
    pub(crate) fn new(file: &Arc<OpenFile>, leaves: Vec<usize>, rows: Vec<Range<u64>>) -> Self {
        Self {
            file: Arc::clone(file),
            row_bytes: leaves.iter().map(|leaf| file.row_bytes(*leaf)).fold(1, u64::saturating_add),
            leaves,
            rows: rows.into(),
            stretches: VecDeque::new(),
            used: 0,
            window: DEFAULT_WINDOW_BYTES,
            units: BTreeSet::new(),
            cached_at: None,
        }
    }

    /// As [`Self::new`]. If the block cache has all the rows, it requests nothing while that [holds](Self::is_cached).
    pub(crate) fn unless_cached(
        file: &Arc<OpenFile>,
        leaves: Vec<usize>,
        rows: Vec<Range<u64>>,
    ) -> Result<Self> {
        let mut cached_at = file.remote().map(RemoteReader::evictions);
        for leaf in &leaves {
            let Some(remote) = file.remote().filter(|_| cached_at.is_some()) else { break };
            let mut pages = Vec::new();
            add_pages(file, *leaf, &rows, &mut pages)?;
            cached_at = cached_at.filter(|_| remote.has_cached(&pages));
        }
        Ok(Self { cached_at, ..Self::new(file, leaves, rows) })
    }

    /// Whether the rows are known to be in the block cache. Any eviction ends that.
    pub(crate) fn is_cached(&self) -> bool {
        self.cached_at.is_some() && self.cached_at == self.file.remote().map(RemoteReader::evictions)
    }

    pub(crate) fn has_requested_all(&self) -> bool {
        self.rows.is_empty()
    }

    /// Requests about `window` bytes from `next_row` on, without waiting. Returns how much of the window is used, which is
    /// all of it while rows remain.
    pub(crate) fn advance(&mut self, next_row: u64, window: u64) -> Result<u64> {
        self.window = window;
        if self.is_cached() {
            return Ok(0);
        }
        while let Some(read) = self.stretches.pop_front_if(|stretch| stretch.end_row <= next_row) {
            self.used -= read.used;
        }
        while self.rows.pop_front_if(|rows| rows.end <= next_row).is_some() {}
        if let Some(rows) = self.rows.front_mut() {
            rows.start = rows.start.max(next_row);
        }
        let (mut pages, is_refill_due) = (Vec::new(), self.used <= window - window / REFILL_DIVISOR);
        while (self.stretches.len() < STRETCHES_MIN
            || (is_refill_due && self.used < window && self.stretches.len() < STRETCHES_MAX))
            && let Some(stretch) = self.next_stretch()?
        {
            pages.extend_from_slice(&stretch.pages);
            self.used += stretch.used;
            self.stretches.push_back(stretch);
        }
        if !pages.is_empty() {
            self.file.prefetch(&pages);
        }
        Ok(if self.rows.is_empty() { self.used } else { self.used.max(window) })
    }

    /// Call it before reading from `next_row` on. The tier drops requests for which it has no room, so each stretch is
    /// requested once more when its turn is near.
    pub(crate) fn begin_read(&mut self, next_row: u64) -> Result<()> {
        self.advance(next_row, self.window)?;
        for stretch in self.stretches.iter_mut().take(STRETCHES_MIN).filter(|stretch| !stretch.is_renewed) {
            stretch.is_renewed = true;
            self.file.prefetch(&stretch.pages);
        }
        Ok(())
    }

    /// Requests the stretch of `next_row`, even if it was requested before.
    pub(crate) fn repeat(&mut self, next_row: u64) -> Result<()> {
        self.advance(next_row, self.window)?;
        if let Some(stretch) = self.stretches.front() {
            self.file.prefetch(&stretch.pages);
        }
        Ok(())
    }

    fn next_stretch(&mut self) -> Result<Option<Stretch>> {
        let Some(start) = self.rows.front().map(|rows| rows.start) else { return Ok(None) };
        let decoded_bytes = (self.window / STRETCH_DIVISOR).max(SMALL_WINDOW_BYTES);
        let rows_max = if self.window < SMALL_WINDOW_BYTES { BLOCK_ROWS } else { STRETCH_ROWS_MAX };
        let end = start.saturating_add((decoded_bytes / self.row_bytes).clamp(1, rows_max));
        let (mut taken, mut end_row) = (Vec::new(), start);
        while let Some(next) = self.rows.front_mut().filter(|next| next.start < end) {
            end_row = next.end.min(end);
            taken.push(next.start..end_row);
            next.start = end_row;
            if next.is_empty() {
                self.rows.pop_front();
            }
        }
        let mut pages = Vec::new();
        for leaf in &self.leaves {
            add_pages(&self.file, *leaf, &taken, &mut pages)?;
        }
        let known = self.units.len();
        self.units
            .extend(pages.iter().flat_map(|bytes| bytes.start / UNIT_BYTES..bytes.end.div_ceil(UNIT_BYTES)));
        let used = (self.units.len() - known) as u64 * UNIT_BYTES;
        Ok(Some(Stretch { end_row, pages, used, is_renewed: false }))
    }
}

/// Requests the sorted `rows` of one leaf at once. Does nothing for a local file.
pub(crate) fn prefetch_rows(file: &OpenFile, leaf: usize, rows: &[Range<u64>]) -> Result<()> {
    if file.is_remote() {
        let mut pages = Vec::new();
        add_pages(file, leaf, rows, &mut pages)?;
        file.prefetch(&pages);
    }
    Ok(())
}

/// Appends the bytes that a `ColumnReader` may read for the sorted `rows`: whole blocks, with their dictionaries and the
/// exceptions of a scaled column.
fn add_pages(file: &OpenFile, leaf: usize, rows: &[Range<u64>], pages: &mut Vec<Range<u64>>) -> Result<()> {
    let (mut blocks, mut done) = (Vec::new(), 0);
    for rows in rows.iter().filter(|rows| !rows.is_empty()) {
        if rows.end > done {
            let start = block_of(file, leaf, rows.start)?.start.max(done);
            done = block_of(file, leaf, rows.end - 1)?.end;
            push_span(&mut blocks, start..done);
        }
    }
    let (exceptions_leaf, mut group) = (file.scaled(leaf).map(|scaled| scaled.exceptions_leaf), None);
    for mut rows in blocks {
        while !rows.is_empty() {
            let chunk = Chunk::at(file, leaf, rows.start)?;
            let within = rows.start..rows.end.min(chunk.rows.end);
            if group.replace(chunk.group) != Some(chunk.group) {
                pages.extend(Some(chunk.dictionary_bytes()).filter(|bytes| !bytes.is_empty()));
            }
            pages.extend(chunk.bytes_of(&within));
            let exceptions = exceptions_leaf.map(|leaf| Chunk::at(file, leaf, within.start)).transpose()?;
            if let Some(exceptions) = exceptions.filter(|exceptions| !exceptions.is_null(&within)) {
                pages.extend(Some(exceptions.dictionary_bytes()).filter(|bytes| !bytes.is_empty()));
                pages.extend(exceptions.bytes_of(&within));
            }
            rows.start = within.end;
        }
    }
    Ok(())
}
