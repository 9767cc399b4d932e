//! Executes a scan of one owner in short steps: reads each group of inputs, filters the rows and builds the batches.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use arrow_array::{ArrayRef, RecordBatch};
use arrow_schema::SchemaRef;
use model::invariant::Invariant as _;
use model::{ColumnId, Result};
use proto::size::batch_bytes;
use query::memory::{Reservation, SCAN_ROWS};
use query::source::{LatestRow, LatestRows, ScanOrder, Summand, SummedBlocks};

use super::chunk::{ChunkRows, ChunkScan};
use super::coalesce::Coalescer;
use super::direct_scan::DirectScan;
use super::error::ScanError;
use super::merge::Merge;
use super::merge_groups::{Inputs, MergeGroup, groups};
use super::output::{Output, TableBatch};
use super::plan::{BATCH_BYTES, BATCH_ROWS, ScanPlan, SourceRange};
use super::pruning::TopNScan;
use super::remote::{OPENED_MAX, RemoteReads};
use super::row_filter::RowFilters;
use super::row_ranges::FileRows;
use super::row_selection::select_rows;
use super::sort::{sort_blobs_by_time, sort_by_time};
use super::sources::{MergeInputs, Part};
use super::summaries::{Latest, Shared, Summing};
use super::superseded::Superseded;
use super::unordered_scan::UnorderedScan;
use crate::cache::CacheHits;
use crate::cold::ColdTier;
use crate::rows::{BatchBuilder, BatchLimit, KeyKind, MergedBatch, Projection, ticks_of};

/// Rows sorted at once in a time-ordered scan.
const SORT_ROWS: u64 = 1 << 20;
/// A merge of this many rows is faster than a thread handoff.
const SHORT_ROWS_MAX: usize = 2 * BATCH_ROWS;

/// A running scan that produces batches on demand. Blocks on I/O.
#[derive(Debug)]
pub(crate) struct Scan {
    plan: ScanPlan,
    inputs: Inputs,
    /// The output columns, followed by those that only filters read.
    projection: Arc<Projection>,
    filters: RowFilters,
    output: Output,
    /// Index of the timestamp column in the projection, if rows must be sorted.
    ticks_at: Option<usize>,
    groups: VecDeque<MergeGroup>,
    /// What remains of the current group.
    parts: VecDeque<Part>,
    /// Set if only the first rows in some order are needed. It queues the parts and hands them out one by one.
    top: Option<TopNScan>,
    reader: Option<Reader>,
    /// The readers between `reader` and `parts`. They were opened early, to request the rows of remote files.
    opened: VecDeque<Reader>,
    /// Set if the scan has remote files.
    remote: Option<RemoteReads>,
    superseded: Option<Superseded>,
    coalescer: Coalescer,
    /// Finished rows that do not have their tag columns yet.
    untagged: VecDeque<TableBatch>,
    sorted: VecDeque<RecordBatch>,
    /// Covers the batch being built, the inputs' decoded rows and the sort buffer.
    held: Reservation,
    /// The part of `held` for one batch; set with the first batch.
    batch_bytes: Option<usize>,
    /// The part of `held` for the inputs.
    input_bytes: usize,
    /// Rows that the limit still allows.
    remaining: usize,
    /// Rows that merges have produced.
    pub(crate) merged_rows: usize,
    summing: Option<Summing>,
    latest: Option<Latest>,
}

/// The [`Part`] that is being read.
#[derive(Debug)]
enum Reader {
    Direct(DirectScan),
    Chunk(Box<ChunkScan>),
    Unordered(UnorderedScan),
    Merge(Merge),
}

impl Reader {
    /// Whether its next rows may have to be downloaded.
    fn may_download(&self) -> bool {
        match self {
            Self::Direct(scan) => scan.may_download() && !scan.is_finished(),
            Self::Merge(merge) => merge.has_remote_file(),
            Self::Chunk(_) | Self::Unordered(_) => false,
        }
    }

    /// Requests about `window` bytes of its next rows. Returns how much of the window that uses.
    fn read_ahead(&mut self, window: u64) -> Result<u64> {
        match self {
            Self::Direct(scan) => scan.read_ahead(window),
            Self::Merge(merge) => merge.read_ahead(window),
            Self::Chunk(_) | Self::Unordered(_) => Ok(0),
        }
    }
}

