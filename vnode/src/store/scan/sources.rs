//! Decides how the inputs of a merge group are read, and opens the merge for those that need one.

use std::collections::VecDeque;
use std::sync::Arc;

use model::Result;
use query::memory::QueryMemory;
use query::source::ScanOrder;

use super::file_source::{DecodeLimit, FileSource};
use super::memtable_source::MemtableSource;
use super::merge::{Merge, Source};
use super::merge_groups::MergeGroup;
use super::output::Output;
use super::overlap::take_isolated;
use super::plan::{BATCH_BYTES, BATCH_ROWS, ScanPlan, SourceRange};
use super::pruning::prune;
use super::row_ranges::FileRows;
use super::unordered_scan::UnorderedScan;
use crate::store::memtable::Memtable;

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
    Unordered(UnorderedScan),
    Merge(MergeInputs),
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

    /// Divides the rows so that as few as possible are merged.
    pub(super) fn into_parts(mut self, plan: &ScanPlan, output: &Output) -> VecDeque<Part> {
        let mut direct = if self.files.len() == 1 && self.memtables.is_empty() {
            std::mem::take(&mut self.files)
        } else if plan.order == ScanOrder::Any {
            take_isolated(&mut self.files, &self.memtables, plan.owner)
        } else {
            Vec::new()
        };
        direct.iter_mut().for_each(|rows| prune(rows, plan));
        direct.retain(|rows| !rows.ranges.is_empty());
        let mut parts: VecDeque<Part> =
            direct.into_iter().map(|file| Part::Direct(file, self.range.clone())).collect();
        if !self.files.is_empty() {
            parts.push_back(Part::Merge(self));
        } else if !self.memtables.is_empty() {
            match UnorderedScan::of(&self.memtables, plan, &self.range, output) {
                Some(scans) => parts.extend(scans.into_iter().map(Part::Unordered)),
                None => parts.push_back(Part::Merge(self)),
            }
        }
        parts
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
        for (memtable, seq_end) in memtables {
            sources.push(Source::Mem(Box::new(MemtableSource::new(memtable, seq_end, range.clone()))));
        }
        Ok(Merge::new(sources, &range.projection))
    }
}
