//! Reads the rows of a chunk that need no merge, page by page.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use arrow_buffer::BooleanBufferBuilder;
use model::invariant::Invariant as _;
use model::{ColumnId, Result, TableUid};
use query::memory::{QueryMemory, Reservation};
use query::source::{BlockSum, Summand};

use super::layout::Span;
use super::reader::{ChunkReader, ChunkRows, PageSums, SpanIndex};
use crate::file::materialize;
use crate::rows::{MergedBatch, Run};
use crate::scan::error::ScanError;
use crate::scan::output::Output;
use crate::scan::plan::{BATCH_BYTES, BATCH_ROWS};
use crate::scan::pruning::TopNScan;
use crate::scan::row_filter::RowFilters;
use crate::scan::row_selection::select_rows;
use crate::scan::summaries::{AggregatedBlocks, Summing};
use crate::threshold::Threshold;

/// With fewer rows in the average span of a page, reading them is as fast as using their sums.
const SUMMED_ROWS_MIN: Threshold<usize> = Threshold { normal: 64, in_tests: 4 };

/// A running scan of one chunk.
#[derive(Debug)]
pub(in crate::scan) struct ChunkScan {
    reader: ChunkReader,
    /// The spans of later pages.
    spans: VecDeque<SpanIndex>,
    page: usize,
    /// The visible rows that remain of `page`.
    visible: VecDeque<(TableUid, Range<usize>)>,
}

impl ChunkScan {
    pub(in crate::scan) fn open(rows: ChunkRows, output: &mut Output, memory: &QueryMemory) -> Result<Self> {
        let reader = ChunkReader::open(rows, memory)?;
        let spans = reader.needed_spans();
        if output.needs_tables() {
            let mut tables = Vec::with_capacity(spans.len());
            for index in &spans {
                tables.push(reader.span(*index)?.table);
            }
            tables.dedup();
            output.expect(tables.into_iter());
        }
        Ok(Self { reader, spans: spans.into(), page: 0, visible: VecDeque::new() })
    }

    /// Emits the spans that their sums can answer, which are then not read.
    pub(in crate::scan) fn take_sums(
        &mut self,
        summing: &Summing,
        output: &mut Output,
        held: &Reservation,
    ) -> Result<()> {
        if !(0..self.reader.layout.pages.len()).any(|page| self.has_long_spans(page)) {
            return Ok(());
        }
        let range = self.reader.rows.range.clone();
        let positions = summing.summands.iter().map(|summand| self.summed_position(summand.column));
        let positions: Option<Vec<usize>> = positions.collect();
        let Some(positions) = positions.filter(|_| self.reader.rows.is_sealed()) else { return Ok(()) };
        let (long, mut rest): (Vec<SpanIndex>, Vec<_>) =
            self.spans.iter().copied().partition(|index| self.has_long_spans(index.page));
        // If memory is short, the rows are read instead.
        let span_bytes = 2 * (size_of::<Span>() + positions.len() * size_of::<BlockSum>());
        let Ok(held) = held.another(long.len() * span_bytes) else { return Ok(()) };
        let (mut blocks, mut sums) = (AggregatedBlocks::new(positions.len()), Vec::<BlockSum>::new());
        for of_page in long.chunk_by(|one, next| one.page == next.page) {
            let mut columns: Vec<Arc<PageSums>> = Vec::new();
            for index in of_page {
                let Span { table, rows, time } = self.reader.span(*index)?.clone();
                let (rows, is_within) = (rows.len() as u64, time.intersect(range.time) == time);
                if is_within && columns.len() < positions.len() {
                    columns = positions
                        .iter()
                        .map(|at| self.reader.sums(index.page, *at))
                        .collect::<Result<_>>()?;
                }
                sums.clear();
                for of in &columns {
                    sums.push(*of.spans.get(index.span).invariant("each span has a sum")?);
                }
                let serves = |(sum, summand): (&BlockSum, &Summand)| summand.accepts(sum, rows);
                match is_within && sums.iter().zip(&summing.summands).all(serves) {
                    true => blocks.push(table, rows, time, &sums),
                    false => rest.push(*index),
                }
            }
        }
        rest.sort_by_key(|index| index.page);
        self.spans = rest.into();
        summing.emit(blocks, &range, output, held)
    }