impl Scan {
    pub(crate) fn new(plan: ScanPlan, inputs: Inputs) -> Self {
        let (mut projection, precision) = (Projection::none(&plan.schema), inputs.precision);
        projection.has_older_types = plan.has_older_types;
        let sorts = plan.order == ScanOrder::Time && !plan.tables.is_single();
        let ticks_at =
            sorts.then(|| projection.add(ColumnId::TIMESTAMP, model::DataType::Timestamp.arrow(precision)));
        let output = Output::new(&plan, precision, &mut projection);
        let filtered = plan.filters.iter().flat_map(|filter| &filter.columns);
        for (_, column) in filtered.filter_map(|id| plan.schema.column_by_id(*id)) {
            projection.add(column.id, column.data_type.arrow(precision));
        }
        let mut groups = groups(&plan, &inputs);
        if sorts {
            groups = groups.into_iter().flat_map(|group| group.split(SORT_ROWS, &plan.tables)).collect();
        }
        let mut top = TopNScan::of(&plan);
        top.iter_mut().for_each(|top| top.order_groups(&mut groups));
        Self {
            top,
            opened: VecDeque::new(),
            remote: RemoteReads::of(&groups, &plan),
            superseded: None,
            filters: RowFilters::new(&plan.filters, &projection),
            projection: Arc::new(projection),
            output,
            ticks_at,
            groups,
            parts: VecDeque::new(),
            reader: None,
            coalescer: Coalescer::default(),
            untagged: VecDeque::new(),
            sorted: VecDeque::new(),
            held: plan.memory.reservation(SCAN_ROWS),
            batch_bytes: None,
            input_bytes: 0,
            remaining: plan.limit.unwrap_or(usize::MAX),
            merged_rows: 0,
            summing: None,
            latest: None,
            plan,
            inputs,
        }
    }

    pub(crate) fn schema(&self) -> SchemaRef {
        Arc::clone(&self.plan.output)
    }

    /// Sends blocks whose sums cover `summands` to `blocks` instead of returning their rows. With `newest`, a
    /// table's rows before such a block may be skipped.
    pub(crate) fn use_block_sums(
        &mut self,
        summands: &[Summand],
        newest: bool,
        blocks: Shared<SummedBlocks>,
    ) {
        self.summing =
            self.filters.is_empty().then(|| Summing { summands: summands.to_vec(), newest, blocks });
    }

    /// Sends last cache hits to `rows` before the first batch is returned.
    pub(crate) fn set_cached_rows(&mut self, hits: CacheHits, rows: Shared<LatestRows>) {
        self.latest = Some(Latest { hits, rows });
    }

    /// Lets the scan leave out rows of remote files that are older than the `requested` ones of their table.
    pub(super) fn skip_superseded_rows(&mut self, requested: &[LatestRow]) {
        if self.remote.is_some() && self.top.is_none() && self.filters.is_empty() {
            self.superseded = Superseded::new(requested, &self.plan, self.inputs.precision);
        }
    }

    /// Reads remote files without the block cache. Call it before the first step.
    pub(super) fn bypass_block_cache(&mut self) {
        let Some(remote) = &mut self.remote else { return };
        remote.use_smallest_window();
        for file in self.groups.iter_mut().flat_map(|group| &mut group.files) {
            *file = file.uncached();
        }
    }

    /// The tier of the scan's remote files, if it has any.
    pub(super) fn tier(&self) -> Option<&Arc<ColdTier>> {
        self.remote.as_ref().map(RemoteReads::tier)
    }

    /// As [`Self::tier`], if the next step may wait for the cold store. Opening a file or a part reads only its stub.
    pub(crate) fn tier_of_next_step(&self) -> Option<&Arc<ColdTier>> {
        self.tier().filter(|_| match self.next_reader() {
            Some(reader) => reader.may_download(),
            None => self.ticks_at.is_some() && self.groups.front().is_some_and(MergeGroup::has_remote_file),
        })
    }

    fn next_reader(&self) -> Option<&Reader> {
        self.reader.as_ref().or_else(|| self.opened.front())
    }

    /// Whether a scan that has not started will read few rows and no file.
    pub(super) fn is_small_and_in_memory(&self) -> bool {
        let rows: usize = self.groups.iter().map(|group| group.memtable_rows).sum();
        rows <= SHORT_ROWS_MAX && self.groups.iter().all(|group| group.files.is_empty())
    }

