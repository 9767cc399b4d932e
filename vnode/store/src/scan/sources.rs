//! Decides how the inputs of a merge group are read, and opens the merge for those that need one.

use std::collections::VecDeque;
use std::sync::Arc;

use model::{Result, TableUid};
use query::memory::QueryMemory;
use query::source::ScanOrder;

use super::chunk::{ChunkRows, ChunkSource, chunks_of};
use super::file_source::{DecodeLimit, FileSource};
use super::memtable_source::MemtableSource;
use super::merge::{Merge, Source};
use super::merge_groups::MergeGroup;
use super::output::Output;
use super::overlap::{merged_tables, take_isolated};
use super::plan::{BATCH_BYTES, BATCH_ROWS, ScanPlan, SourceRange};
use super::pruning::prune;
use super::row_ranges::FileRows;
use super::superseded::Superseded;
use super::unordered_scan::UnorderedScan;
use crate::memtable::Memtable;
use crate::rows::Selection;

/// Decoded batches that all inputs of a merge may buffer in total.
const INPUT_BATCHES: usize = 16;
/// Decoded bytes that all inputs of a merge may buffer in total.
const INPUT_BYTES: usize = 4 * BATCH_BYTES;
/// An input of a merge decodes at least this many rows at once.
const INPUT_ROWS_MIN: usize = 256;

/// Some rows of a group, and how they are read.
#[derive(Debug)]
pub(super) enum Part {
    Direct(FileRows, SourceRange),
    Chunk(ChunkRows),
    Unordered(UnorderedScan),
    Merge(MergeInputs),
}

impl Part {
    pub(super) fn has_remote_file(&self) -> bool {
        match self {
            Self::Direct(rows, _) => rows.data.is_remote(),
            Self::Merge(inputs) => inputs.files.iter().any(|rows| rows.data.is_remote()),
            Self::Chunk(_) | Self::Unordered(_) => false,
        }
    }
}

/// The inputs of a merge that has not started.
#[derive(Debug)]
pub(super) struct MergeInputs {
    files: Vec<FileRows>,
    memtables: Vec<(Arc<Memtable>, u64)>,
    range: SourceRange,
}

impl MergeInputs {
    /// Selects the rows of a group. Opens its files if needed, but decodes no rows.
    pub(super) fn of(group: MergeGroup, range: SourceRange) -> Result<Self> {
        let files = group.files.iter().filter_map(|file| FileRows::select(file, &range).transpose());
        Ok(Self { files: files.collect::<Result<_>>()?, memtables: group.memtables, range })
    }

    /// Leaves out the superseded rows of remote files. See [`Superseded::remove`].
    pub(super) fn remove(&mut self, superseded: &Superseded, is_exact: bool) {
        for rows in self.files.iter_mut().filter(|rows| rows.data.is_remote()) {
            superseded.remove(rows, is_exact);
        }
        self.files.retain(|rows| !rows.ranges.is_empty());
    }

    /// Lets `take` remove rows from each file.
    pub(super) fn take_rows(
        &mut self,
        take: &mut dyn FnMut(&mut FileRows, &SourceRange) -> Result<()>,
    ) -> Result<()> {
        self.files.iter_mut().try_for_each(|rows| take(rows, &self.range))?;
        self.files.retain(|rows| !rows.ranges.is_empty());
        Ok(())
    }

    /// Divides the rows so that as few as possible are merged.
    pub(super) fn into_parts(mut self, plan: &ScanPlan, output: &Output) -> Result<VecDeque<Part>> {
        let mut direct = if self.files.len() == 1 && self.memtables.is_empty() {
            std::mem::take(&mut self.files)
        } else if plan.order == ScanOrder::Any {
            take_isolated(&mut self.files, &self.memtables, plan)?
        } else {
            Vec::new()
        };
        direct.iter_mut().for_each(|rows| prune(rows, plan));
        direct.retain(|rows| !rows.ranges.is_empty());
        let mut parts: VecDeque<Part> =
            direct.into_iter().map(|file| Part::Direct(file, self.range.clone())).collect();
        if let Some(chunks) = self.direct_chunks(plan) {
            let merged = self.keep_merged_tables()?;
            parts.extend(chunks.into_iter().map(|rows| Part::Chunk(rows.without(&merged))));
            if !merged.is_empty() {
                parts.push_back(Part::Merge(self));
            }
        } else if !self.files.is_empty() {
            parts.push_back(Part::Merge(self));
        } else if !self.memtables.is_empty() {
            match UnorderedScan::of(&self.memtables, plan, &self.range, output)? {
                Some(scans) => parts.extend(scans.into_iter().map(Part::Unordered)),
                None => parts.push_back(Part::Merge(self)),
            }
        }
        Ok(parts)
    }

    /// The chunks of all memtables, if the tables that need no merge should be read from those. A scan with a limit is
    /// too short to pay for regrouping.
    fn direct_chunks(&self, plan: &ScanPlan) -> Option<Vec<ChunkRows>> {
        if plan.order != ScanOrder::Any || plan.limit.is_some() {
            return None;
        }
        let mut chunks = Vec::new();
        for memtable in &self.memtables {
            chunks.extend(chunks_of(memtable, &self.range)?);
        }
        chunks.iter().any(ChunkRows::is_sealed).then_some(chunks)
    }

    /// Narrows the selection to the tables that need a merge, and returns them.
    fn keep_merged_tables(&mut self) -> Result<Arc<[TableUid]>> {
        let mut tables = merged_tables(&self.files, &self.memtables, self.range.owner)?;
        if let Selection::Listed(selected, _) = &self.range.selection {
            tables.retain(|table| selected.binary_search(table).is_ok());
        }
        let tables: Arc<[TableUid]> = tables.into();
        self.range.selection = Selection::Listed(Arc::clone(&tables), None);
        Ok(tables)
    }

    /// Starts the merge, of which about `rows_wanted` rows will be read.
    pub(super) fn open(self, rows_wanted: usize, memory: &QueryMemory) -> Result<Merge> {
        let Self { files, memtables, range } = self;
        let count = (files.len() + memtables.len()).max(1);
        let rows = (BATCH_ROWS * INPUT_BATCHES / count).min(rows_wanted).clamp(INPUT_ROWS_MIN, BATCH_ROWS);
        let limit = DecodeLimit { rows, bytes: (INPUT_BYTES / count).min(BATCH_BYTES) };
        let mut sources = Vec::with_capacity(count);
        for file in files {
            let mut source = FileSource::new(file, range.clone(), limit)?;
            source.use_cache(memory);
            sources.push(Source::File(Box::new(source)));
        }
        let pages_bytes_max = INPUT_BYTES / memtables.len().max(1);
        for input in memtables {
            // A chunk keeps only the newest row of a key, which must therefore have all columns.
            let is_complete = input.0.summary(range.owner).is_some_and(|summary| !summary.partial);
            // A merge holds a page of each chunk, whereas blocks are read in place.
            let chunks = chunks_of(&input, &range).filter(|chunks| {
                rows_wanted >= BATCH_ROWS
                    && chunks.iter().map(ChunkRows::page_bytes).sum::<usize>() <= pages_bytes_max
            });
            match chunks.filter(|chunks| is_complete && chunks.iter().any(ChunkRows::is_sealed)) {
                Some(chunks) => {
                    for rows in chunks {
                        sources.push(Source::Chunk(Box::new(ChunkSource::open(rows, memory)?)));
                    }
                }
                None => {
                    sources.push(Source::Mem(Box::new(MemtableSource::new(input.0, input.1, range.clone()))))
                }
            }
        }
        Ok(Merge::new(sources, &range.projection))
    }
}