    /// Skips the spans that `top` rules out by their sums, up to the first page that has others.
    pub(in crate::scan) fn prune(&mut self, top: &TopNScan) -> Result<()> {
        let at = top.bounded_column().and_then(|column| self.summed_position(column));
        let Some(at) = at.filter(|_| self.visible.is_empty() && self.reader.rows.is_sealed()) else {
            return Ok(());
        };
        let mut kept = Vec::new();
        while kept.is_empty()
            && let Some(page) =
                self.spans.front().map(|index| index.page).filter(|page| self.has_long_spans(*page))
        {
            let sums = self.reader.sums(page, at)?;
            while let Some(index) = self.spans.front().copied().filter(|index| index.page == page) {
                self.spans.pop_front();
                let rows = self.reader.span(index)?.rows.len() as u64;
                if top.admits_sum(sums.spans.get(index.span).invariant("each span has a sum")?, rows) {
                    kept.push(index);
                }
            }
        }
        kept.into_iter().rev().for_each(|index| self.spans.push_front(index));
        Ok(())
    }

    /// The index of a column in the projection, if its type has sums.
    fn summed_position(&self, column: ColumnId) -> Option<usize> {
        let projection = &self.reader.rows.range.projection;
        let at = projection.position(column)?;
        let data_type = &projection.columns.get(at)?.data_type;
        (data_type.is_integer() || data_type.is_floating()).then_some(at)
    }

    fn has_long_spans(&self, page: usize) -> bool {
        self.reader
            .layout
            .pages
            .get(page)
            .is_some_and(|page| page.rows >= page.spans.len() * SUMMED_ROWS_MIN.get())
    }

    pub(in crate::scan) fn is_finished(&self) -> bool {
        self.spans.is_empty() && self.visible.is_empty()
    }

    /// Estimated size of the rows of one step.
    pub(in crate::scan) fn held_bytes(&self) -> usize {
        let page = self.spans.front().map_or(self.page, |index| index.page);
        let rows = self.reader.layout.pages.get(page).map_or(0, |page| page.rows);
        (rows * self.reader.rows.row_bytes).min(BATCH_BYTES)
    }

    /// Reads at most `rows_max` rows of the next page. Returns those that pass the filters, if any.
    pub(in crate::scan) fn next(
        &mut self,
        rows_max: usize,
        filters: &mut RowFilters,
        output: &Output,
    ) -> Result<Option<MergedBatch>, ScanError> {
        if self.visible.is_empty() {
            self.open_page()?;
        }
        let Some(start) = self.visible.front().map(|(_, rows)| rows.start) else { return Ok(None) };
        let fitting = BATCH_BYTES / self.reader.rows.row_bytes.max(1);
        let end = start + rows_max.min(fitting).clamp(1, BATCH_ROWS);
        let runs_max = if output.needs_tables() { self.visible.len().min(end - start) } else { 0 };
        // The mask is written only up to the latest gap. Most batches have none.
        let (mut mask, mut runs, mut count) =
            (BooleanBufferBuilder::new(0), Vec::with_capacity(runs_max), 0_usize);
        while let Some((table, rows)) = self.visible.front_mut().filter(|(_, rows)| rows.start < end) {
            // The rows of a gap count toward the next run, and the mask removes them.
            let (gap, taken) = (rows.start - start - count, rows.end.min(end) - rows.start);
            if gap > 0 {
                mask.append_n(count - mask.len(), true);
                mask.append_n(gap, false);
            }
            count += gap + taken;
            if output.needs_tables() {
                runs.push(Run { table: *table, end: count });
            }
            rows.start += taken;
            if rows.start == rows.end {
                self.visible.pop_front();
            }
        }
        let visible = (!mask.is_empty()).then(|| {
            mask.append_n(count - mask.len(), true);
            mask.finish()
        });
        let (page, reader) = (self.page, &mut self.reader);
        let mut read = |at: usize, rows: Range<usize>| {
            reader.column(page, at).map(|column| column.slice(start + rows.start, rows.len()))
        };
        let mask = filters.mask(count, visible, &mut |at| read(at, 0..count))?;
        let Some(mut batch) = select_rows(mask.as_ref(), (count, output.data_columns()), runs, read)? else {
            return Ok(None);
        };
        for (_, column) in
            batch.columns.iter_mut().enumerate().filter(|(at, _)| !output.keeps_dictionary(*at))
        {
            *column = materialize(column)?;
        }
        Ok(Some(batch))
    }

    fn open_page(&mut self) -> Result<()> {
        self.page = self.spans.front().map_or(self.page, |index| index.page);
        while let Some(index) = self.spans.front().copied().filter(|index| index.page == self.page) {
            self.spans.pop_front();
            self.visible.extend(Some(self.reader.visible(index)?).filter(|(_, rows)| !rows.is_empty()));
        }
        Ok(())
    }
}