    /// Whether the next step is not worth a thread handoff. Steps that open a file, sort, belong to a long merge or may
    /// download are.
    pub(super) fn is_next_step_short(&self) -> bool {
        if self.tier_of_next_step().is_some()
            || self.superseded.as_ref().is_some_and(Superseded::needs_search)
        {
            return false;
        }
        if let Some(latest) = &self.latest {
            return latest.hits.len() <= SHORT_ROWS_MAX;
        }
        match (self.next_reader(), self.parts.front(), self.groups.front()) {
            (Some(_), ..) if self.ticks_at.is_some() => false,
            (Some(Reader::Merge(_)), ..) | (None, Some(Part::Merge(_)), _) => {
                self.merged_rows <= SHORT_ROWS_MAX
            }
            (None, None, Some(group)) if self.ticks_at.is_some() => {
                group.files.is_empty() && group.memtable_rows <= SHORT_ROWS_MAX
            }
            (None, None, Some(group)) => {
                let is_skipped = self.top.as_ref().is_some_and(|top| top.postpones(group));
                // The timestamps of large files that overlap may be compared.
                let is_long = group.files.len() > 1 && group.estimated_rows(&self.plan.tables) > SORT_ROWS;
                is_skipped || (!is_long && group.files.iter().all(|file| file.is_open()))
            }
            _ => true,
        }
    }

    /// Reserves memory for one batch, unless that is done. A scan can thus be rejected only at its start, and
    /// afterwards makes progress regardless of other queries.
    pub(super) fn reserve_first(&mut self, bytes: impl FnOnce() -> usize) -> Result<()> {
        if self.batch_bytes.is_none() {
            let bytes = bytes();
            self.held.grow(bytes)?;
            self.batch_bytes = Some(bytes);
        }
        Ok(())
    }

    /// Reserves memory for a prefetched batch until it is consumed. Returns `None` if memory is short: the scan must
    /// then pause, and the batch is covered by [`Self::reserve_first`].
    pub(super) fn reserve(&mut self, bytes: usize) -> Result<Option<Reservation>> {
        self.reserve_first(|| bytes)?;
        Ok(self.plan.memory.is_half_free().then(|| self.held.another(bytes).ok()).flatten())
    }

    /// Grows the reservation for the inputs' decoded rows. It can fail only before the first batch.
    fn reserve_inputs(&mut self, bytes: usize) -> Result<()> {
        if bytes <= self.input_bytes {
            return Ok(());
        }
        match self.held.resize(self.batch_bytes.unwrap_or_default() + bytes) {
            Ok(()) => self.input_bytes = bytes,
            Err(error) if self.batch_bytes.is_none() => return Err(error),
            Err(_) => {}
        }
        Ok(())
    }

    /// Whether no step remains.
    pub(crate) fn is_finished(&self) -> bool {
        let is_read = self.groups.is_empty() && self.parts.is_empty() && self.next_reader().is_none();
        let is_read = is_read && self.top.as_ref().is_none_or(TopNScan::is_empty);
        let is_drained = is_read && self.untagged.is_empty() && self.sorted.is_empty();
        self.latest.is_none() && (self.remaining == 0 || is_drained)
    }

    /// Does a bounded amount of work, such as reading one block. Returns a batch, never an empty one, if that
    /// completes it.
    pub(crate) fn step(&mut self) -> Result<Option<RecordBatch>, ScanError> {
        if let Some(latest) = self.latest.take() {
            latest.emit(&self.projection, &mut self.output, &self.held)?;
            return Ok(None);
        }
        if self.untagged.is_empty() && self.sorted.is_empty() {
            self.advance()?;
        }
        let batch = match self.sorted.pop_front() {
            Some(batch) => Some(batch),
            None => self.next_tagged()?.map(|(batch, _)| batch),
        };
        let Some(mut batch) = batch else { return Ok(None) };
        if let Some(top) = &mut self.top {
            batch = top.admit(&batch)?;
        }
        let batch = if batch.num_rows() > self.remaining { batch.slice(0, self.remaining) } else { batch };
        self.remaining -= batch.num_rows();
        Ok((batch.num_rows() > 0).then_some(batch))
    }

    /// Runs steps until there is a batch; `None` at the end.
    #[cfg(test)]
    pub(crate) fn next_batch(&mut self) -> Result<Option<RecordBatch>> {
        while !self.is_finished() {
            if let Some(batch) = self.step().map_err(|error| query::from_datafusion(error.into()))? {
                return Ok(Some(batch));
            }
        }
        Ok(None)
    }

    /// The next merged rows, without filters, tags or sorting by time; `None` at the end.
    pub(crate) fn next_rows(&mut self) -> Result<Option<MergedBatch>> {
        loop {
            let mut merge = match self.reader.take().or_else(|| self.opened.pop_front()) {
                Some(Reader::Merge(merge)) => merge,
                _ => match self.next_group()? {
                    Some(inputs) => inputs.open(self.remaining, &self.plan.memory)?,
                    None => return Ok(None),
                },
            };
            if self.remote.is_some() && merge.has_remote_file() {
                self.read_ahead(&mut |window| merge.read_ahead(window), true)?;
            }
            let (rows, has_more) = self.next_merged(&mut merge)?;
            self.reader = has_more.then_some(Reader::Merge(merge));
            if rows.rows > 0 {
                return Ok(Some(rows));
            }
        }
    }

    /// Reads the next rows, or opens the next group or part.
    fn advance(&mut self) -> Result<(), ScanError> {
        if let Some(reader) = self.reader.take() {
            return self.read(reader);
        }
        if let Some(reader) = self.opened.pop_front() {
            if let Reader::Direct(scan) = &reader {
                self.output.expect(scan.tables());
            }
            return match self.ticks_at {
                Some(ticks_at) => self.sort(reader, ticks_at),
                None => self.read(reader),
            };
        }
        if let Some(part) = self.parts.pop_front() {
            self.reader = Some(self.open(part)?);
            return Ok(());
        }
        if let Some(superseded) = self.superseded.as_mut().filter(|superseded| superseded.needs_search()) {
            return Ok(superseded.search(&self.groups, &self.plan, &self.inputs)?);
        }
        if let Some(top) = &mut self.top {
            if top.has_parts_due(!self.groups.is_empty()) {
                match self.remote {
                    Some(_) => self.parts = top.next_parts(OPENED_MAX)?,
                    None => self.parts.extend(top.next_part()?),
                }
                if let Some(bound) = top.filter() {
                    let filters: Vec<_> = self.plan.filters.iter().cloned().chain([bound]).collect();
                    self.filters = RowFilters::new(&filters, &self.projection);
                }
                return Ok(());
            }
            top.narrow_groups(&mut self.groups, &self.plan);
        }
        match (self.next_group()?, self.ticks_at) {
            (Some(inputs), Some(ticks_at)) => {
                let merge = inputs.open(usize::MAX, &self.plan.memory)?;
                self.sort(Reader::Merge(merge), ticks_at)?;
            }
            (Some(inputs), None) => self.parts = inputs.into_parts(&self.plan, &self.output)?,
            (None, _) => {}
        }
        if let Some(top) = &mut self.top {
            top.add(self.parts.drain(..))?;
        }
        Ok(())
    }

    fn next_group(&mut self) -> Result<Option<MergeInputs>> {
        let Some(group) = self.groups.pop_front() else { return Ok(None) };
        let range = SourceRange {
            owner: self.plan.owner,
            time: group.time,
            selection: self.plan.tables.clone(),
            projection: Arc::clone(&self.projection),
            deletions: self.inputs.deletions_in(group.time),
        };
        let mut inputs = MergeInputs::of(group, range)?;
        if let Some(superseded) = &self.superseded {
            // Block sums need whole blocks, and several rows can have the same time.
            inputs.remove(superseded, self.summing.is_none() && self.projection.key == KeyKind::None);
        }
        if let Some(summing) = &self.summing {
            inputs.take_rows(&mut |rows, range| {
                summing.take_last_times(rows, range, &mut self.output, &self.held)
            })?;
        }
        Ok(Some(inputs))
    }

    /// Requests the next rows of the `current` reader and, while the window has room, those of the following ones. With
    /// `is_merging`, each group is read by one merge.
    fn read_ahead(&mut self, current: &mut dyn FnMut(u64) -> Result<u64>, is_merging: bool) -> Result<()> {
        let Some(mut room) = self.remote.as_mut().map(RemoteReads::next_window) else { return Ok(()) };
        room = room.saturating_sub(current(room)?);
        for reader in &mut self.opened {
            if room > 0 {
                room = room.saturating_sub(reader.read_ahead(room)?);
            }
        }
        // Dividing a group and opening its part take one iteration each.
        for _ in 0..2 * OPENED_MAX {
            if room == 0 || self.opened.len() >= OPENED_MAX || !self.may_open_ahead() {
                break;
            }
            if let Some(mut reader) = self.open_ahead(is_merging)? {
                room = room.saturating_sub(reader.read_ahead(room)?);
                self.opened.push_back(reader);
            }
        }
        Ok(())
    }

    /// Whether a remote file follows soon, and what comes first is not read from a memtable alone. A scan for the first N
    /// rows chooses its groups itself.
    fn may_open_ahead(&self) -> bool {
        let mut groups = self.groups.iter().take(if self.top.is_some() { 0 } else { OPENED_MAX });
        !matches!(self.parts.front(), Some(Part::Chunk(_) | Part::Unordered(_)))
            && (self.parts.iter().any(Part::has_remote_file) || groups.any(MergeGroup::has_remote_file))
    }

    /// Opens the next part, or else divides the next group into parts. Returns a reader that has rows to read.
    fn open_ahead(&mut self, is_merging: bool) -> Result<Option<Reader>> {
        if let Some(part) = self.parts.pop_front() {
            let reader = self.open(part)?;
            let is_summed = matches!(&reader, Reader::Direct(scan) if scan.is_finished());
            return Ok((!is_summed).then_some(reader));
        }
        let Some(inputs) = self.next_group()? else { return Ok(None) };
        if is_merging {
            return Ok(Some(Reader::Merge(inputs.open(self.rows_wanted(), &self.plan.memory)?)));
        }
        self.parts = inputs.into_parts(&self.plan, &self.output)?;
        Ok(None)
    }

    fn open(&mut self, part: Part) -> Result<Reader> {
        Ok(match part {
            Part::Direct(rows, range) => Reader::Direct(self.open_direct(rows, &range)?),
            Part::Chunk(rows) => Reader::Chunk(Box::new(self.open_chunk(rows)?)),
            Part::Unordered(scan) => Reader::Unordered(scan),
            Part::Merge(inputs) => Reader::Merge(inputs.open(self.rows_wanted(), &self.plan.memory)?),
        })
    }

    fn open_direct(&mut self, mut rows: FileRows, range: &SourceRange) -> Result<DirectScan> {
        self.output.expect(rows.ranges.iter().map(|range| range.table));
        if let Some(summing) = &self.summing {
            summing.take_blocks(&mut rows, range, &mut self.output, &self.held)?;
        }
        DirectScan::new(rows, range, &self.plan.memory)
    }

    fn open_chunk(&mut self, rows: ChunkRows) -> Result<ChunkScan> {
        let mut scan = ChunkScan::open(rows, &mut self.output, &self.plan.memory)?;
        if let Some(summing) = &self.summing {
            scan.take_sums(summing, &mut self.output, &self.held)?;
        }
        Ok(scan)
    }

    /// Reads and filters the next rows of a part, and puts the reader back if it has more.
    fn read(&mut self, mut reader: Reader) -> Result<(), ScanError> {
        if self.remote.is_some() && reader.may_download() {
            let is_merging = self.ticks_at.is_some();
            self.read_ahead(&mut |window| reader.read_ahead(window), is_merging)?;
        }
        let limit = self.limit();
        let (rows, has_more) = match &mut reader {
            Reader::Direct(scan) => {
                self.reserve_inputs(scan.held_bytes() + self.coalescer.held_bytes())?;
                (scan.next(limit.rows, &mut self.filters, &self.output)?, !scan.is_finished())
            }
            Reader::Chunk(scan) => {
                self.top.iter().try_for_each(|top| scan.prune(top))?;
                self.reserve_inputs(scan.held_bytes() + self.coalescer.held_bytes())?;
                (scan.next(limit.rows, &mut self.filters, &self.output)?, !scan.is_finished())
            }
            Reader::Unordered(scan) => {
                let (mut rows, tables) = scan.next(&self.projection, limit, self.output.needs_tables())?;
                rows.runs.clear();
                (self.filter(rows, tables.map(|tables| Arc::new(tables) as ArrayRef))?, !scan.is_finished())
            }
            Reader::Merge(merge) => {
                let (rows, has_more) = self.next_merged(merge)?;
                (self.filter(rows, None)?, has_more)
            }
        };
        if let Some(rows) = rows {
            self.coalescer.push(rows, self.remaining)?;
        }
        if !has_more {
            self.coalescer.flush()?;
        }
        while let Some(rows) = self.coalescer.pop() {
            self.untagged.push_back(match &reader {
                Reader::Unordered(scan) => TableBatch::numbered(rows, Arc::clone(&scan.tables)),
                Reader::Direct(_) | Reader::Chunk(_) | Reader::Merge(_) => {
                    self.output.resolve(rows, &self.plan.tables)?
                }
            });
        }
        self.reader = has_more.then_some(reader);
        Ok(())
    }

    /// The next rows of a merge, and whether it has more.
    fn next_merged(&mut self, merge: &mut Merge) -> Result<(MergedBatch, bool)> {
        let mut output = BatchBuilder::default();
        let has_more = merge.fill(&mut output, self.limit())?;
        self.merged_rows += output.rows();
        self.reserve_inputs(merge.held_bytes() + self.coalescer.held_bytes())?;
        Ok((output.finish(&self.projection)?, has_more))
    }

    /// The rows that pass the filters, with the columns that are output, followed by `extra`.
    fn filter(
        &mut self,
        batch: MergedBatch,
        extra: Option<ArrayRef>,
    ) -> Result<Option<MergedBatch>, ScanError> {
        let MergedBatch { mut columns, runs, rows } = batch;
        let projected = "a scan reads only its projection";
        let mask = self.filters.mask(rows, None, &mut |at| columns.get(at).cloned().invariant(projected))?;
        columns.truncate(self.output.data_columns());
        columns.extend(extra);
        let runs = if self.output.needs_tables() { runs } else { Vec::new() };
        let read = |at: usize, rows: Range<usize>| {
            columns.get(at).map(|column| column.slice(rows.start, rows.len())).invariant(projected)
        };
        Ok(select_rows(mask.as_ref(), (rows, columns.len()), runs, read)?)
    }

    /// Adds names and tags to the next finished rows. Also returns their data columns.
    fn next_tagged(&mut self) -> Result<Option<(RecordBatch, MergedBatch)>> {
        let Some(mut rows) = self.untagged.pop_front() else { return Ok(None) };
        if let Some(rest) = rows.split_off(BATCH_BYTES) {
            self.untagged.push_front(rest);
        }
        Ok(Some((self.output.batch(&self.output.schema, &rows)?, rows.rows)))
    }

    /// How many more rows must be read to reach the limit.
    fn rows_wanted(&self) -> usize {
        if self.filters.is_empty() && self.ticks_at.is_none() { self.remaining } else { usize::MAX }
    }

    /// The size limit of the next read.
    fn limit(&self) -> BatchLimit {
        BatchLimit { rows: self.rows_wanted().clamp(1, BATCH_ROWS), bytes: BATCH_BYTES }
    }

    /// Sorts one group at a time. That suffices because groups are ordered by time.
    fn sort(&mut self, merge: Reader, ticks_at: usize) -> Result<(), ScanError> {
        self.reader = Some(merge);
        let (mut batches, mut ticks, mut bytes) = (Vec::new(), Vec::new(), 0);
        while let Some(reader) = self.reader.take() {
            self.read(reader)?;
            while let Some((batch, rows)) = self.next_tagged()? {
                bytes += batch_bytes(&batch);
                // Sorting needs three copies: the input, its concatenation and the output.
                self.held.resize(self.batch_bytes.unwrap_or_default() + self.input_bytes + 3 * bytes)?;
                let times = rows.columns.get(ticks_at).and_then(|array| ticks_of(array));
                ticks.push(times.invariant("a sorted scan reads the timestamps")?);
                batches.push(batch);
            }
        }
        // Keep about the size of the input batches.
        let batch_rows = batches.iter().map(RecordBatch::num_rows).max().unwrap_or(BATCH_ROWS);
        self.sorted = match self.plan.reads_blob() {
            true => sort_blobs_by_time(&batches, &ticks)?.into(),
            false => sort_by_time(&self.plan.output, &batches, &ticks, batch_rows.max(1))?.into(),
        };
        self.input_bytes = 0;
        Ok(self.held.resize(self.batch_bytes.unwrap_or_default() + bytes)?)
    }
}
